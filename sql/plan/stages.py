"""Prints leaf stages and the gateway's query in the engine's SQL, with the parameters' values in them.

    SELECT c1, c2 FROM input WHERE c1 > 5

Invariants:
- A leaf's rows have the engine's types, except that a streaming plan gives bare columns in their stored types.
- LIMIT and OFFSET reach the engine as numbers ≥ 0, or not at all.
- A LIMIT is pushed down to a leaf only if each of the leaf's rows is a row of the result.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import nullcontext

import msgspec
import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.bound import conjunction, type_of
from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.bind.large_values import large_values_as_tables
from dsdb.sql.bind.render import engine_output, engine_sql, engine_tree
from dsdb.sql.bind.rewriting import substitute_parameters
from dsdb.sql.bind.scalars.evaluate import compile_scalar
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import InvalidLimitError, InvalidOffsetError, NumericOutOfRangeError
from dsdb.sql.functions import decimals
from dsdb.sql.plan.estimate import StatisticsOf
from dsdb.sql.plan.hoisted_calls import hoist_in_leaf
from dsdb.sql.plan.partial import LeafTail, PartialQuery
from dsdb.sql.plan.select import LeafPlan, SelectPlan
from dsdb.sql.ports.table_scan import TableScan
from dsdb.sql.ports.transactions import ExchangeStage, LeafStage, PartitionedLeaf, SideTable
from dsdb.sql.python.vector_functions import functions_in
from dsdb.sql.rows.result_columns import arrow_type
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import array_to_datums
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span

INPUT = "input"
"""Name of the scan in a leaf's query."""
VIEW, GATEWAY, LOCAL = "view", "gateway", "local"
"""Keys of the texts that a plan caches."""
NO_KEYS: Mapping[str, pa.Array] = {}
NO_TABLES: Mapping[str, pa.Table] = {}


def leaf_stage(
    leaf: LeafPlan,
    parameters: Sequence[Datum],
    *,
    limit: int | None = None,
    keys: Mapping[str, pa.Array] = NO_KEYS,
    beside: Mapping[str, pa.Table] = NO_TABLES,
    looked_up_max: int = 0,
    ordered: bool = False,
    statistics_of: StatisticsOf | None = None,
) -> LeafStage:
    """Return the stage of a leaf for these parameters.

    limit: rows of its result that suffice; keys: for a semi-join, the values that columns must have, by engine name; beside: rows of the
    leaves that it joins; looked_up_max: up to so many keys are looked up one by one, if they begin the primary key; ordered: the rows must
    come in key order; statistics_of: if given, the scan may compute calls of the query (`hoisted_calls`).

    Raises SqlErrors about a parameter's value.
    """
    printed, calls = (leaf, ()) if statistics_of is None or keys else hoist_in_leaf(leaf, parameters, statistics_of)
    with large_values_as_tables() as large_values:
        query = leaf_query(printed, parameters, is_bare_wanted=bool(keys))
    for column_name in keys:
        assert query is not None, "as wanted"
        chosen = exp.Select(expressions=[exp.column("k")], from_=exp.From(this=exp.Table(this=exp.to_identifier(_keys_name(column_name)))))
        query.where(exp.In(this=exp.column(column_name), query=chosen.subquery(copy=False)), copy=False)
    scan_limit = None
    if limit is not None and not leaf.filters:
        scan_limit = limit
    elif limit is not None and query is not None:
        query.set("limit", exp.Limit(expression=exp.Literal.number(limit)))
    is_partial = leaf.partial is not None or (leaf.tail is not None and leaf.tail.first is not None)
    scan = leaf_scan(leaf, parameters, spans=_looked_up(leaf, parameters, keys, looked_up_max), limit=scan_limit)
    tables = {_keys_name(column_name): pa.table({"k": values}) for column_name, values in keys.items()} | dict(beside) | large_values
    sides = tuple(SideTable(name, streamed(table)) for name, table in tables.items())
    sql = None if query is None else query.sql(dialect="duckdb")
    return LeafStage(scan=scan, sql=sql, is_partial=is_partial, beside=sides, ordered=ordered, functions=functions_in(sql), calls=calls)


