"""Lists the tables, sequences and materialized views of a database.  The same queries serve PostgreSQL and dsdb."""

import msgspec

from dsdb.cli.migrate.servers import OWN_SCHEMAS, Server
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.xml import XML

TABLE, PARTITIONED_TABLE, SEQUENCE, MATERIALIZED_VIEW = "r", "p", "S", "m"
"""Values of `pg_class.relkind`."""
_VERSION_OF_APPLYING_AS_OWNER = 16


class Relation(msgspec.Struct, frozen=True):
    """A relation as one server has it.  name: with its schema, quoted."""

    oid: int
    name: str
    kind: str
    is_logged: bool
    is_populated: bool
    is_partition: bool
    estimated_rows: int

    @property
    def is_replicated(self) -> bool:
        """Whether logical replication carries its rows.  Those of a partitioned table belong to its partitions."""
        return self.kind == TABLE and self.is_logged


class Columns(msgspec.Struct):
    """Quoted names of a table's columns.  key: those that identify a row, if any.  stored: all but the generated ones.

    xml: those of that type, or of a domain over it.
    """

    every: list[str] = []
    key: list[str] = []
    stored: list[str] = []
    xml: list[str] = []


def is_users_schema(server: Server) -> str:
    """Return the condition that the `pg_namespace n` is neither the server's nor the migration's."""
    system = ", 'system'" if server.is_dsdb else ""
    return f"n.nspname !~ '^pg_|^{OWN_SCHEMAS}$' AND n.nspname NOT IN ('information_schema'{system})"


def relations_of(server: Server) -> list[Relation]:
    """Return the relations of users, by name.  Those of extensions come with their extension, and are left out."""
    own = "AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')"
    found = server.rows(f"""
        SELECT c.oid, n.nspname, c.relname, c.relkind::text, c.relpersistence = 'p', c.relispopulated, c.relispartition,
            greatest(c.reltuples, 0)::bigint
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relkind IN ('r', 'p', 'S', 'm') AND {is_users_schema(server)} {own}""")
    relations = [
        Relation(oid, qualified(schema, name), kind, is_logged, is_populated, is_partition, rows)
        for oid, schema, name, kind, is_logged, is_populated, is_partition, rows in found
    ]
    return sorted(relations, key=lambda relation: relation.name)


def qualified(schema: str, name: str) -> str:
    """Return the name of a relation as SQL."""
    return f"{quoted_name(schema)}.{quoted_name(name)}"


def columns_of(server: Server) -> dict[int, Columns]:
    """Return the columns of all tables, by the table's oid."""
    keys = dict(server.rows("SELECT indrelid, indkey::text FROM pg_index WHERE indisprimary OR indisreplident ORDER BY indisprimary"))
    found: dict[int, Columns] = {}
    for table, number, name, is_stored, is_xml in server.rows(f"""
        SELECT a.attrelid, a.attnum, a.attname, a.attgenerated::text = '',
            a.atttypid IN (SELECT oid FROM pg_type WHERE typoutput::oid = {XML.definition.entry.writer})
        FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relkind = 'r' AND a.attnum > 0 AND NOT a.attisdropped AND {is_users_schema(server)} ORDER BY 1, 2"""):
        columns = found.setdefault(table, Columns())
        columns.every.append(quoted_name(name))
        if str(number) in keys.get(table, "").split():
            columns.key.append(quoted_name(name))
        if is_xml:
            columns.xml.append(quoted_name(name))
        if is_stored:
            columns.stored.append(quoted_name(name))
    return found


def closed_to_owners(postgres: Server) -> list[str]:
    """Return the tables that a subscription of PostgreSQL 16 or later could not write as their owners, which it does by default."""
    if postgres.version < _VERSION_OF_APPLYING_AS_OWNER:
        return []
    rights = " AND ".join(
        f"has_table_privilege(relowner, c.oid, '{each}')" for each in ("SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE")
    )
    found = postgres.rows(f"""
        SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_roles r ON r.oid = relowner
        WHERE relkind IN ('r', 'p') AND {is_users_schema(postgres)} AND NOT rolsuper
        AND (relrowsecurity AND relforcerowsecurity AND NOT rolbypassrls OR NOT ({rights})) ORDER BY 1, 2""")
    return [qualified(*row) for row in found]


def is_empty(server: Server) -> bool:
    """Tell whether a database has no schema, relation, routine or type of users."""
    catalogues = (("pg_class", "relnamespace"), ("pg_proc", "pronamespace"), ("pg_type", "typnamespace"))
    members = " OR ".join(f"n.oid IN (SELECT {column} FROM {table})" for table, column in catalogues)
    return not server.rows(f"SELECT 1 FROM pg_namespace n WHERE {is_users_schema(server)} AND (n.nspname <> 'public' OR {members})")
