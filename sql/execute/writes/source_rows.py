"""Reads all rows of a write's source, and locks those of the table.

    search, unrecorded ─▶ lock the rows ─┬─ the read timestamp is unchanged    record the reads
                                         └─ the wait for locks has moved it    search again, at the new timestamp

So statements that change the same rows wait for each other.  With recorded reads, a statement that has waited for a lock would find that
the row it read has changed, and would have to start again.

Invariants:
- The returned rows were read, and recorded, at the transaction's read timestamp.
- Locks only save retries.  A serializable transaction locks the rows of its first search, and a weaker one those of each search until it
  has all.  Many rows are locked only after a conflict, or in a weaker transaction block.
- A serializable search that finds many rows records the filters of its scans, so writers of other rows are no conflict (`scan_filters`).
- A streamed source runs once, and its rows are locked before their changes are stored.
- Many rows stay in Arrow form, in a file if they exceed the memory limit.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, closing
from functools import cached_property
from typing import TypeAlias

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.duckdb_operators import Trials, duckdb_result
from dsdb.sql.execute.operators.duckdb_runs import WRITTEN_SHARE, gathered, row_parts, table_of
from dsdb.sql.execute.operators.locks import unrecorded_run
from dsdb.sql.execute.operators.next_values import with_nextval, without_nextval
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import ALL, Collected, Consumer, Producer, Run
from dsdb.sql.execute.operators.steps import Step
from dsdb.sql.execute.writes.bulk_changes import is_large
from dsdb.sql.execute.writes.key_groups import KeySorter
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.plan.operators import Adaptive, DuckdbQuery, Locking, Mutate
from dsdb.sql.ports.transactions import LockStrength
from dsdb.sql.resources.memory_budget import size_of_rows
from dsdb.sql.resources.slices import SLICE_ROWS_MAX, pause, slices
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import CHECKED_KEYS_MAX

with deferrable_imports():
    from dsdb.sql.execute.writes.scan_filters import ScanFilters

FOUND_ROWS_LOCKED_MAX = 64
"""A serializable statement that finds more rows locks none at its first attempt."""
SEARCHES_MAX = 20
"""Searches whose rows a weaker statement locks.  Each one after the first can meet only rows that others have changed since."""

LISTED_TIMES = 50
"""Rows of short literals take up to this many times the memory of their text."""

SENT_ROWS = object()
"""In `Run.shared`: the table that replaces the VALUES of an INSERT."""

Found: TypeAlias = Sequence[Row] | pa.Table


def is_in_memory(mutate: Mutate) -> bool:
    """Tell whether the rows of a write's source are in memory anyway: those that a scan by keys has locked, or the one row of an INSERT."""
    is_keyed = mutate.locking is Locking.NONE and mutate.write.command != INSERT and not mutate.write.table.is_view
    return is_keyed or (mutate.is_listed and not mutate.source.columns)


