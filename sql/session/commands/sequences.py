"""nextval, setval, currval and lastval.  Each checks the user's rights when it is called.

Not here: where values come from (`dsdb.sql.sequences`).
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

import msgspec

from dsdb.sql.bind.context.session import current_database, names_of
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_BY_OID
from dsdb.sql.errors import (
    InsufficientPrivilegeError,
    ObjectNotInStateError,
    ReadOnlyTransactionError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.locks.lock_rows import sequence_lock
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.sequences.own_sequences import OwnSequences
from dsdb.sql.session.context.catalog_moves import check_sequence
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.locks.tables import take_implicit
from dsdb.sql.session.state.attempt import TrialNumbers
from dsdb.sql.session.state.speculation import Effect
from dsdb.sql.text.names import checked_name_parts


def usable_sequence(execution: Execution, named: int | str, rights: Right) -> SequenceDescriptor:
    """Return a sequence by its oid or name, if the user has one of some rights on it."""
    catalog, access = execution.catalog, execution.access
    found: TableDescriptor | SequenceDescriptor | None
    if isinstance(named, str):
        names, parts = names_of(catalog, execution.session), checked_name_parts(named)
        names.check_usage(parts, access)
        found = names.sequence(parts)
    elif (found := VIRTUAL_BY_OID.get(named)) is None:
        database, number = current_database(catalog, execution.session), descriptor_id(named)
        found = catalog.sequence_by_id(number) or catalog.table_by_id(number)
        if found is None or found.database_id != database.database_id:
            raise UndefinedTableError(f"relation with OID {named} does not exist")
    if not isinstance(found, SequenceDescriptor):
        raise WrongObjectTypeError(f'"{found.name}" is not a sequence')
    check_sequence(execution.attempt, found.sequence_id)
    access.check_reached(found, rights)
    return found


def _changed_sequence(execution: Execution, named: int | str, function: str) -> SequenceDescriptor:
    """Return the sequence of nextval or setval.  The text of a read-only statement does not show the calls in its views."""
    sequence = usable_sequence(execution, named, Right.UPDATE if function == "setval" else Right.USAGE | Right.UPDATE)
    session = execution.session
    if session.reads_past or (
        (session.read_only if session.transaction is None else session.transaction.read_only)
        and sequence.schema_id != session.temporary.schema_id
    ):
        raise ReadOnlyTransactionError(f"cannot execute {function}() in a read-only transaction")
    return sequence


async def _lock(sequence: SequenceDescriptor, execution: Execution) -> None:
    """Take the implicit lock by which a transaction and ALTER SEQUENCE wait for each other."""
    execution.session.locks.of_transaction[sequence_lock(sequence, LockMode.ROW_EXCLUSIVE, is_implicit=True)] = None
    if sequence.sequence_id in execution.services.watches.by_table:
        await take_implicit(execution.session, execution.services, execution)


async def take_values(sequence: SequenceDescriptor, count: int, execution: Execution) -> Sequence[int]:
    """Take the next values of a sequence for a statement, which currval and lastval know afterwards."""
    execution.attempt.admit(Effect.REUSED)  # operators and write steps call this directly
    await _lock(sequence, execution)
    values = await draw_values(execution, sequence, count)
    execution.session.sequence_values[sequence.sequence_id] = values[-1]
    execution.session.last_sequence = sequence.sequence_id
    return values


async def next_values(execution: Execution, calls: Sequence[int | str | None], rows: int) -> list[Sequence[int | None]]:
    """Make the calls of nextval for some rows at once.  Return the values of each call, as if one row came after the other.

    calls: their arguments.
    """
    sequences = [None if named is None or not rows else _changed_sequence(execution, named, "nextval") for named in calls]
    columns: list[Sequence[int | None]] = [[None] * rows] * len(calls)
    for last, sequence in enumerate(sequences):
        # Each sequence is taken at its last call, which lastval must know.
        if sequence is not None and sequence not in sequences[last + 1 :]:
            places = [at for at, other in enumerate(sequences) if other == sequence]
            values = await take_values(sequence, rows * len(places), execution)
            for first, at in enumerate(places):
                columns[at] = values[first :: len(places)]
    return columns


async def next_value(execution: Execution, named: int | str) -> int:
    """Run nextval."""
    return (await take_values(_changed_sequence(execution, named, "nextval"), 1, execution))[0]


async def column_number(execution: Execution, sequence_id: int) -> int:
    """Take the next value of a serial or identity column."""
    if (sequence := execution.catalog.sequence_by_id(sequence_id)) is None:
        raise UndefinedTableError(f"sequence {sequence_id} does not exist")
    return (await take_values(sequence, 1, execution))[0]


async def set_value(execution: Execution, named: int | str, value: int, is_called: bool = True) -> int:
    """Run setval."""
    sequence = _changed_sequence(execution, named, "setval")
    await _lock(sequence, execution)
    await set_sequence(execution, sequence, value, is_called=is_called)
    if is_called:
        execution.session.sequence_values[sequence.sequence_id] = value
    return value


async def stored_value(execution: Execution, oid: int) -> int | None:
    """Run pg_sequence_last_value(): the last value that any session has taken; None before the first."""
    value, is_called = await sequence_position(execution, usable_sequence(execution, oid, Right.USAGE | Right.SELECT))
    return value if is_called else None


async def sequence_data(execution: Execution, oid: int) -> str:
    """Run pg_get_sequence_data(), and return the text of its row.  The fields are NULL unless the user may read such a sequence."""
    try:
        sequence = usable_sequence(execution, oid, Right.SELECT)
    except InsufficientPrivilegeError, UndefinedTableError, WrongObjectTypeError:
        return "(,)"
    value, is_called = await sequence_position(execution, sequence)
    return f"({value},{is_called})"


def current_value(execution: Execution, named: int | str) -> int:
    """Run currval."""
    sequence = usable_sequence(execution, named, Right.USAGE | Right.SELECT)
    value = execution.session.sequence_values.get(sequence.sequence_id)
    if value is None:
        raise ObjectNotInStateError(f'currval of sequence "{sequence.name}" is not yet defined in this session')
    return value


def last_value(execution: Execution) -> int:
    """Run lastval."""
    session = execution.session
    sequence = None if session.last_sequence is None else execution.catalog.sequence_by_id(session.last_sequence)
    if sequence is None:
        raise ObjectNotInStateError("lastval is not yet defined in this session")
    execution.access.check_reached(sequence, Right.USAGE | Right.SELECT)
    return session.sequence_values[sequence.sequence_id]


async def draw_values(execution: Execution, sequence: SequenceDescriptor, count: int) -> Sequence[int]:
    """Take the next `count` values of a sequence, without a lock and without an effect on currval."""
    if (numbers := execution.attempt.numbers) is None:
        return await _new_values(execution, sequence, count)
    spare = numbers.spare.get(key := (sequence.sequence_id, sequence.generation))
    values: Sequence[int] = [spare.popleft() for _ in range(min(count, len(spare)))] if spare else []
    if len(values) < count:
        new = await _new_values(execution, sequence, count - len(values))
        values = [*values, *new] if values else new
    if numbers.trials:
        numbers.drawn.append((key, values))
    return values


async def _new_values(execution: Execution, sequence: SequenceDescriptor, count: int) -> Sequence[int]:
    own = _own(execution, sequence)
    if own is not None:
        return own.take(sequence, count)
    committed = await _as_committed(execution, sequence)
    if execution.attempt.calls is None:
        return await execution.services.sequences.take(committed, count)
    # After a restart of the sequence, its earlier values may be given out again.
    call = ("nextval", committed.sequence_id, committed.generation)
    return await execution.attempt.calls.many(call, count, partial(execution.services.sequences.take, committed))


@contextmanager
def numbers_on_trial(execution: Execution) -> Iterator[Callable[[], None]]:
    """Yield a function that takes back the values which were drawn within.  The statement's next calls then get them again."""
    session = execution.session
    numbers = execution.attempt.numbers = execution.attempt.numbers or TrialNumbers()
    begin, current, last = len(numbers.drawn), dict(session.sequence_values), session.last_sequence

    def give_back() -> None:
        while len(numbers.drawn) > begin:
            key, values = numbers.drawn.pop()
            numbers.spare.setdefault(key, deque()).extendleft(reversed(values))
        session.sequence_values, session.last_sequence = current, last

    numbers.trials += 1
    try:
        yield give_back
    finally:
        numbers.trials -= 1
        if not numbers.trials:
            numbers.drawn.clear()


