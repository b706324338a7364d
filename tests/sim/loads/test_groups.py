"""Whole nodes with default settings: a load spreads in groups, and groups stay together."""

import math
import random

import pytest
import trio

from bench.scale_out import tenants
from bench.scale_out.load import Load, Transaction
from dsdb.coordinator.desired_state import write_node_state
from dsdb.coordinator.load.balancer import MEASURE_MAX_S
from dsdb.coordinator.view import NodeState, Site
from dsdb.kv.ids import NodeId
from dsdb.sql.errors import ObjectNotInStateError
from tests.node.hosts import Hosts, simulate, until
from tests.sim.loads.busy_cluster import BusyCluster

LOAD = tenants.in_keys(36)
KEYED = ("TABLE accounts", "TABLE entries", "INDEX entries_tenant_account_idx")


async def started(hosts: Hosts, nodes: int, load: Load = LOAD) -> BusyCluster:
    cluster = BusyCluster(hosts)
    await cluster.add_nodes(nodes)
    await cluster.execute(*load.set_up, "ANALYZE")
    return cluster


async def leaseholders_of_groups(cluster: BusyCluster) -> set[object]:
    return {row[3] for row in await cluster.execute("SHOW RANGES") if row[9] is not None}


@pytest.mark.long
@pytest.mark.parametrize(("nodes", "seed"), [(3, 1), (6, 3)])
def test_tenants_are_cut_into_a_group_for_each_node(nodes: int, seed: int) -> None:
    """The first plan has only about 12 samples of each tenant, and can leave one of six nodes with 1.3 times the mean load.

    The second plan corrects that from measured processor time, so six nodes are compared after its moves.
    """

    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, nodes)
        async with cluster.running(LOAD):
            with trio.fail_after(60):
                await cluster.wait_together(groups=nodes, ranges=3)
            assert await leaseholders_of_groups(cluster) == set(cluster.nodes)
            if nodes > 3:
                await trio.sleep(MEASURE_MAX_S + 10)
            assert max((await cluster.shares(10)).values()) < 1.25
            assert len(cluster.sites()) <= 2 * nodes

    simulate(body, seed)


@pytest.mark.long
def test_the_load_of_one_session_is_not_spread() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3)
        # The simulated clients bypass the session servers, so these seem to have had a single session.
        cluster.nodes[1].parts.sessions.count_statements = lambda: (int(100 * trio.current_time()),) * 2
        async with cluster.running(LOAD):
            await trio.sleep(30)
            assert not cluster.sites()
            assert "one session causes the load" in [row[-1] for row in await cluster.execute("SHOW RANGES")]

    simulate(body)


@pytest.mark.long
def test_a_load_that_comes_in_short_bursts_is_spread() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3)
        with trio.fail_after(90):
            while not cluster.sites():
                async with cluster.running(LOAD):
                    await trio.sleep(4)
                await trio.sleep(6)
        await cluster.wait_together(groups=2, ranges=3)

    simulate(body)


@pytest.mark.long
def test_a_steady_load_causes_no_moves_and_a_new_node_takes_a_part_of_it() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3)
        async with cluster.running(LOAD):
            await trio.sleep(150)
            moves = await cluster.moves()
            assert max((await cluster.shares(120)).values()) < 1.08
            assert await cluster.moves() == moves
            await cluster.add_nodes(1)
            await trio.sleep(100)
            assert (await cluster.shares(15))[4] > 0.6
            await cluster.wait_together(groups=4, ranges=3)

    simulate(body)


@pytest.mark.long
def test_groups_stay_together_through_a_new_index_and_the_death_of_the_coordinator() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 5, tenants.in_keys(6))
        await cluster.execute(*[f"ALTER {name} SPLIT AT VALUES (3), (5)" for name in KEYED[:2]], "CREATE INDEX ON entries (tenant, amount)")
        await trio.sleep(5)
        for tenant in range(1, 7):
            await cluster.execute(f"INSERT INTO entries SELECT tenant, 1000, id, 0 FROM accounts WHERE tenant = {tenant} AND id = 1")
        await cluster.wait_together(groups=3, ranges=4)
        await trio.sleep(10)
        assert len(await leaseholders_of_groups(cluster)) > 1
        groups = set(cluster.sites())
        cluster.kill(1)
        await cluster.wait_together(groups=3, ranges=4)
        assert set(cluster.sites()) == groups

    simulate(body)


