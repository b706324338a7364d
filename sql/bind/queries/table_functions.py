"""Binds functions in FROM, and generate_series in the SELECT list.

    FROM generate_series(1, a.n) WITH ORDINALITY  ─▶  (SELECT value AS c1, row_number() OVER () AS c2 FROM generate_series(…)) AS q3
    SELECT a.n, generate_series(1, a.n) FROM a           ─▶  SELECT *, … AS c4 FROM (each row of a, repeated)

Invariants:
- The engine never holds a whole series in memory.  In FROM its table function returns the series in batches; in a SELECT list CHUNK
  elements are generated at a time.  The exception is a series of timestamps in a SELECT list that has a FROM or several series.
- A step of zero is an error.  A NULL argument results in no rows.
"""

from collections.abc import Sequence
from typing import NamedTuple

from sqlglot import exp, parse_one

from dsdb.sql.bind.bound import as_output, constant, constant_of, engine_text, is_constant
from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.bind.queries.array_rows import ARRAY_ROWS, PAIRS, RECORDS, as_call, as_records
from dsdb.sql.bind.queries.json_rows import JSON_RECORDS, JSON_ROWS, bind_json_rows, rows_call
from dsdb.sql.bind.queries.scope import FromItem, QueryScope, Relation, RelationColumn, function_relation
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, refuse_clauses
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.session_formats import session_zone, to_local, to_moment
from dsdb.sql.catalog.pg_catalog import CALLABLE_TABLES, PG_CATALOG
from dsdb.sql.errors import FeatureNotSupportedError, InvalidColumnReferenceError, InvalidParameterError, UndefinedFunctionError
from dsdb.sql.functions import is_aggregate_name, is_window_name
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.decimals import decimal_of
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BIGINT, INT, INTERVAL, TIMESTAMP, TIMESTAMPTZ, UNKNOWN, SqlType, TypeName
from dsdb.sql.types.time_zone import TimeZone
from dsdb.storage.datum import INT64_MAX


def named_table(node: exp.Expr) -> exp.Table | None:
    """Return the virtual table that a call in FROM stands for, as pg_get_keywords() does; None for other functions."""
    call = node.this
    if not isinstance(call, exp.Anonymous) or call.name not in CALLABLE_TABLES or call.expressions:
        return None
    return exp.Table(this=exp.to_identifier(call.name), db=exp.to_identifier(PG_CATALOG), alias=node.args.get("alias"))


def bind_table_function(state: QueryState, node: exp.Expr, environment: Environment) -> FromItem:
    """Bind a function in FROM.  Raises UndefinedFunctionError, FeatureNotSupportedError."""
    refuse_clauses(node, "this", "alias", "joins", "ordinality", "view", "outer", "cross_apply", "db")
    function = node.this
    name = function.name if isinstance(function, exp.Anonymous) else str(function.key)
    schema = "information_schema" if name == PAIRS else PG_CATALOG
    if node.args.get("joins") or (node.args.get("db") and node.args["db"].name != schema):
        raise FeatureNotSupportedError("this form of a function in FROM is not supported", position=position_of(node))
    scope = environment.parent or QueryScope((), ())
    if name in JSON_ROWS or name in JSON_RECORDS or name in ARRAY_ROWS:
        return bind_json_rows(state, node, scope)
    if not _is_series(function):
        return _bind_value(state, node, state.scalar(function, scope, Clause.FUNCTION), name)
    values, element_type, zone = _series(state, [state.scalar(part, scope, Clause.FUNCTION) for part in function.expressions], node)
    alias = node.args.get("alias")
    relation_name = alias.name if alias is not None else name
    names = [column.name for column in alias.columns] if alias is not None else []
    columns = [
        RelationColumn(name=names[0] if names else relation_name, engine_name=state.engine_name(), type=element_type, nullable=False)
    ]
    projections = [_output(exp.column("value"), columns[0], zone)]
    if node.args.get("ordinality"):
        columns.append(_ordinality(state, names))
        projections.append(as_output(exp.Window(this=exp.RowNumber()), columns[1].engine_name))
    _check_names(names, len(columns), relation_name, node)
    tree = exp.Select(expressions=projections, from_=exp.From(this=_rows_of(values))).subquery(state.query_name(), copy=False)
    relation = function_relation(relation_name, columns)
    item = FromItem(tree=tree, joins=[], relations=(relation,), visible=relation.columns, filterable=())
    if not node.args.get("ordinality"):
        item.call = values
        item.repetition = lambda rows, is_outer: repeat_rows(state, rows, [Series(values.copy(), columns[0], zone)], is_outer=is_outer)
    return item


