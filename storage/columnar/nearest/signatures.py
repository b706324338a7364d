"""Signatures of the vectors of a block, from which a search estimates distances without reading the vectors.

A vector is the block's centre c plus a rest r.  Its signature has a bit for each of BITS random hyperplanes: the side on which r lies.
The query is c + s.  If the signatures of r and s differ in h bits, the angle between them is about π h / BITS (Charikar, "Similarity
estimation techniques from rounding algorithms", 2002, section 3).  The lengths are known, so that gives the distance:

    L2, COSINE       |s|² / 2   +   |r|² / 2   −   |s| |r| cos(angle)
    INNER_PRODUCT    −query·c   +   −c·r       −   |s| |r| cos(angle)
                     of the block   of the row

The error of h is binomial, whatever the data.  So h less some standard deviations gives a probable lower bound, by which RaBitQ
chooses its candidates too (Gao and Long, 2024, section 4).  Data that the bounds do not separate gives more candidates.

Invariants:
- Signatures depend only on the block, the metric and the dimensions.
"""

from collections.abc import Sequence
from functools import lru_cache

import numpy as np
import numpy.typing as npt

from dsdb.storage.columnar.nearest.distances import Floats, Query, Vectors, normalised, slices
from dsdb.storage.columnar.nearest.request import Metric

BITS = 512
CENTRE_ROWS = 256
"""Rows whose mean is the centre.  Any point would be correct, and a central one gives closer bounds."""


@lru_cache(maxsize=8)
def _hyperplanes(dimensions: int) -> Floats:
    """Return the normal of each hyperplane."""
    return np.random.default_rng(dimensions).standard_normal((BITS, dimensions), np.float32)


@lru_cache(maxsize=8)
def _greatest_cosines(margin: float) -> Floats:
    """Return, for each number of differing bits, the cosine of the angle that is `margin` standard deviations smaller."""
    differing = np.arange(BITS + 1)
    least = differing - margin * np.sqrt(differing * (1 - differing / BITS) + 1)
    cosines: Floats = np.cos(np.maximum(least, 0) * (np.pi / BITS)).astype(np.float32)
    return cosines


def _words(sides: Floats) -> npt.NDArray[np.uint64]:
    return np.packbits(sides > 0, axis=-1).view(np.uint64)


class Signatures:
    """The signatures of one column of a block.  They are made in steps, which all searches that need them share."""

    @np.errstate(all="ignore")
    def __init__(self, vectors: Vectors, metric: Metric) -> None:
        rows = len(vectors)
        self._metric = metric
        sample = self._prepared(vectors.at(np.arange(0, rows, max(rows // CENTRE_ROWS, 1)))[0])
        sample = sample[np.isfinite(sample).all(axis=1)]
        self.centre: Floats = (sample.sum(axis=0, dtype=np.float64) / max(len(sample), 1)).astype(np.float32)
        self.centre_sides: Floats = np.vecdot(_hyperplanes(vectors.dimensions), self.centre)
        self.words = np.zeros((BITS // 64, rows), np.uint64)
        """A column for each row, so that NumPy's loops are long."""
        self.lengths = np.zeros(rows, np.float32)
        """Of the rests."""
        self.terms = np.full(rows, np.inf, np.float32)
        """The part of the distance that depends on the row alone; infinite if the row has no distance."""
        self._missing = list(slices(rows, vectors.dimensions))

    @property
    def is_complete(self) -> bool:
        """Whether all rows have their signatures."""
        return not self._missing

    @property
    def size_bytes(self) -> int:
        """Approximate memory use."""
        return sum(each.nbytes for each in (self.centre, self.centre_sides, self.words, self.lengths, self.terms)) + 1024

    @np.errstate(all="ignore")
    def extend(self, vectors: Vectors) -> None:
        """Make the signatures of some more rows, which takes a millisecond or two."""
        rows = np.arange(self._missing[-1].start, self._missing[-1].stop)
        matrix, has_value = vectors.at(rows)
        rests, rows = self._prepared(matrix) - self.centre, rows[has_value]
        if self._metric is Metric.COSINE:
            is_defined = ~np.isnan(rests[:, 0])
            rests, rows = rests[is_defined], rows[is_defined]
        squares = np.vecdot(rests, rests)
        self.words[:, rows] = _words(rests @ _hyperplanes(vectors.dimensions).T).T
        self.lengths[rows] = np.sqrt(squares)
        self.terms[rows] = -np.vecdot(rests, self.centre) if self._metric is Metric.INNER_PRODUCT else squares / 2
        self._missing.pop()

    def _prepared(self, matrix: Floats) -> Floats:
        return normalised(matrix) if self._metric is Metric.COSINE else matrix


class Estimator:
    """Gives probable lower bounds of the distances to one query.  For any metric but L1."""

    @np.errstate(all="ignore")
    def __init__(self, query: Query, margin: float) -> None:
        self._query = query
        self._sides = np.vecdot(_hyperplanes(len(query.vector)), query.vector)
        self._cosines = _greatest_cosines(margin)

    @np.errstate(all="ignore")
    def lower_bounds(self, blocks: Sequence[Signatures]) -> Floats:
        """Return a bound for each row of some blocks, one block after another; NaN where numbers overflow."""
        vector, centres = self._query.vector, np.array([each.centre for each in blocks])
        rests = vector - centres
        squares = np.vecdot(rests, rests)
        terms = -np.vecdot(centres, vector) if self._query.metric is Metric.INNER_PRODUCT else squares / 2
        words = _words(self._sides - np.array([each.centre_sides for each in blocks]))[:, :, None]
        products = -np.sqrt(squares)[:, None] * self._cosines
        bounds, end = np.empty(sum([len(each.lengths) for each in blocks]), np.float32), 0
        for block, own_words, own_products, term in zip(blocks, words, products, terms):
            own, end = bounds[end : end + len(block.lengths)], end + len(block.lengths)
            # Adding bytes is twice as fast, and two counts fit in one.
            counts = np.bitwise_count(block.words ^ own_words)
            own_products.take(np.add.reduce(counts[::2] + counts[1::2], axis=0, dtype=np.uint16), out=own, mode="clip")
            own *= block.lengths
            own += block.terms
            own += term
        return bounds
