"""`make regress`: runs PostgreSQL's regression scripts on dsdb and on PostgreSQL, and prints how many statements agree.

    this module ─▶ starts one node and two PostgreSQL clusters ─▶ SUITE/regress.py runs the scripts, and classes each statement

The first cluster runs everything and gives the right answers.  The second keeps only what dsdb accepted, which shows whether a difference
follows from an earlier refusal.  The exit code is 1 if a statement ends in an internal error, and 2 if something is missing.

Not here: the scripts and `regress.py`.  They are PostgreSQL's, and lie outside the repository.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import psycopg
from psycopg.conninfo import conninfo_to_dict

from dsdb.cli.processes import NodeProcess
from tests.differential.postgres import NoPostgresError, run_postgres

REPOSITORY = Path(__file__).resolve().parents[2]
SUITE = REPOSITORY.parent / "shared" / "conformance"
RESULTS = REPOSITORY / "build" / "regress"
LACKING = re.compile(r"^create (or replace )?rule\b")
"""Words of rules, most of which dsdb refuses."""
_DEFINED = re.compile(r"\bon \w+ to[\s(]+(?:only )?(\w+)")


class NoScriptsError(Exception):
    """The suite or one of its scripts is missing.  The text says which."""


def chosen_scripts(suite: Path, names: Sequence[str]) -> list[str]:
    """Return the named scripts, or all that the suite has.  Raises NoScriptsError."""
    present = sorted(path.stem for path in (suite / "regress" / "sql").glob("*.sql") if path.stem != "test_setup")
    if not (suite / "regress.py").is_file() or not present:
        raise NoScriptsError(f"{suite} has no regress.py with scripts in regress/sql; name the folder by `make regress ARGS=--suite=DIR`")
    missing = [name for name in names if name not in present]
    if missing:
        raise NoScriptsError(f"there is no script {', '.join(missing)}; these exist: {', '.join(present)}")
    return list(names) or present


@contextlib.contextmanager
def run_servers() -> Iterator[list[str]]:
    """Run a node and two PostgreSQL clusters, each with a superuser `root`, and yield their ports.  Raises NoPostgresError."""
    with contextlib.ExitStack() as stack:
        targets = [stack.enter_context(run_postgres()) for _ in range(2)]
        for target in targets:
            with psycopg.connect(target, autocommit=True) as connection:
                if not connection.execute("SELECT 1 FROM pg_roles WHERE rolname = 'root'").fetchone():
                    connection.execute("CREATE ROLE root SUPERUSER LOGIN")
        node = NodeProcess(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-regress-"))) / "store")
        stack.callback(node.terminate)
        node.start()
        yield [node.address.rpartition(":")[2], *(str(conninfo_to_dict(target)["port"]) for target in targets)]


def internal_errors(results: Path, names: Sequence[str]) -> list[str]:
    """Return a line for each statement of the scripts that gave XX000, lost its connection or got no answer."""
    lines = []
    for name in names:
        for outcome in map(json.loads, (results / f"{name}.jsonl").read_text().splitlines()):
            if outcome["cls"] == "internal":
                lines.append(f"{name}.sql:{outcome['line']}: {outcome['dsdb']['state']} {outcome['dsdb']['msg']}")
    return lines


def agreement(results: Path, name: str) -> tuple[int, int]:
    """Count the statements of a script that PostgreSQL runs and that need nothing of LACKING: those with the same result, and all.

    A statement needs it if it has such words, or names a relation that such a statement has defined and none has dropped since.
    Functions in C are not counted, because PostgreSQL runs no statement that needs one: regress.py skips their definitions.
    """
    same = total = 0
    lacking: set[str] = set()
    for outcome in map(json.loads, (results / f"{name}.jsonl").read_text().splitlines()):
        text = " ".join(outcome["sql"].lower().split())
        names, is_lacking = set(re.findall(r"\w+", text)), LACKING.search(text) is not None
        if not outcome["pg_ok"]:
            continue
        if not is_lacking and names.isdisjoint(lacking):
            same, total = same + (outcome["cls"] == "same"), total + 1
        elif text.startswith(("drop table", "drop view")):
            lacking -= names
        elif is_lacking:
            lacking.update(_DEFINED.findall(text))
    return same, total


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="scripts to run; default: all")
    parser.add_argument("--suite", type=Path, default=SUITE, help="folder of regress.py")
    parser.add_argument("--results", type=Path, default=RESULTS, help="folder for the outcome of each statement")
    given = parser.parse_args(arguments)
    try:
        names = chosen_scripts(given.suite, given.names)
        with run_servers() as ports:
            command = [sys.executable, given.suite / "regress.py", "run", "--ports", ",".join(ports), "--out", given.results]
            # Without names regress.py keeps its own order, in which later scripts read the tables of earlier ones.
            code = subprocess.run([*command, *given.names], check=False).returncode
    except (NoScriptsError, NoPostgresError) as error:
        print(f"The regression scripts did not run: {error}.", file=sys.stderr)
        return 2
    if code:
        print(f"regress.py stopped with exit code {code}.", file=sys.stderr)
        return 1
    names = [name for name in names if (given.results / f"{name}.jsonl").exists()]
    for name in names:
        same, total = agreement(given.results, name)
        print(f"{name}: {same}/{total} ({same / max(total, 1):.0%}) the same, of those that need no rules")
    errors = internal_errors(given.results, names)
    print(*errors, f"Internal errors: {len(errors)}.  Each statement's outcome is in {given.results}.", sep="\n")
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
