"""Runs functions of plpyarrow: an Arrow array for each argument in, one array of the same length out."""

import keyword
from collections.abc import Callable
from functools import lru_cache
from typing import Any

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.python.messages import ArrowCall, ArrowSource, Failure, Returned
from dsdb.worker.exceptions import ConversionError
from dsdb.worker.sources import ENTRY, compiled, failure

FUNCTIONS_MAX = 32
"""Functions whose SD a worker keeps."""


class _Function:
    """A function with its SD."""

    def __init__(self, encoded: bytes) -> None:
        self.definition = msgspec.msgpack.decode(encoded, type=ArrowSource)
        self._arguments = pa.ipc.read_schema(pa.py_buffer(self.definition.arguments))
        self._result = pa.ipc.read_schema(pa.py_buffer(self.definition.result))
        self._entry: Callable[..., Any] | None = None

    def run(self, data: bytes) -> memoryview:
        """Return the serialised results for a serialised batch."""
        batch = pa.ipc.read_record_batch(pa.py_buffer(data), self._arguments)
        if not self.definition.is_strict or not any(column.null_count for column in batch.columns):
            values = self._values(batch)
        else:
            is_known = batch.column(0).is_valid()
            for column in batch.columns[1:]:
                is_known = pc.and_(is_known, column.is_valid())
            places = pc.if_else(is_known, pc.subtract(pc.cumulative_sum(is_known.cast(pa.int32())), 1), None)
            values = self._values(batch.filter(is_known)).take(places)
        return memoryview(pa.record_batch([values], schema=self._result).serialize())

    def _values(self, batch: pa.RecordBatch) -> pa.Array:
        wanted = self._result.field(0).type
        if not batch.num_rows:
            return pa.array([], wanted)
        self._entry = self._entry or self._define()
        values = _as_array(self._entry(batch.columns, *batch.columns), wanted)
        if len(values) != batch.num_rows:
            raise ConversionError("22000", f"the function returned {len(values)} values for {batch.num_rows} rows")
        return values

    def _define(self) -> Callable[..., Any]:
        source = self.definition.source
        is_usable = [name.isidentifier() and not keyword.iskeyword(name) and name != "args" for name in source.names]
        names = [name if is_usable[at] else f"__argument_{at}__" for at, name in enumerate(source.names)]
        variables: dict[str, Any] = {"__name__": "__main__", "SD": {}}
        exec(compiled(source.body, ", ".join(["args", *names])), variables)
        entry: Callable[..., Any] = variables[ENTRY]
        return entry


def _as_array(values: Any, wanted: pa.DataType) -> pa.Array:
    """Convert an array of Arrow, NumPy, pandas or Polars, or a list, without loss.  Raises ConversionError."""
    if isinstance(values, str | bytes | dict | pa.Scalar) or not hasattr(values, "__len__"):
        raise ConversionError("42804", f"the function returned {type(values).__name__}, not an array with a value for each row")
    try:
        if hasattr(values, "__arrow_c_stream__") and not isinstance(values, pa.ChunkedArray):
            values = pa.chunked_array(values)
        if isinstance(values, pa.ChunkedArray):
            values = values.combine_chunks()
        elif isinstance(values, list | tuple):
            values = [None if type(value).__name__ in ("NAType", "NaTType") else value for value in values]  # pandas' missing values
            # pyarrow would cut the fractions off floats for a type of integers.
            values = pa.array(values, None if pa.types.is_integer(wanted) else wanted)
        elif getattr(values, "ndim", 1) == 2 and pa.types.is_list(wanted):
            values = pa.FixedSizeListArray.from_arrays(pa.array(values.reshape(-1)), values.shape[1])
        elif not isinstance(values, pa.Array):
            values = pa.array(values)
        return values if values.type == wanted else values.cast(wanted, safe=not pa.types.is_floating(wanted))
    except (pa.ArrowInvalid, pa.ArrowTypeError, pa.ArrowNotImplementedError, OverflowError) as error:
        raise ConversionError("42804", f"the function's result cannot be converted to {wanted}: {error}") from None


_function = lru_cache(FUNCTIONS_MAX)(_Function)


def call_on_arrays(call: ArrowCall) -> Returned | Failure:
    """Run a function for a batch."""
    function = _function(call.function)
    try:
        return Returned(function.run(call.batch))
    except BaseException as error:  # the root of a call: the node gets it, also SystemExit
        return failure(function.definition.source, error)
