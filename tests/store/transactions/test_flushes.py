"""Transactions that flush intents before their commit, request by request (rules 27 to 29)."""

import pytest
import trio

from dsdb.kv.errors import Conflict, InvalidRequest, KeyExists, KvError, NotLeaseholder, RangeKeyMismatch
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import (
    Pusher,
    PushRequest,
    RecordReply,
    ResolveSpansRequest,
    RollBackRequest,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.lock_requests import KeepLocksRequest
from dsdb.kv.requests import (
    BumpReply,
    CommitRequest,
    RefreshRequest,
    ScanRequest,
    SplitRequest,
    TransferLeaseRequest,
    Write,
)
from dsdb.ranges.router import CALL_TIMEOUT_S
from dsdb.storage import mvcc
from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.store.evaluation.intents import SLICE_KEYS
from dsdb.store.requests import intent_request_server
from dsdb.store.state import open_intents
from dsdb.store.transactions.conflicts import READ_THROUGH_MIN
from tests.store.transactions.flush_requests import LEFT_SPAN, RIGHT_SPAN, begin, commit, lay, own, resolve, roll_back
from tests.store.txn_desk import ABORTED, BORDER, COMMITTED, GONE, LEFT, PUSHED, A, B, C, TxnDesk, X, on_two_ranges

PENDING = TxnStatus.PENDING


async def push(desk: TxnDesk, meta: TxnMeta, ts: Timestamp, pusher: Pusher, *, abort: bool = True) -> RecordReply:
    reply = await desk.call(meta.anchor, lambda range_id: PushRequest(range_id, meta, ts, abort, pusher))
    assert isinstance(reply, RecordReply)
    return reply


def test_rule_27_a_flushed_transaction_commits_in_two_rounds_and_is_resolved_by_spans() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(B, b"old")
        meta = desk.meta()
        ts = desk.now()
        assert await begin(desk, meta, LEFT_SPAN, RIGHT_SPAN) == RecordReply(PENDING)
        assert await lay(desk, meta, ts, {A: b"1", B: None}) == ts
        assert await lay(desk, meta, ts, {X: b"3"}, 2) == ts
        assert [await own(desk, meta, key, ts) for key in (A, B, X)] == [b"1", None, b"3"]
        assert await commit(desk, meta, ts, LEFT_SPAN, RIGHT_SPAN) == RecordReply(COMMITTED, ts)
        # A reader that meets unresolved intents finds the record.
        assert await desk.read(A) == b"1"
        for span in (LEFT_SPAN, RIGHT_SPAN):
            await resolve(desk, meta, ts, span)
        assert [await desk.read(key) for key in (A, B, X)] == [b"1", None, b"3"]
        assert all(desk.intent(key) is None for key in (A, B, X))
        await desk.remove(meta)
        assert not (await desk.store()).abandoned_txns.has_records()

    on_two_ranges(body)


def test_a_few_intents_are_resolved_without_reading_the_versions_between_them(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        meta, other, ts = desk.meta(), desk.meta(C), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, {A: b"1", B: b"2"})
        await desk.prewrite(other, ts, {C: b"3"})
        await commit(desk, meta, ts)
        monkeypatch.setattr(mvcc, "intents_of", lambda *_, **__: pytest.fail("the span was scanned"))
        await resolve(desk, meta, ts, Span(B, BORDER))
        assert [desk.intent(key) is None for key in (A, B, C)] == [False, True, False]
        assert await desk.read(B) == b"2"

    on_two_ranges(body)


def test_large_intents_are_resolved_beyond_the_first_chunk_of_their_span() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts, keys = desk.meta(), desk.now(), [b"\x10b%04d" % number for number in range(600)]
        await begin(desk, meta)
        for at in range(0, len(keys), 50):
            await lay(desk, meta, ts, dict.fromkeys(keys[at : at + 50], bytes(4_000)))
        await commit(desk, meta, ts)
        await resolve(desk, meta, ts, LEFT_SPAN)
        assert sum(desk.intent(key) is not None for key in keys) == 0

    on_two_ranges(body)


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_split_during_the_search_for_intents_hides_none_of_them(monkeypatch: pytest.MonkeyPatch, is_rollback: bool) -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts, spans = desk.meta(), desk.now(), tuple(map(point_span, (A, B, C)))
        await begin(desk, meta, *spans)
        await lay(desk, meta, ts, dict.fromkeys((A, B, C), b"1"), 2)
        if not is_rollback:
            await commit(desk, meta, ts, *spans)

        async def split() -> None:
            await trio.sleep(0.45)
            await desk.call(A, lambda range_id: SplitRequest(range_id, C, RangeId(9)))

        async def busy_turn(**_: bool) -> None:
            await trio.sleep(0.3)

        monkeypatch.setattr(intent_request_server, "turn", busy_turn)
        request = RollBackRequest(LEFT, meta, spans, 1, 3) if is_rollback else ResolveSpansRequest(LEFT, meta.attempt, spans, ts)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(split)
            with pytest.raises(KvError) as caught:
                await (await desk.store()).serve(request)
        assert isinstance(caught.value.detail, RangeKeyMismatch)

    on_two_ranges(body)


def test_the_search_for_intents_ends_with_the_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        holder = store.identity.store_id
        other = next(store_id for store_id in desk.cluster.ids if store_id != holder)

        async def move_lease(**_: bool) -> None:
            await desk.call(A, lambda range_id: TransferLeaseRequest(range_id, other))
            await desk.cluster.wait_leaseholder(LEFT, but=holder)

        monkeypatch.setattr(intent_request_server, "turn", move_lease)
        # It finds no intent, as on a replica that was removed, so no proposal notices the loss.
        with pytest.raises(KvError) as caught:
            await store.serve(RollBackRequest(LEFT, desk.meta(), (point_span(A), point_span(B)), 1, 3))
        assert isinstance(caught.value.detail, NotLeaseholder)

    on_two_ranges(body, stores=3)


def test_very_many_intents_are_resolved_within_the_time_of_a_call_on_a_slow_disk() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, dict.fromkeys([b"\x10b%04d" % number for number in range(8 * SLICE_KEYS)], b"1"))
        await commit(desk, meta, ts)
        for disk in desk.cluster.disks.values():
            disk.sync_s = 0.6
        began = trio.current_time()
        await resolve(desk, meta, ts)
        assert trio.current_time() - began < CALL_TIMEOUT_S / 2
        assert desk.intent(b"\x10b0000") is None

    on_two_ranges(body)


