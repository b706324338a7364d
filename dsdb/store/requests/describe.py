"""Answers DescribeRequest: the descriptor, size and load of a replica."""

import trio

from dsdb.env.disk import Offload
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.requests import DescribeReply, DescribeRequest, Reply
from dsdb.store.replica.replica import Replica


async def describe(disk: Offload, replica: Replica, request: DescribeRequest) -> Reply:
    """Describe a replica.  Raises KvError, StorageError."""
    context = replica.context
    # This request is no load.  Otherwise a program that watches `system.ranges` would keep idle ranges from merging.
    replica.requests -= 1
    # A caller that sees new voters may stop this node, so the voters must know by then that they can elect a leader without it.
    deadline = context.clock.now() + context.config.support_duration_s
    while not replica.is_destroyed and replica.raft.is_membership_unconfirmed():
        if context.clock.now() > deadline:
            raise KvError(Unavailable(f"the replicas of range {replica.range_id} have not confirmed their last change"))
        await trio.sleep(context.config.tick_interval_s)
    if request.needs_lease:
        replica.require_lease()
    reply = _reply(replica)
    if request.needs_sync:
        if not replica.is_written or context.disk_health.refuses_writes:
            raise KvError(Unavailable(f"store {context.store_id} has not written the state of range {replica.range_id} yet"))
        await disk.run(context.engine.sync)
    return reply


def _reply(replica: Replica) -> DescribeReply:
    context, desc = replica.context, replica.descriptor
    load = replica.load
    requests_per_s = None if not replica.is_leader else 0.0 if load is None else load.requests_per_s
    quarantined = tuple([member.store_id for member in desc.replicas if member.replica_id in replica.damaged_peers])
    blocks = sum(1 for _ in context.blocks.entries(desc.span)) if replica.has_blocks else 0
    return DescribeReply(desc, replica.leader_store, replica.machine.applied.size_bytes, requests_per_s, quarantined, blocks)
