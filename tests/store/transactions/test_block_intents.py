"""Block intents, request by request (rule 33): uncommitted columnar blocks of a bulk load."""

import pytest
import trio

from dsdb.kv.errors import Conflict, InvalidRequest, KeyExists, KvError, LockNotAvailable
from dsdb.kv.intent_requests import LayBlockRequest, RecordReply, ResolveSpansRequest, TxnMeta
from dsdb.kv.lock_requests import LockedReadRequest
from dsdb.kv.requests import BumpReply, ClearSpanRequest, RefreshReply, RefreshRequest, ScanRequest, SplitRequest, TransferLeaseRequest
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import put_chunks, put_entry
from dsdb.storage.columnar.folding.maintenance import verify
from dsdb.storage.columnar.format.directory_entry import decode_entry
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.store.requests import intent_request_server
from tests.store.transactions.block_requests import (
    ABOVE,
    BELOW,
    BETWEEN,
    FIRST,
    KEYS,
    LAST,
    block_of,
    engine_of,
    laid,
    lay_block,
    open_blocks,
    value,
)
from tests.store.transactions.flush_requests import LEFT_SPAN, begin, commit, lay, own, resolve
from tests.store.txn_desk import BORDER, COMMITTED, LEFT, A, TxnDesk, X, on_two_ranges


def folded(desk: TxnDesk, store_id: int = 1) -> list[tuple[bytes, int]]:
    """Check the blocks of a store.  Return their first keys and timestamps."""
    blocks = Blocks(engine_of(desk, store_id))
    verify(blocks, Span(b"\x10", b"\x11"))
    return [(entry.first_key, entry.max_ts) for entry in blocks.entries(Span(b"\x10", b"\x11"))]


def chunks_left(desk: TxnDesk, store_id: int = 1) -> int:
    return sum(len(keys) for keys, _ in engine_of(desk, store_id).scan(Family.BLOCK, b"", b"\xff"))


def test_a_block_intent_becomes_a_block_at_the_commit() -> None:
    async def body(desk: TxnDesk) -> None:
        before = desk.now()
        meta, ts = await laid(desk)
        assert folded(desk) == []
        # Reads below its timestamp do not see it.
        assert await desk.read(FIRST, before) is None
        assert await commit(desk, meta, ts) == RecordReply(COMMITTED, ts)
        await resolve(desk, meta, ts)
        assert folded(desk) == [(FIRST, ts)]
        assert open_blocks(desk) == 0
        assert desk.cluster.store(1)._replicas[LEFT].has_blocks
        await resolve(desk, meta, ts)
        assert folded(desk) == [(FIRST, ts)]
        assert [await desk.read(key) for key in (*KEYS, BETWEEN)] == [value(0), value(1), value(2), None]
        await desk.remove(meta)

    on_two_ranges(body)


def test_a_resolution_that_runs_out_of_time_leaves_no_single_intent_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(intent_request_server, "SPANS_S", 1e-9)

    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        ts = max(ts, await lay(desk, meta, ts, {BELOW: b"w"}, 2), await lay_block(desk, meta, ts, (ABOVE,), 3))
        await commit(desk, meta, ts)
        spans = tuple([Span(first, key_after(last)) for first, last in ((BELOW, BELOW), (FIRST, LAST), (ABOVE, ABOVE))])
        while spans:
            spans = (await desk.call(A, lambda range_id, spans=spans: ResolveSpansRequest(range_id, meta.attempt, spans, ts))).rest
        assert (desk.intent(BELOW), desk.versions(BELOW), open_blocks(desk)) == (None, b"w", 0)

    on_two_ranges(body, stores=3)


def test_an_aborted_one_leaves_nothing() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, _ = await laid(desk)
        assert chunks_left(desk) > 0
        await desk.end(meta, None)
        await resolve(desk, meta, None)
        assert chunks_left(desk) == open_blocks(desk) == 0
        assert [await desk.read(key) for key in KEYS] == [None, None, None]
        # A late copy is laid like that of any prewrite.  Readers that meet it learn that it was aborted.
        assert await lay_block(desk, meta, desk.now()) is not None
        await desk.write(KEYS[1], b"w")
        assert chunks_left(desk) == open_blocks(desk) == 0

    on_two_ranges(body)


