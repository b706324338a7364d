"""What the catalogues say of a type: its row in pg_type, and its sizes in information_schema."""

from typing import NamedTuple

import msgspec

from dsdb.sql.text.characters import split_at_blanks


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


class TypeSizes(NamedTuple):
    """What information_schema says of a type, from character_maximum_length to interval_type."""

    characters: int | None = None
    octets: int | None = None
    precision: int | None = None
    radix: int | None = None
    scale: int | None = None
    second_digits: int | None = None
    interval_fields: str | None = None


def read_entry(line: str) -> TypeEntry:
    """Return the entry whose fields are the words of a line."""
    name, oid, array, size, category, preferred, alignment, storage, *functions = split_at_blanks(line)
    return TypeEntry(name, int(oid), int(array), int(size), category, preferred == "t", alignment, storage, *map(int, functions))
