"""Random histories of columnar blocks, and a plain list of versions with which every way to read them is compared."""

import random
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from itertools import chain
from typing import NamedTuple
from unittest import mock

import pyarrow as pa
import pytest

from dsdb.storage import large_values, mvcc
from dsdb.storage.columnar import point_reads
from dsdb.storage.columnar.blocks import row_builder
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.folding.fold import fold
from dsdb.storage.columnar.folding.merge_changes import BlockLimits
from dsdb.storage.columnar.folding.row_copies import add_row_pages
from dsdb.storage.columnar.format.directory_entry import Bounds, chunk_key
from dsdb.storage.columnar.rows import FoldedRows
from dsdb.storage.columnar.scans import all_versions, duckdb_scan, expansion, measure, merge, row_scan
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.columnar.scans.changed_versions import PAUSE, changed_versions
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED, scan_tables
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.columnar.scans.overlay import cut_layer, merge_layers
from dsdb.storage.columnar.scans.regions import Request
from dsdb.storage.columnar.scans.version_filter import VersionFilter
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding import references
from dsdb.storage.encoding.reference_batches import detach_columns, take_payloads
from dsdb.storage.encoding.row_arrow import LayoutColumn, field_name
from dsdb.storage.encoding.row_codec import RowLayout, codec_for, decode_batches
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Engine, Family, WriteBatch
from dsdb.storage.keys import KEY_MAX, Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import INTENT, TOMBSTONE, VALUE, Intent, IntentsFoundError, KeyState, Newest, View, suffix_ts, version_suffix
from tests.storage.merged_rows import merge_rows
from tests.storage.small_pages import small_pages

NUMBER = LayoutColumn(column_id=1, kind=Kind.INT, width=4)
WIDE_NUMBER = LayoutColumn(column_id=1, kind=Kind.INT, width=8)
WORD = LayoutColumn(column_id=2, kind=Kind.TEXT)
PRICE = LayoutColumn(column_id=3, kind=Kind.DECIMAL, precision=9, scale=2)
OLD = RowLayout(layout_id=1, columns=(NUMBER, WORD))
NEW = RowLayout(layout_id=2, columns=(WIDE_NUMBER, PRICE, WORD))
UNKNOWN = RowLayout(layout_id=3, columns=(NUMBER,))
"""Known to readers, but not to folding."""
LAYOUTS = references.with_referring({layout.layout_id: layout for layout in (OLD, NEW, UNKNOWN)})
FOLDED_LAYOUTS = {1: OLD, 2: NEW}
DEFAULTS: dict[int, Datum] = {2: "missing"}
TARGET = (WIDE_NUMBER, WORD, PRICE)
FIXED = [b"i%c\x00\x00%c" % (high, low) for high in (1, 2) for low in (0, 1, 7)]
WIDE = [b"w%c--%s--%c" % (one, two, three) for one in b"ab" for two in (b"123456", b"654321") for three in b"xy"]
VARIOUS = [b"va\x00", b"vab\x00", b"vabcdefghij\x00", b"vabcdefghik\x00", b"vb\xff\x00"]
KEYS = sorted([*FIXED, *WIDE, *VARIOUS])
EDGES = [b"", *KEYS, *map(key_after, KEYS), b"i\x01", b"v", b"vab", b"vabcdefghij", b"w", KEY_MAX]
SPAN = Span(b"a", b"x")
OWN, OTHER = b"own", b"other"
KINDS = ("insert", "change")
"""Block intents that only add rows, and those that also update and delete."""


@contextmanager
def small_limits() -> Iterator[None]:
    """Read half of a block row by row even if the block has few rows."""
    with pytest.MonkeyPatch.context() as patch, small_pages():
        patch.setattr(point_reads, "FEW_KEYS", 3)
        patch.setattr(all_versions, "ROWS_AT_ONCE", 2)
        patch.setattr(merge, "FEW_ROWS_SHARE", 2)
        patch.setattr(row_builder, "FEW_ROWS", 2)
        patch.setattr(row_builder, "ROWS_FOR_PAGE", 0)
        yield


