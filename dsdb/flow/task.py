"""A task: one stage of a graph on one node.

    exchanges ── fetch ──▶ ┐
    whole scans ─────────▶ ┴ their keys restrict each other, and the divided scans (`key_transfer`)
    divided scans ─ blocks with these keys ─ rows with these keys ─▶ slices ─▶ DuckDB ─▶ rows that stay here (`exchange`)

Invariants:
- A task finishes with all its rows, or leaves nothing.
- It reads at the gateway's timestamp, with the transaction's buffered writes.  It reads only this node's replicas, and follows splits.
- Its memory is bounded.  Divided scans go through the query in slices, as if more nodes shared them.  Other rows spill to files.
"""

import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import ExitStack, aclosing
from functools import partial
from itertools import pairwise

import msgspec
import pyarrow as pa

from dsdb.flow.exchange import Buckets, FetchRequest, KeptRows, QueryId, decode_rows, encode_rows, joined_batches
from dsdb.flow.failures import FailureDetail, FragmentError, failure
from dsdb.flow.local_scan import LocalReader
from dsdb.flow.scanning import input_table
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId, NodeId
from dsdb.large_imports import deferrable_imports
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.scheduler import turn
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.duckdb.runtime.spool import Spool, SpoolPart
from dsdb.sql.errors import DiskFullError, OutOfMemoryError, SqlError
from dsdb.sql.ports.stage_graph import BUCKETS, ExchangeKind, ScanInput, Stage
from dsdb.sql.ports.stages import FragmentCounts, TableScan
from dsdb.sql.resources.memory_budget import BufferSize, clear_frames, tied
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.timestamp import Timestamp
from dsdb.txn import Overlay

with deferrable_imports():
    import duckdb as duckdb_package

    from dsdb.sql.duckdb.runtime.call_counts import CallCounts
    from dsdb.sql.duckdb.runtime.column_calls import with_calls
    from dsdb.sql.duckdb.runtime.spilled_rows import BatchReader, run_in_thread_if_spilled
    from dsdb.sql.execute.duckdb_queries.key_transfer import Filter, JoinInput, filtered_rows, transfer_keys, with_key_bounds
    from dsdb.sql.execute.duckdb_queries.scaled_scans import scaled_stage

MEMORY_PART = 4
"""A slice of the divided scans, all other inputs, and the result may each take this part of the memory for queries."""
SMALLER_PARTS = 8
"""Parts into which a task divides its rows if DuckDB lacks memory for all of them."""
FILTERED_BYTES = 32 << 20
"""Scanned rows that are filtered by keys together."""
LARGE_ROWS_MIN = 100_000
"""Filtering fewer rows by keys saves less than it costs."""
RETURNED_BYTES_MAX = 512 << 10
"""Smaller results go to the gateway with the task's reply, which spares their readers a message to each node."""
SAMPLED_VALUES = 128
"""Values of a column from which the intervals of a sort are chosen, for each task."""


class TaskInput(msgspec.Struct, frozen=True, array_like=True):
    """The rows of an exchange for one task.  empty: their columns; rows: all of them, if they are few, or else where to fetch them."""

    empty: bytes
    rows: bytes | tuple[tuple[NodeId, FetchRequest], ...]


class TaskRequest(msgspec.Struct, frozen=True, array_like=True):
    """Run a stage, whose divided scans have this task's spans.  inputs, overlays: in the order of its exchanges, and of its scans."""

    query: QueryId
    stage: Stage
    inputs: tuple[TaskInput, ...]
    overlays: tuple[Overlay, ...]
    ts: Timestamp
    attempt: AttemptId | None
    duckdb_version: str
    """The gateway's.  Another version may have another hash function."""


class TaskReply(msgspec.Struct, frozen=True, array_like=True):
    """A finished task.  rows: all of them, if it has kept none; sample: of the stage's `sampled` column; scans: by leaf."""

    counts: FragmentCounts
    size_bytes: int
    scans: dict[str, FragmentCounts]
    rows: bytes | None = None
    sample: bytes | None = None


