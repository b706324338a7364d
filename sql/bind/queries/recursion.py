"""Checks the queries of WITH RECURSIVE, orders them by their references, and adds the columns of SEARCH and CYCLE.

Each step of a recursion sees only the rows of the step before.  So the recursive term may read its own query once, and only where more
rows there give more rows of the term.  Elsewhere DuckDB would return other rows than SQL defines, or never end.

                                    in the start         in a step, from the row before
    SEARCH DEPTH FIRST BY a SET s   ARRAY[ROW(a)]        s || ROW(a)
    SEARCH BREADTH FIRST BY a SET s ROW(0, a)            ROW(depth of s + 1, a)
    CYCLE a SET m USING p           false, ARRAY[ROW(a)] ROW(a) = ANY (p), p || ROW(a), unless m is true

A step passes the added columns of the row before on as further outputs.  A SELECT around it computes the new ones.

Not here: binding these queries (`query`).
"""

from collections.abc import Sequence

from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import Clause, QueryState
from dsdb.sql.bind.scalars.aggregates import is_windowed
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.coerce import require_equality, unify
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.routines.calls import routines_for
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.errors import DuplicateColumnError, FeatureNotSupportedError, SqlError, SqlSyntaxError
from dsdb.sql.functions import is_aggregate_name
from dsdb.sql.ir.scalars import Scalar, case_of, column, constant, type_of
from dsdb.sql.parse.dialect.nodes import BREADTH, CYCLE
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find_all, walk
from dsdb.sql.parse.writes import writes_in
from dsdb.sql.types.sql_type import BIGINT, row_of
from dsdb.sqlglot_copy import exp


class InvalidRecursionError(SqlError):
    """A recursive query refers to itself where SQL does not allow it."""

    sqlstate = "42P19"


def references(query: exp.Expr, name: str) -> list[exp.Table]:
    """Return the tables in a query that refer to a common table expression around it."""
    return [table for table in find_all(query, exp.Table) if table.name == name and not table.db and not _is_shadowed(table, query)]


def _is_shadowed(table: exp.Table, query: exp.Expr) -> bool:
    """Return whether a WITH between a table and a query defines the table's name."""
    node: exp.Expr = table
    while node is not query and node.parent is not None:
        parent = node.parent
        if isinstance(parent, exp.With):
            visible = parent.expressions if parent.args.get("recursive") else parent.expressions[: node.index]
        else:
            with_ = parent.args.get("with_")
            visible = [] if with_ is None or with_ is node else with_.expressions
        if any(cte.alias == table.name for cte in visible):
            return True
        node = parent
    return False


def in_order_of_references(ctes: Sequence[exp.CTE]) -> list[exp.CTE]:
    """Order the queries of WITH RECURSIVE so that each follows those that it reads.  Raises FeatureNotSupportedError for a circle."""
    reads = {id(cte): {id(other) for other in ctes if other.alias != cte.alias and references(cte.this, other.alias)} for cte in ctes}
    ordered: dict[int, exp.CTE] = {}
    while len(ordered) < len(ctes):
        ready = next((cte for cte in ctes if id(cte) not in ordered and reads[id(cte)] <= ordered.keys()), None)
        if ready is None:
            raise FeatureNotSupportedError("mutual recursion between WITH items is not implemented", position=position_of(ctes[0]))
        ordered[id(ready)] = ready
    return list(ordered.values())


def check_recursion(cte: exp.CTE, context: BindContext) -> exp.Union:
    """Return the UNION of a query that refers to itself.  Raises InvalidRecursionError, FeatureNotSupportedError."""
    query, name = cte.this, cte.alias
    while isinstance(query, exp.Subquery) and not any(value for key, value in query.args.items() if key != "this"):
        query = query.this
    if not isinstance(query, exp.Union):
        message = f'recursive query "{name}" does not have the form non-recursive-term UNION [ALL] recursive-term'
        raise InvalidRecursionError(message, position=position_of(cte))
    if writes_in(query):
        raise FeatureNotSupportedError("WITH clause containing a data-modifying statement must be at the top level")
    found = references(query, name)
    for table in found:
        fault = "more than once" if table is not found[0] else _forbidden_place(table, query)
        if fault is not None:
            raise InvalidRecursionError(f'recursive reference to query "{name}" must not appear {fault}', position=position_of(table))
    if _has_aggregate(found[0].parent_select, context):
        raise InvalidRecursionError("aggregate functions are not allowed in a recursive query's recursive term", position=position_of(cte))
    if is_endless(query, name) and any(references(outer.this, outer.alias) for outer in _enclosing_ctes(cte)):
        # Each step of the outer recursion runs to its end before it passes on a row, so no LIMIT would stop it.
        raise FeatureNotSupportedError(f'the recursion of "{name}" has no end, which is not supported inside another recursive query')
    return query


