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
"""

from collections.abc import Iterator
from contextlib import contextmanager


class Warning(Exception):  # noqa: A001, N818, RUF100
    """PEP 249's Warning.  dsdb never raises it.  `Connection.notices` has the warnings of the node."""


class Error(Exception):
    """Base class of the driver's errors.

    sqlstate: five characters, as in PostgreSQL, or None.  detail, hint: more text, or None.
    position: the place in the statement, in characters from 1, or None.
    schema_name, table_name, column_name, constraint_name: what a violated constraint is about, as in psycopg's `diag`, or None.
    context: the calls of functions in which it arose, a line for each, or None.
    rows_done: how many rows of an `executemany` in autocommit are committed; the later ones are not, unless the SQLSTATE is 40003.
    """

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
        self.message = message
        self.sqlstate = sqlstate
        self.detail = detail
        self.hint = hint
        self.position = position
        self.schema_name: str | None = None
        self.table_name: str | None = None
        self.column_name: str | None = None
        self.constraint_name: str | None = None
        self.context: str | None = None
        self.rows_done: int | None = None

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


_BY_SQLSTATE: dict[str, type[DatabaseError]] = {
    "40001": SerializationFailure,
    "40P01": SerializationFailure,
    "40003": UnknownOutcome,
    "25P03": IdleTransactionEnded,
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
"""Exception classes by SQLSTATE, or by its first two characters.  All others are a DatabaseError."""


def error_of(
    sqlstate: str, message: str, *, detail: str | None = None, hint: str | None = None, position: int | None = None
) -> DatabaseError:
    """Return the exception for a SQLSTATE."""
    kind = _BY_SQLSTATE.get(sqlstate) or _BY_SQLSTATE.get(sqlstate[:2]) or DatabaseError
    return kind(message, sqlstate=sqlstate, detail=detail, hint=hint, position=position)


@contextmanager
def translating_sql_errors() -> Iterator[None]:
    """Raise the errors of code that a client shares with nodes as if a node had sent them."""
    from dsdb.sql.errors import SqlError

    try:
        yield
    except SqlError as error:
        raise error_of(error.sqlstate, error.message, detail=error.detail, hint=error.hint, position=error.position) from None
