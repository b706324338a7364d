"""The request for the versions of a span that were committed within a span of time.

    ChangesRequest(span, after, until) ─▶ leaseholder ─▶ ChangesReply: versions by key, the newest first; what is left of the span

Invariants:
- All replies for a span together have every version with after < ts ≤ until, once.  None will be added later: the leaseholder treats the
  span as read at `until`.
- If garbage collection may have removed such a version, the answer is BelowThreshold, never a gap.
"""

import msgspec

from dsdb.kv.ids import RangeId
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp


class ChangesRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Read the versions of a span with after < ts ≤ until.  The whole span must lie in the range."""

    range_id: RangeId
    span: Span
    after: Timestamp
    until: Timestamp
    below: Timestamp | None = None
    """Leave out the versions of the key `span.start` at or above this timestamp, because an earlier reply had them."""
    with_base: bool = False
    """Also return the value that each changed key had at `after`, as a version with this timestamp behind the others.  A key that did not
    exist then has none."""
    only_first: bool = False
    """Return only the first version.  For the span of one key that is its newest one, so `after` may be below the threshold of garbage
    collection."""
    within: tuple[Span, ...] = ()
    """If there are any, return only the versions in these ascending spans."""


class ChangesReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Versions in key order, those of a key from the newest to the oldest."""

    keys: tuple[bytes, ...]
    timestamps: tuple[Timestamp, ...]
    values: tuple[bytes | None, ...]
    """None: the key was deleted."""
    resume: Span | None = None
    """The part of the span that is left, or None if everything was read."""
    below: Timestamp | None = None
    """`below` of the request for the rest."""