def _ordinality(state: QueryState, names: Sequence[str]) -> RelationColumn:
    """Return the column for WITH ORDINALITY, which numbers the rows.  names: those of the alias."""
    name = names[1] if len(names) > 1 else "ordinality"
    return RelationColumn(name=name, engine_name=state.engine_name(), type=BIGINT, nullable=False, ordinal=1)


def _check_names(names: Sequence[str], columns: int, relation: str, node: exp.Expr) -> None:
    if len(names) > columns:
        message = f'table "{relation}" has {columns} columns available but {len(names)} columns specified'
        raise InvalidColumnReferenceError(message, position=position_of(node))


def _bind_value(state: QueryState, node: exp.Expr, value: exp.Expr, name: str) -> FromItem:
    """Bind a scalar function in FROM, which is a relation with one row."""
    if state.type_of(value) == UNKNOWN:
        raise FeatureNotSupportedError(f"this use of function {name} in FROM is not supported", position=position_of(node))
    alias = node.args.get("alias")
    relation_name = alias.name if alias is not None else name
    names = [column.name for column in alias.columns] if alias is not None else []
    found = [RelationColumn(name=names[0] if names else relation_name, engine_name=state.engine_name(), type=state.type_of(value))]
    outputs = [as_output(value, found[0].engine_name)]
    if node.args.get("ordinality"):
        found.append(_ordinality(state, names))
        outputs.append(as_output(constant(1, BIGINT), found[1].engine_name))
    _check_names(names, len(found), relation_name, node)
    tree = exp.Select(expressions=outputs).subquery(state.query_name(), copy=False)
    relation = function_relation(relation_name, found)
    return FromItem(tree=tree, joins=[], relations=(relation,), visible=relation.columns, filterable=())


SERIES = "series of the query"
"""Name of the relation for the series in a SELECT list.  Because of its blanks, no user's name refers to it."""


CHUNK = 1_024
"""Number of elements of a series that the engine generates at a time, for each row of a batch."""


class Series(NamedTuple):
    """A series in a SELECT list: the engine's function call, the column of its elements, and the time zone that the elements are in."""

    call: exp.Expr
    column: RelationColumn
    zone: TimeZone | None


def extract_series(state: QueryState, select: exp.Select, scope: QueryScope) -> tuple[exp.Select, QueryScope, list[Series]]:
    """Replace the series in a SELECT list by columns.  Return the changed SELECT, the scope with these columns, and the series."""
    if not any(is_set_returning(as_call(node)) for raw in select.expressions for node in _own_nodes(raw)):
        return select, scope, []
    select = select.copy()
    for unnested in [node for raw in select.expressions for node in _own_nodes(raw) if isinstance(node, exp.Explode)]:
        unnested.replace(as_call(unnested))
    columns: list[RelationColumn] = []
    series: list[Series] = []
    for raw in list(select.expressions):
        for node in [node for node in _own_nodes(raw) if is_set_returning(node)]:
            _check_place(node)
            values, element_type, zone = _expanded(state, scope, node)
            found = RelationColumn(name=str(len(columns) + 1), engine_name=state.engine_name(), type=element_type)
            columns.append(found)
            series.append(Series(values, found, zone))
            reference = exp.column(exp.to_identifier(found.name, quoted=True), table=exp.to_identifier(SERIES, quoted=True))
            reference.meta["function"] = node.name  # which names the result's column
            schema = node.parent if isinstance(node.parent, exp.Dot) and node.arg_key == "expression" else None
            (schema or node).replace(reference)
    relation = Relation(alias=SERIES, columns=tuple(columns))
    return select, QueryScope((*scope.relations, relation), scope.visible, scope.parent, scope.ctes), series


def _check_place(node: exp.Expr) -> None:
    """Check that a set-returning function is computed for each row, and before any aggregate.  Raises FeatureNotSupportedError."""
    for part in [part for argument in node.expressions for part in _own_nodes(argument)]:
        if isinstance(part, exp.Anonymous) and (is_aggregate_name(part.name) or is_window_name(part.name)):
            raise FeatureNotSupportedError(f"{part.name} in the arguments of {node.name} is not supported", hint=_LATERAL)
    around = node.parent
    while around is not None and not isinstance(around, exp.Query):
        name = around.name if isinstance(around, exp.Anonymous) else "case" if isinstance(around, exp.Case) else ""
        if name in ("case", "coalesce") or is_aggregate_name(name) or is_window_name(name):
            message = f"set-returning functions are not allowed in {name.upper()}"
            raise FeatureNotSupportedError(message, hint=_LATERAL, position=position_of(node))
        around = around.parent


