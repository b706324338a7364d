"""The shell's lists of tables, indexes, functions and so on, as psql's backslash commands name them.

A pattern has `*` and `?`, and perhaps a schema: `\\dt sales.order*`.
"""

from collections.abc import Callable
from fnmatch import fnmatchcase
from functools import partial

from dsdb.sql.text.names import quoted_text

_HIDDEN = "('system', 'information_schema', 'pg_catalog')"
_TABLES = "SELECT table_schema AS schema_name, table_name FROM information_schema.tables WHERE table_type = 'BASE TABLE'"
_SIZES = f"""
SELECT t.table_schema AS schema_name, t.table_name, s.estimated_rows, s.estimated_bytes
FROM information_schema.tables t LEFT JOIN (
    SELECT table_name, max(row_count) AS estimated_rows, CAST(max(row_count) * sum(average_bytes) AS bigint) AS estimated_bytes
    FROM system.table_statistics WHERE database_name = current_database() GROUP BY table_name
) s ON s.table_name IN (t.table_name, t.table_schema || '.' || t.table_name)
WHERE t.table_type = 'BASE TABLE' AND t.table_schema NOT IN {_HIDDEN}"""
_VIEWS = f"""
SELECT table_schema AS schema_name, table_name AS view_name, view_definition AS definition
FROM information_schema.views WHERE table_schema NOT IN {_HIDDEN}"""
_TYPES = """
SELECT n.nspname AS schema_name, t.typname AS type_name, e.labels
FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace
LEFT JOIN (SELECT enumtypid, string_agg(enumlabel, ', ' ORDER BY enumsortorder) AS labels FROM pg_catalog.pg_enum GROUP BY enumtypid) e
    ON e.enumtypid = t.oid
WHERE t.typcategory <> 'A' AND (t.typrelid = 0 OR t.typrelid IN (SELECT oid FROM pg_catalog.pg_class WHERE relkind = 'c'))"""
_DOMAINS = """
SELECT n.nspname AS schema_name, t.typname AS domain_name, format_type(t.typbasetype, t.typtypmod) AS data_type,
    NOT t.typnotnull AS is_nullable, t.typdefault AS domain_default, c.checks
FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace
LEFT JOIN (SELECT contypid, string_agg(pg_get_constraintdef(oid, true), ' ' ORDER BY conname) AS checks
    FROM pg_catalog.pg_constraint WHERE contypid <> 0 GROUP BY contypid) c ON c.contypid = t.oid
WHERE t.typtype = 'd'"""
_ROUTINES = """
SELECT n.nspname AS schema_name, p.proname AS routine_name, pg_get_function_arguments(p.oid) AS arguments,
    pg_get_function_result(p.oid) AS result, CASE p.prokind WHEN 'p' THEN 'procedure' ELSE 'function' END AS kind{}
FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace JOIN pg_catalog.pg_language l ON l.oid = p.prolang
WHERE l.lanname <> 'internal'"""
_ROUTINE_DETAILS = """,
    l.lanname AS language, CASE p.provolatile WHEN 'i' THEN 'immutable' WHEN 's' THEN 'stable' ELSE 'volatile' END AS volatility,
    pg_get_userbyid(p.proowner) AS owner, p.prosecdef AS is_security_definer, array_to_string(p.proacl, ', ') AS rights,
    obj_description(p.oid, 'pg_proc') AS comment"""
_ROLES = """
SELECT r.rolname AS role_name, concat_ws(', ',
    CASE WHEN r.rolsuper THEN 'superuser' END, CASE WHEN r.rolcreaterole THEN 'creates roles' END,
    CASE WHEN r.rolcreatedb THEN 'creates databases' END, CASE WHEN NOT r.rolcanlogin THEN 'cannot log in' END,
    CASE WHEN r.rolconnlimit >= 0 THEN r.rolconnlimit::text || ' connections' END,
    'password until ' || r.rolvaliduntil::text) AS attributes,
    g.groups AS member_of, s.sessions
FROM pg_catalog.pg_roles r
LEFT JOIN (SELECT m.member, string_agg(b.rolname, ', ' ORDER BY b.rolname) AS groups
    FROM pg_catalog.pg_auth_members m JOIN pg_catalog.pg_roles b ON b.oid = m.roleid GROUP BY m.member) g ON g.member = r.oid
LEFT JOIN (SELECT user_name, count(*) AS sessions FROM system.sessions GROUP BY user_name) s ON s.user_name = r.rolname
WHERE r.rolname !~ '^pg_'
ORDER BY r.rolname"""

