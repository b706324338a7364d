"""PostgreSQL's oids and descriptions of the types, for its protocol and for pg_type."""

import msgspec

from dsdb.sql.types.sql_type import VECTORS, SqlType, TypeName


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


_ENTRIES = """
    bool 16 1000 1 B t c p 0 1242 1243 2436 2437
    bytea 17 1001 -1 U f i x 0 1244 31 2412 2413
    char 18 1002 1 Z f c p 0 1245 33 2434 2435
    name 19 1003 64 S f c p 950 34 35 2422 2423
    int8 20 1016 8 N f d p 0 460 461 2408 2409
    int2 21 1005 2 N f s p 0 38 39 2404 2405
    int2vector 22 1006 -1 A f i p 0 40 41 2410 2411
    int4 23 1007 4 N f i p 0 42 43 2406 2407
    regproc 24 1008 4 N f i p 0 44 45 2444 2445
    text 25 1009 -1 S t i x 100 46 47 2414 2415
    oid 26 1028 4 N t i p 0 1798 1799 2418 2419
    oidvector 30 1013 -1 A f i p 0 54 55 2420 2421
    json 114 199 -1 U f i x 0 321 322 323 324
    float4 700 1021 4 N f i p 0 200 201 2424 2425
    float8 701 1022 8 N t d p 0 214 215 2426 2427
    unknown 705 0 -2 X f c p 0 109 110 2416 2417
    bpchar 1042 1014 -1 S f i x 100 1044 1045 2430 2431
    varchar 1043 1015 -1 S f i x 100 1046 1047 2432 2433
    date 1082 1182 4 D f i p 0 1084 1085 2468 2469
    time 1083 1183 8 D f d p 0 1143 1144 2470 2471
    timestamp 1114 1115 8 D f d p 0 1312 1313 2474 2475
    timestamptz 1184 1185 8 D t d p 0 1150 1151 2476 2477
    interval 1186 1187 16 T t d p 0 1160 1161 2478 2479
    bit 1560 1561 -1 V f i x 0 1564 1565 2456 2457
    varbit 1562 1563 -1 V t i x 0 1579 1580 2458 2459
    numeric 1700 1231 -1 N f i m 0 1701 1702 2460 2461
    regclass 2205 2210 4 N f i p 0 2218 2219 2452 2453
    regtype 2206 2211 4 N f i p 0 2220 2221 2454 2455
    record 2249 2287 -1 P f d x 0 2290 2291 2402 2403
    cstring 2275 1263 -2 P f c p 0 2292 2293 2500 2501
    any 2276 0 4 P f i p 0 2294 2295 0 0
    anyarray 2277 0 -1 P f d x 0 2296 2297 2502 2503
    void 2278 0 4 P f i p 0 2298 2299 3120 3121
    trigger 2279 0 4 P f i p 0 2300 2301 0 0
    internal 2281 0 8 P f d p 0 2304 2305 0 0
    anyelement 2283 0 4 P f i p 0 2312 2313 0 0
    uuid 2950 2951 16 U f c p 0 2952 2953 2961 2962
    anyenum 3500 0 4 P f i p 0 3504 3505 0 0
    jsonb 3802 3807 -1 U f i x 0 3806 3804 3805 3803
    event_trigger 3838 0 4 P f i p 0 3594 3595 0 0
    regnamespace 4089 4090 4 N f i p 0 4084 4085 4087 4088
    regrole 4096 4097 4 N f i p 0 4098 4092 4094 4095
"""


def _entry(line: str) -> TypeEntry:
    name, oid, array, size, category, preferred, alignment, storage, *functions = line.split()
    return TypeEntry(name, int(oid), int(array), int(size), category, preferred == "t", alignment, storage, *map(int, functions))


TYPE_ENTRIES = tuple(map(_entry, _ENTRIES.strip().splitlines()))
"""In the order of their oids."""

_NAMES = {
    TypeName.BOOL: "bool",
    TypeName.SMALLINT: "int2",
    TypeName.INT: "int4",
    TypeName.BIGINT: "int8",
    TypeName.REAL: "float4",
    TypeName.DOUBLE: "float8",
    TypeName.DECIMAL: "numeric",
    TypeName.CHAR: "bpchar",
    TypeName.VARBIT: "varbit",
    TypeName.VARCHAR: "varchar",
    TypeName.TIME: "time",
    TypeName.TIMESTAMP: "timestamp",
    TypeName.TIMESTAMPTZ: "timestamptz",
    TypeName.INTERNAL_CHAR: "char",
    TypeName.UNKNOWN: "text",  # no result has a column of type unknown
}
"""PostgreSQL's internal names, if they differ from SQL's."""
_BY_NAME = {entry.name: entry for entry in TYPE_ENTRIES}
ENTRIES: dict[TypeName, TypeEntry] = {
    name: _BY_NAME[_NAMES.get(name, str(SqlType(name)))] for name in TypeName if name is not TypeName.ARRAY and name < TypeName.VOID
}
"""By dsdb's type.  Arrays have an entry for each type of items (`entry_of`)."""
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
    if type_.element is not None:
        return type_modifier(type_.element)
    if type_.length is not None:
        return type_.length + (0 if type_.is_bits else _LENGTH_BYTES)
    if type_.precision is not None:
        return (type_.precision << 16 | (type_.scale or 0)) + _LENGTH_BYTES
    return type_.scale if type_.has_second_digits and type_.scale is not None else -1


_LENGTH_BYTES = 4
"""PostgreSQL adds them to lengths and precisions."""


def type_text(oid: int, modifier: int | None) -> str:
    """Return the SQL name of a type with its length or precision, as format_type() does."""
    if oid in _ARRAYS:
        return f"{type_text(_ARRAYS[oid], modifier)}[]"
    name = _BY_OID.get(oid)
    if name is None:
        entry = next((entry for entry in TYPE_ENTRIES if entry.oid == oid), None)
        return "-" if not oid else "???" if entry is None else f'"{entry.name}"' if entry.name == "any" else entry.name
    if modifier is None or modifier < 0:
        # CHAR without a length is CHAR(1) to PostgreSQL.
        return "bpchar" if name is TypeName.CHAR and modifier is not None else str(SqlType(name))
    if name is TypeName.DECIMAL:
        digits = modifier - _LENGTH_BYTES
        return str(SqlType(name, digits >> 16, digits & 0xFFFF))
    if SqlType(name).is_text or SqlType(name).is_bits:
        return str(SqlType(name, length=modifier - (0 if SqlType(name).is_bits else _LENGTH_BYTES)))
    return str(SqlType(name, None, modifier))


_BY_OID = {oid: name for name, oid in TYPE_IDS.items() if name is not TypeName.UNKNOWN}
_ARRAYS = {entry.array: entry.oid for entry in TYPE_ENTRIES if entry.array}
