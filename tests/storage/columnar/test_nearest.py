"""A search returns visible rows only, finds most of the nearest ones whatever the data, and compares few."""

from collections.abc import Callable, Sequence

import numpy as np
import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.fold import fold
from dsdb.storage.columnar.format.directory_entry import Bounds
from dsdb.storage.columnar.nearest.distances import Query
from dsdb.storage.columnar.nearest.request import DEFAULT_MARGIN, Metric, Nearest
from dsdb.storage.columnar.nearest.search import Search
from dsdb.storage.columnar.nearest.signatures import Signatures
from dsdb.storage.columnar.scans.merge import Columns, Step
from dsdb.storage.columnar.scans.overlay import Layer
from dsdb.storage.columnar.scans.regions import NO_WRITES, Request
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View

LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.INT), LayoutColumn(column_id=2, kind=Kind.BYTES)))
SPAN = Span(b"a", b"z")
ROWS, BLOCK_ROWS, FOLDED = 1_500, 500, 11
DISTANCES: dict[Metric, Callable[[np.ndarray, np.ndarray], np.ndarray]] = {
    Metric.L2: lambda rows, query: np.linalg.norm(rows - query, axis=1),
    Metric.INNER_PRODUCT: lambda rows, query: -rows @ query,
    Metric.COSINE: lambda rows, query: -rows @ query / np.linalg.norm(rows, axis=1),
    Metric.L1: lambda rows, query: np.abs(rows - query).sum(axis=1),
}


def key(number: int) -> bytes:
    return b"k%05d" % number


def value(number: int, vector: Sequence[float] | None) -> bytes:
    return codec_for(LAYOUT).encode((number, None if vector is None else np.asarray(vector, "<f4").tobytes()))


class Table:
    """Vectors in three blocks, and later writes."""

    def __init__(self, vectors: Sequence[Sequence[float] | None], cache_bytes: int = 1 << 26) -> None:
        self.engine, self.cache, self.ts = MemoryEngine(), ColumnCache(cache_bytes), FOLDED - 1
        self.engine.observe_writes(self.cache.writes.note_write)
        self.write({number: value(number, vector) for number, vector in enumerate(vectors)})
        self.fold()

    def write(self, values: dict[int, bytes | None]) -> None:
        self.ts += 1
        batch = self.engine.new_batch()
        for number, stored in values.items():
            mvcc.put(batch, key(number), Timestamp(self.ts), stored)
        self.engine.write(batch)

    def fold(self) -> None:
        batch, sizes = self.engine.new_batch(), {"blocks_max": 10, "rows_max": BLOCK_ROWS, "versions_max": 2 * ROWS}
        fold(Blocks(self.engine), batch, SPAN, Timestamp(self.ts), Timestamp(1), {1: LAYOUT}, **sizes)
        self.engine.write(batch)

    def steps(self, query, metric=Metric.L2, count=10, ts=None, writes: Layer = NO_WRITES, bounds=()):
        packed = np.asarray(query, "<f4").tobytes()
        nearest = Nearest(position=1, item_type="<f4", metric=metric, query=packed, count=count, margin=DEFAULT_MARGIN)
        blocks = Blocks(self.engine.snapshot(), self.cache, number=self.cache.writes.number)
        request = Request(SPAN, View(Timestamp(ts or self.ts)), writes, bounds, missed=[])
        self.search, self.reader, self.missed = Search(nearest), blocks.reader, request.missed
        return self.search.steps(blocks, request, Columns(LAYOUT.columns, {1: LAYOUT}))

    def nearest(self, *arguments, **options) -> list[int]:
        return numbers_of(list(self.steps(*arguments, **options)))


def numbers_of(steps: Sequence[Step]) -> list[int]:
    return sorted([number for step in steps if step.batch is not None for number in step.batch.column(0).to_pylist()])


def points(shape: str) -> np.ndarray:
    random = np.random.default_rng(1)
    if shape == "plane":
        return random.random((ROWS + 30, 2)) + 5
    noise = random.standard_normal((ROWS + 30, 48))
    return noise if shape == "noise" else 3 + random.standard_normal((50, 48))[random.integers(50, size=len(noise))] + noise / 3


