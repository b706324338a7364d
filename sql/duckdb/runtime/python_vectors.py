"""Calls functions of plpyarrow: for one query of DuckDB from its threads, and for the row executor with a batch of rows.

    a batch of rows ─▶ Arrow stream ─▶ a worker ─▶ Arrow stream ─▶ checked ─▶ DuckDB

Invariants:
- A query has its workers before it takes one of DuckDB's connections, and never waits for more.
- A cancelled query kills the workers that compute for it, so that DuckDB's threads return.

DuckDB's threads do not know which query they work for.  So each run registers the functions under names of its own, which lead to its
workers.
"""

import contextlib
import inspect
import queue
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from functools import lru_cache
from itertools import count

import duckdb
import outcome
import pyarrow as pa
import pyarrow.compute as pc
import trio
from duckdb.func import FunctionNullHandling, PythonUDFType

from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.duckdb.runtime.call_steps import Step
from dsdb.sql.duckdb.runtime.python_functions import plain_array, with_uuids
from dsdb.sql.duckdb.runtime.python_pool import Worker, WorkerPool, error_of, read_message
from dsdb.sql.errors import CharacterError, DatetimeOverflowError, FeatureNotSupportedError, QueryCanceledError, SqlError
from dsdb.sql.functions.python_sources import CHECKED_TEXTS
from dsdb.sql.python.messages import ArrowCall, ArrowSource, Failure, Returned, encode
from dsdb.sql.python.port import WorkerLostError
from dsdb.sql.python.vector_functions import VectorFunction, with_names
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batch_of_rows, rows_of_batch
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.sql.types.vector_arrays import as_lists, from_lists
from dsdb.storage.datum import CALENDAR_BOUNDS, INFINITIES, Datum
from dsdb.storage.encoding.array_lists import headers_in

FUNCTIONS_MAX = 64
FIRST_CALL_ROWS, CALL_ROWS_MAX = 2_048, 65_536
CALL_BYTES, CALL_S = 512 << 10, 0.05
"""Calls get more rows until their arguments or results have this size, or they take this time.  Both are far below their limits."""


class Messages:
    """Writes the calls of a function, and reads their results."""

    def __init__(self, function: VectorFunction) -> None:
        self.name, self.digest = function.source.name, function.digest
        self.arguments = [ResultColumn(f"a{at}", type_) for at, type_ in enumerate(function.arguments)]
        self.result = ResultColumn("result", function.result)
        self.schema = arrow_schema(self.arguments)
        self._result_schema = _for_worker(batch_of_rows([], [self.result]), [self.result]).schema
        given = _for_worker(batch_of_rows([], self.arguments), self.arguments).schema
        schemas = [schema.serialize().to_pybytes() for schema in (given, self._result_schema)]
        self._function = encode(ArrowSource(function.source, schemas[0], schemas[1], function.is_strict))

    def call(self, batch: pa.RecordBatch) -> bytes:
        """Return the message for a batch of `schema`.  Raises FeatureNotSupportedError."""
        if any(column.type.is_array and headers_in(values) for column, values in zip(self.arguments, batch.columns)):
            message = f"{self.name} cannot take an array that has several dimensions, or does not begin at subscript 1"
            raise FeatureNotSupportedError(message, hint="Pass ARRAY(SELECT unnest(a)), or use the language plpython3u.")
        return encode(ArrowCall(self._function, memoryview(_for_worker(batch, self.arguments).serialize())))

    def values(self, data: bytearray) -> pa.Array:
        """Return the results in an answer.  Raises SqlErrors, WorkerLostError."""
        answer = read_message(data)
        if isinstance(answer, Failure):
            raise error_of(answer)
        try:
            if not isinstance(answer, Returned):
                raise TypeError("it is a request")
            values = pa.ipc.read_record_batch(pa.py_buffer(answer.value), self._result_schema).column(0)
            values.validate(full=True)
        except (pa.ArrowException, OSError, TypeError) as error:
            raise WorkerLostError(f"has sent invalid values: {error}") from None
        return self._checked(values)

    def _checked(self, values: pa.Array) -> pa.Array:
        """Refuse values that their type does not have, and give the others their usual form."""
        type_ = self.result.type
        if (own := vector_type(type_)) is not None:
            if (vectors := from_lists(values, type_)) is not None:
                return vectors
            return pa.array([None if each is None else own.of_array(each) for each in values.to_pylist()], pa.binary())
        items, kind = values.flatten() if type_.is_array else values, (type_.element or type_).kind
        if items.type == pa.string() and pc.any(pc.match_substring(items, "\0")).as_py():
            raise CharacterError(f"{self.name} has returned a text with a NUL character")
        if kind in INFINITIES:
            numbers = items.view(pa.int32() if items.type == pa.date32() else pa.int64())
            found = pc.min_max(numbers.filter(pc.not_equal(pc.abs(numbers), INFINITIES[kind]))).as_py()
            if found["min"] is not None and not CALENDAR_BOUNDS[kind][0] <= found["min"] <= found["max"] <= CALENDAR_BOUNDS[kind][1]:
                raise DatetimeOverflowError(f"{self.name} has returned a {type_.element or type_} out of range")
        if type_ not in CHECKED_TEXTS:
            return values
        return pa.array([None if text is None else format_text(parse_text(text, type_), type_) for text in values.to_pylist()], pa.string())