def test_readers_meet_it_in_all_of_its_span() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        assert await desk.read(BELOW) is None
        assert await desk.read(ABOVE) is None
        assert isinstance(await commit(desk, meta, ts), RecordReply)  # nobody has pushed it
        meta, ts = await second(desk)
        # A read between two of its keys meets it, too, because the reader cannot know its keys.
        assert await desk.read(b"\x10i") is None
        assert isinstance(await commit(desk, meta, ts), BumpReply)

    async def second(desk: TxnDesk) -> tuple[TxnMeta, Timestamp]:
        meta = desk.meta()
        await begin(desk, meta)
        ts = await lay_block(desk, meta, desk.now(), (b"\x10h", b"\x10j"))
        assert ts is not None
        return meta, ts

    on_two_ranges(body)


def test_scans_and_refreshes_meet_it() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        span = Span(BETWEEN, b"\x10e")
        reply = await desk.call(BETWEEN, lambda range_id: ScanRequest(range_id, span, desk.now(), 10, 1000))
        assert reply.keys == ()
        assert isinstance(await commit(desk, meta, ts), BumpReply)
        low, high = desk.now(), desk.now()
        other = desk.meta()
        reply = await desk.call(BETWEEN, lambda range_id: RefreshRequest(range_id, other.attempt, (span,), low, high))
        assert reply == RefreshReply()
        bumped = await commit(desk, meta, high)
        assert bumped == BumpReply(high)
        c = desk.now()
        assert await commit(desk, meta, c) == RecordReply(COMMITTED, c)
        # A reader below the commit timestamp ignores it.  A reader at or above it resolves it.
        reply = await desk.call(BETWEEN, lambda range_id: RefreshRequest(range_id, other.attempt, (span,), low, high))
        assert reply == RefreshReply()
        assert open_blocks(desk) == 1
        with pytest.raises(KvError) as caught:
            await desk.call(FIRST, lambda range_id: RefreshRequest(range_id, other.attempt, (LEFT_SPAN,), high, desk.now()))
        assert caught.value.detail == Conflict(FIRST, c)
        assert folded(desk) == [(FIRST, c)]

    on_two_ranges(body)


def test_a_writer_in_its_span_waits_for_its_end() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        ended_at: list[float] = []

        async def write() -> None:
            with pytest.raises(KvError) as caught:
                await desk.write(BETWEEN, b"w")
            assert caught.value.detail == LockNotAvailable(FIRST)
            writer = desk.meta()
            await desk.call(BETWEEN, lambda range_id: LockedReadRequest(range_id, (BETWEEN,), None, writer.attempt, ts, wait_s=5.0))
            assert ended_at

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            for _ in range(5):
                await trio.sleep(0.2)
            ended_at.append(trio.current_time())
            assert await commit(desk, meta, ts) == RecordReply(COMMITTED, ts)
        assert folded(desk) == [(FIRST, ts)]

    on_two_ranges(body)


@pytest.mark.parametrize("what", ["version", "tombstone", "intent", "own intent", "block intent", "own block intent", "block"])
def test_it_is_laid_in_a_void_span_only(what: str) -> None:
    async def body(desk: TxnDesk) -> None:
        meta = desk.meta()
        await begin(desk, meta)
        other = desk.meta()
        match what:
            case "version":
                await desk.write(BETWEEN, b"w")
            case "tombstone":
                await desk.write(BETWEEN, b"w")
                await desk.write(BETWEEN, None)
            case "intent" | "own intent":
                await lay(desk, other if what == "intent" else meta, desk.now(), {BETWEEN: b"w"})
            case "block intent" | "own block intent":
                await lay_block(desk, other if what == "block intent" else meta, desk.now(), (BELOW, BETWEEN), 2)
            case _:
                other, ts = await laid(desk)
                await commit(desk, other, ts)
                await resolve(desk, other, ts)
        assert await lay_block(desk, meta, desk.now(), (BETWEEN, b"\x10e"), 3) is None
        # Next to existing data there is room.
        assert await lay_block(desk, meta, desk.now(), (b"\x10k", b"\x10l"), 3) is not None

    on_two_ranges(body)


