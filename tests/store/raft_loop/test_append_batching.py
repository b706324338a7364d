"""Under a stream of commands one follower gets each at once, and the other gets batches."""

from collections import Counter

import pytest
import trio

from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from dsdb.raft.messages import Append
from dsdb.store import StoreConfig
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)
WINDOW_S = StoreConfig().append_window_s
PAUSE_S = StoreConfig().append_pause_s
ROUND_S = 0.002
"""Of a message and its answer."""


def key(number: int) -> bytes:
    return b"\x10%08d" % number


async def count_appends(cluster: Cluster, stores: list[int]) -> Counter[int]:
    """Replicate the range, and from then on count the Appends with entries that each store gets."""
    await cluster.replicate(TABLES, stores)
    await trio.sleep(1)
    counts: Counter[int] = Counter()
    send = cluster.network.send

    def counting(sender, to, frame):
        counts[to] += sum(isinstance(each.message, Append) and bool(each.message.entries) for each in frame.messages)
        send(sender, to, frame)

    cluster.network.send = counting
    return counts


async def write(cluster: Cluster, count: int) -> list[float]:
    """Write some keys one after another, and return how long each took."""
    times = []
    for number in range(count):
        began = trio.current_time()
        await cluster.put(key(number), b"x")
        times.append(trio.current_time() - began)
    return times


def last_index(cluster: Cluster, store: int) -> int:
    return cluster.store(store).range_status(TABLES).raft.last_index


@pytest.mark.parametrize(("stores", "quick"), [(3, 1), (5, 2)])
def test_only_the_followers_of_a_quorum_get_each_command_at_once(stores: int, quick: int) -> None:
    async def body(cluster: Cluster) -> None:
        followers = list(range(2, stores + 1))
        appends = await count_appends(cluster, followers)
        assert max(await write(cluster, 200)) == pytest.approx(ROUND_S)
        counts = sorted([appends[store] for store in followers], reverse=True)
        assert min(counts[:quick]) > 180, appends
        assert max(counts[quick:]) < 12, appends
        await trio.sleep(WINDOW_S + ROUND_S)
        assert {last_index(cluster, store) for store in followers} == {last_index(cluster, 1)}

    simulate(stores, body)


def test_commands_with_pauses_go_to_all_followers_at_once() -> None:
    async def body(cluster: Cluster) -> None:
        await count_appends(cluster, [2, 3])
        for number in range(5):
            await trio.sleep(1.1 * PAUSE_S)
            await cluster.put(key(number), b"x")
            assert last_index(cluster, 2) == last_index(cluster, 3) == last_index(cluster, 1)

    simulate(3, body)


@pytest.mark.long
@pytest.mark.parametrize("before", [50, 57, 64, 71, 78, 85, 92])
def test_the_death_of_the_quick_follower_pauses_commits_once_for_less_than_a_window(before: int) -> None:
    async def body(cluster: Cluster) -> None:
        appends = await count_appends(cluster, [2, 3])
        await write(cluster, before)
        cluster.kill(StoreId(appends.most_common(1)[0][0]))
        slow = [took for took in await write(cluster, 1_000) if took > 1.5 * ROUND_S]
        assert len(slow) == 1
        assert slow[0] <= PAUSE_S + 2 * ROUND_S < WINDOW_S

    simulate(3, body)


def test_a_follower_that_becomes_slow_is_replaced_by_the_other() -> None:
    async def body(cluster: Cluster) -> None:
        appends = await count_appends(cluster, [2, 3])
        await write(cluster, 50)
        slowed, send = appends.most_common(1)[0][0], cluster.network.send

        def slowly(sender, to, frame):
            cluster.network.delay_ms = (15, 15) if slowed in (sender, to) else (1, 1)
            send(sender, to, frame)

        cluster.network.send = slowly
        assert max((await write(cluster, 100))[10:]) == pytest.approx(ROUND_S)

    simulate(3, body)


def test_no_follower_waits_while_another_is_missing() -> None:
    async def body(cluster: Cluster) -> None:
        appends = await count_appends(cluster, [2, 3, 4, 5])
        cluster.kill(StoreId(5))
        await trio.sleep(2)
        await write(cluster, 50)
        assert [appends[store] for store in (2, 3, 4)] == [50, 50, 50]

    simulate(5, body)


def test_splits_and_transfers_of_the_lease_do_not_wait_for_the_window() -> None:
    async def body(cluster: Cluster) -> None:
        await count_appends(cluster, [2, 3])
        await write(cluster, 5)
        behind = min((2, 3), key=lambda store: last_index(cluster, store))
        assert last_index(cluster, behind) < last_index(cluster, 1)
        await cluster.store(1).serve(SplitRequest(TABLES, key(1_000), RangeId(9)))
        assert last_index(cluster, behind) == last_index(cluster, 1)

        await trio.sleep(1)
        await write(cluster, 5)
        behind = min((2, 3), key=lambda store: last_index(cluster, store))
        await cluster.store(1).serve(TransferLeaseRequest(TABLES, StoreId(behind)))
        await trio.sleep(5 * ROUND_S)
        assert cluster.store(behind).holds_lease(TABLES)

    simulate(3, body)
