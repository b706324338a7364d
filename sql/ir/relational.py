"""The nodes of bound queries and writes.

    Query          Select, Compound                      each may have `CommonTable`s, the queries of WITH
    Item of FROM   TableInput, CteReference, Derived, Expansion, ValuesList, Modify, DuckdbRows
    in scalars     SubQuery, Quantified

Each node lists its `inputs` and `scalars`, and `with_parts` replaces them.

Invariants:
- A node never changes, nor do its scalars.  So trees share their parts, and a node caches what it has found in them.
- DuckDB names are unique in a statement, so no column has a qualifier, and any item may refer to the items before it.
- The conditions that were pushed down to a table are not in the tree, but in its `BaseSource`.

Not here: visiting and replacing in whole trees (`rewriting`), and printing them for DuckDB (`dsdb.sql.duckdb.query_printer`).
"""

import enum
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple, Protocol, Self, TypeAlias, TypeVar

import msgspec

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ir.scalars import Comparator, Scalar, SortKey, constant, sorted_values, split_type, with_sorted_values
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum

ChangeInput: TypeAlias = "Callable[[Relational], Relational]"
"""Replaces a query by a query, an item by an item, and a query of WITH by one."""
ChangeScalar: TypeAlias = Callable[[Scalar], Scalar]

# A first plan lists the parts of its nodes a hundred times.
_name_of, _value_of, _columns_of = attrgetter("name"), attrgetter("value"), attrgetter("columns")
_item_of, _condition_of, _query_of = attrgetter("item"), attrgetter("on"), attrgetter("query")

if TYPE_CHECKING:
    from dataclasses import replace as replace
else:

    def replace(node, /, **changes):
        """Do as `dataclasses.replace` for a node, in a fifth of the time.  The copy lacks what the node has cached."""
        made, fields = object.__new__(type(node)), node.__dataclass_fields__
        vars(made).update(zip(fields, map(vars(node).__getitem__, fields)), **changes)
        return made


class _Node:
    """What all relational nodes have."""

    def inputs(self) -> "Sequence[Relational]":
        """Return the nodes directly below it, without its sub-queries."""
        return ()

    def scalars(self) -> Sequence[Scalar]:
        """Return its own scalars."""
        return ()

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        """Return it with each of its `inputs` and `scalars` replaced."""
        return self

    @cached_property
    def scalar_nodes(self) -> Sequence[Scalar]:
        """All nodes of its own scalars."""
        return own_nodes(*self.scalars())

    @cached_property
    def scalar_classes(self) -> frozenset[type[Scalar]]:
        """The classes of these nodes."""
        return frozenset(map(type, self.scalar_nodes))

    @cached_property
    def sub_queries(self) -> "Sequence[SubQuery]":
        """The sub-queries in its own scalars."""
        return [node for node in self.scalar_nodes if type(node) is SubQuery] if SubQuery in self.scalar_classes else ()

    @cached_property
    def children(self) -> "Sequence[Relational]":
        """Its inputs, and the queries in its own scalars."""
        return [*self.inputs(), *map(_query_of, self.sub_queries)]


class _Leaf(_Node):
    """A node without inputs and scalars."""

    scalar_nodes = sub_queries = children = ()
    scalar_classes = frozenset()


# ---- Clauses ----


class Output(NamedTuple):
    """A value under a DuckDB name."""

    name: str
    value: Scalar


def outputs_of(values: Mapping[str, Scalar]) -> tuple[Output, ...]:
    """Return the outputs for some values by their DuckDB names."""
    return tuple(map(Output, values, values.values()))


def filler(name: str) -> tuple[Output, ...]:
    """Return the only output of a query without columns, because DuckDB needs one."""
    return (Output(name, constant(True, BOOL)),)


class JoinSide(enum.Enum):
    """Which sides of a join keep their rows without a match."""

    INNER = ""
    LEFT = "LEFT"
    RIGHT = "RIGHT"
    FULL = "FULL"

    @property
    def extends_left(self) -> bool:
        """Whether the items before the join may be NULL in its rows."""
        return self in (JoinSide.RIGHT, JoinSide.FULL)

    @property
    def extends_right(self) -> bool:
        """Whether the joined item may be NULL in its rows."""
        return self in (JoinSide.LEFT, JoinSide.FULL)


