"""A store refuses malformed and untimely requests with their reason, and goes on serving."""

from collections.abc import Iterator
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from dsdb.kv.change_requests import ChangesRequest
from dsdb.kv.descriptor import ReplicaDescriptor
from dsdb.kv.errors import BelowThreshold, InvalidRequest, KvError, NotLeaseholder, Unavailable
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import (
    RECORD_SPANS_MAX,
    BeginTxnRequest,
    LayBlockRequest,
    LayChangesRequest,
    PrewriteRequest,
    QueryIntentsRequest,
    StageRequest,
)
from dsdb.kv.lock_requests import LockedReadRequest, LockMode
from dsdb.kv.merge_requests import MergeAttempt, MergeStep, MergeStepRequest, ReadFrozenRequest
from dsdb.kv.requests import (
    ChangeReplicasRequest,
    CollectGarbageRequest,
    CommitRequest,
    NodeCommitRequest,
    ReadRequest,
    RefreshRequest,
    Request,
    ScanRequest,
    SplitRequest,
    Write,
)
from dsdb.raft.messages import MembershipChange
from dsdb.storage.columnar.format.directory_entry import decode_entry
from dsdb.storage.keys import Span, point_span
from dsdb.storage.versions import View
from dsdb.store import Store, StoreConfig
from dsdb.store.evaluation import block_changes, evaluate
from dsdb.store.range_changes import merge, replica_changes
from dsdb.store.state.commands import ChangeReplicasCommand
from tests.store.transactions.block_requests import KEYS, block_of
from tests.store.txn_desk import BORDER, LEFT, RIGHT, A, B, TxnDesk, X, on_two_ranges

SECOND = ReplicaDescriptor(0, 2, 2)


async def refusal(store: Store, request: Request) -> Any:
    with pytest.raises(KvError) as caught:
        await store.serve(request)
    return caught.value.detail


def merge_attempt(store: Store) -> MergeAttempt:
    left, right = store.descriptor(LEFT), store.descriptor(RIGHT)
    return MergeAttempt(LEFT, left.start_key, left.generation, RIGHT, BORDER, right.generation)


def invalid_requests(desk: TxnDesk, store: Store) -> Iterator[tuple[Request, str]]:
    meta, ts, desc = desk.meta(), desk.now(), store.descriptor(LEFT)
    spans = tuple(point_span(A + b"%04d" % number) for number in range(RECORD_SPANS_MAX + 1))
    block = LayBlockRequest(LEFT, meta, ts, 1, KEYS[0], KEYS[-1], *block_of(KEYS))
    locking = LockedReadRequest(LEFT, (B,), ts, meta.attempt, ts)
    change = ChangeReplicasRequest(LEFT, desc.generation)
    yield ScanRequest(LEFT, Span(A, B), ts, 0, 100), "a scan of 0 rows"
    yield ChangesRequest(LEFT, Span(A, B), ts, ts), "changes after"
    yield BeginTxnRequest(LEFT, meta, spans), "a record names"
    yield StageRequest(LEFT, meta, ts, (A,), spans=spans), "a record names"
    yield PrewriteRequest(LEFT, meta, ts, (A, B), (b"1",)), "a prewrite needs keys"
    yield QueryIntentsRequest(LEFT, meta.attempt, (), ts), "needs keys"
    yield CommitRequest(LEFT, meta.attempt, ts, None, (Write(A, b"1"),), has_other_reads=True), "with reads in other ranges"
    yield NodeCommitRequest(LEFT, meta, ts, (), False, None), "writes its anchor"
    yield replace(block, first_key=A), "cannot be laid"
    yield LayChangesRequest(LEFT, block, b"\x00", 0, False), "an action for each"
    yield replace(locking, write_modes=(LockMode.UPDATE,) * 2), "one mode for each key"
    yield replace(locking, further=(A,)), "further locks need"
    yield SplitRequest(LEFT, B, RIGHT), "is there already"
    yield change, "the change is empty"
    yield replace(change, add=desc.replicas), "has a replica on store 1 already"
    yield replace(change, remove=(2,)), "has no replica on store 2"
    yield replace(change, remove=(1,)), "would have no replica"
    yield MergeStepRequest(LEFT, MergeStep.FREEZE, merge_attempt(store)), "has no part in this merge"
    yield ReadFrozenRequest(RIGHT, merge_attempt(store), 0), "is not frozen"


def test_malformed_requests_are_refused() -> None:
    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        for request, reason in invalid_requests(desk, store):
            detail = await refusal(store, request)
            assert isinstance(detail, InvalidRequest), (request, detail)
            assert reason in detail.reason
        assert (await store.serve(ReadRequest(LEFT, (), desk.now()))).values == ()
        await desk.write(A, b"1")
        assert await desk.read(A) == b"1"

    on_two_ranges(body)


