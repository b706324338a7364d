"""One node in memory, which makes a database for each test."""

import itertools
from collections.abc import Mapping, Sequence

from dsdb.testing.database import Database
from dsdb.testing.node import Node

EMPTY = "template0"
"""The name of the template without objects, as in PostgreSQL."""


class Server:
    """A running node whose data ends with it."""

    def __init__(self, *, options: Sequence[str] = (), settings: Mapping[str, str] | None = None) -> None:
        """Start it.  options: further ones of `dsdb start`.  settings: cluster settings.  Raises RuntimeError, dsdb.Error."""
        self._node = Node(None, options=options)
        self._numbers = itertools.count(1)
        try:
            self._node.start()
            self._node.set_cluster_settings(settings or {})
        except BaseException:
            self.close()
            raise
        default = self._node.database
        self.host, self.port, self.user, self.url = default.host, default.port, default.user, default.url
        self.empty_template = Database(port=self.port, name=EMPTY)
        """A template that gives empty databases.  It takes no connections."""

    def create_database(self, *, template: Database | None = None) -> Database:
        """Create a database with a new name: an empty one, or a copy of another one of this server."""
        if not isinstance(template, Database | None):
            raise TypeError(f"a template is a result of create_database(), not {template!r}")
        if template is not None and template.port != self.port:
            raise ValueError(f"the template {template.url} is not on this server, {self.url}")
        database = Database(port=self.port, name=f"dsdb_test_{next(self._numbers)}")
        source = "" if template is None or template.name == EMPTY else f" TEMPLATE {_quoted(template.name)}"
        self._execute(f"CREATE DATABASE {database.name}{source}")
        return database

    def drop_database(self, database: Database) -> None:
        """End the sessions of a database, and drop it if it still exists."""
        self._execute(f"DROP DATABASE IF EXISTS {_quoted(database.name)} WITH (FORCE)")

    def _execute(self, statement: str) -> None:
        self._node.check_running()
        # A connection that stayed open would show in pg_stat_activity, and a test could end it.
        with self._node.database.connect() as connection:
            connection.execute(statement)

    def close(self) -> None:
        """End the node."""
        self._node.kill()

    def __enter__(self) -> "Server":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _quoted(name: str) -> str:
    return '"{}"'.format(name.replace('"', '""'))