@cache
def value_of(number: int) -> bytes | None:
    """Return one of many row values of all layouts, or None for a tombstone."""
    chance = random.Random(number)
    word = chance.choice([None, "", "a", "zebra", "x" * 40, f"w{number}"])
    match chance.randrange(12):
        case 0 | 1 | 2:
            return None
        case 3 | 4 | 5 | 6:
            return codec_for(OLD).encode((chance.choice([None, number - 500, 2**31 - 1]), word))
        case 7:
            return codec_for(UNKNOWN).encode((number,))
        case _:
            return codec_for(NEW).encode((chance.choice([None, number, -(2**63)]), None if number % 5 == 0 else number % 100, word))


class World(NamedTuple):
    """The same history in two engines."""

    plain: Engine
    """Has all versions as rows, and no blocks."""
    tiers: Engine
    cache: ColumnCache

    @classmethod
    def made(cls, plain: Engine, tiers: Engine, *, cache_bytes: int) -> "World":
        cache = ColumnCache(cache_bytes)
        tiers.observe_writes(cache.writes.note_write)
        return cls(plain, tiers, cache)

    def blocks(self) -> Blocks:
        return Blocks(self.tiers, self.cache, number=self.cache.writes.number)


class History:
    """Applies steps to both engines, and keeps the clock."""

    def __init__(self, world: World, *, detaches: bool = False) -> None:
        self.world = world
        self.detaches = detaches
        """Whether words are stored apart from their rows, as large values are."""
        self.clock = 10
        self.resolved = 0
        self.threshold = 0
        self.intents: dict[bytes, Intent] = {}
        self.folds = 0

    def both(self, write: Callable[[Engine, WriteBatch], object]) -> None:
        for engine in (self.world.plain, self.world.tiers):
            batch = engine.new_batch()
            write(engine, batch)
            engine.write(batch)

    def stored(self, key: bytes, row: bytes | None) -> bytes | None:
        """Return a row as it is stored, and write its large values."""
        if not (self.detaches and row and references.has_references(row := references.detach(LAYOUTS[row[0]], key, row, 0, inline=()))):
            return row
        payloads = references.carried(references.decode_references(row))
        self.both(lambda _, batch: large_values.put(batch, payloads))
        return references.stored_form(row)

    def apply(self, step: tuple) -> None:  # type: ignore[type-arg]
        match step:
            case "write", rows:
                self.clock += 1
                self._put({key: value_of(number) for key, number in rows if key not in self.intents})
            case "write all", number:
                self.clock += 1
                self._put({key: value_of(number + at) for at, key in enumerate(KEYS) if key not in self.intents})
            case "intent", key, attempt, number:
                if key not in self.intents:
                    self.clock += 1
                    intent = Intent(attempt, b"anchor", Timestamp(1), Timestamp(self.clock), 1, self.stored(key, value_of(number)))
                    self.intents[key] = intent
                    self.both(lambda _, batch: mvcc.put_intents(batch, {key: intent}))
            case "resolve", key, is_commit:
                if key in self.intents:
                    self.clock += 1
                    attempt = self.intents.pop(key).attempt_id
                    ts = Timestamp(self.clock) if is_commit else None
                    self.both(lambda engine, batch: mvcc.resolve_intents(engine, batch, [(attempt, [key], ts)]))
            case "fold", back, blocks_max, rows_max, versions_max:
                self._fold(back, blocks_max, rows_max, versions_max)
            case "fold all", rows_max, versions_max:
                self._fold(0, 10**6, rows_max, versions_max)
            case "insert", number:
                self._merge(random.Random(number), only_new=True)
            case "change", number:
                self._merge(random.Random(number), only_new=False)
            case "pass", back:
                self.resolved = max(self.resolved, min([self.clock - back, *[intent.ts - 1 for intent in self.intents.values()]]))
            case ("merge runs",):
                maintenance.merge_runs(self.world.blocks(), batch := self.world.tiers.new_batch(), SPAN, 8)
                self.world.tiers.write(batch)
            case ("row pages",):
                for entry in list(self.world.blocks().entries(SPAN)):
                    add_row_pages(self.world.blocks(), batch := self.world.tiers.new_batch(), entry)
                    self.world.tiers.write(batch)
            case "collect", back:
                self._collect(back)
            case "cut", bound:
                tiers = self.world.tiers
                batch = tiers.new_batch()
                maintenance.cut(self.world.blocks(), batch, bound)
                tiers.write(batch)
                entry = self.world.blocks().entry_at(bound)
                assert entry is None or entry.first_key >= bound

    def _merge(self, chance: random.Random, *, only_new: bool) -> None:
        """Commit a block intent with some keys that have no row, or one that also updates and deletes rows."""
        states = dict(zip(KEYS, mvcc.key_states(self.world.plain, KEYS)))
        free = [key for key, state in states.items() if not (only_new and state.is_there) and state.intent is None]
        count = chance.choice((1, 2, 4) if only_new else (3, 8, 16))
        chosen, layout = sorted(chance.sample(free, min(len(free), count))), chance.choice((OLD, NEW))
        share = 0 if only_new else chance.choice((0, 0.4, 1))
        deleted = {key for key in chosen if states[key].is_there and chance.random() < share}
        values = [
            value for value in map(value_of, chance.sample(range(1000), 60 if only_new else 200)) if value and value[0] == layout.layout_id
        ][: len(chosen)]
        if not chosen:
            return
        self.clock += 1
        ts, columns = Timestamp(self.clock), decode_batches(values, LAYOUTS, layout.columns).columns
        if self.detaches:
            columns, _ = take_payloads(layout, detach_columns(layout, chosen, columns, 0, inline=()))
        # A replica merges again after a crash.
        for _ in range(chance.choice((1, 2))):
            merge_rows(self.world.tiers, self.world.blocks(), chosen, layout, columns, ts, BlockLimits(3, 8), deleted)
        batch = self.world.plain.new_batch()
        for key, value in zip(chosen, values):
            mvcc.put(batch, key, ts, None if key in deleted else self.stored(key, value))
        self.world.plain.write(batch)

    def _put(self, rows: Mapping[bytes, bytes | None]) -> None:
        def write(_: Engine, batch: WriteBatch) -> None:
            for key, value in rows.items():
                mvcc.put(batch, key, Timestamp(self.clock), self.stored(key, value))

        self.both(write)

    def _fold(self, back: int, blocks_max: int, rows_max: int, versions_max: int) -> None:
        limit = min([intent.ts - 1 for intent in self.intents.values()], default=self.clock)
        self.resolved = max(self.resolved, min(self.clock - back, limit))
        start: bytes | None = None
        # Fold everything, or make only two calls.
        for _ in range(100 if blocks_max > 4 else 2):
            batch = self.world.tiers.new_batch()
            done = fold(
                self.world.blocks(),
                batch,
                SPAN,
                Timestamp(self.resolved),
                Timestamp(self.threshold),
                FOLDED_LAYOUTS,
                start=start,
                blocks_max=blocks_max,
                rows_max=rows_max,
                versions_max=versions_max,
                in_pages=self.clock % 3 > 0,
            )
            self.world.tiers.write(batch)
            self.folds += done.blocks_written
            start = done.resume
            if start is None:
                break

    def _collect(self, back: int) -> None:
        self.threshold = max(self.threshold, min(self.resolved - back, self.clock))
        tiers, threshold = self.world.tiers, Timestamp(self.threshold)
        start: bytes | None = None
        for _ in range(100):
            batch = tiers.new_batch()
            _, _, start = maintenance.collect_garbage(self.world.blocks(), batch, SPAN, threshold, start=start, blocks_max=2)
            tiers.write(batch)
            if start is None:
                break
        batch = tiers.new_batch()
        maintenance.collect_delta_garbage(self.world.blocks(), batch, SPAN, threshold, versions_max=1000)
        tiers.write(batch)


