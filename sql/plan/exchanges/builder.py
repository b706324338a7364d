"""Makes exchanges.  Each ends a stage, and stands in the query of the next one as a `TableInput`.

    … FROM (SELECT … FROM t1 JOIN t2 …) JOIN t3 …      ─▶      s1   SELECT … FROM t1 JOIN t2_all …
                                                               s2   … FROM x1 JOIN t3 …               x1: all rows of s1

Invariants:
- Only the scans of tables are computed on several nodes alike.  Any other rows that all nodes need are computed once, and broadcast.
  So volatile calls, ties at a LIMIT and sums of floats have one value in a query.
- A stage is made after those that it reads.  Stages that nothing reads in the end do not run.
"""

import itertools
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from dsdb.sql.duckdb.large_values import large_values_in_text
from dsdb.sql.duckdb.printer import duckdb_sql
from dsdb.sql.ir.relational import Derived, Item, Output, Query, Select, TableInput, filler
from dsdb.sql.ir.rewriting import column_names, substitute_parameters, with_names
from dsdb.sql.ir.scalars import Scalar, SortKey, column_of
from dsdb.sql.plan.duckdb_plans.select import LeafPlan
from dsdb.sql.plan.exchanges.distribution import DIVIDED, EVERYWHERE, ONE_NODE, Distribution, Place, Rows, hashed_by
from dsdb.sql.plan.exchanges.sizes import Sizes
from dsdb.sql.ports.stage_graph import ExchangeKind
from dsdb.sql.ports.stages import WIDE_BYTES, KeyEdge
from dsdb.sql.resources.worker_thread import are_heavy
from dsdb.storage.datum import Datum

GATEWAY_ROWS = 1_000.0
"""Expected rows of a virtual table, of one that the client has sent, and of a function's result."""
BOUNDING_KEYS_MAX, BOUNDED_ROWS_TIMES = 10_000, 40
"""The gateway narrows a scan by at most so many join keys, and only if the scan has so many times `Thresholds.divided_rows`."""


class Thresholds(NamedTuple):
    """The least rows that are worth several nodes."""

    divided_rows: float = 50_000
    """Of a scan."""
    repartitioned_rows: float = 30_000
    """Of the input of groups, windows, sorts and set operations.  Fewer are gathered."""


class HotKeys(NamedTuple):
    """Very common values of a join's key.  is_spread: any one task gets a row with one of them; else all tasks get it."""

    values: tuple[Datum, ...]
    is_spread: bool


class PlannedExchange(NamedTuple):
    """An `Exchange` before it is printed.  columns: the source's name for each of its own."""

    source: str
    kind: ExchangeKind
    columns: Mapping[str, str]
    keys: tuple[Scalar, ...] = ()
    hot: HotKeys | None = None
    order: SortKey | None = None


class PlannedScan(NamedTuple):
    """A `ScanInput` before it is printed."""

    leaf: LeafPlan
    is_divided: bool


class PlannedStage(NamedTuple):
    """A `Stage` before it is printed."""

    query: Select
    rows: Rows