class SourceRows:
    """The compiled source of a write.  changing: returns those of some rows that the write will change, if it leaves some alone."""

    def __init__(self, mutate: Mutate, compile_: Compiler, changing: Step | None = None) -> None:
        self._changing = changing
        source = without_nextval(mutate.source)
        self._adds_numbers = source is not mutate.source
        self._mutate = mutate
        self._compile = compile_
        self.columns = tuple(map(ResultColumn, mutate.source.columns, mutate.source_types))
        self._trials = Trials(source, compile_) if isinstance(source, Adaptive) else None
        self._in_duckdb = source.in_duckdb if isinstance(source, Adaptive) else source if isinstance(source, DuckdbQuery) else None
        self._tuples = compile_.rows(source) if is_in_memory(mutate) else None
        self._stream = compile_(mutate.source) if mutate.is_streamed else None
        self._by_rows = None if self._in_duckdb or self._tuples else compile_(source)

    async def read(self, run: Run) -> Found:
        """Return all rows.  Raises SqlErrors, PortError."""
        write, locking, txn = self._mutate.write, self._mutate.locking, run.execution.txn
        if self._tuples is not None:
            return await self._tuples(run, ALL)
        if write.is_statement and (sent := run.shared.get(SENT_ROWS)) is not None:
            return sent
        if locking is not Locking.BEFORE_RECORDING:
            found = await self._search(run)
            if locking is Locking.AFTER_EFFECTS:
                await self._lock(found, run)
            return found
        is_weak = run.execution.is_weak
        locked: Found | None = None
        locking_searches = SEARCHES_MAX if is_weak else 1
        while True:
            with txn.unrecorded() as reads:
                found = await self._search(unrecorded_run(run))
            if not locking_searches or not await self._lock(found, run, locked):
                is_filtered = not is_weak and len(found) > bulk_limits.ROWS_ONE_BY_ONE_MAX
                reads.keep(self._filters.of_run(run) if is_filtered else None)
                return found
            locked, locking_searches = found, locking_searches - 1

    async def stream(self, consume: Consumer, writing: Writing) -> None:
        """Give the rows as they come, if the write `is_streamed`.  Single rows are locked together, when it stores its changes."""
        assert self._stream is not None, "the write is streamed"
        run, unlocked, count = writing.run, list[Row](), 0
        if self._mutate.locking is Locking.NONE:
            await self._stream(run, consume, ALL)
            return

        async def take(rows: Sequence[Row]) -> int:
            unlocked.extend(rows)
            if len(rows) > 1 or len(unlocked) > bulk_limits.ROWS_ONE_BY_ONE_MAX:
                await lock_found()
            return await consume(rows)

        async def lock_found() -> None:
            nonlocal unlocked, count
            rows, unlocked, count = unlocked, [], count + len(unlocked)
            if _is_locking(run.execution, count):
                await self._lock(rows, run)

        writing.lock_found = lock_found
        await self._stream(run, take, ALL)
        await lock_found()

    @cached_property
    def _filters(self) -> ScanFilters:
        return ScanFilters(self._mutate.tables, self._compile)

    async def _search(self, run: Run) -> Found:
        if self._in_duckdb is None:
            assert self._by_rows is not None, "one of the executors runs it"
            return await (_listed(self._by_rows, run) if self._mutate.is_listed else gathered(self._by_rows, run, self.columns))
        rows = None if self._trials is None else await self._trials.rows(run)
        if rows is not None and not self._adds_numbers:
            return rows
        try:
            execution = run.execution.with_parameters(run.values)
            if rows is None:
                result = await duckdb_result(self._in_duckdb, run, execution, self._compile)
            else:
                result = Result("", columns=self._in_duckdb.results, rows=rows)
            found = await with_nextval(self._mutate.source, await table_of(result, execution, share=WRITTEN_SHARE), run)
        except NumericOutOfRangeError:
            if self._trials is None or self._mutate.write.command == INSERT:
                raise
            # A number has more digits than DuckDB supports.  The evaluator supports them all.
            return await gathered(self._trials.by_rows, run, self.columns)
        if len(found) > FOUND_ROWS_LOCKED_MAX or is_large(found):
            return found
        return [row for batch in found.to_batches() for row in rows_of_batch(batch, self.columns)]

    async def _lock(self, found: Found, run: Run, locked: Found | None = None) -> bool:
        """Lock the table's rows among the found ones.  Return whether the read timestamp has moved.  locked: by the search before."""
        write, execution = self._mutate.write, run.execution
        if not len(found) or not _is_locking(execution, len(found)):
            return False
        read_ts = None if execution.txn.is_speculative else await execution.txn.read_timestamp()
        strength = execution.write_strength(deletes=write.deletes)
        if len(found) > bulk_limits.ROWS_ONE_BY_ONE_MAX:
            if isinstance(found, pa.Table) and isinstance(locked, pa.Table) and self._changing is None and write.partitions is None:
                found = await _rows_besides(found, locked, write.target.rows.key_positions, execution)
            await lock_in_order(self._keys(found, run), strength, execution)
        else:
            is_few = not isinstance(found, pa.Table) and len(found) <= SLICE_ROWS_MAX
            keys = await self._keys_of(found, run) if is_few else [key async for part in self._keys(found, run) for key in part]
            if keys:
                await execution.lock(keys, strength=strength)
        return not execution.txn.is_speculative and await execution.txn.read_timestamp() != read_ts

    async def _keys_of(self, rows: Sequence[Row], run: Run) -> list[bytes]:
        """Return the keys of the table's rows among some found ones.  Below SERIALIZABLE, only those that the write will change."""
        key_of, first = self._mutate.write.key_of, self._mutate.write.target.rows.key_positions[0]
        if self._changing is not None and run.execution.is_weak:
            rows = await self._changing(rows, run)
        return [key_of(row) for row in rows if row[first] is not None]

    async def _keys(self, found: Found, run: Run) -> AsyncGenerator[list[bytes]]:
        """Do the same for any number of rows, in parts."""
        write, rows = self._mutate.write, self._mutate.write.target.rows
        if not isinstance(found, pa.Table):
            for part in slices(found, len(rows.key_positions)):
                yield await self._keys_of(part, run)
                await pause(part)
        elif (self._changing is not None and run.execution.is_weak) or write.partitions is not None:
            async with aclosing(row_parts(found, self.columns)) as parts:
                async for some in parts:
                    yield await self._keys_of(some, run)
        else:
            for batch in found.select(rows.key_positions).to_batches(max_chunksize=CHECKED_KEYS_MAX):
                yield rows.keys_of(batch.filter(batch.column(0).is_valid()).columns)
                await turn()


