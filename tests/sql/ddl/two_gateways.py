"""Two gateways over one local store, of which one may be a version of the catalogue behind."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.sql.catalog import leases
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.node_lease import VersionNotice
from dsdb.sql.ddl import statement_ways
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from tests.sql.conformance import LocalDatabase, telling

PATIENCE_S = 60.0
CHANGES = [
    "CREATE INDEX i ON t (a)",
    "CREATE UNIQUE INDEX i ON t (a, id)",
    "CREATE INDEX i ON t (lower(b), a DESC) INCLUDE (b) WHERE a > 2",
    "CREATE UNIQUE INDEX i ON t (b)",
    "DROP INDEX old",
    "DROP INDEX old_unique",
    "ALTER TABLE t ADD c INT NOT NULL DEFAULT 7",
    "ALTER TABLE t ADD c SERIAL UNIQUE",
    "ALTER TABLE t ADD c UUID NOT NULL DEFAULT gen_random_uuid(), DROP gone, ADD CHECK (a > -1)",
    "ALTER TABLE t DROP gone",
    "ALTER TABLE t ALTER b SET NOT NULL",
    "ALTER TABLE t ALTER a TYPE BIGINT",
    "ALTER TABLE t ALTER gone TYPE TEXT, ADD CHECK (a > -1), ADD c INT GENERATED ALWAYS AS (a * 2) STORED",
    "ALTER TABLE t RENAME gone TO here",
    "ALTER TABLE t ADD CONSTRAINT k CHECK (a >= 0), DROP CONSTRAINT old_check",
    "ALTER TABLE t ADD boss TEXT REFERENCES t (code), ADD code TEXT UNIQUE",
]


class Client:
    """A session at a node."""

    def __init__(self, database: LocalDatabase) -> None:
        self.database = database
        self.state = SessionState()

    async def run(self, text: str) -> list[Row]:
        return (await self.database.run(self.state, text))[-1][1]

    async def fail(self, text: str) -> SqlError:
        with pytest.raises(SqlError) as caught:
            await self.run(text)
        return caught.value


def node_beside(first: LocalDatabase) -> LocalDatabase:
    """Return a second node over the same store.  Each node notifies the other of catalogue changes."""
    second = LocalDatabase()
    second.store, store = first.store, first.store
    leases = CatalogLeases(
        node_id=2,
        transactions=store.begin,
        fresh_timestamp=store.fresh_timestamp,
        notify=telling(first.catalogs),
        duration_ms=3_600_000,
    )
    first.catalogs._notify = telling(leases)
    leases.users = second.catalogs.users
    second.catalogs = second.services.catalogs = leases
    second.services.begin = second.services.sequences._begin = store.begin
    second.services.sequences._route = first.services.sequences._route
    return second


async def two_nodes() -> tuple[Client, Client]:
    """Return a session at each of two nodes, with a table of some rows and indexes."""
    database = LocalDatabase()
    await database.found()
    one, two = Client(database), Client(node_beside(database))
    await one.run(
        "CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT, gone INT NOT NULL DEFAULT 1, CONSTRAINT old_check CHECK (a < 1000));"
        "CREATE INDEX old ON t (a, b); CREATE UNIQUE INDEX old_unique ON t (b);"
        "INSERT INTO t SELECT i, i % 5, 'b' || i FROM generate_series(1, 100) s(i)"
    )
    await two.run("SELECT 1")
    return one, two


def at_each_version(one: Client, two: Client, act: Callable[[int], Awaitable[None]]) -> None:
    """Call a function whenever node 1 has a new version of the catalogue, and node 2 still has the one before."""
    catalogs = one.database.catalogs
    notify, is_acting = catalogs._notify, False

    async def act_and_notify(notice: VersionNotice, answers: leases.Answers) -> None:
        nonlocal is_acting
        if notice.promise is None:
            await catalogs.renew()
        # Statements would wait for the end of a barrier.
        if not is_acting and notice.promise is None and catalogs.newest is not None and not catalogs.newest.barriers:
            is_acting = True
            # On a busy machine, time limits would interrupt it between two statements.
            with trio.CancelScope(shield=True):
                await act(notice.version)
            is_acting = False
        await notify(notice, answers)

    catalogs._notify = act_and_notify


def run(scenario: Callable[[Client, Client], Awaitable[None]]) -> None:
    async def main() -> None:
        one, two = await two_nodes()
        try:
            with trio.fail_after(PATIENCE_S):
                await scenario(one, two)
        finally:
            one.database.close()
            two.database.close()

    with pytest.MonkeyPatch.context() as patch:
        # On a busy machine, what `at_each_version` does before a notification takes longer than that may take.
        patch.setattr(leases, "NOTIFY_SECONDS", PATIENCE_S)
        # The small tables of these tests stand for large or busy ones.
        patch.setattr(statement_ways, "may_run_in_one_commit", lambda *_: False)
        trio.run(main)
