"""All levels below a partitioned table, compiled once for a version of its family.

The *operands* are the columns and expressions in the keys of all levels, each once.  Their values decide the *leaf* of a row: the partition
that stores it.  A row of the partitioned table has that table's columns.  Its hidden one has the leaf's row id, or 0 if the leaf has a key.

Invariants:
- Every stored row lies in the leaf that its operands lead to.  So they and the keys of the leaves identify a row, and no scan need say
  where it has found one.
"""

import itertools
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple, Protocol

import numpy as np
import pyarrow as pa

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.table_caches import table_cache
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.table.partitions.levels import NONE, Level, Limits, Numbers, bound_of, level_of
from dsdb.sql.table.table_rows import out_of_range, picker, rows_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.errors import ValueRangeError

TREES_MAX = 256
"""Trees in the cache."""


class Families(Protocol):
    """A catalogue."""

    def partitions(self, table_id: int) -> Sequence[TableDescriptor]:
        """See `Catalog.partitions`."""

    def family(self, table_id: int) -> Sequence[TableDescriptor]:
        """See `Catalog.family`."""

    def ancestors(self, table_id: int) -> Sequence[TableDescriptor]:
        """See `Catalog.ancestors`."""


class Operand(NamedTuple):
    """A part of a partition key.  text: the name of a column, or the stored text of an expression."""

    text: str
    is_column: bool
    type: SqlType


def operands_of(table: TableDescriptor) -> list[Operand]:
    """Return the parts of a table's partition key."""
    key = table.partition_key
    texts = {each.column_id: each.text for each in key.expressions} if key else {}
    parts = zip(key.columns if key else (), table.partition_types())
    return [Operand(texts.get(number) or table.column_by_id(number).name, number not in texts, type_) for number, type_ in parts]


