"""PostgreSQL's operator classes for dsdb's types.  An index keeps the ones that it names.

Those of ordered indexes have no effect.  Their order is always that of their types and collations.

Not here: what the classes of inverted indexes do (`dsdb.sql.table.inverted`).
"""

from itertools import repeat
from typing import NamedTuple

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, UndefinedObjectError
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.sql.types.type_ids import entry_of


class OperatorClass(NamedTuple):
    """A row of pg_opclass.  method: the name of its access method; type_oid: of the type that it is for."""

    oid: int
    method: str
    name: str
    type_oid: int
    is_default: bool


_CLASSES = """
    10000 btree array_ops 2277 t
    10002 btree bit_ops 1560 t
    10003 btree bool_ops 16 t
    10004 btree bpchar_ops 1042 t
    4219 btree bpchar_pattern_ops 1042 f
    10006 btree bytea_ops 17 t
    13110 btree citext_ops 13110 t
    13111 btree citext_pattern_ops 13110 f
    13112 hash citext_ops 13110 t
    10007 btree char_ops 18 t
    3122 btree date_ops 1082 t
    10069 btree enum_ops 3500 t
    10012 btree float4_ops 700 t
    3123 btree float8_ops 701 t
    10015 btree inet_ops 869 t
    10009 btree cidr_ops 869 f
    10026 btree macaddr8_ops 774 t
    10076 btree range_ops 3831 t
    10080 btree multirange_ops 4537 t
    1979 btree int2_ops 21 t
    1978 btree int4_ops 23 t
    3124 btree int8_ops 20 t
    10022 btree interval_ops 1186 t
    10088 btree jsonb_ops 3802 t
    10024 btree macaddr_ops 829 t
    10047 btree money_ops 790 t
    13237 gin money_ops 790 t
    13265 gist gist_cash_ops 790 t
    10028 btree name_ops 19 t
    3125 btree numeric_ops 1700 t
    1981 btree oid_ops 26 t
    10034 btree record_ops 2249 t
    3126 btree text_ops 25 t
    4217 btree text_pattern_ops 25 f
    10038 btree time_ops 1083 t
    3128 btree timestamp_ops 1114 t
    3127 btree timestamptz_ops 1184 t
    10041 btree timetz_ops 1266 t
    10074 btree tsquery_ops 3615 t
    10071 btree tsvector_ops 3614 t
    10065 btree uuid_ops 2950 t
    10043 btree varbit_ops 1562 t
    10044 btree varchar_ops 25 f
    4218 btree varchar_pattern_ops 25 f
    13100 btree vector_ops 13100 t
    13102 btree halfvec_ops 13102 t
    10001 hash array_ops 2277 t
    10035 hash record_ops 2249 t
    10048 hash bool_ops 16 t
    10005 hash bpchar_ops 1042 t
    10058 hash bpchar_pattern_ops 1042 f
    10049 hash bytea_ops 17 t
    10008 hash char_ops 18 t
    10011 hash date_ops 1082 t
    10070 hash enum_ops 3500 t
    10013 hash float4_ops 700 t
    10014 hash float8_ops 701 t
    10016 hash inet_ops 869 t
    10010 hash cidr_ops 869 f
    10027 hash macaddr8_ops 774 t
    10077 hash range_ops 3831 t
    10081 hash multirange_ops 4537 t
    10019 hash int2_ops 21 t
    10020 hash int4_ops 23 t
    10021 hash int8_ops 20 t
    10023 hash interval_ops 1186 t
    10089 hash jsonb_ops 3802 t
    10025 hash macaddr_ops 829 t
    10029 hash name_ops 19 t
    10030 hash numeric_ops 1700 t
    10031 hash oid_ops 26 t
    10037 hash text_ops 25 t
    10056 hash text_pattern_ops 25 f
    10039 hash time_ops 1083 t
    10046 hash timestamp_ops 1114 t
    10040 hash timestamptz_ops 1184 t
    10042 hash timetz_ops 1266 t
    10066 hash uuid_ops 2950 t
    10045 hash varchar_ops 25 f
    10057 hash varchar_pattern_ops 25 f
    10064 gin array_ops 2277 t
    10090 gin jsonb_ops 3802 t
    10091 gin jsonb_path_ops 3802 f
    10073 gin tsvector_ops 3614 t
    10072 gist tsvector_ops 3614 t
    10017 gist inet_ops 869 f
    10078 gist range_ops 3831 t
    10082 gist multirange_ops 4537 t
    10018 spgist inet_ops 869 t
    10079 spgist range_ops 3831 t
    10086 spgist text_ops 25 t
    10060 gist box_ops 603 t
    10061 gist point_ops 600 t
    10062 gist poly_ops 604 t
    10063 gist circle_ops 718 t
    10083 spgist box_ops 603 t
    10084 spgist quad_point_ops 600 t
    10085 spgist kd_point_ops 600 f
    10087 spgist poly_ops 604 t
    10075 gist tsquery_ops 3615 t
    13200 gin gin_trgm_ops 25 f
    13201 gist gist_trgm_ops 25 f
    13210 gin bit_ops 1560 t
    13211 gin bool_ops 16 t
    13212 gin bpchar_ops 1042 t
    13213 gin bytea_ops 17 t
    13214 gin char_ops 18 t
    13215 gin cidr_ops 650 t
    13216 gin date_ops 1082 t
    13217 gin enum_ops 3500 t
    13218 gin float4_ops 700 t
    13219 gin float8_ops 701 t
    13220 gin inet_ops 869 t
    13221 gin int2_ops 21 t
    13222 gin int4_ops 23 t
    13223 gin int8_ops 20 t
    13224 gin interval_ops 1186 t
    13225 gin macaddr_ops 829 t
    13226 gin name_ops 19 t
    13227 gin numeric_ops 1700 t
    13228 gin oid_ops 26 t
    13229 gin text_ops 25 t
    13230 gin time_ops 1083 t
    13231 gin timestamp_ops 1114 t
    13232 gin timestamptz_ops 1184 t
    13233 gin timetz_ops 1266 t
    13234 gin uuid_ops 2950 t
    13235 gin varbit_ops 1562 t
    13236 gin varchar_ops 1043 t
    13240 gist gist_bit_ops 1560 t
    13241 gist gist_bool_ops 16 t
    13242 gist gist_bpchar_ops 1042 t
    13243 gist gist_bytea_ops 17 t
    13244 gist gist_cidr_ops 650 t
    13245 gist gist_date_ops 1082 t
    13246 gist gist_enum_ops 3500 t
    13247 gist gist_float4_ops 700 t
    13248 gist gist_float8_ops 701 t
    13249 gist gist_inet_ops 869 t
    13250 gist gist_int2_ops 21 t
    13251 gist gist_int4_ops 23 t
    13252 gist gist_int8_ops 20 t
    13253 gist gist_interval_ops 1186 t
    13254 gist gist_macaddr8_ops 774 t
    13255 gist gist_macaddr_ops 829 t
    13256 gist gist_numeric_ops 1700 t
    13257 gist gist_oid_ops 26 t
    13258 gist gist_text_ops 25 t
    13259 gist gist_time_ops 1083 t
    13260 gist gist_timestamp_ops 1114 t
    13261 gist gist_timestamptz_ops 1184 t
    13262 gist gist_timetz_ops 1266 t
    13263 gist gist_uuid_ops 2950 t
    13264 gist gist_vbit_ops 1562 t
    13130 btree btree_hstore_ops 13130 t
    13131 hash hash_hstore_ops 13130 t
    13132 gin gin_hstore_ops 13130 t
    13133 gist gist_hstore_ops 13130 t
    13140 btree ltree_ops 13140 t
    13141 gist gist_ltree_ops 13140 t
    13142 gist gist__ltree_ops 13141 t
    13170 gist gist__int_ops 1007 t
    13171 gist gist__intbig_ops 1007 f
    13172 gin gin__int_ops 1007 f
    13330 bloom int4_ops 23 t
    13331 bloom text_ops 25 t
    13310 hnsw vector_l2_ops 13100 f
    13311 hnsw vector_ip_ops 13100 f
    13312 hnsw vector_cosine_ops 13100 f
    13313 hnsw vector_l1_ops 13100 f
    13314 hnsw halfvec_l2_ops 13102 f
    13315 hnsw halfvec_ip_ops 13102 f
    13316 hnsw halfvec_cosine_ops 13102 f
    13317 hnsw halfvec_l1_ops 13102 f
    13318 ivfflat vector_l2_ops 13100 t
    13319 ivfflat vector_ip_ops 13100 f
    13320 ivfflat vector_cosine_ops 13100 f
    13321 ivfflat halfvec_l2_ops 13102 f
    13322 ivfflat halfvec_ip_ops 13102 f
    13323 ivfflat halfvec_cosine_ops 13102 f
    13324 hnsw bit_hamming_ops 1560 f
    13325 ivfflat bit_hamming_ops 1560 f
"""
OPERATOR_CLASSES = {
    (method, name): OperatorClass(int(oid), method, name, int(type_oid), is_default == "t")
    for oid, method, name, type_oid, is_default in map(str.split, _CLASSES.strip().splitlines())
}
"""By access method and name."""
_BRIN_OIDS_FROM = 13_500
_BRIN_KINDS = {
    "minmax": "bit varbit bpchar bytea char name text date float4 float8 inet int2 int4 int8 interval macaddr macaddr8 numeric oid time "
    "timestamp timestamptz timetz uuid",
    "minmax_multi": "date float4 float8 inet int2 int4 int8 interval macaddr macaddr8 numeric oid time timestamp timestamptz timetz uuid",
    "bloom": "bpchar bytea char name text date float4 float8 inet int2 int4 int8 interval macaddr macaddr8 numeric oid time timestamp "
    "timestamptz timetz uuid",
    "inclusion": "inet range",
}
"""The types that have each kind of class for BRIN."""


