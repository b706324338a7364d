"""Steady readers do not starve a commit whose refresh is slow."""

import pytest
import trio

from dsdb.txn.commit import committer, staged
from tests.txn.three_ranges import ROWS, Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)


def test_a_commit_in_two_rounds_ends_although_readers_push_it(monkeypatch: pytest.MonkeyPatch) -> None:
    refresh, keys = committer.refresh, [ROWS[0], ROWS[-1]]

    async def slow_refresh(*arguments) -> None:
        await trio.sleep(0.1)
        await refresh(*arguments)

    async def read(cluster: Cluster) -> None:
        while True:
            assert await cluster.begin(1).get(keys) in ([None, None], [b"1", b"1"])
            await trio.sleep(0.02)

    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        monkeypatch.setattr(committer, "refresh", slow_refresh)
        monkeypatch.setattr(staged, "STAGED_KEYS_MAX", 1)
        txn, counters = cluster.begin(), cluster.of(cluster.hosts[0]).txn_counters
        for key in keys:
            txn.put(key, b"1")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read, cluster)
            await txn.commit()
            nursery.cancel_scope.cancel()
        assert (counters.two_round_commits, counters.bumps >= 3) == (1, True)

    on_nodes(body)


def test_a_flushed_commit_moves_above_a_push_at_its_own_timestamp() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        txn, parts = cluster.begin(), cluster.of(cluster.hosts[0])
        ts = await txn.read_timestamp()
        txn.put(ROWS[0], b"1")
        await txn.flush()
        assert await parts.transactions.begin(read_ts=ts).get([ROWS[0]]) == [None]
        assert await txn.commit() > ts

    on_nodes(body)
