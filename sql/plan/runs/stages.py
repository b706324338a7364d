"""Prints leaf stages and the gateway's query in DuckDB's SQL, with the parameters' values in them.

    SELECT c1, c2 FROM input WHERE c1 > 5

Invariants:
- A leaf's rows have DuckDB's types, except that a streaming plan gives bare columns in their stored types.
- LIMIT and OFFSET reach DuckDB as numbers ≥ 0, or not at all.
- A LIMIT is pushed down to a leaf only if each of the leaf's rows is a row of the result.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace

import pyarrow as pa

from dsdb.sql.duckdb.as_of_joins import with_as_of_joins
from dsdb.sql.duckdb.correlated_inputs import repeated_inputs
from dsdb.sql.duckdb.dense_keys import with_gaps_in_keys
from dsdb.sql.duckdb.evaluation_order import in_written_order
from dsdb.sql.duckdb.formulas.offers import with_late_quotients
from dsdb.sql.duckdb.keyed_exists import with_keyed_exists
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.duckdb.outer_bounds import with_compared_bounds
from dsdb.sql.duckdb.printer import DUCKDB, duckdb_output, duckdb_sql, with_shared_summands
from dsdb.sql.duckdb.whole_partitions import with_joined_partitions
from dsdb.sql.errors import InvalidLimitError, InvalidOffsetError
from dsdb.sql.functions import decimals
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.relational import CommonTable, DuckdbRows, Output, Query, Relational, Select, TableInput
from dsdb.sql.ir.rewriting import Tree, has_query, nodes_in, substitute_parameters, transformed, with_parameters
from dsdb.sql.ir.scalars import ChosenParameter, ColumnRef, Constant, Parameter, Scalar, conjunction, duckdb_text, with_sorted_values
from dsdb.sql.plan.duckdb_plans.partial import LeafTail
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.hoisted_calls import hoist_in_leaf
from dsdb.sql.ports.stages import LeafStage, SideTable, TableScan
from dsdb.sql.python.vector_functions import functions_in
from dsdb.sql.rows.result_columns import arrow_type
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.datum import Datum

INPUT = "input"
"""Name of the scan in a leaf's query."""
VIEW, GATEWAY, LOCAL = "view", "gateway", "local"
"""Keys of the texts that a plan caches."""
GAPS_ROWS_MIN = 100_000
"""Joins of fewer rows gain less from `dense_keys` than the longer query costs."""
NO_KEYS: Mapping[str, pa.Array] = {}


def leaf_stage(
    leaf: LeafPlan,
    parameters: Sequence[Datum],
    *,
    limit: int | None = None,
    keys: Mapping[str, pa.Array] = NO_KEYS,
    ordered: bool = False,
    statistics_of: StatisticsOf | None = None,
) -> LeafStage:
    """Return the stage of a leaf for these parameters.

    limit: rows of its result that suffice; keys: for a semi-join, the values that columns must have, by DuckDB name; ordered: the rows
    must come in key order; statistics_of: if given, the scan may compute calls of the query (`hoisted_calls`).

    Raises SqlErrors about a parameter's value.
    """
    printed, calls = (leaf, ()) if statistics_of is None or keys else hoist_in_leaf(leaf, parameters, statistics_of)
    chosen = [f"{name} IN (SELECT k FROM {_keys_name(name)})" for name in keys]
    with large_values_as_tables() as large_values:
        sql = _leaf_sql(printed, parameters, INPUT, chosen) if keys or _needs_query(printed) else None
    if limit is not None and leaf.filters:
        sql, limit = f"{sql} LIMIT {limit}", None
    is_partial = leaf.partial is not None or (leaf.tail is not None and leaf.tail.first is not None)
    scan = leaf_scan(leaf, parameters, limit=limit)
    tables = {_keys_name(column_name): pa.table({"k": values}) for column_name, values in keys.items()} | large_values
    sides = tuple(SideTable(name, streamed(table)) for name, table in tables.items())
    return LeafStage(scan=scan, sql=sql, is_partial=is_partial, beside=sides, ordered=ordered, functions=functions_in(sql), calls=calls)


def leaf_scan(leaf: LeafPlan, parameters: Sequence[Datum], *, limit: int | None = None) -> TableScan:
    """Return the scan of a leaf.  Raises SqlErrors about a parameter's value."""
    return rows_of(leaf.table).scan(
        [position for _, position in leaf.columns],
        [name for name, _ in leaf.columns],
        spans=leaf.spans(parameters),
        limit=limit,
        bounds=leaf.access.bounds(parameters),
        carried=leaf.carried,
    )


