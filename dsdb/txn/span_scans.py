"""Scans spans of a transaction at one timestamp, in rounds of one request for each range.

    round: the next piece of each unfinished scan ─▶ grouped by range ─▶ all requests at once ─▶ rows, under the buffered writes
      ▲                                                                                             │
      └──── a scan goes on in another range, a reply was cut, a range was split, or own deletions have hidden rows ◀──┘

The first request brings the timestamp if it goes to the oracle's node.

Invariants:
- A scan sees the writes that were buffered when it began, and no later ones.
- The span that a scan has covered includes the places without rows (rule 3).
- A range may answer only the first scans of a request.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TypeAlias

from dsdb.env.pending import Pending
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import Reply, ScanReply, ScanRequest
from dsdb.ranges import CachedRange
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.buffer import Overlay
from dsdb.txn.isolation.rows_ahead import ExpectedLookups, RowsAhead
from dsdb.txn.sender import CUTS_MAX, Sender

SCAN_BYTES_MAX = 4 * 1024 * 1024
"""Bytes of values in one reply."""
SCAN_ROWS_MAX = 10_000
"""Rows in one reply."""

ScanAsked: TypeAlias = tuple[Span, int | None, bool] | tuple[Span, int | None, bool, bool]
"""The arguments of a `Cursor` after its overlay."""


class Cursor:
    """The progress of one scan."""

    __slots__ = ("_reached", "limit", "only_keys", "overlay", "piece", "reverse", "rows", "span")

    def __init__(self, overlay: Overlay, span: Span, limit: int | None, reverse: bool, only_keys: bool = False) -> None:
        self.span, self.limit, self.reverse, self.overlay, self.only_keys = span, limit, reverse, overlay, only_keys
        self.rows: list[tuple[bytes, bytes]] = []
        self._reached: bytes | None = None
        """The bound up to which the span is read."""
        self.piece = span
        """The part of `rest` that the current round asks for."""

    def take(self, reply: ScanReply) -> bool:
        """Add the rows of the reply for `piece`.  Return whether the scan must go on."""
        (start, end), resume = self.piece, reply.resume
        if self.reverse:
            start = self._reached = start if resume is None else resume.end
        else:
            end = self._reached = end if resume is None else resume.start
        if self.overlay.keys and (written := self.overlay.clipped([Span(start, end)])).keys:
            merged = written.merged(list(zip(reply.keys, reply.values)))
            self.rows += merged[::-1] if self.reverse else merged
        else:
            self.rows += zip(reply.keys, reply.values)
        if self.limit is not None and len(self.rows) >= self.limit:
            del self.rows[self.limit :]
            return False
        return self.span.start < start if self.reverse else end < self.span.end

    @property
    def rest(self) -> Span:
        """The part of the span that is not read yet."""
        if self._reached is None:
            return self.span
        return Span(self.span.start, self._reached) if self.reverse else Span(self._reached, self.span.end)

    def covered(self) -> Span:
        """Return the part of the span that was read.  The scan must have taken a reply."""
        (start, end), reached = self.span, self._reached
        assert reached is not None
        if reached == (start if self.reverse else end):
            return self.span
        return Span(reached, end) if self.reverse else Span(start, reached)


_Group: TypeAlias = tuple[CachedRange, list[Cursor]]


class SpanScans:
    """One read of some spans."""

    __slots__ = ("_ahead", "_expected", "_owner", "_sender", "_sequence", "_ts")

    def __init__(
        self,
        sender: Sender,
        owner: AttemptId | None,
        ts: Timestamp | None,
        sequence: int | None,
        expected: ExpectedLookups,
        ahead: RowsAhead,
    ) -> None:
        """owner: None for a read of the past.  ts: None to take a fresh one.  sequence: as in `ReadRequest`."""
        self._sender, self._owner, self._sequence = sender, owner, sequence
        self._expected, self._ahead = expected, ahead
        self._ts = sender.oracle.fresh_nowait() if ts is None else ts

    async def run(self, cursors: Sequence[Cursor]) -> Timestamp:
        """Run scans, at least one and none of them empty, to their ends.  Return the timestamp.  Raises KvError."""
        cursors, cuts = list(filter(self._needs_request, cursors)), 0
        while cursors:
            groups, unfinished = await self._grouped(cursors), []
            if self._ts is None:
                store = self._sender.oracle.store_id
                lead = [group for group in groups if store is not None and group[0].leaseholder == store][:1]
                if lead:
                    unfinished = [cursor for group in groups if group is not lead[0] for cursor in group[1]]
                    groups = lead
                else:
                    self._ts = await self._sender.fresh()
            was_split = False
            for (_, asked), reply in zip(groups, await self._send(groups)):
                if isinstance(reply, KvError):
                    if not isinstance(reply.detail, RangeKeyMismatch):
                        raise reply
                    unfinished += asked
                    was_split = True
                    continue
                assert isinstance(reply, ScanReply)
                self._ts = reply.ts
                self._ahead.take(reply)
                unfinished += [cursor for cursor, part in zip(asked, (reply, *reply.more)) if cursor.take(part)]
                unfinished += asked[1 + len(reply.more) :]
            cursors, cuts = unfinished, cuts + 1 if was_split else 0
            if cuts == CUTS_MAX:
                raise KvError(Unavailable("the range was split too often during a scan"))
        assert self._ts is not None
        return self._ts

    def _needs_request(self, cursor: Cursor) -> bool:
        """Give a new scan the rows that were read ahead, and tell whether it must go on."""
        reply = self._ahead.scan_reply_for(cursor.span, cursor.limit, cursor.reverse, self._ts)
        return reply is None or cursor.take(reply)

    async def _grouped(self, cursors: Sequence[Cursor]) -> list[_Group]:
        """Choose the next piece of each scan: the part in its first range, or in its last one if it runs backwards."""
        router = self._sender.router
        groups: dict[int, _Group] = {}
        for cursor in cursors:
            rest = cursor.piece = cursor.rest
            entry = router.cache.lookup(rest.start) or await router.lookup(rest.start)
            if entry.end_key < rest.end:
                if cursor.reverse:
                    entry = (await router.ranges(rest))[-1]
                cursor.piece = rest.clipped(entry.desc.span)
            groups.setdefault(entry.desc.range_id, (entry, []))[1].append(cursor)
        return list(groups.values())

    async def _send(self, groups: Sequence[_Group]) -> Sequence[Reply | KvError]:
        """Send one request for each group, all at once."""
        sender = self._sender
        asks: list[Callable[[], Awaitable[Reply]]] = []
        are_begun = True
        for entry, cursors in groups:
            request = self._request(entry, cursors)
            first = sender.router.begin_at(entry, request, sender.budget_s)
            if first is not None and len(groups) == 1:
                reply = await sender.first_reply(first, first.answer) if isinstance(first.answer, Pending) else first.answer
                if reply is not None:
                    return [reply]
            are_begun = are_begun and (first is not None or not asks)
            asks.append(partial(sender.send, request.span.start, partial(_unless_split, request, entry.desc), None, first))
        return await sender.round(asks, are_begun=are_begun)

    def _request(self, entry: CachedRange, cursors: Sequence[Cursor]) -> ScanRequest:
        (span, rows_max, reverse), *more = [
            (each.piece, SCAN_ROWS_MAX if each.limit is None else min(each.limit - len(each.rows), SCAN_ROWS_MAX), each.reverse)
            for each in cursors
        ]
        owner, range_id = self._owner, entry.desc.range_id
        only_keys = cursors[0].only_keys and all(each.only_keys for each in cursors)
        lookups = None if self._expected is None or self._sender.is_led_locally(entry) else self._expected()
        ts, sequence = self._ts, self._sequence
        return ScanRequest(
            range_id, span, ts, rows_max, SCAN_BYTES_MAX, reverse, owner, owner is None, sequence, tuple(more), only_keys, lookups
        )


def _unless_split(request: ScanRequest, asked: RangeDescriptor, desc: RangeDescriptor) -> ScanRequest:
    """Return the request for another try, if the range still has its spans.  Raises RangeKeyMismatch."""
    if not desc.span.covers(asked.span):
        raise KvError(RangeKeyMismatch((desc,)))
    return request
