"""Plans a query for DuckDB: one leaf stage for each use of a base table, and one query over what they give at the gateway.

    SELECT name, count(*) FROM users JOIN orders ON … WHERE users.id > 5 GROUP BY name

        leaf t1 (where users lie)   SELECT c1, c2 FROM input          spans: id > 5
        leaf t2 (where orders lie)  SELECT c7 FROM input WHERE …
        gateway                     SELECT … FROM t1 JOIN t2 ON … GROUP BY …

A query of one table that does not group, combine or sort rows, except in key order, has no query at the gateway: its leaf computes the
outputs, and their batches stream through.

Virtual tables, and tables that the client sent with the statement, have no ranges: the gateway's query reads them as further inputs
(`VirtualInput`, `GivenInput`).

Invariants:
- Each condition of the text stands in exactly one place: a leaf's spans, a leaf's query, or the gateway's query.
- A plan holds no parameter's value: one plan serves every execution of its text.

Not here: binding (`dsdb.sql.bind.queries`); how a plan runs with given values (`strategy`).
"""

import math
from collections.abc import Callable, Mapping, Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.change_functions import ChangesSource
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.calls import catalog_calls
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ir.properties import is_grouped, is_volatile, window_calls
from dsdb.sql.ir.relational import Output, Query, Select, TableInput
from dsdb.sql.ir.rewriting import column_names, nodes_in, written_order
from dsdb.sql.ir.scalars import ColumnRef, Scalar
from dsdb.sql.plan.access.constraints import ConstraintReader
from dsdb.sql.plan.access.index_paths import IndexPath, index_paths
from dsdb.sql.plan.access.spans import KeyAccess, key_access, primary_access
from dsdb.sql.plan.duckdb_plans.partial import LeafTail, PartialQuery, SplitQuery, split
from dsdb.sql.plan.duckdb_plans.partition_groups import GroupSource, PartitionGroup, with_groups
from dsdb.sql.ports.stages import KeyEdge
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import NUMERIC
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.keys import Span, point_span

with deferrable_imports():
    from dsdb.sql.duckdb.rewrites import rewrite_for_duckdb
    from dsdb.sql.plan.access.key_order import key_direction
    from dsdb.sql.plan.duckdb_plans.join_keys import key_edges


class LeafPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The part of a query that reads one use of a base table.

    columns: DuckDB name and table position of each column read; filters: bound conditions for its query; outputs: of a streaming plan, the
    bound outputs; shipped: otherwise, the DuckDB names of the columns that it gives; partial: an aggregation that it does
    in their place; tail: rows that it may leave out.
    """

    input_name: str
    table: TableDescriptor
    access: KeyAccess
    columns: tuple[tuple[str, int], ...]
    filters: tuple[Scalar, ...]
    outputs: tuple[Output, ...] | None = None
    shipped: tuple[str, ...] = ()
    partial: PartialQuery | None = None
    tail: LeafTail | None = None
    texts: dict[str, str] = {}
    """Cache of its queries as texts, where they do not depend on parameters (`stages`)."""
    indexes: tuple[IndexPath, ...] = ()
    """All indexes that have all its rows."""
    index: IndexPath | None = None
    """The index that it reads in place of a table."""
    keys: tuple[bytes, ...] | None = None
    """In one run, the ascending keys of all rows that can match, if the row executor has found them."""
    group: PartitionGroup | None = None
    """The partitions that it reads in place of its table, which is one of them."""
    positions: Mapping[str, int] = {}
    """Position of each column of the table, by DuckDB name, also of those that it does not read."""
    carried: frozenset[int] = frozenset()
    """As of `BaseSource`."""

    @property
    def table_name(self) -> str:
        """The name of the table that the query names."""
        return (self.table if self.group is None else self.group.pruning.tree.table).name

    @property
    def has_volatile_filter(self) -> bool:
        """Whether its conditions may choose other rows each time."""
        return any(is_volatile(node) for condition in self.filters for node in nodes_in(condition))

    def spans(self, parameters: Sequence[Datum]) -> tuple[Span, ...]:
        """Return what it reads.  Raises SqlErrors about a parameter's value."""
        spans = self.access.spans(parameters)
        if self.group is not None:
            return self.group.spans(self.table, spans, parameters)
        if self.keys is None:
            return spans
        return tuple([point_span(key) for key in self.keys if any(span.start <= key < span.end for span in spans)])

    def is_numeric(self, position: int) -> bool:
        """Return whether a column is a DECIMAL without precision, which is stored as text."""
        return self.table.columns[position].type.evaluated == NUMERIC


class VirtualInput(msgspec.Struct, frozen=True, kw_only=True):
    """One use of a virtual table.  columns: DuckDB name and table position of each column that the gateway's query uses."""

    input_name: str
    table: TableDescriptor
    columns: tuple[tuple[str, int], ...]


