"""Locks the rows of a query until the transaction ends.

    LockRows     search, unrecorded ─▶ lock the rows ─┬─ the read timestamp is unchanged    record the reads
                                                      └─ the wait for locks has moved it    search again; rows that are locked stay so
    SkipLocked   search for keys, unrecorded ─▶ lock those that are free ─▶ run the query for each of these ─▶ until there are enough

With recorded reads, a transaction that has waited for a lock would find that the row it read has changed, and would have to start again.
SKIP LOCKED cannot be serializable in what it leaves out: only the rows that it gives count as read.

Invariants:
- Every row of the answer is locked, and the query gives it at the transaction's read timestamp.
- No lock is taken while reads are unrecorded, because a lock may move the read timestamp, which must check all recorded reads.
- SKIP LOCKED locks no more rows than LIMIT and OFFSET ask for, but for those that had changed.
"""

from collections.abc import Awaitable, Callable, Sequence

from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.execute.dml import bulk_limits
from dsdb.sql.execute.operators.expressions import Compile, positions_of
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, collect, give
from dsdb.sql.execute.operators.steps import compile_counts
from dsdb.sql.execute.services import LOCKED_ROWS_MAX
from dsdb.sql.plan.operators import LockedTable, LockRows, SkipLocked
from dsdb.sql.ports import KeyParts, LockStrength, RowWait
from dsdb.sql.slices import pause, slices
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.sql.table.writer import CHECKED_KEYS_MAX

CANDIDATES_MIN = 32
"""Keys that SKIP LOCKED looks for first, when a LIMIT asks for fewer: most of the time some of them are free."""


def key_finder(tables: Sequence[LockedTable], columns: Sequence[str]) -> Callable[[Row], list[bytes]]:
    """Return the function that gives a row's key in each of some tables."""
    positions = positions_of(columns)
    finders = [(rows_of(each.table).key_of, picker([positions[name] for name in each.key])) for each in tables]
    return lambda row: [key_of(values(row)) for key_of, values in finders]


def _check_count(rows: int) -> None:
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


def _key_finders(tables: Sequence[LockedTable], wait: RowWait, columns: Sequence[str]) -> dict[LockStrength, Callable[[Row], list[bytes]]]:
    """Return a `key_finder` for each strength among the tables that wait in some way."""
    groups = {strength: [each for each in tables if each.wait is wait and each.strength is strength] for strength in LockStrength}
    return {strength: key_finder(group, columns) for strength, group in groups.items() if group}


def _locker(tables: Sequence[LockedTable], columns: Sequence[str]) -> Callable[[Sequence[Row], Run], Awaitable[None]]:
    """Return the function that locks rows in those tables that do not skip them."""
    finders = [(wait, *each) for wait in (RowWait.NOWAIT, RowWait.WAIT) for each in _key_finders(tables, wait, columns).items()]

    async def lock_all(rows: Sequence[Row], run: Run) -> None:
        for wait, strength, keys_of in finders if rows else ():
            keys: dict[bytes, None] = {}
            for part in slices(rows, len(tables)):
                keys |= dict.fromkeys([key for row in part for key in keys_of(row)])
                await pause(part)
            if len(keys) > bulk_limits.LOOKED_UP_KEYS_MAX and strength is not LockStrength.KEY_SHARE:
                await run.execution.lock_many(in_parts(sorted(keys)), strength, wait, is_checked=True)
            else:
                _check_count(len(keys))
                await run.execution.lock(list(keys), wait, strength)

    return lock_all


def compile_lock_rows(lock: LockRows, compile_: Compile) -> Producer:
    """Compile FOR UPDATE, with or without NOWAIT."""
    source, lock_all = compile_(lock.source), _locker(lock.tables, lock.source.columns)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        txn = run.execution.txn
        if lock.has_effects:
            rows = await collect(source, run)
            await lock_all(rows, run)
            return await give(rows, run, consume, wanted)
        while True:
            with txn.unrecorded() as reads:
                rows = await collect(source, unrecorded_run(run))
            read_ts = txn.read_ts
            await lock_all(rows, run)
            if txn.read_ts == read_ts:
                reads.keep()
                return await give(rows, run, consume, wanted)

    return produce


def compile_skip_locked(skip: SkipLocked, compile_: Compile) -> Producer:
    """Compile FOR UPDATE SKIP LOCKED."""
    source, candidates = compile_(skip.source), compile_(skip.candidates)
    keys_of = key_finder([each for each in skip.tables if each.wait is RowWait.SKIP], skip.candidates.columns)
    finders = _key_finders(skip.tables, RowWait.SKIP, skip.candidates.columns)
    lock_others, counts = _locker(skip.tables, skip.candidates.columns), compile_counts(skip.limit, skip.offset, compile_)

    async def free_rows(part: Sequence[Row], run: Run) -> dict[Row, list[Row]]:
        """Lock the candidates that are free, and return the rows that the query still gives for them."""
        skipped: set[bytes] = set()
        for strength, finder in finders.items():
            keys = list(dict.fromkeys(key for row in part for key in finder(row)))
            skipped |= {key for key, (is_locked, _) in zip(keys, await run.execution.lock(keys, RowWait.SKIP, strength)) if not is_locked}
        await lock_others([row for row in part if skipped.isdisjoint(keys_of(row))], run)
        return {row: await collect(source, run.with_arguments(row, skip.after)) if skipped.isdisjoint(keys_of(row)) else [] for row in part}

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        limit, offset = await counts(run)
        missing, tried = min(limit + offset, ALL) if limit else 0, dict[Row, list[Row]]()
        count = max(missing, CANDIDATES_MIN)
        while missing > 0:
            count = min(count, LOCKED_ROWS_MAX + 1)
            with run.execution.txn.unrecorded():
                found = await collect(candidates, unrecorded_run(run).with_arguments((count,), skip.after))
            # A row of one table is a candidate once for each row that it joins with.
            waiting = [row for row in found if row not in tried]
            while waiting and missing > 0:
                part, waiting = waiting[:missing], waiting[missing:]
                _check_count(len(tried) + len(part))
                tried |= await free_rows(list(dict.fromkeys(row for row in part if row not in tried)), run)
                missing -= sum(bool(tried[row]) for row in part)
            if len(found) < count:
                break
            _check_count(count if missing > 0 else 0)
            count *= 8
        return await give([row for rows in tried.values() for row in rows], run, consume, wanted)

    return produce
