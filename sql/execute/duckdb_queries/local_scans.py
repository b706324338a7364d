"""Reads the tables of a query that runs locally: the small ones first, and then the large ones by their keys (`key_transfer`).

Invariants:
- The conditions of a table that gives keys are evaluated twice, so they must not be volatile or call Python.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import pyarrow as pa
import trio

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.duckdb_queries.key_transfer import CONDITIONS_SHARE, Filter, JoinInput, transfer_keys, with_key_bounds
from dsdb.sql.functions.python_udfs import udfs_in
from dsdb.sql.ir.evaluate import compile_row, is_evaluable
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.plan.duckdb_plans.inner_keys import inner_key_edges
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.constrained_rows import constrained_rows, has_only_constraints
from dsdb.sql.plan.runs.stages import scan_name, view_sql
from dsdb.sql.plan.strategy import RunLocally
from dsdb.sql.ports.stages import KeyEdge, TableScan
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.python.vector_functions import functions_in
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import array_to_datums, arrow_type
from dsdb.timeline import statement_progress

LARGE_ROWS_MIN = 500_000
"""DuckDB joins fewer rows in about the time that it takes to find the keys."""
FEW_ROWS_MAX = 200
"""Testing this many rows one by one takes less time than a query in DuckDB."""
CONSTRAINED_ROWS_MAX = 200_000
"""DuckDB tests more rows faster than Arrow does, if they have texts."""
_EDGES = "all edges"
"""A key of `SelectPlan.memos`."""


async def read_scans(
    strategy: RunLocally,
    parameters: Sequence[Datum],
    txn: Transaction,
    runner: StageRunner,
    duckdb: DuckdbRunner,
    report: QueryReport,
) -> dict[str, pa.Table] | None:
    """Return the scans, by `scan_name`, without most rows that join with nothing; None if they are too large, or not all here any more."""
    plan, bytes_left = strategy.plan, duckdb.exchange_bytes_max
    scans = {leaf.input_name: scan for leaf, scan in zip(plan.leaves, strategy.scans, strict=True)}
    progress = statement_progress()
    progress.begin(len(scans) + 1)

    async def read(wanted: dict[str, TableScan]) -> list[pa.Table] | None:
        nonlocal bytes_left
        tables = await runner.read_local([*wanted.values()], txn, bytes_max=bytes_left, reports=[*map(report.stage, wanted)])
        bytes_left -= sum([table.get_total_buffer_size() for table in tables or ()]) if large else 0
        progress.finish_stages(len(tables or ()))
        return tables

    async def read_large(name: str, filters: Sequence[Filter]) -> pa.Table | None:
        tables = await read({name: with_key_bounds(scans[name], filters)})
        return None if tables is None else tables[0]

    edges = await run_in_thread_if_heavy(_all_edges, plan) if len(plan.leaves) > 1 else ()
    large = {edge.target for edge in edges if strategy.table_rows.get(edge.target, 0) >= LARGE_ROWS_MIN}
    small = {name: scan for name, scan in scans.items() if name not in large}
    if (found := await read(small) if small else []) is None:
        return None
    tables = dict(zip(small, found, strict=True))
    if large or (edges and any(table.num_rows >= LARGE_ROWS_MIN for table in found)):
        inputs = {
            leaf.input_name: JoinInput(
                table=tables.get(leaf.input_name),
                rows=strategy.table_rows.get(leaf.input_name, 0),
                read=partial(read_large, leaf.input_name),
                is_restricted=bool(leaf.filters) or leaf.access.is_narrowed,
                passing=partial(_keys, leaf, parameters=parameters, duckdb=duckdb) if leaf.filters else None,
                passing_share=strategy.passing_shares.get(leaf.input_name, CONDITIONS_SHARE),
            )
            for leaf in plan.leaves
        }
        if not await transfer_keys(inputs, edges, LARGE_ROWS_MIN, duckdb.threads):
            return None
        tables = {name: each.table for name, each in inputs.items()}
    return {scan_name(leaf): tables[leaf.input_name] for leaf in plan.leaves}


def _all_edges(plan: SelectPlan) -> Sequence[KeyEdge]:
    """Return a plan's join keys, with those that pass into its inner queries."""
    if not isinstance(found := plan.memos.get(_EDGES), tuple):
        inner = () if plan.gateway is None else inner_key_edges(plan.gateway, {leaf.input_name for leaf in plan.leaves})
        found = plan.memos[_EDGES] = tuple(dict.fromkeys([*plan.edges, *inner]))
    return found


async def _keys(leaf: LeafPlan, rows: pa.Table, columns: Sequence[str], parameters: Sequence[Datum], duckdb: DuckdbRunner) -> pa.Table:
    """Return columns of the rows that pass a leaf's conditions; of all rows if these cannot be evaluated now."""
    if leaf.has_volatile_filter:
        return rows
    if FEW_ROWS_MAX < rows.num_rows <= CONSTRAINED_ROWS_MAX and has_only_constraints(leaf):
        with suppress(SqlError):
            if (found := await trio.to_thread.run_sync(constrained_rows, leaf, rows, columns, parameters)) is not None:
                return found

    def printed() -> tuple[str, dict[str, pa.Table]]:
        with large_values_as_tables() as large_values:
            return view_sql(leaf, parameters, selected=SELECTED if SELECTED in rows.column_names else None), large_values

    sql, large_values = await run_in_thread_if_heavy(printed)
    if functions_in(sql) or udfs_in(sql):
        return rows
    try:
        if rows.num_rows <= FEW_ROWS_MAX and all(map(is_evaluable, leaf.filters)):
            return await run_in_thread_if_heavy(_passing_rows, leaf, rows, parameters)
        return await duckdb.run(f"SELECT {', '.join(columns)} FROM ({sql})", {scan_name(leaf): rows, **large_values}, is_bounded=True)
    except SqlError:
        # The query raises the error itself, if it needs the row.
        return rows


def _passing_rows(leaf: LeafPlan, rows: pa.Table, parameters: Sequence[Datum]) -> pa.Table:
    """Test a leaf's conditions row by row, also on rows that the scan has marked as invisible.  Raises SqlErrors."""
    used = column_names(leaf.filters) or {leaf.columns[0][0]}
    layouts = {name: layout_column(0, leaf.table.columns[position].type) for name, position in leaf.columns if name in used}
    columns = [array_to_datums(layout, rows.column(name).cast(arrow_type(layout)).combine_chunks()) for name, layout in layouts.items()]
    test = compile_row(leaf.filters, {name: at for at, name in enumerate(layouts)})
    return rows.filter(pa.array([all(test(row, parameters)) for row in zip(*columns)], pa.bool_()))
