"""dsdb_leaseholder(), the driver and its pools find a tenant's node, follow its leases, and do without it."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver import lending, tenants
from dsdb.driver.io import BLOCKING
from dsdb.driver.target import parse_target
from dsdb.driver.tenants import NodeDialer, Tenant, find_leaseholder
from tests.cluster.cut_cluster import ask, wait_equal, wait_until

pytestmark = pytest.mark.long

SCHEMA = (
    "CREATE TABLE parts (tenant INT, id INT, PRIMARY KEY (tenant, id)) PARTITION BY LIST (tenant)",
    *[f"CREATE TABLE part{number} PARTITION OF parts FOR VALUES IN ({number})" for number in (1, 2, 3)],
    *[f"ALTER TABLE part{number} CONFIGURE PLACEMENT (lease_preference = 'zone={number}')" for number in (1, 2, 3)],
    "CREATE TABLE hashed (tenant INT, id INT, PRIMARY KEY (tenant, id) USING HASH WITH (buckets = 16))",
    "ALTER TABLE hashed CONFIGURE PLACEMENT (lease_preference = 'zone=2')",
)


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[NodeProcess]]:
    with contextlib.ExitStack() as running:
        found: list[NodeProcess] = []
        for zone in (1, 2, 3):
            node = NodeProcess(
                tmp_path_factory.mktemp("node"), join=[each.address for each in found], options=("--locality", f"zone={zone}")
            )
            running.callback(node.kill)
            found.append(node.start())
        with dsdb.connect(found[0].address, autocommit=True) as connection:
            for statement in SCHEMA:
                connection.execute(statement)
        yield found


@pytest.fixture
def nodes(started: list[NodeProcess], monkeypatch: pytest.MonkeyPatch) -> list[NodeProcess]:
    """Node n has the lease of tenant n.  A node that stalls loses it for some seconds."""
    monkeypatch.setattr(tenants, "CONNECT_S", 60.0)
    query = "SELECT node_id FROM generate_series(1, 3) n, dsdb_leaseholder('parts', n) ORDER BY n"
    wait_equal(lambda: ask(started[0].address, query), [(1,), (2,), (3,)])
    return started


def node_of(pool: dsdb.Pool, tenant: Tenant) -> int:
    with pool.connection(tenant=tenant) as connection:
        connection.execute("SELECT 1")
        return connection.node_id


def test_connections_go_to_nodes_that_the_url_does_not_name(nodes: list[NodeProcess]) -> None:
    async def reached() -> list[int]:
        async with await dsdb.connect_async(nodes[0].address, tenant="part2") as single:
            found = [single.node_id]
        async with dsdb.AsyncPool(nodes[0].address) as pool:
            for number in (3, 1, 2, 3):
                async with pool.connection(tenant=("parts", number)) as lent:
                    found.append(lent.node_id)
        return found

    def opened() -> tuple[int, bool, bool]:
        with dsdb.connect(nodes[0].address, tenant=("parts", 3, 7)) as connection:
            return connection.node_id, connection.in_transaction, connection.autocommit

    wait_equal(lambda: anyio.run(reached), [2, 3, 1, 2, 3])
    wait_equal(opened, (3, False, False))


def test_the_function_sees_splits_and_moves_of_another_node(nodes: list[NodeProcess]) -> None:
    query = "SELECT node_id FROM generate_series(0, 3) n, dsdb_leaseholder('plain', n) ORDER BY n"
    listed = "SELECT leaseholder FROM system.ranges WHERE start_key ~ '^/table/plain/1/[123]$' ORDER BY start_key"
    with dsdb.connect(nodes[0].address, autocommit=True) as mover, dsdb.connect(nodes[2].address, autocommit=True) as asker:
        mover.execute("CREATE TABLE plain (tenant INT, id INT, PRIMARY KEY (tenant, id))")
        asker.execute(query)
        mover.execute("ALTER TABLE plain SPLIT AT VALUES (1), (2), (3)")

        def agree() -> bool:
            mover.execute("ALTER TABLE plain SCATTER")  # it skips ranges that are busy, or have no leaseholder yet
            found = asker.execute(query).fetchall()[1:]
            return len(set(found)) > 1 and found == mover.execute(listed).fetchall()

        wait_until(agree)
        hashed = "SELECT (dsdb_leaseholder('hashed', 5)).locality, (dsdb_leaseholder('hashed', 5, 6)).node_id"
        wait_until(lambda: asker.execute(hashed).fetchall() == [("zone=2", 2)])


def test_a_full_pool_keeps_its_size_and_seldom_reconnects(nodes: list[NodeProcess], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lending, "REPLACE_PAUSE_S", 3600.0)
    with dsdb.Pool(nodes[0].address, size_max=2) as pool, ThreadPoolExecutor(4) as threads:
        seen = set(threads.map(lambda number: pool.run(lambda lent: lent, tenant=("parts", number % 3 + 1)), range(60)))
        # A connection that was slow to open may not have been lent yet.
        with pool.connection() as one, pool.connection() as other:
            seen |= {one, other}
        assert len(seen) <= 3
        assert sum(not connection.closed for connection in seen) == 2


def test_an_advertised_address_that_leads_elsewhere_is_not_used(nodes: list[NodeProcess]) -> None:
    with dsdb.connect(nodes[0].address) as connection:
        first, third = find_leaseholder(connection, "part1"), find_leaseholder(connection, "part3")
    assert first is not None
    assert third is not None
    dialer = NodeDialer(parse_target(nodes[0].address), BLOCKING)
    assert dialer.connect(first._replace(cluster_id=1)) is None
    misleading = third._replace(port=first.port)
    assert dialer.connect(misleading) is None
    assert dialer.avoids(3)
    by_url = NodeDialer(parse_target(",".join(node.address for node in nodes)), BLOCKING).connect(misleading)
    assert by_url is not None
    with by_url:
        assert by_url.node_id == 3


def test_a_pool_follows_a_drain_and_outlives_a_node(nodes: list[NodeProcess], monkeypatch: pytest.MonkeyPatch) -> None:
    url = nodes[0].address
    with dsdb.Pool(url, size_max=1) as pool, dsdb.Pool(url) as outdated, dsdb.connect(url, autocommit=True) as operator:
        monkeypatch.setattr(lending, "ROUTE_S", 0.0)
        wait_equal(lambda: (node_of(pool, "part3"), node_of(outdated, "part3")), (3, 3))
        monkeypatch.setattr(lending, "ROUTE_S", 3600.0)
        assert node_of(outdated, "part3") == 3
        monkeypatch.setattr(lending, "ROUTE_S", 0.0)
        operator.execute("ALTER NODE 3 SET STATE draining")
        wait_until(lambda: node_of(pool, "part3") != 3)
        operator.execute("ALTER NODE 3 SET STATE active")
        nodes[2].kill()
        assert [node_of(outdated, "part3") for _ in range(3)] == [1, 1, 1]
        nodes[2].start()
        wait_until(lambda: node_of(pool, "part3") == 3)