def _brin_default(word: str) -> str:
    return f"{word}_{'inclusion' if word in _BRIN_KINDS['inclusion'].split() else 'minmax'}_ops"


for _oid, (_kind, _word) in enumerate([(kind, word) for kind, words in _BRIN_KINDS.items() for word in words.split()], _BRIN_OIDS_FROM):
    _name, _type_oid = f"{_word}_{_kind}_ops", OPERATOR_CLASSES["btree", f"{_word}_ops"].type_oid
    OPERATOR_CLASSES["brin", _name] = OperatorClass(_oid, "brin", _name, _type_oid, _name == _brin_default(_word))
_TEXTS = frozenset({"text", "varchar"})
_NAMED_AFTER_METHOD = {
    (method, each.type_oid): name
    for (method, name), each in OPERATOR_CLASSES.items()
    if each.is_default and name.startswith((f"{method}_", "poly_", "quad_"))
}
"""The default classes that are not just named after their types."""


def default_class(type_: SqlType, method: str) -> str:
    """Return the name of a type's default class for an access method."""
    if (own := _NAMED_AFTER_METHOD.get((method, entry_of(type_).oid))) is not None:
        return own
    name = "array" if type_.element is not None else "enum" if type_.labels is not None else entry_of(type_).name
    name = "inet" if name == "cidr" else name if type_.subtype is None else "multirange" if type_.definition.is_multirange else "range"
    name = "text" if name in _TEXTS else "oid" if name.startswith("reg") else name
    if (method, f"{method}_{name}_ops") in OPERATOR_CLASSES:
        return f"{method}_{name}_ops"
    return _brin_default(name) if method == "brin" else f"{name}_ops"