class GivenInput(msgspec.Struct, frozen=True, kw_only=True):
    """One use of a table that the client sent.  place: among the statement's; name: for EXPLAIN; columns: as of `VirtualInput`."""

    input_name: str
    place: int
    name: str
    columns: tuple[tuple[str, int], ...]


class ChangesInput(msgspec.Struct, frozen=True, kw_only=True):
    """One use of diff() or changes().

    is_net, moments: as of `ChangesSource`; columns: as of `VirtualInput`, with positions among the function's columns; width: their number.
    """

    input_name: str
    table: TableDescriptor
    is_net: bool
    moments: tuple[Scalar, ...]
    columns: tuple[tuple[str, int], ...]
    width: int


class SelectPlan(msgspec.Struct, frozen=True, kw_only=True):
    """A planned query.

    columns: of the result; leaves: in the order of their input names; gateway: the bound query over them, or None if the only leaf
    streams; virtual, given, changes: further inputs of that query; edges: join keys for semi-joins; limit, offset: of a streaming plan,
    bound (the gateway's query has its own); in_key_order: a streaming plan's batches must come in key order.
    """

    columns: tuple[ResultColumn, ...]
    leaves: tuple[LeafPlan, ...]
    gateway: Query | None
    virtual: tuple[VirtualInput, ...] = ()
    given: tuple[GivenInput, ...] = ()
    changes: tuple[ChangesInput, ...] = ()
    edges: tuple[KeyEdge, ...] = ()
    limit: Scalar | None = None
    offset: Scalar | None = None
    in_key_order: bool = False
    expected_rows: float = math.inf
    """Of the result, if the planner has estimated them."""
    plain: "SelectPlan | None" = None
    """The same query with leaves that only scan and filter, for a local run or a graph of stages.  None: this plan is that already."""
    texts: dict[str, str] = {}
    """As of `LeafPlan`."""
    memos: dict[str, object] = {}
    """What the choice of a strategy keeps from one run to the next (`strategy`)."""

    def with_leaves(self, change: Callable[[LeafPlan], LeafPlan], *, keeps_texts: bool) -> "SelectPlan":
        """Return the plan, in all its forms, with other leaves that give the same rows.

        keeps_texts: the leaves have the same queries as before.
        """
        plain = None if self.plain is None else self.plain.with_leaves(change, keeps_texts=keeps_texts)
        texts = self.texts if keeps_texts else {}
        return msgspec.structs.replace(self, leaves=tuple(map(change, self.leaves)), plain=plain, texts=texts, memos={})


def plan_select(query: WholeQuery, expected_rows: float = math.inf) -> SelectPlan:
    """Plan the stages of a bound query.  This changes its sources."""
    tree, sources = with_groups(query.tree, query.sources)
    tree, columns = rewrite_for_duckdb(tree), query.columns
    for source in sources:
        source.filters, source.policy = source.conditions(), None
    at_leaves = [source for source in sources if source.is_stored]
    if catalog_calls(tree):
        # Only the gateway knows the session, so the leaves compute nothing of this query.
        return _gather_plan(sources, at_leaves, columns, SplitQuery(tree), expected_rows)
    if isinstance(tree, Select) and len(sources) == 1 and _streams(tree, sources[0]):
        leaf = _leaf(sources[0], column_names(tree.values), tree.outputs, in_key_order=bool(tree.order))
        return SelectPlan(
            columns=columns, leaves=(leaf,), gateway=None, limit=tree.limit, offset=tree.offset, in_key_order=bool(tree.order)
        )
    plain = _gather_plan(sources, at_leaves, columns, SplitQuery(tree), expected_rows)
    parts = split(tree, at_leaves)
    if not parts.partials and not parts.tails:
        return plain
    return msgspec.structs.replace(_gather_plan(sources, at_leaves, columns, parts, expected_rows), plain=plain)


def _gather_plan(
    sources: Sequence[BaseSource], at_leaves: Sequence[BaseSource], columns: tuple[ResultColumn, ...], parts: SplitQuery, rows: float
) -> SelectPlan:
    """Plan a query over gathered leaves."""
    tree = parts.gateway
    used = column_names([tree, *(found.query for found in parts.partials.values())])
    virtual = [source for source in sources if is_virtual(source.table)]
    return SelectPlan(
        columns=columns,
        leaves=tuple(_gathered_leaf(source, used, parts) for source in at_leaves),
        gateway=tree,
        virtual=tuple(VirtualInput(input_name=each.input_name, table=each.table, columns=_used_columns(each, used)) for each in virtual),
        given=tuple(_given_input(source, used) for source in sources if is_given(source.table)),
        changes=tuple(_changes_input(source, used) for source in sources if isinstance(source, ChangesSource)),
        edges=key_edges(tree, {name: source.input_name for source in at_leaves for name in source.positions}),
        expected_rows=rows,
    )


