"""The address of a database, in the forms that drivers take."""

from collections.abc import Sequence
from urllib.parse import quote

import msgspec

from dsdb.driver.connection import Connection, connect
from dsdb.driver.target import DEFAULT_DATABASE, DEFAULT_USER

HOST = "127.0.0.1"


class Database(msgspec.Struct, frozen=True, kw_only=True):
    """A database at one node.  Its user is a superuser without a password."""

    port: int
    name: str = DEFAULT_DATABASE
    host: str = HOST
    user: str = DEFAULT_USER

    @property
    def url(self) -> str:
        """A postgresql:// URL."""
        return url_of("postgresql", [self.port], self.name)

    @property
    def dsdb_url(self) -> str:
        """A URL for dsdb's own driver."""
        return url_of("dsdb", [self.port], self.name)

    def connect(self, *, autocommit: bool = True) -> Connection:
        """Connect with dsdb's own driver, whatever TLS options the environment has for other clusters."""
        return connect(f"{self.dsdb_url}?sslmode=disable", autocommit=autocommit)


def url_of(scheme: str, ports: Sequence[int], name: str = DEFAULT_DATABASE) -> str:
    """Return the URL of a database that the nodes at these ports serve."""
    return f"{scheme}://{DEFAULT_USER}@{','.join(f'{HOST}:{port}' for port in ports)}/{quote(name, safe='')}"
