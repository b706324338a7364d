"""The stored position of a sequence, in the system range.

    system_key("sequence_value", id)    the next value that nobody has reserved, as digits; nodes of all versions read and write it
    system_key("sequence_mark", id)     the same position as last value and `is_called`, and the reservation that wrote it

Invariants:
- This version writes both rows together.  Nodes of 0.1 write only the first, so the second counts only if it names the same next value.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import system_key


class Position(NamedTuple):
    """Where a sequence stands, as setval takes it: the next value follows `last_value` if `is_called`, else it is `last_value`."""

    last_value: int
    is_called: bool

    def next_value(self, increment: int) -> int:
        """Return the next value, without regard to the sequence's bounds."""
        return self.last_value + increment if self.is_called else self.last_value


class HighWaterMark(NamedTuple):
    """A position after all values that were handed out.  reservation: the id of the one that ends here; empty if no values are reserved."""

    position: Position
    reservation: bytes = b""


_decode = msgspec.msgpack.Decoder(tuple[bytes, HighWaterMark]).decode


def sequence_value_key(sequence_id: int) -> bytes:
    """Return the key of a sequence's next value."""
    return system_key("sequence_value", sequence_id)


def _mark_key(sequence_id: int) -> bytes:
    return system_key("sequence_mark", sequence_id)


async def read_mark(txn: Transaction, sequence_id: int) -> HighWaterMark | int | None:
    """Return a sequence's mark; only its next value if a node of dsdb 0.1 wrote it; None if it is at its start.  Raises PortError."""
    return (await read_marks(txn, [sequence_id]))[0]


async def read_marks(txn: Transaction, sequence_ids: Sequence[int]) -> list[HighWaterMark | int | None]:
    """Return what `read_mark` returns for each of several sequences.  Raises PortError."""
    found = await txn.get([key for number in sequence_ids for key in (sequence_value_key(number), _mark_key(number))])
    return list(map(_mark_of, found[::2], found[1::2]))


def _mark_of(value: bytes | None, row: bytes | None) -> HighWaterMark | int | None:
    if value is None:
        return None
    written_with, mark = (None, None) if row is None else _decode(row)
    return mark if written_with == value else int(value)


def write_mark(txn: Transaction, sequence_id: int, increment: int, mark: HighWaterMark) -> None:
    """Write a sequence's mark."""
    # The next value is text, because after the sequence's end it may need more than 64 bits.
    value = str(mark.position.next_value(increment)).encode()
    txn.put(sequence_value_key(sequence_id), value)
    txn.put(_mark_key(sequence_id), msgspec.msgpack.encode((value, mark)))


def delete_mark(txn: Transaction, sequence_id: int) -> None:
    """Delete the rows of a sequence that is dropped."""
    txn.delete(sequence_value_key(sequence_id))
    txn.delete(_mark_key(sequence_id))
