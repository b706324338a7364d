"""One node's disk is full and another node is stopped: errors name the disk, and moves go on as soon as it has room."""

import pytest
import trio

from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.sql.errors import CannotConnectNowError, UnknownOutcomeError
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import DiskFullError
from dsdb.store.shared.context import StoreContext
from tests.node.hosts import Host, Hosts, simulate, until
from tests.node.small_clusters import run_at, start_led_by_first
from tests.sim.slow_cluster import SlowCluster, on_cluster


def _fill_disk(host: Host | StoreContext) -> None:
    def refuse(batch: WriteBatch) -> None:
        raise DiskFullError("no space left on device")

    vars(host.engine)["write"] = refuse


def _make_room(host: Host) -> None:
    del vars(host.engine)["write"]


@pytest.mark.long
@pytest.mark.parametrize("gateway", [0, 1])
def test_writes_fail_and_name_the_full_disk_while_reads_go_on(gateway: int) -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await start_led_by_first(hosts)
        hosts.kill(nodes[2])
        _fill_disk(nodes[1])
        with pytest.raises((CannotConnectNowError, UnknownOutcomeError)) as caught:
            await run_at(nodes[gateway], "INSERT INTO t VALUES (1)")
        assert str(caught.value.detail).startswith("The disk of node 2 is full.")
        assert str(caught.value.detail).endswith("Node 3 does not answer.")
        assert ("Free some space" in caught.value.hint) == isinstance(caught.value, CannotConnectNowError)
        for _ in range(6):
            await trio.sleep(10)
            # A read of the key must wait, because the outcome of its write is open.
            await run_at(nodes[gateway], "SELECT * FROM t WHERE n > 1")

    simulate(body)


@pytest.mark.long
@pytest.mark.parametrize("pause_s", [0.1 * tenths for tenths in range(5)])
def test_a_busy_leader_keeps_its_lease_whenever_the_other_node_dies(pause_s: float) -> None:
    """The leader checks its quorum more often than a promise of support ends, so it must not rely on the promise of the dead node."""

    async def body(hosts: Hosts) -> None:
        nodes = await start_led_by_first(hosts)
        _fill_disk(nodes[1])
        for number in range(round(50 * (2 + pause_s))):
            await run_at(nodes[0], f"INSERT INTO t VALUES ({number})")
            await trio.sleep(0.02)
        hosts.kill(nodes[2])
        await trio.sleep(3)
        await run_at(nodes[0], "SELECT * FROM t")

    simulate(body)


@pytest.mark.long
def test_moves_that_failed_for_a_full_disk_are_repeated_once_it_has_room() -> None:
    async def body(hosts: Hosts) -> None:
        one, _, three = await start_led_by_first(hosts)
        hosts.kill(three)
        await trio.sleep(3)
        _fill_disk(one)
        # Node 1 keeps its leases, because node 2 alone is no quorum, and the coordinator tries in vain to move them.
        coordinator = one.parts.coordinator

        async def backs_off_long() -> bool:
            return any(end > trio.current_time() + 20 for end, _ in coordinator._backoffs.values())

        await until(backs_off_long, timeout_s=120)
        assert one.parts.store.holds_lease(SYSTEM_RANGE)
        _make_room(one)
        await trio.sleep(2)
        # This needs a move of the same range: a split.
        await run_at(one, "ALTER TABLE t CONFIGURE PLACEMENT (replicas = 5)")

        async def is_split() -> bool:
            return len(one.parts.store.descriptors()) > 2

        await until(is_split, timeout_s=5)

    simulate(body)


def test_a_refused_log_in_names_the_full_disk_and_the_dead_node() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await start_led_by_first(hosts)
        _fill_disk(two)
        await run_at(one, "INSERT INTO t VALUES (1)")
        await trio.sleep(2)
        hosts.kill(one)
        await trio.sleep(3)
        assert three.parts.sessions.check_quorum is not None
        with pytest.raises(CannotConnectNowError) as caught:
            await three.parts.sessions.check_quorum(True)
        assert str(caught.value.detail).startswith("The disk of node 2 is full.")
        assert str(caught.value.detail).endswith("Node 1 does not answer.")

    simulate(body)


def test_a_replica_on_a_full_disk_does_not_help_to_survive_a_region() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        session, risks = cluster.session(1), "SELECT region FROM system.region_survival WHERE NOT survives"
        await cluster.wait_replicated()
        await trio.sleep(2)
        assert await session.execute(risks) == []
        _fill_disk(cluster.parts[2].store._context)
        await session.execute("CREATE TABLE t (n INT)")
        await trio.sleep(3)
        assert await session.execute(risks) == [("zone=1",), ("zone=3",)]

    on_cluster(scenario)