class Join(NamedTuple):
    """Joins an item to all items before it.  Without a condition, all rows meet."""

    item: "Item"
    side: JoinSide = JoinSide.INNER
    on: Scalar | None = None


class GroupingKind(enum.Enum):
    """How a list in GROUP BY combines its parts."""

    ALL = ""
    ROLLUP = "ROLLUP"
    CUBE = "CUBE"
    SETS = "GROUPING SETS"


class GroupingList(NamedTuple):
    """An element of GROUP BY that has others in parentheses."""

    kind: GroupingKind
    parts: "tuple[GroupElement, ...]"


GroupElement: TypeAlias = Scalar | GroupingList


class RowLock(NamedTuple):
    """The rows of one table that a SELECT locks.  key: the columns that have their primary key."""

    table: TableDescriptor
    input_name: str
    key: tuple[Scalar, ...]
    wait: RowWait
    strength: LockStrength
    tree: PartitionTree | None = None
    """Of a partitioned table.  `key` is then what `PartitionTree.key_of` takes."""


# ---- Queries ----


@dataclass(frozen=True, eq=False)
class Block(_Node):
    """What `Select` and `Expansion` share: outputs over the rows of a FROM, or over one empty row."""

    outputs: tuple[Output, ...] = ()
    first: "Item | None" = None
    joins: tuple[Join, ...] = ()
    is_star: bool = False
    """Whether all columns of its items come before the outputs."""

    @property
    def items(self) -> "list[Item]":
        """The operands of its FROM."""
        return [] if self.first is None else [self.first, *map(_item_of, self.joins)]

    @property
    def values(self) -> list[Scalar]:
        """The scalars of its outputs."""
        return [*map(_value_of, self.outputs)]

    @property
    def item_columns(self) -> list[str]:
        """The DuckDB names of the columns of its items."""
        return [*chain.from_iterable(map(_columns_of, self.items))]

    @property
    def columns(self) -> tuple[str, ...]:
        """The DuckDB names of its columns."""
        return (*(self.item_columns if self.is_star else ()), *map(_name_of, self.outputs))

    def with_items(self, items: "Sequence[Item]") -> Self:
        """Return it with other operands in the same joins."""
        joins = tuple([join._replace(item=item) for join, item in zip(self.joins, items[1:], strict=True)])
        return replace(self, first=items[0] if items else None, joins=joins)

    def with_more(self, outputs: Iterable[Output]) -> Self:
        """Return it with further outputs."""
        return replace(self, outputs=(*self.outputs, *outputs))

    def inputs(self) -> "Sequence[Relational]":
        """Return its items."""
        return self.items

    def scalars(self) -> Sequence[Scalar]:
        """Return its outputs, and the conditions of its joins."""
        return [*self.values, *filter(None, map(_condition_of, self.joins))]

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        """Replace these."""
        return replace(
            self,
            first=self.first and _item(input_(self.first)),
            joins=tuple([Join(_item(input_(item)), side, on and scalar(on)) for item, side, on in self.joins]),
            outputs=tuple([Output(name, scalar(value)) for name, value in self.outputs]),
        )


