"""Runs single SELECTs in DuckDB over Arrow tables, isolated from everything else.

    run(sql, inputs) ─▶ an idle connection, in a worker thread ─▶ SELECT over the inputs (`submission`) ─▶ Arrow table
                        └ cancelled: interrupt the query until the thread returns, or for ABANDON_SECONDS

Invariants:
- DuckDB can use its inputs, dsdb's own functions (`python_functions`) and those that come with the query (`python_vectors`), and
  nothing else: no file, network, extension, Python variable or change of settings.  Any statement but a single SELECT is refused.
- All connections have the same semantics: integer division, an error for division by zero, PostgreSQL's order of NULLs, and UTC.
- A connection runs one query at a time.
- A cancellation also stops the calls of dsdb's functions.  Some of DuckDB's own ignore an interrupt, at worst for hours.  After
  ABANDON_SECONDS the caller returns, and a new connection replaces the busy one.  At most ABANDONED_MAX such threads exist.
- DuckDB's database is opened in a worker thread when a query first needs it, because that takes some 60 ms.
- An internal error makes DuckDB's database unusable.  It is replaced, and other queries that ran on it are repeated.
- Memory is limited: DuckDB's own by `memory_bytes_max`, the inputs and the result by `exchange_bytes_max` each.  More goes to files.
- Files leave room for the store (`temporary_files`).  DuckDB gets their limit before each query.

Not here: the functions of the dialect (`dsdb.sql.functions`), the meaning of DuckDB's errors (`duckdb_errors`).
"""

import contextlib
import itertools
import math
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import TypeAlias

import msgspec
import outcome
import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import charged, turn
from dsdb.sql.duckdb.runtime.python_pool import WorkerPool
from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.errors import OutOfMemoryError, SqlError
from dsdb.sql.functions.memory_limits import INLINE_CHARS_MAX, LENGTHENING
from dsdb.sql.python.vector_functions import VectorFunction, functions_in
from dsdb.sql.resources.memory_budget import MORE_MEMORY, tied
from dsdb.storage.batch_sizes import fitting_rows

with deferrable_imports():
    import duckdb

    from dsdb.sql.duckdb.runtime.call_steps import Split, Splits
    from dsdb.sql.duckdb.runtime.duckdb_errors import DuckdbFaultError, sql_error, streamed_error
    from dsdb.sql.duckdb.runtime.python_functions import DuckdbFunctions, with_uuids, without_uuids
    from dsdb.sql.duckdb.runtime.python_vectors import DuckdbWorkers, duckdb_workers, with_functions, with_results
    from dsdb.sql.duckdb.runtime.scaled_columns import ScaledColumns
    from dsdb.sql.duckdb.runtime.submission import Submission, choose_submit
    from dsdb.sql.resources.temporary_files import room_bytes


INTERRUPT_INTERVAL_SECONDS = 0.005
"""An interrupt before the query has begun has no effect, so it is repeated at this interval."""

ABANDON_SECONDS = 2.0
"""Time after which an interrupted query that still runs is abandoned."""
ABANDONED_MAX = 8
"""Most abandoned queries at a time.  Beyond that, cancellation waits for DuckDB."""

TRIES = 3
"""Attempts at a query that fails because another one broke the database."""
_INVALIDATED = "database has been invalidated"
"""Part of DuckDB's message for a database that had an internal error."""
_CLOSED = ("already closed", "already been closed")
"""Parts of DuckDB's messages for a connection whose database was closed."""

THREAD_BYTES = 128 << 20
"""Memory that DuckDB needs for each thread or query.  With less, joins and sorts may fail although they can use files."""

