"""The arithmetic of sequences: which values follow a position, with any increment, bounds and CYCLE."""

from collections.abc import Iterator
from itertools import chain, islice, repeat

import msgspec

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.sequence_rows import HighWaterMark, Position
from dsdb.sql.errors import NumericOutOfRangeError


class SequenceLimitError(NumericOutOfRangeError):
    """The sequence has no further value."""

    sqlstate = "2200H"


class Counting(msgspec.Struct, frozen=True, array_like=True):
    """The fields of a sequence's descriptor that decide its values.  Requests carry them, so the issuer needs no catalogue."""

    sequence_id: int
    generation: int
    increment: int
    start: int
    minimum: int
    maximum: int
    is_cyclic: bool

    def room(self, position: Position) -> int:
        """Return the number of values between a position and the sequence's end."""
        first = position.next_value(self.increment)
        if not self.minimum <= first <= self.maximum:
            return 0
        return ((self.maximum if self.increment > 0 else self.minimum) - first) // self.increment + 1

    def after(self, position: Position, count: int) -> Position:
        """Return the position after `count` more values, or after all that are left."""
        room = self.room(position)
        if count > room and self.is_cyclic:
            cycle = self._cycle()
            period = (self.maximum - self.minimum) // abs(self.increment) + 1
            return Position(cycle[(count - room - 1) % period], True)
        taken = min(count, room)
        return Position(position.next_value(self.increment) + (taken - 1) * self.increment, True) if taken else position

    def until_end(self, position: Position, count: int) -> range:
        """Return the next `count` values, but none after the sequence's end, also if it is cyclic."""
        first = position.next_value(self.increment)
        return range(first, first + min(count, self.room(position)) * self.increment, self.increment)

    def following(self, position: Position, count: int) -> Iterator[int]:
        """Return an iterator over the next `count` values; fewer if the sequence ends before."""
        values = self.until_end(position, count)
        return islice(chain(values, chain.from_iterable(repeat(self._cycle()))), count) if self.is_cyclic else iter(values)

    def values(self, position: Position, count: int) -> list[int]:
        """Return the next `count` values as a list."""
        return [*self.following(position, count)]

    def _cycle(self) -> range:
        if self.increment > 0:
            return range(self.minimum, self.maximum + 1, self.increment)
        return range(self.maximum, self.minimum - 1, self.increment)

    def mark(self, stored: HighWaterMark | int | None) -> HighWaterMark:
        """Return the mark that `read_mark` found."""
        if stored is None:
            return HighWaterMark(Position(self.start, False))
        return HighWaterMark(self.before(stored)) if isinstance(stored, int) else stored

    def before(self, next_value: int) -> Position:
        """Return a position of which only the next value is known, as in backups and from nodes of dsdb 0.1."""
        last_value = next_value - self.increment
        is_called = next_value != self.start and self.minimum <= last_value <= self.maximum
        return Position(last_value if is_called else next_value, is_called)


def counting_of(sequence: SequenceDescriptor) -> Counting:
    """Return how a sequence counts."""
    return Counting(
        sequence.sequence_id,
        sequence.generation,
        sequence.increment,
        sequence.start,
        sequence.minimum,
        sequence.maximum,
        sequence.is_cyclic,
    )


def limit_reached(sequence: SequenceDescriptor) -> SequenceLimitError:
    """Return the error of nextval at a sequence's end."""
    side, bound = ("maximum", sequence.maximum) if sequence.increment > 0 else ("minimum", sequence.minimum)
    return SequenceLimitError(f'nextval: reached {side} value of sequence "{sequence.name}" ({bound})')


def check_settable(sequence: SequenceDescriptor, value: int) -> None:
    """Check the value of a setval.  Raises NumericOutOfRangeError."""
    if not sequence.minimum <= value <= sequence.maximum:
        bounds = f"({sequence.minimum}..{sequence.maximum})"
        raise NumericOutOfRangeError(f'setval: value {value} is out of bounds for sequence "{sequence.name}" {bounds}')
