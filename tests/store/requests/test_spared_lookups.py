"""A write or a refresh looks up only the keys whose versions or intents can matter (rule 69)."""

from collections.abc import Awaitable, Callable
from unittest import mock

import pytest

from dsdb.kv.errors import Conflict, KeyExists, KvError
from dsdb.kv.requests import NODE_COMMIT_ITEMS_MAX, BumpReply, CommitReply, CommitRequest, RefreshReply, RefreshRequest, Write
from dsdb.storage.columnar.rows import CachedRows
from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.store.evaluation.validation import FEW_SPANS
from tests.store.txn_desk import LEFT, A, B, C, TxnDesk, on_two_ranges

SIZES = [1, NODE_COMMIT_ITEMS_MAX + 1]


async def commit(desk: TxnDesk, count: int, write: Write, ts: Timestamp | None = None, read_ts: Timestamp | None = None) -> object:
    """Commit a write beside some blind ones.  With `read_ts` it has read its key."""
    meta, writes = desk.meta(), (write, *[Write(C[:-1] + b"!%04d" % number, b"") for number in range(count)])
    reads = (point_span(write.key),) if read_ts else ()
    try:
        return await (await desk.store()).serve(CommitRequest(LEFT, meta.attempt, meta.first_ts, ts, writes, read_ts, reads, bool(ts)))
    except KvError as error:
        return error.detail


async def by_commit(desk: TxnDesk) -> None:
    await desk.write(A, b"1")


async def by_intent(desk: TxnDesk) -> None:
    meta = desk.meta()
    await desk.resolve(meta, await desk.prewrite(meta, desk.now(), {A: b"1"}), A)


@pytest.mark.parametrize("count", SIZES)
def test_blind_writes_need_no_lookup(count: int) -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(A, b"1")
        read_ts = desk.now()
        await desk.write(B, b"1")
        with mock.patch.object(CachedRows, "key_states", autospec=True, side_effect=CachedRows.key_states) as looked_up:
            assert isinstance(await commit(desk, count, Write(A, b"2"), read_ts=read_ts), CommitReply)
            await desk.prewrite(desk.meta(), desk.now(), {B: b"2"})
        assert [key for call in looked_up.call_args_list for key in call.args[1]] == [A]

    on_two_ranges(body)


@pytest.mark.parametrize("count", SIZES)
@pytest.mark.parametrize("write", [by_commit, by_intent])
def test_a_newer_version_still_bumps_and_conflicts(count: int, write: Callable[[TxnDesk], Awaitable[None]]) -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(B, b"1")
        earlier = desk.now()
        await write(desk)
        assert isinstance(await commit(desk, count, Write(A, b"2"), ts=earlier), BumpReply)
        assert isinstance(await commit(desk, count, Write(A, b"2", must_be_absent=True)), KeyExists)
        assert isinstance(await commit(desk, count, Write(A, b"2"), read_ts=earlier), Conflict)
        assert await desk.prewrite(desk.meta(), earlier, {A: b"2"}) > earlier

    on_two_ranges(body)


async def refresh(desk: TxnDesk, low: Timestamp, *spans: Span) -> object:
    try:
        return await (await desk.store()).serve(RefreshRequest(LEFT, desk.meta().attempt, spans, low, desk.now()))
    except KvError as error:
        return error.detail


KEYS = [point_span(A + b"!%d" % number) for number in range(2 * FEW_SPANS)]


def test_a_refresh_above_all_versions_needs_no_search_and_is_recorded() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(A, b"1")
        low, later = desk.now(), desk.now()
        with mock.patch.object(CachedRows, "changed", side_effect=AssertionError):
            assert isinstance(await refresh(desk, low, point_span(A), *KEYS), RefreshReply)
        assert await desk.prewrite(desk.meta(), later, {KEYS[-1].start: b"2"}) > later

    on_two_ranges(body)


@pytest.mark.parametrize("write", [by_commit, by_intent])
def test_a_refresh_still_finds_a_newer_version(write: Callable[[TxnDesk], Awaitable[None]]) -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(B, b"1")
        low = desk.now()
        await write(desk)
        assert isinstance(await refresh(desk, low, point_span(A), *KEYS), Conflict)

    on_two_ranges(body)


def test_a_refresh_still_searches_where_an_intent_may_lie() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(B, b"1")
        low = desk.now()
        await desk.prewrite(desk.meta(), desk.now(), {KEYS[1].start: b"1"})
        unchanged = [(span, low) for span in (*KEYS, Span(A, B))]
        assert (await desk.store())._replicas[LEFT].spans_in_doubt(unchanged) == [unchanged[1], unchanged[-1]]

    on_two_ranges(body)
