"""The columns that SEARCH and CYCLE add to a recursive query.

                                    in the start         in a step, from the row before
    SEARCH DEPTH FIRST BY a SET s   ARRAY[ROW(a)]        s || ROW(a)
    SEARCH BREADTH FIRST BY a SET s ROW(0, a)            ROW(depth of s + 1, a)
    CYCLE a SET m USING p           false, ARRAY[ROW(a)] ROW(a) = ANY (p), p || ROW(a), unless m is true

A step passes the added columns of the row before on as further outputs.  A SELECT around it computes the new ones.
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.queries.recursion import references
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import Clause, QueryState
from dsdb.sql.bind.scalars.coerce import refuse_equality, unify
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.errors import DuplicateColumnError, FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.ir.scalars import Scalar, case_of, column, constant, type_of
from dsdb.sql.parse.dialect.nodes import BREADTH, CYCLE
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.sql_type import BIGINT, row_of


def clauses_of(cte: exp.CTE) -> list[exp.Expr]:
    """Return the SEARCH and the CYCLE clause of a parsed query of WITH, as far as it has them."""
    return [cte.args[name] for name in ("search", "cycle") if cte.args.get(name)]


def _added_names(cte: exp.CTE) -> list[str]:
    return [name.name for clause in clauses_of(cte) for name in (clause.expression, clause.args.get("using")) if name is not None]


def check_clauses(cte: exp.CTE, names: Sequence[str]) -> None:
    """Check the names in the clauses.  names: of the query's own columns.  Raises SqlSyntaxError, DuplicateColumnError."""
    position, added = position_of(cte), _added_names(cte)
    for clause in clauses_of(cte):
        word, listed = "cycle" if clause.args["kind"] == CYCLE else "search", [name.name for name in clause.this.expressions]
        for name in listed:
            if name not in names:
                raise SqlSyntaxError(f'{word} column "{name}" not in WITH query column list', position=position)
            if listed.count(name) > 1:
                raise DuplicateColumnError(f'{word} column "{name}" specified more than once', position=position)
    for name in added:
        if name in names or added.count(name) > 1:
            raise SqlSyntaxError(f'column name "{name}" of SEARCH or CYCLE is already used in WITH query "{cte.alias}"', position=position)


def passing_on(cte: exp.CTE, query: exp.Union) -> exp.Expr:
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
    """Compute the added columns of the start, or of a step from `passing_on`.  names: of the query's own columns."""
    given = [column(each.engine_name, each.type, nullable=True) for at, each in enumerate(bound.columns)]
    own, before = given[: len(names)], dict(zip(_added_names(cte), given[len(names) :]))
    values: list[Scalar] = list(own)
    for clause in clauses_of(cte):
        keys = [own[names.index(name.name)] for name in clause.this.expressions]
        last = before.get((clause.args.get("using") or clause.expression).name)
        if clause.args["kind"] == BREADTH:
            depth = constant(0, BIGINT) if last is None else make_call("+", [field_of(last, 0), constant(1, BIGINT)], None)
            fields = ["*DEPTH*", *[name.name for name in clause.this.expressions]]
            values.append(make_row([depth, *keys], row_of(fields, [BIGINT, *map(type_of, keys)])))
            continue
        row = make_row(keys)
        if clause.args["kind"] == CYCLE:
            values.append(_cycle_mark(state, clause, refuse_equality(row), last))
        values.append(make_call("ARRAY", [row], None) if last is None else make_call("array_append", [last, row], None))
    columns = [
        RelationColumn(name=name, engine_name=state.engine_name(), type=value.type, ordinal=at)
        for at, (name, value) in enumerate(zip([*names, *_added_names(cte)], values))
    ]
    return state.selecting(columns, values, bound.tree)


def _cycle_mark(state: QueryState, clause: exp.Expr, row: Scalar, path: Scalar | None) -> Scalar:
    constants = [state.scalar(clause.args[name], QueryScope((), ()), Clause.VALUES) for name in ("to", "default")]
    (to, default), type_ = unify(constants, "CYCLE")
    if path is None:
        return refuse_equality(default)
    return case_of([(make_call("=ANY", [row, path], None), to)], default, type_)