class PartitionTree:
    """A partitioned table and its partitions.  members: as `Catalog.family` gives them."""

    oid_position: int | None = None
    """Of the column with the oid of a row's leaf, if the rows need one (`inheritance`)."""

    def __init__(self, members: Sequence[TableDescriptor]) -> None:
        self.members, self.table = members, members[0]
        below: dict[int, list[TableDescriptor]] = {each.table_id: [] for each in members if each.partition_key is not None}
        for member in members[1:]:
            assert member.partition_of is not None, member.name
            below[member.partition_of.parent_id].append(member)
        self.levels = {each.table_id: level_of(each, below[each.table_id]) for each in members if each.table_id in below}
        self.operands = list(dict.fromkeys([operand for level in self.levels.values() for operand in operands_of(level.table)]))
        self.parts = {number: list(map(self.operands.index, operands_of(level.table))) for number, level in self.levels.items()}
        """By the id of each partitioned table: the places of its key's parts among the operands."""
        self._keys = {number: picker(places) for number, places in self.parts.items()}
        self.leaves = self.matching({})
        self._places: dict[int, list[int]] = {}
        self._memos: dict[object, Any] = {}

    def memo[T](self, compute: "Callable[[PartitionTree], T]") -> T:
        """Return what a function says about the tree.  It is called once, so that binding a statement need not visit every partition."""
        if compute not in self._memos:
            self._memos[compute] = compute(self)
        found: T = self._memos[compute]
        return found

    def descend(self, values: Sequence[Datum], goal: int = 0) -> TableDescriptor:
        """Follow a row down to its leaf, or to the table with an id.  Another partitioned table in the result has no partition for it."""
        table = self.table
        while table.partition_key is not None and table.table_id != goal:
            level = self.levels[table.table_id]
            try:
                number = level.find(self._keys[table.table_id](values))
            except ValueRangeError as error:
                raise out_of_range(f'a value of the partition key of table "{table.name}"', error) from error
            if number == NONE:
                break
            table = level.partitions[number]
        return table

    def descend_all(self, values: Sequence[pa.Array], goal: int = 0, level: Level | None = None) -> Numbers:
        """Do the same for many rows, and return ids."""
        level = level or self.levels[self.table.table_id]
        key = [values[at].cast(arrow_type(layout)) for at, layout in zip(self.parts[level.table.table_id], level.layouts)]
        ids = np.array([each.table_id for each in (*level.partitions, level.table)], np.int64)[level.find_all(key)]
        for number in np.unique(ids).tolist() if len(self.levels) > 1 else ():
            if number in self.levels and number not in (goal, level.table.table_id):
                rows = np.flatnonzero(ids == number)
                ids[rows] = self.descend_all([array.take(rows) for array in values], goal, self.levels[number])
        return ids

    def matching(self, limits: Mapping[int, Limits], table: TableDescriptor | None = None) -> list[TableDescriptor]:
        """Return the leaves that may have rows within limits, in the order of their bounds.  limits: by the places of operands."""
        level, found = self.levels[(table or self.table).table_id], list[TableDescriptor]()
        for number in level.matching([limits.get(at) for at in self.parts[level.table.table_id]]):
            partition = level.partitions[number]
            found += (partition,) if partition.partition_key is None else self.matching(limits, partition)
        return found

    @cached_property
    def by_id(self) -> dict[int, TableDescriptor]:
        """The members."""
        return {each.table_id: each for each in self.members}

    # ---- Rows ----

    @cached_property
    def _positions(self) -> dict[str | None, int]:
        return {None if column.hidden else column.name: at for at, column in enumerate(self.table.columns)}

    @property
    def row_id(self) -> int:
        """The position of the hidden column in the rows of the table."""
        return self._positions[None]

    def places(self, leaf: TableDescriptor) -> list[int]:
        """Return the position in the table's rows of each column of a leaf."""
        if leaf.table_id not in self._places:
            self._places[leaf.table_id] = [self._positions[None if column.hidden else column.name] for column in leaf.columns]
        return self._places[leaf.table_id]

    def absent(self, leaf: TableDescriptor) -> dict[int, Datum]:
        """Return the values that a leaf's rows get in the columns of the table that it lacks, by position."""
        return {} if self.row_id in self.places(leaf) else {self.row_id: 0}

    def key_places(self, leaf: TableDescriptor) -> tuple[int, ...]:
        """Return the positions in the table's rows of the columns in a leaf's primary index."""
        places = dict(zip([column.column_id for column in leaf.columns], self.places(leaf)))
        return tuple([places[part.column_id] for part in leaf.primary.columns])

    @cached_property
    def key_positions(self) -> list[int]:
        """The positions in the table's rows of the columns in the primary index of any leaf."""
        return sorted({place for leaf in self.leaves for place in self.key_places(leaf)}) or [self.row_id]

    def key_of(self, identity: Sequence[Datum]) -> bytes:
        """Return the key of a stored row, given its operands and then its columns at `key_positions`."""
        leaf, count = self.descend(identity), len(self.operands)
        rows, places = rows_of(leaf), self.places(leaf)
        return rows.key_of([identity[count + self.key_positions.index(places[at])] for at in rows.key_positions])


_trees: dict[int, PartitionTree] = table_cache(lambda tree: tree.members[0])


def partition_tree(table: TableDescriptor, catalog: Families) -> PartitionTree | None:
    """Return the tree of a table; None unless it is partitioned."""
    return None if table.partition_key is None else cached_tree(table, catalog, PartitionTree)


def cached_tree(table: TableDescriptor, catalog: Families, kind: type[PartitionTree]) -> PartitionTree:
    """Return the tree of a table's family."""
    # CREATE TABLE binds parts of a table that the catalogue does not have yet.
    members, tree = catalog.family(table.table_id) or (table,), _trees.get(table.table_id)
    if tree is None or (tree.members is not members and tree.members != members):
        if len(_trees) >= TREES_MAX:
            _trees.clear()
        tree = _trees[table.table_id] = kind(members)
    return tree


def path_to(partition: TableDescriptor, catalog: Families) -> PartitionTree | None:
    """Return a tree in which just the rows within a partition's bounds descend to it; None for a table that is no partition.

    It has the siblings only of default partitions, so that the others may come and go beside a write.
    """
    if partition.partition_of is None:
        return None
    path = [*reversed(catalog.ancestors(partition.table_id)), partition]
    members = path[:1]
    for parent, member in itertools.pairwise(path):
        members += catalog.partitions(parent.table_id) if bound_of(member).is_default else [member]
    return PartitionTree(members)


def refuse_partitioned(table: TableDescriptor, what: str) -> None:
    """Raise FeatureNotSupportedError if a table is partitioned.  what: names a feature that needs stored rows."""
    if table.partition_key is not None:
        raise FeatureNotSupportedError(f'{what} is not supported for the partitioned table "{table.name}"', hint="Name its partitions.")
