"""The router's result for a commit that it sent more than once, when an earlier copy may have taken effect or may still arrive."""

import random
from typing import Any

import pytest
import trio

from dsdb.env import TcpNetwork
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import AmbiguousResult, Conflict, KeyExists, KvError, KvErrorDetail, NotLeaseholder, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, AttemptId, NodeId, RangeId, StoreId
from dsdb.kv.requests import CommitReply, CommitRequest, DescribeRequest, ReadRequest, Reply, Request, Write
from dsdb.raft.messages import ReplicaId
from dsdb.ranges import RangeCache, Router, SentCopies
from dsdb.ranges.router import CALL_TIMEOUT_S
from dsdb.rpc import Peers, ReplyLost
from dsdb.storage.keys import KEY_MAX, SYSTEM_END
from dsdb.storage.timestamp import Timestamp
from tests.sim.simulated_time import run_in_simulated_time

RANGE = RangeId(2)
KEY = b"\x10k"
COMMIT = CommitRequest(RANGE, AttemptId(b"a" * 16), Timestamp(5), None, (Write(KEY, b"v", True),))
HERE = ReplicaDescriptor(ReplicaId(1), NodeId(1), StoreId(1))
LOST = AmbiguousResult("the leaseholder was lost")


class MockedTime:
    """A `Clock` that reads trio's clock."""

    def now(self) -> float:
        return trio.current_time()

    def wall_ms(self) -> int:
        return 0


class ScriptedStore:
    """A mock store that returns its answers in turn, and then repeats the last one."""

    def __init__(self, *answers: Reply | KvErrorDetail) -> None:
        self._answers = list(answers)
        self.asked = 0

    def try_serve(self, request: Request) -> Reply | None:
        return None

    try_start = try_serve

    async def serve(self, request: Request) -> Reply:
        self.asked += 1
        await trio.lowlevel.checkpoint()
        answer = self._answers.pop(0) if len(self._answers) > 1 else self._answers[0]
        if isinstance(answer, KvErrorDetail):
            raise KvError(answer)
        return answer


def router_to(store: ScriptedStore) -> Router:
    clock = MockedTime()
    router = Router(node_id=HERE.node_id, local=store, peers=Peers(TcpNetwork(), clock, address_of=lambda _: None), clock=clock)
    router.cache.update(RangeDescriptor(SYSTEM_RANGE, b"", SYSTEM_END, 1, (HERE,), ReplicaId(2)), StoreId(1))
    router.cache.update(RangeDescriptor(RANGE, SYSTEM_END, KEY_MAX, 1, (HERE,), ReplicaId(2)), StoreId(1))
    return router


async def send(store: ScriptedStore, request: Request = COMMIT) -> Reply:
    return await router_to(store).send(KEY, lambda _: request)


def answer_to(*answers: Reply | KvErrorDetail, request: Request = COMMIT) -> Reply | KvErrorDetail:
    """Return the router's result, and check that it comes before the deadline."""

    async def main() -> Reply | KvErrorDetail:
        with trio.fail_after(10.5):
            try:
                return await send(ScriptedStore(*answers), request)
            except KvError as error:
                return error.detail

    return run_in_simulated_time(main)


def test_a_commit_is_resent_until_its_result_is_known() -> None:
    assert answer_to(LOST, Unavailable("wait"), CommitReply(Timestamp(9))) == CommitReply(Timestamp(9))


@pytest.mark.parametrize("later", [KeyExists(KEY), Conflict(KEY, Timestamp(7)), Unavailable("no quorum"), NotLeaseholder(RANGE)], ids=repr)
def test_the_error_of_a_resent_commit_leaves_it_in_doubt(later: KvErrorDetail) -> None:
    async def main() -> None:
        for answers in ([later], [LOST, later]):
            copies = SentCopies()
            with pytest.raises(KvError):
                await router_to(ScriptedStore(*answers)).send(KEY, lambda _: COMMIT, copies=copies)
            assert copies.in_doubt == (LOST in answers)

    run_in_simulated_time(main)


def test_the_replica_that_answers_is_remembered_as_the_leaseholder() -> None:
    async def main() -> None:
        router = router_to(ScriptedStore(CommitReply(Timestamp(9))))
        router.cache.by_id(RANGE).leaseholder = None
        await router.send(KEY, lambda _: COMMIT)
        assert router.cache.by_id(RANGE).leaseholder == HERE.store_id

    run_in_simulated_time(main)


def test_the_error_of_a_commit_sent_once_is_final() -> None:
    assert answer_to(KeyExists(KEY)) == KeyExists(KEY)
    assert isinstance(answer_to(Unavailable("no quorum")), Unavailable)


def test_a_read_is_never_ambiguous() -> None:
    read = ReadRequest(RANGE, (KEY,), Timestamp(5), None)
    assert isinstance(answer_to(Unavailable("no quorum"), request=read), Unavailable)


def test_a_request_built_for_a_range_that_lost_its_key_in_a_split_fails_at_once() -> None:
    left = RangeDescriptor(RANGE, SYSTEM_END, b"\x10a", 2, (HERE,), ReplicaId(2))
    right = RangeDescriptor(RangeId(3), b"\x10a", KEY_MAX, 2, (HERE,), ReplicaId(2))
    store = ScriptedStore(NotLeaseholder(RANGE, None, left))

    async def main() -> None:
        router = router_to(store)

        serve = store.serve

        async def serve_during_the_split(request: Request) -> Reply:
            router.cache.update(right, StoreId(1))  # another request learns of the split meanwhile
            return await serve(request)

        store.serve = serve_during_the_split
        with pytest.raises(KvError) as caught:
            await router.send(KEY, lambda _: COMMIT)
        assert caught.value.detail == RangeKeyMismatch((right,))

    run_in_simulated_time(main)
    assert store.asked == 1


