"""Enters and reads the databases that tests back up and restore."""

from typing import Any

from dsdb.driver.connection import Connection

SHOWN = (
    "SHOW CONSTRAINTS",
    "SHOW INDEXES",
    "SELECT table_name, column_name, is_nullable, column_default, is_identity FROM information_schema.columns "
    "WHERE table_schema IN ('public', 'app') ORDER BY 1, 2",
    "SHOW CONSISTENCY FROM INDEXES",
)


def rows(connection: Connection, text: str, database: str | None = None) -> list[tuple[Any, ...]]:
    if database is None:
        return connection.execute(text).fetchall()
    with connection.clone(database) as other:
        return other.execute(text).fetchall()


def run_in(connection: Connection, database: str, text: str) -> None:
    with connection.clone(database) as other:
        other.autocommit = True
        other.execute(text)


def now(connection: Connection) -> int:
    return int(rows(connection, "SELECT system_timestamp()")[0][0])


def entered(node: Connection, database: str, *, is_new: bool = False) -> Connection:
    if is_new:
        node.execute(f"CREATE DATABASE {database}")
    connection = node.clone(database)
    connection.autocommit = True
    return connection


def state(connection: Connection) -> dict[str, object]:
    """Return all statements that make the database, except positions of sequences, and the rows of all tables and views."""
    made = [row for row in rows(connection, "SHOW CREATE DATABASE") if row[0] != "position"]
    names = {f'"{schema}"."{name}"' for kind, schema, name, _ in made if kind in ("table", "view")}
    return {"made": made, **{name: sorted(rows(connection, f"TABLE {name}"), key=repr) for name in sorted(names)}}
