"""Registers the Python functions (`dsdb.sql.functions.python_udfs`) and the macros that DuckDB's SQL calls, each at its first use.

    "py reverse(text)"(a)  ─▶  Arrow array of up to 2,048 rows ─▶ datums ─▶ reverse ─▶ Arrow array

Registering one takes a millisecond or two, so registering all of them would slow the first query of a node.

Invariants:
- An SQL error keeps its SQLSTATE through DuckDB, in brackets before the message (`duckdb_errors`).
- A call holds few of its values as Python objects at a time, and its result counts in the memory of sessions.
- DuckDB does not say which query makes a call.  A call is stopped once all queries that may have made it are cancelled or over.
"""

import itertools
import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple

import duckdb
import pyarrow as pa
from duckdb.func import FunctionNullHandling, PythonUDFType

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.duckdb.jsonb import JSON_MACROS
from dsdb.sql.duckdb.runtime.call_counts import CALL_COUNTS, CallCounts
from dsdb.sql.errors import ProgramLimitError, SqlError
from dsdb.sql.functions.aggregates.statistics import SPREAD_MACROS
from dsdb.sql.functions.arrays.duckdb_calls import ARRAY_MACROS
from dsdb.sql.functions.decimals import DUCKDB_MACROS
from dsdb.sql.functions.python_udfs import PYTHON_UDFS, PythonUdf, duckdb_message, udfs_in
from dsdb.sql.resources.memory_budget import ACCOUNT, RESULTS_NEED, TEXTS_TOO_LONG, Account, Holding
from dsdb.sql.resources.stoppable_work import StoppableWork, WorkStopped
from dsdb.sql.types.builtin.times import TIME_MACROS
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow, with_items
from dsdb.storage.errors import ValueRangeError

BATCH_LENGTH_MAX = 128 * 1024 * 1024
"""Total characters or bytes that a function may return for the rows of one call."""

SLICE_BYTES = 1 << 20
"""Arguments that are converted to datums at a time, and results that are converted from them."""
ITEM_BYTES = 8
"""Least memory of an array's item."""

_DUCKDB_BOOL = pa.bool8()
MACROS = {macro.partition("(")[0]: macro for macro in (*DUCKDB_MACROS, *SPREAD_MACROS, *ARRAY_MACROS, *TIME_MACROS, *JSON_MACROS)}
"""Definitions by name.  A macro calls only earlier ones."""
_MACRO_CALLS = re.compile(rf"\b(invoke|{'|'.join(MACROS)})\(")


def calls_functions(sql: str) -> bool:
    """Say whether a text calls functions that dsdb defines in DuckDB.  Older versions may lack them."""
    return bool(udfs_in(sql)) or _MACRO_CALLS.search(sql) is not None


class UdfError(Exception):
    """An SQL error that passes through DuckDB, which keeps only its text."""


class _Query(NamedTuple):
    """A running query.  number: from the same count as the calls; names: of its functions."""

    number: int
    names: frozenset[str]
    account: Account
    counts: CallCounts | None


class DuckdbFunctions:
    """The Python functions and macros that are registered with one DuckDB database."""

    def __init__(self, root: duckdb.DuckDBPyConnection) -> None:
        """root: the connection that is closed last, because DuckDB drops functions with the connection that registered them."""
        self._root = root
        self._known: set[str] = set()
        self._numbers = itertools.count()
        self._queries: dict[int, _Query] = {}
        self._calls: dict[int, tuple[str, StoppableWork]] = {}
        """The running calls with the names of their functions, by their numbers."""
        self._missing_macros = dict(MACROS)
        self._defining = threading.Lock()
        """Protects `_missing_macros`."""

    def define_macros(self, connection: duckdb.DuckDBPyConnection, sql: str) -> None:
        """Define the missing macros whose names occur in a query, and those that they call.  Blocks.  Raises duckdb.Error."""
        text, needed = sql.lower(), list[str]()
        with self._defining:
            for name in reversed(self._missing_macros):
                if name in text or any(name in MACROS[caller] for caller in needed):
                    needed.append(name)
            for name in reversed(needed):
                # An interrupted definition may have taken effect.
                connection.execute(f"CREATE OR REPLACE MACRO {MACROS[name]}")
                del self._missing_macros[name]

    def prepare(self, sql: str) -> int:
        """Register the Python functions that a query calls, unless they are known.  Return its number, for `end`."""
        query = _Query(next(self._numbers), udfs_in(sql), ACCOUNT.get(), CALL_COUNTS.get())
        self._register(sorted(query.names))
        self._queries[query.number] = query
        return query.number

    def end(self, number: int) -> None:
        """Note that a query is cancelled or over, and stop the calls that no running query can have made."""
        self._queries.pop(number, None)
        for call, (name, work) in self._calls.copy().items():
            if not self._callers(name, call):
                work.stop()

    def _callers(self, name: str, call: int) -> list[_Query]:
        return [query for query in self._queries.copy().values() if query.number < call and name in query.names]

    def _call(self, name: str, *columns: pa.ChunkedArray) -> pa.Array:
        number, work = next(self._numbers), StoppableWork()
        self._calls[number] = (name, work)
        try:
            if not (callers := self._callers(name, number)):
                raise WorkStopped
            # The memory of one of several possible callers counts only for the node.
            token = ACCOUNT.set(callers[0].account if len(callers) == 1 else Account(callers[0].account.budget))
            begun = time.perf_counter()
            try:
                return work.run(partial(_on_arrays, PYTHON_UDFS[name], columns))
            finally:
                ACCOUNT.reset(token)
                rows, seconds = len(columns[0]) if columns else 1, time.perf_counter() - begun
                for counts in filter(None, [caller.counts for caller in callers]):
                    counts.add(name, rows / len(callers), seconds / len(callers))
        except WorkStopped:
            raise UdfError("[57014] the query was cancelled") from None
        finally:
            del self._calls[number]

    def _register(self, names: Sequence[str]) -> None:
        for name in names:
            if name not in self._known and name in PYTHON_UDFS:
                function = PYTHON_UDFS[name]
                self._root.create_function(
                    name,
                    _with_parameters(partial(self._call, name), len(function.arguments)),
                    [self._root.sqltype(duckdb_type(type_)) for type_ in function.arguments],
                    self._root.sqltype(duckdb_type(function.result)),
                    type=PythonUDFType.ARROW,
                    # By default DuckDB accepts a NULL result only if an argument is NULL.
                    null_handling=FunctionNullHandling.SPECIAL,
                )
                self._known.add(name)