class Question(NamedTuple):
    """A read that both engines must answer alike."""

    span: Span
    back: int
    own: bytes | None
    passed: int
    reverse: bool
    limit: int | None
    writes: Mapping[bytes, int]
    dictionaries: bool
    low: int | None
    chunk_rows: int = 3


def ask(history: History, question: Question) -> None:
    """Compare all read paths."""
    world = history.world
    ts = Timestamp(max(history.clock - question.back, history.threshold))
    passable = {OTHER: Timestamp(question.passed)}
    writes = {key: value_of(number) for key, number in question.writes.items()}
    layer = (sorted(writes), [writes[key] for key in sorted(writes)])
    view = View(ts, question.own, passable)
    request = Request(question.span, view, layer, delta_rows=question.chunk_rows, has_references=history.detaches, pauses=question.reverse)
    try:
        plain: dict[bytes, bytes] = {}
        for chunk in mvcc.scan(world.plain, question.span, view):
            plain.update(zip(*chunk))
    except IntentsFoundError:
        _ask_up_to_intents(world, question, view)
        return
    for chunk_rows in (question.chunk_rows, 1000):
        chunks = row_scan.scan_rows(world.blocks(), question.span, view, reverse=question.reverse, chunk_rows=chunk_rows)
        rows = [row for chunk in chunks for row in zip(*chunk)]
        assert rows == (list(plain.items())[::-1] if question.reverse else list(plain.items()))
        keys, values, _, is_over = FoldedRows(world.blocks()).first_rows(question.span, view, question.reverse, chunk_rows, 1 << 30, False)
        assert (list(zip(keys, values)), is_over) == (rows[:chunk_rows], len(rows) < chunk_rows)
        if mvcc.is_surely_empty(world.blocks().reader, question.span):
            chunks = row_scan.scan_folded(world.blocks(), question.span, view, question.reverse, chunk_rows, only_keys=False)
            assert [row for chunk in chunks for row in zip(*chunk)] == rows
    whole = merge_layers((list(plain), list(plain.values())), cut_layer(layer, *question.span))
    expected = [(key, value) for key, value in zip(*whole) if value is not None]
    _ask_arrow(world, question, request, expected)
    if history.detaches:
        _ask_expanded(world, question, request, expected)
    for key in KEYS[::3]:
        got = point_reads.get(world.blocks(), key, View(ts, question.own, {OTHER: ts, OWN: ts}))
        wanted = mvcc.get(world.plain, key, View(ts, question.own, {OTHER: ts, OWN: ts}))
        assert _unless_collected(got, history.threshold) == _unless_collected(wanted, history.threshold)
    passing = View(ts, question.own, {OTHER: ts, OWN: ts})
    assert point_reads.get_many(world.blocks(), KEYS[::-1], passing) == mvcc.get_many(world.plain, KEYS[::-1], passing)


