"""Binds a top-level query, checks the rights that it needs, and collects the planner's input.

Invariants:
- A query needs rights on the tables, views and sequences that its text names.  A view reads its tables with the rights of its owner,
  unless it has security_invoker.
"""

import itertools
from collections.abc import Mapping
from dataclasses import replace
from operator import attrgetter

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import KEEPS_OIDS
from dsdb.sql.bind.queries.output_names import result_column
from dsdb.sql.bind.queries.query import bind_query, cast_query
from dsdb.sql.bind.queries.scope import BaseSource, BoundQuery, RelationColumn
from dsdb.sql.bind.queries.security_barriers import lift_policy_queries
from dsdb.sql.bind.queries.state import Environment, QueryState, UserName
from dsdb.sql.bind.queries.virtual_columns import named_columns
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.catalog import large_objects
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.dependencies import record_columns
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.roles import Right
from dsdb.sql.functions import Volatility
from dsdb.sql.functions.sessions.effects import LARGE_OBJECT_FUNCTIONS
from dsdb.sql.ir.properties import with_reducing_nodes
from dsdb.sql.ir.relational import Modify, Query, Select
from dsdb.sql.ir.rewriting import column_names, nodes_in, relations_in, with_children
from dsdb.sql.ir.scalars import Call, ColumnRef, Scalar, constant
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import BIGINT
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.wide_numerics import may_overflow


class Effects(msgspec.Struct, frozen=True, kw_only=True):
    """The effects of a bound query.  reads: its tables; writes, locks: whether it writes or locks rows; calls: names of its functions."""

    reads: tuple[TableDescriptor, ...] = ()
    writes: bool = False
    locks: bool = False
    calls: frozenset[str] = frozenset()
    calls_with_effect: bool = False
    """Whether it calls a function such as nextval(), or a volatile one of a user."""
    has_volatile: bool = False
    """Whether it calls any volatile function, such as random()."""
    routines: tuple[RoutineCall, ...] = ()
    """The functions that it calls and that run statements: those of users, except inlined ones, and those of large objects."""
    has_routines: bool = False
    """Whether it calls a user's function, inlined or not."""
    has_domains: bool = False
    """Whether it converts a value to a domain."""
    has_capped_numerics: bool = False
    """Whether it may have to run again, because a number needs more than 38 digits."""

    @property
    def is_repeatable(self) -> bool:
        """Whether running it twice does no harm."""
        return not (self.writes or self.locks or self.calls_with_effect)


class WholeQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A bound top-level query.  columns: of its result; sources: the base tables that it reads; names: for EXPLAIN."""

    tree: Query
    columns: tuple[ResultColumn, ...]
    sources: tuple[BaseSource, ...]
    names: Mapping[str, UserName] = {}
    effects: Effects = Effects()
    computed: tuple[Scalar, ...] = ()
    """The values that it needs as further parameters (`computed_values`)."""

    @property
    def only_value(self) -> Scalar | None:
        """The scalar of a query that is `SELECT expression`; None for any other."""
        tree = self.tree
        if not isinstance(tree, Select) or tree.first or tree.where or not tree.is_plain:
            return None
        return tree.outputs[0].value if len(self.columns) == 1 else None

    @property
    def modify(self) -> Modify | None:
        """The write of an INSERT, UPDATE, DELETE or MERGE; None for a query, also with writes in its WITH."""
        return self.tree.first if isinstance(self.tree, Select) and isinstance(self.tree.first, Modify) else None

    @property
    def locks_result(self) -> bool:
        """Whether its outermost SELECT has a locking clause."""
        return isinstance(self.tree, Select) and bool(self.tree.locks)


def bind_whole_query(tree: exp.Expr, catalog: CatalogSnapshot, database_id: int, context: BindContext) -> WholeQuery:
    """Bind a query.  Raises SqlErrors about it."""
    state = query_state(catalog, database_id, context)
    state.computed = []
    bound = bind_query(state, tree, Environment())
    check_reads(state, bound)
    keeps_oids = KEEPS_OIDS.is_on(tree)
    return whole_query(state, cast_query(state, bound, [found.type if keeps_oids else found.type.shown for found in bound.columns]))


def with_limit(query: WholeQuery, count: int) -> WholeQuery | None:
    """Return a query with a LIMIT; None if it is no SELECT, or has one."""
    tree = query.tree
    if not isinstance(tree, Select) or tree.limit:
        return None
    return msgspec.structs.replace(query, tree=replace(tree, limit=constant(count, BIGINT)))


def query_state(catalog: CatalogSnapshot, database_id: int, context: BindContext) -> QueryState:
    """Make the state for binding one statement's queries; sub-queries in its scalars are bound by it too."""
    database = catalog.database_by_id(database_id)
    return QueryState(catalog, database_id, "" if database is None else database.name, context, bind_query)


