"""Compares the golden scripts `newer_*.sql`, and the cases of COPY's options, with a PostgreSQL 18.

    python -m tests.differential.newer_postgres FOLDER_OF_INITDB [--messages] [part of a script's name]

Names of columns, rows, tags and SQLSTATEs must be equal; --messages also compares the first line of each error.  Prose that begins with
`# PostgreSQL differs:` says why a statement has another answer there.  The usual tests check that dsdb gives what the scripts say.
"""

import argparse
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import psycopg
from psycopg.pq import DiagnosticField, ExecStatus

from tests.differential.postgres import run_postgres
from tests.node.copy_option_cases import CASES, outcome

SCRIPTS = sorted((Path(__file__).parents[1] / "sql" / "scripts").glob("newer_*.sql"))
_ERROR = re.compile(r"[0-9A-Z]{5} (?<![A-Z]{5} )[^|]")


def answer(connection: psycopg.Connection, code: str) -> list[str]:
    """Run a statement, and return its output as the scripts have it, without notices, details and hints."""
    result = connection.pgconn.exec_(code.encode())
    if result.status == ExecStatus.FATAL_ERROR:
        return [
            b" ".join([result.error_field(each) or b"" for each in (DiagnosticField.SQLSTATE, DiagnosticField.MESSAGE_PRIMARY)]).decode()
        ]
    rows = [[result.fname(at) for at in range(result.nfields)]] if result.nfields else []
    rows += [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)]
    lines = [" | ".join(["NULL" if value is None else value.decode() for value in row]) for row in rows]
    return "\n".join([*lines, (result.command_status or b"").decode()]).split("\n")


def differences(connection: psycopg.Connection, script: Path, *, with_messages: bool) -> Iterator[str | None]:
    """Yield for each statement of a script how PostgreSQL's answer differs; None if it does not."""
    present = "DEFAULT"
    for block in script.read_text().strip().split("\n\n"):
        statement, _, output = block.partition("\n---\n")
        if not (code := "\n".join(line for line in statement.split("\n") if not line.startswith("#"))):
            continue
        user = re.match(r"-- session (\w+)\n", code)
        if (wanted := user[1] if user else "DEFAULT") != present:  # it would undo SET ROLE
            answer(connection, f"SET SESSION AUTHORIZATION {(present := wanted)}")
        theirs, ours = answer(connection, code), [line for line in output.split("\n") if not line.startswith(("notice: ", "warning: "))]
        if _ERROR.match(ours[0]):
            ours, theirs = [lines[:1] if with_messages else [lines[0][:5]] for lines in (ours, theirs)]
        if "# PostgreSQL differs:" not in statement:
            yield None if ours == theirs else f"{code}\n  dsdb:       {output!r}\n  PostgreSQL: {theirs}"


def main() -> int:
    """Print the differences, and return 1 if there are any."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path)
    parser.add_argument("scripts", nargs="?", default="")
    parser.add_argument("--messages", action="store_true")
    options, found = parser.parse_args(), list[str | None]()
    with run_postgres(options.programs) as target, psycopg.connect(target, autocommit=True) as connection:
        for script in [each for each in SCRIPTS if options.scripts in each.stem]:
            found += differences(connection, script, with_messages=options.messages)
            connection.execute("RESET SESSION AUTHORIZATION; RESET ALL; DROP SCHEMA public CASCADE; CREATE SCHEMA public")
            connection.execute("GRANT USAGE ON SCHEMA public TO PUBLIC")
        for statement, data, wanted in CASES:
            theirs = outcome(connection, statement, data)
            found.append(None if theirs == wanted else f"{statement}\n  dsdb:       {wanted}\n  PostgreSQL: {theirs}")
    print(*filter(None, found), f"{found.count(None)} of {len(found)} statements give the same answer", sep="\n")
    return int(any(found))


if __name__ == "__main__":
    sys.exit(main())
