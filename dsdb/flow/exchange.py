"""Keeps the rows of finished tasks on their node, until the tasks of later stages have fetched their parts of them.

    task ─▶ rows, in memory or in a file ─┬─ all of them ─────────────────────────▶ a broadcast, or a gather
                                          ├─ those in an interval of buckets ─────▶ a repartition by hash
                                          └─ those in an interval of values ──────▶ a repartition for a sort

The reader chooses its part, so the gateway can decide how many tasks a stage gets when it knows the size of its inputs.

Invariants:
- Only a task that has finished keeps rows, so a reader gets all of its part or an error.
- Rows leave a batch at a time, as fast as their reader takes them.
- Rows are dropped when their gateway releases them, and soon after it has stopped running their query or answering.
"""

from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing
from typing import NamedTuple, TypeAlias

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa
import trio

from dsdb.flow.failures import FailureDetail, FragmentError, failure
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.large_imports import deferrable_imports
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.scheduler import turn
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import DiskFullError, SqlError
from dsdb.sql.ports.stage_graph import ALL_BUCKETS, ANY_BUCKET, BUCKETED, BUCKETS
from dsdb.sql.resources.memory_budget import tied
from dsdb.storage.batch_sizes import cut_all

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.duckdb.runtime.spilled_rows import BatchReader

CHECK_S = 5.0
"""Interval at which a node asks gateways whether they still need its rows."""
JOINED_ROWS, JOINED_BYTES, JOINED_BATCHES = 49_152, 1 << 20, 16
"""Small batches are joined until they reach one of these."""
RELEASED_EARLY_MAX = 256
"""Releases that a node remembers for tasks that still run.  The rows of older ones wait for the next check."""
SPREAD_RUN_ROWS = 64
"""So many successive rows that any task may get go to the same one."""
_SPREAD_STEP = 2_531
"""About BUCKETS divided by the golden ratio, and odd: its multiples spread evenly over any interval of buckets."""


class QueryId(NamedTuple):
    """One run of a graph.  number: unique at its gateway, also across restarts."""

    gateway: NodeId
    number: str


