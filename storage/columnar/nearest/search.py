"""Searches the regions of spans, one after another, for the rows that are nearest to a query.

The search knows the distances of the best rows so far.  The greatest of them is its *radius*, which only shrinks.  Of blocks it compares
only the rows whose lower bound lies within the radius.  Other columns are read last, for the rows that are still within it.

Invariants:
- It returns only visible rows, each once, and at least `Nearest.count` if there are so many.
- A step takes a few milliseconds, unless it reads a block's column from the disk.
"""

from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import BLOCK, Blocks
from dsdb.storage.columnar.format.directory_entry import KEYS_SLOT, BlockEntry, Bounds, chunk_key
from dsdb.storage.columnar.nearest.distances import INFINITE, Distances, Positions, Query, Vectors, slices
from dsdb.storage.columnar.nearest.request import Metric, Nearest
from dsdb.storage.columnar.scans.duckdb_scan import span_regions
from dsdb.storage.columnar.scans.merge import Columns, Step, block_identity, decode_overlays, forms_of, whole_block_columns
from dsdb.storage.columnar.scans.regions import DELTA_CHUNK_ROWS, Region, Request
from dsdb.storage.encoding.row_arrow import as_wide_type, batch_of, field_name
from dsdb.storage.versions import IntentsFoundError

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.storage.columnar.nearest.signatures import Estimator, Signatures

EXACT_ROWS_MAX = 128
"""Comparing so many rows costs no more than estimating a block."""
FIRST_ROWS_TIMES = 4
"""Of many candidates, so many times `count` are compared first, to shrink the radius."""
GROUP_ROWS = 65_536
"""Rows of the blocks that are estimated together, which spares calls of NumPy.  That takes a millisecond or two."""
STEP_ROWS = 4096
"""Rows that are compared, or kept, before a step ends."""
ESTIMATED_ROWS = 32
"""Estimating so many rows costs as much as comparing one."""
ESTIMATED_DIMENSIONS_MAX = 4096
"""The hyperplanes for longer bit strings would take too much memory and time."""
DELTA_BYTES = 2 << 20
"""Vectors that are read from the delta at once."""
SLICED_ROWS_MAX = 8
"""Up to so many rows of an array, slices cost less than `take`."""

Mask: TypeAlias = npt.NDArray[np.bool_]


_Source: TypeAlias = BlockEntry | Sequence[pa.Array]
"""A block, or the columns of rows over a block."""


class _Group:
    """Rows of several sources, numbered one source after another."""

    def __init__(self) -> None:
        self.sources: list[_Source] = []
        self.starts = [0]
        """The number of each source's first row, and of all rows."""

    def add(self, source: _Source, rows: int) -> "_Group":
        self.sources.append(source)
        self.starts.append(self.starts[-1] + rows)
        return self

    def parts(self, numbers: Positions) -> list[tuple[_Source, Positions]]:
        """Return the sources that have some ascending numbers, each with the positions of these rows in it."""
        cuts = pairwise(numbers.searchsorted(self.starts).tolist())
        return [(source, numbers[low:high] - start) for source, start, (low, high) in zip(self.sources, self.starts, cuts) if low < high]


class _Kept(NamedTuple):
    """Rows that were within the radius."""

    group: _Group
    numbers: Positions
    distances: Distances


