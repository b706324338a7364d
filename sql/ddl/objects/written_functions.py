"""The signatures, for pg_proc, of the built-in functions that are not in the registry.

The binder writes their calls with other functions, or reads a table for them.  The comparison with PostgreSQL finds a missing one.
"""

import re
from collections.abc import Iterator

from dsdb.sql.catalog.code.triggers import BUILT_IN_FUNCTIONS
from dsdb.sql.catalog.virtual.pg_catalog import CALLABLE_TABLES
from dsdb.sql.functions import FunctionKind, Overload, Volatility
from dsdb.sql.functions.operator_functions import ESTIMATORS, OPERATOR_FUNCTIONS
from dsdb.sql.types.builtin.ranges import RANGE_FAMILIES
from dsdb.sql.types.type_ids import short_name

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
        ts_token_type(text):*record version():text""",
    Volatility.VOLATILE: """
        pg_partition_ancestors(regclass):*regclass pg_partition_tree(regclass):*record pg_sleep_for(interval):void
        pg_create_logical_replication_slot(name,name,bool,bool):record pg_replication_slot_advance(name,pg_lsn):record
        pg_control_checkpoint():record pg_control_system():record
        pg_sleep_until(timestamptz):void set_limit(float4):float4 timeofday():text""",
}
"""A star marks a function that returns a set, and three dots a variadic one."""
_SINCE = dict.fromkeys(("pg_control_checkpoint", "pg_control_system", "pg_snapshot_xip", "txid_snapshot_xip"), 5)
"""Later functions get later oids, so that released ones keep theirs."""
_SIGNATURE = re.compile(r"(\w+)\((.*?)(\.\.\.)?\):(\*?)(.+)")
_TAKES_NULL = re.compile(r".*(_build_|populate_|_to_record).*|\w+(?<!multi)range|string_to_table|pg_collation_for")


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


def written_functions() -> Iterator[Overload]:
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
