"""nextval, setval, currval and lastval.  Each checks the user's rights when it is called.

Not here: where values come from (`client`).
"""

from collections.abc import Sequence

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import ObjectNotInStateError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.session.context.catalog_moves import check_sequence
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.context.table_locks import take_implicit
from dsdb.sql.session.locks.lock_rows import sequence_lock


def usable_sequence(shown: Shown, named: int | str, rights: Right) -> SequenceDescriptor:
    """Return a sequence by its oid or name, if the user has one of some rights on it."""
    found = shown.names.sequence(shown.parts_of(named)) if isinstance(named, str) else shown.relation(named)
    if found is None:
        raise UndefinedTableError(f"relation with OID {named} does not exist")
    if not isinstance(found, SequenceDescriptor):
        raise WrongObjectTypeError(f'"{found.name}" is not a sequence')
    check_sequence(shown.execution.root, found.sequence_id)
    shown.access.check_reached(found, rights)
    return found


async def _lock(sequence: SequenceDescriptor, execution: Execution) -> None:
    """Take the implicit lock by which a transaction and ALTER SEQUENCE wait for each other."""
    execution.session.locks.of_transaction[sequence_lock(sequence, LockMode.ROW_EXCLUSIVE, is_implicit=True)] = None
    if sequence.sequence_id in execution.services.watches.by_table:
        await take_implicit(execution.session, execution.services, execution)


async def take_values(sequence: SequenceDescriptor, count: int, execution: Execution) -> list[int]:
    """Take the next values of a sequence for a statement, which currval and lastval know afterwards."""
    await _lock(sequence, execution)
    values = await execution.next_values(sequence, count)
    execution.session.sequence_values[sequence.sequence_id] = values[-1]
    execution.session.last_sequence = sequence.sequence_id
    return values


async def next_values(execution: Execution, calls: Sequence[int | str | None], rows: int) -> list[Sequence[int | None]]:
    """Make the calls of nextval for some rows at once.  Return the values of each call, as if one row came after the other.

    calls: their arguments.
    """
    shown = Shown(execution)
    sequences = [None if named is None or not rows else usable_sequence(shown, named, Right.USAGE | Right.UPDATE) for named in calls]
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
    return (await take_values(usable_sequence(Shown(execution), named, Right.USAGE | Right.UPDATE), 1, execution))[0]


async def set_value(execution: Execution, named: int | str, value: int, is_called: bool = True) -> int:
    """Run setval."""
    sequence = usable_sequence(Shown(execution), named, Right.UPDATE)
    await _lock(sequence, execution)
    await execution.set_sequence(sequence, value, is_called=is_called)
    if is_called:
        execution.session.sequence_values[sequence.sequence_id] = value
    return value


async def stored_value(execution: Execution, oid: int) -> int | None:
    """Run pg_sequence_last_value(): the last value that any session has taken; None before the first."""
    value, is_called = await execution.sequence_position(usable_sequence(Shown(execution), oid, Right.USAGE | Right.SELECT))
    return value if is_called else None


def current_value(shown: Shown, named: int | str) -> int:
    """Run currval."""
    sequence = usable_sequence(shown, named, Right.USAGE | Right.SELECT)
    value = shown.execution.session.sequence_values.get(sequence.sequence_id)
    if value is None:
        raise ObjectNotInStateError(f'currval of sequence "{sequence.name}" is not yet defined in this session')
    return value


def last_value(shown: Shown) -> int:
    """Run lastval."""
    session = shown.execution.session
    sequence = None if session.last_sequence is None else shown.catalog.sequence_by_id(session.last_sequence)
    if sequence is None:
        raise ObjectNotInStateError("lastval is not yet defined in this session")
    shown.access.check_reached(sequence, Right.USAGE | Right.SELECT)
    return session.sequence_values[sequence.sequence_id]
