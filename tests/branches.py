"""`make coverage`: measure which branches and handlers of errors have run, in the code that must survive faults.

\b
    python -m tests.branches                               forget earlier runs, and run the usual commands
    python -m tests.branches --add 'pytest tests/cluster'  add a run to the earlier ones; give the words after `python -m`
    python -m tests.branches --add --missing dsdb/txn      run nothing, and show what never ran in a folder

It fails if a command fails, or if less than 95 % of the branches have run.  Each run is kept with the source that it saw, and
after a change it still counts for the unchanged lines.  Child processes count too; `tests.forked` lets them save before a kill.
"""

import ast
import difflib
import gzip
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import click

ROOT = Path(__file__).resolve().parent.parent
RUNS = ROOT / "build/coverage"
FOLDERS = ("dsdb/raft", "dsdb/store", "dsdb/txn", "dsdb/jobs", "dsdb/backup", "sql/ddl/tables/online")
PERCENT_MIN = 95


def _tests(*words: str) -> str:
    """Planted faults are left out, because they reach branches that correct code does not, and some renumber the lines."""
    return f"pytest -k 'not planted' {' '.join(words)}"


def _files(folder: str, names: str) -> str:
    return " ".join(f"tests/{folder}/test_{name}.py" for name in names.split())


COMMANDS = (
    *(_tests(f"tests/{folder}") for folder in ("raft", "store", "txn", "backup", "jobs", "sql/ddl", "sql/statistics")),
    _tests(_files("released", "released_keys"), _files("sql/plan", "index_comparison")),
    _tests("-m 'not long' tests/sql/execute tests/sql/locks tests/sql/history tests/sql/session"),
    _tests(
        "tests/node/cluster tests/ranges tests/oracle tests/flow tests/publishing",
        _files("node", "store_ports store_format slow_nodes quorum_with_full_disk disk_reserve queue_tables lease_handover"),
        _files("node", "past_after_restart"),
        _files("node/http", "range_metrics"),
        _files("cli", "salvage"),
    ),
    _tests("-m 'not long' tests/sim --ignore tests/sim/mutants/test_mutants.py --ignore tests/sim/mutants/test_fixed_faults.py"),
    _tests(
        "-m long",
        _files("sim/features", "doomed_sim"),
        _files("sim/loads", "groups homes"),
        _files("sim/nodes", "replay_sim"),
        _files("sim/protocol", "coordinated levels lockers protocol_ingest protocol_retirement protocol_sim queue_sim"),
        _files("sim/scenarios", "cold_reads cron_sim lost_locks past_reads read_ahead read_leases repeatable_waits saved_requests"),
        _files("sim/scenarios", "schema_takeover shortcuts speculative_writes without_quorum"),
    ),
    "tests.sim.protocol.protocol_sim --elastic --ingests --minutes 0.7 --seed 1",
    "tests.sim.nodes.node_sim --minutes 0.7 --seed 1",
    "tests.sim.explorer --minutes 3 --seed 1",
)
"""The tests that reach most branches for their time, and short searches."""
CANNOT_RUN = (
    r"^\s*if TYPE_CHECKING:",
    r"^\s*(case _( as \w+)?|else):\n\s*assert_never\(",
    r"^\s*assert_never\(",
    r"^\s*((async )?def .*|\).*): \.\.\.$",
    r"^\s*\.\.\.$",
)
"""The only exclusions: imports for mypy, the ends of exhaustive matches, and the bodies of protocols."""

Arc = tuple[int, int]
"""A jump from one line to another.  A negative number is the entry or exit of the function that begins at that line."""


class Missed(NamedTuple):
    """What never ran in a file."""

    branches_total: int
    branches: list[Arc]
    handlers: list[int]
    """The first lines of `except` clauses.  Those do not count as branches."""


def read_sources() -> dict[str, str]:
    return {str(path.relative_to(ROOT)): path.read_text() for folder in FOLDERS for path in sorted((ROOT / folder).rglob("*.py"))}


def _settings(data_file: Path) -> str:
    # Links are resolved, so `dsdb/sql/…` counts as `sql/…`.
    included = ",".join(f"{ROOT / folder}/*" for folder in FOLDERS)
    return f"""[run]
branch = true
core = sysmon
data_file = {data_file}
include = {included}
patch = subprocess,_exit
sigterm = true
disable_warnings = no-data-collected
"""


def measure(command: str) -> int:
    """Run a command, keep its arcs in RUNS, and return its exit code."""
    import coverage

    sources, arcs = read_sources(), defaultdict(set)
    with tempfile.TemporaryDirectory() as folder:
        settings = Path(folder, "settings")
        settings.write_text(_settings(Path(folder, "data")))
        words = [sys.executable, "-m", "coverage", "run", f"--rcfile={settings}", "-m", *shlex.split(command)]
        code = subprocess.run(words, cwd=ROOT, check=False).returncode
        for path in Path(folder).glob("data*"):
            data = coverage.CoverageData(path)
            try:
                data.read()
                for name in data.measured_files():
                    arcs[os.path.relpath(name, ROOT)].update(data.arcs(name) or ())
            except coverage.CoverageException as error:
                click.echo(f"Skipped the data of a process that was killed while it wrote them: {error}")
            data.close()
    RUNS.mkdir(parents=True, exist_ok=True)
    run = {"command": command, "files": {name: [sources[name], sorted(arcs[name])] for name in sources if arcs[name]}}
    (RUNS / f"{time.time_ns()}.json.gz").write_bytes(gzip.compress(json.dumps(run).encode(), compresslevel=1))
    return code


