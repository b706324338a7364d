"""Reserves sequence values in blocks, so that most calls of nextval need no transaction.

    next value (a row of the system range) ── a transaction reserves `cache` values ──▶ this node's block ──▶ nextval

Invariants:
- Each value is returned once in the cluster, until setval.  Values of failed statements are lost, so gaps are normal.
- Several nodes use their blocks at the same time, so values are not in the order of time.
- A node loses its block when it stops, or runs setval.  Other nodes keep theirs.
- An open transaction counts the sequences that it has created or restarted by itself (`OwnSequences`), and stores their next values only
  with its commit.

Not here: descriptors (`catalog`), and the state for currval and lastval (`session_state`).
"""

from collections.abc import Callable

import trio

from dsdb.sql.catalog.catalog_rows import encode_sequence_value, sequence_value_key
from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.errors import CannotConnectNowError, NumericOutOfRangeError, SerializationError, UnknownOutcomeError
from dsdb.sql.ports import AmbiguousCommitError, RangeUnavailableError, Transaction, TransactionRetryError

ATTEMPTS_MAX = 50
_RETRY_PAUSE_S = 0.002


def _decode(stored: bytes) -> int:
    return int(stored)


def _next_of(sequence: SequenceDescriptor, value: int) -> int:
    """Return a value, or with CYCLE the first one again after the last.  Raises SequenceLimitError."""
    if sequence.is_cyclic and not sequence.minimum <= value <= sequence.maximum:
        return sequence.minimum if sequence.increment > 0 else sequence.maximum
    _check_next(sequence, value)
    return value


def _check_next(sequence: SequenceDescriptor, value: int) -> None:
    if not sequence.minimum <= value <= sequence.maximum:
        side, bound = ("maximum", sequence.maximum) if sequence.increment > 0 else ("minimum", sequence.minimum)
        raise SequenceLimitError(f'nextval: reached {side} value of sequence "{sequence.name}" ({bound})')


def _check_settable(sequence: SequenceDescriptor, value: int) -> None:
    if not sequence.minimum <= value <= sequence.maximum:
        bounds = f"({sequence.minimum}..{sequence.maximum})"
        raise NumericOutOfRangeError(f'setval: value {value} is out of bounds for sequence "{sequence.name}" {bounds}')


class OwnSequences:
    """Next values of the sequences that an open transaction has created or restarted.  A rollback to a savepoint does not reset them."""

    def __init__(self) -> None:
        self._next: dict[int, int] = {}

    def begin(self, sequence: SequenceDescriptor, value: int | None = None) -> None:
        """Start a sequence at a value, by default its first one."""
        self._next[sequence.sequence_id] = sequence.start if value is None else value

    def take(self, sequence: SequenceDescriptor, count: int) -> list[int]:
        """Take the next `count` values.  Raises NumericOutOfRangeError at the sequence's end."""
        values: list[int] = []
        value = self._next[sequence.sequence_id]
        for _ in range(count):
            value = _next_of(sequence, value)
            values.append(value)
            value += sequence.increment
        self._next[sequence.sequence_id] = value
        return values

    def set(self, sequence: SequenceDescriptor, value: int, *, is_called: bool) -> None:
        """Set the last value of a sequence, or its next one if not is_called.  Raises NumericOutOfRangeError."""
        _check_settable(sequence, value)
        self._next[sequence.sequence_id] = value + sequence.increment if is_called else value

    def peek(self, sequence: SequenceDescriptor) -> int:
        """Return the next value without taking it."""
        return self._next[sequence.sequence_id]

    def store(self, sequence: SequenceDescriptor, txn: Transaction) -> None:
        """Write the next value, so that other sessions continue there after the commit."""
        txn.put(sequence_value_key(sequence.sequence_id), encode_sequence_value(self._next[sequence.sequence_id]))