def test_readers_see_very_many_intents_of_a_committed_transaction_without_resolving_them() -> None:
    async def body(desk: TxnDesk) -> None:
        keys = [b"\x10b%04d" % number for number in range(2 * READ_THROUGH_MIN)]
        before = desk.now()
        meta = desk.meta()
        ts = desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, dict.fromkeys(keys, b"1"))
        await commit(desk, meta, ts)
        store = await desk.store()

        async def scan(at: Timestamp) -> int:
            reply = await desk.call(A, lambda range_id: ScanRequest(range_id, LEFT_SPAN, at, 10_000, 1 << 20))
            return len(reply.keys)

        assert [await scan(desk.now()), await scan(before)] == [len(keys), 0]
        with await store.scan_snapshot(LEFT, LEFT_SPAN, desk.now()) as frozen:
            assert sum(len(found) for found, _ in frozen.chunks()) == len(keys)
        assert await desk.read(keys[7]) == b"1"
        assert all(desk.intent(key) is not None for key in keys)
        # A writer resolves the intents that it meets, and readers see its write.
        await desk.write(keys[7], b"2")
        assert [await desk.read(key) for key in keys[6:9]] == [b"1", b"2", b"1"]
        await resolve(desk, meta, ts)
        assert [await desk.read(key) for key in keys[6:9]] == [b"1", b"2", b"1"]
        assert await scan(desk.now()) == len(keys)

    on_two_ranges(body)


def test_readers_pass_very_many_intents_of_an_aborted_transaction_without_resolving_them() -> None:
    async def body(desk: TxnDesk) -> None:
        keys = [b"\x10b%04d" % number for number in range(2 * READ_THROUGH_MIN)]
        await desk.write(keys[3], b"old")
        meta = desk.meta()
        await begin(desk, meta)
        await lay(desk, meta, desk.now(), dict.fromkeys(keys, b"1"))
        await trio.sleep(6)  # its gateway is silent
        assert await push(desk, meta, desk.now(), Pusher(Timestamp(1))) == RecordReply(ABORTED)
        reply = await desk.call(A, lambda range_id: ScanRequest(range_id, LEFT_SPAN, desk.now(), 10_000, 1 << 20))
        assert list(zip(reply.keys, reply.values)) == [(keys[3], b"old")]
        assert all(desk.intent(key) is not None for key in keys)
        await desk.write(keys[7], b"2")
        assert [await desk.read(key) for key in keys[6:9]] == [None, b"2", None]

    on_two_ranges(body)


