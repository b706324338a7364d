"""Binds the clauses that can follow any query: ORDER BY, LIMIT, OFFSET, FETCH.

Not here: evaluating LIMIT and OFFSET, which happens when the query runs (`dsdb.sql.plan.runs.stages`).
"""

from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, allow_clauses
from dsdb.sql.bind.scalars.coerce import coerce, require_order
from dsdb.sql.bind.scalars.collations import check_determinate
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    InvalidLimitError,
    SqlSyntaxError,
    UndefinedColumnError,
    UndefinedTableError,
)
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.relational import Output, Select, replace
from dsdb.sql.ir.rewriting import with_columns
from dsdb.sql.ir.scalars import (
    Comparator,
    Over,
    Scalar,
    SortKey,
    as_aggregate,
    case_of,
    coalesce_of,
    column_for,
    column_of,
    constant,
    is_constant,
    with_sorted_values,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import walk
from dsdb.sql.types.sql_type import BIGINT
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import INT64_MAX

_NO_LIMIT = ("ALL", "all")


def ordered(element: exp.Expr | None, node: Scalar) -> SortKey:
    """Make an element of ORDER BY from a bound expression, with the direction and NULL order of the unbound element."""
    check_determinate(require_order(node).type)
    if not isinstance(element, exp.Ordered):
        return SortKey(node)
    allow_clauses(element, "this", "desc", "nulls_first", "using")
    return SortKey(node, bool(element.args.get("desc")), bool(element.args.get("nulls_first")))


def with_limits(state: QueryState, body: Select, query: exp.Expr, environment: Environment) -> Select:
    """Bind LIMIT (or FETCH) and OFFSET of the unbound `query`, and add them to the bound `body`."""
    limit, offset = query.args.get("limit"), query.args.get("offset")
    count: exp.Expr | None = None
    has_ties = False
    if isinstance(limit, exp.Fetch):
        has_ties = bool((options := limit.args.get("limit_options")) and options.args.get("with_ties"))
        count = limit.args.get("count") or exp.Literal.number(1)
    elif limit is not None:
        allow_clauses(limit, "expression")
        count = limit.expression
    if count is not None and not isinstance(count, exp.Null) and not (isinstance(count, exp.Var) and count.name in _NO_LIMIT):
        bound = _count(state, count, environment, "LIMIT")
        is_constant(bound)  # the planner chooses by its value
        body = replace(body, limit=bound)
    if offset is not None:
        allow_clauses(offset, "expression")
        if not isinstance(offset.expression, exp.Null):
            body = replace(body, offset=_count(state, offset.expression, environment, "OFFSET"))
    return _with_ties(state, body, query) if has_ties else body


def _with_ties(state: QueryState, body: Select, query: exp.Expr) -> Select:
    """Give a SELECT also the rows that equal the last one of its LIMIT in its order.

    ORDER BY a OFFSET 2 FETCH FIRST 3 ROWS WITH TIES   ─▶   FROM (…, rank() OVER (ORDER BY a) r) WHERE r - 2 <= 3 ORDER BY a OFFSET 2
    """
    if not query.args.get("order"):
        raise SqlSyntaxError("WITH TIES cannot be specified without ORDER BY clause", position=position_of(query))
    if body.limit is None:
        raise InvalidLimitError("row count cannot be null in FETCH FIRST ... WITH TIES clause")
    if query.args.get("locks"):
        raise FeatureNotSupportedError("WITH TIES is not supported with a locking clause", hint="Lock the rows in an outer query.")
    renamed = {name: column_for(state.duckdb_name(), value) for name, value in body.outputs}
    inner = [Output(renamed[name].name, value) for name, value in body.outputs]
    written, order = with_sorted_values(body.order, lambda value: with_columns(value, renamed)), []
    for element in written:
        if not any(column_of(element.value) == name for name, _ in inner):
            inner.append(Output(state.duckdb_name(), element.value))
            element = element.of(column_for(*inner[-1]))
        order.append(element)
    keys = tuple([with_columns(key, renamed) for key in body.distinct_on])
    rows = replace(body, outputs=tuple(inner), distinct_on=keys, order=written if keys else (), limit=None, offset=None)
    rank = Output(state.duckdb_name(), as_aggregate(make_call("rank", [], None)).with_over(Over(order=tuple(order))))
    ranked = Select((*[Output(name, column_for(name, value)) for name, value in inner], rank), state.derived(rows))
    place: Scalar = column_for(*rank)
    if body.offset is not None:
        place = make_call("-", [place, _or_else(body.offset, 0)], None)
    # A count that is not positive stays the LIMIT, which gives no rows or an error.
    is_positive = compare(Comparator.GT, body.limit, constant(0, BIGINT))
    return Select(
        tuple(map(Output, renamed, renamed.values())),
        state.derived(ranked),
        where=compare(Comparator.LE, place, _or_else(body.limit, INT64_MAX)),
        order=tuple(order),
        limit=case_of([(is_positive, constant(None, BIGINT))], body.limit, BIGINT),
        offset=body.offset,
    )


def _or_else(count: Scalar, absent: int) -> Scalar:
    return coalesce_of([count, constant(absent, BIGINT)], BIGINT) if count.is_nullable else count


def _count(state: QueryState, raw: exp.Expr, environment: Environment, clause: str) -> Scalar:
    scope = QueryScope((), (), environment.parent, environment.ctes)
    try:
        bound = state.scalar(raw, scope, Clause.LIMIT)
    except (UndefinedColumnError, UndefinedTableError) as error:
        if any(isinstance(node, exp.Column) for node in walk(raw, prune=lambda node: isinstance(node, exp.Query))):
            raise InvalidColumnReferenceError(f"argument of {clause} must not contain variables", position=error.position) from error
        raise
    return coerce(bound, BIGINT, CastContext.ASSIGNMENT)
