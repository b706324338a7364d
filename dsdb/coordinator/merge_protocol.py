"""Merges two neighbouring ranges, and ends attempts whose node has died.

    BEGIN at the left range ─▶ FREEZE the right one ─▶ each of its voters has the freeze ─▶ contents ─▶ merge at the left range
                                      └── any error: give up, unfreeze, forget ──┘                        │
                                                         forget ◀─ all replicas of the merged range have it ┘

`dsdb.kv.merge_requests` says why each step is safe, `dsdb.store.range_changes.merge` what it does.

Invariants:
- A range is frozen for as long as a few messages take.  If the node that merges it dies, another one ends the attempt after PATIENCE_S.
- A right range is unfrozen only after the left one has given the attempt up.
- If neither range can tell what became of an attempt, the right one stays frozen.
"""

import logging
from collections.abc import Callable, Sequence

import trio

from dsdb.env.beats import sleep_to_beat
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import InvalidRequest, KvError, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import RangeId
from dsdb.kv.merge_requests import (
    FrozenContents,
    MergeAttempt,
    MergeReply,
    MergeRequest,
    MergeStep,
    MergeStepReply,
    MergeStepRequest,
    ReadFrozenReply,
    ReadFrozenRequest,
)
from dsdb.ranges import Router

log = logging.getLogger("dsdb.coordinator")

STEP_S = 2.0
"""Time limit for each step.  While the right range is frozen, requests to it wait."""
PATIENCE_S = 2.0
"""An attempt that a range still remembers after this long is given up.  The node that began it has probably died."""
LOOK_S = 0.5
"""Time between two searches for such attempts."""
TRIES = 3
"""Tries of a step while the addressing entries may be old."""


class RangeMerges:
    """Merges ranges for this node, and ends the attempts that ranges with a replica here remember.  One for each node."""

    def __init__(
        self,
        *,
        router: Router,
        unfinished: Callable[[], Sequence[tuple[RangeId, MergeAttempt]]],
        compare_descriptor: Callable[[RangeDescriptor], None],
    ) -> None:
        """unfinished: lists the attempts that replicas here remember.  compare_descriptor: removes replicas here whose range was merged."""
        self._router = router
        self._unfinished = unfinished
        self._compare_descriptor = compare_descriptor
        self._seen_at: dict[tuple[RangeId, MergeAttempt], float] = {}
        """Attempts that replicas here remember, and since when this node knows that."""

    async def merge(self, left: RangeDescriptor, right: RangeDescriptor) -> RangeDescriptor:
        """Merge a range into its left neighbour, and return the merged one.  Raises KvError if the ranges stay as they are."""
        attempt = MergeAttempt(left.range_id, left.start_key, left.generation, right.range_id, right.start_key, right.generation)
        try:
            await self._take(MergeStep.BEGIN, attempt)
            frozen = await self._take(MergeStep.FREEZE, attempt)
            contents = await self._read(frozen, attempt)
            request = MergeRequest(left.range_id, attempt, contents)
            reply = await self._router.send(left.start_key, lambda _: request, deadline_s=STEP_S)
        except KvError:
            await self._end_here(left.range_id, attempt)
            raise
        assert isinstance(reply, MergeReply), reply
        self._router.cache.update(reply.descriptor)
        await self._end_here(left.range_id, attempt)
        return reply.descriptor

    async def _take(self, step: MergeStep, attempt: MergeAttempt) -> MergeStepReply:
        """Take a step that the attempt cannot do without.  Raises KvError."""
        reply = await self._step(step, attempt)
        if reply is None or not reply.is_done:
            raise KvError(InvalidRequest(f"range {attempt.left} or {attempt.right} has changed"))
        return reply

    async def _step(self, step: MergeStep, attempt: MergeAttempt) -> MergeStepReply | None:
        """Send a step to its range.  Return None if that range no longer exists.  Raises KvError."""
        range_id, key, generation = attempt.left, attempt.left_key, attempt.left_generation
        if step in (MergeStep.FREEZE, MergeStep.UNFREEZE):
            range_id, key, generation = attempt.right, attempt.right_key, attempt.right_generation
        request = MergeStepRequest(range_id, step, attempt)
        for _ in range(TRIES):
            try:
                reply = await self._router.send(key, lambda _: request, deadline_s=STEP_S)
            except KvError as error:
                if not isinstance(error.detail, RangeKeyMismatch):
                    raise
                now = await self._look_up_anew(key)
                if now.range_id != range_id and now.generation > generation:
                    return None
            else:
                assert isinstance(reply, MergeStepReply), reply
                return reply
        raise KvError(Unavailable(f"range {range_id} is not known to hold its first key yet"))

    async def _look_up_anew(self, key: bytes) -> RangeDescriptor:
        """Return the range of a key as its addressing entry has it now, or a newer one.  Raises KvError."""
        entry = self._router.cache.lookup(key)
        if entry is not None:
            self._router.cache.evict(entry)
        return (await self._router.lookup(key)).desc

    async def _read(self, frozen: MergeStepReply, attempt: MergeAttempt) -> FrozenContents:
        """Wait until every voter of the right range has the freeze, and return the contents.  Raises KvError."""
        found = await self._wait_applied(attempt.right, frozen, attempt, frozen.descriptor.voters)
        if not found:
            raise KvError(InvalidRequest(f"range {attempt.right} has another leaseholder"))
        return found[0]

    async def _wait_applied(
        self, range_id: RangeId, step: MergeStepReply, attempt: MergeAttempt, replicas: Sequence[ReplicaDescriptor]
    ) -> list[FrozenContents]:
        """Wait until replicas have applied a step.  Return the contents if the range is frozen.  Raises KvError."""
        found: list[FrozenContents] = []
        errors: list[KvError] = []
        async with trio.open_nursery() as nursery:

            async def ask(replica: ReplicaDescriptor) -> None:
                request = ReadFrozenRequest(range_id, attempt, step.index, with_contents=replica.store_id == step.store)
                try:
                    reply = await self._router.ask(replica, request, timeout_s=STEP_S)
                except KvError as error:
                    errors.append(error)
                    nursery.cancel_scope.cancel()
                    return
                assert isinstance(reply, ReadFrozenReply), reply
                if reply.contents is not None:
                    found.append(reply.contents)

            for replica in replicas:
                nursery.start_soon(ask, replica)
        if errors:
            raise errors[0]
        return found

    # ---- Ending attempts ----

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """End attempts that nobody pursues, until cancelled."""
        task_status.started()
        while True:
            await sleep_to_beat(LOOK_S)
            now = self._router.clock.now()
            self._seen_at = {found: self._seen_at.get(found, now) for found in self._unfinished()}
            for (range_id, attempt), since in list(self._seen_at.items()):
                if now - since >= PATIENCE_S:
                    await self._end_here(range_id, attempt)

    async def _end_here(self, range_id: RangeId, attempt: MergeAttempt) -> None:
        """End an attempt that a replica here remembers: give it up, or do what is left to do after the merge."""
        try:
            reply = await self._step(MergeStep.GIVE_UP, attempt)
            if reply is not None and reply.is_done:
                await self._step(MergeStep.UNFREEZE, attempt)
                await self._step(MergeStep.FORGET, attempt)
            elif range_id == attempt.right:
                self._compare_descriptor(await self._look_up_anew(attempt.right_key))
            elif reply is not None:
                await self._wait_applied(range_id, reply, attempt, reply.descriptor.replicas)
                await self._step(MergeStep.FORGET, attempt)
        except KvError as error:
            log.info("range %d: the merge of range %d is not ended yet: %s", attempt.left, attempt.right, error)
