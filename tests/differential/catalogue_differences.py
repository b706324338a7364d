"""Where dsdb's catalogue differs from PostgreSQL's on purpose, each with its reason.  Everything else must be equal."""

from dsdb.sql.ddl.routines.built_in import unregistered_functions
from dsdb.sql.functions import FunctionKind
from tests.differential.postgres import IS_NEWER

_OF_ROWS = "|".join([each.name for each in unregistered_functions() if each.kind is FunctionKind.SET or each.result == "record"])
_STORAGE = "describes PostgreSQL's files, pages or transaction ids"
_C_FUNCTIONS = "names functions or operators inside PostgreSQL's server"
_NOT_COUNTED = "NULL: dsdb does not keep this count or time"
_OTHER_WORK = "counts the work of another server, or pages, which dsdb lacks"
_ROW_TYPES = r"\w+\._?(every_type|customers|orders|notes|owed|large|counted)\b"

TABLES = {
    "pg_locks": "PostgreSQL also locks tables and transaction ids; tests/cluster compares row locks",
    "pg_trigger": "PostgreSQL checks foreign keys by internal triggers",
    "pg_backend_memory_contexts": "empty: they are structures of PostgreSQL's server",
    "pg_config": "describes the build",
    "pg_statistic": "dsdb collects statistics at other moments",
    "pg_stat_ssl": "of other processes",
    "pg_available_extension_versions": "lists dsdb's extensions",
    "pg_stat_gssapi": "of other processes",
    "pg_stat_bgwriter": _OTHER_WORK,
    "pg_stat_wal": _OTHER_WORK,
    "pg_stat_checkpointer": _OTHER_WORK,
    **dict.fromkeys(("pg_aios", "pg_shmem_allocations_numa", "pg_stat_io"), "empty: dsdb has no shared buffers"),
    "pg_stat_slru": "empty: dsdb has no such caches",
}
"""Tables that are not compared."""

EXTRA_COLUMNS = ("domain_default",) if IS_NEWER else ("inherit_option", "set_option")
"""Both versions have element_types of 15, and the options of pg_auth_members of 16."""

COLUMNS = {
    r"pg_class\.(relfilenode|relpages|relallvisible|reltoastrelid|relfrozenxid|relminmxid)": _STORAGE,
    r"pg_database\.(datfrozenxid|datminmxid)": _STORAGE,
    r"pg_class\.reltuples|pg_stat_\w+_tables\.n_live_tup": "an estimate, which dsdb collects at other moments",
    r"pg_aggregate\.\w+|pg_am\.amhandler|pg_language\.lan(validator|plcallfoid|inline)|pg_cast\.(castfunc|castmethod)": _C_FUNCTIONS,
    r"pg_type\.(typsubscript|typanalyze|typmodin|typmodout)|pg_opclass\.opckeytype": _C_FUNCTIONS,
    r"pg_range\.rng(canonical|subdiff)|pg_ts_parser\.prs(start|token|end|headline|lextype)": _C_FUNCTIONS,
    r"pg_ts_template\.tmpl(init|lexize)": _C_FUNCTIONS,
    r"pg_collation\.collversion": "the version of dsdb's ICU library",
    r"pg_operator\.opr(code|com|negate|rest|join|canmerge|canhash)|pg_constraint\.con(pf|pp|ff)eqop": _C_FUNCTIONS,
    r"pg_proc\.pro(src|lang|sqlbody|cost|support|leakproof|parallel)": _C_FUNCTIONS,
    r"pg_proc\.pro(argnames|nargdefaults|argdefaults)": "functions have overloads, not named or optional arguments",
    r"pg_proc\.pro(volatile|isstrict|rettype)": "true of dsdb's function, which gets the time zone as an argument, or has another type",
    r"pg_cast\.castcontext": "true of dsdb, which casts among types of text, and among types of oids, more readily",
    r"pg_attrdef\.adbin|pg_index\.ind(pred|exprs)": "SQL, where PostgreSQL has its internal form",
    r"pg_settings\.\w+": "describes dsdb's settings",
    r"pg_rewrite\.ev_(action|qual)": "PostgreSQL's internal form of a query",
    r"pg_stat(io|_xact)?_(all|user)_(tables|indexes|sequences)\.(?!.*(name|relid)$)\w+": _OTHER_WORK,
    r"pg_stat_(database|archiver|recovery_prefetch)\.(?!dat|numbackends)\w+": _OTHER_WORK,
    r"pg_prepared_statements\.result_types": "NULL: dsdb does not keep them",
    r"pg_cursors\.creation_time": _NOT_COUNTED,
    r"pg_prepared_statements\.(prepare_time|generic_plans|custom_plans)": _NOT_COUNTED,
    r"pg_stat_activity\.backend_xmin": _NOT_COUNTED,
    r"pg_stat_activity\.(pid|client_port|\w+_start|state_change)": "of another process and moment",
    r"pg_(cursors|prepared_statements)\.statement": "the query, without DECLARE or PREPARE",
    r"pg_authid\.rolpassword|pg_shadow\.passwd": "each verifier has its own salt",
}
"""Patterns of `table.column`."""

