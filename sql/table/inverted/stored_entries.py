"""The stored form of an inverted index's entries, which all have one length.

    key = index prefix | entry | primary key of the row

    entry = number of the index's column | its bytes, and zeros up to 15                       if it has at most 15 bytes
            number of the index's column | its first 11 bytes | CRC-32 of all its bytes        otherwise

Keys of one length are sorted, compressed and searched as numbers.  Two entries may have one stored form, which only costs a test of some
more rows.

Invariants:
- Stored forms are in the order of their entries' first 11 bytes.
- The rows of one entry are in the order of their primary keys.
"""

from collections.abc import Iterable
from zlib import crc32

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.operator_classes import class_names, key_types
from dsdb.sql.table.inverted.operator_class import Between, InvertedClass

with deferrable_imports():
    from dsdb.sql.table.inverted.classes import class_for

ENTRY_BYTES = 16
_WHOLE_BYTES_MAX, _ORDERED_BYTES = 15, 11


def classes_of(table: TableDescriptor, index: IndexDescriptor) -> list[InvertedClass]:
    """Return the operator class of each column of an inverted index."""
    types = [type_.unkeyed for type_ in key_types(table, index)]
    return [class_for(name, type_) for name, type_ in zip(class_names(table, index), types)]


def stored_entries(column: int, entries: Iterable[bytes]) -> set[bytes]:
    """Return the stored forms of entries.  column: its place in the index's key."""
    tag = bytes([column % 256])
    return {
        tag + (each.ljust(_WHOLE_BYTES_MAX, b"\0") if len(each) <= _WHOLE_BYTES_MAX else each[:_ORDERED_BYTES] + crc32(each).to_bytes(4))
        for each in entries
    }


def stored_bounds(column: int, need: bytes | Between) -> tuple[bytes, bytes]:
    """Return the least and the greatest stored form that the entries of a need can have."""
    if isinstance(need, bytes):
        (stored,) = stored_entries(column, [need])
        return stored, stored
    tag, low, high = bytes([column % 256]), need.low[:_ORDERED_BYTES], need.high
    if high is None:
        greatest = b"\xff" * _WHOLE_BYTES_MAX
    elif 0 < len(high) <= _ORDERED_BYTES and high[-1]:
        greatest = (high[:-1] + bytes([high[-1] - 1])).ljust(_WHOLE_BYTES_MAX, b"\xff")
    else:
        greatest = high[:_ORDERED_BYTES].ljust(_ORDERED_BYTES, b"\0").ljust(_WHOLE_BYTES_MAX, b"\xff")
    return tag + low.ljust(_WHOLE_BYTES_MAX, b"\0"), tag + greatest
