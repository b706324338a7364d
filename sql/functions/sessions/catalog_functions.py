"""Functions that read the catalogue or the session, such as pg_get_indexdef(oid), and the casts between oids and names.

    pg_get_indexdef(i.indexrelid)  ─▶  evaluate(indexrelid, number of the session)  ─▶  the session's `CatalogReader`

Each call has the session's number as a further, last argument (`ir.scalars.session_number`), because DuckDB calls from its own threads.

Invariants:
- Only the connected node knows the session: on another node such a call is an error.

Not here: what the functions return (`dsdb.sql.pg_catalog.functions.by_name`).
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import lru_cache
from typing import Any, Protocol
from weakref import WeakValueDictionary

from dsdb.chance import CHANCE
from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.rows.duckdb_calls import Maker, duckdb_rule, strict_maker
from dsdb.sql.types.sql_type import Conversion, SqlType

with deferrable_imports():
    from dsdb.sql.types.named_objects import object_conversion


class CatalogReader(Protocol):
    """Answers for one statement, at its version of the catalogue."""

    async def fetch(self, functions: Collection[str]) -> None:
        """Ask the nodes for what some of the FETCHING_FUNCTIONS need, because functions cannot wait."""

    def call(self, name: str, arguments: Sequence[Any]) -> Any:
        """Return the result of one of these functions.  Raises SqlErrors."""


class Caller:
    """A session that can call these functions while it has a reader."""

    def __init__(self) -> None:
        self.reader: CatalogReader | None = None
        # Numbers of different nodes differ too.
        self.number = CHANCE.getrandbits(62)
        _callers[self.number] = self


_callers: WeakValueDictionary[int, Caller] = WeakValueDictionary()


def _function(name: str) -> Callable[..., Any]:
    def evaluate(*values: Any) -> Any:
        *arguments, number = values
        caller = _callers.get(number)
        if caller is None or caller.reader is None:
            raise FeatureNotSupportedError(f"{name} cannot be computed for each row of a table", hint="Call it for rows of pg_catalog.")
        return caller.reader.call(name, arguments)

    return evaluate


def _of_objects(name: str) -> Maker:
    """Return the maker of the function that applies OBJECT_NAME or OBJECT_ID within an array or a row."""
    function = _function(name)

    def make(types: Sequence[SqlType], result: SqlType) -> Callable[[Any, int], Any]:
        type_ = types[0] if name == "OBJECT_NAME" else result

        @lru_cache(1)
        def conversion(number: int) -> Conversion | None:
            return object_conversion(type_, lambda kind, value: function(kind, value, number))

        return lambda value, number: value if (convert := conversion(number)) is None else convert(value)

    return make


SIGNATURES = """
    ACCESS_RIGHTS(text[]) -> text[]
    CONFIGURATION_SETTING(text) -> text
    LISTENING_CHANNELS() -> text[]
    OBJECT_ID(text, text) -> oid
    OBJECT_NAME(text, oid) -> text
    acldefault(text, oid) -> text[]
    col_description(oid, int4) -> text
    current_query() -> text since=3
    current_setting(text) -> text
    current_setting(text, bool) -> text
    currval(regclass) -> int8 since=1
    currval(text) -> int8 since=1
    format_type(oid, int4) -> text
    getdatabaseencoding() -> name
    system_user() -> text since=4
    inet_client_addr() -> inet
    inet_client_port() -> int4 since=3
    inet_server_addr() -> inet
    inet_server_port() -> int4 since=3
    lastval() -> int8 since=1
    obj_description(oid) -> text
    obj_description(oid, text) -> text
    pg_backend_pid() -> int4
    pg_basetype(regtype) -> regtype since=6
    pg_blocking_pids(int4) -> int4[]
    pg_char_to_encoding(text) -> int4
    pg_clear_attribute_stats(text, text, text, bool) -> void since=6
    pg_clear_relation_stats(text, text) -> void since=6
    pg_client_encoding() -> name since=3
    pg_conf_load_time() -> timestamptz since=3
    pg_current_xact_id() -> int8 since=3
    pg_current_xact_id_if_assigned() -> int8 since=3
    pg_database_size(oid) -> int8
    pg_database_size(text) -> int8
    pg_encoding_to_char(int4) -> name
    pg_get_constraintdef(oid) -> text
    pg_get_constraintdef(oid, bool) -> text
    pg_get_expr(text, oid) -> text
    pg_get_expr(text, oid, bool) -> text
    pg_get_function_arg_default(oid, int4) -> text since=3
    pg_get_function_arguments(oid) -> text
    pg_get_function_identity_arguments(oid) -> text
    pg_get_function_result(oid) -> text
    pg_get_functiondef(oid) -> text
    pg_get_indexdef(oid) -> text
    pg_get_indexdef(oid, int4, bool) -> text
    pg_get_partkeydef(oid) -> text
    pg_get_ruledef(oid) -> text
    pg_get_ruledef(oid, bool) -> text
    pg_get_function_sqlbody(oid) -> text
    pg_get_serial_sequence(text, text) -> text
    pg_get_statisticsobjdef_columns(oid) -> text
    pg_get_triggerdef(oid) -> text
    pg_get_triggerdef(oid, bool) -> text
    pg_trigger_depth() -> int4 since=3
    pg_get_userbyid(oid) -> name
    pg_get_viewdef(oid) -> text
    pg_get_viewdef(oid, bool) -> text
    pg_get_viewdef(oid, int4) -> text since=3
    pg_get_viewdef(text) -> text
    pg_get_viewdef(text, bool) -> text since=3
    pg_indexes_size(regclass) -> int8
    pg_is_in_recovery() -> bool
    pg_is_other_temp_schema(oid) -> bool
    pg_is_wal_replay_paused() -> bool
    pg_my_temp_schema() -> oid
    pg_notification_queue_usage() -> float8 since=3
    pg_postmaster_start_time() -> timestamptz since=3
    pg_relation_is_publishable(regclass) -> bool
    pg_relation_size(regclass) -> int8
    pg_relation_size(regclass, text) -> int8
    pg_table_size(regclass) -> int8
    pg_tablespace_location(oid) -> text
    pg_tablespace_size(oid) -> int8
    pg_total_relation_size(regclass) -> int8
    shobj_description(oid, text) -> text
    system_timestamp() -> int8
    to_regclass(text) -> regclass
    to_regcollation(text) -> regcollation
    to_regnamespace(text) -> regnamespace
    to_regoper(text) -> regoper
    to_regoperator(text) -> regoperator
    to_regproc(text) -> regproc
    to_regprocedure(text) -> regprocedure
    to_regrole(text) -> regrole
    to_regtype(text) -> regtype
    to_regtypemod(text) -> int4 since=6
    txid_current() -> int8 since=3
    txid_current_if_assigned() -> int8 since=3