_LATERAL = "Move the set-returning function into FROM."


def _expanded(state: QueryState, scope: QueryScope, node: exp.Expr) -> tuple[exp.Expr, SqlType, TimeZone | None]:
    """Return the engine's call for a function in a SELECT list, the type of its elements, and the time zone that they are in."""
    if node.name not in JSON_ROWS and node.name not in ARRAY_ROWS:
        return _series(state, [state.scalar(part, scope, Clause.FUNCTION) for part in node.expressions], node)
    call, columns = rows_call(state, node, scope)
    if node.name in RECORDS:
        return *as_records(node.name, call, columns[0][1], position_of(node)), None
    if len(columns) > 1:
        raise FeatureNotSupportedError(f"{node.name} returns several columns", hint="Use it in FROM.", position=position_of(node))
    return call, columns[0][1], None


def repeat_rows(state: QueryState, rows: exp.Select, series: Sequence[Series], *, is_outer: bool = False) -> exp.Select:
    """Repeat each row of a SELECT once per element of its series.  The series advance together; the shorter ones end with NULLs.

    rows: a SELECT of `*`, or with an empty list if it has no FROM.  is_outer: keep a row without elements, with NULLs.
    """
    is_table = all(each.call.name == "generate_series" for each in series)
    if len(series) == 1 and rows.args.get("from_") is None and is_table:
        ((call, column, zone),) = series
        found = exp.Select(expressions=[_output(exp.column("value"), column, zone)], from_=exp.From(this=_rows_of(call)))
        found.set("where", rows.args.get("where"))
        return found
    if not is_table or any(column.type not in (INT, BIGINT) for _, column, _ in series):
        names = [state.engine_name() for _ in series]
        elements = [exp.Anonymous(this="unnest", expressions=[_filled(each.call) if is_outer else each.call]) for each in series]
        rows.select(*[as_output(element, name) for element, name in zip(elements, names)], copy=False)
        outputs = [_output(exp.column(name), each.column, each.zone) for name, each in zip(names, series)]
        return exp.Select(expressions=[exp.Star(), *outputs], from_=exp.From(this=rows.subquery(state.query_name(), copy=False)))
    return _repeated(state, rows, series, copies_min=int(is_outer))


def _filled(elements: exp.Expr) -> exp.Expr:
    """Return a list, or [NULL] instead of an empty one."""
    has_some = exp.GT(this=exp.Anonymous(this="len", expressions=[elements.copy()]), expression=exp.Literal.number(0))
    return exp.Case(ifs=[exp.If(this=has_some, true=elements)], default=parse_one("[NULL]", dialect="duckdb"))


def _repeated(state: QueryState, rows: exp.Select, series: Sequence[Series], copies_min: int) -> exp.Select:
    """Repeat rows for series of integers: number the copies of each row, and compute the elements from these numbers.

    copies_min: number of copies of a row whose series are empty.
    """
    chunk, number, longest = state.engine_name(), state.engine_name(), state.engine_name()
    counts, elements = [], []
    for call, column, _ in series:
        start, stop, step, count = (state.engine_name() for _ in range(4))
        arguments = [*call.expressions, exp.Literal.number(1)][:3]
        rows.select(*[as_output(part, name) for part, name in zip(arguments, (start, stop, step))], copy=False)
        counts.append(
            f"CASE WHEN {step} = 0 THEN CAST(error('[22023] step size cannot equal zero') AS HUGEINT) "
            f"WHEN {step} > 0 AND {start} <= {stop} OR {step} < 0 AND {start} >= {stop} "
            f"THEN (CAST({stop} AS HUGEINT) - {start}) // {step} + 1 ELSE 0 END AS {count}"
        )
        value = f"CAST({start} AS HUGEINT) + CAST({number} AS HUGEINT) * {step}"
        elements.append(f"CASE WHEN {number} < {count} THEN CAST({value} AS {engine_type(column.type)}) END AS {column.engine_name}")
    lengths = ", ".join(count.rpartition(" ")[2] for count in counts)
    steps = (
        counts,
        [f"CAST(least(greatest({lengths}, {copies_min}), {INT64_MAX}) AS BIGINT) AS {longest}"],
        [f"unnest(generate_series(0, ({longest} - 1) // {CHUNK})) AS {chunk}"],
        [f"unnest(generate_series({chunk} * {CHUNK}, least({longest} - 1, {chunk} * {CHUNK} + {CHUNK - 1}))) AS {number}"],
        elements,
    )
    for added in steps:
        source = exp.From(this=rows.subquery(state.query_name(), copy=False))
        rows = exp.Select(expressions=[exp.Star(), *[parse_one(text, dialect="duckdb") for text in added]], from_=source)
    return rows


