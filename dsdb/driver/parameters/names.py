"""Named parameters: a dictionary of values for `:name` or `%(name)s`, which become `$1`, `$2`, … for the node.

    SELECT :a::int, ':a', x[1:a], %(b)s      {"a": 1, "b": 2}  ─▶  SELECT $1::int, ':a', x[1:a], $2      [1, 2]

With the paramstyle pyformat, as in psycopg, a list has the values for `%s`, and `%%` is a percent sign, even in quotes.

Invariants:
- Apart from that, text in quotes and comments stays as it is, and so do casts and slices.
- A statement with values for `?` or `$1` means the same in each paramstyle.
- A name that occurs several times is one parameter.

Not here: template strings (`templates`), whose module is imported at the first of them.
"""

import copy
import functools
import itertools
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from string.templatelib import Template
from typing import Any, TypeAlias

from dsdb.driver.adapt import column_values, is_column, not_a_list
from dsdb.driver.parameters.bad_rows import of_row
from dsdb.errors import ProgrammingError
from dsdb.sql.text.plurals import counted
from dsdb.sql.text.scanner import substituted

_PLACEHOLDER = re.compile(r"(?<![:\w\])]):(?P<colon>[^\W\d]\w*)|%\((?P<percent>\w+)\)s")
_PERCENT = re.compile(r"%%|%(?:\((?P<name>[^()]+)\))?[sbt](?!\w)")
_CONSTANT_TYPES = frozenset({int, float, str, bytes, bool, type(None), Decimal, date, datetime})
"""The most frequent types of values that cannot change."""
_FRAMES = frozenset({("pandas", "DataFrame"), ("polars", "DataFrame"), ("pyarrow", "Table"), ("pyarrow", "RecordBatch")})
_FRAME_ROWS = 4_096
"""Rows of a frame that become Python values at a time."""

Parameters: TypeAlias = Sequence[Any] | Mapping[str, Any]


class _NoParameters(tuple[Any, ...]):
    """Tells a call without parameters from one with `()`: psycopg keeps `%%` only in the first."""

    __slots__ = ()


NO_PARAMETERS: Sequence[Any] = _NoParameters()


def with_numbers(sql: str | Template, parameters: Parameters | None, paramstyle: str = "qmark") -> tuple[str, Sequence[Any]]:
    """Return a statement with the node's placeholders, and its values as a list.  Raises ProgrammingError."""
    if not isinstance(sql, str):
        from dsdb.driver.parameters.templates import statement_of

        return statement_of(sql, parameters)
    if parameters is None or parameters is NO_PARAMETERS:
        return sql, ()
    if paramstyle != "qmark":
        text, names = _pyformat(sql, parameters)
        return text, (_in_order(names, parameters) if names else ()) if isinstance(parameters, Mapping) else _as_list(parameters)
    if type(parameters) is list or type(parameters) is tuple:
        return sql, parameters
    if not isinstance(parameters, Mapping):
        return sql, _as_list(parameters)
    text, names = _numbered(sql)
    return text, _in_order(names, parameters)


def with_numbered_rows(sql: object, rows: Iterable[Parameters], paramstyle: str = "qmark") -> tuple[str, Iterable[Sequence[Any]]]:
    """Do the same for a statement and many rows, all of which are lists or all dictionaries, or for the rows of a frame."""
    if not isinstance(sql, str):
        from dsdb.driver.parameters.templates import not_for_many

        raise not_for_many(sql)
    iterator = iter(rows) if isinstance(rows, (list, tuple)) else _rows_of(sql, rows, paramstyle)
    first = next(iterator, None)
    if first is None:
        return sql, ()
    all_rows = itertools.chain([first], iterator)
    if not isinstance(first, Mapping):
        return with_numbers(sql, first, paramstyle)[0], map(_listed, all_rows, itertools.count(1))
    text, names = _numbered(sql) if paramstyle == "qmark" else _pyformat(sql, first)
    return text, (_row_in_order(names, row, number) for number, row in enumerate(all_rows, 1))


def _is_frame(value: object) -> bool:
    return any((kind.__module__.partition(".")[0], kind.__name__) in _FRAMES for kind in type(value).__mro__)


def _rows_of(sql: str, rows: Any, paramstyle: str) -> Iterator[Parameters]:
    """Return the rows of an iterable or a frame.  Iterating over a frame would give its columns or their names."""
    if not _is_frame(rows):
        return map(_copied, rows)
    if not (_numbered(sql) if paramstyle == "qmark" else _numbered_percents(sql))[1]:
        return _frame_rows(rows)
    names = list(rows.columns if hasattr(rows, "iloc") or not hasattr(rows, "column_names") else rows.column_names)
    if len(set(names)) < len(names):
        raise ProgrammingError("the frame has several columns of the same name", sqlstate="42702", hint="Rename them.")
    return (dict(zip(names, row)) for row in _frame_rows(rows))


