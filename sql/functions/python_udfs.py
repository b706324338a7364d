"""Python UDFs: Python functions that DuckDB calls, so that a function returns the same on single rows and in queries.

    define("reverse(text) -> text", duckdb="{udf}", evaluate=…)
        single rows    the evaluator calls the Python function
        queries        the SQL is "py reverse(text)"(column), and DuckDB passes Arrow arrays to the same Python function

A UDF takes about 2 µs per row, some twenty times longer than DuckDB's functions.  So the SQL can call DuckDB's function for values
where both agree: `(CASE WHEN contains({0}, 'ß') THEN {udf} ELSE upper({0}) END)`.

Invariants:
- A UDF is immutable: DuckDB can call it once for equal arguments, or during planning.

Not here: registering UDFs with DuckDB, and converting arrays (`dsdb.sql.duckdb.runtime.python_functions`).
"""

import json
import re
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.errors import SqlError
from dsdb.sql.types.sql_type import UUID, SqlType

ColumnFunction: TypeAlias = Callable[..., Any]
"""Computes a function for many rows at once: Arrow arrays → an Arrow array.  It never raises.  It returns None for arguments that it does
not handle, or that are wrong; the function on datums then takes them one by one."""


class PythonUdf(msgspec.Struct, frozen=True):
    """A Python function on datums that DuckDB can call.  strict: whether the result is NULL if an argument is, without a call."""

    arguments: tuple[SqlType, ...]
    result: SqlType
    evaluate: Callable[..., Any]
    strict: bool = True
    on_columns: ColumnFunction | None = None


PYTHON_UDFS: dict[str, PythonUdf] = {}
"""All UDFs by their name in DuckDB.  Nodes send each other SQL with these names, so a name never changes its meaning."""
_UDF_CALLS = re.compile(r'"(py [^"]+)"\(')


def udfs_in(sql: str) -> frozenset[str]:
    """Return the names of the UDFs that a query calls.  A stage from another node has only its text."""
    return frozenset(_UDF_CALLS.findall(sql))


def duckdb_message(error: SqlError) -> str:
    """Return the text in which an error passes through DuckDB (`dsdb.sql.duckdb.runtime.duckdb_errors`)."""
    return f"[{error.sqlstate}]{json.dumps([error.message, error.detail, error.hint])}"


def define_udf(
    signature: str,
    arguments: Sequence[SqlType],
    result: SqlType,
    evaluate: Callable[..., Any],
    *,
    strict: bool = True,
    on_columns: ColumnFunction | None = None,
) -> str:
    """Add a UDF.  Return its quoted name in DuckDB's SQL."""
    name = f"py {signature}"
    assert name not in PYTHON_UDFS, name
    PYTHON_UDFS[name] = PythonUdf(tuple(arguments), result, evaluate, strict, on_columns)
    return f'"{name}"'


def define_volatile_udf(signature: str, arguments: Sequence[SqlType], result: SqlType, evaluate: Callable[..., Any]) -> str:
    """Add a UDF that is called for each row, because it gets a random last argument.  Return the template of a call."""
    name = define_udf(signature, [*arguments, UUID], result, lambda *values: evaluate(*values[:-1]))
    return f"{name}({'{all}, ' if arguments else ''}uuid())"