def _for_worker(batch: pa.RecordBatch, columns: Sequence[ResultColumn]) -> pa.RecordBatch:
    """Return a batch in which vectors are lists."""
    for place, column in enumerate(columns):
        if vector_type(column.type):
            batch = batch.set_column(place, column.name, as_lists(batch.column(place), column.type))
    return batch


messages_of = lru_cache(FUNCTIONS_MAX)(Messages)


async def call_for_rows(pool: WorkerPool, function: VectorFunction, rows: Sequence[Row]) -> list[Datum]:
    """Return a function's value for each row of arguments.  Raises SqlErrors."""
    messages = messages_of(function)
    pool.check_trust(messages.name, messages.digest)
    call, worker = messages.call(batch_of_rows(rows, messages.arguments)), await pool.borrow()
    is_answered = False
    try:
        with trio.move_on_after(pool.limits.timeout_s):
            answer = await worker.process.exchange(call)
            is_answered = True
            return [value for (value,) in rows_of_batch(pa.record_batch([messages.values(answer)], ["result"]), [messages.result])]
        raise TimeoutError
    except (WorkerLostError, TimeoutError) as error:
        is_answered = False
        raise pool.lost(messages.name, error) from None
    finally:
        if not is_answered:
            worker.kill()
        pool.give_back(worker)