def leaf_scan(leaf: LeafPlan, parameters: Sequence[Datum], *, spans: tuple[Span, ...] = (), limit: int | None = None) -> TableScan:
    """Return the scan of a leaf; spans: in place of those of its conditions.  Raises SqlErrors about a parameter's value."""
    return rows_of(leaf.table).scan(
        [position for _, position in leaf.columns],
        [name for name, _ in leaf.columns],
        spans=spans or leaf.access.spans(parameters),
        limit=limit,
        bounds=leaf.access.bounds(parameters),
    )


def key_column(leaf: LeafPlan) -> str | None:
    """Return the engine name of the column by which a leaf can look up rows, if it reads that column."""
    position = leaf.access.next_position
    return next((name for name, at in leaf.columns if at == position), None)


def _looked_up(leaf: LeafPlan, parameters: Sequence[Datum], keys: Mapping[str, pa.Array], count_max: int) -> tuple[Span, ...]:
    """Return the spans of the rows that have some of the keys; none if the keys are too many, or of another column."""
    values = keys.get(key_column(leaf) or "")
    if values is None or not len(values) or len(values) > count_max:
        return ()
    column = leaf.table.columns[dict(leaf.columns)[key_column(leaf) or ""]]
    try:
        return leaf.access.looked_up(array_to_datums(layout_column(0, column.type), values)).spans(parameters)
    except (NumericOutOfRangeError, ValueRangeError):
        # A key of a wider type does not fit the column, so no row has it; a scan copes with that.
        return ()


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
    query = leaf_query(leaf, parameters, is_bare_wanted=True, input_name=scan_name(leaf), selected=selected)
    assert query is not None, "as wanted"
    text = query.sql(dialect="duckdb")
    if not _has_parameters(leaf.filters):
        leaf.texts[name] = text
    return text


def _has_parameters(trees: Iterable[exp.Expr]) -> bool:
    return any(node._meta and "parameter" in node.meta for tree in trees for node in tree.walk())


def leaf_query(
    leaf: LeafPlan, parameters: Sequence[Datum], *, is_bare_wanted: bool = False, input_name: str = INPUT, selected: str | None = None
) -> exp.Select | None:
    """Return the query of a leaf; None if its scan is its result, unless `is_bare_wanted`."""
    if leaf.partial is not None:
        return _partial_query(leaf, leaf.partial, parameters)
    outputs: list[exp.Expr]
    if leaf.outputs is None:
        outputs = [exp.column(name) for name in leaf.shipped]
        if not leaf.filters and leaf.tail is None and not is_bare_wanted:
            return None
    else:
        if not leaf.filters and all(isinstance(output.this, exp.Column) for output in leaf.outputs):
            return None
        outputs = [_output(output, parameters) for output in leaf.outputs]
    query = exp.Select(expressions=outputs, from_=exp.From(this=_scan(input_name, selected)))
    where = conjunction(leaf.filters)
    if where is not None:
        query.set("where", exp.Where(this=_engine(where, parameters)))
    if leaf.tail is not None:
        _set_tail(query, leaf.tail, parameters)
    return query


def parted_stage(leaf: LeafPlan, parameters: Sequence[Datum]) -> ExchangeStage:
    """Return the stage that repartitions a leaf's rows and runs its query over each part.  Raises SqlErrors about a value."""
    assert leaf.partial is not None
    assert leaf.partial.partitioning is not None
    partitioning, rows = leaf.partial.partitioning, msgspec.structs.replace(leaf, partial=None, texts={})
    stage, schema = leaf_stage(rows, parameters), leaf_schema(rows)
    own = PartitionedLeaf(leaf.input_name, stage, partitioning.columns[0], schema, keeps_null=True, order=partitioning.order)
    return _exchange_of((own,), leaf.partial, parameters, NO_TABLES)


