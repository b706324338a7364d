"""Finds the rows that an UPDATE or DELETE changes, for a condition that the evaluator can compute.

    WHERE fixes whole keys           lock and get the rows
    few entries of an index match    get their rows ▸ evaluate ▸ lock
    few rows in the key span         scan ▸ evaluate ▸ lock
    many rows                        a query, which filters them on their nodes

Invariants:
- All rows are read before the caller writes the first, because reads also find flushed writes.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing
from functools import partial

import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.bound import conjuncts_of, is_literal
from dsdb.sql.bind.writes.target_table import Target
from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.execute.dml.lock_found_rows import FOUND_ROWS_LOCKED_MAX, find_and_lock, lock_rows
from dsdb.sql.execute.engine.spool import Spool
from dsdb.sql.execute.query.index_entries import TooManyEntriesError, read_row_keys
from dsdb.sql.execute.query.lock_found import lock_found
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.result import as_batches
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import Compiled, StatementBinder
from dsdb.sql.memory_budget import HeldRows, tied
from dsdb.sql.plan.index_paths import IndexPath, best_path, index_paths
from dsdb.sql.plan.spans import KeyAccess, key_access
from dsdb.sql.ports import LeafStage
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.slices import SLICE_ROWS_MAX, pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.storage.encoding.row_arrow import field_name

FEW_ROWS = 1_000
"""Up to so many rows are filtered by the evaluator, which is then faster than a query."""


class RowFinder:
    """Finds the rows of a table for a condition that the evaluator can compute.

    In a small table it reads and filters all rows.  In a large one it runs a query, which filters them on their nodes.
    """

    def __init__(self, where: exp.Expr | None, target: Target, binder: StatementBinder, query: Callable[[], QueryPlan]) -> None:
        """query: plans a SELECT of the same rows."""
        self._target = target
        self._binder = binder
        self._plan_query = query
        self._query: QueryPlan | None = None
        conjuncts = conjuncts_of(where)
        self._access: KeyAccess = key_access(target.table, conjuncts, target.columns)
        self.is_point = self._access.is_point
        """Whether the condition fixes the primary key."""
        self.keys = self._access.key_finder()
        """Returns the keys that a point access names for some parameters."""
        self._is_narrowed = bool(self._access.equal or self._access.lower or self._access.upper)
        paths = [] if self._access.is_point else index_paths(target.table, conjuncts, target.columns)
        self._path = best_path(paths, self._access)
        conditions = () if self._path is None else self._path.row_conditions
        self._conditions = [binder.compile(condition, target.columns) for condition in conditions]
        self.filters: list[Compiled] = [binder.compile(residual, target.columns) for residual in self._access.residual]
        """The conditions that the keys do not decide."""
        if self.filters and not self._access.equal and where is not None and any(map(is_literal, where.walk())):
            self._query = query()  # literals are bound only now
        layout = target.rows.layout
        self._names = tuple(field_name(column.column_id) for column in layout.columns)
        self._result_columns = [ResultColumn(column.name, column.type) for column in target.table.columns]

    async def rows(self, execution: Execution) -> list[Row]:
        """Return all rows."""
        if self.is_point:
            return _passing(await self._get(execution), self.filters, execution)
        found: HeldRows[Row] = HeldRows("the rows to change need")
        async with aclosing(self.parts(execution)) as parts:
            async for part in parts:
                found.take(part)
        return found

    async def parts(self, execution: Execution) -> AsyncGenerator[list[Row], None]:
        """Read all rows, then yield them in parts.  So the caller's writes between two parts do not affect the search.

        If there are few rows, they are locked (`lock_found_rows`).
        """
        if self._path is not None and execution.may_use_indexes():
            try:
                yield await self._by_index(self._path, execution)
                return
            except TooManyEntriesError:
                pass  # a scan is faster
        with execution.txn.unrecorded() as reads:
            batches, filters = await self._scan(execution)
        batches.reverse()
        first: list[Row] = []
        while batches and len(first) <= FOUND_ROWS_LOCKED_MAX:
            first += await self._passing_of(batches.pop(), filters, execution)
        is_few = 0 < len(first) <= FOUND_ROWS_LOCKED_MAX and not batches
        if is_few and await lock_rows([self._target.rows.key(row) for row in first], execution):
            first = []
            batches, filters = await self._scan(execution)
            batches.reverse()
        else:
            reads.keep()
        if first:
            yield first
        while batches:
            # Free each batch after use.
            passed = await self._passing_of(batches.pop(), filters, execution)
            if passed:
                yield passed

    async def _passing_of(self, batch: pa.RecordBatch, filters: Sequence[Compiled], execution: Execution) -> list[Row]:
        passed: list[Row] = []
        for part in slices(rows_of_batch(batch, self._result_columns), len(self._result_columns)):
            passed += _passing(part, filters, execution)
            await pause(part)
        return passed

    def explain(self) -> list[str]:
        """Return the lines for EXPLAIN."""
        how = "Point Get" if self._access.is_point else "Scan of a key span" if self._is_narrowed else "Full Scan"
        if self._path is not None:
            how = f"Look-up by index {self._path.index.name}"
        return [f"  -> {how} on {self._target.table.name}" + (", filtered" if self.filters else "")]

    async def _by_index(self, path: IndexPath, execution: Execution) -> list[Row]:
        """Find rows by an index, and lock them.  Raises TooManyEntriesError."""
        rows, txn = self._target.rows, execution.txn

        find_keys = partial(read_row_keys, rows, path, FEW_ROWS, execution)

        def passing(stored: Sequence[bytes | None]) -> list[Row]:
            return _passing([rows.decode(value) for value in stored if value is not None], self._conditions, execution)

        async def find() -> list[Row]:
            return passing(await txn.get(await find_keys()))

        if path.access.is_point:
            return passing((await lock_found(find_keys, execution.get_for_update, execution))[1])
        return await find_and_lock(find, lambda found: [rows.key(row) for row in found], execution)

    async def _get(self, execution: Execution) -> list[Row]:
        if execution.next_parameters:
            await execution.lock_ahead(self.keys)
        keys = self.keys(execution.parameters)
        decode = self._target.rows.decode
        return [decode(value) for value in await execution.get_for_update(keys) if value is not None]

    async def _scan(self, execution: Execution) -> tuple[list[pa.RecordBatch], Sequence[Compiled]]:
        """Read the rows.  Return them with the filters that they have not passed yet."""
        if not self.filters or self._access.equal:
            return await self._read(execution), self.filters
        few = await self._read(execution, FEW_ROWS + 1)
        if sum(batch.num_rows for batch in few) <= FEW_ROWS:
            return few, self.filters
        if self._query is None:
            self._query = self._plan_query()
        try:
            result = await self._query.result(execution)
            return await _gather(as_batches(result), execution.services.engine.spool()), ()
        except NumericOutOfRangeError:
            # A number has more digits than the engine supports.  The evaluator supports them all.
            return await self._read(execution), self.filters

    async def _read(self, execution: Execution, limit: int | None = None) -> list[pa.RecordBatch]:
        access = self._access
        spans = access.spans(execution.parameters) if self._is_narrowed else (self._target.rows.span,)
        scan = self._target.rows.scan(range(len(self._names)), self._names, spans=spans, limit=limit)
        if not spans:
            return []
        stage = LeafStage(scan=scan, ordered=True)
        return await _gather(execution.services.runner.run(stage, execution.txn), execution.services.engine.spool())


def _passing(rows: list[Row], filters: Sequence[Compiled], execution: Execution) -> list[Row]:
    for holds in filters:
        rows = [row for row in rows if holds(row, execution.parameters) is True]
    return rows


async def _gather(rows: AsyncIterator[pa.RecordBatch], spool: Spool) -> list[pa.RecordBatch]:
    """Gather a stream of batches, in small slices.  Those that exceed the memory limit are in a file."""
    first = await anext(rows, None)
    if first is None:
        return []
    with spool.part(first.schema) as part:
        await part.add(first)
        async for batch in rows:
            await part.add(batch)
        batches: list[pa.RecordBatch] = part.table().to_batches(max_chunksize=SLICE_ROWS_MAX)
    # The caller forgets the last one last.
    return [*batches[:-1], *(tied(batch, spool) for batch in batches[-1:])]
