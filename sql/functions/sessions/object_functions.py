"""The signatures of the functions that describe objects and the server, or return one value of a pg_stat view.

Those in capitals give the fields or rows of a function that the binder writes with them (`bind.scalars.catalog_functions`).

Not here: how a call reaches its session (`catalog_functions`), and the results (`dsdb.sql.pg_catalog.functions`).
"""

from collections.abc import Iterator
from typing import NamedTuple

from dsdb.sql.functions.registry import define
from dsdb.sql.functions.sessions.catalog_functions import define_reading

_SIGNATURES = """
    ADDRESS_OF(text, text[], text[]) -> text[]
    INDEX_POSITION(oid, int4) -> int4
    INTERVAL_FIELDS(oid, int4) -> text
    OBJECT_ADDRESS(oid, oid, int4) -> text[]
    OBJECT_IDENTITY(oid, oid, int4) -> text[]
    PARTITION_ANCESTORS(oid) -> oid[]
    PARTITION_TREE(oid, int4) -> oid[]
    PUBLICATION_TABLES(text) -> text
    SEQUENCE_PARAMETERS(oid) -> text[]
    TABLESPACE_DATABASES(oid) -> oid[]
    TYPE_SIZE(oid, int4, text) -> int4
    gin_clean_pending_list(regclass) -> int8
    has_parameter_privilege(oid, text, text) -> bool
    has_parameter_privilege(text, text) -> bool
    has_parameter_privilege(text, text, text) -> bool
    makeaclitem(oid, oid, text, bool) -> text
    nameconcatoid(name, oid) -> name
    oidvectortypes(oid[]) -> text
    pg_collation_actual_version(oid) -> text
    pg_column_is_updatable(regclass, int4, bool) -> bool
    pg_current_logfile() -> text
    pg_current_logfile(text) -> text
    pg_database_collation_actual_version(oid) -> text
    pg_describe_object(oid, oid, int4) -> text
    pg_encoding_max_length(int4) -> int4
    pg_filenode_relation(oid, oid) -> regclass
    pg_get_partition_constraintdef(oid) -> text
    pg_get_replica_identity_index(regclass) -> regclass
    pg_get_statisticsobjdef(oid) -> text
    pg_get_statisticsobjdef_expressions(oid) -> text[]
    pg_index_column_has_property(regclass, int4, text) -> bool
    pg_index_has_property(regclass, text) -> bool
    pg_indexam_has_property(oid, text) -> bool
    pg_jit_available() -> bool
    pg_last_wal_receive_lsn() -> pg_lsn
    pg_last_wal_replay_lsn() -> pg_lsn
    pg_last_xact_replay_timestamp() -> timestamptz
    pg_partition_root(regclass) -> regclass
    pg_relation_filenode(regclass) -> oid
    pg_relation_is_updatable(regclass, bool) -> int4
    pg_safe_snapshot_blocking_pids(int4) -> int4[]
    pg_tablespace_size(text) -> int8
    row_security_active(oid) -> bool
    row_security_active(text) -> bool
"""

for _signature in _SIGNATURES.strip().splitlines():
    define_reading(f"{_signature.strip()} since=4")
define_reading("PUBLICATION_TABLES(text[]) -> text since=6")
# dsdb compresses blocks, and no single value.
define(
    "pg_column_compression(each) -> text since=4",
    duckdb="(CASE WHEN {0} IS NULL THEN NULL::VARCHAR END)",
    evaluate=lambda _: None,
    strict=False,
)


# ---- Counters, such as pg_stat_get_live_tuples(oid) ----


class ViewColumn(NamedTuple):
    """A column of a view.  key: the column that has the function's argument."""

    view: str
    key: str
    column: str


_OF_WRITES = "tuples_inserted:n_tup_ins tuples_updated:n_tup_upd tuples_deleted:n_tup_del tuples_hot_updated:n_tup_hot_upd"
_OF_READS = "numscans:seq_scan tuples_returned:seq_tup_read"
_COLUMNS = {
    ("pg_stat_get_", "pg_stat_all_tables", "relid"): f"""
        {_OF_READS} {_OF_WRITES} live_tuples:n_live_tup dead_tuples:n_dead_tup mod_since_analyze:n_mod_since_analyze
        ins_since_vacuum:n_ins_since_vacuum last_vacuum_time:last_vacuum last_autovacuum_time:last_autovacuum
        last_analyze_time:last_analyze last_autoanalyze_time:last_autoanalyze vacuum_count autovacuum_count analyze_count
        autoanalyze_count""",
    ("pg_stat_get_", "pg_stat_all_indexes", "indexrelid"): "numscans:idx_scan tuples_returned:idx_tup_read tuples_fetched:idx_tup_fetch",
    ("pg_stat_get_xact_", "pg_stat_xact_all_tables", "relid"): f"{_OF_READS} {_OF_WRITES}",
    ("pg_stat_get_db_", "pg_stat_database", "datid"): """
        numbackends xact_commit xact_rollback blocks_hit:blks_hit tuples_returned:tup_returned tuples_fetched:tup_fetched
        tuples_inserted:tup_inserted tuples_updated:tup_updated tuples_deleted:tup_deleted conflict_all:conflicts temp_files temp_bytes
        deadlocks checksum_failures checksum_last_failure blk_read_time blk_write_time session_time active_time idle_in_transaction_time
        sessions sessions_abandoned sessions_fatal sessions_killed stat_reset_time:stats_reset""",
}
"""By the beginning of their names, view and key: the rest of each name, with its column if that has another name."""


def _functions() -> Iterator[tuple[str, ViewColumn]]:
    for (prefix, view, key), words in _COLUMNS.items():
        for name, _, column in [word.partition(":") for word in words.split()]:
            yield prefix + name, ViewColumn(view, key, column or name)


def _result(column: str) -> str:
    if "last_" in column or column == "stats_reset":
        return "timestamptz"
    return "float8" if column.endswith("_time") else "int4" if column == "numbackends" else "int8"


COUNTER_FUNCTIONS: dict[str, list[ViewColumn]] = {}
"""By name: the columns in which a function looks for its object."""
for _name, _column in _functions():
    COUNTER_FUNCTIONS.setdefault(_name, []).append(_column)
for _name, _columns in COUNTER_FUNCTIONS.items():
    define_reading(f"{_name}(oid) -> {_result(_columns[0].column)} since={2 if _name == 'pg_stat_get_numscans' else 4}")

_OF_SIZES = [f"pg_{kind}_size" for kind in ("database", "indexes", "relation", "table", "tablespace", "total_relation")]
FETCHING_FUNCTIONS = frozenset({*COUNTER_FUNCTIONS, *_OF_SIZES, "pg_blocking_pids", "system_timestamp"})
"""The functions whose results need other nodes (`CatalogReader.fetch`)."""
