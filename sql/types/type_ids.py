"""PostgreSQL's oids and descriptions of the types, for its protocol and for pg_type."""

from dsdb.sql.types.sql_type import DEFINITIONS, VECTORS, SqlType, TypeName
from dsdb.sql.types.type_entry import TypeEntry as TypeEntry
from dsdb.sql.types.type_entry import read_entry

_WITHOUT_VALUES = (
    "any 2276 0 4 P f i p 0 2294 2295 0 0",
    "internal 2281 0 8 P f d p 0 2304 2305 0 0",
    "event_trigger 3838 0 4 P f i p 0 3594 3595 0 0",
)
"""Entries that pg_proc refers to, of types that dsdb lacks."""
JSON_PATH_ENTRY = read_entry("jsonpath 4072 4073 -1 U f i x 0 4001 4003 4002 4004")
"""Clients look it up, and declare parameters with it.  Its values are TEXT."""

_ALL = {entry.oid: entry for entry in (*[each.entry for each in DEFINITIONS.values()], *map(read_entry, _WITHOUT_VALUES), JSON_PATH_ENTRY)}
TYPE_ENTRIES = tuple([_ALL[oid] for oid in sorted(_ALL)])
"""In the order of their oids."""

ENTRIES: dict[TypeName, TypeEntry] = {
    name: DEFINITIONS[TypeName.TEXT if name is TypeName.UNKNOWN else name].entry for name in TypeName if name is not TypeName.ARRAY
}
"""By dsdb's type.  No result has a column of type unknown.  Arrays have an entry for each type of items (`entry_of`)."""
TYPE_IDS: dict[TypeName, int] = {name: entry.oid for name, entry in ENTRIES.items()}
"""Oid of each type."""


def entry_of(type_: SqlType) -> TypeEntry:
    """Return what pg_type says of a type."""
    if type_.element is None or type_.name in VECTORS:
        return ENTRIES[type_.name]
    return array_entry(ENTRIES[type_.element.name])


def array_entry(item: TypeEntry) -> TypeEntry:
    """Return what pg_type says of the arrays of a type."""
    category, alignment = "P" if item.name == "record" else "A", "d" if item.alignment == "d" else "i"
    functions = (ARRAY_READER, ARRAY_WRITER, ARRAY_RECEIVER, ARRAY_SENDER)
    return TypeEntry(f"_{item.name}", item.array, 0, -1, category, False, alignment, "x", item.collation, *functions)


ARRAY_READER, ARRAY_WRITER, ARRAY_RECEIVER, ARRAY_SENDER = 750, 751, 2400, 2401
"""Oids of the functions array_in, array_out, array_recv and array_send."""
ENUM_FUNCTIONS = (3506, 3507, 3532, 3533)
"""The same for enum types."""


def short_name(type_: SqlType) -> str:
    """Return PostgreSQL's internal name of a type, such as int4."""
    return entry_of(type_).name


def type_modifier(type_: SqlType) -> int:
    """Return the length, precision or digits of a type as PostgreSQL encodes them, -1 for none."""
    return -1 if type_.domain is not None or (type_.element or type_).domain is not None else type_.definition.modifier(type_)


def type_text(oid: int, modifier: int | None) -> str:
    """Return the SQL name of a type with its length or precision, as format_type() does."""
    if oid in _ARRAYS:
        return f"{type_text(_ARRAYS[oid], modifier)}[]"
    name = _BY_OID.get(oid)
    if name is None:
        entry = next((entry for entry in TYPE_ENTRIES if entry.oid == oid), None)
        return "-" if not oid else "???" if entry is None else f'"{entry.name}"' if entry.name == "any" else entry.name
    if modifier is None or modifier < 0:
        # Without a length, CHAR and BIT would be read as CHAR(1) and BIT(1).
        return SqlType(name).general_name if modifier is None else '"bit"' if name is TypeName.BIT else str(SqlType(name))
    return str(DEFINITIONS[name].with_modifier(modifier))


_BY_OID = {oid: name for name, oid in TYPE_IDS.items() if name is not TypeName.UNKNOWN}
_ARRAYS = {entry.array: entry.oid for entry in TYPE_ENTRIES if entry.array}
EXTENSION_OF_TYPE = {oid: each.extension for each in DEFINITIONS.values() if each.extension for oid in (each.entry.oid, each.entry.array)}
"""By oid."""
