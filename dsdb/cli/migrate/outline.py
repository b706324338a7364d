"""Notices that the definitions of one database have changed, far quicker than a dump does.

It also sees a change that leaves the dump as it was but not the rows, such as a column that is dropped and added again.

Not here: rights (`roles`), and the comparison of two servers (`schema`).
"""

from dsdb.cli.migrate.migration import digest
from dsdb.cli.migrate.relations import is_users_schema
from dsdb.cli.migrate.servers import OWN_NAME, Server


def outline(server: Server) -> str:
    """Return a hash that changes with the definitions.  It is comparable only on one server."""
    schemas = f"(SELECT n.oid FROM pg_namespace n WHERE {is_users_schema(server)})"
    relations = f"(SELECT oid FROM pg_class WHERE relnamespace IN {schemas})"
    # ALTER COLUMN ... TYPE can convert the values and keep the type.  PostgreSQL then writes the column's row anew.
    version = "0" if server.is_dsdb else "xmin::text"
    parts = (
        f"oid, nspname, nspowner FROM pg_namespace WHERE oid IN {schemas}",
        f"""oid, relname, relnamespace, relowner, relpersistence, relreplident, relispartition, relrowsecurity, relforcerowsecurity
            FROM pg_class WHERE relnamespace IN {schemas}""",
        f"""attrelid, attnum, attname, atttypid, atttypmod, attnotnull, atthasdef, {version}
            FROM pg_attribute WHERE attnum > 0 AND attrelid IN {relations}""",
        f"oid, conname, convalidated FROM pg_constraint WHERE connamespace IN {schemas}",
        f"oid, proname, md5(prosrc) FROM pg_proc WHERE pronamespace IN {schemas}",
        f"tgrelid, tgname, tgenabled FROM pg_trigger WHERE tgname <> '{OWN_NAME}' AND tgrelid IN {relations}",
        "enumtypid, enumlabel FROM pg_enum",
        "polrelid, polname FROM pg_policy",
        *(() if server.is_dsdb else _of_postgres(relations)),
    )
    return digest("\n".join(sorted(repr(row) for part in parts for row in server.rows(f"SELECT {part}"))))


def _of_postgres(relations: str) -> list[str]:
    """Return the queries for defaults, views, policies and the options of sequences, whose versions PostgreSQL shows cheaply."""
    owners = {"pg_attrdef": "adrelid", "pg_rewrite": "ev_class", "pg_policy": "polrelid", "pg_sequence": "seqrelid"}
    return [f"{column}, xmin::text FROM {table} WHERE {column} IN {relations}" for table, column in owners.items()]
