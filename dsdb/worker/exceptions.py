"""The exceptions of plpy, and their way to and from SQL errors."""

import types

from dsdb.sql.condition_names import CONDITION_NAMES
from dsdb.sql.python.messages import Failure

ATTRIBUTES = {
    "detail": "detail",
    "hint": "hint",
    "schema": "schema_name",
    "table": "table_name",
    "column": "column_name",
    "datatype": "datatype_name",
    "constraint": "constraint_name",
}
"""For the fields of a SqlError, the attributes of an exception."""


class Error(Exception):
    """plpy.error() has raised it."""


class Fatal(Exception):
    """plpy.fatal() has raised it.  It ends the statement, not the session."""


class SPIError(Exception):
    """A query has failed."""


Error.__module__ = Fatal.__module__ = SPIError.__module__ = "plpy"


class Unwinding(BaseException):
    """The statement ends.  Each further request of the call raises it again."""


class ConversionError(Exception):
    """A value does not fit its type.  The client gets the message as it is."""

    def __init__(self, sqlstate: str, message: str, hint: str | None = None) -> None:
        super().__init__(message)
        self.sqlstate = sqlstate
        self.hint = hint
        self.detail: str | None = None


spiexceptions = types.ModuleType("spiexceptions")
"""Has a class for each condition, such as UniqueViolation."""
_BY_SQLSTATE: dict[str, type[SPIError]] = {
    code: type(name.title().replace("_", ""), (SPIError,), {"sqlstate": code, "__module__": "spiexceptions"})
    for code, name in CONDITION_NAMES.items()
}
vars(spiexceptions).update({kind.__name__: kind for kind in _BY_SQLSTATE.values()})


def spi_error(failure: Failure) -> SPIError:
    """Return the exception for a request that has failed."""
    error = _BY_SQLSTATE.get(failure.sqlstate, SPIError)(failure.message)
    vars(error).update({name: failure.fields.get(field) for field, name in ATTRIBUTES.items()})
    vars(error).update(sqlstate=failure.sqlstate, query=failure.fields.get("query"), position=None)
    return error
