"""Runs PostgreSQL's pg_dump, pg_restore and psql, and reads a database of PostgreSQL in a form that two can be compared in.

    PostgreSQL ── pg_dump ─▶ dsdb ── pg_dump ─▶ PostgreSQL ─▶ `entries`  ═╗ must be equal
    PostgreSQL ── pg_dump ────────────────────▶ PostgreSQL ─▶ `entries`  ═╝

The second way is needed because PostgreSQL itself prints some expressions otherwise after it has loaded them.
"""

import os
import re
import subprocess
from pathlib import Path
from typing import NamedTuple

import psycopg
from psycopg.conninfo import make_conninfo

from tests.differential.postgres import find_programs

OLDEST_VERSION = 15
_ENTRY = re.compile(r"^--\n-- ((?:Data for )?Name: .*)\n--\n", re.MULTILINE)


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
    return [tools for tools in found.values() if tools.version >= OLDEST_VERSION]


def new_database(server: str, name: str) -> str:
    """Create a database anew, and return its connection string."""
    with psycopg.connect(server, autocommit=True) as connection:
        connection.execute(f"DROP DATABASE IF EXISTS {name}")
        connection.execute(f"CREATE DATABASE {name}")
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
