"""A fragment: one leaf stage on one node, over the parts of ranges (pieces) that this node serves.

    for each piece: `scanning` ─▶ Arrow ─▶ the stage's SQL ─▶ stream of batches

Invariants:
- Each batch says up to which key of which piece its rows go.  If a fragment breaks off, another continues after that key at the same
  timestamp, so that no row is lost or returned twice.
- A fragment sees the writes that the transaction had buffered when the stage began.  Limits and resume keys include them.
- A query that is not row-wise runs once over all rows of all pieces, and returns nothing before.
- The event loop runs between two chunks, so a fragment never holds it for longer than a chunk takes, some milliseconds.
"""

import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa

from dsdb.flow.failures import FailureDetail, FragmentError, failure
from dsdb.flow.scanning import Piece, Scanner, ScanSource, input_table
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.large_imports import deferrable_imports
from dsdb.rpc import Method, MethodKind
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.stages import FragmentCounts, LeafStage
from dsdb.sql.resources.memory_budget import BufferSize
from dsdb.storage.batch_sizes import cut_all, fitting_rows
from dsdb.storage.timestamp import Timestamp
from dsdb.txn import Overlay

with deferrable_imports():
    from dsdb.sql.duckdb.runtime.call_counts import CallCounts
    from dsdb.sql.duckdb.runtime.column_calls import with_calls

FIRST_QUERY_ROWS = 16_384
"""Rows collected before a row-wise query runs for the first time."""
QUERY_ROWS = 1_048_576
"""Rows collected for each later run, at most.  DuckDB needs half the time for one call as for four smaller ones."""
QUERY_ROWS_STEP = 4
"""Factor by which the number of rows grows from run to run, up to QUERY_ROWS."""
QUERY_BYTES = 64 << 20
"""The same in bytes, of the input and of the output.  A node with little memory takes fewer."""
DUCKDB_INPUT = "input"
"""The name of the scan in a stage's query."""


class FragmentRequest(msgspec.Struct, frozen=True, array_like=True):
    """Run a stage over pieces in the given order, at one timestamp."""

    stage: LeafStage
    pieces: tuple[Piece, ...]
    ts: Timestamp
    attempt: AttemptId | None
    """The transaction attempt that reads; None for reads of the past."""
    overlay: Overlay = Overlay()
    """The transaction's buffered writes in the pieces."""
    cut: Any = None
    """Set by a gateway of 0.6 that wants the rows kept for its repartition.  If it gets rows instead, it gathers its leaves."""


class FragmentHeader(msgspec.Struct, frozen=True, array_like=True):
    """Precedes each chunk.  piece: where it ends; resume: the key after its last row there, None when the piece is done."""

    piece: int
    resume: bytes | None
    has_batch: bool
    counts: FragmentCounts | None = None


FRAGMENT: Method[FragmentRequest, None] = Method(
    30, "fragment", MethodKind.DOWNLOAD, FragmentRequest, None, error_type=FailureDetail, error_exception=failure
)

_ENCODE_HEADER = msgspec.msgpack.Encoder().encode
_DECODE_HEADER = msgspec.msgpack.Decoder(FragmentHeader).decode


class FragmentOutput(NamedTuple):
    """A step of a fragment.

    batch: the rows, if any; piece, resume: the end of the rows as in `FragmentHeader`.  With a `resume` key, all earlier pieces are done.
    """

    batch: pa.RecordBatch | None
    piece: int
    resume: bytes | None
    counts: FragmentCounts | None = None
    """Counts of the whole fragment, in its last step."""


class Meter:
    """Counts the rows and times of a fragment."""

    def __init__(self, scanner: Scanner) -> None:
        self.scanner = scanner
        self.rows_given = 0
        self.engine_s = 0.0
        self.calls = CallCounts()
        self._begun = time.perf_counter()

    def counts(self) -> FragmentCounts:
        """Return the counts so far."""
        rows_read, blocks, seconds = self.scanner.rows_read, self.scanner.tally, time.perf_counter() - self._begun
        return FragmentCounts(rows_read, self.rows_given, blocks.read, blocks.pruned, seconds, self.engine_s, 0, self.calls.totals())


