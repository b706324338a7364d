"""Reads all that a database contains, to compare it with PostgreSQL's or with a copy: rows, and facts of the catalogue.

The queries of the catalogue name objects instead of giving oids, and give the order of columns instead of their numbers.
"""

from tests.lives.clients import Client, Row
from tests.lives.life import Life, expect_rows
from tests.lives.schema import Schema

Contents = dict[str, tuple[Row, ...]]
"""Rows by the name of their relation, or of their query of the catalogue."""

_OWN = "!~ '^(pg_|information_schema$|system$)'"
_RELATIONS = f"pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname {_OWN}"
_LANGUAGE_C = 13
"""That of the functions of extensions, which dsdb lists in pg_catalog."""

CATALOGUE = {
    "pg_class": f"""
        SELECT nspname, relname, relkind, relpersistence, pg_get_userbyid(relowner) AS owner, relchecks, relrowsecurity,
               relforcerowsecurity, relispopulated, reloptions, obj_description(c.oid, 'pg_class') AS comment FROM {_RELATIONS}""",
    "pg_attribute": f"""
        SELECT nspname, relname, attname, rank() OVER (PARTITION BY c.oid ORDER BY attnum) AS place, format_type(atttypid, atttypmod),
               attnotnull, atthasdef, attidentity, attgenerated, attlen, col_description(c.oid, attnum)
        FROM {_RELATIONS} JOIN pg_attribute ON attrelid = c.oid
        WHERE attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'v', 'm')""",
    "pg_constraint": f"""
        SELECT nspname, relname, conname, contype, condeferrable, condeferred, convalidated, confupdtype, confdeltype,
               cardinality(conkey) AS columns, CASE WHEN contype <> 'c' THEN pg_get_constraintdef(k.oid) END AS definition,
               obj_description(k.oid, 'pg_constraint') AS comment
        FROM {_RELATIONS} JOIN pg_constraint k ON conrelid = c.oid""",
    "pg_index": f"""
        SELECT nspname, relname, indrelid::regclass::text, indnatts, indnkeyatts, indisunique, indisprimary, indisvalid, indoption::text,
               indisexclusion, CASE WHEN indexprs IS NULL AND indpred IS NULL THEN pg_get_indexdef(indexrelid) END AS definition
        FROM {_RELATIONS} JOIN pg_index ON indexrelid = c.oid""",
    "pg_inherits": f"""
        SELECT nspname, relname, inhparent::regclass::text, pg_get_expr(relpartbound, c.oid)
        FROM {_RELATIONS} JOIN pg_inherits ON inhrelid = c.oid""",
    "pg_statistic_ext": "SELECT stxname, stxrelid::regclass::text, pg_get_statisticsobjdef_columns(oid) FROM pg_statistic_ext",
    "pg_tablespace": f"SELECT nspname, relname, spcname FROM {_RELATIONS} JOIN pg_tablespace t ON t.oid = reltablespace",
    "pg_enum": """
        SELECT nspname, typname, pg_get_userbyid(typowner), enumlabel, rank() OVER (PARTITION BY t.oid ORDER BY enumsortorder) AS place
        FROM pg_enum JOIN pg_type t ON t.oid = enumtypid JOIN pg_namespace n ON n.oid = typnamespace""",
    "pg_type": """
        SELECT t.oid::regtype::text AS domain, typbasetype::regtype::text, typnotnull, typdefault, conname, pg_get_constraintdef(k.oid)
        FROM pg_type t LEFT JOIN pg_constraint k ON contypid = t.oid WHERE t.oid >= 16384 AND typtype = 'd'""",
    "pg_proc": f"""
        SELECT nspname, proname, prokind, pronargs, pronargdefaults, proretset, prosecdef, pg_get_userbyid(proowner), proconfig::text,
               has_function_privilege('public', p.oid, 'EXECUTE') AS is_open, obj_description(p.oid, 'pg_proc') AS comment
        FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
        WHERE nspname {_OWN} AND prolang <> {_LANGUAGE_C}""",
    "pg_operator": f"""
        SELECT nspname, oprname, oprrest::text, obj_description(o.oid, 'pg_operator') AS comment
        FROM pg_operator o JOIN pg_namespace n ON n.oid = oprnamespace WHERE nspname {_OWN} AND oprname LIKE '@_@' AND oprcode::oid <> 0""",
    "pg_namespace": f"SELECT nspname, obj_description(oid, 'pg_namespace') FROM pg_namespace WHERE nspname {_OWN} AND nspname <> 'public'",
    "pg_sequences": f"""
        SELECT schemaname, sequencename, sequenceowner, data_type::text, start_value, min_value, max_value, increment_by, cycle
        FROM pg_sequences WHERE schemaname {_OWN}""",
    "pg_policies": f"""
        SELECT schemaname, tablename, policyname, permissive, roles::text, cmd, qual IS NULL AS no_using, with_check IS NULL AS no_check
        FROM pg_policies WHERE schemaname {_OWN}""",
    "pg_trigger": f"""
        SELECT nspname, relname, tgname, tgtype, tgenabled, tgargs, obj_description(g.oid, 'pg_trigger') AS comment,
               CASE WHEN tgqual IS NULL THEN pg_get_triggerdef(g.oid) END AS definition
        FROM {_RELATIONS} JOIN pg_trigger g ON tgrelid = c.oid WHERE NOT tgisinternal""",
    "pg_publication_tables": f"SELECT pubname, schemaname, tablename, rowfilter FROM pg_publication_tables WHERE schemaname {_OWN}",
    "pg_largeobject": "SELECT oid, md5(lo_get(oid)), obj_description(oid, 'pg_largeobject') FROM pg_largeobject_metadata",
    "pg_largeobject_metadata": """
        SELECT oid, lomowner::regrole::text, grantee::regrole::text, privilege_type
        FROM pg_largeobject_metadata CROSS JOIN aclexplode(coalesce(lomacl, acldefault('L', lomowner)))""",
    "pg_default_acl": "SELECT pg_get_userbyid(defaclrole), defaclnamespace::regnamespace::text, defaclobjtype FROM pg_default_acl",
    "pg_depend": f"""
        SELECT DISTINCT nspname, relname, refobjid::regclass::text FROM {_RELATIONS} JOIN pg_rewrite r ON ev_class = c.oid
        JOIN pg_depend ON objid = r.oid AND classid = 'pg_rewrite'::regclass
        WHERE refclassid = 'pg_class'::regclass AND refobjid <> c.oid""",
    "columns": f"""
        SELECT table_schema, table_name, column_name, is_nullable, data_type, character_maximum_length, numeric_precision, numeric_scale,
               datetime_precision, udt_schema, udt_name, is_identity, identity_generation, is_generated,
               column_default IS NULL AS no_default
        FROM information_schema.columns WHERE table_schema {_OWN}""",
    "key_column_usage": f"""
        SELECT table_schema, table_name, constraint_name, column_name, ordinal_position, position_in_unique_constraint
        FROM information_schema.key_column_usage WHERE table_schema {_OWN}""",
    "table_privileges": f"""
        SELECT table_schema, table_name, grantee, privilege_type, is_grantable
        FROM information_schema.table_privileges WHERE table_schema {_OWN}""",
}
"""Queries whose answers equal PostgreSQL's.  Expressions are left out: dsdb prints them with other casts and parentheses."""
_OF_COPIES = ("pg_attribute", "pg_constraint", "pg_enum", "pg_inherits", "pg_largeobject", "pg_proc", "pg_default_acl", "table_privileges")
"""Those that copies are compared by, besides the statements that create the database."""


def read_rows(schema: Schema, client: Client, kinds: str = "rpvm") -> Contents:
    """Read all relations of some kinds.  One that cannot be read has its SQLSTATE as its only row."""
    contents: Contents = {}
    for relation in schema.of_kind(kinds):
        answer = client.run(f"SELECT {'last_value, is_called' if relation.kind == 'S' else '*'} FROM {relation}")
        contents[str(relation)] = ((answer.sqlstate,),) if answer.sqlstate else answer.rows
    return contents


def read_contents(life: Life, schema: Schema, client: Client, kinds: str = "rvmS") -> Contents:
    """Read a database of dsdb: its definition, and the rows of some kinds of relations."""
    facts = {name: life.ask(CATALOGUE[name], client).rows for name in _OF_COPIES}
    definition = tuple(row for row in life.ask("SHOW CREATE DATABASE", client).rows if row[0] != "position")
    return {"definition": definition, **facts, **read_rows(schema, client, kinds)}


def expect_contents(found: Contents, expected: Contents) -> None:
    """Raise DifferenceError unless all that was read of a copy equals the original."""
    for name, rows in found.items():
        expect_rows(f"the copy has other {'rows' if '.' in name else name}", name, rows, expected[name])
