"""PostgreSQL's errors for stored rows that violate a new constraint."""

import copy
import re

from dsdb.sql.errors import CheckViolationError, ExclusionViolationError, NotNullViolationError, SqlError, UniqueViolationError

_ROW = re.compile(r"^Row \d+ of what was given(, column .*?)?\.( |$)")
"""The sentence by which the error of a load names a row that a client has sent."""


def error_of_old_row(error: SqlError) -> SqlError:
    """Return PostgreSQL's error for a stored row that violates a new constraint, from the one for a new row.

    The result is always a new error, so the given one can be its cause.
    """
    match error:
        case NotNullViolationError() if error.column is not None:
            message, detail = f'column "{error.column}" of relation "{error.table}" contains null values', None
        case CheckViolationError() if error.constraint is not None and error.datatype is None:
            message, detail = f'check constraint "{error.constraint}" of relation "{error.table}" is violated by some row', None
        case UniqueViolationError() if error.constraint is not None:
            message = f'could not create unique index "{error.constraint}"'
            detail = str(error.detail).replace("already exists", "is duplicated")
        case ExclusionViolationError():
            message = f'could not create exclusion constraint "{error.constraint}"'
            detail = str(error.detail).replace(" conflicts with existing key ", " conflicts with key ")
        case _:
            same = copy.copy(error)
            same.detail = _ROW.sub("", error.detail or "") or None
            return same
    found = type(error)(message, detail=detail)
    found.table, found.schema_id, found.column, found.constraint = error.table, error.schema_id, error.column, error.constraint
    return found
