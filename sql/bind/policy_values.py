"""Sub-queries in the policies of tables: they run before the statement, which gets their values like parameters.

    tenant IN (SELECT tenant FROM members WHERE name = current_user)   ─▶   tenant = ANY (value 0)

    values of a run:  the client's parameters … value 1, value 0, now, session

Invariants:
- A sub-query runs with the rights and policies of the user, or in a view with those of its owner.
- Equal sub-queries run once.  One that another needs comes before it.

Not here: how they run (`execute.roles.policy_queries`).
"""

import enum
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from sqlglot import exp

from dsdb.sql.bind.bound import mark
from dsdb.sql.bind.scalars.coerce import ParameterTypes
from dsdb.sql.bind.stored.printer import expression_text
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import FeatureNotSupportedError, InvalidObjectDefinitionError, SqlSyntaxError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BOOL, SqlType, TypeName, array_of, stored_type

FIRST_NUMBER = -2
"""Number of value 0, counted from the end of a run's values, where `session` has 0 and `now` has −1."""


class Value(enum.Enum):
    """What a sub-query stands for."""

    EXISTS = enum.auto()
    ROWS = enum.auto()
    """An array of all values, for IN, ANY and ALL."""
    ONE = enum.auto()


class PolicyQuery(NamedTuple):
    """A planned sub-query, and the type of its value."""

    plan: Any
    value: Value
    type: SqlType
    among: Any = None
    """Plan of the same query for rows with wanted values, an array that follows the client's values; None if all rows are needed."""


class PolicyValues:
    """The sub-queries of the policies that concern one statement.

    plan: plans a query with the rights of a user; parameter_count: number of the client's values.
    """

    def __init__(self, plan: Callable[[exp.Expr, Access], Any] | None = None, parameter_count: int = 0) -> None:
        self._wanted_number = parameter_count + 1
        self.queries: list[PolicyQuery] = []
        self._plan = plan
        self._numbers: dict[object, int] = {}
        """Place of each sub-query in `queries`."""
        self._tables: list[int] = []
        """Ids of the tables whose policies are being planned, each within the one before."""
        self._is_open = False

    @contextmanager
    def gathered(self) -> Iterator[bool]:
        """Take new sub-queries, which the caller runs before the statement.  Gives False if an outer caller does so."""
        if self._is_open:
            yield False
            return
        self._is_open = True
        try:
            yield True
        finally:
            self._is_open = False

    def put_into(self, condition: exp.Expr, table: TableDescriptor, access: Access) -> exp.Expr:
        """Replace the sub-queries of a table's policy by values.  Raises InvalidObjectDefinitionError, and the errors of the queries."""
        for place in list(query_places(condition)):
            value = self._value(place, table, access)
            if place is condition:
                return value
            place.replace(value)
        return condition

    def _value(self, place: exp.Expr, table: TableDescriptor, access: Access) -> exp.Expr:
        query = query_of(place)
        key = (expression_text(place), table.table_id, access.role.role_id)
        if key not in self._numbers:
            if self._plan is None or not self._is_open:
                raise FeatureNotSupportedError(f'the policies of table "{table.name}" have sub-queries, which are not supported here')
            if table.table_id in self._tables:
                raise InvalidObjectDefinitionError(f'infinite recursion detected in policy for relation "{table.name}"')
            self._tables.append(table.table_id)
            try:
                wanted = query.unnest().copy()
                planned = _planned(place, self._plan(query, access))
                if _may_ask(place, wanted, planned.type):
                    planned = planned._replace(among=self._plan(self._with_wanted(wanted, planned.type), access))
            finally:
                self._tables.pop()
            self._numbers[key] = len(self.queries)
            self.queries.append(planned)
        number = self._numbers[key]
        if not is_below_connectors(place):
            self.queries[number] = self.queries[number]._replace(among=None)
        value = mark(
            exp.Parameter(this=exp.Literal.number(number)),
            self.queries[number].type,
            parameter=FIRST_NUMBER - number,
            parameters=ParameterTypes(),
        )
        return exp.EQ(this=place.this, expression=exp.Any(this=value)) if isinstance(place, exp.In) else value


    def _with_wanted(self, query: exp.Expr, type_: SqlType) -> exp.Select:
        """Return a query that only gives rows with wanted values."""
        wanted = mark(
            exp.Parameter(this=exp.Literal.number(self._wanted_number)),
            type_,
            parameter=self._wanted_number,
            parameters=ParameterTypes(),
        )
        assert isinstance(query, exp.Select), "checked by the caller"
        return query.where(exp.EQ(this=query.expressions[0].unalias().copy(), expression=exp.Any(this=wanted)), copy=False)


_PLAIN = frozenset({"kind", "expressions", "from_", "joins", "where"})
"""Clauses of queries whose rows do not depend on one another."""


def _may_ask(place: exp.Expr, query: exp.Expr, type_: SqlType) -> bool:
    """Tell whether single values can be looked up among the rows of a sub-query, instead of returning all."""
    if not isinstance(place, exp.In) or not isinstance(query, exp.Select) or type_.element is None:
        return False
    if not (type_.element.is_integer or type_.element.name in (TypeName.TEXT, TypeName.VARCHAR, TypeName.UUID)):
        return False
    return all(name in _PLAIN for name, value in query.args.items() if value) and query.find(exp.AggFunc, exp.Window) is None


def is_below_connectors(place: exp.Expr) -> bool:
    """Tell whether a condition treats NULL like false at this place: only AND and OR are above it."""
    node = place.parent
    while isinstance(node, exp.And | exp.Or | exp.Paren):
        node = node.parent
    return node is None


def query_places(tree: exp.Expr) -> Iterator[exp.Expr]:
    """Yield the expressions with the outermost sub-queries: IN, EXISTS, or the query itself."""
    for node in tree.dfs(prune=_is_place):
        if _is_place(node):
            yield node


def _is_place(node: exp.Expr) -> bool:
    return isinstance(node, exp.Query | exp.Exists) or (isinstance(node, exp.In) and node.args.get("query") is not None)


def query_of(place: exp.Expr) -> exp.Expr:
    """Return the sub-query of such an expression."""
    found: exp.Expr = place.args["query"] if isinstance(place, exp.In) else place.this if isinstance(place, exp.Exists) else place
    return found


def _planned(place: exp.Expr, plan: Any) -> PolicyQuery:
    if isinstance(place, exp.Exists):
        return PolicyQuery(plan, Value.EXISTS, BOOL)
    if len(plan.columns) != 1 or isinstance(place.this, exp.Tuple):
        raise SqlSyntaxError("subquery must return only one column", position=position_of(place))
    found = stored_type(plan.columns[0].type)
    is_list = isinstance(place, exp.In) or isinstance(place.parent, exp.Any | exp.All)
    return PolicyQuery(plan, Value.ROWS, array_of(found)) if is_list else PolicyQuery(plan, Value.ONE, found)
