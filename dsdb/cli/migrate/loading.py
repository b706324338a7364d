"""Creates the roles, the database and its schema in dsdb.

There are three steps, and each is atomic: roles and tablespaces; the empty database; its settings and schema, together with the state.
A command that is resumed finds the results of the first two, and keeps them.
"""

from collections.abc import Sequence

import click

from dsdb.cli.migrate import definitions
from dsdb.cli.migrate.migration import Migration, database_settings
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.schema import schema_digest, shown
from dsdb.cli.migrate.servers import MigrationError, Server, ServerError
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.plurals import counted


def load(migration: Migration, schema: Sequence[str]) -> None:
    """Load the source's dump.  The new database is read-only for applications.  Raises MigrationError."""
    source, cluster, target = migration.source, migration.cluster, migration.target
    before = definitions.role_names(cluster)
    with cluster.transaction():
        _run(migration, cluster, "Creating roles", list(definitions.role_statements(source, before)))
        _run(migration, cluster, "Creating tablespaces", list(definitions.tablespace_statements(source, cluster)))
    _create_database(migration)
    is_read_only = database_settings(source, source.parameters["dbname"]).get(definitions.READ_ONLY, "off").lower() in ("on", "true")
    statements = [
        *definitions.database_statements(source, migration.database, migration.postgres_version),
        *schema,
        f"ALTER DATABASE {quoted_name(migration.database)} SET {definitions.READ_ONLY} = on",
    ]
    with target.transaction():
        _run(migration, target, "Loading the schema", statements)
        migration.save(loaded_schema=schema_digest(schema), is_read_only=is_read_only)
    target.close()  # the dump has changed the settings of the session
    migration.has_begun = True
    roles = counted(len(definitions.role_names(cluster)) - len(before), "role")
    click.echo(f"Created {roles}, and the database {migration.database} with its schema, in postgres mode.")


def _create_database(migration: Migration) -> None:
    cluster, name = migration.cluster, quoted_name(migration.database)
    database = definitions.database_row(migration.source)
    if not migration.has_target_database():
        locale = " ".join(f"{option} {quoted_text(value)}" for option, value in definitions.locale_options(database).items())
        cluster.rows(f"CREATE DATABASE {name} TEMPLATE template0 {locale}")
    changes = [f"OWNER TO {quoted_name(database['owner'])}", f"CONNECTION LIMIT {database['datconnlimit']}"]
    spaces = migration.source.column(f"SELECT spcname FROM pg_tablespace WHERE oid = {database['dattablespace']} AND spcname !~ '^pg_'")
    changes += [f"SET TABLESPACE {quoted_name(space)}" for space in spaces]
    _run(migration, cluster, "Creating the database", [f"ALTER DATABASE {name} {change}" for change in changes])


def _run(migration: Migration, server: Server, description: str, statements: Sequence[str]) -> None:
    with progress(description) as report:
        for done, statement in enumerate(statements):
            report(done, len(statements), "")
            try:
                if not migration.is_skipped(statement):
                    server.rows(statement)
            except ServerError as error:
                raise MigrationError(f"{error}, in {shown(statement)}", hint=error.hint) from None
