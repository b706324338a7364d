"""State that all queries of a statement share while they are bound: the catalogue, unique names, and the base tables found so far.

Invariants:
- All DuckDB names in a statement are different.
- A clause that is not supported is rejected, never ignored (`allow_clauses`).
"""

import enum
import itertools
from collections.abc import Callable, Mapping, Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import HAS_POSITIONS, NAMED_COLUMNS
from dsdb.sql.bind.queries.outer_aggregates import move_outer_aggregates
from dsdb.sql.bind.queries.row_comparisons import expand_rows
from dsdb.sql.bind.queries.row_security import policy_of
from dsdb.sql.bind.queries.scope import BaseSource, BoundQuery, QueryScope, Relation, RelationColumn, outputs_for, policy_scope
from dsdb.sql.bind.queries.virtual_columns import virtual_values, with_virtual_values
from dsdb.sql.bind.scalars.binder import BindContext, Scope
from dsdb.sql.bind.scalars.coerce import coerce_condition, common_type, unify
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.scalars.system_columns import with_key_conditions
from dsdb.sql.bind.stored.reading import reference_of
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.postgres_versions import POSTGRES_15
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG, catalog_tables, sequence_table, table_with_columns
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS, virtual_table
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, InvalidObjectDefinitionError, SqlSyntaxError
from dsdb.sql.functions.row_ids import ROW_ID
from dsdb.sql.ir.properties import group_aggregates
from dsdb.sql.ir.relational import Derived, Item, Output, Query, Select, SubQuery, SubQueryKind, filler, own_nodes, replace, sub_query
from dsdb.sql.ir.scalars import And, Call, Scalar, coalesce_of, conjunction, conjuncts_of, connected
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import find_all
from dsdb.sql.rows.client_tables import given_descriptor, transition_key
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.queries.computed_values import with_computed_values


class Clause(enum.StrEnum):
    """The clause of a scalar expression, which determines what it can contain.  The value is the clause's name in messages."""

    SELECT = "SELECT"
    JOIN = "JOIN conditions"
    WHERE = "WHERE"
    GROUP_BY = "GROUP BY"
    HAVING = "HAVING"
    ORDER_BY = "ORDER BY"
    LIMIT = "LIMIT"
    VALUES = "VALUES"
    FUNCTION = "functions in FROM"
    POLICY = "POLICY"
    UPDATE = "UPDATE"
    WHEN = "MERGE WHEN conditions"
    CONFLICT = "ON CONFLICT"
    RETURNING = "RETURNING"


_WITH_AGGREGATES = frozenset({Clause.SELECT, Clause.HAVING, Clause.ORDER_BY})
_FILTERS = frozenset({Clause.WHERE, Clause.JOIN, Clause.POLICY})
_WITH_WINDOWS = frozenset({Clause.SELECT, Clause.ORDER_BY})


class Cte(msgspec.Struct, frozen=True, kw_only=True):
    """A common table expression: its name in DuckDB's SQL, and its columns.  has_rows: false for a write without RETURNING."""

    duckdb_name: str
    columns: tuple[RelationColumn, ...]
    has_rows: bool = True


class UserName(msgspec.Struct, frozen=True, gc=False):
    """The user's name for a column, or for a query of WITH.  relation: the alias of a column's table, if it has one."""

    relation: str
    name: str


class Environment(msgspec.Struct, frozen=True, kw_only=True):
    """The context of a query: the scope of the query around it, and the common table expressions that it can use."""

    parent: QueryScope | None = None
    ctes: Mapping[str, Cte] = {}

    def inside(self, parent: QueryScope) -> "Environment":
        """Return the environment of a sub-query.  parent: the scope of the query around it."""
        return Environment(parent=parent, ctes=self.ctes)

    def with_ctes(self, ctes: Mapping[str, Cte]) -> "Environment":
        """Return the environment with more common table expressions."""
        return Environment(parent=self.parent, ctes={**self.ctes, **ctes})


class NamedTable(msgspec.Struct, frozen=True):
    """A table that the statement names, and the id of its column by DuckDB name."""

    table: TableDescriptor
    columns: Mapping[str, int]