"""
VISIBLE = (
    *("table", "type", "function", "operator", "collation", "conversion", "opclass", "opfamily", "statistics_obj"),
    *("ts_config", "ts_dict", "ts_parser", "ts_template"),
)
"""The kinds of objects that pg_…_is_visible() is for."""
PRIVILEGES = (
    *("any_column", "database", "foreign_data_wrapper", "function", "language", "schema", "sequence", "server", "table", "tablespace"),
    *("type", "column"),
)
"""The kinds of objects that has_…_privilege() is for."""


def _signatures() -> Iterator[str]:
    yield from map(str.strip, SIGNATURES.strip().splitlines())
    yield from (f"pg_{kind}_is_visible(oid) -> bool" for kind in VISIBLE)
    for kind in PRIVILEGES:
        parts = ("text, ", "int4, ") if kind == "column" else ("",)
        users = ("", "text, ", "oid, ")
        yield from (
            f"has_{kind}_privilege({user}{found}, {part}text) -> bool" for found in ("text", "oid") for user in users for part in parts
        )
    yield from (f"pg_has_role({user}{role}, text) -> bool" for user in ("", "text, ", "oid, ") for role in ("text", "oid"))


def define_reading(signature: str) -> None:
    """Register a function that the session's reader answers."""
    name = signature.partition("(")[0]
    is_strict = name not in ("format_type", "pg_clear_attribute_stats", "pg_clear_relation_stats")
    define(signature, duckdb="{udf}", evaluate=_function(name), strict=is_strict, volatility=Volatility.STABLE, reads_catalog=True, since=2)


for _signature in _signatures():
    define_reading(_signature)
for _name in ("OBJECT_NAME", "OBJECT_ID"):
    _make = _of_objects(_name)
    _rule = duckdb_rule(f"{_name}S", strict_maker(_make))
    define(
        f"{_name}S(each) -> any", duckdb=_rule, evaluate=_make, any_shape=None, typed=True, volatility=Volatility.STABLE, reads_catalog=True
    )


PARTITION_OID = "PARTITION_OID(each...)"
"""The tableoid of a row, by the id of a partitioned table and the operands of its partition keys."""


def _define_variadic(key: str, result: str) -> None:
    """Register a function of the reader that takes any number of values of any types, and also NULL."""

    def make(_types: Sequence[SqlType], _result: SqlType) -> Callable[..., Any]:
        return _function(key.partition("(")[0])

    rule, volatility = duckdb_rule(key, make), Volatility.STABLE
    define(f"{key} -> {result}", duckdb=rule, evaluate=make, typed=True, strict=False, volatility=volatility, reads_catalog=True)


_define_variadic(PARTITION_OID, "oid since=4")
_define_variadic("pg_restore_attribute_stats(each...)", "bool since=6")
_define_variadic("pg_restore_relation_stats(each...)", "bool since=6")
