"""Lets one query of the engine call functions of plpyarrow.

The engine's threads do not know which query they work for.  So each run registers the functions under names of its own, which lead to its
workers.
"""

import contextlib
import inspect
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import count

import duckdb
import pyarrow as pa
from duckdb.func import FunctionNullHandling, PythonUDFType

from dsdb.sql.duckdb.casts import engine_type
from dsdb.sql.duckdb.engine.call_steps import Step
from dsdb.sql.duckdb.engine.python_functions import plain_array, with_uuids
from dsdb.sql.duckdb.engine.python_vectors import BatchSize, EngineWorkers, messages_of
from dsdb.sql.python.vector_functions import VectorFunction, with_names

JOINED_ROWS, JOINED_BYTES = 262_144, 8 << 20
"""The rows of a step are collected up to one of these sizes, and then shared among the workers."""
_runs = count()


@contextlib.contextmanager
def with_functions(
    connection: duckdb.DuckDBPyConnection, sql: str, functions: Sequence[VectorFunction], workers: EngineWorkers
) -> Iterator[str]:
    """Register the functions that a text calls for a while, and yield its new form.  Raises duckdb.Error; the first SqlError of a call."""
    run = next(_runs)
    with contextlib.ExitStack() as registered:
        for function in [function for function in functions if function.engine_name in sql]:
            connection.create_function(
                name := f"{function.engine_name} {run}",
                _on_arrays(function, workers),
                [duckdb.sqltype(engine_type(type_)) for type_ in function.arguments],
                duckdb.sqltype(engine_type(function.result)),
                type=PythonUDFType.ARROW,
                null_handling=FunctionNullHandling.SPECIAL,
            )
            registered.callback(_remove, connection, name)
        try:
            yield with_names(sql, lambda name: f"{name} {run}")
        except duckdb.Error:
            if workers.error is not None:
                raise workers.error from None
            raise


def with_results(batches: Iterable[pa.RecordBatch], step: Step, workers: EngineWorkers) -> Iterator[pa.RecordBatch]:
    """Replace the arguments in the rows of a step by the results of its calls.  Raises SqlErrors."""
    calls = [(messages_of(function), function.arguments, BatchSize()) for _, function in step.calls]
    for batch in _joined(batches):
        columns, arguments = batch.columns[: step.kept], iter(batch.columns[step.kept :])
        for messages, types, size in calls:
            arrays = [plain_array(pa.chunked_array([next(arguments)]), type_) for type_ in types]
            columns.append(with_uuids(workers.call_in_parts(messages, pa.record_batch(arrays, schema=messages.schema), size)))
        yield pa.record_batch(columns, names=[*batch.schema.names[: step.kept], *[name for name, _ in step.calls]])


def _joined(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Concatenate batches, because the engine ends one with each chunk of its input."""
    waiting, rows, size = [], 0, 0
    for batch in batches:
        waiting.append(batch)
        rows, size = rows + len(batch), size + batch.get_total_buffer_size()
        if rows >= JOINED_ROWS or size >= JOINED_BYTES:
            yield pa.concat_batches(waiting)
            waiting, rows, size = [], 0, 0
    if rows:
        yield pa.concat_batches(waiting)


def _remove(connection: duckdb.DuckDBPyConnection, name: str) -> None:
    # After an internal error or an interrupt this fails too.  Report the first error.
    with contextlib.suppress(duckdb.Error):
        connection.remove_function(name)


def _on_arrays(function: VectorFunction, workers: EngineWorkers) -> Callable[..., pa.Array]:
    messages = messages_of(function)

    def run(*columns: pa.ChunkedArray) -> pa.Array:
        arrays = [plain_array(column, type_) for column, type_ in zip(columns, function.arguments)]
        return with_uuids(workers.call(messages, pa.record_batch(arrays, schema=messages.schema)))

    # The engine counts the parameters.
    parameters = [inspect.Parameter(name, inspect.Parameter.POSITIONAL_ONLY) for name in messages.schema.names]
    vars(run)["__signature__"] = inspect.Signature(parameters)
    return run
