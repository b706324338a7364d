"""The rows that hold notifications: one for each transaction, under the key (deadline of its commit, attempt).

A row commits below the deadline in its key.  So all rows that commit after a timestamp lie behind the key of that timestamp, and a read
passes only the rows of the last seconds, however many came before.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.ports.notifications import Notification
from dsdb.storage.keys import Span, prefix_end, system_key
from dsdb.storage.timestamp import Timestamp, from_milliseconds

KEPT_MS = 60_000
"""A row stays for at least so long after its deadline, by the oracle's time.  That may run ten times as fast while it catches up."""

_TAG = "notification"
_ALL = system_key(_TAG)
encode_row = msgspec.msgpack.Encoder().encode
_DECODER = msgspec.msgpack.Decoder(tuple[Notification, ...])


def decode_row(value: bytes) -> Sequence[Notification]:
    """Return the notifications of a row."""
    return _DECODER.decode(value)


def row_key(deadline: Timestamp, attempt: bytes) -> bytes:
    """Return the key of an attempt's row."""
    return system_key(_TAG, deadline, attempt.hex())


def rows_after(ts: Timestamp) -> Span:
    """Return a span with all rows that commit above a timestamp."""
    return Span(system_key(_TAG, ts), prefix_end(_ALL))


def kept_from(now: Timestamp) -> Timestamp:
    """Return the least deadline whose rows nobody has removed until an issued timestamp."""
    return Timestamp(max(now - from_milliseconds(KEPT_MS), 0))


def old_rows(now: Timestamp) -> Span:
    """Return the span of the rows that may be removed at an issued timestamp."""
    return Span(_ALL, system_key(_TAG, kept_from(now)))
