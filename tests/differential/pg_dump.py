"""Runs PostgreSQL's pg_dump, pg_restore and psql, and reads a database of PostgreSQL in a form that two can be compared in.

    PostgreSQL ── pg_dump ─▶ dsdb ── pg_dump ─▶ PostgreSQL ─▶ `entries`  ═╗ must be equal
    PostgreSQL ── pg_dump ────────────────────▶ PostgreSQL ─▶ `entries`  ═╝

The second way is needed because PostgreSQL itself prints some expressions otherwise after it has loaded them.

    statements of a seed ─▶ PostgreSQL ── pg_dump --schema-only ─▶ `entries`  ═╗ must be equal (`compare`)
                        └─▶ dsdb ──────── pg_dump --schema-only ─▶ `entries`  ═╝

Run more seeds than the tests do by `python -m tests.differential.pg_dump [--seed 1] [--seeds 20] [--minutes 0]`.
With the paths of SQL files, it compares these instead (`compare_script`).
"""

import argparse
import contextlib
import difflib
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import psycopg
from psycopg.conninfo import make_conninfo

from dsdb.cli.processes import ProcessCluster
from tests.differential.definitions import ROLES, Definitions
from tests.differential.postgres import NODE_OPTIONS, find_programs, run_postgres

OLDEST_VERSION = 15
_ENTRY = re.compile(r"^--\n-- ((?:Data for )?Name: .*)\n--\n", re.MULTILINE)
_ERROR = re.compile(r"^psql:<stdin>:(\d+): (?:ERROR|FATAL):  (\w+): (.*)", re.MULTILINE)


class ToolError(Exception):
    """A program has failed."""


class Tools(NamedTuple):
    """The programs of one version."""

    version: int
    folder: Path

    def attempt(self, program: str, *arguments: str, given: str | None = None) -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "LC_ALL": "C.UTF-8", "PGSSLMODE": "disable", "PGGSSENCMODE": "disable"}
        command = [str(self.folder / program), *arguments]
        return subprocess.run(command, input=given, env=environment, capture_output=True, text=True, check=False)

    def run(self, program: str, *arguments: str, given: str | None = None) -> str:
        """Return the output of a program.  Raises ToolError if it fails or warns."""
        done = self.attempt(program, *arguments, given=given)
        if done.returncode or "warning:" in done.stderr:
            raise ToolError(f"{program} fails: {done.stderr.strip()[:2000]}")
        return done.stdout

    def dump(self, target: str, *options: str) -> str:
        """Return a plain dump that PostgreSQL 15 can load too."""
        return self.run("pg_dump", "-d", target, *options).replace("SET transaction_timeout = 0;\n", "")

    def load(self, target: str, script: str, *options: str) -> None:
        """Run a script.  Raises ToolError at its first error."""
        self.run("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", target, *options, given=script)


def installed_tools() -> list[Tools]:
    """Return each version that is beside the server, in Debian's folders or on PATH.  The server's is first.  Raises NoPostgresError."""
    found: dict[int, Tools] = {}
    for folder in (find_programs(), *sorted(Path("/usr/lib/postgresql").glob("*/bin")), *map(Path, os.get_exec_path())):
        if (folder / "pg_dump").exists():
            version = int(re.findall(r"\d+", Tools(0, folder).run("pg_dump", "--version"))[0])
            found.setdefault(version, Tools(version, folder))
    return [tools for tools in found.values() if tools.version >= max(OLDEST_VERSION, next(iter(found)))]


def new_database(server: str, name: str, options: str = "") -> str:
    """Create a database anew, and return its connection string."""
    with psycopg.connect(server, autocommit=True) as connection:
        connection.execute(f"DROP DATABASE IF EXISTS {name}")
        connection.execute(f"CREATE DATABASE {name} {options}")
    return make_conninfo(server, dbname=name)


def entries(dump: str) -> dict[str, str]:
    """Return the statements of a plain dump by their headings.  Rows and grants are sorted, because they have no order."""
    parts = _ENTRY.split(dump.partition("--\n-- PostgreSQL database dump complete")[0])
    found: dict[str, str] = {}
    for heading, text in zip(parts[1::2], parts[2::2]):
        is_data = heading.startswith("Data for")
        lines = [line for line in text.strip().split("\n") if (line or is_data) and not line.startswith("SET default_table")]
        found[heading] = found.get(heading, "") + "\n".join(sorted(lines) if is_data or "ACL; " in heading else lines)
    return found