async def set_sequence(execution: Execution, sequence: SequenceDescriptor, value: int, *, is_called: bool) -> None:
    """Set the last value of a sequence, or its next one if not is_called."""
    if execution.attempt.numbers is not None:
        execution.attempt.numbers.spare.pop((sequence.sequence_id, sequence.generation), None)
    own = _own(execution, sequence)
    if own is not None:
        own.set(sequence, Position(value, is_called))
    else:
        call = ("setval", sequence.sequence_id, value, is_called)
        await execution.once(call, partial(execution.services.sequences.set, sequence, Position(value, is_called)))


async def sequence_position(execution: Execution, sequence: SequenceDescriptor, past: Transaction | None = None) -> Position:
    """Return the position of a sequence.  past: reads at some time; the position is then after all values in rows of that time."""
    own = _own(execution, sequence) if past is None else None
    return own.position(sequence) if own is not None else await execution.services.sequences.position(sequence, past)


async def settle_sequence(execution: Execution, sequence: SequenceDescriptor) -> Position:
    """Return the position of a sequence, before its options change."""
    own = _own(execution, sequence)
    return own.position(sequence) if own is not None else await execution.services.sequences.settle(sequence)


async def _as_committed(execution: Execution, sequence: SequenceDescriptor) -> SequenceDescriptor:
    """Return a sequence with its latest committed generation, because a restart acts immediately, also on open transactions."""
    catalogs = execution.services.catalogs
    if catalogs.is_old:
        # An idle node may have missed a restart.
        await catalogs.renew()
    change = None if execution.draft is None else execution.draft.changes.get(("sequence", sequence.sequence_id))
    if change is not None and isinstance(change[0], SequenceDescriptor):
        # Not the generation of the draft: after a rollback, a restart would get the same one.
        return msgspec.structs.replace(sequence, generation=change[0].generation)
    newest = (catalogs.newest or execution.catalog).sequence_by_id(sequence.sequence_id)
    return newest if newest is not None and newest.generation > sequence.generation else sequence


def _own(execution: Execution, sequence: SequenceDescriptor) -> OwnSequences | None:
    if execution.draft is not None and sequence.sequence_id in execution.draft.own_sequences:
        return execution.attempt.own_sequences
    return None
