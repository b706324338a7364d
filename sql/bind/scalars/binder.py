"""The binder of scalar expressions, which calls a rule for each class of syntax node, and the context that the rules need.

Invariants:
- A node without a rule is rejected (0A000).
- A rule may use a bound operand several times, but binds it only once.  The binder keeps such copies from multiplying (`ir.sharing`).

Not here: the rules (`leaves`, `conditions`, `operators`, `special_syntax`, `calls`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple, Protocol, TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.coerce import coerce, coerce_condition
from dsdb.sql.bind.stored.notes import annotation_of
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.postgres_versions import POSTGRES_15, PostgresVersion
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, SqlError, UndefinedFunctionError
from dsdb.sql.functions.decimals import PRECISION_MAX
from dsdb.sql.ir.relational import SubQuery
from dsdb.sql.ir.scalars import Parameter, ParameterTypes, Scalar, column_of, constant, split_type
from dsdb.sql.ir.sharing import with_let, without_nested_copies
from dsdb.sql.parse.dialect.chains import operator_chain
from dsdb.sql.parse.dialect.nodes import SPELLING
from dsdb.sql.parse.dialect.printing import sql_of
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import CHAIN_POSITION
from dsdb.sql.rows.client_tables import NO_TABLES, GivenTables
from dsdb.sql.types.sql_type import BIGINT, TIMESTAMPTZ, SqlType
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.exposed_types import find_exposed
    from dsdb.sql.bind.scalars.wide_numerics import is_of_variables, widened

STATEMENT_VALUES: tuple[tuple[str, SqlType], ...] = (("statement_timestamp", TIMESTAMPTZ), ("now", TIMESTAMPTZ), ("session", BIGINT))
"""Values that each execution appends to the client's parameters, in this order.

statement_timestamp, now: the times at which the client's statement and its transaction began; session: the session's number, for
functions that read the catalogue.
"""

SMALL_NODES_MAX = 5
"""An expression with more parsed nodes, a sub-query or an aggregate may be too large to copy."""
SEGMENT_OPERATORS = 32
"""A chain of more than twice as many operators is cut into segments of this length."""


class ScopeColumn(msgspec.Struct, frozen=True, kw_only=True):
    """The column that a name refers to.  duckdb_name: unique in the statement."""

    duckdb_name: str
    type: SqlType
    nullable: bool
    meant_type: SqlType | None = None
    """See `Scalar.meant_type`."""
    exposed: SqlType | None = None
    """See `Scalar.exposed`."""


class WholeRow(msgspec.Struct, frozen=True, kw_only=True):
    """The columns of a table or query in FROM, as the fields of one value.

    type: None unless it is the row type of a table or view.  presence: all columns if a join may give a row of NULLs for it, else none.
    aliases: the names that find the columns in this query, which `t AS u (x, y)` changes.
    """

    names: Sequence[str]
    aliases: Sequence[str]
    columns: Sequence[ScopeColumn]
    type: SqlType | None = None
    presence: Sequence[ScopeColumn] = ()


class TableRow(msgspec.Struct, frozen=True, kw_only=True):
    """The row of a user's table that a system column belongs to.

    returned: NEW or OLD in the RETURNING of a statement that writes it.  action: in that of an INSERT, a column with INSERT or UPDATE.
    """

    table_id: int
    key: Sequence[ScopeColumn]
    returned: str
    action: ScopeColumn | None
    operands: Sequence[Scalar] | None = None
    """See `Relation.operands`."""
    leaf_keys: Sequence[tuple[Sequence[ScopeColumn], Sequence[int]]] = ()
    """The different keys of its partitions or children, each with the ids of those that have it."""
    is_parent: bool = False
    """Whether tables inherit from it.  `key` then has the oid of the row's table."""


class Scope(Protocol):
    """The columns that an expression can refer to."""

    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        """Return the column for (name,), (table, name) or a longer dotted name.

        Raises: UndefinedColumnError, AmbiguousColumnError, UndefinedTableError.
        """

    def row_of(self, parts: tuple[str, ...]) -> WholeRow | None:
        """Return the row of the table that a dotted name refers to; None if there is no such table."""

    def table_row(self, parts: tuple[str, ...], position: int | None) -> TableRow | None:
        """Return the row for the dotted name of a system column; None if the name means another column, or none.

        Raises: AmbiguousColumnError.
        """


SubqueryBinder: TypeAlias = Callable[[exp.Expr, Scope], SubQuery]