def _keys_name(column_name: str) -> str:
    return f"keys_{column_name}"


def streamed(table: pa.Table) -> bytes:
    """Return a table as an Arrow stream."""
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    data: bytes = sink.getvalue().to_pybytes()
    return data


def scan_name(leaf: LeafPlan) -> str:
    """Name the scan of a leaf in a query that runs locally."""
    return f"{leaf.input_name}_rows"


def view_sql(leaf: LeafPlan, parameters: Sequence[Datum], *, selected: str | None = None) -> str:
    """Return the query of a leaf over its scan, as a part of a query that runs locally.

    selected: the column of the scan that marks the visible rows; None: all are visible.  Raises SqlErrors about a parameter's value.
    """
    name = VIEW if selected is None else f"{VIEW}, {selected}"
    kept = leaf.texts.get(name)
    if kept is not None:
        return kept
    scan = scan_name(leaf)
    text = _leaf_sql(leaf, parameters, scan if selected is None else f"(SELECT * FROM {scan} WHERE {selected}) AS {scan}")
    if not _has_parameters(leaf.filters):
        leaf.texts[name] = text
    return text


def _has_parameters(trees: Iterable[Tree]) -> bool:
    return any(
        isinstance(node, Parameter | ChosenParameter) or (isinstance(node, Constant) and node.parameter is not None)
        for tree in trees
        for node in nodes_in(tree)
    )


def uses_parameters(plan: SelectPlan) -> bool:
    """Tell whether the query of a plan whose leaves only scan and filter differs between runs."""
    return _has_parameters([*filter(None, [plan.gateway]), *[condition for leaf in plan.leaves for condition in leaf.filters]])


def _needs_query(leaf: LeafPlan) -> bool:
    """Tell whether the result of a leaf is more than its scan."""
    return bool(leaf.partial or leaf.filters or leaf.tail) or not all(isinstance(value, ColumnRef) for _, value in leaf.outputs or ())


def _leaf_sql(leaf: LeafPlan, parameters: Sequence[Datum], scan: str, more: Sequence[str] = ()) -> str:
    """Print the query of a leaf.  scan: its FROM.  more: further conditions on the rows of that."""
    where = conjunction(leaf.filters)
    conditions = more if where is None else [DUCKDB.condition(in_written_order(substitute_parameters(where, parameters))), *more]
    rows = f"{scan} WHERE {' AND '.join(conditions)}" if conditions else scan
    if leaf.partial is not None:
        return query_sql(leaf.partial.query, parameters, {leaf.input_name: f"SELECT * FROM {rows}"})
    outputs = [
        f"{value.name if isinstance(value, ColumnRef) else _typed(substitute_parameters(value, parameters))} AS {name}"
        for name, value in leaf.outputs or ()
    ]
    distinct = "DISTINCT " if leaf.tail is not None and leaf.tail.is_distinct else ""
    return f"SELECT {distinct}{', '.join(outputs or leaf.shipped)} FROM {rows}{_tail_sql(leaf.tail, parameters)}"


def _tail_sql(tail: LeafTail | None, parameters: Sequence[Datum]) -> str:
    """Print the last clauses of a leaf's query, which drop rows."""
    if tail is not None and tail.first is not None:
        return f" QUALIFY {DUCKDB.condition(substitute_parameters(tail.first, parameters))}"
    if tail is None or (limit := row_count(tail.limit, parameters, "LIMIT")) is None:
        return ""
    order = DUCKDB.order(with_sorted_values(tail.order, lambda value: substitute_parameters(value, parameters)))
    return f"{order and f' ORDER BY {order}'} LIMIT {limit + (row_count(tail.offset, parameters, 'OFFSET') or 0)}"


def gateway_sql(plan: SelectPlan, parameters: Sequence[Datum], *, encoded: Collection[int] = (), is_narrow: bool = False) -> str:
    """Return the gateway's query for these parameters.  encoded, is_narrow: as of `local_sql`.  Raises SqlErrors about a value."""
    assert plan.gateway is not None, "a streaming plan has no query at the gateway"
    name = f"{GATEWAY}, {is_narrow}, {encoded}"
    kept = plan.texts.get(name)
    if kept is not None:
        return kept
    with decimals.in_64_bits() if is_narrow else nullcontext():
        text = query_sql(plan.gateway, parameters, {}, encoded)
    if not _has_parameters([plan.gateway]):
        plan.texts[name] = text
    return text


