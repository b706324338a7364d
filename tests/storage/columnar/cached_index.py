"""One index in an engine, with the caches of a store."""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks, SnapshotBlocks
from dsdb.storage.columnar.caches import dead_spans
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.caches.dead_spans import DeadSpans
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.folding.fold import fold
from dsdb.storage.columnar.rows import DeltaRows, FoldedRows, Rows
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Engine, Family, Reader, WriteBatch
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import Intent, View
from dsdb.store.shared.disk_reads import DiskReads
from dsdb.store.shared.snapshot_scan import SnapshotScan
from dsdb.store.state.stored_state import clear_keys

NUMBER = LayoutColumn(column_id=1, kind=Kind.INT, width=8)
LAYOUTS = {1: RowLayout(layout_id=1, columns=(NUMBER,))}
ALL = Span(b"k", b"l")
OWN, OTHER = b"own", b"other"
codec = codec_for(LAYOUTS[1])


def key_of(number: int) -> bytes:
    return b"k" + number.to_bytes(3, "big")


class Table:
    """One index in an engine, with the caches of a store."""

    def __init__(self, engine: Engine, skipped_min: int = dead_spans.SKIPPED_MIN) -> None:
        self.engine, self.dead, self.cache = engine, DeadSpans(skipped_min), ColumnCache()
        self.plain = MemoryEngine()
        """Has the same versions, never folded or collected."""
        self.clock = self.resolved = self.threshold = Timestamp(10)
        self.intents: dict[bytes, Intent] = {}
        engine.observe_writes(self._note_write)

    def _note_write(self, batch: RecordedBatch) -> None:
        self.dead.note_write(batch)
        self.cache.writes.note_write(batch)

    @property
    def has_blocks(self) -> bool:
        return self.engine.first(Family.INDEX, *ALL) is not None

    def rows(self, reader: Reader | None = None) -> Rows:
        reader = reader or self.engine
        return FoldedRows(Blocks(reader, self.cache), self.dead) if self.has_blocks else DeltaRows(reader, self.dead)

    def open_scan(self, span: Span, view: View, wrap: Callable[[Any], Any] = lambda snapshot: snapshot) -> SnapshotScan:
        snapshot = wrap(self.engine.snapshot())
        blocks = SnapshotBlocks(snapshot, self.cache, number=self.cache.writes.number)
        return SnapshotScan(snapshot, span, view, blocks, self.dead.known(), DiskReads(MissGuard()), has_blocks=self.has_blocks)

    def tick(self) -> Timestamp:
        self.clock = Timestamp(self.clock + 1)
        return self.clock

    def write(self, fill: Callable[[Engine, WriteBatch], object], engines: Sequence[Engine] = ()) -> None:
        for engine in engines or (self.engine, self.plain):
            batch = engine.new_batch()
            fill(engine, batch)
            engine.write(batch)

    def put(self, numbers: Sequence[int], *, deletes: bool = False, engines: Sequence[Engine] = ()) -> None:
        ts = self.tick()

        def fill(_: Engine, batch: WriteBatch) -> None:
            for number in numbers:
                if key_of(number) not in self.intents:
                    mvcc.put(batch, key_of(number), ts, None if deletes else codec.encode((ts * 1_000_000 + number,)))

        self.write(fill, engines)

    def lay(self, number: int, attempt: bytes, *, deletes: bool) -> None:
        if (key := key_of(number)) not in self.intents:
            intent = self.intents[key] = Intent(attempt, b"", Timestamp(1), self.tick(), 1, None if deletes else codec.encode((number,)))
            self.write(lambda _, batch: mvcc.put_intents(batch, {key: intent}))

    def resolve(self, *, commits: bool) -> None:
        if self.intents:
            key, intent = self.intents.popitem()
            ts = self.tick() if commits else None
            self.write(lambda engine, batch: mvcc.resolve_intents(engine, batch, [(intent.attempt_id, [key], ts)]))

    def fold(self, back: int = 0, rows_max: int = 1024) -> None:
        limit = min([self.clock - back, *(intent.ts - 1 for intent in self.intents.values())])
        self.resolved = Timestamp(max(self.resolved, limit))
        start: bytes | None = ALL.start
        while start is not None:
            batch = self.engine.new_batch()
            start = fold(Blocks(self.engine), batch, ALL, self.resolved, self.threshold, LAYOUTS, start=start, rows_max=rows_max).resume
            batch.only_moves = True
            self.engine.write(batch)

    def collect(self) -> None:
        threshold = self.threshold = self.resolved
        self.write(lambda engine, batch: maintenance.collect_garbage(Blocks(engine), batch, ALL, threshold, blocks_max=99), [self.engine])
        self.write(
            lambda engine, batch: maintenance.collect_delta_garbage(Blocks(engine), batch, ALL, threshold, versions_max=999), [self.engine]
        )

    def load(self, numbers: Sequence[int]) -> None:
        """Add a block, as a bulk load does, if its span has no versions."""
        span = Span(key_of(numbers[0]), key_of(numbers[-1] + 1))
        if self.engine.first(Family.DELTA, *span) is None and not list(Blocks(self.engine).entries(span)):
            source, batch = MemoryEngine(), self.engine.new_batch()
            self.put(numbers, engines=[source, self.plain])
            fold(Blocks(source), batch, span, self.clock, self.threshold, LAYOUTS)
            batch.spans = ()
            batch.deleted.pop(Family.DELTA, None)
            self.engine.write(batch)

    def clear(self) -> None:
        self.intents.clear()
        self.write(lambda _, batch: clear_keys(batch, ALL))