_RIGHTS = f"""
SELECT n.nspname AS schema_name, c.relname AS name, array_to_string(c.relacl, ', ') AS rights, a.columns AS column_rights
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN (SELECT attrelid, string_agg(attname || ': ' || array_to_string(attacl, ', '), '; ' ORDER BY attnum) AS columns
    FROM pg_catalog.pg_attribute WHERE attacl IS NOT NULL GROUP BY attrelid) a ON a.attrelid = c.oid
WHERE c.relkind IN ('r', 'v', 'm', 'S') AND n.nspname NOT IN {_HIDDEN}"""
_DEFAULT_RIGHTS = """
SELECT d.defaclrole::regrole::text AS owner, n.nspname AS schema_name,
    CASE d.defaclobjtype WHEN 'r' THEN 'table' WHEN 'S' THEN 'sequence' WHEN 'f' THEN 'routine'
        WHEN 'T' THEN 'type' ELSE 'schema' END AS kind,
    array_to_string(d.defaclacl, ', ') AS rights
FROM pg_catalog.pg_default_acl d LEFT JOIN pg_catalog.pg_namespace n ON n.oid = d.defaclnamespace ORDER BY 1, 2, 3"""

_RELATIONS = """
SELECT n.nspname AS schema_name, c.relname AS name, pg_get_userbyid(c.relowner) AS owner, {}
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind = '{}'"""
_OF_SCHEMAS = "SELECT n.nspname AS schema_name, {0}name AS name{2} FROM pg_catalog.{1} o, pg_namespace n WHERE n.oid = {0}namespace"
_OBJECTS = {
    "da": _OF_SCHEMAS.format("pro", "pg_proc", ", pg_get_function_arguments(o.oid) AS arguments") + " AND prokind = 'a'",
    "dm": _RELATIONS.format("c.relispopulated AS is_populated", "m"),
    "do": _OF_SCHEMAS.format("opr", "pg_operator", ", oprleft::regtype::text AS left_type, oprright::regtype::text AS right_type"),
    "dO": _OF_SCHEMAS.format(
        "coll", "pg_collation", ", coalesce(collcollate, to_json(o) ->> 'colllocale', to_json(o) ->> 'colliculocale') AS locale"
    ),
    "dP": _RELATIONS.format("pg_get_partkeydef(c.oid) AS partition_key", "p"),
    "dX": _OF_SCHEMAS.format("stx", "pg_statistic_ext", ", pg_get_statisticsobjdef(o.oid) AS definition"),
}
"""By command: a query with the columns schema_name and name."""
_WITHOUT_SCHEMAS = {
    "dconfig": "SELECT name, current_setting(name) AS value FROM pg_catalog.pg_settings",
    "dF": "SELECT cfgname AS name, cfgnamespace::regnamespace::text AS schema_name FROM pg_catalog.pg_ts_config",
    "dL": "SELECT lanname AS name, lanpltrusted AS is_trusted FROM pg_catalog.pg_language WHERE lanispl",
    "dRp": "SELECT pubname AS name, pg_get_userbyid(pubowner) AS owner, puballtables AS has_all_tables FROM pg_catalog.pg_publication",
    "dRs": "SELECT subname AS name, subenabled AS is_enabled, subpublications AS publications FROM pg_catalog.pg_subscription",
    "drds": """SELECT coalesce(r.rolname, '') AS name, d.datname AS database_name, setconfig AS settings FROM pg_catalog.pg_db_role_setting
        LEFT JOIN pg_catalog.pg_roles r ON r.oid = setrole LEFT JOIN pg_catalog.pg_database d ON d.oid = setdatabase""",
    "dx": "SELECT extname AS name, extversion AS version, extnamespace::regnamespace::text AS schema_name FROM pg_catalog.pg_extension",
}
"""By command: a query with the column name, which the whole pattern must match."""


def _like(pattern: str) -> str:
    """Return the pattern of psql as one of LIKE, in quotes."""
    escaped = pattern.strip('"').replace("\\", "\\\\").replace("%", "\\%").replace("_", "\\_").replace("'", "''")
    return f"'{escaped.replace('*', '%').replace('?', '_')}'"