def _go_on_after_each_step(
    world: World, request: Request, columns: Columns, expected: list[tuple[bytes, bytes]], wanted: list[dict[str, object]]
) -> None:
    """Check that each step returns exactly the rows up to its end, so that a scan can resume there."""
    with mock.patch.multiple(merge, STEP_BYTES=1, FEW_ROWS_MAX=1):
        at, steps = request.span.start, list(merge.scan_steps(world.blocks(), request, columns, at_once_max=2))
    assert [row for batch, _, _ in steps if batch is not None for row in batch.to_pylist()] == wanted
    given = 0
    for batch, end, _ in steps:
        assert at <= end
        at = end
        given += 0 if batch is None else batch.num_rows
        assert given == sum(key < end for key, _ in expected)
    assert at == request.span.end or request.span.is_empty


def _ask_up_to_intents(world: World, question: Question, view: View) -> None:
    """Check that a scan returns all rows before the first conflicting intent, and then raises."""
    with pytest.raises(IntentsFoundError) as plain:
        list(mvcc.scan(world.plain, question.span, view, reverse=question.reverse, chunk_rows=1000))
    keys = [key for key, _ in plain.value.intents]
    first = max(keys) if question.reverse else min(keys)
    before = Span(key_after(first), question.span.end) if question.reverse else Span(question.span.start, first)
    wanted = [row for chunk in mvcc.scan(world.plain, before, view, reverse=question.reverse) for row in zip(*chunk)]
    for chunk_rows in (question.chunk_rows, 1000):
        found: list[tuple[bytes, bytes]] = []
        chunks = row_scan.scan_rows(world.blocks(), question.span, view, reverse=question.reverse, chunk_rows=chunk_rows)
        with pytest.raises(IntentsFoundError) as met:
            _gather(chunks, found)
        assert found == wanted
        assert first in [key for key, _ in met.value.intents]