def local_sql(
    plan: SelectPlan,
    parameters: Sequence[Datum],
    scanned: Mapping[str, pa.Table],
    selected: str,
    *,
    encoded: Collection[int] = (),
    is_narrow: bool = False,
) -> str:
    """Return a whole query over scans: the gateway's, with the query of each leaf in place of its name.

    selected: the column that marks the visible rows, in scans that have it; encoded: positions of outputs that come as numbers in place of
    values (`text_codes`, `passed_columns`); is_narrow: compute decimals in 64 bits where possible, which fails if they overflow
    (`decimals.in_64_bits`).  Raises SqlErrors about a parameter's value.
    """
    assert plan.gateway is not None, "a streaming plan has no query at the gateway"
    partly = [leaf.input_name for leaf in plan.leaves if selected in scanned[scan_name(leaf)].column_names]
    is_large = any(table.num_rows >= GAPS_ROWS_MIN for table in scanned.values())
    name = ", ".join([LOCAL, str(is_narrow), str(is_large), *partly, *map(str, encoded)])
    kept = plan.texts.get(name)
    if kept is not None:
        return kept
    views = {leaf.input_name: view_sql(leaf, parameters, selected=selected if leaf.input_name in partly else None) for leaf in plan.leaves}
    named = repeated_inputs(plan.gateway, {leaf.input_name: views[leaf.input_name] for leaf in plan.leaves if not leaf.has_volatile_filter})
    with decimals.in_64_bits() if is_narrow else nullcontext():
        text = query_sql(plan.gateway, parameters, views, encoded, is_large=is_large, named=named)
    if not uses_parameters(plan):
        plan.texts[name] = text
    return text


def query_sql(
    query: Query,
    parameters: Sequence[Datum],
    inputs: Mapping[str, str],
    encoded: Collection[int] = (),
    *,
    is_large: bool = False,
    named: Sequence[str] = (),
) -> str:
    """Print a query with its outputs in their types.

    inputs: queries in place of some tables; encoded: as of `local_sql`; is_large: whether it may join many rows;
    named: the inputs that become queries of WITH.
    """

    def counted(count: Scalar | None, clause: str) -> Scalar | None:
        if has_query(count):
            return count  # DuckDB computes it, and refuses a negative count itself
        number = row_count(count, parameters, clause)
        return None if number is None else duckdb_text(str(number), BIGINT)

    def completed(node: Relational) -> Relational:
        if isinstance(node, TableInput) and node.name in inputs:
            return DuckdbRows(f"SELECT * FROM all_{node.name}" if node.name in named else inputs[node.name], node.name, node.columns)
        if isinstance(node, Select) and node.counts:
            return replace(node, limit=counted(node.limit, "LIMIT"), offset=counted(node.offset, "OFFSET"))
        return node

    query = with_joined_partitions(with_parameters(transformed(query, completed), parameters))
    query = with_late_quotients(query, duckdb_sql)
    query = transformed(query, with_compared_bounds)
    query = with_as_of_joins(transformed(query, with_gaps_in_keys) if is_large else query)
    query = transformed(query, lambda node: with_keyed_exists(with_shared_summands(node)))
    if isinstance(query, Select) and not query.is_star:
        values = [value if at in encoded else duckdb_text(_typed(value), value.type) for at, value in enumerate(query.values)]
        query = replace(query, outputs=tuple(map(Output, query.columns, values)))
    ctes = [CommonTable(Select(first=DuckdbRows(inputs[name], name, ()), is_star=True), f"all_{name}", ()) for name in named]
    return DUCKDB.query(replace(query, ctes=(*ctes, *query.ctes)) if ctes else query)


def _typed(value: Scalar) -> str:
    return duckdb_output(duckdb_sql(value), value.type)


def row_count(node: Scalar | None, parameters: Sequence[Datum], clause: str) -> int | None:
    """Compute a LIMIT or OFFSET; None if there is none.  Raises InvalidLimitError, InvalidOffsetError if it is negative."""
    if node is None:
        return None
    value = compile_scalar(node, {})((), parameters)
    if value is None:
        return None
    assert isinstance(value, int), "bound as a BIGINT"
    if value < 0:
        raise (InvalidLimitError if clause == "LIMIT" else InvalidOffsetError)(f"{clause} must not be negative")
    return value


def leaf_schema(leaf: LeafPlan) -> pa.Schema:
    """Return the schema of a gathered leaf's rows."""
    if leaf.partial is not None:
        return pa.schema([pa.field(name, arrow_type(type_)) for name, type_ in leaf.partial.columns])
    positions = dict(leaf.columns)
    return pa.schema([pa.field(name, arrow_type(leaf.table.columns[positions[name]].type)) for name in leaf.shipped])