def exchange_stage(
    leaf: LeafPlan, other: LeafPlan, stage: LeafStage, parameters: Sequence[Datum], beside: Mapping[str, pa.Table]
) -> ExchangeStage:
    """Return the stage in which the rows of a leaf that joins others meet those of one of them.

    other: that one; stage: what gives its rows; beside: what the rest of them gave.  Raises SqlErrors about a parameter's value.
    """
    assert leaf.partial is not None
    assert leaf.partial.hash_join is not None
    edge, rows = leaf.partial.hash_join, msgspec.structs.replace(leaf, partial=None, texts={})
    own = PartitionedLeaf(leaf.input_name, leaf_stage(rows, parameters), edge.target_column, leaf_schema(rows))
    theirs = PartitionedLeaf(other.input_name, stage, edge.source_column, leaf_schema(other))
    return _exchange_of((own, theirs), leaf.partial, parameters, beside)


def _exchange_of(
    leaves: tuple[PartitionedLeaf, ...], partial: PartialQuery, parameters: Sequence[Datum], beside: Mapping[str, pa.Table]
) -> ExchangeStage:
    with large_values_as_tables() as large_values:
        sql = _partial_outputs(partial, parameters).sql(dialect="duckdb")
    return ExchangeStage(leaves, sql, tuple(SideTable(name, streamed(table)) for name, table in {**beside, **large_values}.items()))


def _partial_outputs(partial: PartialQuery, parameters: Sequence[Datum]) -> exp.Select:
    """Return a partial query over tables that have the names of leaves."""
    outputs: list[exp.Expr] = []
    for output, (name, type_) in zip(partial.query.expressions, partial.columns):
        printed = engine_sql(substitute_parameters(output.this, parameters))
        outputs.append(exp.alias_(exp.Var(this=f"CAST({printed} AS {engine_type(type_)})"), name))
    query = _engine(partial.query, parameters)
    query.set("expressions", outputs)
    assert isinstance(query, exp.Select), "a partial query is a SELECT"
    if partial.tail is not None:
        _set_tail(query, partial.tail, parameters)
    return query


def _partial_query(leaf: LeafPlan, partial: PartialQuery, parameters: Sequence[Datum]) -> exp.Select:
    query = _partial_outputs(partial, parameters)
    rows = exp.Select(expressions=[exp.Star()], from_=exp.From(this=_scan()))
    where = conjunction(leaf.filters)
    if where is not None:
        rows.set("where", exp.Where(this=_engine(where, parameters)))
    for table in list(query.find_all(exp.Table)):
        if table.name == leaf.input_name:
            table.replace(rows.subquery(leaf.input_name, copy=False))
    return query


def _set_tail(query: exp.Select, tail: LeafTail, parameters: Sequence[Datum]) -> None:
    if tail.is_distinct:
        query.set("distinct", exp.Distinct())
        return
    if tail.first is not None:
        query.set("qualify", exp.Qualify(this=_engine(tail.first, parameters)))
        return
    limit = row_count(tail.limit, parameters, "LIMIT")
    if limit is None:
        return
    offset = row_count(tail.offset, parameters, "OFFSET") or 0
    if tail.order:
        query.set("order", exp.Order(expressions=[_engine(element, parameters) for element in tail.order]))
    query.set("limit", exp.Limit(expression=exp.Literal.number(limit + offset)))


def _scan(input_name: str = INPUT, selected: str | None = None) -> exp.Expr:
    scan = exp.Table(this=exp.to_identifier(input_name))
    if selected is None:
        return scan
    query = exp.Select(expressions=[exp.Star()], from_=exp.From(this=scan), where=exp.Where(this=exp.column(selected)))
    return query.subquery(input_name, copy=False)


