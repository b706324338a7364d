"""Recovery of ranges that lost their quorum: one surviving replica continues, and nodes declared lost can never rejoin."""

import pytest
import trio

from dsdb.env import Address
from dsdb.kv.errors import KvError
from dsdb.node.cluster.lost_quorums import find_lost
from dsdb.node.cluster.recovery import RECOVERY_STATE
from dsdb.node.node_config import StartError
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import TABLE_PREFIX, Span
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.small_clusters import client_for_recovery

KEYS = [TABLE_PREFIX + b"\xc8%c" % number for number in range(50)]


async def _cluster(hosts: Hosts, nodes: int) -> list[Host]:
    found = [Host(f"h{number}", Address(f"10.0.0.{number}", 7432)) for number in range(1, nodes + 1)]
    for host in found:
        await hosts.start(host, *found[:1] if host is not found[0] else ())
    await until(lambda: has_replicas(found[0], {1, 2, 3}))
    return found


async def _write(host: Host, value: bytes) -> None:
    txn = host.parts.transactions.begin()
    for key in KEYS:
        txn.put(key, value)
    await txn.commit()


async def _values(host: Host) -> set[bytes]:
    found = await host.parts.transactions.begin().scan(Span(KEYS[0], KEYS[-1] + b"\xff"))
    assert len(found) == len(KEYS)
    return {value for _, value in found}


def test_recovery_keeps_the_survivors_data_and_new_nodes_can_join() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await _cluster(hosts, 3)
        rescuer = client_for_recovery(hosts)
        assert find_lost(await rescuer.ask([two.address])) == []
        older = client_for_recovery(hosts)
        with pytest.MonkeyPatch.context() as patch:
            patch.delitem(three.parts.rpc.registry.handlers, RECOVERY_STATE.number)
            await older.ask([two.address])
        assert (older.outdated, rescuer.outdated) == ({three.address}, set())
        await _write(one, b"old")
        before = await one.parts.transactions.begin().read_timestamp()
        hosts.kill(two)
        hosts.kill(three)

        async def is_lost() -> bool:
            return len(find_lost(await rescuer.ask([one.address]))) == 2

        await until(is_lost)
        with pytest.raises(PortError, match=r"^2 of 3 replicas of the system range are unreachable: nodes 2, 3$"):
            await one.parts.transactions.begin().read_timestamp()
        states = await rescuer.ask([one.address])
        lost = find_lost(states)
        assert [(found.range_id, found.lost_nodes, found.node_id, found.problem) for found in lost] == [
            (1, (2, 3), 1, ""),
            (2, (2, 3), 1, ""),
        ]
        await rescuer.recover(states, lost)

        async def serves() -> bool:
            return await _values(one) == {b"old"}

        await until(serves, timeout_s=20)
        assert await one.parts.transactions.begin().read_timestamp() > before
        await _write(one, b"new")
        with pytest.raises(StartError, match="node 2 was given up for lost"):
            await hosts.start(two)
        three.engine = MemoryEngine()
        await hosts.start(three, one)
        four = await hosts.start(Host("h4", Address("10.0.0.4", 7432)), three)
        for host in (one, three, four):  # a node that has not learned that the change is complete would need the first node
            await until(lambda host=host: has_replicas(host, {1, 4, 5}))  # type: ignore[misc]
        hosts.kill(one)

        async def has_all() -> bool:
            return await _values(four) == {b"new"}

        await until(has_all)

    simulate(body)


@pytest.mark.long
def test_a_survivor_has_all_writes_acknowledged_before_the_reported_time() -> None:
    """The other nodes die one after another during many commits."""

    async def body(hosts: Hosts) -> None:
        one, two, three = await _cluster(hosts, 3)
        acknowledged: dict[bytes, int] = {}

        async def write(worker: int) -> None:
            for number in range(100_000):
                txn = one.parts.transactions.begin()
                key = KEYS[worker] + b"%06d" % number
                txn.put(key, b"x")
                try:
                    acknowledged[key] = await txn.commit()
                    await trio.sleep(0.05)
                except PortError, SqlError:
                    return

        async with trio.open_nursery() as writers:
            for worker in range(3):
                writers.start_soon(write, worker)
            await trio.sleep(5 + hosts.chance.random())
            hosts.kill(two)
            await trio.sleep(hosts.chance.random() / 10)
            hosts.kill(three)
        rescuer = client_for_recovery(hosts)

        async def is_lost() -> bool:
            return len(find_lost(await rescuer.ask([one.address]))) == 2

        await until(is_lost)
        states = await rescuer.ask([one.address])
        lost = find_lost(states)
        await rescuer.recover(states, lost)
        await until(lambda: _serves(one))
        found = {key for key, _ in await one.parts.transactions.begin().scan(Span(KEYS[0], KEYS[-1] + b"\xff"))}
        promised = {key for key, ts in acknowledged.items() if ts <= lost[1].complete_ts}
        assert promised, "no write was acknowledged before the reported time"
        assert promised <= found
        assert set(acknowledged) <= found, "the survivor was the leaseholder, so it had all writes"

    simulate(body, 2)


def test_recovery_refuses_live_nodes_and_ranges_with_a_quorum() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await _cluster(hosts, 3)
        rescuer = client_for_recovery(hosts)
        hosts.kill(two)
        hosts.kill(three)

        async def is_lost() -> bool:
            return len(find_lost(await rescuer.ask([one.address]))) == 2

        await until(is_lost)
        states = await rescuer.ask([one.address])
        lost = find_lost(states)
        await hosts.start(two)

        async def hears() -> bool:
            return one.parts.is_live(two.parts.directory.entries()[1])

        await until(hears)
        with pytest.raises(KvError, match="node 2 is not lost"):
            await rescuer.recover(states, lost)
        await until(lambda: _serves(one))
        assert find_lost(await rescuer.ask([one.address])) == []

    simulate(body)


async def _serves(host: Host) -> bool:
    await host.parts.transactions.begin().read_timestamp()
    return True