def _gather(chunks: Iterator[tuple[list[bytes], list[bytes]]], found: list[tuple[bytes, bytes]]) -> None:
    for chunk in chunks:
        found += zip(*chunk)


def _unless_collected(version: mvcc.Version | None, threshold: int) -> mvcc.Version | None:
    """Replace a tombstone at or below the threshold by None, because it may have been collected."""
    return version if version is None or version.value is not None or version.ts > threshold else None


def _ask_arrow(world: World, question: Question, request: Request, expected: list[tuple[bytes, bytes]]) -> None:
    columns = Columns(TARGET, LAYOUTS, DEFAULTS, question.dictionaries, as_narrow=question.dictionaries)
    batches = list(merge.scan(world.blocks(), request, columns, limit=question.limit))
    schema = merge.schema_of(world.blocks(), request, columns)
    assert all(batch.num_rows and batch.schema == schema for batch in batches)
    got = pa.Table.from_batches(batches, schema).to_pylist()
    wanted = decode_batches([value for _, value in expected], LAYOUTS, TARGET, DEFAULTS).to_pylist()
    assert got == (wanted if question.limit is None else wanted[: question.limit])
    keyed = [(key, row) for (key, _), row in zip(expected, wanted)]
    for target in (TARGET[:1], TARGET):
        _ask_tables(world, request, columns._replace(target=target), keyed)
    _go_on_after_each_step(world, request, columns, expected, wanted)
    if question.low is not None:
        bounded = request._replace(bounds=[Bounds(column_id=1, low=question.low)])
        got = pa.Table.from_batches(
            list(merge.scan(world.blocks(), bounded, columns)), merge.schema_of(world.blocks(), bounded, columns)
        ).to_pylist()
        # The scan keeps the order, omits no row within the bounds and invents none.
        assert [row for row in got if row["c1"] is not None and row["c1"] >= question.low] == [
            row for row in wanted if row["c1"] is not None and row["c1"] >= question.low
        ]
        rest = iter(wanted)
        assert all(row in rest for row in got)
        _ask_tables(world, bounded, columns, keyed)


def _ask_expanded(world: World, question: Question, request: Request, expected: list[tuple[bytes, bytes]]) -> None:
    """Check that each step of a scan has the large values of exactly the rows up to its end."""
    wanted = decode_batches(large_values.expand_rows(world.plain, [row for _, row in expected]), LAYOUTS, TARGET, DEFAULTS).to_pylist()
    columns, found = Columns(TARGET, LAYOUTS, DEFAULTS, question.dictionaries), []
    for batch, end, _ in expansion.expanding(merge.scan_steps, world.blocks(), request, columns, in_order=True):
        found += [] if batch is None else batch.to_pylist()
        assert found == wanted[: sum(key < end for key, _ in expected)]
    assert found == wanted


def _ask_tables(world: World, request: Request, columns: Columns, wanted: list[tuple[bytes, dict[str, object]]]) -> None:
    """Read as the query engine does, in small tables and in large ones.  After each step, exactly the rows before its end are selected.

    Rows outside the bounds do not count.
    """
    names, least = [field_name(column.column_id) for column in columns.target], request.bounds[0].low if request.bounds else None

    def shown(rows: Iterable[dict]) -> list[str]:
        within = [row for row in rows if least is None or (row["c1"] is not None and row["c1"] >= least)]
        return sorted(repr([row[name] for name in names]) for row in within)

    for bytes_max in (1, duckdb_scan.TABLE_BYTES_MAX):
        with mock.patch.object(duckdb_scan, "TABLE_BYTES_MAX", bytes_max):
            steps = list(scan_tables(world.blocks(), request, columns))
        rows, reached = [], request.span.start
        for table, end, _ in steps:
            assert end >= reached
            if table is not None or end > reached:
                rows += [] if table is None else [row for row in table.to_pylist() if row.get(SELECTED, True)]
                assert shown(rows) == shown(row for key, row in wanted if key < end)
            reached = end
        assert reached == request.span.end