class StageBuilder:
    """The stages and inputs of one query, so far."""

    def __init__(
        self,
        leaves: Mapping[str, Rows],
        plans: Iterable[LeafPlan],
        replicated: frozenset[str],
        sizes: Sizes,
        least: Thresholds,
        parameters: Sequence[Datum],
    ) -> None:
        """leaves: the rows of each, divided; replicated: those of which each node has all rows."""
        self.sizes = sizes
        self.least = least
        self.parameters = parameters
        self.numbers = itertools.count(1)
        """For the names of new columns and items."""
        self.stages: dict[str, PlannedStage] = {}
        self.exchanges: dict[str, PlannedExchange] = {}
        self.scans = {leaf.input_name: PlannedScan(leaf, is_divided=True) for leaf in plans}
        self.gathered_rows = 0.0
        """Expected rows that one node gets from divided stages."""
        self._leaves = leaves
        self._replicated = replicated
        self._broadcast_leaves: dict[str, Rows] = {}
        self._sent_leaves: dict[object, Rows] = {}
        """By their `_signature`."""

    # ---- Items and queries ----

    def name(self, prefix: str) -> str:
        """Return a new name."""
        return f"{prefix}_{next(self.numbers)}"

    def outputs(self, columns: Iterable[str]) -> tuple[Output, ...]:
        """Return outputs that pass some columns on.  DuckDB needs at least one."""
        return tuple([Output(name, self.sizes.column(name)) for name in columns]) or filler(self.name("none"))

    def derived(self, query: Query, distribution: Distribution, size: float) -> Rows:
        """Return the rows of a query."""
        if isinstance(query, Select):
            self.sizes.note_outputs(query.outputs)
        return Rows(Derived(query, self.name("part")), query.columns, distribution, size)

    def query_of(self, rows: Rows) -> Query:
        """Return the query for exactly the columns of some rows."""
        if isinstance(rows.item, Derived) and rows.item.columns == rows.columns:
            return rows.item.query
        return Select(self.outputs(rows.columns), rows.item)

    def table_rows(self, table: TableInput) -> Rows:
        """Return the rows of a table: divided if they are many."""
        if table.name not in self._leaves:
            return self._input(
                PlannedExchange(table.name, ExchangeKind.ALL, {name: name for name in table.columns}), EVERYWHERE, GATEWAY_ROWS
            )
        is_large = self.sizes.known[table.name].rows_read >= self.least.divided_rows
        return self._leaves[table.name] if is_large else self.broadcast_leaf(table.name)

    def leaf_of(self, item: Item) -> str | None:
        """Return the leaf whose divided scan an item is."""
        return item.name if isinstance(item, TableInput) and item.name in self._leaves else None

    def is_plain_scan(self, item: Item) -> bool:
        """Tell whether an item has just some columns of a leaf's rows."""
        if isinstance(item, Derived) and isinstance(query := item.query, Select) and query.first is not None:
            only_selects = query.is_plain and not query.joins and query.where is None and all(map(column_of, query.values))
            return only_selects and self.is_plain_scan(query.first)
        return self.leaf_of(item) is not None

    # ---- Exchanges ----

    def broadcast(self, rows: Rows) -> Rows:
        """Give each task all rows."""
        if rows.distribution.place is Place.EVERYWHERE:
            return rows
        leaf = self.leaf_of(rows.item)
        return self._exchanged(rows, ExchangeKind.ALL, EVERYWHERE) if leaf is None else self.broadcast_leaf(leaf)

    def broadcast_cost(self, rows: Rows) -> float:
        """Return what `broadcast` costs each node."""
        if (leaf := self.leaf_of(rows.item)) is None:
            return self.sizes.broadcast_cost(rows)
        return min(self._sent_leaf_cost(leaf), self.sizes.scan_cost(leaf)) if leaf in self._replicated else self._sent_leaf_cost(leaf)

    def _sent_leaf_cost(self, leaf: str) -> float:
        return self.sizes.broadcast_cost(self._leaves[leaf]) + self.sizes.read_cost(leaf) / self.sizes.nodes

    def broadcast_leaf(self, leaf: str) -> Rows:
        """Give each task all rows of a leaf.  A replica is a free broadcast, unless a large scan leaves few rows."""
        if leaf not in self._broadcast_leaves:
            rows, plan = self._leaves[leaf], self.scans[leaf].leaf
            may_be_local = leaf in self._replicated and not plan.has_volatile_filter and not self._bounds_large_scan(leaf)
            if may_be_local and self.sizes.scan_cost(leaf) <= self._sent_leaf_cost(leaf):
                self.scans[name := f"{leaf}_all"] = PlannedScan(plan, is_divided=False)
                self._broadcast_leaves[leaf] = rows._replace(item=TableInput(name, rows.columns), distribution=EVERYWHERE)
            else:
                self._broadcast_leaves[leaf] = self.sent_leaf(leaf)
        return self._broadcast_leaves[leaf]

    def _bounds_large_scan(self, leaf: str) -> bool:
        """Tell whether the few keys of a leaf restrict the first key column of a large table.  The gateway then needs them."""
        known = self.sizes.known
        edges = [edge for own in self.sizes.key_sources.values() for edge in own if edge.source == leaf]
        large = [edge for edge in edges if known[edge.target].rows_read >= BOUNDED_ROWS_TIMES * self.least.divided_rows]
        is_small = known[leaf].rows <= BOUNDING_KEYS_MAX
        return is_small and any(edge.target_column == known[edge.target].key_sample().first_column for edge in large)

    def key_sources(self, leaf: str) -> list[KeyEdge]:
        """Return the join keys that restrict the scan of a leaf, without those that cost more than sending all its rows."""
        known = self.sizes.known
        whole_cost = self.sizes.broadcast_cost(self._leaves[leaf]._replace(size=known[leaf].rows_read))

        def is_worth_sending(source: str) -> bool:
            is_smaller = known[source].rows_read <= known[leaf].rows_read
            return is_smaller or source in self._broadcast_leaves or self._sent_leaf_cost(source) < whole_cost

        return [edge for edge in self.sizes.key_sources.get(leaf, ()) if is_worth_sending(edge.source)]

    def sent_leaf(self, leaf: str) -> Rows:
        """Give each task all rows of a leaf, from a stage of its own, or from that of an equal leaf."""
        rows, signature = self._leaves[leaf], self._signature(self.scans[leaf].leaf)
        if (equal := self._sent_leaves.get(signature)) is not None:
            return self.renamed(equal, dict(zip(rows.columns, equal.columns, strict=True)))
        self._sent_leaves[signature] = self._exchanged(rows, ExchangeKind.ALL, EVERYWHERE)
        return self._sent_leaves[signature]

    def _signature(self, leaf: LeafPlan) -> object:
        """Return a value that is equal for the uses of a table that give the same rows."""
        names = {name: f"column{position}" for name, position in leaf.columns}
        given = tuple(map(names.get, self._leaves[leaf.input_name].columns))
        is_unique = (
            leaf.has_volatile_filter or self.sizes.key_sources.get(leaf.input_name) or not column_names(leaf.filters) <= names.keys()
        )
        if is_unique or None in given or are_heavy(self.parameters):
            return leaf.input_name
        filters = [substitute_parameters(with_names(each, names), self.parameters) for each in leaf.filters]
        with large_values_in_text():
            return leaf.spans(self.parameters), given, tuple(map(duckdb_sql, filters))

    def gathered(self, rows: Rows) -> Rows:
        """Bring all rows to one node."""
        if not rows.distribution.is_divided:
            return rows
        self.gathered_rows += rows.size
        return self._exchanged(rows, ExchangeKind.ALL, EVERYWHERE)

    def kept(self, rows: Rows) -> Rows:
        """Compute rows once, and leave them where they are for any number of readers."""
        return self._exchanged(rows, *((ExchangeKind.LOCAL, DIVIDED) if rows.distribution.is_divided else (ExchangeKind.ALL, EVERYWHERE)))

    def divided(self, rows: Rows) -> Rows:
        """Give each row to exactly one task."""
        return rows if rows.distribution.is_divided else self._exchanged(rows, ExchangeKind.LOCAL, DIVIDED)

    def hashed(self, rows: Rows, keys: Sequence[Scalar], hot: HotKeys | None = None) -> Rows:
        """Repartition rows by the hash of some values, unless they are there already."""
        if hot is None and is_hashed_by(rows, keys):
            return rows
        planned = self._reading(rows, ExchangeKind.HASH)._replace(keys=tuple(keys), hot=hot)
        return self._input(planned, hashed_by(keys) if hot is None else DIVIDED, rows.size)

    def in_order(self, rows: Rows, key: SortKey) -> Rows:
        """Repartition rows by intervals of a column."""
        return self._input(self._reading(rows, ExchangeKind.ORDER)._replace(order=key), DIVIDED, rows.size)

    def together(self, rows: Rows, keys: Sequence[Scalar]) -> Rows:
        """Bring the rows that agree in some values to one task.  Few rows, and those without keys, all go to one node."""
        if rows.distribution.keeps_together(keys):
            return rows
        return (
            self.hashed(rows, self.sizes.spreading_keys(keys, rows.size))
            if keys and self.is_worth_repartition(rows)
            else self.gathered(rows)
        )

    def is_worth_repartition(self, rows: Rows) -> bool:
        """Tell whether several nodes should share the work on some rows."""
        return self.sizes.nodes > 1 and rows.size >= self.least.repartitioned_rows and not self.are_wide(rows)

    def are_wide(self, rows: Rows) -> bool:
        """Tell whether rows are too wide for a repartition."""
        return self.sizes.width_bytes(rows.columns) >= WIDE_BYTES

    def renamed(self, rows: Rows, names: Mapping[str, str]) -> Rows:
        """Read rows that are `kept` again.  names: for each new column, the old one."""
        old = self._reading(rows, ExchangeKind.LOCAL if rows.distribution.is_divided else ExchangeKind.ALL)
        return self._input(old._replace(columns={new: old.columns[name] for new, name in names.items()}), rows.distribution, rows.size)

    def _exchanged(self, rows: Rows, kind: ExchangeKind, distribution: Distribution) -> Rows:
        return self._input(self._reading(rows, kind), distribution, rows.size)

    def _reading(self, rows: Rows, kind: ExchangeKind) -> PlannedExchange:
        """Return an exchange that reads some rows.  They become a stage, unless they are the rows of one."""
        if isinstance(rows.item, TableInput) and (old := self.exchanges.get(rows.item.name)) is not None:
            return PlannedExchange(old.source, kind, {name: old.columns[name] for name in rows.columns} or old.columns)
        query = self.query_of(rows)
        select = query if isinstance(query, Select) and not query.is_star else Select(self.outputs(rows.columns), rows.item)
        self.stages[name := self.name("stage")] = PlannedStage(select, rows)
        return PlannedExchange(name, kind, {each: each for each in select.columns})

    def _input(self, exchange: PlannedExchange, distribution: Distribution, size: float) -> Rows:
        self.exchanges[name := f"x{len(self.exchanges) + 1}"] = exchange
        columns = tuple(exchange.columns)
        return Rows(TableInput(name, columns), columns, distribution, size)


def is_hashed_by(rows: Rows, keys: Sequence[Scalar]) -> bool:
    """Tell whether rows lie where a repartition by exactly these values would put them."""
    own = rows.distribution.keys
    return len(own) == len(keys) and all(key in equal for key, equal in zip(keys, own))


def after_work(distribution: Distribution) -> Distribution:
    """Return the distribution of what a block computes from rows.  Tasks that have the same rows must not each do that."""
    return distribution if distribution.is_divided else ONE_NODE
