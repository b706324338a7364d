"""A store has the format of its cluster, whichever version made it."""

import pytest

from dsdb.env import Address
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.storage import formats
from dsdb.store import read_identity
from tests.node.hosts import Host, Hosts, simulate, until
from tests.sim.sql_clients import Session


async def _has_format(host: Host, format: int) -> bool:
    identity = read_identity(host.engine)
    assert identity is not None
    return identity.format == format


def test_a_node_that_joins_during_an_upgrade_can_go_back_until_the_version_is_raised() -> None:
    async def body(hosts: Hosts) -> None:
        one = Host("h1", Address("10.0.0.1", 7432))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(formats, "CLUSTER", 2)
            await hosts.start(one)
            assert one.node is not None
            for text in ("CREATE TABLE t (n INT PRIMARY KEY)", "CREATE INDEX ON t (n)"):
                await Session(one.node).run(text)
        hosts.kill(one)
        await hosts.start(one)
        two = await hosts.start(Host("h2", Address("10.0.0.2", 7432)), one)
        await until(lambda: _has_format(two, 2))
        assert two.node is not None
        await Session(two.node).run("CREATE VIEW v AS SELECT n FROM t WHERE n > 0 WITH CHECK OPTION")
        await until(lambda: _has_format(two, 3))
        three = await hosts.start(Host("h3", Address("10.0.0.3", 7432)), one)
        await until(lambda: _has_format(three, 3))

    simulate(body)


@pytest.mark.long
def test_tables_store_only_flat_arrays_until_the_version_is_raised() -> None:
    async def body(hosts: Hosts) -> None:
        one = Host("h1", Address("10.0.0.1", 7432))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(formats, "CLUSTER", 2)
            await hosts.start(one)
        hosts.kill(one)
        await hosts.start(one)
        assert one.node is not None
        run = Session(one.node).run
        await run("CREATE TABLE t (n INT PRIMARY KEY, a INT[])")
        await run("INSERT INTO t VALUES (0, '{1}')")
        writes = (
            "INSERT INTO t VALUES (1, '{{1}}')",
            "UPDATE t SET a[0] = 1 WHERE n = 0",
            "INSERT INTO t SELECT g, array_fill(g, ARRAY[1], ARRAY[g]) FROM generate_series(2, 1200) g",
            "ALTER TABLE t ADD COLUMN b INT[] DEFAULT '{{1}}'",
        )
        for write in writes:
            with pytest.raises(FeatureNotSupportedError, match="needs cluster version 3"):
                await run(write)
        await run("SET CLUSTER SETTING version = 3")
        await run(writes[0])

    simulate(body)