def test_it_lies_above_what_was_read_in_its_span() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        read_at = desk.now()
        assert await desk.read(BETWEEN, read_at) is None
        laid_at = await lay_block(desk, meta, ts)
        assert laid_at is not None
        assert laid_at > read_at
        other = desk.meta()
        ts = desk.now()
        scanned_at = desk.now()
        await desk.call(b"\x10i", lambda range_id: ScanRequest(range_id, Span(b"\x10i", b"\x10k"), scanned_at, 10, 1000))
        laid_at = await lay_block(desk, other, ts, (b"\x10h", b"\x10l"))
        assert laid_at is not None
        assert laid_at > scanned_at

    on_two_ranges(body)


def test_a_request_that_comes_twice_is_answered_alike() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        assert await lay_block(desk, meta, desk.now()) == ts
        assert open_blocks(desk) == 1
        await commit(desk, meta, ts)
        await resolve(desk, meta, ts)
        # A late copy finds the committed block in its place.
        assert await lay_block(desk, meta, desk.now()) is None

    on_two_ranges(body)


def test_bytes_that_are_not_as_they_were_sent_are_refused() -> None:
    async def body(desk: TxnDesk) -> None:
        meta = desk.meta()
        entry, chunks = block_of(KEYS)
        wrong = (*chunks[:-1], chunks[-1][:-1] + b"\xfe")
        for case in ((entry, wrong), (entry, chunks[:-1]), (entry[:-1], chunks)):
            with pytest.raises(KvError) as caught:
                await desk.call(
                    FIRST,
                    lambda range_id, case=case: LayBlockRequest(range_id, meta, desk.now(), 1, FIRST, LAST, *case),  # type: ignore[misc]
                )
            assert isinstance(caught.value.detail, InvalidRequest)

    on_two_ranges(body)


def test_rows_between_its_rows_may_be_laid_by_their_own_transaction_and_no_key_twice() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        ts = max(ts, await lay(desk, meta, ts, {BETWEEN: b"w"}, 2, absent=True))
        with pytest.raises(KvError) as caught:
            await lay(desk, meta, ts, {KEYS[1]: b"w"}, 3, absent=True)
        assert caught.value.detail == KeyExists(KEYS[1])
        assert await own(desk, meta, KEYS[1], ts) == value(1)
        await commit(desk, meta, ts)
        await resolve(desk, meta, ts)
        assert desk.versions(BETWEEN) == b"w"
        assert folded(desk) == [(FIRST, ts)]

    on_two_ranges(body)


def test_the_janitor_settles_what_a_dead_gateway_has_left() -> None:
    async def body(desk: TxnDesk) -> None:
        await laid(desk)
        store = await desk.store()
        assert store.abandoned_txns.has_intents()
        await trio.sleep(30)
        assert await store.abandoned_txns.resolve_oldest_intents(desk.now()) == 1
        assert chunks_left(desk) == open_blocks(desk) == 0
        assert not store.abandoned_txns.has_intents()

    on_two_ranges(body)


def test_beside_small_statements_the_janitor_settles_one_block_in_a_pass() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        await lay_block(desk, meta, ts, (ABOVE,), sequence=2)
        store = await desk.store()
        await trio.sleep(30)
        store._context.traffic.is_steady = True
        assert [await store.abandoned_txns.resolve_oldest_intents(desk.now()) for _ in range(3)] == [1, 1, 0]

    on_two_ranges(body)


def test_it_holds_back_what_is_resolved() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        await trio.sleep(5)
        await desk.write(X, b"w")
        store = await desk.store()
        resolved = store.resolved_ts(LEFT)
        assert resolved is None or resolved < ts
        await commit(desk, meta, ts)
        await resolve(desk, meta, ts)
        await trio.sleep(5)
        await desk.write(b"\x10k", b"w")
        await trio.sleep(1)
        resolved = store.resolved_ts(LEFT)
        assert resolved is not None
        assert resolved >= ts

    on_two_ranges(body)


