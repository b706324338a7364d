"""Lets one query of the engine call functions of plpyarrow.

The engine's threads do not know which query they work for.  So each run registers the functions under names of its own, which lead to its
workers.
"""

import contextlib
import inspect
from collections.abc import Callable, Iterator, Sequence
from itertools import count

import duckdb
import pyarrow as pa
from duckdb.func import FunctionNullHandling, PythonUDFType

from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.execute.engine.python_functions import plain_array, with_uuids
from dsdb.sql.execute.python.vectors import EngineWorkers, messages_of
from dsdb.sql.python.vector_functions import VectorFunction, with_names

_runs = count()


@contextlib.contextmanager
def with_functions(
    connection: duckdb.DuckDBPyConnection, sql: str, functions: Sequence[VectorFunction], workers: EngineWorkers
) -> Iterator[str]:
    """Register functions for a while, and yield the text that calls them.  Raises duckdb.Error; the first SqlError of a call."""
    run = next(_runs)
    with contextlib.ExitStack() as registered:
        for function in functions:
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