async def _rows_besides(found: pa.Table, known: pa.Table, key_positions: Sequence[int], execution: Execution) -> pa.Table:
    """Return the found rows whose keys no known row has."""
    names = [f"key_{at}" for at in key_positions]
    new, old = (rows.select(key_positions).rename_columns(names) for rows in (found, known))
    tables = {"new_rows": new.append_column("place", pa.array(np.arange(len(new)))), "old_rows": old}
    sql = f"SELECT place FROM new_rows ANTI JOIN old_rows USING ({', '.join(names)})"
    places = (await execution.services.duckdb.run(sql, tables, is_bounded=True)).column(0).to_numpy()
    return await evaluate_in_thread(found.filter, np.isin(np.arange(len(found)), places)) if len(places) else found[:0]


async def lock_in_order(parts: AsyncGenerator[Sequence[bytes]], strength: LockStrength, execution: Execution) -> None:
    """Lock many keys that a statement may write.  They come in any order, and are locked in key order, like those of other statements."""
    with closing(KeySorter(execution.services.duckdb.spill_directory)) as sorter:
        async with aclosing(parts):
            async for keys in parts:
                await sorter.add(keys, ())
        await execution.lock_many(sorter.keys(CHECKED_KEYS_MAX), strength)


def _is_locking(execution: Execution, rows: int) -> bool:
    """Tell whether a write locks its rows.  Many locks cost as much as the write, and only a weak transaction block cannot try first."""
    if execution.attempt.is_retry or execution.attempt.is_replay or (execution.is_weak and execution.is_in_txn_block):
        return True
    return rows <= (bulk_limits.ROWS_ONE_BY_ONE_MAX if execution.is_weak else FOUND_ROWS_LOCKED_MAX)


async def _listed(produce: Producer, run: Run) -> list[Row]:
    """Return the rows of VALUES.  Those of a text count as that text does, unless expressions make them much larger."""
    found, allowed = Collected(ALL), LISTED_TIMES * len(run.execution.text)
    uncounted: list[Row] = []

    async def take(rows: Sequence[Row]) -> int:
        nonlocal allowed
        allowed -= size_of_rows(rows) if len(rows) > 1 else allowed + 1
        if allowed < 0:
            return await found.take(rows)
        uncounted.extend(rows)
        return ALL

    await produce(run, take, ALL)
    return uncounted + found.rows if uncounted else found.rows
