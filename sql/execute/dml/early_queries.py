"""Sub-queries in RETURNING and ON CONFLICT DO UPDATE: they run before the statement, which gets their values.

    ON CONFLICT (id) DO UPDATE SET n = (SELECT max(n) FROM t)   ─▶   … SET n = 7

Invariants:
- A sub-query sees the rows as they were before the statement, as in PostgreSQL.
- It runs once, so it cannot use the statement's rows.
"""

from collections.abc import Callable, Iterator, Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.scalars.type_names import type_node
from dsdb.sql.errors import CardinalityViolationError, FeatureNotSupportedError, ProgramLimitError, SqlError, SqlSyntaxError
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution, Plan
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.parse.parser import ParsedStatement, position_of
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum

VALUES_MAX = 10_000
"""Most values of an `IN (sub-query)`."""


def has_early_queries(tree: exp.Expr) -> bool:
    """Tell whether a statement has such sub-queries."""
    return next(_places(tree), None) is not None


def _places(tree: exp.Expr) -> Iterator[exp.Expr]:
    """Yield the expressions with the outermost sub-queries: IN, EXISTS or a scalar sub-query."""
    if isinstance(tree, exp.Insert | exp.Update | exp.Delete):
        for clause in (tree.args.get("conflict"), tree.args.get("returning")):
            for node in list(clause.dfs(prune=_is_place)) if clause is not None else ():
                if _is_place(node):
                    yield node


def _is_place(node: exp.Expr) -> bool:
    return isinstance(node, exp.Query | exp.Exists) or (isinstance(node, exp.In) and node.args.get("query") is not None)


class EarlyQueriesPlan:
    """A statement with such sub-queries.  Each run runs them, puts in their values, and then plans the statement.

    plan: the plan with a NULL for each sub-query, for EXPLAIN.
    """

    is_writing = True
    is_reading = True

    def __init__(
        self, statement: ParsedStatement, binder: StatementBinder, plan_statement: Callable[[ParsedStatement, StatementBinder], Plan]
    ) -> None:
        assert isinstance(statement.tree, exp.Expr), statement
        self._statement = statement
        self._binder = binder
        self._plan_statement = plan_statement
        self._queries = [_planned(place, binder) for place in _places(statement.tree)]
        # This finds errors early, and decides the types of the parameters, which must be known before the run.
        self.plan = self._with_values([[(None,)] for _ in self._queries], binder)

    async def run(self, execution: Execution) -> Result:
        """Run the sub-queries, then the statement with their values."""
        found = [await query.rows(execution) for query in self._queries]
        return await self._with_values(found, self._binder.for_catalog(execution.catalog)).run(execution)

    def _with_values(self, found: Sequence[Sequence[Row]], binder: StatementBinder) -> Plan:
        assert isinstance(self._statement.tree, exp.Expr), "checked above"
        tree = _with_rows(self._statement.tree, self._queries, found)
        return self._plan_statement(msgspec.structs.replace(self._statement, tree=tree), binder)


def without_early_queries(tree: exp.Expr, binder: StatementBinder) -> exp.Expr:
    """Return a statement with a value of the right type in place of each such sub-query, to describe it."""
    queries = [_planned(place, binder) for place in _places(tree)]
    return _with_rows(tree, queries, [[(None,)] for _ in queries])


def _with_rows(tree: exp.Expr, queries: Sequence[QueryPlan], found: Sequence[Sequence[Row]]) -> exp.Expr:
    tree = tree.copy()
    for item in list(tree.args["returning"].expressions) if tree.args.get("returning") else ():
        if not isinstance(item, exp.Alias) and any(map(_is_place, item.walk())):
            # Its name comes from the sub-query.
            name = exp.to_identifier(output_name(item, TypeName.UNKNOWN), quoted=True)
            item.replace(exp.Alias(this=item.copy(), alias=name))
    for place, query, rows in zip(list(_places(tree)), queries, found):
        place.replace(_value_of(place, rows, query.columns[0].type))
    return tree


def _planned(place: exp.Expr, binder: StatementBinder) -> QueryPlan:
    if isinstance(place.parent, exp.Any | exp.All):
        raise FeatureNotSupportedError("ANY and ALL with a sub-query are not supported in RETURNING", position=position_of(place))
    node = place.args["query"] if isinstance(place, exp.In) else place.this if isinstance(place, exp.Exists) else place
    try:
        query = binder.plan_query(node)
    except SqlError as error:
        error.hint = error.hint or "Here a sub-query runs before the statement, so it cannot use the statement's rows."
        raise
    if len(query.columns) != 1 and not isinstance(place, exp.Exists):
        raise SqlSyntaxError("subquery must return only one column", position=position_of(place))
    return query


def _value_of(place: exp.Expr, rows: Sequence[Row], type_: SqlType) -> exp.Expr:
    if isinstance(place, exp.Exists):
        return exp.Boolean(this=bool(rows))
    if isinstance(place, exp.In):
        if len(rows) > VALUES_MAX:
            raise ProgramLimitError(f"the sub-query of IN returns more than {VALUES_MAX} rows", hint="Here it can return no more.")
        values = [_literal(value, type_) for (value,) in rows]
        return exp.In(this=place.this.copy(), expressions=values) if values else exp.Boolean(this=False)
    if len(rows) > 1:
        raise CardinalityViolationError("more than one row returned by a subquery used as an expression")
    return _literal(rows[0][0] if rows else None, type_)


def _literal(value: Datum, type_: SqlType) -> exp.Expr:
    literal = exp.Null() if value is None else exp.Literal.string(format_text(value, type_))
    return exp.Paren(this=exp.Cast(this=literal, to=type_node(type_)))
