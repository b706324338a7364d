"""Scans of many small spans, as for a list of keys, return their rows in order and in shared batches."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

import trio

from dsdb.flow.fragment import FragmentOutput, FragmentRequest, FragmentRunner
from dsdb.flow.scanning import LISTED_ROWS, Piece
from dsdb.kv.ids import RangeId
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ports.stages import LeafStage, TableScan
from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import IntentsFoundError
from dsdb.store.shared.disk_reads import DiskReads
from dsdb.txn import Overlay
from tests.flow.integer_rows import LAYOUT, encode


def key(prefix: int, number: int = 0) -> bytes:
    return prefix.to_bytes(2, "big") + number.to_bytes(2, "big")


def whole(prefix: int) -> Span:
    return Span(key(prefix), key(prefix + 1))


class Store:
    """A mock store with rows by key, and intents of other transactions at some keys until `clear_intents`."""

    has_blocks = has_references = False
    missed = ()
    disk = DiskReads(MissGuard())

    def __init__(self, rows: dict[bytes, int], intents: Sequence[bytes] = ()) -> None:
        self.rows = rows
        self.intents = list(intents)
        self.span = Span(b"", b"")

    async def scan_snapshot(self, _: RangeId, span: Span, *__: Any, **___: Any) -> contextlib.AbstractContextManager["Store"]:
        found = Store(self.rows, self.intents)
        found.span = span
        return contextlib.nullcontext(found)

    def reads_past(self, *_: Any) -> bool:
        return False

    async def clear_intents(self, _: RangeId, intents: list[tuple[bytes, Any]], __: Timestamp) -> None:
        for at, _intent in intents:
            self.intents.remove(at)

    def batches(self, *_: Any) -> Any:
        raise AssertionError("there are no blocks")

    def chunks(self, *, chunk_rows: int = SCAN_CHUNK_ROWS) -> Iterator[tuple[list[bytes], list[bytes]]]:
        keys = sorted(at for at in self.rows if self.span.start <= at < self.span.end)
        for begin in range(0, len(keys), chunk_rows):
            chunk = keys[begin : begin + chunk_rows]
            met = [(at, None) for at in chunk if at in self.intents]
            if met:
                raise IntentsFoundError(met)  # type: ignore[arg-type]  # this test does not use the content of intents
            yield chunk, [encode([self.rows[at]]) for at in chunk]


def read(store: Store, pieces: Sequence[Piece], overlay: Overlay | None = None, *, limit: int | None = None) -> list[FragmentOutput]:
    async def run() -> list[FragmentOutput]:
        duckdb = DuckdbRunner()
        try:
            scan = TableScan(
                spans=tuple(piece.span for piece in pieces), layouts=(LAYOUT,), columns=LAYOUT.columns, names=("c",), limit=limit
            )
            request = FragmentRequest(LeafStage(scan=scan), tuple(pieces), Timestamp(1), None, overlay or Overlay())
            return [output async for output in FragmentRunner(store, duckdb).run(request)]
        finally:
            duckdb.close()

    return trio.run(run)


def numbers(outputs: Sequence[FragmentOutput]) -> list[int]:
    return [number for output in outputs if output.batch is not None for number in output.batch.column(0).to_pylist()]


def test_rows_of_small_spans_share_one_batch() -> None:
    rows = {key(prefix, number): prefix * 10 + number for prefix in range(100) for number in range(3)}
    pieces = [Piece(RangeId(1), whole(prefix)) for prefix in range(0, 100, 2)]
    found = read(Store(rows), pieces)
    assert numbers(found) == [prefix * 10 + number for prefix in range(0, 100, 2) for number in range(3)]
    assert sum(output.batch is not None for output in found) == 1
    assert (found[-2].piece, found[-2].resume) == (len(pieces) - 1, None)
    assert numbers(read(Store(rows), pieces, limit=4)) == [0, 1, 2, 20]


def test_order_holds_with_a_large_span_intents_and_buffered_writes() -> None:
    rows = {key(prefix, number): prefix for prefix in range(9) for number in range(2)}
    rows |= {key(4, number): 4 for number in range(3 * LISTED_ROWS)}
    pieces = [Piece(RangeId(1), whole(prefix)) for prefix in range(9)]
    overlay = Overlay((key(2, 0), key(2, 5), key(6, 1)), (None, encode([77]), encode([66])))
    found = read(Store(rows, [key(3, 1), key(4, LISTED_ROWS)]), pieces, overlay)
    assert numbers(found) == [0, 0, 1, 1, 2, 77, 3, 3, *[4] * 3 * LISTED_ROWS, 5, 5, 6, 66, 7, 7, 8, 8]
    assert read(Store({}), pieces)[0].batch is not None, "an empty result still has its columns"
