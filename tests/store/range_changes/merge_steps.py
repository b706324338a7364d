"""The first steps of a merge of two ranges, request by request."""

import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.merge_requests import (
    FrozenContents,
    MergeAttempt,
    MergeStep,
    MergeStepReply,
    MergeStepRequest,
    ReadFrozenReply,
    ReadFrozenRequest,
)
from tests.store.store_cluster import Cluster

LEFT, RIGHT = RangeId(2), RangeId(50)
ALL = (1, 2, 3)


def attempt_of(cluster: Cluster) -> MergeAttempt:
    left, right = (cluster.store(1).descriptor(range_id) for range_id in (LEFT, RIGHT))
    assert left is not None
    assert right is not None
    return MergeAttempt(left.range_id, left.start_key, left.generation, right.range_id, right.start_key, right.generation)


async def step(cluster: Cluster, attempt: MergeAttempt, taken: MergeStep) -> MergeStepReply:
    range_id = attempt.right if taken in (MergeStep.FREEZE, MergeStep.UNFREEZE) else attempt.left
    with trio.fail_after(10):
        while True:
            for number in ALL:
                try:
                    reply = await cluster.store(number).serve(MergeStepRequest(range_id, taken, attempt))
                except KvError:
                    continue
                assert isinstance(reply, MergeStepReply)
                return reply
            await trio.sleep(0.02)


async def freeze(cluster: Cluster, attempt: MergeAttempt) -> FrozenContents:
    """Begin a merge, wait until all voters of the right range have frozen it, and return its contents."""
    assert (await step(cluster, attempt, MergeStep.BEGIN)).is_done
    frozen = await step(cluster, attempt, MergeStep.FREEZE)
    assert frozen.is_done
    replies = [await cluster.store(number).serve(ReadFrozenRequest(RIGHT, attempt, frozen.index, with_contents=True)) for number in ALL]
    assert isinstance(replies[0], ReadFrozenReply)
    assert replies[0].contents is not None
    return replies[0].contents