def test_a_refresh_resolves_none_of_very_many_intents_of_a_committed_transaction() -> None:
    async def body(desk: TxnDesk) -> None:
        keys = [b"\x10b%04d" % number for number in range(2 * READ_THROUGH_MIN)]
        before = desk.now()
        meta = desk.meta()
        ts = desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, dict.fromkeys(keys, b"1"))
        await commit(desk, meta, ts)
        reader = desk.meta()

        async def refresh(low: Timestamp) -> None:
            high = desk.now()
            await desk.call(A, lambda range_id: RefreshRequest(range_id, reader.attempt, (LEFT_SPAN,), low, high))

        await refresh(desk.now())
        with pytest.raises(KvError) as caught:
            await refresh(before)
        assert caught.value.detail == Conflict(keys[0], ts)
        # A commit in one range also checks its reads for changes.
        read_ts, first_ts = desk.now(), desk.now()
        request = CommitRequest(LEFT, reader.attempt, first_ts, None, (Write(C, b"2"),), read_ts, (LEFT_SPAN,))
        await desk.call(C, lambda _: request)
        assert await desk.read(C) == b"2"
        assert all(desk.intent(key) is not None for key in keys)

    on_two_ranges(body)


def test_rule_27_a_late_copy_of_an_earlier_flush_changes_nothing() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        first = await lay(desk, meta, ts, {A: b"1", B: b"1"}, 1)
        second = await lay(desk, meta, ts, {A: b"2"}, 2)
        assert await lay(desk, meta, ts, {A: b"1", B: b"1"}, 1) == max(first, second)
        assert [await own(desk, meta, key, ts) for key in (A, B)] == [b"2", b"1"]

    on_two_ranges(body)


def test_rule_27_an_intent_that_is_replaced_never_goes_lower() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await desk.read(A)
        bumped = await lay(desk, meta, ts, {A: b"1"}, 1)
        assert bumped > ts
        assert await lay(desk, meta, ts, {A: b"2"}, 2) >= bumped

    on_two_ranges(body)


def test_rule_27_keys_that_must_be_absent_are_looked_at_when_they_are_laid() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(A, b"there")
        meta = desk.meta()
        ts = desk.now()
        await begin(desk, meta)
        with pytest.raises(KvError) as caught:
            await lay(desk, meta, ts, {A: b"1", B: b"1"}, absent=True)
        assert caught.value.detail == KeyExists(A)
        assert desk.intent(B) is None
        later = await desk.write(C, b"came later")
        with pytest.raises(KvError) as caught:
            await lay(desk, meta, ts, {C: b"1"}, absent=True)
        assert caught.value.detail == Conflict(C, later)
        # The transaction's own deletes and writes count.
        await lay(desk, meta, desk.now(), {A: None, B: b"1"}, 2)
        await lay(desk, meta, desk.now(), {A: b"2"}, 3, absent=True)
        with pytest.raises(KvError) as caught:
            await lay(desk, meta, desk.now(), {B: b"2"}, 3, absent=True)
        assert caught.value.detail == KeyExists(B)
        # A copy of the same write is not a duplicate.
        await lay(desk, meta, desk.now(), {A: b"2"}, 3, absent=True)

    on_two_ranges(body)


def test_rule_28_a_pending_record_survives_its_lease_and_then_commits_above_its_low_water() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, {A: b"1"})
        assert await push(desk, meta, desk.now(), Pusher(desk.now()), abort=False) == RecordReply(PUSHED)
        store = await desk.store()
        other = 2 if store.identity.store_id == 1 else 1
        await desk.call(A, lambda range_id: TransferLeaseRequest(range_id, other))  # type: ignore[arg-type]
        await trio.sleep(1)
        assert (await desk.store()).identity.store_id == other
        reply = await commit(desk, meta, ts)
        assert isinstance(reply, BumpReply)
        assert reply.bound >= ts
        later = desk.now()
        assert await commit(desk, meta, later) == RecordReply(COMMITTED, later)

    on_two_ranges(body, stores=3)


