"""Commits whose answers are lost or late, or that recovery decides: the outcome that the client gets is true."""

from collections.abc import Awaitable, Callable
from contextlib import nullcontext

import pytest
import trio
from msgspec.structs import replace

from dsdb.env.pending import Pending
from dsdb.kv.errors import AmbiguousResult, Conflict, KvError, Unavailable
from dsdb.kv.intent_requests import EndTxnRequest, PrewriteRequest, Pusher, RecordReply, RemoveRecordsRequest, StageRequest, TxnStatus
from dsdb.kv.requests import CommitRequest, RefuseRequest, Reply, Request
from dsdb.ranges.router import CALL_TIMEOUT_S
from dsdb.rpc import CallFailed
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    CommitDisturbedError,
    KeyExistsError,
    RangeUnavailableError,
    TransactionRetryError,
)
from dsdb.txn.sender import BUDGET_S
from tests.txn.directed import A, B, C, D, World, lose_reply, run


def test_a_lost_reply_to_the_staging_is_asked_for_again() -> None:
    async def test(world: World) -> None:
        txn = world.begin()
        txn.put(A, b"1")
        txn.put(D, b"1")
        world.link.intercept = lose_reply(StageRequest, 3)
        await txn.commit()
        assert world.link.count()["StageRequest"] == 4
        assert await world.read(A, D) == [b"1", b"1"]

    run(test)


@pytest.mark.parametrize("was_staged", [True, False])
def test_gone_is_unknown_only_if_it_may_have_been_staged(was_staged: bool) -> None:
    """Recovery may have committed the transaction and removed its record before the lease moved, or the stage never arrived."""

    async def test(world: World) -> None:
        staged = False

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            nonlocal staged
            if isinstance(request, StageRequest) and not staged:
                staged = True
                if was_staged:
                    await serve(request)
                    await trio.sleep(0.01)
                    await world.ranges.resolver.push(request.meta, request.ts, abort=True, pusher=Pusher(request.ts))
                    assert world.ranges.records()[request.meta.attempt].status is TxnStatus.COMMITTED
                    await world.ranges.execute(RemoveRecordsRequest(request.range_id, (request.meta.attempt,)))
                    await world.ranges.restart()
                    raise KvError(AmbiguousResult("the reply was lost"))
                await world.ranges.restart()
            return await serve(request)

        txn = world.begin()
        await txn.read_timestamp()
        txn.put(A, b"1")
        txn.put(D, b"1")
        world.link.intercept = intercept
        with pytest.raises(AmbiguousCommitError if was_staged else CommitDisturbedError, match="the lease of a range moved"):
            await txn.commit()
        assert world.gateway.counters.unknown_outcomes == was_staged
        if not was_staged:
            await txn.commit()
            assert await world.read(A, D) == [b"1", b"1"]

    run(test)


def test_a_commit_that_was_recovered_says_so() -> None:
    """Recovery found the commit complete before the gateway's abort arrived."""

    async def test(world: World) -> None:
        staged: list[StageRequest] = []

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, StageRequest):
                staged.append(request)
            if isinstance(request, PrewriteRequest) and D in request.keys:
                await serve(request)
                await trio.sleep(0.01)
                (stage,) = staged
                await world.ranges.resolver.push(stage.meta, stage.ts, abort=True, pusher=Pusher(stage.ts))
                await trio.sleep_forever()
            return await serve(request)

        txn = world.begin()
        await txn.read_timestamp()
        txn.put(A, b"1")
        txn.put(D, b"1")
        world.link.intercept = intercept
        ts = await txn.commit()
        assert ts == staged[0].ts
        assert world.gateway.counters.recovered_commits == 1
        world.link.intercept = None
        assert await world.read(A, D) == [b"1", b"1"]

    run(test)


def test_an_abort_that_nobody_answers_is_unknown() -> None:
    async def test(world: World) -> None:
        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, StageRequest | EndTxnRequest):
                await trio.sleep_forever()
            return await serve(request)

        txn = world.begin()
        txn.put(A, b"1")
        txn.put(D, b"1")
        world.link.intercept = intercept
        began = trio.current_time()
        with pytest.raises(AmbiguousCommitError):
            await txn.commit()
        assert trio.current_time() - began < 15

    run(test)


@pytest.mark.parametrize("has_arrived", [True, False])
def test_a_split_after_a_copy_was_lost_has_the_attempt_refused_first(has_arrived: bool) -> None:
    async def test(world: World) -> None:
        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, CommitRequest):
                world.link.intercept = None
                if has_arrived:
                    await serve(request)
                await world.ranges.split(C)
                raise KvError(AmbiguousResult("the reply was lost"))
            return await serve(request)

        txn = world.begin()
        txn.put(B, b"1")
        txn.put(C, b"1")
        world.link.intercept = intercept
        if has_arrived:
            await txn.commit()
        else:
            with pytest.raises(TransactionRetryError):
                await txn.commit()
            assert world.link.count()["RefuseRequest"] == 1
        assert await world.read(B, C) == ([b"1", b"1"] if has_arrived else [None, None])
        assert world.gateway.counters.became_many == 0

    run(test)


