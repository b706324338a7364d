"""Computes scalars for all rows of an Arrow batch.

    a column, perhaps with a cast that changes no value ─▶ its array          no column ─▶ evaluated once
    pure, over many rows ─▶ one query in DuckDB                               others ─▶ row by row

Invariants:
- The values and the errors are those of the evaluator.  If DuckDB fails in any way, the evaluator computes the batch again.
- Volatile calls are made once for each row, in the order of the rows.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.duckdb.printer import duckdb_output, render
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.long_values import needs_thread
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.operators.steps import Step, projecting
from dsdb.sql.execute.writes.column_casts import cast_unchanged
from dsdb.sql.ir.evaluate import is_fixed, most_looked_up_branches
from dsdb.sql.ir.properties import is_effect, is_volatile
from dsdb.sql.ir.rewriting import column_names, nodes_in, substitute_parameters
from dsdb.sql.ir.scalars import Cast, ColumnRef, Scalar
from dsdb.sql.plan.operators import PlannedQuery, subplans_in
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import pause, slice_rows
from dsdb.sql.resources.worker_thread import evaluate_in_thread, run_in_thread_if_heavy
from dsdb.sql.rows.result_columns import ResultColumn, arrow_type
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.table_rows import Row, out_of_range
from dsdb.sql.table.writer import RowFunction
from dsdb.storage.batch_sizes import BATCH_BYTES, bytes_of, pieces
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    from dsdb.sql.bind.scalars.json_building import with_row_pieces
    from dsdb.sql.duckdb.runtime import duckdb_errors

DUCKDB_BRANCHES_MAX = 200
SLICE_BYTES = 512 << 10
"""Operands that are evaluated row by row without a pause."""


class ColumnValues:
    """Scalars over batches with some columns.

    evaluator: compiles planned scalars; or for each bound scalar its compiled function.
    """

    def __init__(self, scalars: Sequence[Scalar], columns: Sequence[ResultColumn], evaluator: Compiler | Sequence[RowFunction]) -> None:
        self._scalars, self._evaluator = scalars, evaluator
        self._positions = {column.name: position for position, column in enumerate(columns)}
        self._layouts = [layout_column(0, column.type) for column in columns]
        self._bare = {at: self._positions[node.name] for at, node in enumerate(scalars) if isinstance(node, ColumnRef)}
        casts = {at: node.operands[0] for at, node in enumerate(scalars) if isinstance(node, Cast)}
        self._cast = {at: operand for at, operand in casts.items() if isinstance(operand, ColumnRef)}
        self.may_read = not all(map(is_immediate, scalars))
        """Whether sub-queries or functions may read tables."""
        self._fixed = [at for at, node in enumerate(scalars) if is_immediate(node) and is_fixed(node)]
        self._pure = [at for at, node in enumerate(scalars) if at not in self._bare and at not in self._fixed and _is_pure(node)]
        self._steps: dict[tuple[int, ...], Step] = {}
        """By the numbers of their scalars."""

    async def of(self, batch: pa.RecordBatch, run: Run) -> list[pa.Array]:
        """Return an array for each scalar, in the Arrow form of its type.  Raises the errors of the expressions."""
        types = [arrow_type(node.type) for node in self._scalars]
        if not batch.num_rows:
            return [pa.nulls(0, type_) for type_ in types]
        found = {at: batch.column(position) for at, position in self._bare.items()}
        for at, operand in self._cast.items():
            array = cast_unchanged(batch.column(self._positions[operand.name]), operand.type, self._scalars[at].type)
            found |= {} if array is None else {at: array}
        if self._fixed:
            firsts = pa.repeat(0, batch.num_rows)
            found |= {at: value.take(firsts) for at, value in zip(self._fixed, await self._by_rows(self._fixed, batch[:1], run))}
        if batch.num_rows > bulk_limits.ROWS_ONE_BY_ONE_MAX and self._layouts and (pure := [at for at in self._pure if at not in found]):
            with suppress(SqlError, duckdb_errors.DuckdbFaultError):
                found |= zip(pure, await self._in_duckdb(pure, batch, run))
        if others := [at for at in range(len(types)) if at not in found]:
            found |= zip(others, await self._by_rows(others, batch, run))
        return [found[at] if found[at].type == type_ else found[at].cast(type_) for at, type_ in enumerate(types)]

    def _operands(self, scalars: Sequence[Scalar]) -> list[str]:
        """Return the names of the columns that some scalars read."""
        passed = [name for node in scalars for plan in subplans_in(node) for name in plan.arguments.columns]
        return sorted(column_names(scalars).union(passed).intersection(self._positions))

    async def _in_duckdb(self, chosen: Sequence[int], batch: pa.RecordBatch, run: Run) -> list[pa.Array]:
        scalars = [self._scalars[at] for at in chosen]
        # Counting the rows needs some column.
        names = self._operands(scalars) or list(self._positions)[:1]
        with large_values_as_tables() as large_values:
            outputs = [duckdb_output(render(substitute_parameters(with_row_pieces(node), run.values)), node.type) for node in scalars]
        listed = ", ".join([f"{output} AS value_{number}" for number, output in enumerate(outputs)])
        inputs = {"given": pa.table([batch.column(self._positions[name]) for name in names], names=names), **large_values}
        if large_values:
            # DuckDB joins with these tables, and may change the order of the rows.
            inputs["given"] = inputs["given"].append_column("place", pa.array(range(batch.num_rows)))
        sql = f"SELECT {listed} FROM given{' ORDER BY place' if large_values else ''}"
        return [column.combine_chunks() for column in (await run.execution.services.duckdb.run(sql, inputs, is_bounded=True)).columns]

    async def _by_rows(self, chosen: Sequence[int], batch: pa.RecordBatch, run: Run) -> list[pa.Array]:
        scalars = [self._scalars[at] for at in chosen]
        step = self._steps[tuple(chosen)] = self._steps.get(tuple(chosen)) or await run_in_thread_if_heavy(self._step, chosen)
        read = {self._positions[name] for name in self._operands(scalars)}
        layouts = [layout_column(0, node.type) for node in scalars]
        parts: list[list[pa.Array]] = []
        size_of = partial(bytes_of, batch.select(sorted(read)))
        for part in pieces(range(batch.num_rows), size_of, SLICE_BYTES, slice_rows(len(read) + len(chosen))):
            made = await step(list(datum_rows(self._layouts, batch.slice(part.start, len(part)), read)) or [()] * len(part), run)
            try:
                parts.append(list(map(datums_to_arrow, layouts, zip(*made))))
            except ValueRangeError as error:
                raise out_of_range("a computed value", error) from error
            await pause(range(batch.num_rows))
        return [await _joined(arrays) for arrays in zip(*parts)]

    def _step(self, chosen: Sequence[int]) -> Step:
        if callable(self._evaluator):
            return projecting([self._scalars[at] for at in chosen], list(self._positions), self._evaluator)
        return evaluating([self._evaluator[at] for at in chosen], is_slow=needs_thread(self._scalars))


async def _joined(arrays: Sequence[pa.Array]) -> pa.Array:
    is_large = sum([array.get_total_buffer_size() for array in arrays]) > BATCH_BYTES
    return await evaluate_in_thread(pa.concat_arrays, arrays) if is_large else pa.concat_arrays(arrays)


def evaluating(functions: Sequence[RowFunction], *, is_slow: bool) -> Step:
    """Return the step that turns each row into the values of compiled scalars."""

    async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        def values() -> list[Row]:
            return [tuple([function(row, run.values) for function in functions]) for row in rows]

        return await evaluate_in_thread(values) if is_slow else values()

    return step


def _is_pure(node: Scalar) -> bool:
    """Tell whether DuckDB may compute a scalar, as often and in whatever order it likes.

    It would test all branches of a long CASE for each row, where the evaluator looks up the right one.
    """
    if most_looked_up_branches(node) > DUCKDB_BRANCHES_MAX:
        return False
    return not any(is_effect(part) or is_volatile(part) or isinstance(part, PlannedQuery) for part in nodes_in(node))