def compare(statements: Iterable[str], tools: Tools, postgres: str, node: str) -> Iterator[str]:
    """Run statements in a new database of each server.  Yield those that only dsdb refuses, and the lines that differ in the dumps.

    Then load the dump into both, and compare again.  Raises ToolError.
    """
    targets = [new_database(server, "defined") for server in (postgres, node)]
    with psycopg.connect(targets[0], autocommit=True) as theirs, psycopg.connect(targets[1], autocommit=True) as ours:
        for statement in statements:
            with contextlib.suppress(psycopg.Error), theirs.transaction():
                theirs.execute(statement)
                try:
                    ours.execute(statement)
                except psycopg.Error as error:
                    yield f"{statement}\n{error.sqlstate} {error}"
                    raise
    yield from _compare_dumps(targets, tools, postgres, node)


def compare_script(script: str, tools: Tools, postgres: str, node: str) -> Iterator[str]:
    """Do the same for a script of psql.  Yield the errors of the lines at which only one server fails, or both with other codes."""
    targets = [new_database(server, "defined") for server in (postgres, node)]
    logs = [tools.attempt("psql", "-Xq", "-v", "VERBOSITY=verbose", "-d", target, "-f", "-", given=script).stderr for target in targets]
    expected, found = [{(int(line), code): message for line, code, message in _ERROR.findall(log)} for log in logs]
    print(f"{len(expected)} errors in PostgreSQL, {len(found)} in dsdb")
    for key in sorted(expected.keys() ^ found.keys()):
        yield f"{'+' if key in found else '-'} line {key[0]}: {key[1]} {(expected | found)[key]}"
    yield from _compare_dumps(targets, tools, postgres, node)


def _compare_dumps(targets: list[str], tools: Tools, postgres: str, node: str) -> Iterator[str]:
    dumps = [tools.dump(target, "--schema-only") for target in targets]
    yield from _differences(*map(entries, dumps))
    targets = [new_database(server, "restored") for server in (postgres, node)]
    for target in targets:
        tools.load(target, dumps[0])
    yield from (f"restored: {each}" for each in _differences(*[entries(tools.dump(target, "--schema-only")) for target in targets]))


def _differences(expected: dict[str, str], found: dict[str, str]) -> Iterator[str]:
    for heading in sorted(expected.keys() | found.keys()):
        lines = difflib.ndiff(expected.get(heading, "").splitlines(), found.get(heading, "").splitlines())
        if changed := [line for line in lines if line.startswith(("-", "+"))]:
            yield "\n".join([heading, *changed])


def main() -> int:
    """Compare the schemas of some files or seeds, and print the differences: `-` for PostgreSQL's lines, `+` for dsdb's."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("files", type=Path, nargs="*", help="scripts of psql, each for a new database")
    parser.add_argument("--programs", type=Path, help="the folder of another version of PostgreSQL")
    parser.add_argument("--seed", type=int, default=1, help="the first one")
    parser.add_argument("--seeds", type=int, default=20, help="their least number")
    parser.add_argument("--minutes", type=float, default=0.0, help="go on with more seeds for so long")
    options, count = parser.parse_args(), 0
    seed, until = options.seed, time.monotonic() + options.minutes * 60
    with contextlib.ExitStack() as exits:
        postgres = exits.enter_context(run_postgres(options.programs))
        tools = installed_tools()[0] if options.programs is None else Tools(0, options.programs)
        cluster = ProcessCluster(Path(exits.enter_context(tempfile.TemporaryDirectory())), nodes=1, options=list(NODE_OPTIONS))
        exits.callback(cluster.kill)
        node = f"postgresql://root@{cluster.nodes[0].address}/defaultdb?sslmode=disable&gssencmode=disable"
        tools.load(postgres, "CREATE ROLE root SUPERUSER LOGIN")
        tools.load(node, "CREATE ROLE postgres SUPERUSER")
        for server in (postgres, node):
            tools.load(server, "".join([f"CREATE ROLE {name};" for name in ROLES]))
        for path in options.files:
            for difference in compare_script(path.read_text(), tools, make_conninfo(postgres, user="root"), node):
                print(f"{path.name}: {difference}\n", flush=True)
                count += 1
        while not options.files and (seed < options.seed + options.seeds or time.monotonic() < until):
            for difference in compare(Definitions(seed).make(), tools, make_conninfo(postgres, user="root"), node):
                print(f"seed {seed}: {difference}\n", flush=True)
                count += 1
            seed += 1
    print(f"{count} differences in {len(options.files) or seed - options.seed} schemas")
    return int(count > 0)


if __name__ == "__main__":
    sys.exit(main())
