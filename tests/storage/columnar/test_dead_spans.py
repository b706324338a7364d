"""Reads that skip dead spans and old versions return what a plain scan returns, and read few entries (rule 46)."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import hypothesis.strategies as st
import pytest
import rocksdict
from hypothesis import HealthCheck, Phase, example, given, settings
from msgspec.structs import astuple

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches import dead_spans
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.columnar.scans.regions import NO_WRITES
from dsdb.storage.engine import rocksdb_reads
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Engine, Family, KeysAndValues, Reader, WriteBatch
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import IntentsFoundError, View
from dsdb.store.shared.snapshot_scan import SnapshotScan
from tests.seeds import counts
from tests.sim.mutants import dead_span_mutants
from tests.storage.columnar.cached_index import ALL, LAYOUTS, NUMBER, OTHER, OWN, Table, codec, key_of

COLUMNS = Columns((NUMBER,), LAYOUTS)
KEYS = 16


def values_of(chunks: Iterator[KeysAndValues], limit: int | None = None) -> list[bytes]:
    """Return the first values of a scan, which stops as soon as it has them."""
    found: list[bytes] = []
    for _, values in chunks:
        found += values
        if limit is not None and len(found) >= limit:
            break
    return found[:limit]


def column_of(scan: SnapshotScan, *, in_order: bool) -> list[bytes]:
    """Return the values of a scan as the stages of a query read them."""
    if not scan.has_blocks:
        return values_of(scan.chunks(chunk_rows=3))
    steps = (scan.batches if in_order else scan.tables)(COLUMNS, NO_WRITES)
    rows = [row for step in steps if step.batch is not None for row in step.batch.to_pylist()]
    return [codec.encode((row["c1"],)) for row in rows if row.get(SELECTED, True)]


# ---- The model ----


class Read(NamedTuple):
    span: Span
    back: int
    reverse: bool
    limit: int | None
    chunk_rows: int


numbers = st.integers(0, KEYS - 1)
runs = st.one_of(st.just(range(KEYS)), st.builds(lambda first, count: range(first, min(first + count, KEYS)), numbers, st.integers(1, 8)))
bounds = st.one_of(numbers.map(key_of), numbers.map(key_of).map(key_after))
spans = st.one_of(st.just(ALL), st.just(ALL), st.lists(bounds, min_size=2, max_size=2, unique=True).map(lambda two: Span(*sorted(two))))
reads = st.builds(
    Read, spans, st.sampled_from([0, 0, 0, 1, 2, 5]), st.booleans(), st.sampled_from([None, 1, 3]), st.sampled_from([1, 2, 64])
)
steps = st.one_of(
    st.tuples(st.sampled_from(["put", "delete", "delete again", "load", "update often"]), runs),
    st.tuples(st.sampled_from(["put one", "delete one"]), numbers),
    st.tuples(st.just("lay"), numbers, st.sampled_from([OWN, OTHER]), st.booleans()),
    st.tuples(st.just("resolve"), st.booleans()),
    st.tuples(st.just("fold"), st.integers(0, 2), st.sampled_from([2, 5, 100])),
    st.tuples(st.sampled_from(["collect", "open", "finish", "clear"])),
)
programs = st.lists(st.tuples(steps, st.none() | reads), min_size=8, max_size=25)
NOW = Read(ALL, 0, False, None, 2)
RARE_PROGRAMS = (
    # A block is loaded into a dead span.
    [(("delete", range(4, KEYS)), NOW), (("fold", 0, 100), None), (("collect",), None), (("load", range(6, 9)), NOW)],
    # A scan of an engine snapshot finds a dead span that was written since.
    [(("delete", range(KEYS)), None), (("open",), None), (("put one", 5), None)],
    # A read of the past meets columns that were cached without a dead span.
    [(("fold", 0, 100), None), (("delete", range(6, 10)), NOW), (("finish",), NOW), (("finish",), NOW._replace(back=1))],
)
"""Only one of hundreds of generated programs has such steps."""


class Model:
    """Runs steps, and compares reads with plain scans of all versions."""

    def __init__(self, skipped_min: int) -> None:
        self.table = Table(MemoryEngine(), skipped_min)
        self.open: list[tuple[SnapshotScan, list[bytes]]] = []
        """Scans of engine snapshots that have not been read yet, and their values."""

    def run(self, program: list[tuple[tuple[Any, ...], Read | None]]) -> None:
        self.table.put(range(KEYS // 4, KEYS))
        for step, read in [*program, (("finish",), NOW)]:
            self.apply(step)
            if read is not None:
                self.compare(read)
            self.check_invariant()

    def apply(self, step: tuple[Any, ...]) -> None:
        table = self.table
        match step:
            case "put" | "delete" | "delete again" as name, run:
                table.put(run, deletes=name != "put")
            case "put one" | "delete one" as name, number:
                table.put([number], deletes=name != "put one")
            case "update often", run:
                for _ in range(5):
                    table.put(run[:2])
            case "load", run:
                table.load(run)
            case "lay", number, attempt, deletes:
                table.lay(number, attempt, deletes=deletes)
            case "resolve", commits:
                table.resolve(commits=commits)
            case "fold", back, rows_max:
                table.fold(back, rows_max)
                maintenance.verify(Blocks(table.engine), ALL)
            case ("collect",):
                table.collect()
            case ("clear",):
                table.clear()
            case ("open",):
                view = View(table.clock, OWN, {OTHER: table.clock})
                self.open.append((table.open_scan(ALL, view), values_of(mvcc.scan(table.plain, ALL, view))))
            case ("finish",):
                while self.open:
                    scan, expected = self.open.pop()
                    with scan:
                        assert column_of(scan, in_order=True) == expected

    def compare(self, read: Read) -> None:
        table, (span, back, reverse, limit, chunk_rows) = self.table, read
        ts = Timestamp(max(table.clock - back, table.threshold))
        view = View(ts, OWN, {OTHER: ts})
        expected = values_of(mvcc.scan(table.plain, span, view))
        # The second round uses the spans that the first has found.
        for _ in range(2):
            found = values_of(table.rows().scan(span, view, reverse=reverse, chunk_rows=chunk_rows), limit)
            assert found == (expected[::-1] if reverse else expected)[:limit]
        if limit is None:
            with table.open_scan(span, view) as scan:
                assert column_of(scan, in_order=True) == expected
                assert sorted(column_of(scan, in_order=False)) == sorted(expected)
        for high in (table.clock, MAX_TIMESTAMP) if limit != 1 else ():
            refresh = View(high, OWN, {OTHER: high})
            assert (table.rows().changed(span, ts, refresh) is None) == (mvcc.changed(table.plain, span, ts, refresh) is None)
        if any(span.contains(key) and intent.ts <= ts for key, intent in table.intents.items()):
            with pytest.raises(IntentsFoundError):
                values_of(table.rows().scan(span, View(ts), reverse=reverse, chunk_rows=chunk_rows))

    def check_invariant(self) -> None:
        table, end = self.table, b""
        for dead in table.dead.known().spans:
            assert end <= dead.start < dead.end
            end = dead.end
            for key in filter(Span(dead.start, dead.end).contains, map(key_of, range(KEYS))):
                ts, is_there, intent = astuple(mvcc.key_state(table.plain, key))
                assert (is_there, intent) == (False, None)
                assert ts <= max(dead.since, table.threshold)


def run_model(program: list[Any], skipped_min: int, is_tight: bool) -> None:
    with pytest.MonkeyPatch.context() as patch:
        for name in ("SPANS_MAX", "ADJACENT_MAX", "SAMPLES_MAX", "RECENT_KEYS_MAX") if is_tight else ():
            patch.setattr(dead_spans, name, 1 if name == "ADJACENT_MAX" else 3)
        Model(skipped_min).run(program)


def check_model(examples: int, phases: Sequence[Phase] = tuple(Phase)) -> None:
    limits = settings(
        max_examples=examples, deadline=None, phases=phases, suppress_health_check=list(HealthCheck), report_multiple_bugs=False
    )
    check = given(programs, st.sampled_from([1, 2, 4]), st.booleans())(run_model)
    for program in RARE_PROGRAMS:
        check = example(program, 1, False)(check)
    limits(check)()


@pytest.mark.parametrize("examples", counts(quick=20, long=150))
def test_reads_that_skip_agree_with_plain_scans(examples: int) -> None:
    check_model(examples)


@pytest.mark.long
@pytest.mark.parametrize("plant", dead_span_mutants.PLANTS, ids=lambda plant: plant.__name__)
def test_the_model_finds_a_planted_fault(plant: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        check_model(5000, [Phase.explicit, Phase.generate])


# ---- Costs ----

JOBS = 3000
FEW = 300
"""Entries that a read may cost.  The history has 6,000 and more."""


class Counter:
    """Counts the entries of the delta that scans read, and each scan as several entries."""

    def __init__(self) -> None:
        self.entries = 0

    def wrap(self, reader: Reader) -> Any:
        counter = self

        class Counted:
            def __getattr__(self, name: str) -> Any:
                return getattr(reader, name)

            def scan(self, family: Family, start: bytes, end: bytes, **options: Any) -> Iterator[KeysAndValues]:
                counter.entries += 4
                for chunk in reader.scan(family, start, end, **options):
                    counter.entries += len(chunk[0])
                    yield chunk

        return Counted()


def first_row(table: Table, counter: Counter, *, reverse: bool = False, back: int = 0) -> object:
    return values_of(
        table.rows(counter.wrap(table.engine)).scan(ALL, View(Timestamp(table.clock - back)), reverse=reverse, chunk_rows=2), 1
    )


def last_row(table: Table, counter: Counter) -> object:
    return first_row(table, counter, reverse=True)


def all_rows(table: Table, counter: Counter) -> object:
    return values_of(table.rows(counter.wrap(table.engine)).scan(ALL, View(table.clock)))


def stage(table: Table, counter: Counter) -> object:
    # A write makes the cached columns useless.
    table.put([JOBS // 2])
    with table.open_scan(ALL, View(table.clock), counter.wrap) as scan:
        return len(column_of(scan, in_order=False))


def refresh(table: Table, counter: Counter) -> object:
    return table.rows(counter.wrap(table.engine)).changed(ALL, table.clock, View(table.tick()))


def cost_of(read: Callable[[Table, Counter], object], table: Table) -> int:
    counter = Counter()
    read(table, counter)
    return counter.entries


@pytest.mark.parametrize("is_folded", [False, True], ids=["delta", "blocks"])
@pytest.mark.parametrize("read", [first_row, last_row, all_rows, stage, refresh])
def test_reads_after_the_first_do_not_pay_for_deleted_rows(read: Callable[[Table, Counter], object], is_folded: bool) -> None:
    table = Table(MemoryEngine())
    table.put(range(JOBS))
    if is_folded:
        table.fold()
    table.put([number for number in range(JOBS) if not JOBS // 2 <= number < JOBS // 2 + 10], deletes=True)
    counter = Counter()
    first = read(table, counter)
    assert counter.entries > 4 * FEW
    # A scan that stops early finds nothing in its last chunk, so the next reads finish the work.
    assert [read(table, Counter()) for _ in range(3)] == [first] * 3
    assert cost_of(read, table) < FEW
    table.fold()
    assert len(table.dead) > 0
    assert cost_of(read, table) < FEW


@pytest.mark.parametrize("order", [lambda job: job, lambda job: job * 7919 % 100_003], ids=["ascending", "random"])
def test_a_queue_costs_the_same_at_any_age_also_for_readers_that_began_a_moment_ago(order: Callable[[int], int]) -> None:
    table, counter, jobs = Table(MemoryEngine()), Counter(), 700
    for job in range(jobs):
        table.put([order(job + 3)])
        table.put([order(job)], deletes=True)
        if job == jobs - 100:
            counter.entries = 0
        first_row(table, counter)
        first_row(table, counter, back=6)
    assert counter.entries / 200 < FEW / 2
    assert len(table.dead) < 100


def test_keys_that_are_written_again_leave_no_spans_between_them() -> None:
    table = Table(MemoryEngine())
    table.put(range(JOBS), deletes=True)
    assert all_rows(table, Counter()) == []
    table.put(range(JOBS))
    assert len(table.dead) <= 1  # the span after the last key


@pytest.mark.parametrize("read", [first_row, last_row, all_rows, refresh])
def test_a_scan_seeks_over_the_old_versions_of_a_key(read: Callable[[Table, Counter], object], tmp_path: Path) -> None:
    engine = RocksEngine.open(tmp_path / "store", create=True)
    table, versions = Table(engine), 5000

    def fill(_: Engine, batch: WriteBatch) -> None:
        for ts in range(11, versions):
            for number in range(4):
                mvcc.put(batch, key_of(number), Timestamp(ts), codec.encode((ts,)) if number in (1, 2) else None)

    table.write(fill, [engine])
    table.clock = Timestamp(versions)
    counter = Counter()
    newest = codec.encode((versions - 1,))
    assert read(table, counter) == {all_rows: [newest] * 2, refresh: None}.get(read, [newest])
    assert counter.entries < FEW + (256 if read in (all_rows, refresh) else 0)
    engine.close()


def test_a_scan_of_many_rows_that_change_often_costs_little_for_each() -> None:
    table, counter, rows = Table(MemoryEngine()), Counter(), 300

    def fill(_: Engine, batch: WriteBatch) -> None:
        for ts in range(11, 31):
            for number in range(rows):
                mvcc.put(batch, key_of(number), Timestamp(ts), codec.encode((ts,)))

    table.write(fill)
    table.clock = Timestamp(31)
    assert all_rows(table, counter) == [codec.encode((30,))] * rows
    assert counter.entries < 3 * rows


def test_a_scan_backwards_stops_before_the_entries_that_rocksdb_has_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def limited() -> rocksdict.ReadOptions:
        options = total_order()
        options.set_max_skippable_internal_keys(FEW)
        return options

    total_order = rocksdb_reads.total_order
    engine = RocksEngine.open(tmp_path / "store", create=True)
    table = Table(engine)
    table.put(range(1000), deletes=True)
    table.fold()
    table.put(range(1000, 1100), deletes=True)
    table.put(range(1100, 1150))
    rows = values_of(table.rows().scan(ALL, View(table.clock)))
    table.write(lambda _, batch: mvcc.collect_garbage(engine, batch, ALL, table.clock, versions_max=1000), [engine])
    # From now on, an iterator fails if it steps over many deleted entries.
    monkeypatch.setattr(rocksdb_reads, "total_order", limited)
    assert values_of(table.rows().scan(ALL, View(table.clock), reverse=True)) == rows[::-1]
    engine.close()


def test_the_history_of_a_queue_is_folded_into_blocks_of_limited_size() -> None:
    table = Table(MemoryEngine())
    for first in range(0, 1000, 50):
        table.put(range(first, first + 50))
        table.put(range(first, first + 50), deletes=True)
        table.fold(rows_max=200)
    sizes = [entry.history_rows for entry in Blocks(table.engine).entries(ALL)]
    assert sum(sizes) == 2000
    assert max(sizes) <= 200
