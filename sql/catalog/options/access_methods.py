"""The access methods of indexes, as in CREATE INDEX … USING gin."""

from typing import NamedTuple

from dsdb.sql.catalog.descriptors import IndexDescriptor


class AccessMethod(NamedTuple):
    """A row of pg_am."""

    oid: int
    is_ordered: bool = False
    """Whether its entries are the values of its columns, in order.  Only such an index can be unique, or have DESC."""
    is_inverted: bool = False
    """Whether a row has an entry for each part of its values (`dsdb.sql.table.inverted`)."""
    can_include: bool = False
    has_one_column: bool = False
    finds_nearest: bool = False
    """Whether it orders vectors by distance (`dsdb.storage.columnar.nearest`)."""
    can_exclude: bool = False
    since: int = 1
    """The first version of the cluster that has it."""


ACCESS_METHODS = {
    "btree": AccessMethod(403, is_ordered=True, can_include=True, can_exclude=True),
    "hash": AccessMethod(405, is_ordered=True, can_include=True, can_exclude=True),
    "brin": AccessMethod(3580, is_ordered=True),
    "gist": AccessMethod(783, is_inverted=True, can_include=True, can_exclude=True),
    "gin": AccessMethod(2742, is_inverted=True),
    "spgist": AccessMethod(4000, is_inverted=True, can_include=True, has_one_column=True, can_exclude=True),
    "hnsw": AccessMethod(13300, has_one_column=True, finds_nearest=True),
    "ivfflat": AccessMethod(13301, has_one_column=True, finds_nearest=True),
    "bloom": AccessMethod(13302, since=5),
}
"""By name."""


def has_entries(index: IndexDescriptor) -> bool:
    """Tell whether an index stores anything.  Scans of the table's blocks do the work of vector indexes and bloom indexes."""
    method = ACCESS_METHODS[index.method or "btree"]
    return method.is_ordered or method.is_inverted
