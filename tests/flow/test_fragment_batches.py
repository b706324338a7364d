"""A query fragment limits its batches by bytes as well as rows, because rows may be wide and batches queue for their reader."""

import contextlib
from collections.abc import AsyncGenerator, Iterator
from typing import Any

import pyarrow as pa
import pytest
import trio

from dsdb.flow.fragment import FragmentOutput, FragmentRequest, FragmentRunner, decode_chunk
from dsdb.flow.gather import RemoteScanner
from dsdb.flow.scanning import BATCH_BYTES, Piece
from dsdb.kv.ids import RangeId
from dsdb.rpc.frames import FRAME_BYTES_MAX
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ports.stages import LeafStage, TableScan
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, codec_for
from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.store.shared.disk_reads import DiskReads

LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.TEXT),))
CHUNK_ROWS = 8


class Rows:
    """A mock store with rows of equal width."""

    disk = DiskReads(MissGuard())

    def __init__(self, count: int, width: int) -> None:
        self._count = count
        self._value = codec_for(LAYOUT).encode(["x" * width])

    async def scan_snapshot(self, *_: Any, **__: Any) -> contextlib.AbstractContextManager["Rows"]:
        return contextlib.nullcontext(self)

    def reads_past(self, *_: Any) -> bool:
        return False

    async def clear_intents(self, *_: Any) -> None:
        raise AssertionError("there are no intents")

    has_blocks = has_references = False
    missed = ()

    def batches(self, *_: Any) -> Any:
        raise AssertionError("there are no blocks")

    def chunks(self, **_: int) -> Iterator[tuple[list[bytes], list[bytes]]]:
        for begin in range(0, self._count, CHUNK_ROWS):
            keys = [number.to_bytes(4, "big") for number in range(begin, min(begin + CHUNK_ROWS, self._count))]
            yield keys, [self._value] * len(keys)


@pytest.mark.parametrize(("count", "width"), [(300, 100_000), (1000, 10)])
def test_batches_of_wide_rows_are_small(count: int, width: int) -> None:
    async def run() -> list[Any]:
        duckdb = DuckdbRunner()
        try:
            scan = TableScan(spans=(Span(b"", b"\xff"),), layouts=(LAYOUT,), columns=LAYOUT.columns, names=("c",))
            request = FragmentRequest(LeafStage(scan=scan), (Piece(RangeId(1), Span(b"", b"\xff")),), Timestamp(1), None)
            return [output.batch async for output in FragmentRunner(Rows(count, width), duckdb).run(request)]
        finally:
            duckdb.close()

    batches = [batch for batch in trio.run(run) if batch is not None]
    assert sum(batch.num_rows for batch in batches) == count
    assert max(batch.nbytes for batch in batches) < BATCH_BYTES + (CHUNK_ROWS + 1) * (width + 100)


@pytest.mark.parametrize("is_rowwise", [True, False])
def test_a_query_runs_here_over_the_rows_of_a_node_that_lacks_its_functions(is_rowwise: bool) -> None:
    queries: list[str | None] = []

    async def run() -> list[Any]:
        duckdb = DuckdbRunner()
        older = FragmentRunner(Rows(500, 3), duckdb)

        async def download(request: FragmentRequest) -> AsyncGenerator[FragmentOutput]:
            queries.append(request.stage.sql)
            async for output in older.run(request):
                yield output

        try:
            scan = TableScan(spans=(Span(b"", b"\xff"),), layouts=(LAYOUT,), columns=LAYOUT.columns, names=("c",))
            stage = LeafStage(scan=scan, sql='SELECT "py reverse(text)"(c) AS r FROM input', is_rowwise=is_rowwise)
            request = FragmentRequest(stage, (Piece(RangeId(1), Span(b"", b"\xff")),), Timestamp(1), None)
            here = Rows(0, 0)
            return [output async for output in FragmentRunner(here, duckdb).run(request, RemoteScanner(here, request, download))]
        finally:
            duckdb.close()

    steps = trio.run(run)
    assert sum(step.batch.num_rows for step in steps if step.batch is not None) == steps[-1].counts.rows_read == 500
    assert queries == [None]


@pytest.mark.long
def test_sorted_wide_rows_leave_in_chunks_that_fit_into_rpc_frames() -> None:
    async def run() -> None:
        duckdb = DuckdbRunner()
        try:
            scan = TableScan(spans=(Span(b"", b"\xff"),), layouts=(LAYOUT,), columns=LAYOUT.columns, names=("c",))
            stage = LeafStage(scan=scan, sql="SELECT row_number() OVER () AS n, c FROM input ORDER BY n LIMIT 1801", is_rowwise=False)
            request = FragmentRequest(stage, (Piece(RangeId(1), Span(b"", b"\xff")),), Timestamp(1), None)
            schema: pa.Schema | None = None
            numbers: list[int] = []
            async for chunk in FragmentRunner(Rows(1810, 40_000), duckdb).serve(request):
                size_bytes = len(chunk)
                assert size_bytes < FRAME_BYTES_MAX
                step, schema = decode_chunk(chunk, schema)
                numbers += [] if step.batch is None else step.batch.column("n").to_pylist()
            assert numbers == list(range(1, 1802))
        finally:
            duckdb.close()

    trio.run(run)
