"""No write waits for more than a second when a node is killed.  Complete nodes in simulated time."""

import pytest
import trio

from tests.node.hosts import Host, Hosts, simulate
from tests.node.small_clusters import start
from tests.sim.slow_cluster import Session

RANGES = 8


def longest_wait_s(seed: int, sync_s: float = 0.0) -> float:
    """Kill the node with all leases while each range has a writer."""
    waits = []

    async def write(at: Host, key: int, until: float) -> None:
        session = Session(at.parts)
        await trio.sleep(key * 0.013)
        while (began := trio.current_time()) < until:
            await session.execute(f"INSERT INTO t VALUES ({key * 1000 + len(waits)}, 0)")
            waits.append(trio.current_time() - began)
            await trio.sleep(0.1)

    async def body(hosts: Hosts) -> None:
        one, *others = await start(hosts)
        cuts = ", ".join(f"({key * 1000})" for key in range(2, RANGES + 1))
        await Session(one.parts).execute(
            "ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=1')", f"ALTER TABLE t SPLIT AT VALUES {cuts}"
        )
        await trio.sleep(1 + hosts.chance.random())
        for host in others:
            host.disk.delay_s = sync_s
        async with trio.open_nursery() as nursery:
            for key in range(1, RANGES + 1):
                nursery.start_soon(write, others[key % 2], key, trio.current_time() + 1)
            await trio.sleep(0.4 + 0.2 * hosts.chance.random())
            hosts.kill(one)
        assert await Session(others[0].parts).execute("SELECT count(*) FROM t WHERE k > 1") == [(len(waits),)]

    simulate(body, seed)
    return max(waits)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_no_write_waits_for_more_than_a_second(seed: int) -> None:
    assert 0.5 < longest_wait_s(seed) <= 1


@pytest.mark.long
def test_a_voter_does_not_depose_the_leader_that_it_has_just_elected() -> None:
    """With this seed, the campaigns of voters fall due while their votes are being synced."""
    assert 0.5 < longest_wait_s(13, sync_s=0.008) <= 1


@pytest.mark.long
def test_slow_syncs_do_not_split_the_votes() -> None:
    """With this seed, a replica campaigns right after it has granted a pre-vote."""
    assert 0.5 < longest_wait_s(7, sync_s=0.008) <= 1
