"""A table and those that inherit from it, presented to queries and writes as a table that is partitioned by the oid of a row's table.

    cities (name, size)                          name   size │ oid        text    int
    ├─ capitals (…, state text)        ─▶        Bonn   3    │ cities     NULL    NULL
    └─ ports (…, sea text, docks int)            Kiel   2    │ ports      Baltic  9

The parent is one of the leaves.  Hidden columns carry the children's other values, so an UPDATE through the parent has whole rows for
their constraints, indexes and triggers.  Children share these columns by type, so the width does not grow with their number.

Invariants:
- The parent's columns keep their positions and ids.
- The presented table is never stored.  It has no index or constraint, because those of the parent do not cover its children.
"""

from collections import Counter
from collections.abc import Sequence

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid
from dsdb.sql.catalog.partitioning import PartitionKey, PartitionStrategy
from dsdb.sql.table.partitions.levels import Level, Numbers
from dsdb.sql.table.partitions.tree import Families, Operand, PartitionTree, cached_tree
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import OID, SqlType
from dsdb.storage.datum import Datum

_replace = msgspec.structs.replace
_OID_NAME = "oid of the row's table"


class InheritanceTree(PartitionTree):
    """A parent and all its descendants.  `table` is the presented one, and `members[0]` the parent."""

    def __init__(self, members: Sequence[TableDescriptor]) -> None:
        parent = members[0]
        self.members, self.leaves, self.levels, self._memos = members, list(members), {}, {}
        self.operands = [Operand(_OID_NAME, True, OID)]
        self.oid_position = len(parent.columns)
        # The default leads the rows that MERGE inserts to the parent.
        oid = ColumnDescriptor(
            column_id=parent.next_column_id, name=_OID_NAME, type=OID, nullable=False, hidden=True, default=str(object_oid(parent.table_id))
        )
        row_id = rows_of(parent).key_positions[0] if parent.has_hidden_key(parent.primary) else None
        self._columns = [_replace(each, identity=None) if each.hidden else each for each in (*parent.columns, oid)]
        self._shared: dict[SqlType, list[int]] = {} if row_id is None else {parent.columns[row_id].type: [row_id]}
        """The positions of the hidden columns that children may use."""
        self._places = {parent.table_id: list(range(len(parent.columns)))} | {each.table_id: self._place(each) for each in members[1:]}
        with_nulls = {at for each in members for at, column in zip(self.places(each), each.columns) if column.nullable}
        columns = [
            _replace(each, nullable=at != self.oid_position and (each.hidden or at in with_nulls)) for at, each in enumerate(self._columns)
        ]
        self.table = _replace(
            parent,
            columns=tuple(columns),
            primary=IndexDescriptor(index_id=0, name="", columns=(IndexColumn(oid.column_id),)),
            partition_key=PartitionKey(strategy=PartitionStrategy.LIST, columns=(oid.column_id,)),
            **dict.fromkeys(("indexes", "checks", "foreign_keys", "referenced_by", "layouts"), ()),
        )

    def _place(self, child: TableDescriptor) -> list[int]:
        """Return the position of each column of a child, and add the hidden columns that it needs."""
        inherited = {each.name: at for at, each in enumerate(self.members[0].columns) if not each.hidden}
        places, taken = list[int](), Counter[SqlType]()
        for column in child.columns:
            if not column.hidden and column.name in inherited:
                places.append(inherited[column.name])
                continue
            shared = self._shared.setdefault(type_ := column.type.base, [])
            if taken[type_] == len(shared):
                number = self._columns[-1].column_id + 1
                shared.append(len(self._columns))
                self._columns.append(ColumnDescriptor(column_id=number, name=f"column {number} of a child", type=type_, hidden=True))
            places.append(shared[taken[type_]])
            taken[type_] += 1
        return places

    def descend(self, values: Sequence[Datum], goal: int = 0) -> TableDescriptor:
        """Return the table of a row."""
        assert isinstance(values[0], int), values
        return self.by_id[descriptor_id(values[0])]

    def descend_all(self, values: Sequence[pa.Array], goal: int = 0, level: Level | None = None) -> Numbers:
        """Do the same for many rows, and return ids."""
        oids, numbers = np.unique(values[0].to_numpy(), return_inverse=True)
        found: Numbers = np.array(list(map(descriptor_id, oids.tolist())), np.int64)[numbers]
        return found

    def absent(self, leaf: TableDescriptor) -> dict[int, Datum]:
        """Return the leaf's oid, and NULL for the columns of other children."""
        own = set(self.places(leaf))
        return {at: object_oid(leaf.table_id) if at == self.oid_position else None for at in range(len(self._columns)) if at not in own}


def inheritance_tree(table: TableDescriptor, catalog: Families) -> PartitionTree | None:
    """Return the tree of a table; None unless it has children."""
    return cached_tree(table, catalog, InheritanceTree) if table.child_generation and len(catalog.family(table.table_id)) > 1 else None
