"""Errors in the definition of a routine, and hints for definitions that are refused."""

from dsdb.sql.errors.base import SqlError


class InvalidFunctionDefinitionError(SqlError):
    """The arguments, result, options and body of a routine do not fit together."""

    sqlstate = "42P13"


class DuplicateFunctionError(SqlError):
    """The schema has a routine of this name and these argument types."""

    sqlstate = "42723"


INHERITANCE_HINT = "Create a table of its own, perhaps with LIKE, and a view with UNION ALL that reads them together."