def ordering_class(type_: SqlType) -> OperatorClass | None:
    """Return the default class of a type for B-trees."""
    return OPERATOR_CLASSES.get(("btree", default_class(type_, "btree")))


def checked_class(name: str, method: str, type_: SqlType) -> str:
    """Return an operator class as `IndexDescriptor` has it.  name: empty for the default one.

    Raises UndefinedObjectError, DatatypeMismatchError.
    """
    found, default = OPERATOR_CLASSES.get((method, name)), OPERATOR_CLASSES.get((method, default_class(type_, method)))
    default = default if default is not None and default.is_default else None
    if not name and default is None and ACCESS_METHODS[method].finds_nearest:
        found = _own_default(method, type_)
        name = "" if found is None else found.name
    if not name:
        if default is None and not ACCESS_METHODS[method].is_ordered:
            raise UndefinedObjectError(
                f'data type {type_.general_name} has no default operator class for access method "{method}"',
                hint="You must specify an operator class for the index or define a default operator class for the data type.",
            )
        return ""
    if found is None:
        if ACCESS_METHODS[method].finds_nearest and name.startswith(("bit_", "sparsevec_")):
            raise FeatureNotSupportedError(f'operator class "{name}" is not supported', hint="Index the vectors themselves.")
        raise UndefinedObjectError(f'operator class "{name}" does not exist for access method "{method}"')
    if not _accepts(name, found.type_oid, type_, default):
        raise DatatypeMismatchError(f'operator class "{name}" does not accept data type {type_.general_name}')
    return "" if found is default else name


