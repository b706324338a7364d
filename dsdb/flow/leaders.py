"""Finds the leaders of very many ranges together, and wakes ranges without one, a few at a time.

    ranges without a known leaseholder ─▶ ask this node's store
                                       └▶ still unknown: by node, LEADERS(range ids) ─▶ leaseholders; that node wakes ranges without one
                                          repeat until all are known, or nothing new was found for DEADLINE_S

After a restart of all nodes no range has a leader.  A scan of everything would otherwise ask range after range, and time out.

Invariants:
- A round sends one message to a node, never one per range.
- The results are hints, like everything in the range cache.  The caller handles ranges that remain unknown.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

import msgspec
import trio

from dsdb.env import Clock
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.ranges import CachedRange
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.timeline import Purpose, spending

log = logging.getLogger("dsdb.flow")

FEW = 8
"""Up to this number the caller asks the ranges one by one, which also waits for their elections."""
DEADLINE_S = 10.0
ANSWER_S = 2.0
"""Time limit for a node's answer."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.02, 0.25
"""Bounds of the pause between two rounds.  It is PAUSE_EACH_S for each range, because each costs some microseconds."""
PAUSE_EACH_S = 0.000_1


class LeadersRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask a node for the leaders of ranges.  It wakes its replicas of ranges without one, so that they campaign."""

    range_ids: tuple[RangeId, ...]


class LeadersReply(msgspec.Struct, frozen=True, array_like=True):
    """The leaseholders, in the order of the request; 0 if the node knows none."""

    stores: tuple[StoreId, ...]


LEADERS: Method[LeadersRequest, LeadersReply] = Method(31, "leaders", MethodKind.CALL, LeadersRequest, LeadersReply)


class LeaderSource(Protocol):
    """The methods of this node's store that the lookup needs."""

    def live_leaseholder_hint(self, range_id: RangeId) -> StoreId | None:
        """Return the store that probably serves a range, if a replica here knows it and that store is live."""

    def wake(self, range_ids: Sequence[RangeId]) -> None:
        """Wake some of these replicas before others that wait to be woken."""


class LeaderLookup:
    """Finds the leaders of ranges, and answers such requests of other nodes.  One for each node."""

    def __init__(
        self, *, node_id: NodeId, store: LeaderSource, clock: Clock, ask: Callable[[NodeId, LeadersRequest], Awaitable[LeadersReply]]
    ) -> None:
        """ask: calls another node, with the time limit ANSWER_S; raises RpcError."""
        self._node_id = node_id
        self._store = store
        self._ask_node = ask
        self._clock = clock

    async def serve(self, request: LeadersRequest) -> LeadersReply:
        """Answer another node's request."""
        return LeadersReply(self._known_leaseholders(request.range_ids))

    async def find(self, entries: Sequence[CachedRange]) -> None:
        """Find the leaders of ranges without a known one, and store them in the entries."""
        waiting = [entry for entry in entries if not _is_known(entry)]
        turn = 0
        news_at = self._clock.now()
        while waiting := [entry for entry in waiting if not self._is_known_here(entry)]:
            if len(waiting) <= FEW or self._clock.now() - news_at > DEADLINE_S:
                return
            by_node: dict[NodeId, list[CachedRange]] = {}
            for entry in waiting:
                voters = entry.desc.voters
                by_node.setdefault(voters[(entry.desc.range_id + turn) % len(voters)].node_id, []).append(entry)
            async with trio.open_nursery() as nursery:
                for node_id, some in sorted(by_node.items()):
                    nursery.start_soon(self._ask, node_id, some)
            before = len(waiting)
            waiting = [entry for entry in waiting if not _is_known(entry)]
            if len(waiting) < before:
                news_at = self._clock.now()
            else:
                turn += 1  # ask the next voters, because the last ones may be unable to lead
            if waiting:
                with spending(Purpose.REMOTE):
                    await trio.sleep(min(max(len(waiting) * PAUSE_EACH_S, PAUSE_MIN_S), PAUSE_MAX_S))

    def _is_known_here(self, entry: CachedRange) -> bool:
        """Say whether the cache or this node's replica knows the leader of a range."""
        if not _is_known(entry):
            entry.leaseholder = self._store.live_leaseholder_hint(entry.desc.range_id)
        return _is_known(entry)

    async def _ask(self, node_id: NodeId, entries: Sequence[CachedRange]) -> None:
        range_ids = tuple([entry.desc.range_id for entry in entries])
        if node_id == self._node_id:
            stores = self._known_leaseholders(range_ids)
        else:
            try:
                reply = await self._ask_node(node_id, LeadersRequest(range_ids))
            except RpcError as error:
                log.info("node %d did not return the leaders of %d ranges: %s", node_id, len(range_ids), error)
                return
            stores = reply.stores
        for entry, store_id in zip(entries, stores):
            if store_id:
                entry.leaseholder = store_id

    def _known_leaseholders(self, range_ids: Sequence[RangeId]) -> tuple[StoreId, ...]:
        found = tuple([self._store.live_leaseholder_hint(range_id) or StoreId(0) for range_id in range_ids])
        self._store.wake([range_id for range_id, store_id in zip(range_ids, found) if not store_id])
        return found


def _is_known(entry: CachedRange) -> bool:
    return entry.leaseholder is not None and entry.desc.replica_on(entry.leaseholder) is not None