class BusyNode(Peers):
    """Peers that need longer for each answer than the router waits at first."""

    async def call(self, node_id: NodeId, method: Any, request: Any, *, timeout_s: float = CALL_TIMEOUT_S) -> Any:
        with trio.move_on_after(timeout_s):
            await trio.sleep(CALL_TIMEOUT_S + 1)
            return CommitReply(Timestamp(9))
        raise ReplyLost("no answer in time")


def test_a_second_try_may_take_longer_than_the_first() -> None:
    async def main() -> Reply:
        clock = MockedTime()
        busy = BusyNode(TcpNetwork(), clock, address_of=lambda _: None)
        router = Router(node_id=NodeId(7), local=ScriptedStore(LOST), peers=busy, clock=clock)
        router.cache.update(RangeDescriptor(RANGE, SYSTEM_END, KEY_MAX, 1, (HERE,), ReplicaId(2)), StoreId(1))
        return await router.send(KEY, lambda _: COMMIT)

    assert run_in_simulated_time(main) == CommitReply(Timestamp(9))


class StuckStore(ScriptedStore):
    """A store that never answers."""

    async def serve(self, request: Request) -> Reply:
        await trio.sleep_forever()
        raise AssertionError


@pytest.mark.parametrize("request_", [COMMIT, ReadRequest(RANGE, (KEY,), Timestamp(5))], ids=["commit", "read"])
def test_the_router_waits_for_a_silent_store_until_the_deadline(request_: Request) -> None:
    async def main() -> None:
        copies = SentCopies()
        with trio.fail_after(10.5), pytest.raises(KvError) as caught:
            await router_to(StuckStore()).send(KEY, lambda _: request_, copies=copies)
        assert (type(caught.value.detail), copies.in_doubt) == (Unavailable, request_ is COMMIT)

    run_in_simulated_time(main)


@pytest.mark.parametrize("deadline_s", [1.0, 1.2, 1.4])
def test_the_error_is_a_replicas_answer_unless_nodes_are_known_to_be_down(deadline_s: float) -> None:
    """These peers never try to connect, so nothing is known of nodes 2 and 3."""

    async def main() -> None:
        router = router_to(ScriptedStore(NotLeaseholder(SYSTEM_RANGE)))
        others = [ReplicaDescriptor(ReplicaId(at), NodeId(at), StoreId(at)) for at in (2, 3)]
        router.cache.update(RangeDescriptor(SYSTEM_RANGE, b"", SYSTEM_END, 2, (HERE, *others), ReplicaId(4)), StoreId(1))
        with pytest.raises(KvError, match=r"last error: range 1 has no leader now$"):
            await router.send(b"", lambda _: ReadRequest(SYSTEM_RANGE, (b"",), Timestamp(5)), deadline_s=deadline_s)

    run_in_simulated_time(main)


@pytest.mark.parametrize("order", [1, -1])
def test_both_sides_of_a_split_keep_the_leaseholder(order: int) -> None:
    cache = RangeCache()
    cache.update(RangeDescriptor(RANGE, SYSTEM_END, KEY_MAX, 1, (HERE,), ReplicaId(2)), HERE.store_id)
    left = RangeDescriptor(RANGE, SYSTEM_END, KEY, 2, (HERE,), ReplicaId(2))
    right = RangeDescriptor(RangeId(3), KEY, KEY_MAX, 2, (HERE,), ReplicaId(2))
    assert [cache.update(desc).leaseholder for desc in (left, right)[::order]] == [HERE.store_id] * 2


def test_late_descriptors_of_split_ranges_never_send_a_key_back_to_an_earlier_range() -> None:
    """The refusal of a commit in one range names no key, so an earlier range would answer it without knowing the outcome."""
    keys = [KEY + bytes([number]) for number in range(6)]
    for chance in map(random.Random, range(300)):
        history = [RangeDescriptor(RANGE, SYSTEM_END, KEY_MAX, 1, (HERE,), ReplicaId(2))]
        for new_id, key in enumerate(chance.sample(keys, len(keys)), RANGE + 1):
            whole = next(desc for desc in reversed(history) if desc.start_key <= key < desc.end_key)
            sides = (whole.range_id, whole.start_key, key), (new_id, key, whole.end_key)
            history += [RangeDescriptor(*side, whole.generation + 1, (HERE,), ReplicaId(2)) for side in sides]
        cache, newest = RangeCache(), dict.fromkeys(keys, 0)
        for desc in chance.choices(history, k=20):
            cache.update(desc)
            for key in keys:
                if entry := cache.lookup(key):
                    assert entry.desc.generation >= newest[key]
                    newest[key] = entry.desc.generation


def test_many_requests_without_a_leaseholder_share_a_limit_of_tries() -> None:
    async def count_tries(requests: int) -> int:
        router = router_to(store := ScriptedStore(NotLeaseholder(SYSTEM_RANGE, None, None)))
        async with trio.open_nursery() as nursery:
            for _ in range(requests):
                nursery.start_soon(router.send, b"", lambda _: DescribeRequest(SYSTEM_RANGE))
            await trio.sleep(0.5)
            before = store.asked
            await trio.sleep(0.5)
            nursery.cancel_scope.cancel()
        return store.asked - before

    assert run_in_simulated_time(lambda: count_tries(1)) >= 30
    assert run_in_simulated_time(lambda: count_tries(100)) <= 600
