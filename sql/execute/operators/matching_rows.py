"""Locks the rows at whole primary keys that satisfy a statement's conditions, and no others.  For levels below SERIALIZABLE.

    lock and read all keys, without waiting ─┬─ granted ─▶ test the rows ─▶ release the keys without a matching row
                                             └─ refused ─▶ read without locks ─▶ test the rows ─▶ wait for the matching ones ─▶ test again

So the common case costs one request, and a statement never waits for a row that it would not change.  As in PostgreSQL, a row that stops
matching during the wait stays locked.  A serializable transaction keeps all these locks, because it has read the rows or their absence.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import nullcontext, suppress
from operator import itemgetter
from typing import Any, TypeAlias

from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import ConcurrentUpdateError, Isolation, LockStrength, RowLockedError, RowWait
from dsdb.sql.session.context.execution import Execution
from dsdb.storage.datum import Datum
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns

Match: TypeAlias = Callable[[dict[bytes, bytes]], Awaitable[dict[bytes, bytes]]] | None
"""Takes stored rows by their keys, and returns those that satisfy the conditions, in the same order; None without conditions."""
_WAIT, _IF_PRESENT, _READ_COMMITTED = RowWait.WAIT, RowWait.IF_PRESENT, Isolation.READ_COMMITTED
_value_of = itemgetter(1)


async def lock_matching(
    execution: Execution, keys: Sequence[bytes], wanted: WantedColumns, match: Match, strength: LockStrength, wait: RowWait = RowWait.WAIT
) -> dict[bytes, bytes]:
    """Lock the matching rows among some keys, and return them.  Raises PortError, and what `match` raises."""
    ahead, strength_ahead = execution.locked_ahead
    txn = execution.txn
    if ahead and strength_ahead >= strength and ahead.issuperset(keys):
        return await _matching(present(keys, await txn.get(keys, wanted)), match)
    # Without a snapshot and conditions, any row at the key matches.  So the wait for a hot row needs no further requests.
    is_certain = match is None and wait is _WAIT and len(keys) == 1 and txn.read_ts is None
    first_wait = _IF_PRESENT if is_certain and txn.isolation is _READ_COMMITTED else RowWait.NOWAIT
    mark = txn.savepoint()
    try:
        try:
            locked = await execution.lock(keys, first_wait, strength, wanted)
        except RowLockedError, ConcurrentUpdateError:
            await txn.unlock(keys, mark)
            return await _wait_for_matching(execution, keys, wanted, match, strength, wait)
        matching = present(keys, map(_value_of, locked))
        if match is not None:
            matching = await match(matching)
        # Outside a block the transaction ends with the statement.
        if len(matching) < len(keys) and execution.is_in_txn_block:
            await txn.unlock([key for key in keys if key not in matching], mark)
        return matching
    finally:
        txn.release(mark)


async def _wait_for_matching(
    execution: Execution, keys: Sequence[bytes], wanted: WantedColumns, match: Match, strength: LockStrength, wait: RowWait
) -> dict[bytes, bytes]:
    txn = execution.txn
    # If the statement has no timestamp yet, it takes one with the lock.  An earlier one would cost a request while others wait.
    with txn.nested_statement() if txn.read_ts is None else nullcontext(), txn.unrecorded():
        stored = await txn.get(keys, wanted)
    chosen = list(await _matching(present(keys, stored), match))
    # SKIP LOCKED gives no value for rows that others have locked.
    return await _matching(present(chosen, map(_value_of, await execution.lock(chosen, wait, strength, wanted))), match) if chosen else {}


async def lock_ahead(
    execution: Execution, keys_of: Callable[[Sequence[Datum]], Sequence[bytes]], *, deletes: bool = False, inserts: bool = False
) -> None:
    """Lock and read the rows of this run and of the next ones with one request, so that these need none.  At any level.

    keys_of: returns the keys of a run for its parameters.  inserts: a run adds the rows that are absent, so their keys stay locked too.
    """
    keys = list(keys_of(execution.parameters))
    if execution.needs_no_lock(keys, deletes=deletes):
        return
    for parameters in execution.next_parameters:
        # A run with a wrong value raises its error itself.
        with suppress(SqlError):
            keys += keys_of(parameters)
    strength = execution.write_strength(deletes=deletes)
    if execution.is_weak and not inserts:
        keys = list(await lock_matching(execution, keys, NO_LARGE_VALUES, None, strength))
    else:
        await execution.lock(keys, strength=strength)
    execution.locked_ahead = frozenset(keys), strength


async def _matching(stored: dict[bytes, bytes], match: Match) -> dict[bytes, bytes]:
    return stored if match is None else await match(stored)


def present(keys: Sequence[bytes], values: Iterable[bytes | None]) -> dict[bytes, bytes]:
    """Return the values that exist, by their keys."""
    pairs: Iterable[Any] = zip(keys, values)
    return dict(filter(_value_of, pairs))  # no row is empty
