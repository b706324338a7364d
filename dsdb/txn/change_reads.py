"""Reads the changes of a span, range by range (`kv.change_requests`).

Invariants:
- Batches come in key order.  Together they have each version once, also if ranges are split or moved meanwhile.
- The reads need no refresh at the commit, because versions at or below an issued timestamp never change.
"""

from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from dsdb.kv.change_requests import ChangesReply, ChangesRequest
from dsdb.kv.errors import KvError, RangeKeyMismatch, Unavailable
from dsdb.sql.ports.transactions import VersionBatch
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.sender import CUTS_MAX, Sender

RANGES_AT_ONCE = 8
"""Ranges that are asked at the same time.  Their first replies wait in memory until it is their turn, with up to 4 MiB each."""


class ChangesQuery(NamedTuple):
    """Versions with after < ts ≤ until.  with_base: also the value at `after` of each changed key."""

    after: Timestamp
    until: Timestamp
    with_base: bool
    only_first: bool = False
    within: Sequence[Span] = ()
    """Both as in `ChangesRequest`.  A range that has none of these spans is not asked."""

    def overlapping(self, span: Span) -> tuple[Span, ...]:
        """Return those of `within` that overlap a span."""
        begin = bisect_right(self.within, span.start, key=attrgetter("end"))
        return tuple(self.within[begin : bisect_left(self.within, span.end, begin, key=attrgetter("start"))])

    def narrowed(self, span: Span) -> Span:
        """Return the part of a span from its first to its last wanted key, which may be empty."""
        if not self.within:
            return span
        spans = self.overlapping(span)
        return span.clipped(Span(spans[0].start, spans[-1].end)) if spans else Span(span.end, span.end)


async def read_changes(sender: Sender, span: Span, asked: ChangesQuery) -> AsyncGenerator[VersionBatch]:
    """Yield the changes of a span.  Raises KvError."""
    rest, below = span, None
    cuts = 0
    while parts := await _first_parts(sender, rest, asked):
        replies = await sender.round([partial(_ask, sender, part, asked, below if part is parts[0] else None) for part in parts])
        for part, reply in zip(parts, replies):
            while not isinstance(reply, KvError):
                cuts = 0
                if reply.keys:
                    yield VersionBatch(reply.keys, reply.timestamps, reply.values)
                if reply.resume is None:
                    rest, below = Span(part.end, span.end), None
                    break
                rest, below = Span(reply.resume.start, span.end), reply.below
                (reply,) = await sender.round([partial(_ask, sender, reply.resume, asked, below)])
            if isinstance(reply, KvError):
                cuts += 1
                if not isinstance(reply.detail, RangeKeyMismatch):
                    raise reply
                if cuts > CUTS_MAX:
                    raise KvError(Unavailable("ranges were split too often"))
                break


async def _first_parts(sender: Sender, span: Span, asked: ChangesQuery) -> list[Span]:
    """Return the parts of a span in its first ranges."""
    parts: list[Span] = []
    while not (span := asked.narrowed(span)).is_empty and len(parts) < RANGES_AT_ONCE:
        entry = await sender.lookup(span.start)
        parts.append(asked.narrowed(span.clipped(entry.desc.span)))
        span = Span(parts[-1].end, span.end)
    return parts


async def _ask(sender: Sender, part: Span, asked: ChangesQuery, below: Timestamp | None) -> ChangesReply:
    fields = (asked.after, asked.until, below, asked.with_base, asked.only_first, asked.overlapping(part))
    reply = await sender.send(part.start, lambda desc: ChangesRequest(desc.range_id, part, *fields))
    assert isinstance(reply, ChangesReply)
    return reply
