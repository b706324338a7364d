"""The built-in functions and operators as pg_proc and pg_operator list them, with their oids.

Some functions are not in the registry, because the binder rewrites their calls or reads a table for them.  Their signatures stand here; the
comparison with PostgreSQL finds a missing one.

Invariants:
- The functions for the text and binary forms of types, which clients compare by name, have PostgreSQL's oids.  They cannot be called.
- The others are numbered by the version that has brought them, then by signature.  So a released one keeps its oid, which rows may store.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.triggers import BUILT_IN_FUNCTIONS
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.virtual.pg_catalog import CALLABLE_TABLES
from dsdb.sql.functions import BY_NAME, OVERLOADS, FunctionKind, Overload, Volatility
from dsdb.sql.functions.newer_names import NEWER_FUNCTIONS
from dsdb.sql.functions.operator_functions import ESTIMATORS, OPERATOR_FUNCTIONS
from dsdb.sql.types.builtin.ranges import RANGE_FAMILIES
from dsdb.sql.types.function_names import function_prefix, further_arguments
from dsdb.sql.types.sql_type import BOOL, DEFINITIONS
from dsdb.sql.types.type_ids import (
    ARRAY_READER,
    ARRAY_RECEIVER,
    ARRAY_SENDER,
    ARRAY_WRITER,
    ENUM_FUNCTIONS,
    TYPE_ENTRIES,
    entry_of,
    short_name,
)

_SIGNATURES = {
    Volatility.IMMUTABLE: """
        _pg_char_max_length(oid,int4):int4 _pg_char_octet_length(oid,int4):int4 _pg_datetime_precision(oid,int4):int4
        _pg_expandarray(anyarray):*record _pg_interval_type(oid,int4):text _pg_numeric_precision(oid,int4):int4
        _pg_numeric_precision_radix(oid,int4):int4 _pg_numeric_scale(oid,int4):int4 _pg_truetypid(record,record):oid
        _pg_truetypmod(record,record):int4 each(hstore):*record generate_series(int4,int4):*int4 generate_series(int4,int4,int4):*int4
        generate_series(int8,int8):*int8 generate_series(int8,int8,int8):*int8 generate_series(numeric,numeric):*numeric
        generate_series(numeric,numeric,numeric):*numeric generate_series(timestamp,timestamp,interval):*timestamp
        generate_subscripts(anyarray,int4):*int4 generate_subscripts(anyarray,int4,bool):*int4 json_array_elements(json):*json
        json_array_elements_text(json):*text json_each(json):*record json_each_text(json):*record json_extract_path(json,text[]...):json
        json_extract_path_text(json,text[]...):text json_object_keys(json):*text jsonb_array_elements(jsonb):*jsonb
        jsonb_array_elements_text(jsonb):*text jsonb_each(jsonb):*record jsonb_each_text(jsonb):*record
        jsonb_extract_path(jsonb,text[]...):jsonb jsonb_extract_path_text(jsonb,text[]...):text jsonb_object_keys(jsonb):*text
        jsonb_path_query(jsonb,text,jsonb,bool):*jsonb populate_record(anyelement,hstore):anyelement regexp_matches(text,text):*text[]
        regexp_matches(text,text,text):*text[] regexp_split_to_table(text,text):*text regexp_split_to_table(text,text,text):*text
        skeys(hstore):*text string_to_table(text,text):*text string_to_table(text,text,text):*text svals(hstore):*text text(bool):text
        timestamp(date,time):timestamp ts_parse(oid,text):*record ts_token_type(oid):*record unnest(anyarray):*anyelement
        unnest(anymultirange):*anyrange unnest(tsvector):*record pg_snapshot_xip(pg_snapshot):*xid8
        txid_snapshot_xip(txid_snapshot):*int8""",
    Volatility.STABLE: """
        jsonb_populate_record_valid(anyelement,jsonb):bool pg_input_error_info(text,text):record pg_input_is_valid(text,text):bool
        _pg_index_position(oid,int2):int4 aclexplode(text[]):*record array_to_json(anyarray):json array_to_json(anyarray,bool):json
        current_database():name current_schema():name current_schemas(bool):name[] current_user():name
        generate_series(timestamptz,timestamptz,interval):*timestamptz json_build_array():json json_build_array(each...):json
        json_build_object():json json_build_object(each...):json json_populate_record(anyelement,json,bool):anyelement
        json_populate_recordset(anyelement,json,bool):*anyelement json_to_record(json):record json_to_recordset(json):*record
        jsonb_build_array():jsonb jsonb_build_array(each...):jsonb jsonb_build_object():jsonb jsonb_build_object(each...):jsonb
        jsonb_path_query_tz(jsonb,text,jsonb,bool):*jsonb jsonb_populate_record(anyelement,jsonb):anyelement
        jsonb_populate_recordset(anyelement,jsonb):*anyelement jsonb_to_record(jsonb):record jsonb_to_recordset(jsonb):*record
        now():timestamptz pg_collation_for(each):text pg_column_size(each):int4 pg_extension_update_paths(name):*record
        pg_get_object_address(text,text[],text[]):record pg_identify_object(oid,oid,int4):record
        pg_identify_object_as_address(oid,oid,int4):record pg_listening_channels():*text pg_options_to_table(text[]):*record
        pg_get_publication_tables(text):*record pg_sequence_parameters(oid):record pg_tablespace_databases(oid):*oid
        row_to_json(record):json row_to_json(record,bool):json session_user():name show_limit():float4
        statement_timestamp():timestamptz timestamptz(date,time):timestamptz to_json(anyelement):json to_jsonb(anyelement):jsonb
        transaction_timestamp():timestamptz ts_debug(regconfig,text):*record ts_debug(text):*record ts_parse(text,text):*record
        ts_token_type(text):*record version():text crosstab(text):*record crosstab(text,int4):*record crosstab(text,text):*record
        crosstab2(text):*record crosstab3(text):*record crosstab4(text):*record connectby(text,text,text,text,int4):*record
        connectby(text,text,text,text,int4,text):*record connectby(text,text,text,text,text,int4):*record
        connectby(text,text,text,text,text,int4,text):*record""",
    Volatility.VOLATILE: """
        array_sample(anyarray,int4):anyarray array_shuffle(anyarray):anyarray random_normal(float8,float8):float8
        pg_partition_ancestors(regclass):*regclass pg_partition_tree(regclass):*record pg_sleep_for(interval):void
        pg_create_logical_replication_slot(name,name,bool,bool):record pg_replication_slot_advance(name,pg_lsn):record
        pg_control_checkpoint():record pg_control_system():record ts_stat(text):*record ts_stat(text,text):*record
        dsdb_leaseholder(regclass):record dsdb_leaseholder(regclass,each...):record
        pg_sleep_until(timestamptz):void set_limit(float4):float4 timeofday():text normal_rand(int4,float8,float8):*float8""",
}
"""A star marks a function that returns a set, and three dots a variadic one."""
_SINCE = dict.fromkeys(("dsdb_leaseholder", "pg_control_checkpoint", "pg_control_system", "pg_snapshot_xip", "txid_snapshot_xip"), 5)
"""Later functions get later oids, so that released ones keep theirs."""
_SINCE |= dict.fromkeys(EXTENSIONS["tablefunc"].functions.split(), 5)
_SINCE |= dict.fromkeys((*NEWER_FUNCTIONS, "ts_stat"), 6)
_SIGNATURE = re.compile(r"(\w+)\((.*?)(\.\.\.)?\):(\*?)(.+)")
_TAKES_NULL = re.compile(r".*(_build_|populate_|_to_record).*|\w+(?<!multi)range|string_to_table|pg_collation_for|dsdb_leaseholder")
_FIRST_OID = 8_000
_TYPE_OIDS = {each.name: each.oid for each in TYPE_ENTRIES} | {f"{each.name}[]": each.array for each in TYPE_ENTRIES}
_TYPE_OIDS |= {"any": _TYPE_OIDS["anyelement"], "subtype": _TYPE_OIDS["anyelement"], "each": _TYPE_OIDS["any"]}
"""By the code in a signature."""
_FIRST_OPERATOR_OID = 12_400
COMPARISONS = {"=": ("=", "<>"), "<>": ("<>", "="), "<": (">", ">="), "<=": (">=", ">"), ">": ("<", "<="), ">=": ("<=", "<")}
"""For each, the one that takes its operands the other way round, and its negation."""
_COMPARED_PSEUDO_TYPES = ("anyarray", "anyenum", "anymultirange", "anyrange", "record")
_SIGNS = {"neg": "-", "pos": "+"}


def _signatures() -> Iterator[tuple[Volatility, str]]:
    yield from ((volatility, each) for volatility, text in _SIGNATURES.items() for each in text.split())
    for family in RANGE_FAMILIES:
        single, multiple, bound = map(short_name, (family.single, family.multiple, family.subtype))
        yield from ((Volatility.IMMUTABLE, f"{single}({bound},{bound}{more}):{single}") for more in ("", ",text"))
        yield from ((Volatility.IMMUTABLE, f"{multiple}({given}):{multiple}") for given in ("", single, f"{single}[]..."))
    yield from ((Volatility.STABLE, f"{name}():*record") for name in CALLABLE_TABLES)
    yield from ((Volatility.VOLATILE, f"{name}():trigger") for name in BUILT_IN_FUNCTIONS)
    yield from ((Volatility.STABLE, f"{name}(internal,oid,internal,int4):float8") for name in ESTIMATORS["restrict"])
    yield from ((Volatility.STABLE, f"{name}(internal,oid,internal,int2,internal):float8") for name in ESTIMATORS["join"])


def unregistered_functions() -> Iterator[Overload]:
    """Yield them as overloads without implementations."""
    yield from (each.overload for each in OPERATOR_FUNCTIONS.values())
    for volatility, signature in _signatures():
        found = _SIGNATURE.fullmatch(signature)
        assert found is not None, signature
        name, arguments, dots, star, result = found.groups()
        yield Overload(
            name=name,
            arguments=tuple(arguments.split(",")) if arguments else (),
            result=result,
            variadic=bool(dots),
            kind=FunctionKind.SET if star else FunctionKind.SCALAR,
            strict=not _TAKES_NULL.fullmatch(name),
            volatility=volatility,
            since=_SINCE.get(name, 4),
        )


class FunctionEntry(msgspec.Struct, frozen=True):
    """An overload as pg_proc has it.  arguments, result: oids of types."""

    oid: int
    name: str
    arguments: tuple[int, ...]
    result: int
    overload: Overload


def _entry(oid: int, overload: Overload) -> FunctionEntry:
    *arguments, result = [_TYPE_OIDS.get(code) or _TYPE_OIDS["anyarray"] for code in (*overload.arguments, overload.result)]
    return FunctionEntry(oid, overload.name, tuple(arguments), result, overload)


def _forms_of(prefix: str, code: str, oids: tuple[int, ...]) -> Iterator[FunctionEntry]:
    """Yield the functions that read and write the text and binary forms of a type.  prefix: of their names."""
    more = further_arguments(prefix)
    signatures = {"in": ("cstring", *more, code), "out": (code, "cstring"), "recv": ("internal", *more, code), "send": (code, "bytea")}
    for oid, (verb, (*arguments, result)) in zip(oids, signatures.items()):
        if oid:
            yield _entry(oid, Overload(name=prefix + verb, arguments=tuple(arguments), result=result, volatility=Volatility.STABLE))


def _of_types() -> Iterator[FunctionEntry]:
    for each in [each for each in TYPE_ENTRIES if each.name != "refcursor"]:  # it has those of text
        name = each.name if each.category != "R" else "multirange" if "multirange" in each.name else "range"
        code = f"any{name}" if each.category == "R" else "each" if name == "any" else name
        yield from _forms_of(function_prefix(each), code, (each.reader, each.writer, each.receiver, each.sender))
    yield from _forms_of("array_", "anyarray", (ARRAY_READER, ARRAY_WRITER, ARRAY_RECEIVER, ARRAY_SENDER))
    yield from _forms_of("domain_", "each", (2_597, 0, 2_598, 0))
    yield from _forms_of("enum_", "anyenum", ENUM_FUNCTIONS)


def _entries() -> Iterator[FunctionEntry]:
    of_types = {entry.oid: entry for entry in _of_types()}
    taken = {entry.name for entry in of_types.values()}
    overloads = [each for each in OVERLOADS.values() if not each.name.isupper()]
    overloads += [each for each in unregistered_functions() if each.name not in BY_NAME]
    for oid, overload in enumerate(sorted(overloads, key=lambda each: (each.since, each.key)), start=_FIRST_OID):
        if overload.name not in taken:
            yield _entry(BUILT_IN_FUNCTIONS.get(overload.name, oid), overload)
    yield from of_types.values()


def _is_operator(entry: FunctionEntry) -> bool:
    return entry.name in ("neg", "pos") or not entry.name.isidentifier()


_ENTRIES = list(_entries())
OPERATOR_ENTRIES = tuple(filter(_is_operator, _ENTRIES))
"""Operators, except comparisons.  The signs of numbers are `neg` and `pos`."""
FUNCTION_ENTRIES = tuple([entry for entry in _ENTRIES if not _is_operator(entry)])
FUNCTION_NAMES = {entry.oid: entry.name for entry in FUNCTION_ENTRIES}
"""By oid."""
_OIDS = {name: oid for oid, name in reversed(FUNCTION_NAMES.items())}
PROKINDS = {FunctionKind.SCALAR: "f", FunctionKind.SET: "f", FunctionKind.AGGREGATE: "a", FunctionKind.WINDOW: "w"}


def function_oid(name: str) -> int | None:
    """Return the oid of a function, of its first overload if it has several."""
    return _OIDS.get(name)


class OperatorEntry(NamedTuple):
    """left, right, result: oids of types; `left` is 0 for a prefix operator."""

    symbol: str
    left: int
    right: int
    result: int


def _operators() -> Iterator[OperatorEntry]:
    # New types come last, so that comparisons keep their oids.
    for type_ in {each.entry.oid: each for _, each in sorted(DEFINITIONS.items())}.values():
        oid = type_.entry.oid
        if type_.has_equality and (type_.entry.category not in "PX" or type_.entry.name in _COMPARED_PSEUDO_TYPES):
            symbols = COMPARISONS if type_.has_order_operators else ("=", "<>")
            yield from (OperatorEntry(symbol, oid, oid, entry_of(BOOL).oid) for symbol in symbols)
    for entry in OPERATOR_ENTRIES:
        left = entry.arguments[0] if len(entry.arguments) == 2 else 0
        yield OperatorEntry(_SIGNS.get(entry.name, entry.name), left, entry.arguments[-1], entry.result)


OPERATORS = dict(enumerate(_operators(), start=_FIRST_OPERATOR_OID))
"""By oid."""


def operator_entry(operator: OperatorDescriptor) -> OperatorEntry:
    """Return a user's operator with the oids of its types."""
    left, right = [0, *map(type_oid, operator.operands)][-2:]
    return OperatorEntry(operator.name, left, right, 0 if operator.result is None else type_oid(operator.result))
