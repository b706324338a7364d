"""A large table is split from its busy neighbours, unless small transactions use them together."""

from collections.abc import Awaitable, Callable

import trio

from dsdb.env import Address
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.keys import table_prefix
from tests.node.hosts import Host, Hosts, simulate

NAMES = ("a", "b", "large", "c", "d")
LOAD = "INSERT INTO large SELECT n, md5(n::text) FROM generate_series(1, 2000) AS numbers(n)"


class Tables:
    """Five tables on one node, for which 64 KiB are large."""

    def __init__(self, host: Host) -> None:
        self.parts = host.parts

    async def run(self, text: str, session: SessionState | None = None) -> None:
        session = session or SessionState()
        for statement in self.parts.executor.prepare(text):
            await self.parts.executor.run(session, statement, [])

    async def keep_updating(self, *transactions: str) -> None:
        """transactions: the tables of each."""
        for _ in range(40):
            for names in transactions:
                await self.run("BEGIN;" + "".join(f"UPDATE {name} SET v = 'x' WHERE id = 0;" for name in names.split()) + "COMMIT")
            await trio.sleep(0.3)

    def by_range(self) -> list[str]:
        catalog = self.parts.leases.newest
        database_id = catalog.database("defaultdb").database_id
        keys = {name: table_prefix(database_id, catalog.table(database_id, name).table_id) for name in NAMES}
        spans = sorted(desc.span for desc in self.parts.store.descriptors())[1:]
        return [" ".join(name for name in NAMES if span.contains(keys[name])) for span in spans]


def with_tables(test: Callable[[Tables], Awaitable[None]]) -> Callable[[], None]:
    async def body(hosts: Hosts) -> None:
        tables = Tables(await hosts.start(Host("a", Address("10.0.0.1", 7432))))
        await tables.run("ALTER CLUSTER CONFIGURE RANGES (max_bytes = '1 MiB')")
        for name in NAMES:
            await tables.run(f"CREATE TABLE {name} (id INT PRIMARY KEY, v TEXT); INSERT INTO {name} VALUES (0, '')")
        await test(tables)

    return lambda: simulate(body)


@with_tables
async def test_busy_tables_leave_a_large_one_for_good_and_keep_their_small_neighbours(tables: Tables) -> None:
    await tables.run(LOAD)
    await tables.keep_updating("large")
    assert tables.by_range() == ["a b large c d"]
    await tables.keep_updating("a", "d")
    assert tables.by_range() == ["a b", "large", "c d"]
    await tables.run("SET CLUSTER SETTING merge_after = '20s'")
    await trio.sleep(90)
    assert tables.by_range() == ["a b", "large", "c d"]


@with_tables
async def test_tables_that_commit_together_part_only_for_a_large_change(tables: Tables) -> None:
    await tables.run(LOAD)
    await tables.keep_updating("b", "b large")
    assert tables.by_range() == ["a b large c d"]
    await tables.run("BEGIN; INSERT INTO large SELECT generate_series(10000, 30000)", loader := SessionState())
    await tables.keep_updating("b", "b large")
    assert tables.by_range() == ["a b", "large c d"]
    await tables.run("COMMIT", loader)
