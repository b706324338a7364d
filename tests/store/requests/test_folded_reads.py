"""A range with rows in columnar blocks, and newer ones beside them, answers every request like a range without blocks."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest
import trio

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import PrewriteRequest, TxnMeta
from dsdb.kv.lock_requests import LockedReadRequest
from dsdb.kv.requests import ReadRequest, RefreshRequest, ScanRequest
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.encoding.row_codec import decode_batches
from dsdb.storage.keys import KEY_MAX, Span, key_after
from dsdb.storage.timestamp import Timestamp
from tests.store.maintenance.folded_table import CONFIG, LAYOUT, RESTED_S, TABLES
from tests.store.requests.twin_tables import FOLDED, RANGES, ROWS, Twins, history, key, row, write_over
from tests.store.store_cluster import Cluster, simulate


def on_one_store(body: Callable[[Twins], Awaitable[None]]) -> None:
    async def run(cluster: Cluster) -> None:
        await body(await history(cluster))

    simulate(1, run, config=CONFIG)


def test_reads_and_scans() -> None:
    async def body(twins: Twins) -> None:
        chance = twins.chance
        for is_written_over in (False, True):
            if is_written_over:
                await write_over(twins)
            for _ in range(120):
                ts, owns = twins.some_ts(), chance.random() < 0.3 or is_written_over
                numbers = tuple(chance.sample(range(ROWS + 12), 5))
                first, end = sorted(chance.sample(range(ROWS + 13), 2))
                rows_max, reverse = chance.choice([1, 3, 1000]), chance.random() < 0.5

                def own(table: int, owns: bool = owns) -> AttemptId | None:
                    return twins.own[table].attempt if owns else None

                def read(table: int, ts: Timestamp = ts, numbers: tuple[int, ...] = numbers) -> Awaitable[Any]:
                    return twins.store.serve(ReadRequest(RANGES[table], tuple([key(table, at) for at in numbers]), ts, own(table)))

                def scan(
                    table: int, ts: Timestamp = ts, asked: tuple[int, int, int] = (first, end, rows_max), reverse: bool = reverse
                ) -> Awaitable[Any]:
                    span = Span(key(table, asked[0]), key_after(key(table, asked[1])))
                    return twins.store.serve(
                        ScanRequest(RANGES[table], span, ts, rows_max=asked[2], bytes_max=200, reverse=reverse, attempt=own(table))
                    )

                assert (await twins.ask(read))[0] == "ReadReply"
                assert (await twins.ask(scan))[0] == "ScanReply"

    on_one_store(body)


def test_frozen_spans_give_arrow() -> None:
    async def body(twins: Twins) -> None:
        await write_over(twins)
        writes = {5: 77, 6: None, ROWS + 20: 78}
        columns = Columns(LAYOUT.columns, {1: LAYOUT})

        async def rows_of(table: int, ts: Timestamp, first: int, end: int) -> Any:
            layer = [key(table, at) for at in writes], [None if value is None else row(value) for value in writes.values()]
            span = twins.span(table, first, end)
            with await twins.store.scan_snapshot(RANGES[table], span, ts, twins.own[table].attempt) as frozen:
                assert frozen.has_blocks == (table == FOLDED)
                if frozen.has_blocks:
                    steps = list(frozen.batches(columns, layer))
                    assert steps[-1].end == span.end
                    return [found for step in steps if step.batch is not None for found in step.batch.to_pylist()]
                found = {key: value for chunk in frozen.chunks() for key, value in zip(*chunk)}
                found |= {key: value for key, value in zip(*layer) if span.contains(key)}  # type: ignore[misc]  # None goes next
                values = [found[key] for key in sorted(found) if found[key] is not None]
                return decode_batches(values, columns.layouts, columns.target).to_pylist()

        for ts in [*twins.moments, twins.now()]:
            for first, end in [(0, ROWS + 30), (5, 7), (17, 30)]:
                assert await twins.ask(partial(rows_of, ts=ts, first=first, end=end)) is not None

    on_one_store(body)


def test_commits_see_what_is_in_blocks() -> None:
    async def body(twins: Twins) -> None:
        assert await twins.commit([(10, 1)], absent=True) == ("KeyExists", key(FOLDED, 10))
        # Deleted rows are tombstones in a block's history.  They bump a commit, and count as absent.
        assert await twins.commit([(14, 1)], absent=True) == "CommitReply"
        assert await twins.commit([(ROWS + 1, 1)], absent=True) == "CommitReply"
        # Large commits look up their keys together.
        assert await twins.commit([(at, at) for at in range(6, 20)], absent=True) == ("KeyExists", key(FOLDED, 6))
        for at, ts in ((10, twins.moments[0]), (23, twins.moments[0])):
            assert await twins.commit([(at, 1)], ts=ts, has_other_reads=True) == "BumpReply"
        conflict = await twins.commit([(ROWS + 5, 1)], reads=[(30, 40)], read_ts=twins.moments[1])
        assert conflict[0] == "Conflict"
        assert await twins.commit([(ROWS + 5, 1)], reads=[(30, 40)], read_ts=twins.moments[-1]) == "CommitReply"
        kinds = set()
        for low in twins.moments:
            for first, end in ((0, ROWS), (14, 15), (41, 44)):

                def refresh(table: int, low: Timestamp = low, first: int = first, end: int = end) -> Awaitable[Any]:
                    spans = (twins.span(table, first, end),)
                    return twins.store.serve(RefreshRequest(RANGES[table], twins.cluster.new_attempt(), spans, low, twins.now()))

                kinds.add((await twins.ask(refresh))[0])
        assert kinds == {"Conflict", "RefreshReply"}

    on_one_store(body)


def test_prewrites_and_locks_see_what_is_in_blocks() -> None:
    async def body(twins: Twins) -> None:
        def prewrite(table: int, number: int, ts: Timestamp) -> Awaitable[Any]:
            meta = TxnMeta(twins.cluster.new_attempt(), key(table, 0), twins.now())
            request = PrewriteRequest(RANGES[table], meta, ts, (key(table, number),), (row(1),), absent=b"\x01", read_ts=twins.now())
            return twins.store.serve(request)

        assert (await twins.ask(lambda table: prewrite(table, 10, twins.now())))[0] == "KeyExists"
        assert (await twins.ask(lambda table: prewrite(table, 16, twins.now())))[0] == "PrewriteReply"
        old = {table: await prewrite(table, 23, twins.moments[0]) for table in RANGES}
        assert all(reply.ts > twins.moments[0] for reply in old.values())

        def lock(table: int, ts: Timestamp | None) -> Awaitable[Any]:
            keys = tuple([key(table, at) for at in (10, 14, 34)])
            return twins.store.serve(LockedReadRequest(RANGES[table], keys, ts, twins.own[table].attempt, twins.own[table].first_ts))

        assert (await twins.ask(lambda table: lock(table, None)))[0] == "LockedReadReply"
        assert (await twins.ask(lambda table: lock(table, twins.moments[0])))[0] == "NewerReply"

    on_one_store(body)


def test_followers_read_the_past_from_their_own_blocks() -> None:
    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        old = twins.moments[1]
        for range_id in RANGES.values():
            await cluster.replicate(range_id, [2, 3])
        cluster.store(2).folding.is_on = False
        await trio.sleep(RESTED_S)
        for store in cluster.network.stores.values():
            twins.store = store

            def scan(table: int) -> Awaitable[Any]:
                span = twins.span(table, 3, 40)
                return twins.store.serve(ScanRequest(RANGES[table], span, old, rows_max=1000, bytes_max=1 << 20, any_replica=True))

            assert (await twins.ask(scan))[0] == "ScanReply"

    simulate(3, run, config=CONFIG)


def test_a_foreign_intent_over_a_block_is_waited_for() -> None:
    async def body(twins: Twins) -> None:
        meta = TxnMeta(twins.cluster.new_attempt(), key(FOLDED, 0), twins.now())
        await twins.store.serve(PrewriteRequest(TABLES, meta, twins.now(), (key(FOLDED, 30),), (row(1),)))
        ts = twins.now()
        span = twins.span(FOLDED, 0, ROWS)
        given = []
        with await twins.store.scan_snapshot(TABLES, span, ts, None) as frozen:
            steps = frozen.batches(Columns(LAYOUT.columns, {1: LAYOUT}), ([], []))
            with pytest.raises(Exception, match="intents in the way"):
                given += [next(steps).end for _ in range(100)]
        # A reader that stops before the intent does not wait for it.
        reply = await twins.store.serve(ScanRequest(TABLES, Span(span.start, KEY_MAX).clipped(span), ts, rows_max=5, bytes_max=1 << 20))
        assert len(reply.keys) == 5  # type: ignore[union-attr]

    on_one_store(body)