def used_columns(state: QueryState, bound: BoundQuery | WholeQuery) -> set[str]:
    """Return the DuckDB names of the columns of tables that a query uses."""
    return column_names([bound.tree, *[condition for source in state.sources for condition in source.filters]])


def check_reads(state: QueryState, bound: BoundQuery) -> None:
    """Check the user's right to read what a query names.  Raises InsufficientPrivilegeError."""
    used: set[str] | None = None
    own = [(named, state.context.access) for named in state.reads]
    for named, access in own:
        if access is not None:
            access.check_schema(named.table)
    for named, access in (*own, *state.stored_reads):
        if access is None or access.may(named.table, Right.SELECT):
            continue
        if used is None:
            filters = [condition for source in state.sources for condition in source.filters]
            used = named_columns([bound.tree, *filters], {name for source in state.sources for name in source.virtual})
        access.check_reached(named.table, Right.SELECT, [column_id for name, column_id in named.columns.items() if name in used])


def whole_query(state: QueryState, bound: BoundQuery) -> WholeQuery:
    """Complete a bound query, and record the columns on which its plans depend."""
    if any(source.policy is not None for source in state.sources):
        bound = BoundQuery(tree=with_children(bound.tree, lift_policy_queries(state)), columns=bound.columns)
    nodes = nodes_in(bound.tree)
    for source in state.sources:
        for scalar in source.scalars():
            nodes += nodes_in(scalar)
    used = {node.name for node in nodes if type(node) is ColumnRef}
    for source in state.sources:
        read = [position for name, position in source.positions.items() if name in used]
        record_columns(state.catalog, source.table, [*read, *source.virtual.values()] if source.virtual else read)
    outputs = bound.tree.values if isinstance(bound.tree, Select) else []
    is_plain = len(outputs) == len(bound.columns)
    columns = tuple(map(_result_column, bound.columns, outputs if is_plain else itertools.repeat(None)))
    return WholeQuery(
        tree=bound.tree,
        columns=columns,
        sources=tuple(state.sources),
        names=state.user_names,
        effects=_effects(state, bound.tree, nodes),
        computed=tuple(state.computed or ()),
    )


_precision_of, _is_checked = attrgetter("type.precision"), attrgetter("is_checked")


def _effects(state: QueryState, tree: Query, nodes: list[Scalar]) -> Effects:
    """nodes: those of all scalars in the tree and its tables."""
    for scalar in state.computed or ():
        nodes += nodes_in(scalar)
    nodes, relations = with_reducing_nodes(nodes), relations_in(tree)
    effects = Effects(
        reads=tuple([source.table for source in state.sources]),
        writes=Modify in map(type, relations),
        locks=any(each.locks for each in relations if isinstance(each, Select)),
        has_routines=bool(state.context.called),
        has_domains=any(map(_is_checked, nodes)),
        has_capped_numerics=any(map(_precision_of, nodes)) and any(may_overflow(node) for node in nodes if node.operands),
    )
    if not (calls := [node for node in nodes if isinstance(node, Call)]):
        return effects
    names = frozenset([call.name for call in calls])
    built_in = [] if names.isdisjoint(LARGE_OBJECT_FUNCTIONS) else [large_objects.ROUTINE]
    volatile = [call.overload for call in calls if call.overload.volatility is Volatility.VOLATILE]
    return msgspec.structs.replace(
        effects,
        calls=names,
        calls_with_effect=any(overload.has_effect for overload in volatile),
        has_volatile=bool(volatile),
        routines=(*[call.routine for call in calls if call.routine is not None], *built_in),
        has_routines=effects.has_routines or bool(built_in),
    )


def _result_column(found: RelationColumn, value: Scalar | None) -> ResultColumn:
    """Describe a column for the client.  value: its output, if the query has one for it."""
    own = ResultColumn(found.name, found.type) if value is None else result_column(found.name, value)
    own = own if found.origin is None else ResultColumn(own.name, own.type, *found.origin)
    type_ = limited if (limited := found.declared_type.base) != found.type else own.type
    exposed = found.exposed_type
    if found.arrow_decimal is not None and type_.has_plain_decimals:
        own = msgspec.structs.replace(own, arrow_decimal=found.arrow_decimal)
    return msgspec.structs.replace(own, type=type_, exposed=None if exposed == type_ else exposed)
