"""Finds the password for a host that the target does not name, as PostgreSQL's clients do: in the environment, or in the password file.

~/.pgpass, or $PGPASSFILE      host:port:database:user:password, one a line; * fits everything, and a backslash precedes : and \\ in a field
"""

import os
import re
import stat
import warnings
from pathlib import Path

from dsdb.errors import InterfaceError
from dsdb.large_imports import deferrable_pattern

_LINE = deferrable_pattern(r"(?!#)" + ":".join([r"((?:\\.|[^:\\])*)"] * 5))


class Password(str):
    """A password that is not printed with the object that has it."""

    __slots__ = ()

    def __repr__(self) -> str:
        """Hide the text."""
        return "'****'"


class NoPasswordError(InterfaceError):
    """The client has neither a certificate nor a password for a node that needs one of them."""


def password_for(host: str, port: int, database: str, user: str) -> str:
    """Return the password of a user at a host, empty if there is none."""
    return os.environ.get("DSDB_PASSWORD") or _from_file((host, str(port), database, user))


def _from_file(wanted: tuple[str, ...]) -> str:
    path = Path(os.environ.get("PGPASSFILE") or "~/.pgpass").expanduser()
    try:
        if os.name == "posix" and stat.S_IMODE(path.stat().st_mode) & (stat.S_IRWXG | stat.S_IRWXO):
            warnings.warn(f"the password file {path} is not used, because others may read it: `chmod 600` makes it private", stacklevel=2)
            return ""
        lines = path.read_text(encoding="utf-8", errors="surrogateescape").split("\n")
    except OSError:
        return ""
    for found in filter(None, map(_LINE.match, lines)):
        *fields, password = found.groups()
        if all(field == "*" or _plain(field) == value for field, value in zip(fields, wanted)):
            return _plain(password)
    return ""


def _plain(field: str) -> str:
    return re.sub(r"\\(.)", r"\1", field)
