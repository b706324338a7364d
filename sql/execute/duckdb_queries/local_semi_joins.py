"""Semi-joins of a query that runs locally: before DuckDB joins large scans, drop their rows that have no partner.

    region (1 of 5 rows) ─▶ nation (5 of 25) ─▶ customer (30,000 of 150,000) ─▶ orders (46,000 of 1,500,000) ─▶ lineitem (3 %)

DuckDB knows only the number of rows of an Arrow table.  It takes every filter to leave a fifth of them, and passes no join keys to
its scans.  So this module goes from the smallest table to the largest, and filters each by the keys of those before it [Yang et al.,
"Predicate transfer", 2024].  It needs no statistics: it counts the rows, and tries each filter on a sample.

Invariants:
- The query is unchanged, and gives the same result over the remaining rows (`dsdb.sql.plan.duckdb_plans.join_keys`).
- The conditions of a table that gives keys are evaluated twice, so they must not be volatile or call Python.

Not here: the semi-joins of leaves that run on other nodes (`dsdb.sql.plan.runs.semi_joins`).
"""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import outcome
import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import compile_row, is_evaluable
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.plan.duckdb_plans.join_keys import KeyEdge
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.runs.key_filters import KEYS_MAX, KeyFilter, filtered, is_filterable
from dsdb.sql.plan.runs.stages import scan_name, view_sql
from dsdb.sql.python.vector_functions import functions_in
from dsdb.sql.resources.memory_budget import tied
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import array_to_datums, arrow_type

with deferrable_imports():
    from dsdb.sql.duckdb.runtime.python_functions import udfs_in

LARGE_ROWS_MIN = 1_000_000
"""DuckDB joins fewer rows in about the time that it takes to find the keys."""
THREAD_ROWS_MIN = 400_000
"""Rows that one thread filters, at least."""
FEW_ROWS_MAX = 200
"""Testing this many rows one by one takes less time than a query in DuckDB."""
PASSING_SHARE_MAX = 0.4
"""If more rows pass a filter, copying them costs more than it saves."""
CONDITIONS_SHARE = 0.5
"""The share of its rows that a table's own conditions are taken to leave.  It decides only the order of the tables."""


class _Filter(NamedTuple):
    """A filter of a table's column.  share: of the rows that are expected to pass."""

    share: float
    column: str
    keys: KeyFilter


async def reduce_scans(
    plan: SelectPlan, parameters: Sequence[Datum], scanned: Mapping[str, pa.Table], duckdb: DuckdbRunner
) -> Mapping[str, pa.Table]:
    """Return the scans of a plain plan, by `scan_name`, without most rows that join with nothing."""
    if not plan.edges or all(table.num_rows < LARGE_ROWS_MIN for table in scanned.values()):
        return scanned
    leaves = {leaf.input_name: leaf for leaf in plan.leaves}
    tables = {name: scanned[scan_name(leaf)] for name, leaf in leaves.items()}
    edges = [edge for edge in plan.edges if _has_keys(tables, edge)]
    waiting: dict[str, list[_Filter]] = {name: [] for name in leaves}

    def expected_rows(name: str) -> float:
        own_share = CONDITIONS_SHARE if leaves[name].filters else 1.0
        return float(tables[name].num_rows * own_share * math.prod(each.share for each in waiting[name]))

    while waiting:
        name = min(waiting, key=expected_rows)
        if filters := sorted(waiting.pop(name), key=lambda each: each.share):
            tables[name] = await _filtered(tables[name], filters, duckdb.threads)
        edges = [edge for edge in edges if edge.target != name]
        useful = _leading_to({other for other in waiting if tables[other].num_rows >= LARGE_ROWS_MIN}, edges)
        own = [edge for edge in edges if edge.source == name and edge.target in useful]
        # Most rows find a partner in a whole table, and its keys take long to collect.
        is_whole = not filters and not leaves[name].filters and not leaves[name].access.is_narrowed
        if own and tables[name].num_rows <= (LARGE_ROWS_MIN if is_whole else KEYS_MAX):
            keys = await _keys(leaves[name], tables[name], sorted({edge.source_column for edge in own}), parameters, duckdb)
            for target, found in await trio.to_thread.run_sync(_strict_filters, keys, own, tables):
                waiting[target].append(found)
    return {scan_name(leaf): tables[name] for name, leaf in leaves.items()}


async def _filtered(table: pa.Table, filters: Sequence[_Filter], threads_max: int) -> pa.Table:
    """Filter parts of a table in parallel.  The result keeps the table's place in the statement's memory."""
    size = max(math.ceil(table.num_rows / threads_max), THREAD_ROWS_MIN)
    begins = range(0, max(table.num_rows, 1), size)
    keys = [(each.column, each.keys) for each in filters]
    parts: dict[int, outcome.Outcome[pa.Table]] = {}

    async def filter_part(begin: int) -> None:
        # An error is raised below, without a group.
        parts[begin] = await trio.to_thread.run_sync(outcome.capture, filtered, table.slice(begin, size), keys)

    async with trio.open_nursery() as nursery:
        for begin in begins:
            nursery.start_soon(filter_part, begin)
    return tied(pa.concat_tables([parts[begin].unwrap() for begin in begins]), table)


def _has_keys(tables: Mapping[str, pa.Table], edge: KeyEdge) -> bool:
    ends = ((tables[edge.source].schema, edge.source_column), (tables[edge.target].schema, edge.target_column))
    return all(column in schema.names and is_filterable(schema.field(column).type) for schema, column in ends)


def _leading_to(large: set[str], edges: Sequence[KeyEdge]) -> set[str]:
    """Return the large tables, and those whose keys can reach one."""
    found = set(large)
    while more := {edge.source for edge in edges if edge.target in found} - found:
        found |= more
    return found


async def _keys(leaf: LeafPlan, rows: pa.Table, columns: Sequence[str], parameters: Sequence[Datum], duckdb: DuckdbRunner) -> pa.Table:
    """Return columns of the rows that pass a leaf's conditions; of all rows if these cannot be evaluated now."""
    if not leaf.filters or leaf.has_volatile_filter:
        return rows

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


def _strict_filters(keys: pa.Table, edges: Sequence[KeyEdge], tables: Mapping[str, pa.Table]) -> list[tuple[str, _Filter]]:
    """Return the filters along some edges that few rows pass, each with its table."""
    made = {column: KeyFilter(keys.column(column)) for column in sorted({edge.source_column for edge in edges})}
    found = []
    for edge in edges:
        share = made[edge.source_column].share(tables[edge.target].column(edge.target_column))
        if share <= PASSING_SHARE_MAX:
            found.append((edge.target, _Filter(share, edge.target_column, made[edge.source_column])))
    return found
