"""Reads the changes of a span, range by range (`kv.change_requests`).

Invariants:
- Batches come in key order.  Together they have each version once, also if ranges are split or moved meanwhile.
- The reads need no refresh at the commit, because versions at or below an issued timestamp never change.
"""

from collections.abc import AsyncGenerator
from functools import partial
from typing import NamedTuple

from dsdb.kv.change_requests import ChangesReply, ChangesRequest
from dsdb.kv.errors import KvError, RangeKeyMismatch, Unavailable
from dsdb.sql.ports.transactions import VersionBatch
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.sender import CUTS_MAX, Sender

RANGES_AT_ONCE = 8
"""Ranges that are asked at the same time.  Their first replies wait in memory until it is their turn, with up to 4 MiB each."""


class ChangesAsked(NamedTuple):
    """Versions with after < ts ≤ until.  with_base: also the value at `after` of each changed key."""

    after: Timestamp
    until: Timestamp
    with_base: bool
    only_first: bool = False
    """As in `ChangesRequest`."""


async def read_changes(sender: Sender, span: Span, asked: ChangesAsked) -> AsyncGenerator[VersionBatch]:
    """Yield the changes of a span.  Raises KvError."""
    rest, below = span, None
    cuts = 0
    while not rest.is_empty:
        parts = await _first_parts(sender, rest)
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


async def _first_parts(sender: Sender, span: Span) -> list[Span]:
    """Return the parts of a span in its first ranges."""
    parts: list[Span] = []
    while not span.is_empty and len(parts) < RANGES_AT_ONCE:
        entry = await sender.lookup(span.start)
        parts.append(span.clipped(entry.desc.span))
        span = Span(parts[-1].end, span.end)
    return parts


async def _ask(sender: Sender, part: Span, asked: ChangesAsked, below: Timestamp | None) -> ChangesReply:
    reply = await sender.send(
        part.start, lambda desc: ChangesRequest(desc.range_id, part, asked.after, asked.until, below, asked.with_base, asked.only_first)
    )
    assert isinstance(reply, ChangesReply)
    return reply
