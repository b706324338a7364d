"""Whole nodes with default settings: leases follow their clients, routed clients follow leases, and a plan that does not pay is undone."""

import itertools
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import pytest
import trio

from dsdb.kv.ids import SYSTEM_RANGE
from tests.node.hosts import Hosts, simulate, until
from tests.sim.loads.busy_cluster import BusyCluster
from tests.sim.slow_cluster import Session

pytestmark = pytest.mark.long

TENANTS = range(1, 7)


async def started(hosts: Hosts, nodes: int, regions: str = "") -> BusyCluster:
    cluster = BusyCluster(hosts)
    await cluster.add_nodes(nodes, regions)
    await cluster.execute("CREATE TABLE t (tenant INT, id INT, n INT, PRIMARY KEY (tenant, id))", "CREATE INDEX ON t (tenant, n)")
    await cluster.execute("INSERT INTO t SELECT n, 1, 0 FROM generate_series(1, 6) n")
    return cluster


@asynccontextmanager
async def clients(cluster: BusyCluster, gateways: Mapping[int, int], pause_s: float, table: str = "t") -> AsyncIterator[None]:
    """Run a client for each tenant.  gateways: by tenant; may change."""

    async def run(tenant: int) -> None:
        sessions = {number: Session(host.parts) for number, host in cluster.nodes.items()}
        for start in itertools.cycle([f"UPDATE {table} SET n = n + 1", *[f"SELECT n FROM {table}"] * 4]):
            number = gateways[tenant] or cluster.chance.choice(list(sessions))
            cluster.processors[number].statements += 1
            await sessions[number].execute(f"{start.format(tenant)} WHERE tenant = {tenant} AND id = 1")
            await trio.sleep(pause_s)

    async with trio.open_nursery() as nursery:
        for tenant in gateways:
            nursery.start_soon(run, tenant)
        yield
        nursery.cancel_scope.cancel()


async def leaseholders(cluster: BusyCluster) -> dict[int, int]:
    return {tenant: (await cluster.execute(f"SELECT node_id FROM dsdb_leaseholder('t', {tenant})"))[0][0] for tenant in TENANTS}


async def wait_led(cluster: BusyCluster, wanted: Mapping[int, int], timeout_s: float) -> None:
    async def is_led() -> bool:
        await trio.sleep(3)
        return wanted.items() <= (await leaseholders(cluster)).items()

    await until(is_led, timeout_s=timeout_s)


async def wait_event(cluster: BusyCluster, text: str, timeout_s: float) -> None:
    async def is_recorded() -> bool:
        await trio.sleep(3)
        return any(text in move for move in await cluster.moves())

    await until(is_recorded, timeout_s=timeout_s)


def test_tenants_and_then_the_oracle_follow_a_light_load_to_its_regions_and_stay() -> None:
    async def body(hosts: Hosts) -> None:
        cluster, gateways = await started(hosts, 3, "abc"), dict(zip(TENANTS, (2, 1, 2, 3, 2, 2)))
        async with clients(cluster, gateways, 1.0):
            await wait_led(cluster, gateways, 60)
            await wait_event(cluster, "of its transactions come from region b", 5)
            await wait_event(cluster, "the oracle follows", 60)
            moves = await cluster.moves()
            await trio.sleep(60)
            assert (await cluster.moves(), await leaseholders(cluster)) == (moves, gateways)
            assert cluster.view.ranges[SYSTEM_RANGE].leaseholder == 2
            gateways[6] = 3
            await wait_led(cluster, gateways, 90)

    simulate(body)


def test_partitions_and_schemas_follow_their_regions_and_stay_there_after_splits() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 6, "abc")
        await cluster.execute("CREATE TABLE p (tenant INT, id INT, n INT, PRIMARY KEY (id, tenant)) PARTITION BY LIST (tenant)")
        for number in (1, 2, 3):
            await cluster.execute(f"CREATE TABLE p{number} PARTITION OF p FOR VALUES IN ({number})", f"CREATE SCHEMA s{number}")
            await cluster.execute(f"CREATE TABLE s{number}.t (tenant INT, id INT PRIMARY KEY, n INT)")
        async with clients(cluster, {1: 4, 2: 5, 3: 6}, 1.0, "p"), clients(cluster, {1: 2, 2: 3, 3: 1}, 1.0, "s{}.t"):
            await trio.sleep(50)
        await cluster.execute("ALTER TABLE s1.t SPLIT AT VALUES (2), (3), (4), (5), (6), (7)")
        await trio.sleep(15)
        for name, region in zip(("p1", "p2", "p3", "s1.t", "s2.t", "s3.t"), "abcbca"):
            assert {"cab"[row[3] % 3] for row in await cluster.execute(f"SHOW RANGES FROM TABLE {name}")} == {region}, name

    simulate(body)


def test_a_burst_moves_nothing() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3, "abc")
        moves = await cluster.moves()
        async with clients(cluster, {1: 2}, 0.2):
            await trio.sleep(8)
        await trio.sleep(60)
        assert await cluster.moves() == moves

    simulate(body)


def test_tenants_follow_their_clients_to_nodes_without_replicas() -> None:
    async def body(hosts: Hosts) -> None:
        cluster, gateways = await started(hosts, 5), {1: 5, 2: 1, 3: 4}
        async with clients(cluster, gateways, 0.08):
            await wait_led(cluster, gateways, 70)

    simulate(body)


@pytest.mark.parametrize("is_routed", [True, False])
def test_a_busy_node_sheds_tenants_whose_clients_ask_for_leases_and_takes_them_back_unless_they_follow(is_routed: bool) -> None:
    async def body(hosts: Hosts) -> None:
        cluster, gateways = await started(hosts, 3), dict.fromkeys(TENANTS, 1)
        seen = []
        async with clients(cluster, gateways, 0.2):
            for _ in range(26):
                seen.append(await leaseholders(cluster))
                gateways |= seen[-1] if is_routed else {}
                await trio.sleep(5)
        assert sorted(seen[6].values()) == [1, 1, 2, 2, 3, 3]
        assert all(found == gateways for found in seen[6 if is_routed else 14 :])

    simulate(body)


def test_a_plan_that_brings_nothing_is_taken_back(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3)
        async with clients(cluster, dict.fromkeys(TENANTS, 0), 0.15):
            await wait_event(cluster, "part of a plan", 40)
            with monkeypatch.context() as costly:
                costly.setattr("tests.sim.loads.busy_cluster.STATEMENT_S", 0.06)
                await wait_event(cluster, "a plan is taken back", 120)
            await trio.sleep(40)
            assert set((await leaseholders(cluster)).values()) == {1}

    monkeypatch.setattr("dsdb.coordinator.load.balancer.ADDED_LEAST", -0.1)
    simulate(body)