def _forbidden_place(table: exp.Table, query: exp.Union) -> str | None:
    """Return the words for the place of a recursive reference if it is not allowed there, else None."""
    node: exp.Expr = table
    while node is not query and (parent := node.parent) is not None:
        if parent is query and node.arg_key == "this":
            return "within its non-recursive term"
        if parent is query and node.arg_key == "with_":
            return "within a subquery"
        if _is_null_extended(node):
            return "within an outer join"
        is_expression = isinstance(parent, exp.Select | exp.Join) and node.arg_key not in ("from_", "joins", "with_", "this")
        if is_expression or isinstance(parent, exp.Values | exp.Func):
            return "within a subquery"
        is_all = not parent.args.get("distinct")
        if (isinstance(parent, exp.Intersect) and is_all) or (isinstance(parent, exp.Except) and (is_all or node.arg_key != "this")):
            return f"within {parent.key.upper()}"
        node = parent
    return None


def _is_null_extended(node: exp.Expr) -> bool:
    """Return whether an item of FROM is on a side of an outer join that can become NULL."""
    later = node.args.get("joins") or [] if isinstance(node, exp.Table | exp.Subquery) else []
    if isinstance(node, exp.From | exp.Join) and node.parent is not None:
        if isinstance(node, exp.Join) and node.side in ("LEFT", "FULL"):
            return True
        later = (node.parent.args.get("joins") or [])[0 if node.index is None else node.index + 1 :]
    for join in later:
        if join.side in ("RIGHT", "FULL"):
            return True
        if not any(join.args.get(name) for name in ("side", "kind", "method", "on", "using")):
            break  # a comma ends the item
    return False


def _has_aggregate(select: exp.Select | None, context: BindContext) -> bool:
    parts = [] if select is None else [*select.expressions, *filter(None, [select.args.get("having")])]
    nodes = (node for part in parts for node in walk(part, prune=lambda inner: isinstance(inner, exp.Query)))
    calls = [node for node in nodes if isinstance(node, exp.Anonymous) and not is_windowed(node)]
    return any(is_aggregate_name(call.name) or {each.noun for each in routines_for(call, context)} == {"aggregate"} for call in calls)


def is_endless(query: exp.Expr, name: str) -> bool:
    """Return whether each row of a recursion gives another one: nothing between the reference and UNION ALL drops a row."""
    node: exp.Expr | None = references(query, name)[0]
    while node is not None and node is not query:
        is_dropping = any(node.args.get(name) for name in ("where", "joins", "having", "limit", "offset"))
        if is_dropping or isinstance(node, exp.Except | exp.Intersect | exp.With):
            return False
        node = node.parent
    return not query.args.get("distinct")


def _enclosing_ctes(node: exp.Expr) -> list[exp.CTE]:
    """Return the queries of WITH RECURSIVE that a node is in."""
    outer = node.find_ancestor(exp.CTE)
    if outer is None:
        return []
    return [outer, *_enclosing_ctes(outer)] if outer.parent is not None and outer.parent.args.get("recursive") else _enclosing_ctes(outer)


# ---- SEARCH and CYCLE ----


def search_and_cycle_of(cte: exp.CTE) -> list[exp.Expr]:
    """Return the SEARCH and the CYCLE clause of a parsed query of WITH, as far as it has them."""
    return [cte.args[name] for name in ("search", "cycle") if cte.args.get(name)]


def _added_names(cte: exp.CTE) -> list[str]:
    return [name.name for clause in search_and_cycle_of(cte) for name in (clause.expression, clause.args.get("using")) if name is not None]