RUN_TASK: Method[TaskRequest, None] = Method(
    34, "run task", MethodKind.DOWNLOAD, TaskRequest, None, error_type=FailureDetail, error_exception=failure
)
"""It has one chunk, a `TaskReply`.  As a download it has no time limit, and ends when the gateway closes it."""

Fetch = Callable[[NodeId, FetchRequest], AsyncGenerator[bytes]]


def duckdb_version() -> str:
    """Return the version of this node's DuckDB."""
    return str(duckdb_package.__version__)


class TaskRunner:
    """Runs tasks on this node, for its own gateway and for others."""

    def __init__(self, node_id: NodeId, reader: LocalReader, duckdb: DuckdbRunner, kept: KeptRows, fetch: Fetch) -> None:
        """fetch: downloads rows from another node."""
        self.node_id = node_id
        self.reader = reader
        self.duckdb = duckdb
        self.kept = kept
        self._fetch = fetch

    async def run(self, request: TaskRequest) -> TaskReply:
        """Run a task, and keep its rows unless the reply has them.  Raises KvError, SqlError."""
        if request.duckdb_version != duckdb_version():
            raise KvError(Unavailable(f"node {self.node_id} has DuckDB {duckdb_version()}, and the gateway {request.duckdb_version}"))
        stage, task = request.stage, _Task(self, request)
        table = await task.run()
        size_bytes, sample = await run_in_thread_if_spilled([table], lambda: (table.nbytes, _sample(table, stage.sampled)))
        reply = TaskReply(task.counts(len(table)), size_bytes, task.scans, sample=sample)
        if size_bytes <= RETURNED_BYTES_MAX:
            return msgspec.structs.replace(reply, rows=encode_rows(table))
        self.kept.keep(request.query, stage.name, table)
        return reply

    async def serve(self, request: TaskRequest) -> AsyncGenerator[bytes]:
        """Run a task for another gateway.  Raises KvError, FragmentError."""
        try:
            yield msgspec.msgpack.encode(await self.run(request))
        except KvError as error:
            clear_frames(error)
            raise
        except SqlError as error:
            clear_frames(error)
            raise FragmentError(error) from error

    async def receive(self, wanted: TaskInput, spool: Spool) -> tuple[pa.Table, int]:
        """Return the rows of an exchange, and the bytes that came from other nodes.  Raises KvError, SqlError."""
        if isinstance(wanted.rows, bytes):
            return decode_rows(wanted.rows), 0
        if [(node, request.part) for node, request in wanted.rows] == [(self.node_id, None)]:
            return self.kept.table(wanted.rows[0][1]), 0
        moved_bytes = 0
        with spool.part(decode_rows(wanted.empty).schema) as part:
            for node, request in wanted.rows:
                async with aclosing(self.kept.batches(request) if node == self.node_id else self._fetched(node, request)) as batches:
                    async for batch in batches:
                        moved_bytes += 0 if node == self.node_id else batch.nbytes
                        await part.add(batch)
            return await part.finish(), moved_bytes

    async def _fetched(self, node: NodeId, request: FetchRequest) -> AsyncGenerator[pa.RecordBatch]:
        try:
            async with aclosing(self._fetch(node, request)) as chunks:
                async for chunk in chunks:
                    yield pa.ipc.open_stream(chunk).read_next_batch()
        except RpcError as error:
            raise KvError(Unavailable(f"node {node} has rows of the query, and does not answer: {error}")) from error


