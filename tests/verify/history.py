"""The runs of checks so far, and their table.  The file has a line of JSON for each run, so an interruption loses no earlier one."""

import hashlib
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal

import msgspec

from tests.verify.checks import Check

Outcome = Literal["passed", "failed", "unavailable"]


class Run(msgspec.Struct, frozen=True, kw_only=True):
    """One run of a check, or of one of its parts."""

    check: str
    part: str
    code: str
    """The `code_digest` at its start."""
    minutes: float
    commit: str = ""
    seeds: int = 0
    outcome: Outcome = "passed"
    command: str = ""
    log: str = ""


def code_digest(root: Path) -> str:
    """Return a digest of the product and its checks, committed or not.  A change of the manual leaves it as it is."""
    digest = hashlib.sha256()
    files = [path for folder in ("dsdb", "sql", "storage", "tests") for path in (root / folder).rglob("*")]
    for path in sorted({root / "pyproject.toml", *(path for path in files if path.suffix in (".py", ".sql", ".txt"))}):
        digest.update(path.relative_to(root).as_posix().encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()[:16]


def seeds_in(output: str) -> int:
    """Return how many seeds a search has tried, by its last summary, or else by the lines that begin with a seed."""
    for line in reversed(output.splitlines()):
        if span := re.match(r"(?:seeds |rounds \d+\.)(\d+) to (?:\d+\.)?(-?\d+)", line):
            return int(span[2]) - int(span[1]) + 1
        if count := re.search(r"(\d+) +(?:seeds(?!/)|lives|schemas$|statements:|first seed)", line):
            return int(count[1])
    return max(len(set(re.findall(r"^seed (\d+)", output, re.MULTILINE))), 1)


def read_runs(path: Path) -> list[Run]:
    """Return the recorded runs, oldest first."""
    runs = []
    for line in path.read_bytes().splitlines() if path.exists() else ():
        with suppress(msgspec.DecodeError):  # a full disk may have cut it
            runs.append(msgspec.json.decode(line, type=Run))
    return runs


def append_run(path: Path, run: Run) -> None:
    with path.open("ab") as file:
        file.write(b"\n" + msgspec.json.encode(run))


def report(checks: Sequence[Check], runs: Sequence[Run], code: str) -> Iterator[str]:
    """Yield a row for each check, and then the failed runs.  A check that has not run on this code shows the last code on which it has."""
    row = "{:13}{:26}{:11}{:>8}{:>8}{:>9}{:>10}  {}".format
    yield row("family", "check", "commit", "minutes", "seeds", "parts", "findings", "").rstrip()
    troubles: list[Run] = []
    for check in checks:
        own = [run for run in runs if run.check == check.name]
        last_of_parts = {run.part: run for run in own if run.code == code}
        troubles += [run for run in last_of_parts.values() if run.outcome == "unavailable"]
        if not (own := [run for run in own if run.outcome != "unavailable"]):
            yield row(check.family, check.name, *"-----", "not run")
            continue
        shown = [run for run in own if run.code == code] or [run for run in own if run.code == own[-1].code]
        troubles += (failed := [run for run in shown if run.outcome == "failed"])
        minutes, seeds = f"{sum(run.minutes for run in shown):.1f}", sum(run.seeds for run in shown) or "-"
        parts = "-" if check.is_search else f"{len({run.part for run in shown})}/{len(check.parts())}"
        note = "" if shown[-1].code == code else "older code"
        yield row(check.family, check.name, shown[-1].commit, minutes, seeds, parts, len(failed), note).rstrip()
    for run in troubles:
        variable = "DSDB_TEST_POSTGRES=18 " * any(check.name == run.check and check.postgres == "18" for check in checks)
        yield f"\n{run.outcome} on {run.commit}: {variable}python -m {run.command}\n  output: {run.log}"