class SequenceCache:
    """This node's blocks of reserved values."""

    def __init__(self, begin: Callable[[], Transaction]) -> None:
        self._begin = begin
        self._blocks: dict[int, tuple[int, int, int]] = {}
        """By sequence id: the next value, the number of values left, and the generation of the sequence."""

    def take_nowait(self, sequence: SequenceDescriptor) -> int | None:
        """Take the next value of this node's block; None if it is used up."""
        block = self._blocks.get(sequence.sequence_id)
        if block is None or block[2] != sequence.generation:
            return None
        value, left, generation = block
        if left > 1:
            self._blocks[sequence.sequence_id] = (value + sequence.increment, left - 1, generation)
        else:
            del self._blocks[sequence.sequence_id]
        return value

    async def peek(self, sequence: SequenceDescriptor, past: Transaction | None = None) -> int:
        """Return the next value that this node would take, without taking it; the end of all blocks if others reserved later ones.

        past: reads the end of the blocks that were reserved at some time.  Raises PortError.
        """
        [stored] = await (past or self._begin()).get([sequence_value_key(sequence.sequence_id)])
        end = sequence.start if stored is None else _decode(stored)
        value, left, generation = self._blocks.get(sequence.sequence_id, (end, 0, sequence.generation))
        if generation != sequence.generation:
            return end
        # Other nodes may have reserved later blocks.
        return value if value + left * sequence.increment == end else end

    async def take(self, sequence: SequenceDescriptor, count: int) -> list[int]:
        """Take the next `count` values.  Raises NumericOutOfRangeError at the sequence's end."""
        values: list[int] = []
        while len(values) < count:
            value = self.take_nowait(sequence)
            if value is None:
                await self._fill(sequence, count - len(values))
            else:
                values.append(value)
        return values

    async def _fill(self, sequence: SequenceDescriptor, wanted: int) -> None:
        wanted = max(wanted, sequence.cache)
        for number in range(1, ATTEMPTS_MAX + 1):
            try:
                first, count = await self._allocate(sequence, wanted)
            except TransactionRetryError:
                await trio.sleep(_RETRY_PAUSE_S * number)
                continue
            except AmbiguousCommitError:
                # The block may be reserved or not.  At worst this leaves a gap.
                continue
            except RangeUnavailableError as error:
                raise CannotConnectNowError(f'sequence "{sequence.name}" cannot be reached: {error}') from error
            # This drops a block that another statement may have reserved meanwhile, which leaves a gap.
            self._blocks[sequence.sequence_id] = (first, count, sequence.generation)
            return
        raise SerializationError(f'sequence "{sequence.name}" is used by too many others at the same time', hint="Run the statement again.")

    async def _allocate(self, sequence: SequenceDescriptor, wanted: int) -> tuple[int, int]:
        """Reserve a block in a transaction.  Return its first value and their number."""
        txn = self._begin()
        key = sequence_value_key(sequence.sequence_id)
        [stored] = await txn.get([key])
        first = _next_of(sequence, sequence.start if stored is None else _decode(stored))
        room = sequence.maximum - first if sequence.increment > 0 else first - sequence.minimum
        count = min(wanted, room // abs(sequence.increment) + 1)
        txn.put(key, encode_sequence_value(first + count * sequence.increment))
        await txn.commit()
        return first, count

    async def set(self, sequence: SequenceDescriptor, value: int, *, is_called: bool = True) -> None:
        """Set the last value of a sequence, or its next one if not is_called.  Raises NumericOutOfRangeError, SerializationError."""
        _check_settable(sequence, value)
        for number in range(1, ATTEMPTS_MAX + 1):
            txn = self._begin()
            txn.put(sequence_value_key(sequence.sequence_id), encode_sequence_value(value + sequence.increment if is_called else value))
            try:
                await txn.commit()
            except TransactionRetryError:
                await trio.sleep(_RETRY_PAUSE_S * number)
                continue
            except AmbiguousCommitError as error:
                raise UnknownOutcomeError(f'whether sequence "{sequence.name}" was set is not known') from error
            except RangeUnavailableError as error:
                raise CannotConnectNowError(f'sequence "{sequence.name}" cannot be reached: {error}') from error
            self._blocks.pop(sequence.sequence_id, None)
            return
        raise SerializationError(f'sequence "{sequence.name}" is used by too many others at the same time', hint="Run the statement again.")

    def forget(self, sequence: SequenceDescriptor) -> None:
        """Drop this node's block, because the sequence restarts."""
        self._blocks.pop(sequence.sequence_id, None)


class SequenceLimitError(NumericOutOfRangeError):
    """The sequence has no further value."""

    sqlstate = "2200H"
