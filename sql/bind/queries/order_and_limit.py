"""Binds the clauses that can follow any query: ORDER BY, LIMIT, OFFSET, FETCH.

Not here: evaluating LIMIT and OFFSET, which happens when the query runs (`dsdb.sql.plan.runs.stages`).
"""

from dataclasses import replace

from sqlglot import exp

from dsdb.sql.bind.bound import is_constant, type_of
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, refuse_clauses
from dsdb.sql.bind.relational import Select
from dsdb.sql.bind.scalars.coerce import coerce, refuse_order
from dsdb.sql.bind.scalars.collations import refuse_conflict
from dsdb.sql.errors import FeatureNotSupportedError, InvalidColumnReferenceError, UndefinedColumnError, UndefinedTableError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import find_all, walk
from dsdb.sql.types.sql_type import BIGINT

_NO_LIMIT = ("ALL", "all")


def ordered(element: exp.Expr, node: exp.Expr) -> exp.Ordered:
    """Make an element of ORDER BY from a bound expression, with the direction and NULL order of the unbound element."""
    refuse_conflict(type_of(refuse_order(node)))
    if not isinstance(element, exp.Ordered):
        return exp.Ordered(this=node, desc=False, nulls_first=False)
    refuse_clauses(element, "this", "desc", "nulls_first")
    return exp.Ordered(this=node, desc=bool(element.args.get("desc")), nulls_first=bool(element.args.get("nulls_first")))


def with_limits(state: QueryState, body: Select, query: exp.Expr, environment: Environment) -> Select:
    """Bind LIMIT (or FETCH) and OFFSET of the unbound `query`, and add them to the bound `body`."""
    limit, offset = query.args.get("limit"), query.args.get("offset")
    count: exp.Expr | None = None
    if isinstance(limit, exp.Fetch):
        options = limit.args.get("limit_options")
        if options is not None and (options.args.get("with_ties") or options.args.get("percent")):
            raise FeatureNotSupportedError("FETCH ... WITH TIES and PERCENT are not supported", position=position_of(query))
        count = limit.args.get("count") or exp.Literal.number(1)
    elif limit is not None:
        refuse_clauses(limit, "expression")
        count = limit.expression
    if count is not None and not isinstance(count, exp.Null) and not (isinstance(count, exp.Var) and count.name in _NO_LIMIT):
        bound = _count(state, count, environment, "LIMIT")
        is_constant(bound)  # the planner chooses by its value
        body = replace(body, limit=bound)
    if offset is not None:
        refuse_clauses(offset, "expression")
        if not isinstance(offset.expression, exp.Null):
            body = replace(body, offset=_count(state, offset.expression, environment, "OFFSET"))
    return body


def _count(state: QueryState, raw: exp.Expr, environment: Environment, clause: str) -> exp.Expr:
    scope = QueryScope((), (), environment.parent, environment.ctes)
    try:
        bound = state.scalar(raw, scope, Clause.LIMIT)
    except (UndefinedColumnError, UndefinedTableError) as error:
        if any(isinstance(node, exp.Column) for node in walk(raw, prune=lambda node: isinstance(node, exp.Query))):
            raise InvalidColumnReferenceError(f"argument of {clause} must not contain variables", position=error.position) from error
        raise
    if any(node.name in outer.engine_names for node in find_all(bound, exp.Column) for outer in scope.outwards()):
        raise FeatureNotSupportedError(f"a column of an outer query in {clause} is not supported", position=position_of(raw))
    return coerce(bound, BIGINT, CastContext.ASSIGNMENT)
