"""A write looks up only the keys whose versions or intents can matter (rule 69)."""

from collections.abc import Awaitable, Callable
from unittest import mock

import pytest

from dsdb.kv.errors import Conflict, KeyExists, KvError
from dsdb.kv.requests import NODE_COMMIT_ITEMS_MAX, BumpReply, CommitReply, CommitRequest, Write
from dsdb.storage.columnar.rows import CachedRows
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import Timestamp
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
