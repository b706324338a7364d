"""Functions that have effects, such as nextval() and those of large objects.  The row executor awaits them; DuckDB never sees them.

A sequence is given by its oid or by its name.

Not here: what they do (`dsdb.sql.statements.effects`, `dsdb.sql.large_objects`), and calls that read the session (`catalog_functions`).
"""

from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.types.sql_type import INT, TEXT

NEXT_VALUE = "nextval"
SEQUENCE_CALLS = frozenset({NEXT_VALUE, "setval", "currval", "lastval", "pg_sequence_last_value"})
COLUMN_NUMBER = "COLUMN_NUMBER"
"""The default of a serial or identity column, by the id of its sequence.  The binder has checked the privileges."""
AWAITED_READS = {"currval": "CURRENT_VALUE", "lastval": "LATEST_VALUE"}
"""The forms of these functions that keep their place among the calls with effects."""
SLEEP = "pg_sleep"
EXPORT_SNAPSHOT = "pg_export_snapshot"
OF_SNAPSHOTS = frozenset({EXPORT_SNAPSHOT, "pg_current_snapshot", "txid_current_snapshot"})
"""Functions that need the timestamp of their statement's reads."""
CURSOR_KEY = "CURSOR_KEY(text,int8,text,int8)"
"""A column of the key of a cursor's current row, by the cursor's name, the table's id and name, and its place in the key."""
LEASEHOLDER_FIELDS = {"node_id": INT, "host": TEXT, "port": INT, "locality": TEXT}
"""The row of dsdb_leaseholder()."""
_SIGNATURES = """
    nextval(regclass) -> int8
    nextval(text) -> int8
    setval(regclass, int8) -> int8
    setval(regclass, int8, bool) -> int8
    setval(text, int8) -> int8
    setval(text, int8, bool) -> int8
    COLUMN_NUMBER(int8) -> int8 since=6
    CURRENT_VALUE(regclass) -> int8 since=6
    CURRENT_VALUE(text) -> int8 since=6
    LATEST_VALUE() -> int8 since=6
    set_config(text, text, bool) -> text since=3
    pg_sleep(float8) -> void
    pg_sequence_last_value(regclass) -> int8 since=4
    SEQUENCE_DATA(regclass) -> text since=6
    pg_notify(text, text) -> void
    setseed(float8) -> void
    SEEDED_RANDOM() -> float8
    pg_cancel_backend(int8) -> bool since=2
    pg_terminate_backend(int8) -> bool since=2
    pg_terminate_backend(int8, int8) -> bool since=4
    pg_advisory_unlock_all() -> void
    pg_export_snapshot() -> text since=3
    CREATE_SLOT(text, text) -> text since=4
    CREATE_SLOT(text, text, bool) -> text since=4
    CREATE_SLOT(text, text, bool, bool) -> text since=4
    CREATE_SLOT(text, text, bool, bool, bool) -> text since=6
    ADVANCE_SLOT(text, pg_lsn) -> text
    pg_drop_replication_slot(text) -> void since=4
    pg_current_wal_lsn() -> pg_lsn
    pg_current_wal_flush_lsn() -> pg_lsn
    pg_current_wal_insert_lsn() -> pg_lsn
    CONTROL_CHECKPOINT() -> text since=5
    CONTROL_SYSTEM() -> text since=5
    pg_stat_statements_reset() -> void
    pg_stat_reset() -> void since=4
    pg_stat_reset_single_table_counters(oid) -> void since=4
    pg_stat_clear_snapshot() -> void since=4
    pg_stat_force_next_flush() -> void since=4
"""
_ADVISORY_LOCKS = [
    f"{name}{shared}({keys}) -> {'bool' if 'try' in name or 'unlock' in name else 'void'} since=3"
    for name in ("pg_advisory_lock", "pg_advisory_xact_lock", "pg_try_advisory_lock", "pg_try_advisory_xact_lock", "pg_advisory_unlock")
    for shared in ("", "_shared")
    for keys in ("int8", "int4, int4")
]

for _signature in (*map(str.strip, _SIGNATURES.strip().splitlines()), *_ADVISORY_LOCKS):
    define(_signature, has_effect=True, volatility=Volatility.VOLATILE, strict=not _signature.startswith(("set_config", "pg_notify")))
for _prefix in ("pg", "txid"):
    define(f"{_prefix}_current_snapshot() -> {_prefix}_snapshot", has_effect=True, volatility=Volatility.STABLE)
for _values in ("", ", text..."):
    define(f"LEASEHOLDER(regclass{_values}) -> text since=5", has_effect=True, volatility=Volatility.VOLATILE, strict=False)
define("CURSOR_KEY(text, int8, text, int8) -> each", has_effect=True, volatility=Volatility.STABLE, strict=False)


# ---- Large objects ----

COMMENT = "LARGE_OBJECT_COMMENT"
"""What obj_description() calls for a large object."""
_OF_LARGE_OBJECTS = """
    lo_creat(int4) -> oid
    lo_create(oid) -> oid
    lo_from_bytea(oid, bytea) -> oid
    lo_unlink(oid) -> int4
    lo_get(oid) -> bytea
    lo_get(oid, int8, int4) -> bytea
    lo_put(oid, int8, bytea) -> void
    lo_open(oid, int4) -> int4
    lo_close(int4) -> int4
    loread(int4, int4) -> bytea
    lowrite(int4, bytea) -> int4
    lo_lseek(int4, int4, int4) -> int4
    lo_lseek64(int4, int8, int4) -> int8
    lo_tell(int4) -> int4
    lo_tell64(int4) -> int8
    lo_truncate(int4, int4) -> int4
    lo_truncate64(int4, int8) -> int4
""".strip().splitlines()
LARGE_OBJECT_FUNCTIONS = frozenset({COMMENT, *[signature.strip().partition("(")[0] for signature in _OF_LARGE_OBJECTS]})
"""Their names."""

for _signature in _OF_LARGE_OBJECTS:
    define(f"{_signature.strip()} since=4", has_effect=True, volatility=Volatility.VOLATILE)
define(f"{COMMENT}(oid) -> text", has_effect=True, volatility=Volatility.STABLE)