@pytest.mark.parametrize("shape", ["plane", "noise", "clusters"])
def test_it_finds_most_of_the_nearest_rows(shape: str) -> None:
    rows, queries = np.split(points(shape), [ROWS])
    table = Table(rows)
    for metric in [each for each in DISTANCES if (shape, each) != ("plane", Metric.COSINE)]:  # these differ only by rounding
        found = [(table.nearest(query, metric), np.argsort(DISTANCES[metric](rows, query))[:10]) for query in queries]
        assert all(len(numbers) >= 10 for numbers, _ in found)
        assert np.mean([np.isin(nearest, numbers) for numbers, nearest in found]) >= 0.95, metric


@pytest.mark.parametrize("bits", [40, 48, 60])
def test_it_finds_most_of_the_rows_with_the_nearest_signs(bits: int) -> None:
    rows = points("noise")
    table, signs = Table([*rows[:ROWS], None]), np.pad(rows > 0, ((0, 0), (0, 12)))[:, :bits]
    found = [(table.nearest(query, Metric.HAMMING), (signs[:ROWS] != query).sum(axis=1)) for query in signs[ROWS:]]
    assert np.mean([np.sort(distances[numbers])[:10] <= np.sort(distances)[9] for numbers, distances in found]) >= 0.95


def test_it_compares_few_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    rows, compared, distances = points("clusters"), [], Query.distances
    monkeypatch.setattr(Query, "distances", lambda query, parts: compared.extend(found := distances(query, parts)) or found)
    Table(rows[:ROWS]).nearest(rows[-1])
    assert 10 <= len(compared) < ROWS / 8


def test_on_a_slow_disk_it_names_its_pages_before_it_reads_them(monkeypatch: pytest.MonkeyPatch) -> None:
    table, named, was_named = Table([(number, 0) for number in range(ROWS)]), set[bytes](), list[bool]()
    steps, read, found = table.steps((700, 0), count=3), table.reader.multi_get, list[Step]()
    monkeypatch.setattr(table.reader, "multi_get", lambda family, keys: was_named.append(named >= set(keys)) or read(family, keys))
    table.search.is_disk_slow = True
    for step in steps:
        named.update(page for _, page in table.missed)
        found.append(step)
    assert numbers_of(found) == [699, 700, 701]
    assert set(was_named) == {True}


def test_it_sees_the_rows_of_its_timestamp_and_its_own_writes() -> None:
    table = Table([(number, 0) for number in range(ROWS)])
    assert table.nearest((700, 0), count=3) == [699, 700, 701]
    table.write({699: value(699, (-5, 0)), 5: value(5, (700, 0.5))})
    assert table.nearest((700, 0), count=3) == [5, 700, 701]
    table.write({700: None, 9_999: value(9_999, (700, 0.1))})
    for _ in range(2):
        assert table.nearest((700, 0), count=3) == [5, 701, 9_999]
        assert table.nearest((700, 0), count=3, ts=FOLDED) == [699, 700, 701]
        assert table.nearest((700, 0), count=3, writes=([key(5), key(1_200)], [None, value(1_200, (700, 0))])) == [701, 1_200, 9_999]
        table.fold()


def test_rows_outside_bounds_take_no_place() -> None:
    table = Table([(number, 0) for number in range(ROWS)])
    table.write({701: value(701, (700, 0))})
    assert table.nearest((700, 0), count=2, bounds=[Bounds(column_id=1, low=720, high=1 << 70)]) == [720, 721]


def test_rows_without_a_distance_come_last() -> None:
    table = Table([(1, 1), (3e38, -3e38), (0, 0), (1, 2, 3), *[None] * 200, *[(0, 0)] * 200])
    assert table.nearest((1, 2), Metric.COSINE, count=1) == [0]
    assert table.nearest((1, 2), Metric.COSINE, count=203) == [0, 1, 2, *range(204, 404)]
    assert table.nearest((1, 2), Metric.L2, count=203) == [0, 1, 2, *range(204, 404)]
    assert table.nearest((1, 2), count=999) == list(range(404))
    assert len(table.nearest((), count=5)) == len(table.nearest((0, 0), Metric.COSINE, count=5)) == 5


def test_signatures_are_made_once_even_if_the_vectors_exceed_the_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    rows, made, extend = np.random.default_rng(1).random((ROWS, 200)), [], Signatures.extend
    monkeypatch.setattr(Signatures, "extend", lambda signatures, vectors: made.append(len(vectors)) or extend(signatures, vectors))
    table = Table(rows, cache_bytes=600_000)
    together = list(zip(table.steps(rows[1], count=1), table.steps(rows[2], count=1)))
    assert len(together) > 3
    assert table.nearest(rows[3], count=1) == [3]
    assert sum(made) == ROWS
    assert table.cache.size_bytes <= 600_000