class QueryState:
    """The state of binding one statement.

    sources: the base tables that it reads, in the order in which they were bound.
    """

    def __init__(
        self,
        catalog: CatalogSnapshot,
        database_id: int,
        database: str,
        context: BindContext,
        bind_query: "Callable[[QueryState, exp.Expr, Environment], BoundQuery]",
    ) -> None:
        self.catalog = catalog
        self.database_id = database_id
        self.database = database
        self.context = context
        self.names = Names(catalog, database_id, database, context.search_path)
        self.sources: list[BaseSource] = []
        self.user_names: dict[str, UserName] = {}
        """By DuckDB name, for EXPLAIN."""
        self.arrow_decimals: dict[str, SqlType] = {}
        """Those of the outputs of its queries, by DuckDB name (`arrow_decimals`)."""
        self.reads: list[NamedTable] = []
        """The tables and views that the statement names."""
        self.stored_reads: list[tuple[NamedTable, Access | None]] = []
        """Those that views and policies name, each with the rights that it is read with."""
        self.named: dict[int, NamedTable] = {}
        """The items of `reads` by their position in the text, for queries that are stored."""
        self.row_access = context.access
        """The role whose policies apply: the user, or in a view its owner."""
        self.bind_write: Callable[[exp.Expr, Environment], BoundQuery] | None = None
        """Binds INSERT, UPDATE, DELETE and MERGE; None if the statement may not write."""
        self.policy_tables: list[int] = []
        """Ids of the tables whose policies are being bound, each within the one before."""
        self.is_definition = False
        """Whether the query is only stored, so that a materialised view in it needs no rows."""
        self.is_body = False
        """Whether that is a statement of a routine, which may lock rows."""
        self.computed: list[Scalar] | None = None
        """The values that are computed before the plan runs (`computed_values`); None if the caller cannot compute them."""
        self.cell_nodes = 0
        """Number of bound nodes in long VALUES.  They count towards the limit on tokens."""
        self.view_depth = 0
        """Number of views around the query that is being bound."""
        self.view_count = 0
        """Number of views that were bound."""
        self._bind_query = bind_query
        self._numbers = itertools.count(1)
        self._inputs = itertools.count(1)

    def bind_query(self, node: exp.Expr, environment: Environment) -> BoundQuery:
        """Bind a query inside the statement."""
        return self._bind_query(self, node, environment)

    def apart(self) -> "QueryState":
        """Return a state for a query that is bound only for its types.  It needs no privileges, and the statement does not read it."""
        context = msgspec.structs.replace(self.context, access=None, called=[], session_values=[], mismatches=[], times_in_views=set())
        state = QueryState(self.catalog, self.database_id, self.database, context, self._bind_query)
        state.is_definition = True
        return state

    def note_names(self, relation: Relation) -> None:
        """Record the user's names for the columns of a relation.  Those that an inner query has named keep their names."""
        for found in relation.columns:
            self.user_names.setdefault(found.duckdb_name, UserName(relation.alias, found.name))

    def duckdb_name(self) -> str:
        """Return a new name for a column."""
        return f"c{next(self._numbers)}"

    def duckdb_names(self, count: int) -> list[str]:
        """Return new names for some columns."""
        return [f"c{number}" for number in itertools.islice(self._numbers, count)]

    def query_name(self) -> str:
        """Return a new name for a sub-query."""
        return f"q{next(self._numbers)}"

    def derived(self, query: Query) -> Derived:
        """Return a query as an item of FROM."""
        return Derived(query, self.query_name())

    def selecting(self, columns: Sequence[RelationColumn], values: Sequence[Scalar], query: Query) -> BoundQuery:
        """Return a query that computes the values of some columns from the rows of another."""
        return BoundQuery(tree=Select(outputs_for(columns, values), self.derived(query)), columns=tuple(columns))

    def input_name(self) -> str:
        """Return a new name for the input of a base table."""
        return f"t{next(self._inputs)}"

    def table(self, node: exp.Table) -> TableDescriptor:
        """Return the descriptor of a table: from the catalogue, a system table, or one that the client sent with the statement.

        Raises: UndefinedTableError, FeatureNotSupportedError, DatatypeMismatchError (if a parameter in FROM is not a table).
        """
        given = self.context.given
        if isinstance(node.this, exp.Parameter):
            number = int(node.this.this.this)
            if number not in given:
                raise DatatypeMismatchError(
                    f"parameter ${number} is used as a table, but is a value",
                    hint="Pass an Arrow table, or a data frame of pandas or Polars.",
                    position=position_of(node),
                )
            return given_descriptor(given[number][0], f"${number}", given[number][1])
        schema, parts = node.db, tuple(part.name for part in node.parts)
        if schema in VIRTUAL_SCHEMAS:
            self.names.check_database(parts)
            own = self._catalog_table(node) if schema == PG_CATALOG else None
            return own or virtual_table(schema, node.name, self.context.postgres, position=position_of(node))
        if not schema and given and (transition := given.get(transition_key(node.name))) is not None:
            return given_descriptor(transition[0], node.name, transition[1])
        if not schema and node.name in given and self.names.find_table(parts) is None:
            return given_descriptor(given[node.name][0], node.name, given[node.name][1])
        found = self.names.relation(parts)
        if isinstance(found, SequenceDescriptor):
            if self.context.access is not None:
                self.context.access.check(found, Right.SELECT)
            return sequence_table(found)
        if found is None and not schema and (own := self._catalog_table(node)) is not None:
            return own
        return found or self.names.table(parts, position=position_of(node))

    def _catalog_table(self, node: exp.Table) -> TableDescriptor | None:
        named, postgres = NAMED_COLUMNS.get(node), POSTGRES_15 if HAS_POSITIONS.is_on(node) else self.context.postgres
        return catalog_tables(postgres).get(node.name) if named is None else table_with_columns(node.name, named, postgres)

    def with_virtual(self, source: BaseSource, columns: tuple[RelationColumn, ...]) -> tuple[tuple[RelationColumn, ...], dict[str, Scalar]]:
        """Give the virtual ones among the columns of a table other DuckDB names.  Also return the expression for each of these."""
        if self.is_definition or not (values := virtual_values(source.table, columns, self.context)):
            return columns, {}
        names = {at: self.duckdb_name() for at in values}
        source.virtual = {name: at for at, name in names.items()}
        renamed = [msgspec.structs.replace(each, duckdb_name=names.get(at, each.duckdb_name)) for at, each in enumerate(columns)]
        return tuple(renamed), {names[at]: value for at, value in values.items()}

    def extended(self, item: Item, values: Mapping[str, Scalar]) -> Item:
        """Return an item of FROM with further columns."""
        return self.derived(Select(tuple(map(Output, values, values.values())), item, is_star=True))

    def row_policy(self, source: BaseSource, commands: Sequence[str], *, of_new_rows: bool = False) -> Scalar | None:
        """Bind the condition of a table's policies for some commands, if they apply to its reader.

        of_new_rows: the condition on rows that the statement writes.  Raises InsufficientPrivilegeError, InvalidObjectDefinitionError.
        """
        table, columns = source.table, source.columns
        if not table.has_row_security:
            return None
        is_off = self.context.settings().get("row_security") == "off"
        found = [policy_of(table, source.access, command, self.names, is_off=is_off, of_new_rows=of_new_rows) for command in commands]
        trees = [tree for tree in found if tree is not None]
        if not trees or source.access is None:
            return None
        references = [reference for tree in trees for reference in map(reference_of, find_all(tree, exp.Table)) if reference is not None]
        if references and table.table_id in self.policy_tables:
            raise InvalidObjectDefinitionError(f'infinite recursion detected in policy for relation "{table.name}"')
        for reference in references:
            if (read := self.catalog.table_by_id(reference.table_id)) is not None:
                source.access.check_reached(read, Right.SELECT, [column_id for column_id, _ in reference.columns])
        scope = policy_scope(Relation(alias=table.name, columns=columns))
        outside, self.row_access = self.row_access, source.access
        self.policy_tables.append(table.table_id)
        bound = conjunction([with_virtual_values(self.condition(tree, scope, Clause.POLICY), table, scope, self.context) for tree in trees])
        self.policy_tables.pop()
        self.row_access = outside
        return bound

    def scalar(self, expr: exp.Expr, scope: QueryScope, clause: Clause, *, expected: SqlType | None = None) -> Scalar:
        """Bind a scalar expression of a clause."""
        allows_aggregates, before = clause in _WITH_AGGREGATES, scope.clause_without_aggregates
        # In a sub-query each clause can have aggregates of an outer query, which only the bound arguments show.
        context = self.context.within(
            clause,
            allow_aggregates=allows_aggregates or scope.parent is not None,
            allow_windows=clause in _WITH_WINDOWS,
            bind_subquery=self._bind_subquery,
        )
        context.is_in_policy = bool(self.policy_tables)
        scope.clause_without_aggregates = None if allows_aggregates else clause
        try:
            bound = bind_scalar(expand_rows(expr, is_filter=clause in _FILTERS), scope, context, expected=expected)
            return move_outer_aggregates(bound, scope, self.duckdb_name) if scope.parent is not None or scope.aggregates else bound
        finally:
            scope.clause_without_aggregates = before

    def _bind_subquery(self, node: exp.Expr, scope: Scope) -> SubQuery:
        """Bind a sub-query in an expression: EXISTS, or one that returns a single column."""
        assert isinstance(scope, QueryScope), "scalars of a query are bound in its scope"
        environment = Environment(parent=scope, ctes=scope.ctes)
        if isinstance(node, exp.Exists):
            return sub_query(SubQueryKind.EXISTS, _without_outputs(self.bind_query(node.this, environment).tree), BOOL)
        bound = self.bind_query(node, environment)
        if len(bound.columns) != 1:
            raise SqlSyntaxError("subquery must return only one column", position=position_of(node))
        return sub_query(SubQueryKind.VALUE, bound.tree, bound.columns[0].type).exposing(bound.columns[0].exposed_type)

    def condition(self, expr: exp.Expr, scope: QueryScope, clause: Clause) -> Scalar:
        """Bind a condition.  Raises DatatypeMismatchError if it is not a BOOL."""
        bound = coerce_condition(self.scalar(expr, scope, clause), clause)
        if clause in _FILTERS and ROW_ID in [node.overload.key for node in own_nodes(bound) if isinstance(node, Call)]:
            bound = connected(And, [each for part in conjuncts_of(bound) for each in with_key_conditions(part)])
        is_on_tables = clause is Clause.POLICY or (clause in (Clause.WHERE, Clause.JOIN) and self.sources)
        if self.context.called and self.computed is not None and is_on_tables:
            return with_computed_values(bound, self.computed, is_policy=clause is Clause.POLICY)
        return bound

    def equality(self, left: RelationColumn, right: RelationColumn) -> Scalar:
        """Bind `left = right` for a column of USING.  Raises DatatypeMismatchError if the types cannot be compared."""
        common_type([left.type, right.type], "JOIN/USING")
        return self.scalar(exp.EQ(this=exp.column("l"), expression=exp.column("r")), _pair_scope(left, right), Clause.JOIN)

    def merge_using_columns(self, left: RelationColumn, right: RelationColumn, side: str) -> Scalar:
        """Bind the column that USING makes of two, in their common type.  side: "", "LEFT", "RIGHT" or "FULL", the kind of join."""
        scope = _pair_scope(left, right)
        nodes, _ = unify([self.scalar(exp.column(name), scope, Clause.JOIN) for name in "lr"], "JOIN/USING")
        if side != "FULL":
            return nodes[1] if side == "RIGHT" else nodes[0]
        return coalesce_of(nodes, nodes[0].type).with_type(nodes[0].type)


