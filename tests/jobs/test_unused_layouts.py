"""Layouts leave a table's descriptor once no readable version of a row has them."""

import pytest
import trio
from msgspec.structs import replace

from dsdb.env import Address
from dsdb.jobs import unused_layouts
from dsdb.jobs.cleanup import INTERVAL_S
from dsdb.jobs.unused_layouts import LAYOUTS_MIN
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.sql.errors import SqlError
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.features.advisory_sessions import open_session

CYCLES = LAYOUTS_MIN + 4
AGE_S = 10


class Table:
    """A table whose first row keeps the layout of the first cycle and a large value, while the others follow."""

    async def create(self, hosts: Hosts) -> "Table":
        self.host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        self.session = await open_session(self.host.node)
        await self.session.all("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
        await self.session.all("ALTER TABLE t ADD c TEXT; UPDATE t SET c = repeat('x', 5000); ALTER TABLE t DROP c")
        await self.session.run(f"SET CLUSTER SETTING version_age = '{AGE_S}s'")
        return self

    async def cycle(self, count: int = CYCLES) -> None:
        for _ in range(count):
            await self.session.all("ALTER TABLE t ADD c INT; UPDATE t SET c = 1, n = n + 1 WHERE id > 1; ALTER TABLE t DROP c")

    def layout_ids(self) -> list[int]:
        catalog = self.host.parts.leases.newest
        [table] = [table for database in catalog.databases() for table in catalog.tables(database.database_id)]
        return sorted(layout.layout_id for layout in known_layouts(table))

    async def clean(self, *, after_s: float = AGE_S + 0.1) -> list[int]:
        await trio.sleep(after_s)
        await self.host.parts.cleanup._remove_layouts()
        return self.layout_ids()


def test_only_the_layouts_of_rows_stay_and_no_id_returns():
    async def body(hosts: Hosts) -> None:
        table = await Table().create(hosts)
        await table.cycle()
        before = table.layout_ids()
        assert len(before) == CYCLES + 2
        assert await table.clean(after_s=0) == before
        await trio.sleep(INTERVAL_S + 1)
        assert table.layout_ids() == [*before[:2], before[-1]]
        await table.cycle(1)
        assert table.layout_ids() == [*before[:2], before[-1], before[-1] + 1]
        assert await table.session.run("SELECT * FROM t ORDER BY id") == [(1, 1), (2, CYCLES + 3), (3, CYCLES + 4)]
        # The table's ranges no longer serve the versions with the removed layouts.
        with pytest.raises(SqlError, match="no longer kept"):
            await table.session.run(f"SELECT * FROM t AS OF SYSTEM TIME '-{INTERVAL_S + 1}s'")

    simulate(body)


def test_an_open_transaction_holds_the_layouts_of_its_time():
    async def body(hosts: Hosts) -> None:
        table = await Table().create(hosts)
        reader = await open_session(table.host.node)
        await reader.all("BEGIN; SELECT * FROM t WHERE id = 1")
        await table.cycle()
        assert len(await table.clean()) == CYCLES + 2
        assert await reader.run("SELECT * FROM t ORDER BY id") == [(1, 1), (2, 2), (3, 3)]
        await reader.run("COMMIT")
        assert len(await table.clean()) == 3

    simulate(body)


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_versions_above_the_threshold_keep_their_layouts_and_a_draft_goes_on(mode):
    async def body(hosts: Hosts) -> None:
        table = await Table().create(hosts)
        await table.cycle()
        await table.session.all("ALTER TABLE t ADD c INT; ALTER TABLE t DROP c")
        before = table.layout_ids()
        await trio.sleep(AGE_S + 0.1)
        await table.session.run("UPDATE t SET n = 0")
        await table.session.all(f"SET isolation_mode = {mode}; BEGIN; INSERT INTO t VALUES (4, 4); ALTER TABLE t RENAME n TO m")
        assert await table.clean(after_s=0) == [*before[:2], *before[-2:]]
        await table.session.run("COMMIT")
        assert await table.session.value("SELECT sum(m) FROM t") == 4
        assert await table.session.value("SELECT min(m) FROM t AS OF SYSTEM TIME '-1s'") == 1

    simulate(body)


def test_layouts_stay_if_their_table_has_changed_since_the_search(monkeypatch):
    async def body(hosts: Hosts) -> None:
        table = await Table().create(hosts)
        catalogs, before = table.host.parts.leases, table.layout_ids()
        searched = catalogs.newest.table(FIRST_DATABASE_ID, "t")
        await unused_layouts._remove({99}, searched, searched, catalogs)
        await unused_layouts._remove(set(before), searched, replace(searched, table_id=99), catalogs)
        await catalogs.raise_barriers([searched], b"of a schema change")
        await unused_layouts._remove(set(before), searched, searched, catalogs)
        assert table.layout_ids() == before

    monkeypatch.setattr(unused_layouts, "IDLE_POLLS", 2)
    simulate(body)