def compare_reads_of_large_values(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Compare the reads of a history in which most values are stored apart."""
    monkeypatch.setattr(references, "VALUE_BYTES_MIN", 2)
    monkeypatch.setattr(expansion, "EXPANDED_BYTES_MAX", 10)
    compare_reads_over_runs(seed, KINDS[seed % 2], detaches=True)


def compare_reads_over_runs(seed: int, kind: str, *, detaches: bool) -> None:
    chance = random.Random(seed)
    history = History(World.made(MemoryEngine(), MemoryEngine(), cache_bytes=chance.choice((5_000, 500_000))), detaches=detaches)
    live = [number for number in range(100) if (value := value_of(number)) and value[0] in FOLDED_LAYOUTS]
    history.apply(("write", [(key, chance.choice(live)) for key in (KEYS[0], KEYS[-1], *chance.sample(KEYS[1:-1], 6))]))
    history.apply(("fold all", 8, 1000))
    history.apply(("insert", seed))
    assert any(entry.runs and entry.runs[0].fences for entry in history.world.blocks().entries(SPAN))
    verified = compared = None
    for _ in range(14):
        key, number = chance.choice(KEYS), chance.randrange(1000)
        write = "write", [(each, chance.randrange(1000)) for each in chance.sample(KEYS, 3)]
        others = [write, write, ("fold all", 8, 1000), ("collect", 0), ("cut", key), ("merge runs",), ("intent", key, OTHER, number)]
        others += [("pass", 0), ("collect", 2)] if kind == "change" else []
        history.apply((kind, number) if chance.random() < 0.45 else chance.choice(others))
        for _ in range(seed % 3):
            history.apply(("row pages",))
        # Many steps change no byte of the blocks, which then need no second check.
        if (stored := [list(history.world.tiers.scan(family, b"", KEY_MAX)) for family in (Family.INDEX, Family.BLOCK)]) != verified:
            maintenance.verify(history.world.blocks(), SPAN)
            measure_at_edges(history)
            verified = stored
        span = chance.choice((SPAN, Span(*sorted(chance.sample(EDGES, 2)))))
        back, passed, low = chance.choice((0, 0, 1, 3)), chance.choice((1, 2, 40)), chance.choice((None, -400, 400))
        question = Question(span, back, None, passed, number % 2 == 0, None, {}, number % 3 == 0, low, chance.choice((1, 3)))
        for check in (ask, ask_for_changes, ask_for_versions):
            check(history, question)
        # These checks depend on no question, and some steps change nothing.
        if (state := (stored, list(history.world.tiers.scan(Family.DELTA, b"", KEY_MAX)), history.clock, history.threshold)) != compared:
            compare_key_states(history)
            compare_plain_lists(history)
            compared = state


def compare_plain_lists(history: History) -> None:
    """Check that a scan of all versions above the threshold, and its measured sizes, do not depend on folding."""
    found = []
    for blocks in (history.world.blocks(), Blocks(history.world.plain)):
        seen = VersionFilter(Timestamp(history.threshold))
        found.append([row for chunk in plain_entries(blocks, SPAN, chunk_rows=3) for row in zip(*seen.visible(*chunk))])
    assert found[0] == found[1]
    blocks = history.world.blocks()
    entries = list(blocks.entries(SPAN))
    named = sorted(chunk_key(owner.last_key, slot) for entry in entries for owner, slot in entry.all_slots())
    assert named == [key for chunk, _ in history.world.tiers.scan(Family.BLOCK, *SPAN) for key in chunk]
    apart = sum(map(large_values.stored_bytes, large_values.stored_payloads(history.world.plain, SPAN)))
    assert sum(measure.sizes(blocks, SPAN)) == apart + sum(entry.stored_bytes for entry in entries)
    assert sum(measure.row_counts(blocks, SPAN)) == sum(entry.rows for entry in entries)


def measure_at_edges(history: History) -> None:
    """Check that the rows on both sides of any key add up."""
    # With the history's small cache, each edge would decode the same keys again.
    blocks = history.world.blocks().checked()
    entries = list(blocks.entries(SPAN))
    for edge in EDGES[1:-1]:
        left, right = Span(b"a", edge), Span(edge, b"x")
        both = sum(measure.row_counts(blocks, left)) + sum(measure.row_counts(blocks, right))
        assert both == sum(entry.rows for entry in entries if edge > b"a")
        first = measure.first_key(blocks, right)
        assert first is None or first >= edge


def ask_for_changes(history: History, question: Question) -> None:
    """Compare whether keys changed.  Which change is found first, and whether an intent is found before it, may differ."""
    low, high = Timestamp(max(history.threshold, history.clock - question.passed)), Timestamp(history.clock)
    found = point_reads.changed(history.world.blocks(), question.span, low, View(high, OWN, {OTHER: high, OWN: high}))
    wanted = mvcc.changed(history.world.plain, question.span, low, View(high, OWN, {OTHER: high, OWN: high}))
    assert (found is None) == (wanted is None)
    if found is not None:
        key, ts = found
        assert low < ts <= high
        assert question.span.contains(key)
        version = mvcc.get(history.world.plain, key, View(ts, passable={OTHER: ts, OWN: ts}))
        assert version is not None
        assert version.ts == ts


def compare_key_states(history: History) -> None:
    """Compare the newest version and the intent of each key."""
    for key, state in point_reads.newest(history.world.blocks(), KEYS).items():
        plain = mvcc.newest(history.world.plain, key)
        assert state == plain or (plain.value is None and plain.ts <= history.threshold and state == Newest(0, None, plain.intent))
    standing = point_reads.key_states(history.world.blocks(), [*KEYS, b"zz"])
    assert [*chain(*(point_reads.key_states(history.world.blocks(), [key]) for key in [*KEYS, b"zz"]))] == standing
    # With the history's small cache, each timestamp would decode the same keys again.
    blocks = Blocks(history.world.tiers, ColumnCache())
    for since in sorted({state.ts for state in standing}):
        rough = point_reads.key_states(blocks, KEYS, since, KEYS[::2])
        for key, one, other in zip(KEYS, standing, rough):
            assert one == other or (key not in KEYS[::2] and one.ts <= since and (other.ts, other.intent) == (0, one.intent))
    for one, other in zip(standing, mvcc.key_states(history.world.plain, [*KEYS, b"zz"])):
        assert one == other or (not other.is_there and other.ts <= history.threshold and one == KeyState(Timestamp(0), False, other.intent))


def ask_for_versions(history: History, question: Question) -> None:
    """Compare the versions of a span of time with a plain list.  Intents of OTHER are committed now, those of OWN will not commit."""
    clock = history.clock
    after, until = Timestamp(max(history.threshold, clock - question.passed)), Timestamp(clock - question.back)
    committed_ts = Timestamp(clock)
    stored = [entry for chunk in plain_entries(Blocks(history.world.plain), SPAN, chunk_rows=100) for entry in zip(*chunk)]
    versions = [entry for entry in stored if entry[1][:1] != INTENT]
    for key, intent in history.intents.items():
        if intent.attempt_id == OTHER:
            versions.append((key + version_suffix(committed_ts), TOMBSTONE if intent.value is None else VALUE + intent.value))
    wanted = [(key, entry) for key, entry in sorted(versions) if question.span.contains(key[:-8]) and after < suffix_ts(key[-8:]) <= until]
    view = View(until, None, {OWN: until}, {OTHER: committed_ts})
    assert [version for version in changed_versions(history.world.blocks(), question.span, after, view) if version[1] != PAUSE] == wanted
    undecided = [key for key, intent in history.intents.items() if intent.ts <= until and question.span.contains(key)]
    if undecided and after < until:
        # Whoever stops reading before the error may take all keys until there as complete.
        with pytest.raises(IntentsFoundError):
            assert all(key[:-8] < min(undecided) for key, _ in changed_versions(history.world.blocks(), question.span, after, View(until)))