@pytest.mark.long
def test_balancing_by_numbers_does_not_undo_the_plan_of_a_dead_coordinator() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = BusyCluster(hosts)
        await cluster.add_nodes(3)
        await cluster.execute("CREATE TABLE t (k int PRIMARY KEY)", "ALTER TABLE t SPLIT AT VALUES (1), (2), (3)")
        await trio.sleep(5)
        placed = sorted(cluster.view.ranges)[1:]
        cluster.view.targets = dict.fromkeys(placed, (Site(2, (1, 2, 3)), "a plan"))
        cluster.view.set_pinned(dict.fromkeys(placed, math.inf))
        await trio.sleep(5)
        cluster.kill(1)
        await trio.sleep(15)
        assert {cluster.view.ranges[range_id].leaseholder for range_id in placed} == {2}

    simulate(body)


@pytest.mark.long
def test_idle_ranges_of_groups_merge_only_after_their_tables_are_no_longer_used() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3, tenants.in_keys(6))
        await cluster.execute(*[f"ALTER {name} SPLIT AT VALUES (3), (5)" for name in KEYED], "SET CLUSTER SETTING merge_after = '30s'")
        for number in range(1000, 1030):
            await cluster.execute(f"INSERT INTO entries SELECT tenant, {number}, id, 0 FROM accounts WHERE tenant = 1 AND id = 1")
            await trio.sleep(2)
        assert [len(group) for group in cluster.sites()] == [3, 3, 3]
        assert not [move for move in await cluster.moves() if "merged" in move]

        async def is_merged() -> bool:
            return len(cluster.view.ranges) == 2

        await until(is_merged, timeout_s=600)

    simulate(body)


def test_the_event_of_a_split_names_its_table_and_row() -> None:
    async def body(hosts: Hosts) -> None:
        cluster = BusyCluster(hosts)
        await cluster.add_nodes(1)
        await cluster.execute("CREATE TABLE t (k int PRIMARY KEY, v text)", "ALTER TABLE t CONFIGURE RANGES (max_bytes = 65536)")
        await cluster.execute("INSERT INTO t SELECT n, repeat(md5(n::text), 10) FROM generate_series(1, 300) n")
        await trio.sleep(15)
        assert await cluster.execute("SELECT 1 FROM system.events WHERE what ~ 'split by size at /table/t/1/[0-9]+: it has'")

    simulate(body)


def test_unsplit_joins_groups_and_refuses_a_large_range(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3, tenants.in_keys(6))
        await cluster.execute(*[f"ALTER {name} SPLIT AT VALUES (1), (3), (5)" for name in KEYED])
        await cluster.wait_together(groups=3, ranges=3)
        await cluster.execute(*[f"ALTER {name} UNSPLIT AT VALUES (3), (4)" for name in KEYED])
        assert not [row for row in await cluster.execute("SHOW RANGES") if str(row[1]).split("/")[4:] == ["3"]]
        assert await cluster.execute("SELECT count(*) FROM entries") == [(6 * tenants.ENTRIES,)]
        monkeypatch.setattr("dsdb.coordinator.merger.CONTENTS_BYTES_MAX", 100)
        with pytest.raises(ObjectNotInStateError, match="only up to 100 can be merged"):
            await cluster.execute("ALTER TABLE entries UNSPLIT ALL")

    simulate(body)


@pytest.mark.long
def test_show_ranges_says_why_a_hot_row_is_not_split() -> None:
    def count(_: random.Random) -> Transaction:
        yield ("UPDATE counters SET n = n + 1 WHERE id = 1",)

    load = Load("hot row", ["CREATE TABLE counters (id INT PRIMARY KEY, n INT)", "INSERT INTO counters VALUES (1, 0)"], {count: 1}, {})

    async def body(hosts: Hosts) -> None:
        cluster = await started(hosts, 3, load)

        async def is_explained(reason: str = "its load is on one row") -> bool:
            ((*_, group, percent, why),) = await cluster.execute("SHOW RANGES FROM TABLE counters")
            return group is None and bool(percent) and why == reason

        async with cluster.running(load):
            await until(is_explained)
            for number in (2, 3):
                await write_node_state(cluster.nodes[1].parts.transactions, NodeId(number), NodeState.DRAINING)
            await until(lambda: is_explained("the other nodes are slow, down, full or leaving"))

    simulate(body)
