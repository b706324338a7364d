"""Gives the values of REGCLASS and other oid types the oids that their objects have in a copy of the database.

Invariants:
- Different oids stay different, because they may be keys.
- A value whose object or role is missing names no other one afterwards.

Not here: the ids in descriptors and their texts (`new_ids`).
"""

from collections.abc import Mapping, Sequence

import pyarrow as pa

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, with_new_id
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.types.named_objects import object_conversion
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow

_UNUSED_IDS_FROM = 1 << 27
"""Above the ids of every cluster."""


def object_columns(table: TableDescriptor) -> list[ColumnDescriptor]:
    """Return the columns whose values name objects, also within arrays and rows."""
    return [column for column in table.columns if column.type != column.type.shown]


class NewOids:
    """The oids of one copy."""

    def __init__(self, ids: Mapping[int, int], roles: Mapping[int, int] | None = None) -> None:
        """Both have new ids by old ones.  Without `roles`, all roles keep theirs."""
        self.ids = ids
        self._roles = roles
        self._old_ids = {new: old for old, new in ids.items()}
        self.missing_roles: set[int] = set()
        """Old ids of the roles that values have named, and that have no new id."""

    def batch(self, table: TableDescriptor, columns: Sequence[pa.Array]) -> pa.RecordBatch:
        """Return the stored columns of a table with the new oids."""
        arrays = list(columns)
        for at, column in enumerate(table.columns):
            if (convert := object_conversion(column.type, self._new_oid)) is not None:
                layout = layout_column(0, column.type)
                arrays[at] = datums_to_arrow(layout, [each and convert(each) for each in array_to_datums(layout, arrays[at])])
        return pa.RecordBatch.from_arrays(arrays, names=[f"c{at}" for at in range(len(arrays))])

    def _new_oid(self, kind: str, oid: int) -> int:
        if kind != "regrole":
            return with_new_id(oid, self._new_id)
        number = descriptor_id(oid)
        if self._roles is None or not 0 < number < _UNUSED_IDS_FROM:
            return oid
        if number in self._roles:
            return object_oid(self._roles[number])
        self.missing_roles.add(number)
        return oid + _UNUSED_IDS_FROM

    def _new_id(self, number: int) -> int:
        if number in self.ids:
            return self.ids[number]
        # The copy lacks the object.  If another one has its id, it takes an id that has become free.
        while number in self._old_ids:
            number = self._old_ids[number]
        return number
