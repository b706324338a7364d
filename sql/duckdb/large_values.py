"""Passes large parameter values to DuckDB as tables, not as text in the SQL.

    length($1)      ─▶  length((SELECT v FROM value_1))      and     value_1: [15 MiB]
    unnest($1)      ─▶  unnest((SELECT v FROM value_1_ints)) and     value_1_ints: [[1, 2, 5, …]]

This happens only inside `with large_values_as_tables()`, for callers that can pass the tables to DuckDB.  Elsewhere the SQL contains
the values.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

import pyarrow as pa

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.arrays import Array, ShapedArray
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError

LARGE_VALUE_MIN = 64 << 10
"""Length of the shortest value that gets a table, in characters or bytes.  Shorter ones cost less in the text."""

LONG_LIST_MIN = 200
"""Length of the shortest array that gets a table."""

_tables: ContextVar[dict[str, pa.Table] | None] = ContextVar("tables of large values", default=None)


@contextmanager
def large_values_as_tables() -> Iterator[dict[str, pa.Table]]:
    """Make `render` print large parameters as reads of tables.  Yields the tables by name, which are complete after printing."""
    tables: dict[str, pa.Table] = {}
    token = _tables.set(tables)
    try:
        yield tables
    finally:
        _tables.reset(token)


@contextmanager
def large_values_in_text() -> Iterator[None]:
    """Make `render` print all values in the text, for places where DuckDB takes no sub-query."""
    token = _tables.set(None)
    try:
        yield
    finally:
        _tables.reset(token)


def duckdb_tables() -> dict[str, pa.Table] | None:
    """Return the tables of `large_values_as_tables`, for the caller to add one; None if all values belong in the text."""
    return _tables.get()


def move_to_table(number: int, value: Datum, type_: SqlType) -> str | None:
    """Put a parameter's value into a table.  Return the SQL that reads it, or None if the value belongs in the text."""
    tables, name = _tables.get(), _name(number)
    if tables is None:
        return None
    if isinstance(value, str | bytes) and len(value) >= LARGE_VALUE_MIN:
        tables[name] = pa.table({"v": pa.array([value])})
        return f"(SELECT v FROM {name})"
    if type_.element is None or not isinstance(value, tuple | ShapedArray) or not _is_large(value):
        return None
    name = f"{name}_{type_.element.name.name.lower()}s"
    if name not in tables:
        try:
            tables[name] = pa.table({"v": datums_to_arrow(layout_column(0, type_), [value])})
        except ValueRangeError:
            return None  # DuckDB reads it from the text, or names the error
    return f"(SELECT CAST(v AS {duckdb_type(type_)}) FROM {name})"


def _is_large(items: Array) -> bool:
    return len(items) >= LONG_LIST_MIN or sum([len(item) for item in items if isinstance(item, str | bytes)]) >= LARGE_VALUE_MIN


def _name(number: int) -> str:
    # Values of policies have negative numbers.
    return f"value_{number}" if number > 0 else f"policy_value_{-number}"