def test_rule_28_a_record_is_not_begun_after_an_abort_nor_below_the_low_water() -> None:
    async def body(desk: TxnDesk) -> None:
        aborted = desk.meta()
        assert await push(desk, aborted, desk.now(), Pusher(Timestamp(1))) == RecordReply(ABORTED)
        assert await begin(desk, aborted) == RecordReply(ABORTED)
        old = desk.meta(B)
        await desk.cluster.call(lambda range_id: SplitRequest(range_id, B, 9), A)  # type: ignore[arg-type]
        assert await begin(desk, old, point_span(B)) == RecordReply(GONE)

    on_two_ranges(body)


def test_rule_28_readers_push_a_pending_attempt_above_them() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(A, b"old")
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, {A: b"1"})
        assert await desk.read(A) == b"old"
        reply = await commit(desk, meta, ts)
        assert isinstance(reply, BumpReply)
        later = desk.now()
        assert await commit(desk, meta, later) == RecordReply(COMMITTED, later)
        await resolve(desk, meta, later)
        assert await desk.read(A) == b"1"

    on_two_ranges(body)


def test_readers_wait_for_a_large_transaction_that_they_have_pushed_at_its_commit() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, {A: b"1"})
        assert await desk.read(A) is None
        assert isinstance(await commit(desk, meta, ts), BumpReply)
        later = desk.now()
        replies: list[RecordReply] = []

        async def read() -> None:
            replies.append(await push(desk, meta, desk.now(), Pusher(desk.now()), abort=False))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(read)
            await trio.sleep(1)
            assert await commit(desk, meta, later) == RecordReply(COMMITTED, later)
        assert replies == [RecordReply(COMMITTED, later)]
        # The wait has a limit.
        other = desk.meta()
        await begin(desk, other)
        await push(desk, other, desk.now(), Pusher(desk.now()), abort=False)
        assert isinstance(await commit(desk, other, other.first_ts), BumpReply)
        began = trio.current_time()
        assert await push(desk, other, desk.now(), Pusher(desk.now()), abort=False) == RecordReply(PUSHED)
        assert 1.5 < trio.current_time() - began < 2.5

    on_two_ranges(body)


def test_rule_28_a_pending_attempt_is_aborted_only_when_its_gateway_is_silent() -> None:
    async def body(desk: TxnDesk) -> None:
        older = Pusher(Timestamp(1))
        meta = desk.meta()
        younger = Pusher(desk.now())
        await begin(desk, meta)
        assert await push(desk, meta, desk.now(), younger) == RecordReply(PENDING)
        await desk.call(A, lambda range_id: KeepLocksRequest(range_id, (meta.attempt,)))
        assert await push(desk, meta, desk.now(), older) == RecordReply(PENDING)
        await trio.sleep(6)
        assert await push(desk, meta, desk.now(), older) == RecordReply(ABORTED)
        assert await commit(desk, meta, desk.now()) == RecordReply(ABORTED)
        assert await begin(desk, meta) == RecordReply(ABORTED)
        silent = desk.meta()
        younger = Pusher(desk.now())
        await begin(desk, silent)
        for _ in range(4):
            await trio.sleep(3)
            await desk.call(A, lambda range_id: KeepLocksRequest(range_id, (silent.attempt,)))
            assert await push(desk, silent, desk.now(), younger) == RecordReply(PENDING)
        await trio.sleep(6)
        assert await push(desk, silent, desk.now(), younger) == RecordReply(ABORTED)

    on_two_ranges(body)


def test_rule_28_forgotten_pushes_bump_a_pending_record() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        replica = (await desk.store())._replicas[LEFT]
        for _ in range(replica.txn_state._max + 1):
            replica.txn_state.push(desk.cluster.new_attempt(), meta.first_ts, ts)
        assert replica.txn_state.pushed(meta.attempt) == 0
        assert isinstance(await commit(desk, meta, ts), BumpReply)
        later = desk.now()
        assert await commit(desk, meta, later) == RecordReply(COMMITTED, later)

    on_two_ranges(body)


