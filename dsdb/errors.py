"""PEP 249's exceptions, and the table from SQLSTATE to exception class.

Exception ─┬─ Warning
           └─ Error ─┬─ InterfaceError                        wrong use of the driver
                     └─ DatabaseError ─┬─ DataError            a value does not fit
                                       ├─ OperationalError     the connection, a node or a limit
                                       │    ├─ SerializationFailure      40001, 40P01: run the transaction again
                                       │    ├─ SessionStateLost          a fail-over lost temporary tables, locks or the like
                                       │    └─ UnknownOutcome            40003: check whether it took effect
                                       ├─ IntegrityError       a violated constraint
                                       ├─ InternalError        a bug or damaged data
                                       ├─ ProgrammingError     a wrong statement
                                       └─ NotSupportedError    a missing feature

Each SQLSTATE also has a subclass of one of these, named as in psycopg, such as UniqueViolation.  It is created at its first use.
"""

import functools
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple


class Diagnostic(NamedTuple):
    """The fields of an error under psycopg's names."""

    sqlstate: str | None
    message_primary: str
    message_detail: str | None
    message_hint: str | None
    statement_position: str | None
    context: str | None
    schema_name: str | None
    table_name: str | None
    column_name: str | None
    constraint_name: str | None
    severity: str = "ERROR"


class Warning(Exception):  # noqa: A001, N818, RUF100
    """PEP 249's Warning.  dsdb never raises it.  `Connection.notices` has the warnings of the node."""


class Error(Exception):
    """Base class of the driver's errors.

    sqlstate: five characters, as in PostgreSQL, or None.  detail, hint: more text, or None.
    position: the place in the statement, in characters from 1, or None.
    line: the statement's line at that place with a caret below it, or None.  Tracebacks show it as a note.
    schema_name, table_name, column_name, constraint_name: what a violated constraint is about, as in psycopg's `diag`, or None.
    context: the calls of functions in which it arose, a line for each, or None.
    rows_done: how many rows of an `executemany` in autocommit are committed; the later ones are not, unless the SQLSTATE is 40003.
    """

    sqlstate: str | None = None
    line: str | None = None

    def __init__(
        self,
        message: str,
        *,
        sqlstate: str | None = None,
        detail: str | None = None,
        hint: str | None = None,
        position: int | None = None,
    ) -> None:
        super().__init__(message)
        # The SQLSTATE chooses the subclass, as an errno does for OSError.  A __new__ would hide this signature.
        kind: Any = _class_of(sqlstate) if sqlstate else type(self)
        if type(self) in kind.__mro__:
            self.__class__ = kind
        self.message = message
        self.sqlstate = sqlstate or type(self).sqlstate
        self.detail = detail
        self.hint = hint
        self.position = position
        self.schema_name: str | None = None
        self.table_name: str | None = None
        self.column_name: str | None = None
        self.constraint_name: str | None = None
        self.context: str | None = None
        self.rows_done: int | None = None

    @property
    def diag(self) -> Diagnostic:
        """The fields under psycopg's names."""
        position = None if self.position is None else str(self.position)
        names = self.schema_name, self.table_name, self.column_name, self.constraint_name
        return Diagnostic(self.sqlstate, self.message, self.detail, self.hint, position, self.context, *names)

    def __str__(self) -> str:
        parts = [self.message]
        if self.detail:
            parts.append(f"DETAIL: {self.detail}")
        if self.hint:
            parts.append(f"HINT: {self.hint}")
        if self.context:
            parts.append(f"CONTEXT: {self.context}")
        return "\n".join(parts)


class InterfaceError(Error):
    """The driver was used wrongly, for example a closed cursor or an unknown option."""


class DatabaseError(Error):
    """Base class of errors from the database."""


class DataError(DatabaseError):
    """A value does not fit its type."""


class OperationalError(DatabaseError):
    """The statement was right, but the connection, a node or a limit failed it."""


class IntegrityError(DatabaseError):
    """A constraint was violated."""


class InternalError(DatabaseError):
    """A bug in dsdb, or damaged data."""