def _on_arrays(function: PythonUdf, columns: Sequence[pa.ChunkedArray]) -> pa.Array:
    """Call a function of datums with arrays."""
    if function.strict and any(column.null_count == len(column) for column in columns):
        return _array([None] * len(columns[0]), function.result)
    if function.on_columns is not None and (found := function.on_columns(*map(plain_array, columns, function.arguments))) is not None:
        return found
    evaluate = _strict(function.evaluate, len(function.arguments)) if function.strict else function.evaluate
    rows = len(columns[0])
    step = max(rows * SLICE_BYTES // max(sum([column.nbytes for column in columns]), SLICE_BYTES), 1)
    values = itertools.chain.from_iterable(
        map(evaluate, *(_datums(column.slice(at, step), type_) for column, type_ in zip(columns, function.arguments)))
        for at in range(0, rows, step)
    )
    try:
        return _long_array(values, function.result) if _has_length(function.result) else _array(list(values), function.result)
    except SqlError as error:
        raise UdfError(duckdb_message(error)) from None
    except ValueRangeError as error:
        raise UdfError(f"[{'22003' if function.result.is_numeric else '22008'}] {error}") from None


def _with_parameters(run: Callable[..., pa.Array], count: int) -> Callable[..., pa.Array]:
    """Return a function with so many parameters, because DuckDB counts them."""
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
    return shapes[count]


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
    """Give an argument that DuckDB passes the Arrow type of its SQL type."""
    array: Any = column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
    if array.type == _DUCKDB_BOOL:
        return array.storage.cast(pa.bool_())
    if array.type == pa.list_(_DUCKDB_BOOL):
        array = with_items(array, array.flatten().storage.cast(pa.bool_()))
    array = without_uuids(array)
    if (type_.element or type_).name is TypeName.TIMESTAMPTZ:
        # DuckDB names the time zone of the machine here, although the values are in UTC.
        moment = pa.timestamp("us", tz="UTC")
        array = array.cast(pa.list_(moment) if type_.is_array else moment)
    return array


def _has_length(type_: SqlType) -> bool:
    return type_.is_array or type_.kind in (Kind.TEXT, Kind.BYTES)


def _long_array(values: Iterator[Any], type_: SqlType) -> pa.Array:
    """Convert values of any length, a slice at a time.  Raises ProgramLimitError, OutOfMemoryError."""
    arrays: list[pa.Array] = []
    part: list[Any] = []
    length, length_max = 0, SLICE_BYTES // ITEM_BYTES if type_.is_array else SLICE_BYTES
    with closing(Holding()) as holding:
        for value in values:
            part.append(value)
            length += 0 if value is None else len(value)
            if length > length_max:
                arrays.append(_array(part, type_))
                part, length, size = [], 0, sum([array.nbytes for array in arrays])
                if size > BATCH_LENGTH_MAX and (type_.is_text or type_.name is TypeName.BYTEA):
                    raise ProgramLimitError(TEXTS_TOO_LONG)
                holding.cover_or_fail(size, RESULTS_NEED)
        return pa.concat_arrays([*arrays, _array(part, type_)]) if arrays else _array(part, type_)


def _array(values: list[Any], type_: SqlType) -> pa.Array:
    return with_uuids(datums_to_arrow(layout_column(0, type_), values))


def with_uuids(array: pa.Array) -> pa.Array:
    """Give an array of 16-byte values, or of lists of them, the Arrow type that DuckDB reads as UUID."""
    if array.type == pa.binary(16):
        return pa.ExtensionArray.from_storage(pa.uuid(), array)
    return with_items(array, with_uuids(array.flatten())) if array.type == pa.list_(pa.binary(16)) else array


def without_uuids(array: pa.Array) -> pa.Array:
    """Undo `with_uuids`."""
    if isinstance(array, pa.ExtensionArray):
        return array.storage
    return with_items(array, without_uuids(array.flatten())) if array.type == pa.list_(pa.uuid()) else array
