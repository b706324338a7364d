"""Expected sizes of the parts of a query, and what it costs a node to get them.

Invariants:
- Only the choice of exchanges depends on these numbers, never a result.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from dsdb.sql.ir.relational import Block, CommonTable, CteReference, Query, ValuesList
from dsdb.sql.ir.rewriting import column_names, columns_in, relations_in
from dsdb.sql.ir.scalars import ColumnRef, Scalar, column, column_of
from dsdb.sql.plan.duckdb_plans.inner_keys import inner_key_edges
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.estimate import WIDTH_DEFAULT, LeafEstimate
from dsdb.sql.plan.exchanges.distribution import Rows
from dsdb.sql.plan.runs.semi_joins import key_share
from dsdb.sql.ports.stages import KeyEdge
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum, Kind

STAGE_NS = 6e6
"""The fixed cost of a task: its messages, and DuckDB's planning."""
SCAN_BYTE_NS, SEND_BYTE_NS = 0.25, 2.0
"""The cost of a byte that a node reads from its own replica, and of one that it sends or receives."""
TEST_ROW_NS, JOIN_ROW_NS, BUCKET_ROW_NS = 10.0, 25.0, 25.0
"""The cost of a row in the conditions of a scan, in a hash join, and in a repartition."""
GROUP_NS, GROUP_BYTE_NS = 500.0, 15.0
"""The cost of a partial group and of each byte of its keys: to make it, to send it, and to merge it."""
SPILL_TIMES = 4
"""Rows that do not fit into a node's memory cost so many times as much."""
MEMORY_PART = 4
"""One input of a stage fits if it needs at most this part of the memory for queries."""
KEY_ROWS_MAX = 200_000
"""The keys of a table restrict another one's scan only if they are so few, because each node gets all of them."""
KEY_SHARE_MAX = 0.5
"""Keys that more than this share of a table's rows have do not restrict it."""
UNKNOWN_GROUPS = 1_000.0
"""Distinct values of an expression, or of a column without statistics."""
KEY_VALUES_MIN = 2_000
"""Keys with so many values spread rows evenly."""
HOT_SHARE = 0.05
"""A key that this share of the rows has is very common: one node would get much more than the others."""