def test_it_outlives_crashes_and_leases() -> None:
    async def body(desk: TxnDesk) -> None:
        cluster = desk.cluster
        meta, _ts = await laid(desk)
        store = await desk.store()
        holder = store.identity.store_id
        target = next(store_id for store_id in cluster.ids if store_id != holder)
        await desk.call(A, lambda range_id: TransferLeaseRequest(range_id, target))
        await cluster.wait_leaseholder(LEFT, but=holder)
        cluster.kill(holder)
        assert isinstance(await desk.push(meta, desk.now()), RecordReply)
        store = await cluster.restart(holder)
        assert len(store._replicas[LEFT].machine.provisional) == 1
        c = desk.now()
        assert await commit(desk, meta, c) == RecordReply(COMMITTED, c)
        await resolve(desk, meta, c)
        await cluster.eventually(lambda: all(folded(desk, number) == [(FIRST, c)] for number in (1, 2, 3)))

    on_two_ranges(body, stores=3)


def test_a_split_goes_beside_it() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = await laid(desk)
        second = await lay_block(desk, meta, ts, (b"\x10h", b"\x10j"), 2)
        assert second is not None
        with pytest.raises(KvError) as caught:
            await desk.call(A, lambda range_id: SplitRequest(range_id, BETWEEN, 9))  # type: ignore[arg-type]  # a range id
        assert isinstance(caught.value.detail, InvalidRequest)
        assert "block" in caught.value.detail.reason
        await desk.call(A, lambda range_id: SplitRequest(range_id, b"\x10h", 9))  # type: ignore[arg-type]  # a range id
        await desk.cluster.wait_leaseholder(9)  # type: ignore[arg-type]  # a range id
        assert open_blocks(desk) == 1
        c = desk.now()
        assert await commit(desk, meta, c) == RecordReply(COMMITTED, c)
        for span in (Span(A, b"\x10h"), Span(b"\x10h", BORDER)):
            await resolve(desk, meta, c, span)
        assert folded(desk) == [(FIRST, c), (b"\x10h", c)]

    on_two_ranges(body)


def test_a_raft_snapshot_carries_it() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, _ts = await laid(desk)
        await desk.cluster.replicate(LEFT, [2])
        await desk.cluster.eventually(lambda: open_blocks(desk, 2) == 1)
        c = desk.now()
        assert await commit(desk, meta, c) == RecordReply(COMMITTED, c)
        await resolve(desk, meta, c)
        await desk.cluster.eventually(lambda: folded(desk, 2) == [(FIRST, c)])

    async def run(desk: TxnDesk) -> None:
        await body(desk)

    from tests.store.store_cluster import Cluster, simulate

    async def alone(cluster: Cluster) -> None:
        await cluster.wait_leaseholder(LEFT)
        await run(TxnDesk(cluster))

    simulate(2, alone)


def test_what_another_replica_has_not_collected_yet_makes_room() -> None:
    async def body(desk: TxnDesk) -> None:
        # The leaseholder has collected the deleted rows, and has folded nothing.
        store = await desk.store()
        other = next(number for number in (1, 2, 3) if desk.cluster.ids[number - 1] != store.identity.store_id)
        engine = engine_of(desk, other)
        for keys in ((BELOW, KEYS[0]), (KEYS[1], LAST), (ABOVE, b"\x10h")):
            batch = engine.new_batch()
            stored, chunks = block_of(keys)
            entry = decode_entry(keys[-1], stored)
            put_chunks(batch, entry, chunks)
            put_entry(batch, entry, Timestamp(1))
            engine.write(batch)
        before = chunks_left(desk, other)
        meta, _ = await laid(desk)
        await desk.cluster.eventually(lambda: open_blocks(desk, other) == 1)
        assert folded(desk, other) == [(BELOW, 1), (ABOVE, 1)]
        await desk.end(meta, None)
        await resolve(desk, meta, None)
        await desk.cluster.eventually(lambda: open_blocks(desk, other) == 0)
        assert folded(desk, other) == [(BELOW, 1), (ABOVE, 1)]
        assert chunks_left(desk, other) == before * 2 // 3
        meta, ts = await laid(desk)
        await commit(desk, meta, ts)
        await resolve(desk, meta, ts)
        await desk.cluster.eventually(lambda: folded(desk, other) == [(BELOW, 1), (FIRST, ts), (ABOVE, 1)])

    on_two_ranges(body, stores=3)


def test_clearing_a_span_clears_it() -> None:
    async def body(desk: TxnDesk) -> None:
        await laid(desk)
        span = Span(A, BORDER)
        await desk.call(A, lambda range_id: ClearSpanRequest(range_id, span))
        assert chunks_left(desk) == open_blocks(desk) == 0

    on_two_ranges(body)