@pytest.mark.parametrize("is_changed", [False, True])
def test_a_second_commit_after_a_new_lease_checks_the_reads(is_changed: bool) -> None:
    async def test(world: World) -> None:
        await world.write(a=b"0")
        txn = world.begin()
        await txn.get([A])
        txn.put(A, b"1")
        txn.put(D, b"1")

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, StageRequest):
                world.link.intercept = None
                await world.ranges.restart()
            return await serve(request)

        world.link.intercept = intercept
        with pytest.raises(CommitDisturbedError):
            await txn.commit()
        if is_changed:
            await world.write(a=b"2")
        with pytest.raises(TransactionRetryError, match="changed") if is_changed else nullcontext():
            await txn.commit()
        assert await world.read(A, D) == ([b"2", None] if is_changed else [b"1", b"1"])

    run(test)


def test_a_change_elsewhere_after_a_copy_was_lost_has_the_attempt_refused_first() -> None:
    """The lost copy may still arrive.  Without a refusal, a retry could make the transaction take effect twice."""

    async def test(world: World) -> None:
        await world.write(d=b"0")
        txn = world.begin()
        await txn.get([D])
        await world.read(A)  # a later read, so that the commit is bumped
        txn.put(A, b"1")
        late: list[CommitRequest] = []

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, CommitRequest) and not late:
                late.append(request)
                raise KvError(AmbiguousResult("late"))
            if isinstance(request, CommitRequest):
                world.link.intercept = None
                other = world.begin()
                other.put(D, b"1")
                await other.commit()
            return await serve(request)

        world.link.intercept = intercept
        with pytest.raises(TransactionRetryError) as caught:
            await txn.commit()
        assert caught.value.key == D
        assert [type(request) for request in world.link.sent].count(RefuseRequest) == 1
        with pytest.raises(KvError):
            await world.ranges.execute(late[0])
        assert await world.read(A) == [None]

    run(test)


def test_a_record_reply_of_a_recovery_is_taken_from_the_record() -> None:
    """If the transaction is staged again during a recovery, the recovery checks the new stage."""

    async def test(world: World) -> None:
        txn = world.begin()
        ts = await txn.read_timestamp()
        await world.read(D)
        txn.put(A, b"1")
        txn.put(D, b"1")
        replies: list[RecordReply] = []

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, StageRequest) and request.ts > ts:
                reply = await serve(request)
                await trio.sleep(0.5)
                return reply
            return await serve(request)

        async def pass_by() -> None:
            await trio.sleep(0.02)
            replies.append(await world.read(D))  # type: ignore[arg-type]

        world.link.intercept = intercept
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pass_by)
            await txn.commit()
        assert replies == [[b"1"]]
        assert world.ranges.resolver._counters.recoveries_committed == 1

    run(test)


@pytest.mark.parametrize("has_arrived", [True, False])
def test_a_commit_that_is_not_answered_in_time_is_refused_before_the_client_is_told(has_arrived: bool) -> None:
    """B21: a commit without an answer is reported as failed, and takes effect."""

    async def test(world: World) -> None:
        lost: list[CommitRequest] = []

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, CommitRequest):
                lost.append(request)
                if has_arrived:
                    await serve(request)
                raise KvError(AmbiguousResult("lost"))
            return await serve(request)

        txn = world.begin()
        await txn.read_timestamp()
        txn.put(A, b"1")
        world.link.intercept = intercept
        if has_arrived:
            await txn.commit()
        else:
            with pytest.raises(RangeUnavailableError):
                await txn.commit()
            with pytest.raises(KvError):
                await world.ranges.execute(lost[0])
        world.link.intercept = None
        assert await world.read(A) == [b"1" if has_arrived else None]

    run(test)


def test_that_a_key_exists_is_told_once_no_copy_can_insert_it() -> None:
    async def test(world: World) -> None:
        await world.write(a=b"0")
        txn = world.begin()
        txn.insert(A, b"1")
        lost: list[CommitRequest] = []

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, CommitRequest) and not lost:
                lost.append(request)
                raise KvError(AmbiguousResult("late"))
            return await serve(request)

        world.link.intercept = intercept
        with pytest.raises(KeyExistsError):
            await txn.commit()
        remover = world.begin()
        remover.delete(A)
        await remover.commit()
        with pytest.raises(KvError):
            await world.ranges.execute(lost[0])
        assert await world.read(A) == [None]

    run(test)


def test_a_refusal_is_not_taken_from_a_range_that_had_lost_the_keys_before_the_commit() -> None:
    async def test(world: World) -> None:
        cache = world.gateway.router.cache
        before_split = (await world.gateway.router.lookup(C)).desc
        right = cache.update(await world.ranges.split(C))

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, RefuseRequest):
                world.link.intercept = None
                return await serve(request)
            if request.range_id != right.desc.range_id:
                raise KvError(Unavailable("the range elects a leader"))
            await serve(request)
            # Another task looks the key up anew, and finds an addressing entry from before the split.
            cache.evict(right)
            cache.update(before_split)
            raise KvError(AmbiguousResult("the reply was lost"))

        txn = world.begin()
        txn.put(C, b"1")
        world.link.intercept = intercept
        await txn.commit()
        assert await world.read(C) == [b"1"]

    run(test)


