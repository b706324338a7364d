"""Runs statements, psql and pg_dump at either server, and returns answers that can be compared."""

import re
import subprocess
from pathlib import Path

import psycopg

from tests.differential.pg_dump import entries, installed_tools
from tests.differential.postgres import find_programs


def answer(connection: psycopg.Connection, statements: str) -> object:
    """Return the texts of the last result, or the SQLSTATE."""
    result = connection.pgconn.exec_(statements.encode())
    rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
    return result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) or rows


def statements_of(name: str) -> list[str]:
    return [line for line in Path(__file__).with_name(name).read_text().splitlines() if line and not line.startswith("--")]


def psql(target: str, *options: str, text: str = "") -> str:
    command = [str(find_programs() / "psql"), "-X", "-v", "ON_ERROR_STOP=1", *options, target]
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def dumped(target: str) -> object:
    # These lines have random keys.
    return entries(re.sub(r"\\(un)?restrict .*", "", installed_tools()[0].dump(target, "--no-owner", "--schema-only")))