class _Task:
    """One run of a task."""

    def __init__(self, runner: TaskRunner, request: TaskRequest) -> None:
        self._runner = runner
        self._duckdb = runner.duckdb
        self._request = request
        self._stage = request.stage
        self._overlays = {scan.name: overlay for scan, overlay in zip(request.stage.scans, request.overlays, strict=True)}
        self._bytes_max = runner.duckdb.exchange_bytes_max // MEMORY_PART
        self._spool = runner.duckdb.spool(share=MEMORY_PART)
        self._beside = {side.name: decode_rows(side.data) for side in request.stage.beside}
        self._begun = time.perf_counter()
        self._engine_s = 0.0
        self._calls = CallCounts()
        self._moved_bytes = 0
        self._received_rows = 0
        self.scans: dict[str, FragmentCounts] = {}
        """What it has read of each leaf."""

    def counts(self, rows_given: int) -> FragmentCounts:
        """Return the counts of the whole task.  Its rows read are those of all inputs."""
        seconds = time.perf_counter() - self._begun
        own = FragmentCounts(self._received_rows, rows_given, 0, 0, seconds, self._engine_s, self._moved_bytes, self._calls.totals())
        for scan in self.scans.values():
            own = own.plus(msgspec.structs.replace(scan, rows_given=0, seconds=0.0))
        return own

    async def run(self) -> pa.Table:
        stage, inputs = self._stage, await self._restricted_inputs()
        tables: dict[str, pa.Table] = {exchange.name: inputs[exchange.name].table for exchange in stage.exchanges}
        tables |= {scan.table_name: await self._with_calls(scan, inputs[scan.name].table) for scan in stage.scans if not scan.is_divided}
        divided = [scan for scan in stage.scans if scan.is_divided]
        schema = pa.ipc.read_schema(pa.py_buffer(stage.schema))
        # Each slice joins all other inputs again, so with large ones there is only one.
        may_slice = sum(table.get_total_buffer_size() for table in tables.values()) <= self._bytes_max
        with self._duckdb.spool(share=MEMORY_PART).part(schema) as result:
            async with aclosing(self._slices(divided, inputs, may_slice=may_slice)) as slices:
                async for scanned in slices:
                    # Nothing keeps these rows while the next slice is read.
                    own = {scan.table_name: await self._with_calls(scan, scanned.pop(scan.name)) for scan in divided}
                    await self._query_in_memory(tables | own, result, schema)
                    del own
                    # A row of a repartitioned input belongs to one slice only.
                    tables |= {each.name: tables[each.name].slice(0, 0) for each in stage.exchanges if each.kind is not ExchangeKind.ALL}
            return await result.finish()

    async def _query_in_memory(self, tables: Mapping[str, pa.Table], result: SpoolPart, schema: pa.Schema) -> None:
        """Run the query.  If DuckDB lacks memory, or room for its files, run it over smaller parts, as if more nodes shared the rows."""
        try:
            found = await self._query(tables)
        except OutOfMemoryError, DiskFullError:
            if not self.is_divisible:
                raise
            async with aclosing(self._smaller_parts(tables)) as parts:
                async for part in parts:
                    await _add_all(await self._query(part), result, schema)
        else:
            await _add_all(found, result, schema)

    @property
    def is_divisible(self) -> bool:
        """Whether its query may run over several parts of its rows.  The result of a sort would not be in order."""
        kinds = {each.kind for each in self._stage.exchanges} - {ExchangeKind.ALL}
        return ExchangeKind.ORDER not in kinds and (bool(kinds) or any(scan.is_divided for scan in self._stage.scans))

    async def _smaller_parts(self, tables: Mapping[str, pa.Table]) -> AsyncGenerator[dict[str, pa.Table]]:
        """Divide the repartitioned inputs by their buckets, and the other divided ones anyhow."""
        stage, query, kept = self._stage, self._request.query, KeptRows(self._duckdb)
        hashed = [each for each in stage.exchanges if each.kind is ExchangeKind.HASH]
        anyhow = [each.name for each in stage.exchanges if each.kind is ExchangeKind.LOCAL]
        anyhow += [scan.table_name for scan in stage.scans if scan.is_divided]
        for exchange in hashed:
            kept.keep(query, exchange.name, tables[exchange.name])
        for at, (start, end) in enumerate(_smaller_intervals(self._request.inputs)):
            part, spool = dict(tables), self._duckdb.spool(share=MEMORY_PART)
            for name in anyhow:
                rows = len(tables[name])
                part[name] = tables[name][at * rows // SMALLER_PARTS : (at + 1) * rows // SMALLER_PARTS]
            for exchange in hashed:
                columns, buckets = tuple([(name, name) for _, name in exchange.columns]), Buckets(exchange.bucket_sql, start, end)
                with spool.part(tables[exchange.name].schema) as own:
                    async with aclosing(kept.batches(FetchRequest(query, exchange.name, columns, buckets))) as batches:
                        async for batch in batches:
                            await own.add(batch)
                    part[exchange.name] = await own.finish()
            yield part

    async def _query(self, tables: Mapping[str, pa.Table]) -> pa.Table:
        stage, begun = self._stage, time.perf_counter()
        if stage.is_scan:
            return tables[stage.scans[0].table_name]
        sql, tables = await scaled_stage(stage, tables, self._duckdb.scaled_columns)
        with self._calls.counting():
            found = await self._duckdb.run(sql, {**tables, **self._beside}, is_bounded=True, functions=stage.functions)
        self._engine_s += time.perf_counter() - begun
        return found

    # ---- Inputs ----

    async def _restricted_inputs(self) -> dict[str, JoinInput]:
        """Read all inputs but the divided scans, which get only their filters."""
        inputs: dict[str, JoinInput] = {}
        for exchange, wanted in zip(self._stage.exchanges, self._request.inputs, strict=True):
            table, moved_bytes = await self._runner.receive(wanted, self._spool)
            inputs[exchange.name] = JoinInput(table=table, is_restricted=exchange.kind is ExchangeKind.ALL)
            self._moved_bytes += moved_bytes
            self._received_rows += len(table)
        for scan in self._stage.scans:
            inputs[scan.name] = JoinInput(
                table=None,
                rows=scan.rows,
                read=None if scan.is_divided else partial(self._whole, scan),
                is_restricted=scan.is_restricted,
                passing=None if scan.passing_sql is None else partial(self._passing, scan),
            )
        for name in self._stage.key_inputs:
            inputs[name].is_joined = False
        await transfer_keys(inputs, self._stage.edges, LARGE_ROWS_MIN, self._duckdb.threads)
        return inputs

    async def _passing(self, scan: ScanInput, rows: pa.Table, columns: Sequence[str]) -> pa.Table:
        try:
            sql = f"SELECT {', '.join(columns)} FROM ({scan.passing_sql})"
            return await self._duckdb.run(sql, {scan.table_name: rows, **self._beside}, is_bounded=True, functions=())
        except SqlError:
            # The stage's query raises the error itself, if it needs the row.
            return rows

    async def _with_calls(self, scan: ScanInput, rows: pa.Table) -> pa.Table:
        return await with_calls(rows, scan.calls, self._duckdb.threads) if scan.calls else rows

    async def _whole(self, scan: ScanInput, filters: Sequence[Filter]) -> pa.Table:
        async with aclosing(self._slices([scan], {scan.name: JoinInput(table=None, filters=[*filters])}, may_slice=False)) as slices:
            return (await anext(slices))[scan.name]

    async def _slices(
        self, scans: Sequence[ScanInput], inputs: Mapping[str, JoinInput], *, may_slice: bool
    ) -> AsyncGenerator[dict[str, pa.Table]]:
        """Return the rows of some scans, by name, in one or more slices.  may_slice: if False, spill what does not fit instead."""
        parts: dict[str, list[pa.Table]] = {scan.name: [] for scan in scans}
        size, files = BufferSize(self._bytes_max), dict[str, SpoolPart]()
        with ExitStack() as stack:
            for scan in scans:
                async with aclosing(self._scanned(scan, inputs[scan.name].filters)) as tables:
                    async for table in tables:
                        parts[scan.name].append(table)
                        if not size.add(table.nbytes) and scan.name not in files:
                            continue
                        if may_slice:
                            yield {each.name: input_table(parts[each.name], each.scan) for each in scans}
                            parts = {each.name: [] for each in scans}
                        else:
                            schema = _plain_schema(scan.scan)
                            files[scan.name] = files.get(scan.name) or stack.enter_context(self._spool.part(schema))
                            for batch in [batch for each in parts[scan.name] for batch in each.to_batches()]:
                                await files[scan.name].add(batch.cast(schema))
                            parts[scan.name] = []
                        size.clear()
            spilled = {name: await part.finish() for name, part in files.items()}
        yield {scan.name: tied(input_table(parts[scan.name], scan.scan), size) for scan in scans} | spilled

    async def _scanned(self, scan: ScanInput, filters: Sequence[Filter]) -> AsyncGenerator[pa.Table]:
        """Return the visible rows of a scan, without most of those that have no partner."""
        request, bounded = self._request, with_key_bounds(scan.scan, filters)
        chunks = self._runner.reader.stream(
            bounded, request.ts, request.attempt, self._overlays[scan.name], partial(self._count, scan.leaf)
        )
        waiting, size_bytes = list[pa.RecordBatch | pa.Table](), 0
        async with aclosing(chunks):
            async for chunk in chunks:
                waiting += [] if chunk.batch is None else [_visible(chunk.batch)]
                size_bytes += chunk.size_bytes
                if waiting and size_bytes >= min(FILTERED_BYTES, self._bytes_max):
                    yield await filtered_rows(input_table(waiting, scan.scan), filters, self._duckdb.threads)
                    waiting, size_bytes = [], 0
        if waiting:
            yield await filtered_rows(input_table(waiting, scan.scan), filters, self._duckdb.threads)

    def _count(self, leaf: str, counts: FragmentCounts) -> None:
        self.scans[leaf] = self.scans.get(leaf, FragmentCounts()).plus(counts)


def _sample(table: pa.Table, name: str | None) -> bytes | None:
    """Return evenly spaced values of a column, if there is one."""
    if name is None:
        return None
    column, places = table.select([name]), range(0, len(table), len(table) // SAMPLED_VALUES + 1)
    # `take` would first copy all batches of the column into one, even from a file.
    return encode_rows(pa.concat_tables([column.slice(at, 1) for at in places or [0]]).combine_chunks())


async def _add_all(rows: pa.Table, result: SpoolPart, schema: pa.Schema) -> None:
    async for batch in BatchReader(rows, joined_batches(rows.select(schema.names).to_batches(), schema)):
        await result.add(batch)
        await turn()


def _smaller_intervals(inputs: Sequence[TaskInput]) -> list[tuple[int, int]]:
    """Divide a task's buckets.  Together the intervals have all buckets, because rows that any task may get can have any of them."""
    parts = [request.part for each in inputs if not isinstance(each.rows, bytes) for _, request in each.rows]
    own = next((part for part in parts if isinstance(part, Buckets)), Buckets("", 0, BUCKETS))
    inner = [own.start + at * (own.end - own.start) // SMALLER_PARTS for at in range(1, SMALLER_PARTS)]
    return list(pairwise([0, *inner, BUCKETS]))


def _visible(rows: pa.RecordBatch | pa.Table) -> pa.RecordBatch | pa.Table:
    """Drop the rows that a scan has marked as invisible, and that column.  Only the blocks that have such rows are copied."""
    if SELECTED not in rows.schema.names:
        return rows
    batches = [batch if (marks := batch.column(SELECTED)).false_count == 0 else batch.filter(marks) for batch in rows.to_batches()]
    return pa.Table.from_batches(batches, rows.schema).drop_columns([SELECTED])


def _plain_schema(scan: TableScan) -> pa.Schema:
    return pa.schema([pa.field(name, arrow_type(column)) for name, column in zip(scan.names, scan.columns)])
