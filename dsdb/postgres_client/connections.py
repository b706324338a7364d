"""Connects to a PostgreSQL by a connection string of libpq: `host=a dbname=b`, or `postgresql://user:password@a/b`.

Invariants:
- No error of this module repeats a part of a connection string that may be a password.
- Every connection prints values in the same way, whatever the settings of the server, the database and the role are.

Not here: connections that do not block, for nodes (`link`).
"""

from __future__ import annotations

import importlib.util
from typing import TYPE_CHECKING, Any

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError

if TYPE_CHECKING:
    import psycopg

_DEFAULTS = {"connect_timeout": "10", "keepalives_idle": "20", "keepalives_interval": "5", "keepalives_count": "4"}
"""So that a server which has vanished is noticed within a minute.  The connection string overrides them."""
_FORMS = "Write host=... port=... dbname=... user=..., with the parameters of libpq, or a URL that begins with postgresql://."
SESSION_SETUP = (
    "SELECT pg_catalog.set_config(name, '0', false) FROM pg_catalog.pg_settings "
    "WHERE name IN ('transaction_timeout', 'idle_session_timeout'); "
    "SET datestyle = 'ISO, MDY'; SET intervalstyle = postgres; SET extra_float_digits = 3; SET timezone = 'UTC'; SET bytea_output = hex; "
    "SET standard_conforming_strings = on; SET statement_timeout = 0; SET lock_timeout = 0; SET idle_in_transaction_session_timeout = 0"
)
"""Makes the text of values exact and unambiguous, and lets a long copy end.  Older versions lack the first two timeouts."""


def check_library() -> None:
    """Raise FeatureNotSupportedError unless psycopg is installed."""
    if importlib.util.find_spec("psycopg") is None:
        raise FeatureNotSupportedError("connections to PostgreSQL need the package psycopg", hint="Run: pip install 'dsdb[postgres]'")


def parameters_of(conninfo: str) -> dict[str, str]:
    """Return the parameters of a connection string or URL.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    check_library()
    import psycopg
    from psycopg.conninfo import conninfo_to_dict

    try:
        given = {name: str(value) for name, value in conninfo_to_dict(conninfo).items()}
    except psycopg.Error, UnicodeError:
        # libpq's message quotes the string.
        raise SqlSyntaxError("invalid connection string syntax", hint=_FORMS) from None
    # A password with @ or / that is not escaped ends up in these, which errors show.
    if "@" in given.get("host", "")[1:] or given.get("port", "").strip("0123456789,"):
        raise SqlSyntaxError("invalid host or port in the connection string", hint="In the password of a URL, write @ as %40 and / as %2F.")
    return given


def without_secrets(conninfo: str) -> str:
    """Return a connection string without its passwords and keys.  Raises as `parameters_of` does."""
    given = parameters_of(conninfo)
    from psycopg.conninfo import make_conninfo

    kept = {name: value for name, value in given.items() if not name.endswith(("password", "_key", "_secret"))}
    return conninfo if kept == given else make_conninfo("", **kept)


def conninfo_of(conninfo: str, **parameters: str) -> str:
    """Return a connection string in the form name=value, with the defaults of this module.  parameters: these override its own."""
    given = parameters_of(conninfo)
    from psycopg.conninfo import make_conninfo

    return make_conninfo("", **(_DEFAULTS | given | {"client_encoding": "UTF8"} | parameters))


def address_of(conninfo: str) -> str:
    """Return user@host:port/database, as far as a connection string names them, for messages."""
    given = parameters_of(conninfo)
    user, port, database = given.get("user"), given.get("port"), given.get("dbname")
    host = given.get("host") or given.get("hostaddr") or "localhost"
    return f"{f'{user}@' if user else ''}{host}{f':{port}' if port else ''}{f'/{database}' if database else ''}"


def connect(conninfo: str, **parameters: str) -> psycopg.Connection[tuple[Any, ...]]:
    """Open a blocking connection in autocommit mode.  Raises psycopg.Error, SqlSyntaxError, FeatureNotSupportedError."""
    complete = conninfo_of(conninfo, **parameters)
    import psycopg

    connection = psycopg.connect(complete, autocommit=True, prepare_threshold=None)
    try:
        connection.execute(SESSION_SETUP)
    except BaseException:
        connection.close()
        raise
    return connection
