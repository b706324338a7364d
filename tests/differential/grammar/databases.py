"""PostgreSQL and dsdb side by side: each parses a text without running it, or runs it and takes its changes back."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing

import psycopg
import trio
from psycopg.pq import DiagnosticField

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.text_format import format_text
from tests.differential.peers import Outcome
from tests.sql.conformance import LocalDatabase

SYNTAX, INTERNAL, CANCELLED = "42601", "XX000", "57014"
_DIVISION_BY_ZERO = "22012"
ATTEMPT_S = 10
"""A changed recursion may never end, also in a form that PostgreSQL refuses."""


class Theirs:
    """PostgreSQL, within one transaction that never commits."""

    def __init__(self, target: str) -> None:
        self._connection = psycopg.connect(target, autocommit=True)
        self._run("BEGIN; SAVEPOINT kept")

    def parse(self, text: str) -> Outcome:
        """PostgreSQL parses all statements of a text before it runs the first one, which fails here."""
        outcome = self.attempt(f"SELECT 1 / 0; {text}")
        return Outcome() if outcome.sqlstate == _DIVISION_BY_ZERO else outcome

    def attempt(self, text: str) -> Outcome:
        outcome = self._run(text)
        assert not self._complete("ROLLBACK TO kept; DEALLOCATE ALL").sqlstate, f"the transaction has ended: {text}"
        return outcome

    def keep(self, text: str) -> None:
        self._run("ROLLBACK TO kept" if self._run(text).sqlstate else "RELEASE kept; SAVEPOINT kept")

    def _complete(self, text: str) -> Outcome:
        """Repeat a short text if a stall lets it exceed the statement timeout."""
        while (outcome := self._run(text)).sqlstate == CANCELLED:
            pass
        return outcome

    def _run(self, text: str) -> Outcome:
        result = self._connection.pgconn.exec_(text.encode())
        if state := result.error_field(DiagnosticField.SQLSTATE):
            return Outcome(sqlstate=state.decode(), message=result.get_error_message().splitlines()[0])
        rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
        return Outcome(rows=tuple(tuple(None if value is None else value.decode() for value in row) for row in rows))

    def close(self) -> None:
        self._connection.close()


class Ours:
    """The SQL layers of dsdb over a local store."""

    def __init__(self, database: LocalDatabase) -> None:
        self._database, self._session = database, SessionState()

    def parse(self, text: str) -> Outcome:
        try:
            parse_statements(text)
        except Exception as error:
            return _failure(error)
        return Outcome()

    async def attempt(self, text: str) -> Outcome:
        await self.keep("BEGIN")
        outcome = Outcome(sqlstate=CANCELLED)
        with trio.move_on_after(ATTEMPT_S):
            outcome = await self.keep(text)
        await self.keep("ROLLBACK; DEALLOCATE ALL")
        return outcome

    async def keep(self, text: str) -> Outcome:
        try:
            results = await self._database.run(self._session, text)
        except Exception as error:
            return _failure(error)
        rows = [zip(row, result.columns) for result, rows in results[-1:] for row in rows]
        return Outcome(rows=tuple(tuple(None if value is None else format_text(value, each.type) for value, each in row) for row in rows))


def _failure(error: Exception) -> Outcome:
    """Return what a client would get."""
    if isinstance(error, SqlError):
        return Outcome(sqlstate=error.sqlstate, message=error.message)
    return Outcome(sqlstate=INTERNAL, message=repr(error))


@asynccontextmanager
async def empty_databases(postgres: str) -> AsyncIterator[tuple[Theirs, Ours]]:
    """Yield both databases.  postgres: its connection string."""
    with closing(Theirs(postgres)) as theirs, closing(LocalDatabase()) as database:
        await database.found()
        yield theirs, Ours(database)
