"""Two sessions of a local database, and transactions of theirs that conflict."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.sql.errors import SerializationError, SqlError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from tests.sql.conformance import LocalDatabase

READ = "SELECT id FROM t WHERE id = 1"
TOUCH = "UPDATE t SET n = n + 1 WHERE id = 1"
"""Conflicts with READ, and changes nothing that it shows."""
WRITE = "UPDATE t SET n = n + 1 WHERE id = 2"


class Client:
    """A session."""

    def __init__(self, database: LocalDatabase) -> None:
        self.database = database
        self.state = SessionState()

    async def run(self, text: str) -> list[Row]:
        """Run a text, and return the rows of its last statement."""
        return (await self.database.run(self.state, text))[-1][1]

    async def fail(self, text: str) -> SqlError:
        """Run a text that must fail, and return its error."""
        with pytest.raises(SqlError) as caught:
            await self.run(text)
        return caught.value


def scenario(test: Callable[[Client, Client], Awaitable[None]]) -> Callable[[], None]:
    """Run a test with two sessions of a database with a table `t` of two rows."""

    def run() -> None:
        async def main() -> None:
            database = LocalDatabase()
            await database.found()
            one, two = Client(database), Client(database)
            await one.run("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 10), (2, 20)")
            try:
                await test(one, two)
            finally:
                database.close()

        trio.run(main)

    return run


async def conflicts(one: Client, two: Client, statements: str, other: str = TOUCH) -> str | None:
    """Run a transaction that writes, with another one before its COMMIT.  Return the detail of its 40001, or None after a replay."""
    counters = one.database.services.replays
    before = counters.succeeded
    await one.run(f"BEGIN; {statements}; {WRITE}")
    await two.run(other)
    return await commit(one, before)


async def commit(one: Client, succeeded: int) -> str | None:
    try:
        await one.run("COMMIT")
    except SerializationError as error:
        assert one.state.transaction is None
        return error.detail
    assert one.database.services.replays.succeeded == succeeded + 1
    return None