class Sizes:
    """What is known about the columns and tables of one query."""

    def __init__(self, plan: SelectPlan, tree: Query, known: Mapping[str, LeafEstimate], nodes: int, memory_bytes: int) -> None:
        """known: by leaf; nodes: those that share the work; memory_bytes: of each of them, for queries."""
        self.known = known
        self.nodes = nodes
        self._memory_bytes = memory_bytes
        self._filtered = {leaf.input_name for leaf in plan.leaves if leaf.filters}
        self.types: dict[str, SqlType] = {}
        """The type of each column, by its DuckDB name."""
        self._leaf_of: dict[str, str] = {}
        """The leaf of each column of a table."""
        self._copied: dict[str, str] = {}
        """For a column that only has the values of another one, the name of that."""
        self.leaf_rows = {name: estimate.rows for name, estimate in known.items()}
        """The expected rows of each leaf, once the keys of other leaves have restricted it."""
        self.key_sources: dict[str, list[KeyEdge]] = defaultdict(list)
        """The edges by which they do so, by their target.  They form no cycle."""
        self._note_columns(plan, tree)
        self._transfer_keys(list(dict.fromkeys([*plan.edges, *inner_key_edges(tree, known)])))

    def _note_columns(self, plan: SelectPlan, tree: Query) -> None:
        for leaf in plan.leaves:
            self.types |= {name: leaf.table.columns[position].type.evaluated for name, position in leaf.columns}
            self._leaf_of |= {name: leaf.input_name for name, _ in leaf.columns}
        self.types |= {name: node.type for name, node in columns_in([tree]).items()}
        nodes = relations_in(tree)
        for node in nodes:
            if isinstance(node, Block):
                self.note_outputs(node.outputs)
            elif isinstance(node, ValuesList):
                self.types |= zip(node.columns, node.types)
        ctes = {node.name: node for node in nodes if isinstance(node, CommonTable)}
        for node in nodes:
            if isinstance(node, CteReference):
                self._copied |= zip(node.columns, ctes[node.target].query.columns)

    def note_outputs(self, outputs: Iterable[tuple[str, Scalar]]) -> None:
        """Note the columns that a block gives."""
        for name, value in outputs:
            self.types[name] = value.type
            if isinstance(value, ColumnRef) and value.name != name:
                self._copied[name] = value.name

    def _transfer_keys(self, edges: Sequence[KeyEdge]) -> None:
        """Let each leaf restrict the larger ones, beginning with the smallest."""
        left = list(self.leaf_rows)
        while left:
            left.remove(name := min(left, key=self.leaf_rows.__getitem__))
            for edge in edges if self.leaf_rows[name] <= KEY_ROWS_MAX else ():
                if edge.source != name or edge.target not in left or not _is_transferred(self.type_of(edge.source_column)):
                    continue
                if (share := key_share(edge, self.known, self.leaf_rows[name])) <= KEY_SHARE_MAX:
                    is_first = all(each.source != name for each in self.key_sources[edge.target])
                    self.leaf_rows[edge.target] *= share if is_first else 1.0
                    self.key_sources[edge.target].append(edge)

    # ---- Columns ----

    def type_of(self, name: str) -> SqlType:
        """Return the type of a column."""
        while name not in self.types and name in self._copied:
            name = self._copied[name]
        return self.types.get(name, BOOL)

    def column(self, name: str) -> ColumnRef:
        """Make the node for a column."""
        return column(name, self.type_of(name), nullable=True)

    def _origin(self, name: str | None) -> tuple[str, str] | None:
        """Return the leaf and the column from which a column has its values; None if it is computed."""
        seen: set[str] = set()
        while name is not None and name not in self._leaf_of and name not in seen:
            seen.add(name)
            name = self._copied.get(name)
        return (self._leaf_of[name], name) if name is not None and name in self._leaf_of else None

    def width_bytes(self, columns: Iterable[str]) -> float:
        """Return the average bytes of a row."""
        origins = map(self._origin, columns)
        return sum(WIDTH_DEFAULT if origin is None else self.known[origin[0]].column_bytes(origin[1]) for origin in origins)

    def group_factors(self, keys: Iterable[Scalar]) -> list[float]:
        """Return the distinct combinations of the keys from each table.  Computed keys are left out."""
        factors: dict[str, float] = {}
        for leaf, name in filter(None, [self._origin(column_of(key)) for key in keys]):
            factors[leaf] = factors.get(leaf, 1.0) * (self.known[leaf].distinct(name) or UNKNOWN_GROUPS)
        return [min(factor, self.leaf_rows[leaf]) for leaf, factor in factors.items()]

    def groups(self, keys: Sequence[Scalar], rows: float) -> float:
        """Return the groups that some rows form."""
        computed = sum(self._origin(column_of(key)) is None for key in keys)
        return max(min(math.prod([*self.group_factors(keys), *[UNKNOWN_GROUPS] * computed]), rows), 1.0)

    def spreading_keys(self, keys: Sequence[Scalar], rows: float) -> Sequence[Scalar]:
        """Return one of some keys that spreads the rows evenly, or else all.  Later operators more often find one key of use."""
        known = [key for key in keys if self._origin(column_of(key)) is not None and not self.hot_values(key)]
        best = max(known, key=lambda key: self.groups([key], rows), default=None)
        return keys if best is None or self.groups([best], rows) < KEY_VALUES_MIN else [best]

    def hot_values(self, key: Scalar) -> list[tuple[Datum, float]]:
        """Return the very common values of a key, NULL among them, each with its share of the rows."""
        origin = self._origin(column_of(key))
        common = [] if origin is None else self.known[origin[0]].common_values(origin[1])
        return [(value, share) for value, share in common if share >= HOT_SHARE]

    # ---- Costs for each node, in nanoseconds ----

    def scan_cost(self, leaf: str) -> float:
        """Return the cost of reading all rows of a leaf from the node's own replicas, and of joining them."""
        known, rows = self.known[leaf], self.leaf_rows[leaf]
        return self._with_spilling(self.read_cost(leaf) + rows * JOIN_ROW_NS, rows * known.width_bytes)

    def read_cost(self, leaf: str) -> float:
        """Return the cost of reading all rows of a leaf, and of testing its conditions in a query of their own."""
        known = self.known[leaf]
        tests = STAGE_NS + known.rows_read * TEST_ROW_NS if leaf in self._filtered else 0.0
        return known.rows_read * known.width_bytes * SCAN_BYTE_NS + tests

    def broadcast_cost(self, rows: Rows) -> float:
        """Return the cost of receiving all rows, and of joining them."""
        size_bytes = rows.size * self.width_bytes(rows.columns)
        return STAGE_NS / self.nodes + self._with_spilling(2 * size_bytes * SEND_BYTE_NS + rows.size * JOIN_ROW_NS, size_bytes)

    def repartition_cost(self, rows: Rows) -> float:
        """Return the cost of sending and receiving a share of the rows, and of joining them."""
        row_ns = 2 * self.width_bytes(rows.columns) * SEND_BYTE_NS + BUCKET_ROW_NS + JOIN_ROW_NS
        return 2 * STAGE_NS + rows.size * row_ns / self.nodes

    def repeated_groups_cost(self, keys: Sequence[Scalar], rows: float) -> float:
        """Return what it costs that each node has nearly all groups by the columns of a broadcast table, and not only its share."""
        groups = self.groups(keys, rows)
        repeated = min(groups, rows / self.nodes) - groups / self.nodes
        return repeated * (GROUP_NS + self.width_bytes(column_names(keys)) * GROUP_BYTE_NS)

    def _with_spilling(self, cost: float, size_bytes: float) -> float:
        return cost * SPILL_TIMES if size_bytes * MEMORY_PART > self._memory_bytes else cost


def _is_transferred(type_: SqlType) -> bool:
    """Tell whether a task can filter by keys of a type (`key_filters`)."""
    return type_.is_integer or type_.kind is Kind.DATE