class Search:
    """One search, over any number of spans."""

    def __init__(self, nearest: Nearest) -> None:
        self.nearest = nearest
        self.query = Query(nearest)
        can_estimate = nearest.metric is not Metric.L1 and 0 < len(self.query.vector) <= ESTIMATED_DIMENSIONS_MAX
        self.estimator = Estimator(self.query, nearest.margin) if can_estimate and nearest.margin is not None else None
        self.radius = np.inf
        self._best: Distances = np.zeros(0)
        self.is_disk_slow = False
        """Whether each step notes what the next one will read (`Request.missed`)."""

    def steps(self, blocks: Blocks, request: Request, columns: Columns) -> Iterator[Step]:
        """Yield columns of those rows of a span that may be among the nearest, in any order.  Raises as `merge.scan_steps` does."""
        delta_rows = min(max(DELTA_BYTES // max(len(self.nearest.query), 1), EXACT_ROWS_MAX), DELTA_CHUNK_ROWS)
        return _SpanSearch(self, blocks, request._replace(delta_rows=delta_rows), columns).steps()

    def admit(self, distances: Distances) -> Positions:
        """Count the distances of some more rows.  Return which of them are among the best so far, in ascending order."""
        within, count = (distances < self.radius).nonzero()[0], self.nearest.count
        if len(within) > count:
            within = np.sort(within[distances[within].argpartition(count)[:count]])
        if len(within):
            self._best = np.concatenate((self._best, distances[within]))
            if len(self._best) >= count:
                self._best.partition(count - 1)
                self._best, self.radius = self._best[:count], float(self._best[count - 1])
        return within


class _SpanSearch:
    """The part of a search in one span, and in one state of the engine."""

    def __init__(self, search: Search, blocks: Blocks, request: Request, columns: Columns) -> None:
        self._search = search
        self._blocks = blocks
        self._request = request
        self._columns = columns = columns._replace(dictionaries=False, as_narrow=True)
        """In the form in which DuckDB has them cached too."""
        self._forms = forms_of(blocks, columns, frozenset())
        positions = {column.column_id: at for at, column in enumerate(columns.target)}
        self._bounds = [(positions[each.column_id], each) for each in request.bounds if each.column_id in positions]
        self._waiting: list[tuple[BlockEntry, Signatures, Mask | None]] = []
        """Blocks to be estimated, each with its wanted rows unless these are all."""
        self._kept: list[_Kept] = []
        self._kept_rows = 0
        self._work = 0
        """Since the last step, in the unit of STEP_ROWS."""

    def steps(self) -> Iterator[Step]:
        given = searched = self._request.span.start
        conflict: IntentsFoundError | None = None
        try:
            for region in span_regions(self._blocks, self._request):
                yield from _empty_steps(self._search_region(region), given)
                searched = region.end
                if self._kept_rows >= STEP_ROWS and not self._waiting:
                    yield from self._steps_of_kept(given, searched)
                    given = searched
        except IntentsFoundError as error:
            conflict = error
        yield from _empty_steps(self._search_waiting(), given)
        yield from self._steps_of_kept(given, self._request.span.end if conflict is None else searched)
        if conflict is not None:
            raise conflict

    def _search_region(self, region: Region) -> Iterator[None]:
        """Keep the best rows of a region, or let its block wait for others.  Yields where a step ends."""
        entry = region.entry
        if count := len(region.over[0]):
            self._work += EXACT_ROWS_MAX if region.decoded else 4 * count
            arrays = [patch.values for patch in decode_overlays([region], self._columns, frozenset())[0]]
            yield from self._compare_all(arrays, count, (yield from self._wanted(arrays, None)))
        if entry is not None and region.block_row_count:
            wanted = yield from self._wanted(entry, _visible(region, entry))
            if self._search.estimator is None or (entry.rows if wanted is None else np.count_nonzero(wanted)) <= EXACT_ROWS_MAX:
                yield from self._compare_all(entry, entry.rows, wanted)
            else:
                self._waiting.append((entry, (yield from self._signatures(entry)), wanted))
                if sum([each.rows for each, _, _ in self._waiting]) >= GROUP_ROWS:
                    yield from self._search_waiting()
        yield from self._spend(1)

    def _wanted(self, source: _Source, visible: Mask | None) -> Generator[None, None, Mask | None]:
        """Return which of the visible rows may lie within the bounds; None: all rows."""
        for position, bounds in self._bounds:
            yield from self._load(source, [position])
            within = _within(self._column(source, position), bounds)
            visible = within if visible is None else visible & within
        return visible

    def _search_waiting(self) -> Iterator[None]:
        """Estimate the waiting blocks, and compare their candidates."""
        waiting, self._waiting, group = self._waiting, [], _Group()
        if not waiting or self._search.estimator is None:
            return
        least = self._search.estimator.lower_bounds([signatures for _, signatures, _ in waiting])
        is_candidate = ~(least > self._radius())
        for entry, _, wanted in waiting:
            if wanted is not None:
                is_candidate[group.starts[-1] : group.starts[-1] + entry.rows] &= wanted
            group.add(entry, entry.rows)
        numbers, count = is_candidate.nonzero()[0], FIRST_ROWS_TIMES * self._search.nearest.count
        self._work += len(least) // ESTIMATED_ROWS
        if len(numbers) > max(2 * count, EXACT_ROWS_MAX):
            first = np.sort(numbers[least[numbers].argpartition(count)[:count]])
            yield from self._compare(group, first)
            is_candidate[first] = False
            numbers = (is_candidate & ~(least > self._radius())).nonzero()[0]
        yield from self._compare(group, numbers)

    def _compare_all(self, source: _Source, rows: int, wanted: Mask | None) -> Iterator[None]:
        return self._compare(_Group().add(source, rows), np.arange(rows) if wanted is None else wanted.nonzero()[0])

    def _compare(self, group: _Group, numbers: Positions) -> Iterator[None]:
        """Compute the distances of some rows, and keep the best."""
        query = self._search.query
        for part in slices(len(numbers), len(query.vector)):
            some, found = numbers[part], []
            for source, rows in group.parts(some):
                yield from self._load(source, [self._search.nearest.position])
                found.append((self._vectors(source), rows))
                if self._work >= STEP_ROWS:
                    yield from self._spend(0)
            distances = query.distances(found)
            if len(best := self._search.admit(distances)):
                self._kept.append(_Kept(group, some[best], distances[best]))
                self._kept_rows += len(best)
            yield from self._spend(len(some))

    def _spend(self, work: int) -> Iterator[None]:
        """Count work, and end the step if it is enough."""
        self._work += work
        if self._work >= STEP_ROWS:
            self._work = 0
            yield

    def _radius(self) -> np.float32:
        radius = self._search.radius
        return np.float32(radius if abs(radius) < INFINITE else radius * np.inf)

    def _signatures(self, entry: BlockEntry) -> Generator[None, None, Signatures]:
        """Find the signatures of a block in the cache, or make them."""
        nearest, cache = self._search.nearest, self._blocks.cache
        column = self._columns.target[nearest.position]
        identity = (block_identity(entry), column, self._columns.defaults.get(column.column_id), nearest.metric, len(nearest.query))
        found: Signatures | None = None if cache is None else cache.signatures(identity)
        if found is not None and found.is_complete:
            return found
        yield from self._load(entry, [nearest.position])
        vectors = self._vectors(entry)
        yield from self._spend(0)
        if found is None and (cache is None or (found := cache.signatures(identity)) is None):
            found = Signatures(vectors, nearest.metric)
            if cache is not None:
                cache.keep_signatures(identity, found, found.size_bytes)
        yield
        while not found.is_complete:
            found.extend(vectors)
            yield
        return found

    def _load(self, source: _Source, positions: Iterable[int]) -> Iterator[None]:
        """End the step if some columns need a slow disk."""
        missed, cache = self._request.missed, self._blocks.cache
        if missed is None or not self._search.is_disk_slow or not isinstance(source, BlockEntry):
            return
        cached = [None] * len(self._forms) if cache is None else cache.block_columns(block_identity(source), self._forms)
        if ids := {self._columns.target[position].column_id for position in positions if cached[position] is None}:
            slots = [(run, zone.slot) for run in source.each_run for zone in run.zones if zone.column.column_id in ids]
            slots += [(run, KEYS_SLOT) for run in source.runs]  # they give the order of the rows
            missed += [(BLOCK, chunk_key(run.last_key, page)) for run, slot in slots for page in run.page_slots(slot)]
            yield

    def _vectors(self, source: _Source) -> Vectors:
        return self._search.query.vectors(self._column(source, self._search.nearest.position))

    def _column(self, source: _Source, position: int) -> pa.Array:
        if not isinstance(source, BlockEntry):
            return source[position]
        cache = self._blocks.cache
        array = None if cache is None else cache.block_columns(block_identity(source), self._forms[position : position + 1])[0]
        if array is None:
            self._work += STEP_ROWS
            part = self._columns._replace(target=[self._columns.target[position]])
            [array], _ = whole_block_columns(self._blocks, source, part, frozenset(), self._forms[position : position + 1])
        return array

    def _steps_of_kept(self, begin: bytes, end: bytes) -> Iterator[Step]:
        """Yield the kept rows that are still within the radius.  They are those from one key to another."""
        target = self._columns.target
        pieces: list[list[pa.Array]] = [[] for _ in target]
        for source, rows in [part for each in self._kept for part in each.group.parts(each.numbers[each.distances <= self._search.radius])]:
            yield from _empty_steps(self._load(source, range(len(target))), begin)
            for position, own in enumerate(pieces):
                array = self._column(source, position)
                own += [array.take(rows)] if len(rows) > SLICED_ROWS_MAX else [array.slice(row, 1) for row in rows.tolist()]
            yield from _empty_steps(self._spend(len(rows)), begin)
        self._kept, self._kept_rows = [], 0
        if not pieces[0]:
            yield Step(None, end)
            return
        arrays = [as_wide_type(pa.concat_arrays(own)) for own in pieces]
        batch = batch_of(arrays, [field_name(column.column_id) for column in target], len(arrays[0]))
        yield Step(batch, end, batch.get_total_buffer_size())


def _empty_steps(pauses: Iterator[None], end: bytes) -> Iterator[Step]:
    return (Step(None, end) for _ in pauses)


def _visible(region: Region, entry: BlockEntry) -> Mask | None:
    """Return which current rows of a region's block are visible; None: all."""
    if region.is_whole and not region.over[0]:
        return None
    visible = np.zeros(entry.rows, np.bool_)
    visible[region.rows] = True
    if region.is_replacing:
        visible[region.places] = False
    return visible


def _within(array: pa.Array, bounds: Bounds) -> Mask:
    """Return which values of a column may lie within bounds.  Only whole numbers, times and texts are tested."""
    within: Mask = array.is_valid().to_numpy(zero_copy_only=False) if array.null_count else np.ones(len(array), np.bool_)
    is_text = pa.types.is_string(array.type)
    is_whole = pa.types.is_integer(array.type) or pa.types.is_date32(array.type) or pa.types.is_timestamp(array.type)
    for side, of_numbers, of_texts in ((bounds.low, np.greater_equal, pc.greater_equal), (bounds.high, np.less_equal, pc.less_equal)):
        if is_whole and isinstance(side, int):
            within &= of_numbers(
                np.frombuffer(array.buffers()[1], f"<i{array.type.byte_width}", array.offset + len(array))[array.offset :], side
            )
        elif is_text and isinstance(side, str):
            within &= of_texts(array, pa.scalar(side, pa.string())).fill_null(False).to_numpy(zero_copy_only=False)
    return within
