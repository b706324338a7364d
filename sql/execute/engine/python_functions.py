"""Registers the Python functions that the engine's SQL calls (`dsdb.sql.functions.python_udfs`), each at its first use.

    "py reverse(text)"(a)  ─▶  Arrow array of up to 2,048 rows ─▶ datums ─▶ reverse ─▶ Arrow array

Registering a function takes about a millisecond, so registering all of them would slow the start of a node.

Invariants:
- An SQL error keeps its SQLSTATE through the engine, in brackets before the message (`engine_errors`).
"""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import duckdb
import pyarrow as pa
from duckdb.func import FunctionNullHandling, PythonUDFType

from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import ProgramLimitError, SqlError
from dsdb.sql.functions.arrays.engine import ARRAY_MACROS
from dsdb.sql.functions.decimals import ENGINE_MACROS
from dsdb.sql.functions.python_udfs import PYTHON_UDFS, UDF_CALLS, PythonUdf
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow, with_items
from dsdb.storage.errors import ValueRangeError

BATCH_LENGTH_MAX = 128 * 1024 * 1024
"""Total characters or bytes that a function may return for the rows of one call."""

_ENGINE_BOOL = pa.bool8()
_MACROS = (*ENGINE_MACROS, *ARRAY_MACROS)
_MACRO_CALLS = re.compile(rf"\b({'|'.join(macro.partition('(')[0] for macro in _MACROS)})\(")


def calls_functions(sql: str) -> bool:
    """Say whether a text calls functions that dsdb defines in the engine.  Older versions may lack them."""
    return UDF_CALLS.search(sql) is not None or _MACRO_CALLS.search(sql) is not None


class UdfError(Exception):
    """An SQL error that passes through the engine, which keeps only its text."""


class EngineFunctions:
    """The Python functions that are registered with one engine database."""

    def __init__(self, root: duckdb.DuckDBPyConnection) -> None:
        """root: the connection that is closed last, because the engine drops functions with the connection that registered them."""
        self._root = root
        self._known: set[str] = set()
        for macro in _MACROS:
            root.execute(f"CREATE OR REPLACE MACRO {macro}")

    def prepare(self, sql: str) -> None:
        """Register the functions that a text calls, unless they are known."""
        for name in UDF_CALLS.findall(sql):
            if name not in self._known and name in PYTHON_UDFS:
                function = PYTHON_UDFS[name]
                self._root.create_function(
                    name,
                    _on_arrays(function),
                    [duckdb.sqltype(engine_type(type_)) for type_ in function.arguments],
                    duckdb.sqltype(engine_type(function.result)),
                    type=PythonUDFType.ARROW,
                    # By default the engine accepts a NULL result only if an argument is NULL.
                    null_handling=FunctionNullHandling.SPECIAL,
                )
                self._known.add(name)


def _on_arrays(function: PythonUdf) -> Callable[..., pa.Array]:
    """Wrap a function of datums as a function of arrays.

    The engine counts the function's parameters, so each number of them needs its own lambda.
    """

    def run(*columns: pa.ChunkedArray) -> pa.Array:
        if function.on_columns is not None and (found := function.on_columns(*map(plain_array, columns, function.arguments))) is not None:
            return found
        try:
            values = map(evaluate, *(_datums(column, type_) for column, type_ in zip(columns, function.arguments)))
            return _array(list(_bounded(values) if has_length else values), function.result)
        except SqlError as error:
            raise UdfError(f"[{error.sqlstate}]{json.dumps([error.message, error.detail, error.hint])}") from None
        except ValueRangeError as error:
            raise UdfError(f"[{'22003' if function.result.is_numeric else '22008'}] {error}") from None

    evaluate = _strict(function.evaluate, len(function.arguments)) if function.strict else function.evaluate
    has_length = function.result.is_text or function.result.name is TypeName.BYTEA
    shapes: tuple[Callable[..., pa.Array], ...] = (
        lambda: run(),
        lambda a: run(a),
        lambda a, b: run(a, b),
        lambda a, b, c: run(a, b, c),
        lambda a, b, c, d: run(a, b, c, d),
        lambda a, b, c, d, e: run(a, b, c, d, e),
        lambda a, b, c, d, e, f: run(a, b, c, d, e, f),
        lambda a, b, c, d, e, f, g: run(a, b, c, d, e, f, g),
    )
    return shapes[len(function.arguments)]


def _strict(evaluate: Callable[..., Any], count: int) -> Callable[..., Any]:
    if count == 1:
        return lambda value: None if value is None else evaluate(value)
    if count == 2:
        # `None in values` would compare each value, which is slow for a Decimal.
        return lambda one, other: None if one is None or other is None else evaluate(one, other)
    return lambda *values: None if None in values else evaluate(*values)


def _datums(column: pa.ChunkedArray, type_: SqlType) -> list[Any]:
    return array_to_datums(layout_column(0, type_), plain_array(column, type_))


def plain_array(column: pa.ChunkedArray, type_: SqlType) -> pa.Array:
    """Give an argument that the engine passes the Arrow type of its SQL type."""
    array: Any = column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
    if array.type == _ENGINE_BOOL:
        return array.storage.cast(pa.bool_())
    if array.type == pa.list_(_ENGINE_BOOL):
        array = with_items(array, array.flatten().storage.cast(pa.bool_()))
    array = without_uuids(array)
    if (type_.element or type_).name is TypeName.TIMESTAMPTZ:
        # The engine names the time zone of the machine here, although the values are in UTC.
        moment = pa.timestamp("us", tz="UTC")
        array = array.cast(pa.list_(moment) if type_.is_array else moment)
    return array


def _bounded(values: Iterator[Any]) -> Iterator[Any]:
    length = 0
    for value in values:
        length += 0 if value is None else len(value)
        if length > BATCH_LENGTH_MAX:
            raise ProgramLimitError("the texts that a function gives are too long together")
        yield value


def _array(values: list[Any], type_: SqlType) -> pa.Array:
    return with_uuids(datums_to_arrow(layout_column(0, type_), values))


def with_uuids(array: pa.Array) -> pa.Array:
    """Give an array of 16-byte values, or of lists of them, the Arrow type that the engine reads as UUID."""
    if array.type == pa.binary(16):
        return pa.ExtensionArray.from_storage(pa.uuid(), array)
    return with_items(array, with_uuids(array.flatten())) if array.type == pa.list_(pa.binary(16)) else array


def without_uuids(array: pa.Array) -> pa.Array:
    """Undo `with_uuids`."""
    if isinstance(array, pa.ExtensionArray):
        return array.storage
    return with_items(array, without_uuids(array.flatten())) if array.type == pa.list_(pa.uuid()) else array