class BatchSize:
    """The number of rows for the next call of a function."""

    def __init__(self) -> None:
        self._rows = FIRST_CALL_ROWS

    def rows_of(self, batch: pa.RecordBatch) -> int:
        """Return it for the first rows of a batch."""
        rows = self._rows
        while rows > FIRST_CALL_ROWS and batch.slice(0, rows).nbytes > CALL_BYTES:
            rows = max(rows // 2, FIRST_CALL_ROWS)
        return rows

    def note(self, values: pa.Array, seconds: float) -> None:
        """Learn from a call."""
        share = max(seconds / CALL_S, values.nbytes / CALL_BYTES, 1 / CALL_ROWS_MAX)
        self._rows = max(FIRST_CALL_ROWS, min(int(len(values) / share), CALL_ROWS_MAX))


class DuckdbWorkers:
    """The workers of one query in DuckDB.  Its threads share them."""

    def __init__(self, pool: WorkerPool, workers: Sequence[Worker]) -> None:
        self._pool = pool
        self._idle: queue.SimpleQueue[Worker] = queue.SimpleQueue()
        for worker in workers:
            self._idle.put(worker)
        self._count = len(workers)
        self._lock = threading.Lock()
        self._busy: list[Worker] = []
        self._is_stopped = False
        self.error: SqlError | None = None
        """The first error of a call.  DuckDB keeps only the text of an exception."""

    def call(self, messages: Messages, batch: pa.RecordBatch) -> pa.Array:
        """Return the results for a batch.  Raises SqlErrors."""
        call, worker = messages.call(batch), self._idle.get()
        try:
            with self._lock:
                if self._is_stopped:
                    raise QueryCanceledError("the query has ended")
                self._busy.append(worker)
            try:
                return messages.values(worker.process.exchange_sync(call, self._pool.limits.timeout_s))
            except (WorkerLostError, TimeoutError) as error:
                worker.kill()
                raise self._pool.lost(messages.name, error) from None
            finally:
                with self._lock:
                    self._busy.remove(worker)
        except SqlError as error:
            with self._lock:
                self.error = self.error if self._is_stopped else error
            self.stop()
            raise
        finally:
            self._idle.put(worker)

    def call_in_parts(self, messages: Messages, batch: pa.RecordBatch, size: BatchSize) -> pa.Array:
        """Do the same for any number of rows, in all workers.  Raises SqlErrors."""
        results: dict[int, pa.Array] = {}
        taken, share = 0, -(-len(batch) // self._count)

        def work() -> None:
            nonlocal taken
            while True:
                with self._lock:
                    if (start := taken) >= len(batch):
                        return
                    taken = end = start + min(size.rows_of(batch.slice(start)), share)
                begun = time.perf_counter()
                results[start] = self.call(messages, batch.slice(start, end - start))
                size.note(results[start], time.perf_counter() - begun)

        ends: queue.SimpleQueue[outcome.Outcome[None]] = queue.SimpleQueue()
        for _ in range(self._count - 1):
            trio.lowlevel.start_thread_soon(work, ends.put, "calls of Python")
        ends.put(outcome.capture(work))
        for end in [ends.get() for _ in range(self._count)]:
            end.unwrap()
        return pa.concat_arrays([results[start] for start in sorted(results)])

    def stop(self) -> None:
        """End the running calls, and refuse further ones."""
        with self._lock:
            self._is_stopped = True
            for worker in self._busy:
                worker.kill()


@asynccontextmanager
async def duckdb_workers(pool: WorkerPool, wanted: int) -> AsyncIterator[DuckdbWorkers]:
    """Borrow one worker, and up to so many if they are free.  Raises SqlErrors."""
    workers = [await pool.borrow()]
    try:
        while len(workers) < wanted and (worker := pool.borrow_nowait()) is not None:
            workers.append(worker)
        lent = DuckdbWorkers(pool, workers)
        try:
            yield lent
        finally:
            lent.stop()
    finally:
        for each in workers:
            pool.give_back(each)


# ---- Calls from one query of DuckDB ----

JOINED_ROWS, JOINED_BYTES = 262_144, 8 << 20
"""The rows of a step are collected up to one of these sizes, and then shared among the workers."""
_runs = count()


@contextlib.contextmanager
def with_functions(
    connection: duckdb.DuckDBPyConnection, sql: str, functions: Sequence[VectorFunction], workers: DuckdbWorkers
) -> Iterator[str]:
    """Register the functions that a text calls for a while, and yield its new form.  Raises duckdb.Error; the first SqlError of a call."""
    run = next(_runs)
    with contextlib.ExitStack() as registered:
        for function in [function for function in functions if function.duckdb_name in sql]:
            connection.create_function(
                name := f"{function.duckdb_name} {run}",
                _on_arrays(function, workers),
                [connection.sqltype(duckdb_type(type_)) for type_ in function.arguments],
                connection.sqltype(duckdb_type(function.result)),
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


def with_results(batches: Iterable[pa.RecordBatch], step: Step, workers: DuckdbWorkers) -> Iterator[pa.RecordBatch]:
    """Replace the arguments in the rows of a step by the results of its calls.  Raises SqlErrors."""
    calls = [(messages_of(function), function.arguments, BatchSize()) for _, function in step.calls]
    for batch in _joined(batches):
        columns, arguments = batch.columns[: step.kept], iter(batch.columns[step.kept :])
        for messages, types, size in calls:
            arrays = [plain_array(pa.chunked_array([next(arguments)]), type_) for type_ in types]
            columns.append(with_uuids(workers.call_in_parts(messages, pa.record_batch(arrays, schema=messages.schema), size)))
        yield pa.record_batch(columns, names=[*batch.schema.names[: step.kept], *[name for name, _ in step.calls]])


def _joined(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Concatenate batches, because DuckDB ends one with each chunk of its input."""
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


def _on_arrays(function: VectorFunction, workers: DuckdbWorkers) -> Callable[..., pa.Array]:
    messages = messages_of(function)

    def run(*columns: pa.ChunkedArray) -> pa.Array:
        arrays = [plain_array(column, type_) for column, type_ in zip(columns, function.arguments)]
        return with_uuids(workers.call(messages, pa.record_batch(arrays, schema=messages.schema)))

    # DuckDB counts the parameters.
    parameters = [inspect.Parameter(name, inspect.Parameter.POSITIONAL_ONLY) for name in messages.schema.names]
    vars(run)["__signature__"] = inspect.Signature(parameters)
    return run