class BindContext(msgspec.Struct, kw_only=True, eq=False):
    """The context of an expression: its clause, the statement's parameters and the session's settings.

    parameters: types that the client declared or that binding determined.  parameter_count: number of the client's parameters.
    clause: its name in error messages.  bind_subquery: binds a sub-query and sets the type of its single column; None if the clause
    allows no sub-query.  settings: returns the values of current_database, current_user and the like.  given: tables that the client sends
    with the statement.  search_path: schemas for names without one.
    has_schema: tells whether there is a schema of a name.  find_type: returns a user's type by its dotted name.
    access: what the user may read; None for statements of the node itself.  is_seeded: whether the session has called setseed().
    names: finds users' functions.
    """

    parameters: ParameterTypes = msgspec.field(default_factory=ParameterTypes)
    parameter_count: int = 0
    clause: str = "this clause"
    allow_aggregates: bool = False
    allow_windows: bool = False
    bind_subquery: SubqueryBinder | None = None
    settings: Callable[[], Mapping[str, str | None]] = dict
    given: GivenTables = NO_TABLES
    search_path: Sequence[str] = ("public",)
    has_schema: Callable[[str], bool] = lambda name: True
    find_type: Callable[[Sequence[str]], SqlType | None] = lambda parts: None
    access: Access | None = None
    is_seeded: bool = False
    is_xmin_xid: bool = False
    """Whether xmin has PostgreSQL's type.  Released programs read it as a bigint."""
    names: Names | None = None
    postgres: PostgresVersion = POSTGRES_15
    allows_nan: bool = False
    """The setting allow_nan."""
    has_wide_numerics: bool = False
    """The setting wide_numerics."""
    is_validating: bool = False
    """Whether the statement is only validated, as a part of a new routine's body.  Its indexes may be created later."""
    called: list[RoutineDescriptor] = []
    """The users' functions that the statement calls, also inlined ones.  All its contexts share the list."""
    session_values: list[str] = []
    """The names such as current_user that were replaced by their values.  All contexts of the statement share the list."""
    mismatches: list[SqlError] = []
    """The errors for which users' casts were tried, so that no node further out tries again.  All contexts share the list."""
    is_fixed: bool = False
    """Whether the values are stored in an index or a generated column, so that they must not depend on the search path."""
    is_in_policy: bool = False
    """Whether the expression is part of a policy of row-level security."""
    is_in_view: bool = False
    now: int | None = None
    """The time in the token of READ PARTITION.  Clients can make it up, so policies and views take the present time."""
    times_in_views: set[str] = set()
    """The times among STATEMENT_VALUES that views use.  All contexts of the statement share the set."""

    def within(
        self, clause: str, *, allow_aggregates: bool = False, allow_windows: bool = False, bind_subquery: SubqueryBinder | None = None
    ) -> "BindContext":
        """Return the context of another clause of the same statement, with the same parameters."""
        of_queries = bind_subquery or self.bind_subquery
        return msgspec.structs.replace(
            self, clause=clause, allow_aggregates=allow_aggregates, allow_windows=allow_windows, bind_subquery=of_queries
        )


class UserRules(NamedTuple):
    """The rules for the operators and casts of users (`routines.operators`, `routines.casts`).  Each returns None if it finds none."""

    bind_operator: "Callable[[exp.Expr, Binder], Scalar | None]"
    """Runs before the rule of an operator."""
    bind_with_casts: "Callable[[exp.Expr, Rule, SqlError, Binder], Scalar | None]"
    """Runs after a rule has refused the types of its operands."""