RESULT_BATCH_ROWS, RESULT_BATCH_BYTES = 65_536, 16 << 20
RESULT_BATCH_ROWS_MIN = 128
"""Wide inputs may also give very many narrow rows."""
TYPED_BATCH_ROWS = 16_384
"""Smaller batches cost more than asking DuckDB whether the result has any long values."""
LONG_PART = 16
"""DuckDB copies values several times, and cannot spill long ones.  So these may take only this part of its memory."""
SCALED_PART = 10
"""The cache of `scaled_columns` may take so small a part of DuckDB's memory in addition."""
PARALLEL_ROWS_MIN = 100_000
"""A query with fewer rows takes one worker for its functions in Python."""
ROOM_CHANGE = 0.02
"""DuckDB gets a new limit for its files when the room on the disk has changed by this share."""
STEPS_ROWS_MIN = 30_000
"""A query with fewer rows is not split at its functions in Python (`call_steps`), which would cost more than it saves."""
_KEPT_IN_ARROW = {
    *("BOOLEAN", "SMALLINT", "INTEGER", "BIGINT", "FLOAT", "DOUBLE", "DECIMAL", "VARCHAR", "BLOB", "UUID"),
    *("DATE", "TIME", "TIMESTAMP", "TIMESTAMP WITH TIME ZONE"),
}
"""DuckDB's types that come back from Arrow unchanged."""
_OF_ANY_LENGTH = frozenset({"varchar", "blob", "list"})
_STRINGS = (pa.string(), pa.binary())
_Calls: TypeAlias = tuple[Sequence[VectorFunction], "DuckdbWorkers"] | None

_SETTINGS: tuple[tuple[str, bool | str], ...] = (
    # PostgreSQL's semantics.
    ("integer_division", True),
    ("ieee_floating_point_ops", False),
    ("default_null_order", "nulls_last_on_asc_first_on_desc"),
    ("TimeZone", "UTC"),
    # It loses rows of a LEFT JOIN that is filtered by its own condition (DuckDB 2.0.0):
    # LEFT JOIN … ON a.id = b.id AND b.id IS NULL WHERE b.id IS NULL.
    ("disabled_optimizers", "outer_join_simplification"),
    # DuckDB does not know the sizes of its inputs, and would compare all pairs of an ASOF join whose left side it takes for small.
    ("asof_loop_join_threshold", "0"),
    # UUIDs in results keep their type (`arrow.uuid`).
    ("arrow_lossless_conversion", True),
    # Isolation.  External access must be disabled after the spill directory is set; the configuration is locked last.
    ("python_enable_replacements", False),
    ("autoinstall_known_extensions", False),
    ("autoload_known_extensions", False),
    ("allow_community_extensions", False),
    ("enable_external_access", False),
    ("allowed_configs", "[max_temp_directory_size]"),
    ("lock_configuration", True),
)


class DuckdbLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits of DuckDB on a node.

    connections: queries at a time, others wait; threads: of DuckDB, for all queries together.
    """

    memory_bytes_max: int = 1 << 30
    exchange_bytes_max: int = 1 << 30
    connections: int = 4
    threads: int = 2

    @classmethod
    def for_node(cls, cores: int, memory_bytes: int) -> "DuckdbLimits":
        """Return a thread and two queries for each core.  Beyond the defaults, each needs THREAD_BYTES of the memory."""
        least, affordable = cls(), memory_bytes // THREAD_BYTES
        return cls(
            memory_bytes_max=memory_bytes,
            exchange_bytes_max=memory_bytes,
            connections=max(least.connections, min(2 * cores, affordable)),
            # With less memory, two threads cannot group the rows of a large join, and one can.
            threads=min(cores, max(least.threads, affordable)) if memory_bytes >= THREAD_BYTES else 1,
        )


class DuckdbRunner:
    """Runs SELECTs in DuckDB's dialect over Arrow tables.  Each node has one; its owner closes it."""

    def __init__(self, limits: DuckdbLimits | None = None, *, spill_directory: str | None = None, python: WorkerPool | None = None) -> None:
        self._limits = limits or DuckdbLimits()
        self.python = python or WorkerPool(None, 1)
        """The workers for functions of plpyarrow."""
        self._own_directory = tempfile.TemporaryDirectory(prefix="dsdb-spill-") if spill_directory is None else None
        self._spill_directory = spill_directory or (self._own_directory.name if self._own_directory else "")
        self.spill_directory = Path(self._spill_directory)
        """Directory for all files that take what does not fit into memory."""
        self._database: _Database | None = None
        """None until a query needs it, and after an internal error."""
        self._opening = trio.Lock()
        self._slots = trio.CapacityLimiter(self._limits.connections)
        """Permits to take an idle connection, first come, first served."""
        self._threads = trio.CapacityLimiter(self._limits.connections + ABANDONED_MAX)
        self._abandoned: list[duckdb.DuckDBPyConnection] = []
        """Connections whose thread runs an abandoned query."""

    @property
    def exchange_bytes_max(self) -> int:
        """Most bytes of a query's inputs together, and of its result."""
        return self._limits.exchange_bytes_max

    @property
    def long_bytes_max(self) -> int:
        """Most bytes of long values that one query should sort, join or group."""
        return self._limits.memory_bytes_max // LONG_PART

    @property
    def threads(self) -> int:
        """Threads of DuckDB, for all queries together."""
        return self._limits.threads

    @cached_property
    def scaled_columns(self) -> "ScaledColumns":
        """The numbers of plain DECIMALs that queries have read."""
        return ScaledColumns(self._limits.memory_bytes_max // SCALED_PART)

    def close(self) -> None:
        """Close all connections and delete the spilled files.  No query may be running."""
        self.python.close()
        if self._database is not None:
            self._database.close()
        if self._own_directory is not None:
            self._own_directory.cleanup()

    def spool(self, *, share: int = 1) -> Spool:
        """Return a spool for the inputs or the result of a query.  share: the spool gets one part of so many of the memory."""
        return Spool(self.spill_directory, self._limits.exchange_bytes_max // share)

    async def run(
        self, sql: str, inputs: Mapping[str, pa.Table], *, is_bounded: bool = False, functions: Sequence[VectorFunction] | None = None
    ) -> pa.Table:
        """Run one SELECT over `inputs`: tables of at least one column, by their names in the SELECT.

        is_bounded: the caller has already limited the size of the inputs, as a `Spool` does.  functions: those of plpyarrow that the
        text calls; None if this node has printed it.

        Columns of type fixed_size_binary(16) are UUIDs, in the inputs and in the result.
        Raises SqlErrors; DuckdbFaultError for a bug of dsdb.  *Cancellation* interrupts the query.
        """
        if not is_bounded and sum(table.nbytes for table in inputs.values()) > self._limits.exchange_bytes_max:
            raise OutOfMemoryError("the query gathers more rows at its gateway than fit the memory allowed for them", hint=MORE_MEMORY)
        functions = functions_in(sql) if functions is None else functions
        await turn()  # before it takes a connection or workers, which short queries need too
        if not functions:
            return await self._run(sql, inputs, None)
        for function in functions:
            self.python.check_trust(function.source.name, function.digest)
        is_large = sum(table.num_rows for table in inputs.values()) >= PARALLEL_ROWS_MIN
        # With many threads, one query would otherwise take all workers.
        wanted = min(self._limits.threads, max(2, self.python.limits.count_max // 2)) if is_large else 1
        async with duckdb_workers(self.python, wanted) as workers:
            return await self._run(sql, inputs, (functions, workers))

    async def _run(self, sql: str, inputs: Mapping[str, pa.Table], calls: _Calls) -> pa.Table:
        async with self._slots:
            for left in reversed(range(TRIES)):
                database = self._database or await self._open_database()
                try:
                    return await self._run_on(database, sql, inputs, calls)
                except (duckdb.FatalException, duckdb.InternalException) as error:
                    if self._database is database:
                        self._database = None
                        database.close()
                    if not left or _INVALIDATED not in str(error):
                        raise DuckdbFaultError(f"{error}; in: {sql}") from error
                except duckdb.Error as error:
                    # Another query may have found the database broken, and closed it under this one.
                    if not left or self._database is database or not any(part in str(error) for part in _CLOSED):
                        raise sql_error(error, sql) from error
        raise AssertionError("the last try returns or raises")

    async def _open_database(self) -> "_Database":
        async with self._opening:
            if self._database is None:
                self._database = await self._on_thread(None, lambda: _Database(self._limits, self._spill_directory))
            return self._database

    async def _run_on(self, database: "_Database", sql: str, inputs: Mapping[str, pa.Table], calls: _Calls) -> pa.Table:
        """Run a query on an idle connection of a database.  Raises duckdb.Error."""
        connection = database.idle.pop()

        def select() -> pa.Table:
            database.limit_files(connection)
            database.functions.define_macros(connection, sql)
            if calls is None:
                return database.select(connection, sql, inputs, self.spool())
            if sum(table.num_rows for table in inputs.values()) >= STEPS_ROWS_MIN:
                split = database.splits.of(connection, sql, {name: table.column_names for name, table in inputs.items()}, calls[0])
                # A step does not know the aliases of the SELECT from which it was taken.
                with contextlib.suppress(duckdb.BinderException):
                    if split is not None and (found := self._select_in_steps(database, connection, split, inputs, *calls)) is not None:
                        return found
            with with_functions(connection, sql, *calls) as text:
                return database.select(connection, text, inputs, self.spool())

        def stop() -> None:
            database.functions.end(number)
            if calls is not None:
                calls[1].stop()

        number = -1
        try:
            number = database.functions.prepare(sql)
            return await self._on_thread(connection, charged(select), stop)
        finally:
            database.functions.end(number)
            database.give_back(connection, is_busy=connection in self._abandoned)

    def _select_in_steps(
        self,
        database: "_Database",
        connection: "duckdb.DuckDBPyConnection",
        split: Split,
        inputs: Mapping[str, pa.Table],
        functions: Sequence[VectorFunction],
        workers: DuckdbWorkers,
    ) -> pa.Table | None:
        """Run a split query.  Return None if it must run whole: a step has no rows, or Arrow would change the type of a column."""
        tables, spool = dict(inputs), self.spool()
        for step in split.steps:
            with with_functions(connection, step.sql, functions, workers) as text, database.submission(connection, text, tables) as query:
                if not all(_is_kept_in_arrow(type_) for type_ in query.types()[: step.kept]):
                    return None
                with query.reader(_batch_rows(query, tables)) as reader:
                    batches = with_results(_batches(reader), step, workers)
                    try:
                        if (first := next(batches, None)) is None:
                            return None
                        tables[step.table] = _read_all(first.schema, itertools.chain([first], batches), spool)
                    except SqlError as error:
                        raise workers.error or error from None
        with with_functions(connection, split.sql, functions, workers) as text:
            return database.select(connection, text, tables, self.spool())

    async def _on_thread[T](
        self, connection: "duckdb.DuckDBPyConnection | None", work: Callable[[], T], stop: Callable[[], None] | None = None
    ) -> T:
        """Call `work` in a worker thread.

        After a cancellation, interrupt the connection until the thread returns, or for ABANDON_SECONDS.  Without a connection, wait.
        stop: ends the calls that an interrupt does not.
        """
        if connection is None:
            return await trio.to_thread.run_sync(work, limiter=self._threads)
        is_done = is_cancelled = False
        token = trio.lowlevel.current_trio_token()
        waiting = trio.CancelScope(shield=True)

        def work_and_report() -> "outcome.Outcome[T]":
            ended: outcome.Outcome[T] = outcome.capture(work)
            if is_cancelled:
                with contextlib.suppress(trio.RunFinishedError):
                    token.run_sync_soon(self._forget, connection)
            return ended

        async def interrupt_when_cancelled() -> None:
            nonlocal is_cancelled
            try:
                await trio.sleep_forever()
            finally:
                is_cancelled = True
                if stop is not None and not is_done:
                    stop()
                with trio.CancelScope(shield=True):
                    patience_ends = trio.current_time() + ABANDON_SECONDS
                    while not is_done and not waiting.cancel_called:
                        connection.interrupt()
                        await trio.sleep(INTERRUPT_INTERVAL_SECONDS)
                        if trio.current_time() > patience_ends and len(self._abandoned) < ABANDONED_MAX and not is_done:
                            self._abandoned.append(connection)
                            waiting.cancel()

        await trio.lowlevel.checkpoint_if_cancelled()
        ended: outcome.Outcome[T] | None = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(interrupt_when_cancelled)
            with waiting:
                ended = await trio.to_thread.run_sync(work_and_report, limiter=self._threads, abandon_on_cancel=True)
                is_done = True
            nursery.cancel_scope.cancel()
        # The thread may return just as it is abandoned.  Its connection can then be used again.
        self._forget(connection)
        # There is no outcome only after a cancellation, which the nursery has raised.
        assert ended is not None
        return ended.unwrap()

    def _forget(self, connection: "duckdb.DuckDBPyConnection") -> None:
        with contextlib.suppress(ValueError):
            self._abandoned.remove(connection)


class _Database:
    """An empty DuckDB database, and its idle connections."""

    def __init__(self, limits: DuckdbLimits, spill_directory: str) -> None:
        self._root = _open(limits, spill_directory)
        self.functions = DuckdbFunctions(self._root)
        self.splits = Splits()
        self._submit = choose_submit(self._root)
        self._is_closed = False
        self._spill_directory = Path(spill_directory)
        self._room_bytes = -1
        """What the disk had when DuckDB last got the limit of its files."""
        self.idle = [self._root.cursor() for _ in range(limits.connections)]

    def limit_files(self, connection: "duckdb.DuckDBPyConnection") -> None:
        """Let DuckDB's files grow by the room that the disk has now.  By itself, it looks only when it first spills.  Blocks."""
        # Other queries may delete or enlarge their files meanwhile.  The next query then tries again.
        with contextlib.suppress(OSError, duckdb.OutOfMemoryException):
            if abs((room := room_bytes(self._spill_directory)) - self._room_bytes) > ROOM_CHANGE * room:
                used = sum([file.stat().st_size for file in self._spill_directory.glob("duckdb_temp_*")])
                connection.execute(f"SET GLOBAL max_temp_directory_size = '{_size(used + room)}'")
                self._room_bytes = room

    def submission(
        self, connection: "duckdb.DuckDBPyConnection", sql: str, inputs: Mapping[str, pa.Table]
    ) -> "contextlib.AbstractContextManager[Submission]":
        """Make tables known for a query, with their UUIDs.  Raises DuckdbFaultError, duckdb.Error."""
        return self._submit(connection, sql, {name: _with_uuids(table) for name, table in inputs.items()})

    def select(self, connection: "duckdb.DuckDBPyConnection", sql: str, inputs: Mapping[str, pa.Table], spool: Spool) -> pa.Table:
        """Run a query, and read its result into a spool.  Blocks."""
        with self.submission(connection, sql, inputs) as query, query.reader(_batch_rows(query, inputs)) as reader:
            return _without_uuids(_read_all(reader.schema, _batches(reader), spool))

    def give_back(self, connection: "duckdb.DuckDBPyConnection", *, is_busy: bool) -> None:
        """Take back a connection.  is_busy: it still runs an abandoned query, so a new one replaces it."""
        if not self._is_closed:
            self.idle.append(self._root.cursor() if is_busy else connection)
        elif not is_busy:
            connection.close()

    def close(self) -> None:
        """Close the idle connections.  Busy ones are closed when they are given back, and the database with the last of them."""
        self._is_closed = True
        for connection in self.idle:
            connection.close()
        self.idle.clear()
        with contextlib.suppress(duckdb.ResourceInUseException):
            self._root.close()


def _open(limits: DuckdbLimits, spill_directory: str) -> "duckdb.DuckDBPyConnection":
    # Without this option, DuckDB would first start a thread for each core of the machine.
    root = duckdb.connect(":memory:", config={"threads": limits.threads})
    for name, value in (("memory_limit", _size(limits.memory_bytes_max)), ("temp_directory", spill_directory), *_SETTINGS):
        quoted = "'" + str(value).replace("'", "''") + "'"
        root.execute(f"SET GLOBAL {name} = {quoted}")
    return root


def _size(size_bytes: int) -> str:
    return f"{math.ceil(size_bytes / 1024)}KiB"


def _batch_rows(query: "Submission", inputs: Mapping[str, pa.Table]) -> int:
    """Return the rows in a batch of a result, which may be as wide as all inputs together.  DuckDB does not limit its bytes."""
    made = INLINE_CHARS_MAX if any(f'"py {name}(' in query.sql for name in LENGTHENING) else 0
    # A table of one row is a parameter, such as an array that the query takes apart.
    width = sum([sum(mean_lengths(table).values()) for table in inputs.values() if len(table) > 1])
    rows = max(fitting_rows(1, width + made, RESULT_BATCH_ROWS, RESULT_BATCH_BYTES), RESULT_BATCH_ROWS_MIN)
    if rows < TYPED_BATCH_ROWS and _OF_ANY_LENGTH.isdisjoint([type_.id for type_ in query.types()]):
        return RESULT_BATCH_ROWS
    return rows


def mean_lengths(table: pa.Table) -> dict[str, float]:
    """Estimate the bytes of a value for each column whose values may have any length, without reading them."""
    found = {}
    for name, column in zip(table.column_names, table.columns) if table.num_rows else ():
        if isinstance(type_ := column.type, pa.DictionaryType | pa.ListType) or type_ in _STRINGS:
            values = column.chunk(0).dictionary if isinstance(type_, pa.DictionaryType) else column
            found[name] = values.get_total_buffer_size() / (len(values) or 1)
            if found[name] * RESULT_BATCH_ROWS > RESULT_BATCH_BYTES:
                found[name] = values.nbytes / (len(values) or 1)  # slower, but right for slices
    return found


def _batches(reader: pa.RecordBatchReader) -> Iterator[pa.RecordBatch]:
    try:
        yield from reader
    except OSError as error:
        raise streamed_error(error) from error


def _read_all(schema: pa.Schema, batches: Iterable[pa.RecordBatch], spool: Spool) -> pa.Table:
    with spool.part(schema) as part:
        try:
            for batch in batches:
                part.add_sync(batch)
        except OSError as error:
            raise streamed_error(error) from error
        return part.table()


def _is_kept_in_arrow(type_: "duckdb.sqltypes.DuckDBPyType") -> bool:
    return str(type_).removesuffix("[]").partition("(")[0] in _KEPT_IN_ARROW


def _with_uuids(table: pa.Table) -> pa.Table:
    return _converted(table, pa.binary(16), pa.uuid(), with_uuids)


def _without_uuids(table: pa.Table) -> pa.Table:
    return _converted(table, pa.uuid(), pa.binary(16), without_uuids)


def _converted(table: pa.Table, source: pa.DataType, target: pa.DataType, convert: Callable[[pa.Array], pa.Array]) -> pa.Table:
    """Convert the columns of one type, and lists of it, to another."""
    for index, field in enumerate(table.schema):
        wanted = target if field.type == source else pa.list_(target) if field.type == pa.list_(source) else None
        if wanted is not None:
            chunks = [convert(chunk) for chunk in table.column(index).chunks]
            table = tied(table.set_column(index, field.name, pa.chunked_array(chunks, wanted)), table)
    return table