def _named(sql: str, pattern: str, *, schema: str = "table_schema", name: str = "table_name") -> str:
    """Add the conditions of a pattern to a query, and the order."""
    wanted_schema, dot, wanted = pattern.rpartition(".")
    if pattern:
        sql += f" AND {name} LIKE {_like(wanted)}"
    sql += f" AND {schema} LIKE {_like(wanted_schema)}" if dot else f" AND {schema} NOT IN {_HIDDEN}"
    return f"{sql} ORDER BY 1, 2"


def _matching(sql: str, pattern: str) -> str:
    return f"SELECT * FROM ({sql}) listed WHERE name ILIKE {_like(pattern or '*')} ORDER BY 1, 2"


LISTINGS: dict[str, Callable[[str], str]] = {
    "dt": lambda pattern: _named(_TABLES, pattern) if pattern else "SHOW TABLES",
    "dt+": lambda pattern: _named(_SIZES, pattern, schema="t.table_schema", name="t.table_name"),
    "di": lambda table: f"SHOW INDEXES FROM {table}" if table else "SHOW INDEXES",
    "dv": lambda pattern: _named(_VIEWS, pattern),
    **dict.fromkeys(("dT", "dT+"), lambda pattern: _named(_TYPES, pattern, schema="n.nspname", name="t.typname")),
    **dict.fromkeys(("dD", "dD+"), lambda pattern: _named(_DOMAINS, pattern, schema="n.nspname", name="t.typname")),
    "df+": lambda pattern: routines_query(pattern, _ROUTINE_DETAILS),
    "ds": lambda _: "SHOW SEQUENCES",
    "dn": lambda _: "SHOW SCHEMAS",
    "dp": lambda pattern: _named(_RIGHTS, pattern, schema="n.nspname", name="c.relname"),
    "z": lambda pattern: _named(_RIGHTS, pattern, schema="n.nspname", name="c.relname"),
    "ddp": lambda _: _DEFAULT_RIGHTS,
    "du": lambda _: _ROLES,
    "l": lambda _: "SHOW DATABASES",
    **{
        key: partial(_named, f"SELECT * FROM ({sql}) listed WHERE true", schema="schema_name", name="name") for key, sql in _OBJECTS.items()
    },
    **{key: partial(_matching, sql) for key, sql in _WITHOUT_SCHEMAS.items()},
}
"""By command: returns the statement for the argument."""


def routines_query(pattern: str, details: str = "") -> str:
    """Return the query for the routines of users.  details: more columns."""
    return _named(_ROUTINES.format(details), pattern, schema="n.nspname", name="p.proname") + ", 3"


def definition_query(routine: str) -> str:
    """Return the query for the definition of a routine.  routine: its name as the user has typed it, perhaps with argument types."""
    return f"SELECT pg_get_functiondef({quoted_text(routine)}::{'regprocedure' if '(' in routine else 'regproc'})"


def view_query(view: str) -> str:
    """Return the query for the statement that defines a view; it has no row for another relation."""
    return f"""
SELECT 'CREATE OR REPLACE VIEW ' || relnamespace::regnamespace::text || '.' || quote_ident(relname) || E' AS\\n' || pg_get_viewdef(oid)
FROM pg_catalog.pg_class WHERE oid = to_regclass({quoted_text(view)}) AND relkind = 'v'"""


def kind_query(table: str) -> str:
    """Return the query for the letter of a relation's kind in pg_class.  table: as the user has typed it."""
    return f"SELECT relkind FROM pg_catalog.pg_class WHERE oid = to_regclass({quoted_text(table)})"


def references_query(table: str) -> str:
    """Return the query for the foreign keys that refer to a table."""
    return f"""
SELECT conrelid::regclass::text AS referenced_by, conname AS constraint_name, pg_get_constraintdef(oid) AS definition
FROM pg_catalog.pg_constraint WHERE confrelid = to_regclass({quoted_text(table)}) ORDER BY 1, 2"""


def function_lines(pattern: str) -> list[str]:
    """Return the signatures of the built-in functions whose names match a pattern.  They are those of this version of dsdb."""
    from dsdb.sql.functions import BY_NAME

    wanted = pattern.lower() or "*"
    return [
        f"{name}({', '.join(overload.arguments)}{', …' if overload.variadic else ''}) → {overload.result}"
        for name in sorted(BY_NAME)
        if name[0].isalpha() and fnmatchcase(name, wanted)
        for overload in BY_NAME[name]
    ]