def test_a_block_of_changes_without_keys_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    stored, _ = block_of(KEYS)
    # The first check has passed, as it does for an entry that names no chunk of keys.
    monkeypatch.setattr(block_changes.block_intents, "check_request", lambda _: decode_entry(KEYS[-1], stored))
    with pytest.raises(KvError, match="has no keys"):
        block_changes.check_changes(
            LayChangesRequest(LEFT, LayBlockRequest(LEFT, None, 1, 1, KEYS[0], KEYS[-1], stored, ()), b"", 0, False)
        )


def test_locks_and_refreshes_below_the_threshold_are_refused() -> None:
    async def body(desk: TxnDesk) -> None:
        store, meta = await desk.store(), desk.meta()
        await desk.write(A, b"1")
        await store.serve(CollectGarbageRequest(LEFT, threshold := desk.now()))
        for request in (
            LockedReadRequest(LEFT, (B,), meta.first_ts, meta.attempt, meta.first_ts),
            RefreshRequest(LEFT, meta.attempt, (point_span(B),), meta.first_ts, desk.now()),
        ):
            assert await refusal(store, request) == BelowThreshold(threshold)

    on_two_ranges(body)


def test_a_read_without_the_lease_leaves_intents_to_the_leaseholder() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.prewrite(desk.meta(), desk.now(), {A: b"1"})
        await trio.sleep(1)
        follower = desk.cluster.store(2)._replicas[LEFT]
        with pytest.raises(KvError) as caught:
            evaluate._read_past(follower, ReadRequest(LEFT, (A,), ts := desk.now(), any_replica=True), ts)
        assert caught.value.detail == NotLeaseholder(LEFT, 1, follower.descriptor)

    on_two_ranges(body, stores=2)


def test_changes_of_replicas_and_merges_that_cannot_be_made_now_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def unreadable() -> list[int]:
        raise KvError(NotLeaseholder(RangeId(1)))

    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        before, replica = store.descriptor(LEFT), store._replicas[LEFT]
        request = ChangeReplicasRequest(LEFT, before.generation, add=(SECOND,))
        store.changes.read_leaving_nodes = unreadable
        assert "the states of the nodes cannot be read" in (await refusal(store, request)).reason
        monkeypatch.setattr(replica_changes, "CHANGES_MAX", 0)
        assert isinstance(await refusal(store, request), Unavailable)
        with pytest.raises(KvError, match="the change of replicas does not fit"):
            replica.propose_change(MembershipChange(remove=(9,)), ChangeReplicasCommand(before.generation, before))
        await desk.write(X, b"1")
        monkeypatch.setattr(merge, "CONTENTS_BYTES_MAX", 1)
        assert "too large to be merged" in (await refusal(store, MergeStepRequest(RIGHT, MergeStep.FREEZE, merge_attempt(store)))).reason
        assert store.descriptor(LEFT) == before

    on_two_ranges(body)


def test_only_a_chosen_sound_replica_without_a_leader_becomes_the_only_member() -> None:
    async def body(desk: TxnDesk) -> None:
        def refuse(range_id: RangeId, reason: str) -> None:
            with pytest.raises(KvError, match=reason):
                store.recovering.become_only_member(range_id, 0, 0, desk.now())

        store = desk.cluster.store(2)
        assert store.recovering.read_stale(RangeId(9), Span(A, B), View(desk.now())) == []
        refuse(RangeId(9), "has no replica on this node")
        refuse(LEFT, "it has a quorum")
        desk.cluster.kill(1)
        await trio.sleep(3)
        refuse(LEFT, "has changed since its replicas were listed")
        store._repairing.quarantine(store._replicas[LEFT], "a chunk is missing")
        refuse(LEFT, "cannot be used: .*a chunk is missing")
        assert len(store.descriptor(LEFT).voters) == 2

    on_two_ranges(body, stores=2)


@pytest.mark.parametrize(
    ("config", "keys"), [(StoreConfig(latch_waiters_max=1), (A, A, A)), (StoreConfig(proposals_max=2), (A, B, KEYS[-1]))]
)
def test_a_full_queue_refuses_further_commits(config: StoreConfig, keys: tuple[bytes, ...]) -> None:
    async def body(desk: TxnDesk) -> None:
        store, disk = await desk.store(), desk.cluster.disks[1]
        await desk.write(A, b"0")
        *queued, last = [CommitRequest(LEFT, desk.cluster.new_attempt(), desk.now(), None, (Write(key, b"1"),)) for key in keys]
        disk.hold()
        async with trio.open_nursery() as nursery:
            for request in queued:
                nursery.start_soon(store.serve, request)
                await trio.sleep(0.01)
            assert "too many" in (await refusal(store, last)).reason
            disk.let_go()
        await store.serve(last)
        assert await desk.read(keys[-1]) == b"1"

    on_two_ranges(body, config=config)


@pytest.mark.parametrize("values", [{"support_interval_s": 10.0}, {"clock_drift_max": 0.5}, {"proposals_max": 0}])
def test_settings_that_cannot_work_are_refused(values: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=r"must"):
        StoreConfig(**values)