def moved_arcs(arcs: Iterable[Arc], before: str, now: str) -> set[Arc]:
    """Renumber arcs after a change of their file.  Drop those that begin or end in a changed line."""
    if before == now:
        return set(arcs)
    blocks = difflib.SequenceMatcher(None, before.splitlines(), now.splitlines(), autojunk=False).get_matching_blocks()
    lines = {sign * (old + n): sign * (new + n) for old, new, size in blocks for n in range(1, size + 1) for sign in (1, -1)}
    lines[-1] = -1  # the entry and exit of the module
    return {(lines[start], lines[end]) for start, end in arcs if start in lines and end in lines}


def _kept_arcs(sources: Mapping[str, str]) -> dict[str, set[Arc]]:
    arcs: dict[str, set[Arc]] = {name: set() for name in sources}
    for path in RUNS.glob("*.json.gz"):
        for name, (source, measured) in json.loads(gzip.decompress(path.read_bytes()))["files"].items():
            if name in sources:
                arcs[name] |= moved_arcs(map(tuple, measured), source, sources[name])
    return arcs


def missed_handlers(source: str, missing_lines: Iterable[int]) -> list[int]:
    """Return the lines of the `except` clauses whose bodies never began.  The clause itself also runs for errors that it lets pass."""
    missing = set(missing_lines)
    handlers = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.ExceptHandler)]
    return sorted(handler.lineno for handler in handlers if handler.body[0].lineno in missing)


def _find_missed(sources: Mapping[str, str]) -> dict[str, Missed]:
    import coverage

    measured = coverage.Coverage(data_file=None, config_file=False, branch=True)
    measured.set_option("report:exclude_lines", list(CANNOT_RUN))
    measured.get_data().add_arcs({str(ROOT / name): arcs for name, arcs in _kept_arcs(sources).items()})
    with tempfile.NamedTemporaryFile() as report:
        measured.json_report([str(ROOT / name) for name in sources], outfile=report.name)
        files = {os.path.relpath(name, ROOT): file for name, file in json.loads(Path(report.name).read_text())["files"].items()}
    return {
        name: Missed(file["summary"]["num_branches"], file["missing_branches"], missed_handlers(sources[name], file["missing_lines"]))
        for name, file in files.items()
    }


def _percent(files: Sequence[Missed]) -> float:
    return 100 - 100 * sum(len(file.branches) for file in files) / sum(file.branches_total for file in files)


def _table(missed: Mapping[str, Missed]) -> Iterator[str]:
    yield f"{'':24}{'branches':>9}{'never ran':>11}{'ran':>9}{'handlers that never ran':>25}"
    for folder in (*FOLDERS, ""):
        files = [file for name, file in missed.items() if name.startswith(folder)]
        total, branches = sum(file.branches_total for file in files), sum(len(file.branches) for file in files)
        yield f"{folder or 'all':24}{total:9}{branches:11}{_percent(files):7.1f} %{sum(len(file.handlers) for file in files):25}"


def _places(name: str, source: str, missed: Missed, *, with_branches: bool) -> Iterator[str]:
    lines = source.splitlines()
    notes = [(line, "") for line in missed.handlers]
    if with_branches:
        notes += [(start, f"  (never to {f'line {end}' if end > 0 else 'the exit'})") for start, end in missed.branches]
    for line, note in sorted(notes):
        yield f"{name}:{line}: {lines[line - 1].strip()}{note}"


@click.command(help=__doc__)
@click.argument("commands", nargs=-1)
@click.option("--add", "adds", is_flag=True, help="Keep the earlier runs, and run only the given commands.")
@click.option("--missing", metavar="PATH", help="List the handlers and the branches that never ran in this folder or file.")
def main(commands: tuple[str, ...], adds: bool, missing: str | None) -> None:
    if not adds:
        shutil.rmtree(RUNS, ignore_errors=True)
    failed = [command for command in (commands if commands or adds else COMMANDS) if measure(command)]
    sources = read_sources()
    missed = _find_missed(sources)
    for name in [name for name in sources if name.startswith(missing or "")]:
        for place in _places(name, sources[name], missed[name], with_branches=missing is not None):
            click.echo(place)
    click.echo("\n".join(["", *_table(missed)]))
    faults = [f"failed: {command}" for command in failed]
    if _percent(list(missed.values())) < PERCENT_MIN:
        faults.append(f"less than {PERCENT_MIN} % of the branches have run")
    raise SystemExit("\n".join(faults) or None)


if __name__ == "__main__":
    main()
