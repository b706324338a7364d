"""Searches the regions of spans, one after another, for the rows that are nearest to a query.

The search knows the distances of the best rows so far.  The greatest of them is its *radius*, which only shrinks.  Of a block it compares
only the rows whose lower bound lies within the radius.  Other columns are read last, for the rows that are still within it.

Invariants:
- It returns only visible rows, each once, and at least `Nearest.count` if there are so many.
- A step takes a few milliseconds, unless it reads a block's column from the disk.
"""

from collections.abc import Generator, Iterator, Sequence
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.directory_entry import BlockEntry, Bounds
from dsdb.storage.columnar.nearest.distances import INFINITE, Distances, Positions, Query, Vectors
from dsdb.storage.columnar.nearest.request import Metric, Nearest
from dsdb.storage.columnar.nearest.signatures import Estimator, Signatures
from dsdb.storage.columnar.scans.merge import Columns, Step, block_identity, decode_overlays, forms_of, whole_block_columns
from dsdb.storage.columnar.scans.regions import DELTA_CHUNK_ROWS, Region, Request, regions
from dsdb.storage.datum import INT64_MAX, INT64_MIN
from dsdb.storage.encoding.row_arrow import arrow_type, batch_of, field_name
from dsdb.storage.versions import IntentsFoundError

EXACT_ROWS_MAX = 128
"""Comparing so many rows costs no more than estimating a block."""
FIRST_ROWS_TIMES = 4
"""Of a block with many candidates, so many times `count` are compared first, to shrink the radius."""
STEP_ROWS = 4096
"""Rows that are compared, or kept, before a step ends.  An estimated block counts as ESTIMATE_ROWS."""
ESTIMATE_ROWS = 256
DELTA_BYTES = 2 << 20
"""Vectors that are read from the delta at once."""
SLICED_ROWS_MAX = 8
"""Up to so many rows of an array, slices cost less than `take`."""

Mask: TypeAlias = npt.NDArray[np.bool_]


class _Kept(NamedTuple):
    """Rows that were within the radius.  source: their block, or the columns of rows over a block."""

    source: BlockEntry | Sequence[pa.Array]
    rows: Positions
    distances: Distances