def _rows_of(call: exp.Expr) -> exp.Table:
    """Return the table function for a series, with one column, `value`."""
    return exp.Table(this=call, alias=exp.TableAlias(this=exp.to_identifier("series"), columns=[exp.to_identifier("value")]))


_PARTITIONS = "pg_partition_ancestors"
"""Lists the tables that a partition belongs to.  There are no partitions, so it is an empty series."""


def _is_series(node: exp.Expr) -> bool:
    return isinstance(node, exp.Anonymous) and node.name in ("generate_series", _PARTITIONS)


def is_set_returning(node: exp.Expr) -> bool:
    """Tell whether a parsed node calls a set-returning function."""
    return _is_series(node) or (isinstance(node, exp.Anonymous) and (node.name in JSON_ROWS or node.name in ARRAY_ROWS))


def _own_nodes(raw: exp.Expr) -> list[exp.Expr]:
    return list(raw.walk(prune=lambda node: isinstance(node, exp.Query) or is_set_returning(node)))


def _output(element: exp.Expr, found: RelationColumn, zone: TimeZone | None) -> exp.Expr:
    if zone is not None:
        element = to_moment(engine_text(element.name, TIMESTAMP), zone)
    cast = exp.Cast(this=element, to=exp.DataType.build(engine_type(found.type), "duckdb"))
    return as_output(cast, found.engine_name)


def _series(state: QueryState, arguments: list[exp.Expr], node: exp.Expr) -> tuple[exp.Anonymous, SqlType, TimeZone | None]:
    """Return the engine's function call for a series, with all arguments cast, the type of its elements, and their time zone or None."""
    call = node.this if isinstance(node.this, exp.Anonymous) else node
    if call.name == _PARTITIONS:
        arguments = [constant(1, INT), constant(0, INT)]
    zone: TimeZone | None = None
    types = [state.type_of(argument) for argument in arguments]
    if len(arguments) in (2, 3) and all(type_.is_integer or type_.name.name == "UNKNOWN" for type_ in types):
        element = BIGINT if BIGINT in types else INT
        cast = [coerce(argument, BIGINT) for argument in arguments]
    elif len(arguments) in (2, 3) and all(type_.is_integer or (type_.name.name == "DECIMAL" and type_.scale == 0) for type_ in types):
        element = decimal_of(19, 0)
        cast = [coerce(argument, BIGINT, CastContext.ASSIGNMENT) for argument in arguments]
    elif len(arguments) == 3 and {type_.name.name for type_ in types[:2]} <= {"DATE", "TIMESTAMP", "TIMESTAMPTZ", "UNKNOWN"}:
        # Dates become TIMESTAMPTZ, PostgreSQL's preferred type of times.
        names = {type_.name for type_ in types[:2]}
        element = TIMESTAMP if TypeName.TIMESTAMP in names and TypeName.TIMESTAMPTZ not in names else TIMESTAMPTZ
        cast = [coerce(argument, wanted) for argument, wanted in zip(arguments, (element, element, INTERVAL))]
        if element == TIMESTAMPTZ and (zone := _series_zone(cast[2], node, is_local=TypeName.TIMESTAMPTZ not in names)) is not None:
            cast[:2] = [to_local(moment, zone) for moment in cast[:2]]
    else:
        spelled = ", ".join(str(type_) for type_ in types)
        raise UndefinedFunctionError(f"function generate_series({spelled}) does not exist", position=position_of(node))
    if len(cast) == 3 and is_constant(cast[2]) and constant_of(cast[2]) in (0, (0, 0, 0)):
        raise InvalidParameterError("step size cannot equal zero")
    return exp.Anonymous(this="generate_series", expressions=cast), element, zone


def _series_zone(step: exp.Expr, node: exp.Expr, *, is_local: bool) -> TimeZone | None:
    """Return the session's time zone if the step counts months and days, which are not equally long there; else None.

    is_local: the bounds are dates or texts, so a step that may also have hours is counted on the zone's clocks instead of refused.
    """
    zone = session_zone()
    span = constant_of(step) if is_constant(step) else (1, 1, 1)
    if zone is None or not isinstance(span, tuple) or not any(span[:2]):
        return None
    if span[2] and not is_local:
        raise FeatureNotSupportedError(
            f"in time zone {zone.name}, the step of a series is a literal of either months and days, or hours and less",
            position=position_of(node),
        )
    return zone