class Binder:
    """Binds the nodes of one expression with the rules that `rule` registers."""

    def __init__(self, scope: Scope, context: BindContext, users: UserRules) -> None:
        self.users = users
        self.scope = scope
        self.context = context
        self._ahead: dict[int, tuple[exp.Expr, Scalar]] = {}
        """The nodes of `bind_ahead` with their results, by id."""
        self._count = 0
        """Parsed nodes that it has bound."""
        self._large: tuple[Scalar, ...] = ()
        """The operands that the running rule has bound, except for small ones."""
        self._exposing: dict[int, tuple[exp.Expr, SqlType]] = {}
        """The nodes that expose a modifier or a domain, with that type, by id."""

    def bind(self, node: exp.Expr) -> Scalar:
        """Bind a node and all nodes below it."""
        if self._ahead and id(node) in self._ahead:
            self._large += (bound := self._ahead.pop(id(node))[1],)
            return bound
        if isinstance(node, exp.Binary) and id(node.this) not in self._ahead and len(chain := operator_chain(node)) > 2 * SEGMENT_OPERATORS:
            return self._bind_chain(chain)
        siblings, count, self._large = self._large, self._count, ()
        rule = _RULES.get(type(node))
        if rule is None:
            raise FeatureNotSupportedError(f"the expression {_sql_excerpt(node)} is not supported", position=position_of(node))
        try:
            bound = (self.users.bind_operator(node, self) if SPELLING.is_on(node) else None) or rule(node, self)
        except (UndefinedFunctionError, DatatypeMismatchError) as error:
            if (with_casts := self.users.bind_with_casts(node, rule, error, self)) is None:
                raise
            self._ahead[id(node)] = (node, bound := with_casts)  # the node above may need casts too, and then binds this one again
        if (bound.type.precision == PRECISION_MAX or self.context.has_wide_numerics) and self._needs_widening(bound):
            bound = widened(bound)
        if self._exposing or bound.exposed or "returning" in node.args:
            bound = bound.exposing(find_exposed(node, bound, self._exposed_of))
            if bound.exposed is not None:
                self._exposing[id(node)] = (node, bound.exposed)
        if self._large:
            bound = without_nested_copies(bound, self._large)
        self._count += 1
        self._large = (*siblings, bound) if self._count - count > SMALL_NODES_MAX else siblings
        if (annotation := annotation_of(node)) is not None:
            annotation.type = bound.type
            annotation.declared = bound.declared_type
            annotation.duckdb_name = column_of(bound) or ""
        return bound

    def _needs_widening(self, bound: Scalar) -> bool:
        context = self.context
        if context.clause in (Use.GENERATED.value, Use.CHECK.value, Use.CONVERSION.value):
            return True
        return not context.is_fixed and (context.has_wide_numerics or is_of_variables(bound))

    def _exposed_of(self, node: exp.Expr | None) -> SqlType | None:
        return self._exposing[id(node)][1] if id(node) in self._exposing else None

    def _bind_chain(self, chain: Sequence[exp.Expr]) -> Scalar:
        """Bind a long chain of operators in a loop, and give it a shallow tree."""
        siblings, position = self._large, position_of(chain[0])
        bound = start = self.bind(chain[0])
        for at, link in enumerate(chain[1:], start=1):
            self._ahead[id(link.this)], self._large = (link.this, bound), ()
            bound = self.bind(CHAIN_POSITION.set(link, position))
            if at % SEGMENT_OPERATORS == 0:
                bound = start = with_let(bound, [start])
        self._large = (*siblings, bound)
        return bound

    def within(self, clause: str, *, allow_aggregates: bool = False) -> "Binder":
        """Return a binder for a part of the expression that counts as another clause."""
        self._count += SMALL_NODES_MAX
        return Binder(self.scope, self.context.within(clause, allow_aggregates=allow_aggregates), self.users)

    def bind_ahead(self, node: exp.Expr) -> Scalar:
        """Bind an operand to learn its type.  The next `bind` of it takes this result, so nested operators are not bound over and over."""
        self._ahead[id(node)] = (node, bound := self.bind(node))
        return bound

    def bind_as(self, node: exp.Expr, type_: SqlType) -> Scalar:
        """Bind a node and implicitly cast it."""
        return coerce(self.bind(node), type_)

    def bind_condition(self, node: exp.Expr, clause: str) -> Scalar:
        """Bind a node that must be a BOOL.  Raises DatatypeMismatchError."""
        return coerce_condition(self.bind(node), clause)

    def bind_subquery(self, node: exp.Expr) -> SubQuery:
        """Bind a sub-query.  Its type is the type of its single column."""
        if self.context.bind_subquery is None:
            raise FeatureNotSupportedError(f"cannot use a sub-query in {self.context.clause}", position=position_of(node))
        self._count += SMALL_NODES_MAX
        return self.context.bind_subquery(node, self.scope)

    def statement_value(self, name: str) -> Scalar:
        """Return the node of one of STATEMENT_VALUES, whose parameters are counted from the last one back."""
        if name != "session" and not (context := self.context).is_in_policy:
            if context.is_in_view:
                context.times_in_views.add(name)
            elif context.now is not None:
                return constant(context.now, TIMESTAMPTZ)
        index = [value[0] for value in STATEMENT_VALUES].index(name)
        return parameter_node(index + 1 - len(STATEMENT_VALUES), STATEMENT_VALUES[index][1], self.context.parameters)


def parameter_node(number: int, type_: SqlType, parameters: ParameterTypes, *, is_variable: bool = False) -> Parameter:
    """Make a parameter node."""
    evaluated, declared = split_type(type_)
    return Parameter(number, parameters, is_variable, type=evaluated, declared=declared)


Rule: TypeAlias = Callable[[Any, Binder], Scalar]
"""Takes a node of one of its classes."""
_RULES: dict[type[exp.Expr], Rule] = {}


def rule(*classes: type[exp.Expr]) -> Callable[[Rule], Rule]:
    """Register a function as the rule for some classes of syntax nodes."""

    def register(function: Rule) -> Rule:
        for class_ in classes:
            assert class_ not in _RULES, class_
            _RULES[class_] = function
        return function

    return register


def _sql_excerpt(node: exp.Expr) -> str:
    text = sql_of(node)
    return text if len(text) <= 80 else text[:77] + "..."