@dataclass(frozen=True, eq=False, kw_only=True)
class Select(Block):
    """A SELECT.  Its ORDER BY and DISTINCT ON may name its outputs.  It has at least one column."""

    ctes: "tuple[CommonTable, ...]" = ()
    where: Scalar | None = None
    group: tuple[GroupElement, ...] = ()
    """The binder's keys are columns."""
    having: Scalar | None = None
    is_distinct: bool = False
    distinct_on: tuple[Scalar, ...] = ()
    """The keys, if it is distinct and they are not its outputs."""
    order: tuple[SortKey, ...] = ()
    limit: Scalar | None = None
    offset: Scalar | None = None
    locks: tuple[RowLock, ...] = ()
    runs_for: tuple[Scalar, ...] = ()
    """Columns of outer queries.  It has volatile calls, and runs again for each of their rows (`plan.rewrites.outer_rows`)."""

    @property
    def results(self) -> list[Scalar]:
        """The scalars that it evaluates over its rows or groups, and that may have aggregates."""
        return [*self.values, *filter(None, [self.having]), *sorted_values(self.order), *self.distinct_on]

    @property
    def counts(self) -> list[Scalar]:
        """Its LIMIT and OFFSET, as far as it has them."""
        return [*filter(None, (self.limit, self.offset))]

    @property
    def is_plain(self) -> bool:
        """Whether it has no other clauses than FROM and WHERE."""
        return not (self.ctes or self.group or self.having or self.is_distinct or self.order or self.limit or self.offset or self.locks)

    def only_rows(self, outputs: Iterable[Output]) -> "Select":
        """Return its FROM and WHERE with other outputs."""
        return Select(tuple(outputs), self.first, self.joins, where=self.where)

    def reading(self, item: "Item") -> "Select":
        """Return it with one item in place of its FROM and WHERE."""
        return replace(self, first=item, joins=(), where=None)

    def with_results(self, scalar: ChangeScalar) -> "Select":
        """Return it with each of its `results` replaced."""
        return replace(
            self,
            outputs=tuple([Output(name, scalar(value)) for name, value in self.outputs]),
            having=self.having and scalar(self.having),
            order=with_sorted_values(self.order, scalar),
            distinct_on=tuple(map(scalar, self.distinct_on)),
        )

    def inputs(self) -> "Sequence[Relational]":
        """Return its queries of WITH, and its items."""
        return [*self.ctes, *self.items]

    def scalars(self) -> Sequence[Scalar]:
        """Return the scalars of all clauses."""
        single = filter(None, (self.where, self.having, self.limit, self.offset))
        locked = [part for lock in self.locks for part in lock.key] if self.locks else ()
        keys = [*(group_keys(self.group) if self.group else ()), *self.distinct_on, *sorted_values(self.order)]
        return [*super().scalars(), *single, *keys, *locked, *self.runs_for]

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        """Replace these."""
        ctes = _ctes(self.ctes, input_)
        return replace(
            super().with_parts(input_, scalar),
            ctes=ctes,
            where=self.where and scalar(self.where),
            group=_with_keys(self.group, scalar),
            having=self.having and scalar(self.having),
            distinct_on=tuple(map(scalar, self.distinct_on)),
            order=with_sorted_values(self.order, scalar),
            limit=self.limit and scalar(self.limit),
            offset=self.offset and scalar(self.offset),
            locks=tuple([lock._replace(key=tuple(map(scalar, lock.key))) for lock in self.locks]),
            runs_for=tuple(map(scalar, self.runs_for)),
        )


class SetOperator(enum.Enum):
    """How a compound query combines the rows of its sides."""

    UNION = enum.auto()
    INTERSECT = enum.auto()
    EXCEPT = enum.auto()


@dataclass(frozen=True, eq=False)
class Compound(_Node):
    """A set operation of two queries whose columns have the same types."""

    operator: SetOperator
    left: "Query"
    right: "Query"
    is_distinct: bool
    ctes: "tuple[CommonTable, ...]" = ()

    @cached_property
    def columns(self) -> tuple[str, ...]:
        """The DuckDB names of its columns, which are those of the left side."""
        return self.left.columns

    @cached_property
    def height(self) -> int:
        """The number of set operations on the longest path to a SELECT."""
        return 1 + max([side.height for side in (self.left, self.right) if isinstance(side, Compound)], default=0)

    def inputs(self) -> "Sequence[Relational]":
        """Return its queries of WITH, and its sides."""
        return (*self.ctes, self.left, self.right)

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        """Replace these."""
        return replace(self, ctes=_ctes(self.ctes, input_), left=_query(input_(self.left)), right=_query(input_(self.right)))