def test_a_duplicate_stage_does_not_pass_for_intents_that_a_split_took_from_the_first() -> None:
    async def test(world: World) -> None:
        cache, before_split = world.gateway.router.cache, (await world.gateway.router.lookup(B)).desc
        await world.ranges.split(C)

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            reply = await serve(request)
            if not isinstance(request, StageRequest):
                return reply
            assert request.laid == (B,)
            world.link.intercept = None
            # Another task looks the keys up anew, and finds an addressing entry from before the split.
            for entry in filter(None, [cache.lookup(B), cache.lookup(C)]):
                cache.evict(entry)
            cache.update(before_split)
            raise KvError(AmbiguousResult("the reply was lost"))

        txn = world.begin()
        for key in (B, C, D):
            txn.put(key, b"1")
        world.link.intercept = intercept
        await txn.commit()
        assert world.link.intercept is None
        assert await world.read(B, C, D) == [b"1"] * 3

    run(test)


@pytest.mark.parametrize("loss", [KvError(AmbiguousResult("late")), CallFailed("an internal error")], ids=["late", "failed"])
def test_a_conflict_is_told_once_no_copy_can_commit_at_the_read_timestamp(loss: Exception) -> None:
    async def test(world: World) -> None:
        txn, lost = world.begin(), list[CommitRequest]()
        await txn.get([C])
        txn.put(B, b"1")
        await world.write(c=b"changed")

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, CommitRequest) and not lost:
                lost.append(request)
                raise loss
            return await serve(request)

        world.link.intercept = intercept
        with pytest.raises(TransactionRetryError, match="changed"):
            await txn.commit()
        # A leaseholder may choose this timestamp, at which there is nothing to refresh.
        with pytest.raises(KvError):
            await world.ranges.execute(replace(lost[0], ts=lost[0].read_ts))
        assert await world.read(B) == [None]

    run(test)


def test_an_unanswered_abort_is_not_unknown_if_nothing_was_staged() -> None:
    async def test(world: World) -> None:
        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, StageRequest):
                raise KvError(Conflict(A, request.ts))
            if isinstance(request, EndTxnRequest):
                await trio.sleep_forever()
            return await serve(request)

        txn = world.begin()
        txn.put(A, b"1")
        txn.put(D, b"1")
        world.link.intercept = intercept
        with pytest.raises(TransactionRetryError):
            await txn.commit()
        await world.gateway.cleaner.drain(1)
        assert world.left() == []

    run(test)


def test_a_parallel_commit_learns_its_outcome_after_an_outage_that_outlasts_its_stage() -> None:
    async def test(world: World) -> None:
        txn, first_tries = world.begin(), list[Pending[Reply]]()
        await txn.read_timestamp()
        txn.put(A, b"1")
        txn.put(D, b"1")
        back_at = trio.current_time() + BUDGET_S + CALL_TIMEOUT_S

        def try_start(_: Request) -> Pending[Reply]:
            first_tries.append(Pending())
            return first_tries[-1]

        async def time_out() -> None:
            await trio.sleep(CALL_TIMEOUT_S)
            del world.link.try_start
            for answer in first_tries:
                answer.reject(KvError(AmbiguousResult("the reply was lost")))

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            await trio.sleep_until(back_at)
            return await serve(request)

        world.link.try_start, world.link.intercept = try_start, intercept
        async with trio.open_nursery() as nursery:
            nursery.start_soon(time_out)
            with pytest.raises(RangeUnavailableError):
                await txn.commit()
        assert (len(first_tries), await world.read(A, D)) == (2, [None, None])

    run(test)


@pytest.mark.parametrize(("bumps", "try_s", "tries"), [(19, 0, 20), (20, 0, 20), (20, 0.95, 12)])
def test_a_range_commit_in_doubt_is_bumped_twenty_times_or_for_ten_seconds(bumps: int, try_s: float, tries: int) -> None:
    async def test(world: World) -> None:
        txn, copies = world.begin(), list[CommitRequest]()
        await txn.get([D])
        txn.put(A, b"1")

        async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
            if isinstance(request, CommitRequest):
                copies.append(request)
                if len(copies) == 1:
                    raise KvError(AmbiguousResult("late"))
                if len(copies) <= 1 + bumps:
                    await trio.sleep(try_s)
                    await world.read(A)
            return await serve(request)

        world.link.intercept, is_refused = intercept, tries <= bumps
        with pytest.raises(TransactionRetryError, match="bumped") if is_refused else nullcontext():
            await txn.commit()
        assert (len(copies), world.link.count()["RefuseRequest"]) == (1 + tries, is_refused)
        assert await world.read(A) == [None if is_refused else b"1"]

    run(test)