class Buckets(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """The rows whose bucket is at least `start`, and less than `end`.  sql: gives the bucket of each row (`Exchange.bucket_sql`)."""

    sql: str
    start: int
    end: int


class Interval(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The rows whose column is at least one value, and less than another.  bounds: these two, NULL for none, as `encode_rows` has them."""

    column: str
    bounds: bytes
    has_nulls: bool


Part: TypeAlias = Buckets | Interval | None


class FetchRequest(msgspec.Struct, frozen=True, array_like=True):
    """Fetch a part of the rows that a stage has left on a node.  columns: the name of each there, and for the reader."""

    query: QueryId
    stage: str
    columns: tuple[tuple[str, str], ...]
    part: Part


class Release(msgspec.Struct, frozen=True, array_like=True):
    """Drop the rows of some stages."""

    query: QueryId
    stages: tuple[str, ...]


class Queries(msgspec.Struct, frozen=True, array_like=True):
    """Some queries of one gateway.  It answers with those that it still runs."""

    ids: tuple[QueryId, ...]


FETCH: Method[FetchRequest, None] = Method(
    35, "fetch rows", MethodKind.DOWNLOAD, FetchRequest, None, error_type=FailureDetail, error_exception=failure
)
RELEASE: Method[Release, None] = Method(36, "release rows", MethodKind.ONEWAY, Release, None)
RUNNING_QUERIES: Method[Queries, Queries] = Method(37, "running queries", MethodKind.CALL, Queries, Queries)


class _Kept:
    """The rows of one task."""

    def __init__(self, table: pa.Table) -> None:
        self.table = table
        self.buckets: dict[object, pa.ChunkedArray] = {}
        """The bucket of each row, by the columns and the query of a repartition.  All its readers share them."""
        self.bucketing = trio.Lock()


class KeptRows:
    """The rows that tasks have left on this node."""

    def __init__(self, duckdb: DuckdbRunner) -> None:
        self._duckdb = duckdb
        self._kept: dict[tuple[QueryId, str], _Kept] = {}
        self._released_early: deque[tuple[QueryId, str]] = deque(maxlen=RELEASED_EARLY_MAX)
        """Stages whose release came before their rows: it can overtake the cancellation of their task."""

    def __len__(self) -> int:
        return len(self._kept)

    def keep(self, query: QueryId, stage: str, table: pa.Table) -> None:
        """Keep the rows of a stage."""
        if (query, stage) not in self._released_early:
            self._kept[query, stage] = _Kept(table)

    def release(self, request: Release) -> None:
        """Drop the rows of some stages, if they are here."""
        for stage in request.stages:
            if self._kept.pop((request.query, stage), None) is None:
                self._released_early.append((request.query, stage))

    def table(self, request: FetchRequest) -> pa.Table:
        """Return all rows of a stage, under the reader's names.  Raises KvError."""
        old, new = zip(*request.columns)
        return self._find(request).table.select(old).rename_columns(list(new))

    def _find(self, request: FetchRequest) -> _Kept:
        if (kept := self._kept.get((request.query, request.stage))) is None:
            raise KvError(Unavailable("the rows of a stage are gone"))
        return kept

    async def batches(self, request: FetchRequest) -> AsyncGenerator[pa.RecordBatch]:
        """Return a part of the rows, in their order.  Raises KvError, SqlError."""
        part, table = request.part, self.table(request)
        batches = cut_all(table.to_batches())
        if isinstance(part, Buckets):
            batches = _of_buckets(batches, await self._buckets(request, part.sql, table), part)
        elif isinstance(part, Interval):
            batches = (batch.filter(_in_interval(batch.column(part.column), part)) for batch in batches)
        async for batch in BatchReader(table, joined_batches(batches, table.schema)):
            yield batch
            await turn()

    async def _buckets(self, request: FetchRequest, sql: str, table: pa.Table) -> pa.ChunkedArray:
        kept = self._find(request)
        async with kept.bucketing:
            if (request.columns, sql) not in kept.buckets:
                found = await self._duckdb.run(sql, {BUCKETED: table}, is_bounded=True, functions=())
                kept.buckets[request.columns, sql] = tied(found.column(0), found)
        return kept.buckets[request.columns, sql]

    async def serve(self, request: FetchRequest) -> AsyncGenerator[bytes]:
        """Return a part as chunks for RPC.  Raises KvError, FragmentError."""
        try:
            async with aclosing(self.batches(request)) as batches:
                async for batch in batches:
                    yield encode_rows(batch)
        except DiskFullError as error:
            # The reader would take it for an error of its own disk.
            raise KvError(Unavailable(error.message)) from error
        except SqlError as error:
            raise FragmentError(error) from error

    async def drop_orphans(self, ask: Callable[[NodeId, Queries], Awaitable[Queries]]) -> None:
        """Drop the rows of queries whose gateway has not released them although they are over, until cancelled.  ask: raises RpcError."""
        seen: set[QueryId] = set()
        while True:
            await trio.sleep(CHECK_S)
            present = {query for query, _ in self._kept}
            old, seen = sorted(present & seen), present
            for gateway in sorted({query.gateway for query in old}):
                asked = tuple([query for query in old if query.gateway == gateway])
                try:
                    running: Sequence[QueryId] = (await ask(gateway, Queries(asked))).ids
                except RpcError:
                    running = ()
                self._kept = {key: kept for key, kept in self._kept.items() if key[0] not in asked or key[0] in running}


def joined_batches(batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> Iterator[pa.RecordBatch]:
    """Cast batches to a schema, and join small ones: each batch costs a message, and slows DuckDB down.  None of them is empty."""
    waiting: list[pa.RecordBatch] = []
    rows = size_bytes = 0
    for number, batch in enumerate(batches, 1):
        waiting.append(batch if batch.schema == schema else batch.cast(schema))
        rows, size_bytes = rows + len(batch), size_bytes + waiting[-1].get_total_buffer_size()
        if rows and (rows >= JOINED_ROWS or size_bytes >= JOINED_BYTES or number % JOINED_BATCHES == 0):
            yield waiting[0] if len(waiting) == 1 else pa.concat_batches(waiting)
            waiting, rows, size_bytes = [], 0, 0
    if rows:
        yield waiting[0] if len(waiting) == 1 else pa.concat_batches(waiting)


def _of_buckets(batches: Iterable[pa.RecordBatch], buckets: pa.ChunkedArray, part: Buckets) -> Iterator[pa.RecordBatch]:
    begin = 0
    for batch in batches:
        yield batch.take(_in_buckets(buckets.slice(begin, len(batch)).to_numpy(), begin, part))
        begin += len(batch)


def _in_buckets(buckets: npt.NDArray[np.int16], begin: int, part: Buckets) -> npt.NDArray[np.intp]:
    """Return the places of a part's rows in a batch.  begin: the place of its first row among all."""
    if buckets.max() >= BUCKETS:
        spread = np.arange(begin, begin + len(buckets)) // SPREAD_RUN_ROWS * _SPREAD_STEP % BUCKETS
        buckets = np.where(buckets == ANY_BUCKET, spread, np.where(buckets == ALL_BUCKETS, part.start, buckets))
    return np.flatnonzero((buckets >= part.start) & (buckets < part.end))


def _in_interval(values: pa.Array, part: Interval) -> pa.Array:
    low, high = decode_rows(part.bounds).column(0)
    within = values.is_valid()
    within = pc.and_kleene(within, pc.greater_equal(values, low)) if low.is_valid else within
    within = pc.and_kleene(within, pc.less(values, high)) if high.is_valid else within
    return pc.or_(within, values.is_null()) if part.has_nulls else within


def encode_rows(rows: pa.RecordBatch | pa.Table) -> bytes:
    """Return rows as an Arrow stream."""
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, rows.schema) as writer:
        writer.write(rows)
    data: bytes = sink.getvalue().to_pybytes()
    return data


def decode_rows(data: bytes) -> pa.Table:
    """Read an Arrow stream."""
    return pa.ipc.open_stream(data).read_all()