def _own_default(method: str, type_: SqlType) -> OperatorClass | None:
    """Return the default class that a method has for exactly this type."""
    own = (each for each in OPERATOR_CLASSES.values() if (each.method, each.type_oid) == (method, entry_of(type_).oid))
    return next((each for each in own if each.is_default), None)


def _accepts(name: str, class_type_oid: int, type_: SqlType, default: OperatorClass | None) -> bool:
    """Tell whether a class takes a type: its own, a related text type, or one whose ordering or default class is for the same type."""
    ordering, entry = ordering_class(type_), entry_of(type_)
    if entry.name in _TEXTS and (name.startswith("bpchar") or name == "varchar_ops"):
        return True
    if entry.name == "citext" and class_type_oid == entry_of(TEXT).oid:
        return True
    return class_type_oid in (entry.oid, ordering and ordering.type_oid, default and default.type_oid)


def has_brin_class(type_: SqlType) -> bool:
    """Tell whether PostgreSQL can index a type by BRIN."""
    return ("brin", default_class(type_, "brin")) in OPERATOR_CLASSES


def method_of(index: IndexDescriptor) -> str:
    """Return the access method of an index."""
    return index.method or ("hash" if index.buckets else "brin" if index.is_brin else "btree")


def shown_method(table: TableDescriptor, index: IndexDescriptor) -> str:
    """Return the method of PostgreSQL's nearest index.  Its hash indexes have one ascending key, and no other features."""
    if index.is_brin:
        return "brin"
    if not index.buckets or index is table.primary or index.unique or index.stored or index.other_nulls or len(index.columns) > 1:
        return index.method or "btree"
    can_hash = ("hash", default_class(key_types(table, index)[0], "hash")) in OPERATOR_CLASSES
    return "hash" if can_hash and not index.columns[0].descending else "btree"


def key_types(table: TableDescriptor, index: IndexDescriptor) -> list[SqlType]:
    """Return the types in the key of an index."""
    types = {column.column_id: column.type for column in table.columns} | {each.column_id: each.type for each in index.expressions}
    return [types[part.column_id] for part in index.columns]


def check_classes(table: TableDescriptor) -> None:
    """Check that the operator classes of a table's indexes accept the types of their columns.  Raises DatatypeMismatchError."""
    for index in table.indexes:
        for name, type_ in zip(index.operator_classes or repeat(""), key_types(table, index)):
            checked_class(name, method_of(index), type_)


def class_names(table: TableDescriptor, index: IndexDescriptor) -> list[str]:
    """Return the name of the operator class for each column of an index's key, also of a default one."""
    method, names = shown_method(table, index), index.operator_classes or repeat("")
    return [name or default_class(type_, method) for name, type_ in zip(names, key_types(table, index))]


def class_oids(table: TableDescriptor, index: IndexDescriptor) -> tuple[int, ...]:
    """Return pg_index.indclass; 0 for a type that PostgreSQL could not index so."""
    found = [OPERATOR_CLASSES.get((shown_method(table, index), name)) for name in class_names(table, index)]
    return tuple([0 if each is None else each.oid for each in found])