class ProgrammingError(DatabaseError):
    """The statement is wrong, or not allowed in the current state."""


class NotSupportedError(DatabaseError):
    """dsdb does not have the feature."""


class SerializationFailure(OperationalError):
    """The transaction had no effect because of concurrent ones.  Run it again, as `Connection.run` does."""


class UnknownOutcome(OperationalError):
    """It is not known whether the statement took effect.  Check that before you run it again."""


class SessionStateLost(OperationalError):
    """The statement was not run, because the session broke and a new one lacks some of its state.  The message names that state."""


class IdleTransactionEnded(OperationalError, ProgrammingError):
    """The node ended the session because its transaction was idle for too long."""


_CLASSES: dict[str, type[DatabaseError]] = {"40001": SerializationFailure, "40003": UnknownOutcome, "25P03": IdleTransactionEnded}
"""The class of each SQLSTATE that was used so far."""
_BASES: dict[str, type[DatabaseError]] = {
    "40P01": SerializationFailure,
    "25P04": OperationalError,
    "22": DataError,
    "23": IntegrityError,
    "0A": NotSupportedError,
    "08": OperationalError,
    "40": OperationalError,
    "53": OperationalError,
    "54": OperationalError,
    "55": OperationalError,
    "57": OperationalError,
    "58": OperationalError,
    "21": ProgrammingError,
    "25": ProgrammingError,
    "28": OperationalError,
    "3B": ProgrammingError,
    "3D": ProgrammingError,
    "3F": ProgrammingError,
    "42": ProgrammingError,
    "XX": InternalError,
}
"""Base classes by SQLSTATE, or by its first two characters.  All others are a DatabaseError."""


@functools.cache
def _class_names() -> dict[str, str]:
    """Return the name of each SQLSTATE's class.  Four conditions of external routines repeat other names, so theirs end in Ext."""
    from dsdb.sql.condition_names import CONDITION_NAMES

    suffixes = dict.fromkeys(("38002", "38003", "38004", "39004"), "Ext") | {"XX000": "_"}
    return {code: name.title().replace("_", "") + suffixes.get(code, "") for code, name in CONDITION_NAMES.items()}


def _class_of(sqlstate: str) -> type[DatabaseError]:
    if sqlstate in _CLASSES:
        return _CLASSES[sqlstate]
    base = _BASES.get(sqlstate) or _BASES.get(sqlstate[:2]) or DatabaseError
    if (name := _class_names().get(sqlstate)) is None:
        return base
    # Threads that create the class at the same time must all get the first one.
    return _CLASSES.setdefault(sqlstate, type(name, (base,), {"sqlstate": sqlstate, "__doc__": f"SQLSTATE {sqlstate}."}))


def lookup(sqlstate: str) -> type[DatabaseError]:
    """Return the class for a SQLSTATE such as 23505, or for a condition such as unique_violation.  Raises KeyError."""
    wanted = sqlstate.replace("_", "").upper()
    for code, name in _class_names().items():
        if wanted in (code, name.rstrip("_").upper()):
            return _class_of(code)
    raise KeyError(sqlstate)


def __getattr__(name: str) -> type[DatabaseError]:
    """Return the class of a SQLSTATE by its name."""
    if not name[:1].isupper() or name not in _class_names().values():
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    kind = globals()[name] = lookup(name)
    return kind


def __dir__() -> list[str]:
    return sorted({*globals(), *_class_names().values()})


def error_of(
    sqlstate: str, message: str, *, detail: str | None = None, hint: str | None = None, position: int | None = None
) -> DatabaseError:
    """Return the exception for a SQLSTATE."""
    return DatabaseError(message, sqlstate=sqlstate, detail=detail, hint=hint, position=position)


@contextmanager
def translating_sql_errors() -> Iterator[None]:
    """Raise the errors of code that a client shares with nodes as if a node had sent them."""
    from dsdb.sql.errors import SqlError

    try:
        yield
    except SqlError as error:
        raise error_of(error.sqlstate, error.message, detail=error.detail, hint=error.hint, position=error.position) from None