def test_rule_29_rolled_back_writes_are_overwritten_by_what_stood_there_or_by_nothing() -> None:
    async def body(desk: TxnDesk) -> None:
        for key in (A, B, C):
            await desk.write(key, b"old")
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, {A: b"a1", B: None}, 1)
        # Savepoints at 1 and 3.
        await lay(desk, meta, ts, {A: b"a3", C: b"c3"}, 3, 1)
        await lay(desk, meta, ts, {A: b"a5", B: b"b5", C: None}, 5, 1, 3)
        await roll_back(desk, meta, 3, 6)
        assert [await own(desk, meta, key, ts) for key in (A, B, C)] == [b"a3", None, b"c3"]
        # Return to the same savepoint again, and then to the earlier one.
        await lay(desk, meta, ts, {A: b"a7"}, 7, 1, 3)
        await roll_back(desk, meta, 3, 8)
        assert await own(desk, meta, A, ts) == b"a3"
        await roll_back(desk, meta, 1, 9)
        assert [await own(desk, meta, key, ts) for key in (A, B, C)] == [b"a1", None, b"old"]
        # Late copies of rolled-back writes.
        await lay(desk, meta, ts, {A: b"a5", B: b"b5", C: None}, 5, 1, 3)
        assert [await own(desk, meta, key, ts) for key in (A, B, C)] == [b"a1", None, b"old"]
        c = desk.now()
        assert await commit(desk, meta, c) == RecordReply(COMMITTED, c)
        await resolve(desk, meta, c)
        assert [await desk.read(key) for key in (A, B, C)] == [b"a1", None, b"old"]

    on_two_ranges(body)


def test_rule_29_resolving_an_intent_of_nothing_bumps_late_copies() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        await begin(desk, meta)
        await lay(desk, meta, ts, {A: b"1"}, 1)
        await roll_back(desk, meta, 0, 2)
        c = desk.now()
        assert await commit(desk, meta, c) == RecordReply(COMMITTED, c)
        await resolve(desk, meta, c)
        assert await lay(desk, meta, ts, {A: b"1"}, 1) > c
        assert await desk.read(A) is None

    on_two_ranges(body)


def test_a_record_that_is_pending_is_not_staged() -> None:
    async def body(desk: TxnDesk) -> None:
        meta = desk.meta()
        await begin(desk, meta)
        with pytest.raises(KvError) as caught:
            await desk.stage(meta, desk.now(), A, X)
        assert isinstance(caught.value.detail, InvalidRequest)
        assert await desk.end(meta, None) == RecordReply(ABORTED)

    on_two_ranges(body)


def test_spans_are_worked_off_in_parts_and_over_splits() -> None:
    async def body(desk: TxnDesk) -> None:
        meta, ts = desk.meta(), desk.now()
        keys = [b"\x10n%04d" % number for number in range(1500)]
        span = Span(BORDER, b"\x10o")
        await begin(desk, meta, span)
        await lay(desk, meta, ts, dict.fromkeys(keys, b"1"))
        await desk.write(b"\x10n2000", b"another's")
        await roll_back(desk, meta, 0, 2, span)
        await lay(desk, meta, ts, dict.fromkeys(keys[::2], b"3"), 3)
        c = desk.now()
        assert await commit(desk, meta, c, span) == RecordReply(COMMITTED, c)
        await resolve(desk, meta, c, span)
        assert [await desk.read(key) for key in keys[:4]] == [b"3", None, b"3", None]
        assert all(desk.intent(key) is None for key in keys)

    on_two_ranges(body)


def test_an_unlisted_intent_holds_the_resolved_timestamp_until_it_is_resolved(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(open_intents, "LISTED_MAX", 0)

    async def body(desk: TxnDesk) -> None:
        meta, store = desk.meta(), await desk.store()
        await begin(desk, meta)
        laid = await lay(desk, meta, desk.now(), {A: b"1", B: b"2", C: b"3"})
        await desk.write(X, b"later")
        for key in (C, B, A):
            for _ in range(3):
                await trio.sleep(1.0)
                assert store.resolved_ts(LEFT) < laid
            assert store._replicas[LEFT].machine.intents.oldest() == (laid, key)
            await desk.resolve(meta, None, key)
        assert store.resolved_ts(LEFT) >= laid

    on_two_ranges(body)
