"""The functions that return one value of a pg_stat view, such as pg_stat_get_live_tuples(oid).

Not here: how they read their views (`dsdb.sql.pg_catalog.functions.reader`).
"""

from collections.abc import Iterator
from typing import NamedTuple

from dsdb.sql.functions.sessions.catalog_functions import define_reading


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
