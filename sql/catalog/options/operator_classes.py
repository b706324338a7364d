"""PostgreSQL's operator classes for dsdb's types.  An index keeps the ones that it names, and they have no effect.

All texts are ordered by code point, so every index serves LIKE as one with `text_pattern_ops` does.
"""

from typing import NamedTuple

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.errors import DatatypeMismatchError, UndefinedObjectError
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import entry_of


class OperatorClass(NamedTuple):
    """A row of pg_opclass.  method: "btree" or "hash"; type_oid: of the type that it is for."""

    oid: int
    method: str
    name: str
    type_oid: int
    is_default: bool
    family: int


_CLASSES = """
    10000 btree array_ops 2277 t 397
    10002 btree bit_ops 1560 t 423
    10003 btree bool_ops 16 t 424
    10004 btree bpchar_ops 1042 t 426
    4219 btree bpchar_pattern_ops 1042 f 2097
    10006 btree bytea_ops 17 t 428
    10007 btree char_ops 18 t 429
    3122 btree date_ops 1082 t 434
    10069 btree enum_ops 3500 t 3522
    10012 btree float4_ops 700 t 1970
    3123 btree float8_ops 701 t 1970
    1979 btree int2_ops 21 t 1976
    1978 btree int4_ops 23 t 1976
    3124 btree int8_ops 20 t 1976
    10022 btree interval_ops 1186 t 1982
    10088 btree jsonb_ops 3802 t 4033
    10028 btree name_ops 19 t 1994
    3125 btree numeric_ops 1700 t 1988
    1981 btree oid_ops 26 t 1989
    3126 btree text_ops 25 t 1994
    4217 btree text_pattern_ops 25 f 2095
    10038 btree time_ops 1083 t 1996
    3128 btree timestamp_ops 1114 t 434
    3127 btree timestamptz_ops 1184 t 434
    10065 btree uuid_ops 2950 t 2968
    10043 btree varbit_ops 1562 t 2002
    10044 btree varchar_ops 25 f 1994
    4218 btree varchar_pattern_ops 25 f 2095
    10001 hash array_ops 2277 t 627
    10048 hash bool_ops 16 t 2222
    10005 hash bpchar_ops 1042 t 427
    10058 hash bpchar_pattern_ops 1042 f 2231
    10049 hash bytea_ops 17 t 2223
    10008 hash char_ops 18 t 431
    10011 hash date_ops 1082 t 435
    10070 hash enum_ops 3500 t 3523
    10013 hash float4_ops 700 t 1971
    10014 hash float8_ops 701 t 1971
    10019 hash int2_ops 21 t 1977
    10020 hash int4_ops 23 t 1977
    10021 hash int8_ops 20 t 1977
    10023 hash interval_ops 1186 t 1983
    10089 hash jsonb_ops 3802 t 4034
    10029 hash name_ops 19 t 1995
    10030 hash numeric_ops 1700 t 1998
    10031 hash oid_ops 26 t 1990
    10037 hash text_ops 25 t 1995
    10056 hash text_pattern_ops 25 f 2229
    10039 hash time_ops 1083 t 1997
    10046 hash timestamp_ops 1114 t 2040
    10040 hash timestamptz_ops 1184 t 1999
    10066 hash uuid_ops 2950 t 2969
    10045 hash varchar_ops 25 f 1995
    10057 hash varchar_pattern_ops 25 f 2229
"""
OPERATOR_CLASSES = {
    (method, name): OperatorClass(int(oid), method, name, int(type_oid), is_default == "t", int(family))
    for oid, method, name, type_oid, is_default, family in map(str.split, _CLASSES.strip().splitlines())
}
"""By access method and name."""
_TEXTS = frozenset({"text", "varchar"})


def _default_name(type_: SqlType) -> str:
    name = "array" if type_.element is not None else "enum" if type_.labels is not None else entry_of(type_).name
    return f"{'text' if name in _TEXTS else 'oid' if name.startswith('reg') else name}_ops"


def checked_class(name: str, method: str, type_: SqlType) -> str:
    """Return an operator class as `IndexDescriptor` has it.  Raises UndefinedObjectError, DatatypeMismatchError."""
    found, default = OPERATOR_CLASSES.get((method, name)), OPERATOR_CLASSES.get((method, _default_name(type_)))
    if found is None:
        raise UndefinedObjectError(f'operator class "{name}" does not exist for access method "{method}"')
    is_alike = name.startswith("bpchar") and entry_of(type_).name in _TEXTS
    if not is_alike and (default is None or found.type_oid != default.type_oid):
        raise DatatypeMismatchError(f'operator class "{name}" does not accept data type {type_.plain}')
    return "" if found is default else name


def method_of(index: IndexDescriptor) -> str:
    """Return the access method of an index."""
    return "hash" if index.buckets else "btree"


def key_types(table: TableDescriptor, index: IndexDescriptor) -> list[SqlType]:
    """Return the types in the key of an index."""
    types = {column.column_id: column.type for column in table.columns} | {each.column_id: each.type for each in index.expressions}
    return [types[part.column_id] for part in index.columns]


def check_classes(table: TableDescriptor) -> None:
    """Check that the operator classes of a table's indexes accept the types of their columns.  Raises DatatypeMismatchError."""
    for index in table.indexes:
        for name, type_ in zip(index.operator_classes, key_types(table, index)):
            if name:
                checked_class(name, method_of(index), type_)


def class_oids(table: TableDescriptor, index: IndexDescriptor) -> tuple[int, ...]:
    """Return pg_index.indclass; 0 for a type that PostgreSQL could not index so."""
    names = index.operator_classes or [""] * len(index.columns)
    found = [OPERATOR_CLASSES.get((method_of(index), name or _default_name(type_))) for name, type_ in zip(names, key_types(table, index))]
    return tuple([0 if each is None else each.oid for each in found])