def _without_outputs(tree: Query) -> Query:
    """Replace the SELECT list inside EXISTS by a constant, so that its columns are not read."""
    if not isinstance(tree, Select) or tree.group or tree.having or tree.is_distinct or tree.order or tree.ctes:
        return tree
    is_needed = tree.first is None or tree.is_star or group_aggregates(*tree.values)
    return tree if is_needed else replace(tree, outputs=filler(tree.outputs[0].name))


def _pair_scope(left: RelationColumn, right: RelationColumn) -> QueryScope:
    columns = (msgspec.structs.replace(left, name="l"), msgspec.structs.replace(right, name="r"))
    return QueryScope((Relation(alias="", columns=columns),), columns)


_WORDS = {"locks": "FOR UPDATE or FOR SHARE", "sample": "TABLESAMPLE", "into": "SELECT INTO"}
"""The SQL names of clauses that sqlglot names differently."""


def allow_clauses(node: exp.Expr, *known: str) -> None:
    """Check that a node has no other clauses than `known`.  Raises FeatureNotSupportedError."""
    for name, value in node.args.items():
        if value and name not in known:
            words = _WORDS.get(name) or name.rstrip("_").replace("_", " ").upper()
            raise FeatureNotSupportedError(f"{words} is not supported here", position=position_of(node))