class FragmentRunner:
    """Runs fragments on this node, for the own gateway and for others."""

    def __init__(self, source: ScanSource, duckdb: DuckdbRunner) -> None:
        self.source = source
        self._duckdb = duckdb

    def reads_past(self, range_id: RangeId, ts: Timestamp) -> bool:
        """Say whether this node's replica can serve reads of a range at a past timestamp."""
        return self.source.reads_past(range_id, ts)

    async def run(self, request: FragmentRequest, scanner: Scanner | None = None) -> AsyncGenerator[FragmentOutput]:
        """Return the fragment's steps, the last one with its counts.  Raises KvError, SqlError.

        scanner: reads the rows, if not this node's store.
        """
        if request.cut is not None:
            yield FragmentOutput(pa.RecordBatch.from_pylist([]), 0, None)
            for number in range(len(request.pieces)):
                yield FragmentOutput(None, number, None)
            return
        sql = request.stage.sql
        if scanner is None:
            scanner = Scanner(self.source, request.stage.scan, request.ts, request.attempt, request.overlay, for_duckdb=sql is not None)
        meter = Meter(scanner)
        if sql is None:
            steps = self._run_scan(request, meter)
        else:
            steps = (self._run_incrementally if request.stage.is_rowwise else self._run_whole)(request, sql, meter)
        async with aclosing(steps):
            async for output in steps:
                if output.batch is not None:
                    meter.rows_given += output.batch.num_rows
                yield output
        yield FragmentOutput(None, len(request.pieces) - 1, None, meter.counts())

    async def _run_scan(self, request: FragmentRequest, meter: Meter) -> AsyncGenerator[FragmentOutput]:
        """Return the scanned rows without a query, up to the limit."""
        limit, given = request.stage.scan.limit, 0
        async with aclosing(meter.scanner.batches(request.pieces)) as scanned:
            async for batch, number, resume in scanned:
                if limit is not None and given + batch.num_rows >= limit:
                    yield FragmentOutput(batch.slice(0, limit - given), number, resume)
                    return
                yield FragmentOutput(batch, number, resume)
                given += batch.num_rows
        yield FragmentOutput(None, len(request.pieces) - 1, None)

    async def serve(self, request: FragmentRequest) -> AsyncIterator[bytes]:
        """Return the fragment's steps as chunks for RPC.  The first batch comes with its schema.  Raises KvError, FragmentError."""
        try:
            async with aclosing(self._encoded(request)) as chunks:
                async for chunk in chunks:
                    yield chunk
        except SqlError as error:
            raise FragmentError(error) from error

    async def _encoded(self, request: FragmentRequest) -> AsyncGenerator[bytes]:
        has_schema = False
        async for batch, piece, resume, counts in self.run(request):
            header = _ENCODE_HEADER(FragmentHeader(piece, resume, batch is not None, counts))
            parts = [len(header).to_bytes(4, "little"), header]
            if batch is not None:
                if not has_schema:
                    schema = batch.schema.serialize().to_pybytes()
                    parts += [len(schema).to_bytes(4, "little"), schema]
                    has_schema = True
                else:
                    parts.append(bytes(4))
                parts.append(batch.serialize().to_pybytes())
            yield b"".join(parts)

    async def _run_incrementally(self, request: FragmentRequest, sql: str, meter: Meter) -> AsyncGenerator[FragmentOutput]:
        """Run a row-wise query over slices of the rows.

        The first slices are small, so that a query for few rows gets them soon.  If the gateway needs all rows before it goes on,
        the slices start with the largest.
        """
        batches: list[pa.RecordBatch] = []
        bytes_max = min(QUERY_BYTES, 2 * self._duckdb.long_bytes_max)
        rows, size = 0, BufferSize(bytes_max, times=2)
        enough, has_run = QUERY_ROWS if request.stage.is_partial else FIRST_QUERY_ROWS, False
        async with aclosing(meter.scanner.read(request.pieces)) as chunks:
            async for number, (batch, size_bytes, end) in chunks:
                if batch is not None:
                    batches.append(batch)
                    rows += batch.num_rows
                if batch is None or not (size.add(size_bytes) or rows >= enough):
                    continue
                parts, batches = await self._query(sql, request, batches, meter), []
                enough = fitting_rows(rows or 1, sum([part.nbytes for part in parts]), min(enough * QUERY_ROWS_STEP, QUERY_ROWS), bytes_max)
                while parts:
                    yield FragmentOutput(parts.pop(0), number, None)
                yield FragmentOutput(None, number, end)
                size.clear()
                rows, has_run = 0, True
        if batches or not has_run:
            for part in await self._query(sql, request, batches, meter):
                yield FragmentOutput(part, len(request.pieces) - 1, None)
        yield FragmentOutput(None, len(request.pieces) - 1, None)

    async def _run_whole(self, request: FragmentRequest, sql: str, meter: Meter) -> AsyncGenerator[FragmentOutput]:
        async with aclosing(meter.scanner.read(request.pieces)) as chunks:
            batches = [batch async for _, (batch, _, _) in chunks if batch is not None]
        for part in await self._query(sql, request, batches, meter):
            yield FragmentOutput(part, 0, request.pieces[0].span.start)
        for number in range(len(request.pieces)):
            yield FragmentOutput(None, number, None)

    async def _query(self, sql: str, request: FragmentRequest, batches: list[pa.RecordBatch], meter: Meter) -> list[pa.RecordBatch]:
        begun = time.perf_counter()
        inputs = {DUCKDB_INPUT: await with_calls(input_table(batches, request.stage.scan), request.stage.calls, self._duckdb.threads)}
        inputs |= {side.name: pa.ipc.open_stream(side.data).read_all() for side in request.stage.beside}
        # The slices of a row-wise query are bounded, and so are the tables that it joins.
        with meter.calls.counting():
            table = await self._duckdb.run(sql, inputs, is_bounded=request.stage.is_rowwise, functions=request.stage.functions)
        meter.engine_s += time.perf_counter() - begun
        return [*cut_all(table.to_batches())] or [pa.RecordBatch.from_pylist([], schema=table.schema)]


def decode_chunk(chunk: bytes, schema: pa.Schema | None) -> tuple[FragmentOutput, pa.Schema | None]:
    """Decode a chunk of `FragmentRunner.serve`.  Pass the schema that the last call returned, None at first."""
    buffer = pa.py_buffer(chunk)
    header_end = 4 + int.from_bytes(chunk[:4], "little")
    header = _DECODE_HEADER(chunk[4:header_end])
    if not header.has_batch:
        return FragmentOutput(None, header.piece, header.resume, header.counts), schema
    schema_end = header_end + 4 + int.from_bytes(chunk[header_end : header_end + 4], "little")
    if schema_end > header_end + 4:
        schema = pa.ipc.read_schema(buffer.slice(header_end + 4, schema_end - header_end - 4))
    assert schema is not None, "the first batch of a fragment comes with its schema"
    batch = pa.ipc.read_record_batch(buffer.slice(schema_end), schema)
    return FragmentOutput(batch, header.piece, header.resume), schema