def _frame_rows(frame: Any) -> Iterator[tuple[Any, ...]]:
    for start in range(0, len(frame), _FRAME_ROWS):
        if hasattr(frame, "iloc"):
            columns = [column for _, column in frame.iloc[start : start + _FRAME_ROWS].items()]
        else:
            columns = list(frame.slice(start, _FRAME_ROWS))
        yield from zip(*map(column_values, columns))


def _as_list(row: Any) -> Any:
    """Return a row of NumPy, pandas or Polars as a list.  Other rows stay as they are."""
    if isinstance(row, (list, tuple)):
        return row
    if _is_frame(row):
        raise not_a_list(row)
    if type(row).__module__ == "numpy" and (row.ndim or row.dtype.names):
        return list(row)
    return column_values(row) if is_column(row) else row


def _copied(row: Any) -> Any:
    """Copy what an iterator could change for its next row, because rows are collected before they are sent."""
    if isinstance(row, (list, tuple)):
        return tuple(row) if _CONSTANT_TYPES.issuperset(map(type, row)) else tuple(map(_copied_value, row))
    return {name: _copied_value(value) for name, value in row.items()} if isinstance(row, Mapping) else row


def _copied_value(value: Any) -> Any:
    is_mutable = isinstance(value, (list, dict, bytearray)) or type(value).__name__ == "ndarray"
    return copy.deepcopy(value) if is_mutable else value


@functools.lru_cache(maxsize=512)
def _numbered(sql: str) -> tuple[str, tuple[str, ...]]:
    """Return a statement with numbered parameters, and their names in the order of the numbers."""
    names: dict[str, int] = {}

    def number(match: re.Match[str]) -> str:
        name = match["colon"] or match["percent"]
        # Spaces keep the positions in error messages right.
        return f"${names.setdefault(name, len(names) + 1)}".ljust(len(match[0]))

    return substituted(_PLACEHOLDER, sql, number), tuple(names)


def _pyformat(sql: str, parameters: Parameters) -> tuple[str, tuple[str, ...]]:
    """Do what `_numbered` does for psycopg's placeholders, and check that the parameters are of their kind."""
    text, names, unnamed = _numbered_percents(sql)
    is_named = isinstance(parameters, Mapping)
    if (unnamed and is_named) or (names and not is_named):
        hint = "Give a list for %s, or a dictionary for %(name)s.  A statement cannot have both."
        raise ProgrammingError("the parameters do not fit the statement's placeholders", sqlstate="42P02", hint=hint)
    if isinstance(parameters, list | tuple) and len(parameters) != unnamed:
        if not unnamed:
            return sql, ()
        message = f"the statement has {counted(unnamed, 'placeholder')}, but got {counted(len(parameters), 'value')}"
        raise ProgrammingError(message, sqlstate="42P02")
    return text, names


@functools.lru_cache(maxsize=512)
def _numbered_percents(sql: str) -> tuple[str, tuple[str, ...], int]:
    """Return a statement with numbered parameters, their names, and the number of those without a name."""
    names: dict[str, int] = {}
    unnamed = itertools.count(1)

    def number(match: re.Match[str]) -> str | None:
        if match[0] == "%%":
            return None
        return f"${names.setdefault(match['name'], len(names) + 1) if match['name'] else next(unnamed)}".ljust(len(match[0]))

    return substituted(_PERCENT, sql, number).replace("%%", "%"), tuple(names), next(unnamed) - 1


def _in_order(names: Sequence[str], values: Parameters) -> list[Any]:
    if not isinstance(values, Mapping):
        raise ProgrammingError("some rows of parameters are dictionaries, and others are not")
    for name in names:
        if name not in values:
            hint = f"The dictionary has these names: {', '.join(map(repr, values))}." if values else "The dictionary is empty."
            raise ProgrammingError(f"the parameter {name!r} has no value", sqlstate="42P02", hint=hint)
    if values and not names:
        raise ProgrammingError(
            "the values have names, and the statement has no named parameters",
            sqlstate="42P02",
            hint="Write :name in the statement, or give a list for `?`.",
        )
    return [values[name] for name in names]


def _row_in_order(names: Sequence[str], values: Parameters, number: int) -> list[Any]:
    try:
        return _in_order(names, values)
    except ProgrammingError as error:
        raise of_row(error, number) from None


def _listed(values: Parameters, number: int) -> Sequence[Any]:
    # Asking for the type first saves half a second for a million rows.
    if type(values) is tuple or type(values) is list:
        return values
    if isinstance(values, Mapping):
        raise of_row(ProgrammingError("some rows of parameters are dictionaries, and others are not"), number)
    row: Sequence[Any] = _as_list(values)
    return row
