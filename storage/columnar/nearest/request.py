"""What a scan for the nearest rows asks for."""

import enum

import msgspec

DEFAULT_MARGIN = 1.5
"""`Nearest.margin` with the default settings.  It finds 97 % of the nearest random vectors, which are the hardest; 0.75 finds 90 %."""


class Metric(enum.Enum):
    """A distance between vectors.  The values are pgvector's operators."""

    L2 = "<->"
    INNER_PRODUCT = "<#>"
    COSINE = "<=>"
    L1 = "<+>"
    HAMMING = "<~>"
    """Between bits.  Those of a vector say which of its items are positive.  Since cluster version 6."""


class Nearest(msgspec.Struct, frozen=True, kw_only=True):
    """Lets a scan leave out all rows but the `count` nearest.  Rows without a distance are the farthest."""

    position: int
    """Of the vectors among the scan's columns: bytes, an array of floats, or the digits of a bit string."""
    item_type: str
    """Of the numbers in that column, as NumPy names it."""
    metric: Metric
    query: bytes
    """Little-endian floats of 4 bytes; none for NULL."""
    count: int
    margin: float | None
    """Standard deviations by which a row's estimate must be too far for the row to be skipped; None: skip none."""