ROWS = {
    ("pg_available_extensions", r"^(fuzzystrmatch|pgcrypto)$" if IS_NEWER else "^$"): "dsdb lacks the functions of later versions",
    ("pg_proc", r"^pg_restore_\w+_stats"): "dsdb lists the types of all variadic arguments",
    ("pg_proc", r"^pg_stat_reset"): "the function itself checks that its caller is a superuser",
    ("pg_proc", rf"^({_OF_ROWS})\."): "built-in functions list neither their OUT parameters nor an estimate of their rows",
    ("*", "pg_toast"): _STORAGE,
    ("pg_attribute", r" -\d$"): "system columns such as ctid are computed, and not listed",
    ("pg_attribute", r"^(pg_catalog|information_schema)\."): "columns of the catalogue have the nearest type that dsdb has",
    ("pg_class", r"^(pg_catalog|information_schema)\."): "the catalogue's tables are views",
    ("pg_collation", r"^(C\.utf8|ucs_basic)$"): "they order as C does, and dsdb has only one encoding",
    ("pg_proc", r"^pg_current_logfile"): "everybody may call it: it shows no file",
    ("pg_type", r"^(pg_catalog\.pg_|information_schema\.)"): "the catalogue's own types have no arrays and no defaults",
    ("pg_type", r"\.macaddr8$"): "typbyval says how PostgreSQL's server passes a value",
    ("pg_depend", r"^pg_catalog\.pg_trigger"): "PostgreSQL checks foreign keys by internal triggers",
    ("pg_depend", rf"^pg_catalog\.pg_type {_ROW_TYPES}"): "the row type of a table is a part of it",
    ("*", r"pg_catalog\.pg_default_acl \w"): "default privileges are a part of their database",
    ("*", r"owed (2$|total)"): "a sum of NUMERIC(p, s) has the type NUMERIC(38, s)",
    ("pg_depend", r"pg_attrdef .* public\.mood "): "a default does not name the type of a label",
    ("element_types", r" of_mood "): "only the arrays of columns are listed",
    ("check_constraints", r"_not_null"): "NOT NULL is a property of columns",
    ("table_constraints", r"_not_null"): "NOT NULL is a property of columns",
}
"""Tables, and patterns of the keys of their rows."""

COLUMN_TYPES = {
    **dict.fromkeys(("anyarray", "pg_dependencies", "pg_lsn", "pg_mcv_list", "pg_ndistinct", "pg_node_tree"), "text"),
    **dict.fromkeys(("_aclitem", "_pg_statistic"), "_text"),
    "xid": "int8",
    # Released versions have these types in the catalogue, and the types of results do not change.
    **dict.fromkeys(("character_data", "inet", "sql_identifier", "time_stamp", "yes_or_no"), "text"),
    **dict.fromkeys(("_char", "_name"), "_text"),
    "cardinal_number": "int4",
}
"""The type that a column has in dsdb, by its type in PostgreSQL."""
