"""The signatures of the functions that describe objects and the server, such as pg_describe_object().

Those in capitals give the fields or rows of a function that the binder writes with them (`bind.scalars.catalog_functions`).

Not here: how a call reaches its session (`catalog_functions`), and the results (`pg_catalog.postgres`).
"""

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
# dsdb compresses blocks, and no single value.
define(
    "pg_column_compression(each) -> text since=4",
    engine="(CASE WHEN {0} IS NULL THEN NULL::VARCHAR END)",
    evaluate=lambda _: None,
    strict=False,
)