class Search:
    """One search, over any number of spans."""

    def __init__(self, nearest: Nearest) -> None:
        self.nearest = nearest
        self.query = Query(nearest)
        can_estimate = nearest.metric is not Metric.L1 and bool(nearest.query)
        self.estimator = Estimator(self.query, nearest.margin) if can_estimate and nearest.margin is not None else None
        self.radius = np.inf
        self._best: Distances = np.zeros(0)

    def steps(self, blocks: Blocks, request: Request, columns: Columns) -> Iterator[Step]:
        """Yield columns of those rows of a span that may be among the nearest, in any order.  Raises as `merge.scan_steps` does."""
        delta_rows = min(max(DELTA_BYTES // max(len(self.nearest.query), 1), EXACT_ROWS_MAX), DELTA_CHUNK_ROWS)
        return _SpanSearch(self, blocks, request._replace(delta_rows=delta_rows), columns).steps()

    def admit(self, distances: Distances) -> Positions:
        """Count the distances of some more rows.  Return which of them are among the best so far."""
        within, count = (distances < self.radius).nonzero()[0], self.nearest.count
        if len(within) > count:
            within = within[distances[within].argpartition(count)[:count]]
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
        """In the form in which the query engine has them cached too."""
        self._forms = forms_of(blocks, columns, frozenset())
        positions = {column.column_id: at for at, column in enumerate(columns.target)}
        self._bounds = [(positions[each.column_id], each) for each in request.bounds if each.column_id in positions]
        self._kept: list[_Kept] = []
        self._kept_rows = 0
        self._work = 0
        """Since the last step, in the unit of STEP_ROWS."""

    def steps(self) -> Iterator[Step]:
        given = searched = self._request.span.start
        try:
            for region in regions(self._blocks, self._request):
                for _ in self._search_region(region):
                    self._work = 0
                    yield Step(None, given)
                searched = region.end
                if self._kept_rows >= STEP_ROWS:
                    given = searched
                    yield self._step(given)
        except IntentsFoundError:
            yield self._step(searched)
            raise
        yield self._step(self._request.span.end)

    def _search_region(self, region: Region) -> Iterator[None]:
        """Keep the best rows of a region.  Yields where a step ends."""
        if region.over[0]:
            self._work += STEP_ROWS if not region.decoded and len(region.over[0]) > EXACT_ROWS_MAX else EXACT_ROWS_MAX
            arrays = [patch.values for patch in decode_overlays([region], self._columns, frozenset())[0]]
            wanted = np.ones(len(region.over[0]), np.bool_)
            for position, bounds in self._bounds:
                wanted &= _within(arrays[position], bounds)
            self._compare(arrays, self._search.query.vectors(arrays[self._search.nearest.position]), wanted.nonzero()[0])
        if region.entry is not None and region.block_row_count:
            yield from self._search_block(region.entry, _visible(region, region.entry))
        if self._work >= STEP_ROWS:
            yield

    def _search_block(self, entry: BlockEntry, wanted: Mask) -> Iterator[None]:
        search = self._search
        for position, bounds in self._bounds:
            wanted &= _within(self._column(entry, position), bounds)
        if search.estimator is None or np.count_nonzero(wanted) <= EXACT_ROWS_MAX:
            rows = wanted.nonzero()[0]
        else:
            least = search.estimator.lower_bounds((yield from self._signatures(entry)))
            self._work += ESTIMATE_ROWS
            rows = (wanted & ~(least > self._radius())).nonzero()[0]
            count = FIRST_ROWS_TIMES * search.nearest.count
            if len(rows) > max(2 * count, EXACT_ROWS_MAX):
                rows = rows[least[rows].argpartition(count)]
                first, rows = rows[:count], rows[count:]
                self._compare(entry, self._vectors(entry), first)
                rows = rows[~(least[rows] > self._radius())]
        if len(rows):
            self._compare(entry, self._vectors(entry), rows)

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
        vectors = self._vectors(entry)
        if found is None:
            found = Signatures(vectors, nearest.metric)
            if cache is not None:
                cache.keep_signatures(identity, found, found.size_bytes)
        yield
        while not found.is_complete:
            found.extend(vectors)
            yield
        return found

    def _vectors(self, entry: BlockEntry) -> Vectors:
        return self._search.query.vectors(self._column(entry, self._search.nearest.position))

    def _column(self, entry: BlockEntry, position: int) -> pa.Array:
        cache = self._blocks.cache
        array = None if cache is None else cache.block_columns(block_identity(entry), self._forms[position : position + 1])[0]
        if array is None:
            self._work += STEP_ROWS
            part = self._columns._replace(target=[self._columns.target[position]])
            [array], _ = whole_block_columns(self._blocks, entry, part, frozenset(), self._forms[position : position + 1])
        return array

    def _compare(self, source: BlockEntry | Sequence[pa.Array], vectors: Vectors, rows: Positions) -> None:
        distances = self._search.query.distances(vectors, rows)
        self._work += len(rows)
        best = self._search.admit(distances)
        if len(best):
            self._kept.append(_Kept(source, rows[best], distances[best]))
            self._kept_rows += len(best)

    def _step(self, end: bytes) -> Step:
        """Return the kept rows that are still within the radius."""
        target = self._columns.target
        pieces: list[list[pa.Array]] = [[] for _ in target]
        for source, rows, distances in self._kept:
            rows = rows[distances <= self._search.radius]
            for position, own in enumerate(pieces) if len(rows) else ():
                array = self._column(source, position) if isinstance(source, BlockEntry) else source[position]
                own += [array.take(rows)] if len(rows) > SLICED_ROWS_MAX else [array.slice(row, 1) for row in rows.tolist()]
        self._kept, self._kept_rows = [], 0
        if not pieces[0]:
            return Step(None, end)
        arrays = [pa.concat_arrays(own) for own in pieces]
        arrays = [array.cast(arrow_type(column)) if pa.types.is_decimal64(array.type) else array for array, column in zip(arrays, target)]
        batch = batch_of(arrays, [field_name(column.column_id) for column in target], len(arrays[0]))
        return Step(batch, end, batch.get_total_buffer_size())


def _visible(region: Region, entry: BlockEntry) -> Mask:
    """Return which current rows of a region's block are visible."""
    visible = np.zeros(entry.rows, np.bool_)
    visible[region.rows] = True
    if region.is_replacing:
        visible[region.places] = False
    return visible


def _within(array: pa.Array, bounds: Bounds) -> Mask:
    """Return which values of a column may lie within bounds.  Only whole numbers, times and texts are tested."""
    if pa.types.is_date32(array.type) or pa.types.is_timestamp(array.type):
        array = array.view(pa.int32() if pa.types.is_date32(array.type) else pa.int64())
    within = np.ones(len(array), np.bool_)
    for side, compare in ((bounds.low, pc.greater_equal), (bounds.high, pc.less_equal)):
        is_number = isinstance(side, int) and INT64_MIN <= side <= INT64_MAX and pa.types.is_integer(array.type)
        if is_number or (isinstance(side, str) and pa.types.is_string(array.type)):
            within &= compare(array, pa.scalar(side, pa.int64() if is_number else pa.string())).fill_null(False).to_numpy(False)
    return within