def _streams(tree: Select, source: BaseSource) -> bool:
    """Tell whether a SELECT turns the rows of its only table into those of the result one by one."""
    if not source.is_stored or not isinstance(tree.first, TableInput) or tree.ctes or tree.joins or tree.where or tree.is_distinct:
        return False
    if tree.sub_queries or window_calls(*tree.values) or is_grouped(tree):
        return False
    return not tree.order or _is_in_key_order(tree, source)


def _is_in_key_order(tree: Select, source: BaseSource) -> bool:
    """Return whether a sorted SELECT wants all rows in key order."""
    if tree.counts or isinstance(source, GroupSource):
        return False
    access = key_access(source.table, source.filters, source.positions)
    return not access.is_scattered and key_direction(written_order(tree), source.positions, access) is False


def _leaf(source: BaseSource, used: set[str], outputs: tuple[Output, ...] | None = None, *, in_key_order: bool = False) -> LeafPlan:
    """Plan a leaf.

    used: names of the columns that the query needs, besides those of the leaf's filters; in_key_order: its rows must come so.
    """
    constraints = ConstraintReader(source.table, source.positions)
    access = primary_access(constraints, source.filters)
    if isinstance(source, GroupSource):
        return msgspec.structs.replace(_leaf_of(source, source.table, source.positions, access, used, outputs), group=source.group)
    is_indexed = source.table.indexes and not access.is_point
    indexes = index_paths(constraints, source.filters, source.names) if is_indexed else []
    path = next((each for each in indexes if each.index.index_id == source.index_id and not in_key_order), None)
    if path is not None and used.intersection(source.positions) | column_names(path.access.residual) <= set(path.columns):
        return msgspec.structs.replace(_leaf_of(source, path.access.table, path.columns, path.access, used, outputs), index=path)
    return msgspec.structs.replace(_leaf_of(source, source.table, source.positions, access, used, outputs), indexes=tuple(indexes))


def _leaf_of(
    source: BaseSource,
    table: TableDescriptor,
    positions: Mapping[str, int],
    access: KeyAccess,
    used: set[str],
    outputs: tuple[Output, ...] | None,
) -> LeafPlan:
    """Plan a leaf that reads a table, or an index as a table.  positions: of its columns, by DuckDB name."""
    read = used | column_names(access.residual)
    columns = tuple((name, at) for name, at in positions.items() if name in read)
    shipped = tuple(name for name, _ in columns if name in used)
    if not shipped:
        # Counting rows needs some column.
        name, position = _narrowest_column(table, positions) if not columns else columns[0]
        shipped, columns = (name,), columns or ((name, position),)
    return LeafPlan(
        input_name=source.input_name,
        table=table,
        access=access,
        columns=columns,
        filters=access.residual,
        outputs=outputs,
        shipped=shipped if outputs is None else (),
        positions=positions,
        carried=source.carried if table is source.table else frozenset(),
    )


def _gathered_leaf(source: BaseSource, used: set[str], parts: SplitQuery) -> LeafPlan:
    aggregation, tail = parts.partials.get(source.input_name), parts.tails.get(source.input_name)
    leaf = _leaf(source, used if aggregation is None else column_names([aggregation.query]))
    return msgspec.structs.replace(leaf, partial=aggregation, tail=tail if aggregation is None else None)


def _given_input(source: BaseSource, used: set[str]) -> GivenInput:
    table = source.table
    return GivenInput(input_name=source.input_name, place=table.table_id, name=table.name, columns=_used_columns(source, used))


def _changes_input(source: ChangesSource, used: set[str]) -> ChangesInput:
    return ChangesInput(
        input_name=source.input_name,
        table=source.stored,
        is_net=source.is_net,
        moments=source.moments,
        columns=_used_columns(source, used),
        width=len(source.positions),
    )


def _used_columns(source: BaseSource, used: set[str]) -> tuple[tuple[str, int], ...]:
    # Counting rows needs some column.
    return tuple((name, at) for name, at in source.positions.items() if name in used) or (
        _narrowest_column(source.table, source.positions),
    )


def _narrowest_column(table: TableDescriptor, positions: Mapping[str, int]) -> tuple[str, int]:
    """Return a narrow column, by which rows are counted."""
    kinds = {name: table.columns[position].type.kind for name, position in positions.items()}
    name = min(kinds, key=lambda name: (kinds[name] in (Kind.TEXT, Kind.BYTES, Kind.DECIMAL), positions[name]))
    return name, positions[name]


def streamed_changes(plan: SelectPlan) -> ChangesInput | None:
    """Return the changes of a table if the query returns them as they are; None for every other query."""
    tree = plan.gateway
    if len(plan.changes) != 1 or plan.leaves or plan.virtual or plan.given or not isinstance(tree, Select):
        return None
    [use] = plan.changes
    if not tree.is_plain or tree.joins or tree.where or not isinstance(tree.first, TableInput):
        return None
    names = [value.name if isinstance(value, ColumnRef) else None for value in tree.values]
    return use if names == [name for name, _ in use.columns] and len(names) == use.width else None