@dataclass(frozen=True, eq=False)
class _NamedQuery(_Node):
    query: "Query"
    name: str

    def inputs(self) -> "Sequence[Relational]":
        return (self.query,)

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        return replace(self, query=_query(input_(self.query)))


class Recursion(NamedTuple):
    """What is known about a recursive query, which is a UNION of its start and its step.

    is_endless: each row gives another one.  keyed_type: of a column whose duplicates only the row executor can find.
    """

    is_endless: bool
    keyed_type: SqlType | None


@dataclass(frozen=True, eq=False)
class CommonTable(_NamedQuery):
    """A query of WITH.  is_materialized: as the statement says; None if it leaves that to the planner."""

    columns: tuple[str, ...]
    is_materialized: bool | None = None
    recursion: Recursion | None = None


# ---- Items of FROM ----


@dataclass(frozen=True, eq=False)
class TableInput(_Leaf):
    """One use of a table.  name: the input name of its `BaseSource`."""

    name: str
    columns: tuple[str, ...]


@dataclass(frozen=True, eq=False)
class CteReference(_Leaf):
    """One use of the query of WITH that is named `target`.  columns: new names for those of that query."""

    target: str
    name: str
    columns: tuple[str, ...]


@dataclass(frozen=True, eq=False)
class Derived(_NamedQuery):
    """A query in FROM."""

    @property
    def columns(self) -> tuple[str, ...]:
        """Those of the query."""
        return self.query.columns


class NearestRows(Derived):
    """A query in FROM of which a join takes only the match that is nearest to its bound (`dsdb.sql.duckdb.as_of_joins`)."""


class MatchedRows(Derived):
    """A query in FROM whose join only keeps the rows before it that have a match: a semi-join (`dsdb.sql.duckdb.keyed_exists`)."""

    @property
    def columns(self) -> tuple[str, ...]:
        """No columns: only the join's ON can name those of the query."""
        return ()


class UnmatchedRows(MatchedRows):
    """The same for the rows without a match: an anti-join."""


@dataclass(frozen=True, eq=False, kw_only=True)
class Expansion(Block):
    """Repeats each row of its FROM for the values of its outputs, which call set-returning functions (`queries.expansion`).

    is_outer: a row for which they give no values stays, with NULLs.
    """

    name: str
    is_outer: bool = False
    is_star: bool = True


class ParameterTable(NamedTuple):
    """The values that differ between the rows of a long VALUES (`cells`).

    parameter_count: the highest number of a client's parameter that they refer to.  parameters: all values, once they are substituted.
    """

    columns: tuple[str, ...]
    rows: list[tuple[Datum, ...]]
    parameter_count: int
    parameters: Sequence[Datum] = ()


@dataclass(frozen=True, eq=False)
class ValuesList(_Node):
    """Rows of scalars, perhaps none.  A value that its column can hold may have another type.

    table: the only row is evaluated for each row of this.  Its columns are `CellValue`s; a `ColumnRef` is one of an outer query.
    """

    rows: tuple[tuple[Scalar, ...], ...]
    name: str
    columns: tuple[str, ...]
    types: tuple[SqlType, ...]
    table: ParameterTable | None = None

    def scalars(self) -> Sequence[Scalar]:
        """Return the values, row by row."""
        return [value for row in self.rows for value in row]

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        """Replace these."""
        return replace(self, rows=tuple([tuple(map(scalar, row)) for row in self.rows]))


class TableWrite(Protocol):
    """What a statement does to a table (implemented by `writes.bound_write.Write`, which `write_of` returns)."""

    @property
    def table(self) -> TableDescriptor:
        """The table whose rows it changes."""


@dataclass(frozen=True, eq=False)
class Modify(_Node):
    """Writes a row for each row of its source, and gives these rows.  values: the scalars that the write refers to by number."""

    write: TableWrite
    source: "Query | ValuesList"
    values: tuple[Scalar, ...]
    columns: tuple[str, ...]

    def inputs(self) -> "Sequence[Relational]":
        """Return its source."""
        return (self.source,)

    def scalars(self) -> Sequence[Scalar]:
        """Return its values."""
        return self.values

    def with_parts(self, input_: ChangeInput, scalar: ChangeScalar) -> Self:
        """Replace these."""
        source = input_(self.source)
        return replace(self, source=source if isinstance(source, ValuesList) else _query(source), values=tuple(map(scalar, self.values)))


