"""Locks the rows of a query until the transaction ends.

    LockRows     search, unrecorded ─▶ lock the rows ─┬─ the read timestamp is unchanged    record the reads
                                                      └─ the wait for locks has moved it    search again; rows that are locked stay so

With recorded reads, a transaction that has waited for a lock would find that the row it read has changed, and would have to start again.

Invariants:
- Every row of the answer is locked, and the query gives it at the transaction's read timestamp.
- No lock is taken while reads are unrecorded, because a lock may move the read timestamp, which must check all recorded reads.
- It locks only as many rows as its consumer wants.

Not here: SKIP LOCKED, and cursors that lock as they fetch (`candidates`).
"""

from collections.abc import Awaitable, Callable, Sequence

from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.row_loops import positions_of
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, collect, give
from dsdb.sql.plan.operators import LockedTable, LockRows
from dsdb.sql.ports.transactions import KeyParts, LockStrength, RowWait
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.execution import LOCKED_ROWS_MAX
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.table.writer import CHECKED_KEYS_MAX


def key_finder(tables: Sequence[LockedTable], columns: Sequence[str]) -> Callable[[Row], list[bytes]]:
    """Return the function that gives a row's key in each of some tables."""
    positions = positions_of(columns)
    finders = [(each.key_of, picker([positions[name] for name in each.key])) for each in tables]
    return lambda row: [key_of(values(row)) for key_of, values in finders]


def check_count(rows: int) -> None:
    """Raise ProgramLimitError if a statement may not lock this many rows one by one."""
    if rows > LOCKED_ROWS_MAX:
        raise ProgramLimitError(
            f"a statement that locks more than {LOCKED_ROWS_MAX} rows with SKIP LOCKED or FOR KEY SHARE",
            hint="Lock the rows in several statements.",
        )


async def in_parts(keys: Sequence[bytes]) -> KeyParts:
    """Yield keys as `Execution.lock_many` takes them."""
    for begin in range(0, len(keys), CHECKED_KEYS_MAX):
        yield keys[begin : begin + CHECKED_KEYS_MAX]


def unrecorded_run(run: Run) -> Run:
    """Return a run whose cached results are forgotten with it, because its reads may never be recorded."""
    search = run.fork()
    search.shared = dict(run.shared)
    return search


def key_finders(tables: Sequence[LockedTable], wait: RowWait, columns: Sequence[str]) -> dict[LockStrength, Callable[[Row], list[bytes]]]:
    """Return a `key_finder` for each strength among the tables that wait in some way."""
    groups = {strength: [each for each in tables if each.wait is wait and each.strength is strength] for strength in LockStrength}
    return {strength: key_finder(group, columns) for strength, group in groups.items() if group}


def locker(tables: Sequence[LockedTable], columns: Sequence[str]) -> Callable[[Sequence[Row], Run], Awaitable[None]]:
    """Return the function that locks rows in those tables that do not skip them."""
    finders = [(wait, *each) for wait in (RowWait.NOWAIT, RowWait.WAIT) for each in key_finders(tables, wait, columns).items()]

    async def lock_all(rows: Sequence[Row], run: Run) -> None:
        for wait, strength, keys_of in finders if rows else ():
            keys: dict[bytes, None] = {}
            for part in slices(rows, len(tables)):
                keys |= dict.fromkeys([key for row in part for key in keys_of(row)])
                await pause(part)
            if len(keys) > bulk_limits.LOOKED_UP_KEYS_MAX and strength is not LockStrength.KEY_SHARE:
                await run.execution.lock_many(in_parts(sorted(keys)), strength, wait, is_checked=True)
            else:
                check_count(len(keys))
                await run.execution.lock(list(keys), wait, strength)
            run.execution.txn.rely_on_locks(keys, strength)

    return lock_all


def compile_lock_rows(lock: LockRows, compile_: Compiler) -> Producer:
    """Compile FOR UPDATE, with or without NOWAIT."""
    source, lock_all = compile_(lock.source), locker(lock.tables, lock.source.columns)

    async def give_locked(rows: Sequence[Row], locked: int, run: Run, consume: Consumer, wanted: int) -> int:
        """Give rows of which the first are locked, and lock the others when they are wanted."""
        wanted = await give(rows[:locked], run, consume, wanted)
        while wanted > 0 and (part := rows[locked : locked + wanted]):
            await lock_all(part, run)
            locked, wanted = locked + len(part), await give(part, run, consume, wanted)
        return wanted

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted
            wanted = await give_locked(rows, 0, run, consume, wanted)
            return wanted

        txn = run.execution.txn
        if lock.has_effects:
            return await (take(await collect(source, run)) if wanted > ALL // 2 else source(run, take, wanted))
        while True:
            with txn.unrecorded() as reads:
                rows = await collect(source, unrecorded_run(run))
            read_ts = txn.read_ts
            await lock_all(rows[:wanted], run)
            if txn.read_ts == read_ts:
                reads.keep()
                return await give_locked(rows, wanted, run, consume, wanted)

    return produce