def check_search_and_cycle(cte: exp.CTE, names: Sequence[str]) -> None:
    """Check the names in the clauses.  names: of the query's own columns.  Raises SqlSyntaxError, DuplicateColumnError."""
    position, added = position_of(cte), _added_names(cte)
    for clause in search_and_cycle_of(cte):
        word, listed = "cycle" if clause.args["kind"] == CYCLE else "search", [name.name for name in clause.this.expressions]
        for name in listed:
            if name not in names:
                raise SqlSyntaxError(f'{word} column "{name}" not in WITH query column list', position=position)
            if listed.count(name) > 1:
                raise DuplicateColumnError(f'{word} column "{name}" specified more than once', position=position)
    for name in added:
        if name in names or added.count(name) > 1:
            raise SqlSyntaxError(f'column name "{name}" of SEARCH or CYCLE is already used in WITH query "{cte.alias}"', position=position)


def with_carried_columns(cte: exp.CTE, query: exp.Union) -> exp.Expr:
    """Return the parsed step with the added columns as further outputs, and without rows after a cycle.  Raises SqlErrors."""
    step = copy_of(query.expression.unnest())
    for side, node in (("left", query.this.unnest()), ("right", step)):
        if isinstance(node, exp.SetOperation):
            raise (FeatureNotSupportedError if side == "left" else SqlSyntaxError)(
                f"with a SEARCH or CYCLE clause, the {side} side of the UNION must be a SELECT"
            )
    [table] = references(step, cte.alias)
    if table.parent_select is not step or not isinstance(step, exp.Select):
        raise FeatureNotSupportedError(
            f'with a SEARCH or CYCLE clause, the recursive reference to WITH query "{cte.alias}" must be at the top level of its SELECT'
        )
    added = {name: exp.column(name, table.alias_or_name, quoted=True) for name in _added_names(cte)}
    step.set("expressions", [*step.expressions, *added.values()])
    if (cycle := cte.args.get("cycle")) is not None:
        goes_on = exp.NEQ(this=copy_of(added[cycle.expression.name]), expression=copy_of(cycle.args["to"]))
        where = step.args.get("where")
        step.set("where", exp.Where(this=goes_on if where is None else exp.And(this=goes_on, expression=exp.Paren(this=where.this))))
    return step


def with_added_columns(state: QueryState, cte: exp.CTE, bound: BoundQuery, names: Sequence[str]) -> BoundQuery:
    """Compute the added columns of the start, or of a step from `with_carried_columns`.  names: of the query's own columns."""
    given = [column(each.duckdb_name, each.type, nullable=True) for at, each in enumerate(bound.columns)]
    own, before = given[: len(names)], dict(zip(_added_names(cte), given[len(names) :]))
    values: list[Scalar] = list(own)
    for clause in search_and_cycle_of(cte):
        keys = [own[names.index(name.name)] for name in clause.this.expressions]
        last = before.get((clause.args.get("using") or clause.expression).name)
        if clause.args["kind"] == BREADTH:
            depth = constant(0, BIGINT) if last is None else make_call("+", [field_of(last, 0), constant(1, BIGINT)], None)
            fields = ["*DEPTH*", *[name.name for name in clause.this.expressions]]
            values.append(make_row([depth, *keys], row_of(fields, [BIGINT, *map(type_of, keys)])))
            continue
        row = make_row(keys)
        if clause.args["kind"] == CYCLE:
            values.append(_cycle_mark(state, clause, require_equality(row), last))
        values.append(make_call("ARRAY", [row], None) if last is None else make_call("array_append", [last, row], None))
    columns = [
        RelationColumn(name=name, duckdb_name=state.duckdb_name(), type=value.type, ordinal=at)
        for at, (name, value) in enumerate(zip([*names, *_added_names(cte)], values))
    ]
    return state.selecting(columns, values, bound.tree)


def _cycle_mark(state: QueryState, clause: exp.Expr, row: Scalar, path: Scalar | None) -> Scalar:
    constants = [state.scalar(clause.args[name], QueryScope((), ()), Clause.VALUES) for name in ("to", "default")]
    (to, default), type_ = unify(constants, "CYCLE")
    if path is None:
        return require_equality(default)
    return case_of([(make_call("=ANY", [row, path], None), to)], default, type_)
