"""Commits that follow each other closely are cleaned up together, unless another transaction needs their rows."""

import pytest
import trio

from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import EndTxnRequest
from dsdb.txn.cleanup import after_commit
from dsdb.txn.cleanup.after_commit import CREDIT_MAX, WINDOW_S, CleanupBatches
from tests.txn.directed import A, D, World, run
from tests.txn.gateways import MESSAGE_S


@pytest.fixture(autouse=True)
def only_the_gateway_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """The store would otherwise wait for another command to carry each step of a clean-up."""
    monkeypatch.setattr(after_commit, "CLEANUP_WAIT_S", 0.0)


async def commit(world: World, count: int) -> None:
    """Commit transactions that write one key in each of two ranges."""
    for number in range(count):
        txn = world.begin()
        txn.put(A + b"%d" % number, b"a")
        txn.put(D + b"%d" % number, b"d")
        await txn.commit()


def intents(world: World) -> int:
    return len(world.ranges.intents())


def test_a_lone_commit_is_cleaned_up_at_once() -> None:
    async def test(world: World) -> None:
        await commit(world, 1)
        await trio.sleep(3 * MESSAGE_S)
        assert intents(world) == 0

    run(test)


def test_commits_of_one_window_share_the_request_that_resolves_them() -> None:
    async def test(world: World) -> None:
        await commit(world, 6)
        assert intents(world) == 10, "all but those of the first"
        await trio.sleep(WINDOW_S + 10 * MESSAGE_S)
        assert intents(world) == 0
        assert world.link.count()["ResolveRequest"] == 2
        assert await world.read(A + b"5", D + b"1") == [b"a", b"d"]
        await world.gateway.cleaner.drain(2)
        assert world.left() == []

    run(test)


def test_a_stopping_node_waits_for_no_batch_to_fill() -> None:
    async def test(world: World) -> None:
        await commit(world, 3)
        await world.gateway.cleaner.drain(WINDOW_S / 2)
        assert world.left() == []

    run(test)


def test_a_transaction_that_meets_an_intent_starts_the_batch() -> None:
    async def test(world: World) -> None:
        world.ranges.use_resolver(world.gateway.resolver)
        await commit(world, 3)
        assert await world.read(D + b"2") == [b"d"]
        await trio.sleep(5 * MESSAGE_S)
        assert world.gateway.counters.finishes_hurried == 1
        assert intents(world) == 0

    run(test)


def test_a_record_that_cannot_be_ended_keeps_its_intents_and_spares_the_others() -> None:
    async def test(world: World) -> None:
        async def refuse_one(request, serve):
            if isinstance(request, EndTxnRequest) and request.meta.anchor == A + b"2":
                raise KvError(InvalidRequest("planted"))
            return await serve(request)

        world.link.intercept = refuse_one
        await commit(world, 4)
        await world.gateway.cleaner.drain(2)
        assert sorted(world.ranges.intents()) == [A + b"2", D + b"2"]
        assert len(world.left()) == 3, "and its record"
        assert world.gateway.counters.finishes_failed == 1

    run(test)


def attempt(number: int) -> AttemptId:
    return AttemptId(b"%016d" % number)


def test_a_request_to_hurry_may_arrive_before_the_commit_has_ended() -> None:
    batches = CleanupBatches()
    assert not batches.offer(attempt(1), "first", 0.0)
    assert not batches.hurry(attempt(2))
    assert not batches.offer(attempt(2), "wanted", 0.001)
    assert batches.offer(attempt(3), "other", 0.002)
    assert batches.take() == ["other"]


def test_nothing_waits_while_most_commits_are_asked_for() -> None:
    batches = CleanupBatches()
    waited = []
    for number in range(6 * CREDIT_MAX):
        waited.append(batches.offer(attempt(number), number, number / 1000))
        if number < 2 * CREDIT_MAX:
            batches.hurry(attempt(number))
    assert waited[1]
    assert not any(waited[CREDIT_MAX : 2 * CREDIT_MAX])
    assert waited[-1]