def _output(output: exp.Expr, parameters: Sequence[Datum]) -> exp.Expr:
    """Return an output in the type of its column."""
    node = output.this
    if isinstance(node, exp.Column):
        return exp.alias_(exp.column(node.name), output.alias)
    return exp.alias_(exp.Var(this=engine_output(engine_sql(substitute_parameters(node, parameters)), type_of(node))), output.alias)


def gateway_sql(plan: SelectPlan, parameters: Sequence[Datum], *, is_narrow: bool = False) -> str:
    """Return the gateway's query for these parameters.  is_narrow: as of `local_sql`.  Raises SqlErrors about a parameter's value."""
    assert plan.gateway is not None, "a streaming plan has no query at the gateway"
    name = f"{GATEWAY}, {is_narrow}"
    kept = plan.texts.get(name)
    if kept is not None:
        return kept
    with decimals.in_64_bits() if is_narrow else nullcontext():
        text = _gateway_text(plan, plan.gateway.copy(), parameters)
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
    texts (`dsdb.sql.plan.text_codes`); is_narrow: compute decimals in 64 bits where possible, which fails if they overflow
    (`decimals.in_64_bits`).  Raises SqlErrors about a parameter's value.
    """
    assert plan.gateway is not None, "a streaming plan has no query at the gateway"
    partly = [leaf.input_name for leaf in plan.leaves if selected in scanned[scan_name(leaf)].column_names]
    name = ", ".join([LOCAL, str(is_narrow), *partly, *map(str, encoded)])
    kept = plan.texts.get(name)
    if kept is not None:
        return kept
    tree, leaves = plan.gateway.copy(), {leaf.input_name: leaf for leaf in plan.leaves}
    for table in list(tree.find_all(exp.Table)):
        if table.name in leaves:
            query = exp.Var(this=view_sql(leaves[table.name], parameters, selected=selected if table.name in partly else None))
            table.replace(exp.Subquery(this=query, alias=exp.TableAlias(this=exp.to_identifier(table.name))))
    with decimals.in_64_bits() if is_narrow else nullcontext():
        text = _gateway_text(plan, tree, parameters, encoded)
    if not _has_parameters([plan.gateway, *(condition for leaf in plan.leaves for condition in leaf.filters)]):
        plan.texts[name] = text
    return text


def _gateway_text(plan: SelectPlan, tree: exp.Expr, parameters: Sequence[Datum], encoded: Collection[int] = ()) -> str:
    """Print a copy of the gateway's query, which this changes."""
    for name, node_class in (("limit", exp.Limit), ("offset", exp.Offset)):
        for node in list(tree.find_all(node_class)):
            if node.expression.find(exp.Query) is not None:
                # The engine computes it, and refuses a negative count itself.
                continue
            count = row_count(node.expression, parameters, name.upper())
            if count is None:
                node.pop()
            else:
                node.set("expression", exp.Literal.number(count))
    tree = _engine(tree, parameters)
    if isinstance(plan.gateway, exp.Select) and all(isinstance(output, exp.Alias) for output in plan.gateway.expressions):
        for place, (output, bound) in enumerate(zip(tree.expressions, plan.gateway.expressions)):
            if place not in encoded:
                output.set("this", exp.Var(this=engine_output(output.this.sql(dialect="duckdb"), type_of(bound.this))))
    return tree.sql(dialect="duckdb")


def row_count(node: exp.Expr | None, parameters: Sequence[Datum], clause: str) -> int | None:
    """Compute a LIMIT or OFFSET; None if there is none.  Raises InvalidLimitError, InvalidOffsetError if it is negative."""
    if node is None:
        return None
    if isinstance(node, exp.Literal) and "type" not in node.meta:
        return int(node.this)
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


def _engine(tree: exp.Expr, parameters: Sequence[Datum]) -> exp.Expr:
    return engine_tree(substitute_parameters(tree, parameters))
