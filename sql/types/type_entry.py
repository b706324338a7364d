"""A type's row in pg_type."""

import msgspec


class TypeEntry(msgspec.Struct, frozen=True):
    """What pg_type says of a type.

    array: oid of the type of its arrays, 0 if it has none; size: in bytes, -1 if it varies; category, alignment, storage: PostgreSQL's
    letters; reader, writer: oids of its functions for text; receiver, sender: for binary values, 0 if it has none.
    """

    name: str
    oid: int
    array: int
    size: int
    category: str
    is_preferred: bool
    alignment: str
    storage: str
    collation: int
    reader: int
    writer: int
    receiver: int
    sender: int


def read_entry(line: str) -> TypeEntry:
    """Return the entry whose fields are the words of a line."""
    name, oid, array, size, category, preferred, alignment, storage, *functions = line.split()
    return TypeEntry(name, int(oid), int(array), int(size), category, preferred == "t", alignment, storage, *map(int, functions))