@dataclass(frozen=True, eq=False)
class DuckdbRows(_Leaf):
    """A query in DuckDB's SQL.  It takes the place of a table just before a stage is printed."""

    sql: str
    name: str
    columns: tuple[str, ...]


Query: TypeAlias = Select | Compound
Item: TypeAlias = TableInput | CteReference | Derived | Expansion | ValuesList | Modify | DuckdbRows
Relational: TypeAlias = Query | Item | CommonTable
AnyBlock = TypeVar("AnyBlock", bound=Block)


def _query(node: Relational) -> Query:
    assert isinstance(node, Query), node
    return node


def _item(node: Relational) -> Item:
    assert isinstance(node, Item), node
    return node


def _ctes(ctes: Sequence[CommonTable], change: ChangeInput) -> tuple[CommonTable, ...]:
    changed = [each for each in map(change, ctes) if isinstance(each, CommonTable)]
    assert len(changed) == len(ctes), ctes
    return tuple(changed)


def group_keys(group: Iterable[GroupElement]) -> list[Scalar]:
    """Return the keys of a GROUP BY, each as often as it stands there."""
    return [key for each in group for key in (group_keys(each.parts) if isinstance(each, GroupingList) else [each])]


def _with_keys(group: Sequence[GroupElement], change: ChangeScalar) -> tuple[GroupElement, ...]:
    return tuple(
        [each._replace(parts=_with_keys(each.parts, change)) if isinstance(each, GroupingList) else change(each) for each in group]
    )


# ---- Queries in scalars ----


class SubQueryKind(enum.Enum):
    """What a scalar makes of the rows of a query."""

    VALUE = enum.auto()
    EXISTS = enum.auto()
    ARRAY = enum.auto()
    ARRAY_OF_ARRAYS = enum.auto()
    ANY = enum.auto()
    ALL = enum.auto()


class SubQuery(Scalar, frozen=True, eq=False):
    """A query in a scalar.  One of the kind ANY or ALL stands in a `Quantified`, and has the type of its column."""

    kind: SubQueryKind
    query: Query
    """It has one column, except in EXISTS."""

    def with_query(self, query: Relational) -> "SubQuery":
        """Return it with another query of the same type."""
        return self if query is self.query else msgspec.structs.replace(self, query=_query(query))

    def signature(self) -> object:
        """Return its kind and its query, which equals only itself."""
        return self.kind, self.query


def sub_query(kind: SubQueryKind, query: Query, type_: SqlType) -> SubQuery:
    """Make a sub-query."""
    (evaluated, declared), is_nullable = split_type(type_), kind in (SubQueryKind.VALUE, SubQueryKind.ANY, SubQueryKind.ALL)
    return SubQuery(kind, query, type=evaluated, declared=declared, is_nullable=is_nullable)


class Quantified(Scalar, frozen=True, eq=False):
    """Compares a value, its first operand, with any or all rows of a query.  IN is `= ANY`."""

    operator: Comparator

    @property
    def rows(self) -> SubQuery:
        """The second operand."""
        rows = self.operands[1]
        assert isinstance(rows, SubQuery), rows
        return rows

    @property
    def is_in(self) -> bool:
        """Whether it asks if the value is among the rows."""
        return self.operator is Comparator.EQ and self.rows.kind is SubQueryKind.ANY

    def signature(self) -> object:
        """Return its operator."""
        return self.operator


def quantified(value: Scalar, operator: Comparator, rows: SubQuery) -> Quantified:
    """Make a comparison with the rows of a query."""
    return Quantified(operator, operands=(value, rows), type=BOOL)


def own_nodes(*scalars: Scalar) -> list[Scalar]:
    """Return the nodes of some scalars level by level, without those inside their sub-queries."""
    nodes = list(scalars)
    for node in nodes:
        nodes += node.operands
    return nodes
