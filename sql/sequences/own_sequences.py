"""The sequences that an open transaction has created or restarted.  It counts them itself, and its commit stores their positions."""

from collections.abc import Sequence

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.sequence_rows import HighWaterMark, Position, write_mark
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.sequences.counting import check_settable, counting_of, limit_reached


class OwnSequences:
    """Positions of a transaction's own sequences.  A rollback to a savepoint does not reset them."""

    def __init__(self) -> None:
        self._positions: dict[int, Position] = {}

    def begin(self, sequence: SequenceDescriptor, position: Position | None = None) -> None:
        """Start a sequence at a position, by default before its first value."""
        self._positions[sequence.sequence_id] = position or Position(sequence.start, False)

    def take(self, sequence: SequenceDescriptor, count: int) -> Sequence[int]:
        """Take the next `count` values.  Raises SequenceLimitError."""
        counting, position = counting_of(sequence), self.position(sequence)
        values = counting.values(position, count) if count > counting.room(position) else counting.until_end(position, count)
        self._positions[sequence.sequence_id] = counting.after(position, count)
        if len(values) < count:
            raise limit_reached(sequence)
        return values

    def set(self, sequence: SequenceDescriptor, position: Position) -> None:
        """Run setval.  Raises NumericOutOfRangeError."""
        check_settable(sequence, position.last_value)
        self._positions[sequence.sequence_id] = position

    def position(self, sequence: SequenceDescriptor) -> Position:
        """Return the position of a sequence."""
        return self._positions[sequence.sequence_id]

    def store(self, sequence: SequenceDescriptor, txn: Transaction) -> None:
        """Write the position, so that other sessions continue there after the commit."""
        write_mark(txn, sequence.sequence_id, sequence.increment, HighWaterMark(self.position(sequence)))
