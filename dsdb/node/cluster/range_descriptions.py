"""Describes very many ranges together: one message to each node for a thousand ranges, instead of one for each range.

Invariants:
- Other nodes describe only ranges that they lead.  If nobody leads a range, as after a restart of all nodes, the replica here describes it.
- The caller asks the ranges that are still missing one by one.
"""

from collections.abc import Awaitable, Callable

import msgspec
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, RangeId
from dsdb.kv.requests import DescribeReply, DescribeRequest
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.scheduler import turn
from dsdb.storage.keys import Span
from dsdb.store import Store

FEW = 8
"""Up to this number the caller asks the ranges one by one."""
PAGE_RANGES = 1_000
"""Ranges in one answer, about 100 KiB."""
ANSWER_S = 2.0
"""Time limit for a node's answer."""
PAUSE_RANGES = 100
"""Ranges after which other tasks may run, some milliseconds."""


class LedRangesRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask a node for the ranges that it leads and that overlap a span, in the order of their keys."""

    span: Span


class LedRangesReply(msgspec.Struct, frozen=True, array_like=True):
    """The first ranges.  next_key: where the next page begins; empty after the last."""

    ranges: tuple[DescribeReply, ...]
    next_key: bytes = b""


LED_RANGES: Method[LedRangesRequest, LedRangesReply] = Method(64, "led ranges", MethodKind.CALL, LedRangesRequest, LedRangesReply)


class RangeDescriptions:
    """Describes the ranges led here to other nodes, and collects those of all nodes."""

    def __init__(self, *, node_id: NodeId, store: Store, directory: Directory, peers: Peers, is_live: Callable[[NodeEntry], bool]) -> None:
        self._node_id = node_id
        self._store = store
        self._directory = directory
        self._peers = peers
        self._is_live = is_live

    async def serve(self, request: LedRangesRequest) -> LedRangesReply:
        """Describe a page of the ranges that are led here."""
        return await self._describe(request, self._store.holds_lease)

    async def _describe(self, request: LedRangesRequest, is_wanted: Callable[[RangeId], bool]) -> LedRangesReply:
        """Describe a page of the ranges with a replica here that are wanted."""
        found: list[DescribeReply] = []
        for number, desc in enumerate(self._store.descriptors_from(request.span.start), start=1):
            if desc.start_key >= request.span.end:
                break
            if not is_wanted(desc.range_id):
                continue
            if len(found) == PAGE_RANGES:
                return LedRangesReply(tuple(found), desc.start_key)
            try:
                reply = await self._store.serve(DescribeRequest(desc.range_id))
            except KvError:
                continue  # the range has just left
            assert isinstance(reply, DescribeReply)
            found.append(reply)
            if number % PAUSE_RANGES == 0:
                await turn()
        return LedRangesReply(tuple(found))

    async def collect(self, span: Span) -> dict[bytes, DescribeReply]:
        """Return the ranges of a span by their start keys, as far as live nodes answer in time."""
        found: dict[bytes, DescribeReply] = {}

        async def read(describe: Callable[[LedRangesRequest], Awaitable[LedRangesReply]]) -> None:
            request = LedRangesRequest(span)
            while True:
                page = await describe(request)
                for reply in page.ranges:
                    known = found.get(reply.descriptor.start_key)
                    if known is None or _rank(known) < _rank(reply):
                        found[reply.descriptor.start_key] = reply
                if not page.next_key:
                    return
                request = LedRangesRequest(Span(page.next_key, span.end))

        async def ask(node_id: NodeId) -> None:
            try:
                await read(lambda request: self._peers.call(node_id, LED_RANGES, request, timeout_s=ANSWER_S))
            except RpcError:
                pass  # it is down, or of an earlier version

        async with trio.open_nursery() as nursery:
            for entry in self._directory.entries():
                if entry.node_id != self._node_id and self._is_live(entry):
                    nursery.start_soon(ask, entry.node_id)
            await read(self.serve)
        led = {reply.descriptor.range_id for reply in found.values()}
        await read(lambda request: self._describe(request, lambda range_id: range_id not in led))
        return found


def _rank(reply: DescribeReply) -> tuple[int, bool]:
    """Prefer the newest descriptor, and then the leaseholder's answer, which has the load."""
    return reply.descriptor.generation, reply.requests_per_s is not None
