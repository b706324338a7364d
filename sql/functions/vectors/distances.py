"""Distances between vectors, `<->`, `<#>`, `<=>` and `<+>` with their functions, and between bit strings.

One kernel serves a single pair and a whole column.  As in pgvector, sums have single precision.

Invariants:
- The distance of two vectors does not depend on the rows around them, so that all executors and nodes agree to the last bit.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeAlias

import numpy as np
import pyarrow as pa

from dsdb.sql.errors import InvalidDataError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.vectors import VECTOR_TYPES, VectorType
from dsdb.sql.types.vector_arrays import Matrix, item_type, matrix_of, with_nulls

Kernel: TypeAlias = Callable[[Matrix, Matrix], Matrix]
"""(a matrix of singles, one of the same shape or a single vector) → a double for each row."""
_PIECE_ROWS = 1_024
"""A kernel takes up to twice as many rows at once, so that its intermediate results stay in the processor's cache.  With 500 rows or
fewer, `np.vecdot` keeps the GIL, and threads take turns."""


def _dot(one: Matrix, other: Matrix) -> Matrix:
    # Unlike a product of matrices, this adds the items of each row in the same order.
    products: Matrix = np.vecdot(one, other).astype(np.float64)
    return products


def _squared(one: Matrix, other: Matrix) -> Matrix:
    difference = one - other
    return _dot(difference, difference)


def _cosine(one: Matrix, other: Matrix) -> Matrix:
    similarity = _dot(one, other) / np.sqrt(_dot(one, one) * _dot(other, other))
    distances: Matrix = 1.0 - np.maximum(np.minimum(similarity, 1.0), -1.0)
    return distances


def _taxicab(one: Matrix, other: Matrix) -> Matrix:
    difference = one - other
    return _dot(np.abs(difference, out=difference), np.ones(difference.shape[-1], np.float32))


DISTANCES: Mapping[str, Kernel] = {
    "<->": lambda one, other: np.sqrt(_squared(one, other)),
    "<#>": lambda one, other: -_dot(one, other),
    "<=>": _cosine,
    "<+>": _taxicab,
}
"""By operator.  Call them through `distances`."""
_FUNCTIONS: Mapping[str, Kernel] = {
    "l2_distance": DISTANCES["<->"],
    "inner_product": _dot,
    "cosine_distance": _cosine,
    "l1_distance": _taxicab,
    "{}_l2_squared_distance": _squared,
    "{}_negative_inner_product": DISTANCES["<#>"],
}


def distances(kernel: Kernel, one: Matrix, other: Matrix) -> Matrix:
    """Return the distances between the rows of a matrix and those of another, or a single vector.  Both have the same dimensions."""
    found, rows = np.empty(len(one)), len(one) // max(len(one) // _PIECE_ROWS, 1) + 1
    with np.errstate(all="ignore"):
        for begin in range(0, len(one), rows):
            piece = slice(begin, begin + rows)
            found[piece] = kernel(_singles(one[piece]), _singles(other if other.ndim == 1 else other[piece]))
    return found


def _singles(items: Matrix) -> Matrix:
    return items.astype(np.float32, copy=not items.flags.aligned)


def check_same_dimensions(one: bytes, other: bytes, own: VectorType) -> None:
    """Raise InvalidDataError if two vectors have different dimensions."""
    if len(one) != len(other):
        raise InvalidDataError(f"different {own.sql_name} dimensions {len(one) // own.item_bytes} and {len(other) // own.item_bytes}")


def _of_pair(kernel: Kernel, own: VectorType) -> Callable[[bytes, bytes], float]:
    dtype = item_type(own)

    @np.errstate(all="ignore")
    def distance(one: bytes, other: bytes) -> float:
        check_same_dimensions(one, other, own)
        return float(kernel(_singles(np.frombuffer(one, dtype)), _singles(np.frombuffer(other, dtype))))

    return distance


def _of_columns(kernel: Kernel, own: VectorType, one: pa.Array | bytes, other: pa.Array | bytes) -> pa.Array | None:
    if isinstance(one, bytes):
        # All distances are symmetric.
        one, other = other, one
    assert isinstance(one, pa.Array), "one argument is a column"
    if isinstance(other, pa.Array) and (one.null_count or other.null_count) and not one.is_null().equals(other.is_null()):
        return None
    left = matrix_of(one, item_type(own))
    right = np.frombuffer(other, item_type(own)) if isinstance(other, bytes) else matrix_of(other, item_type(own))
    if left is None or right is None or left.shape[1] != right.shape[-1]:
        return None
    return with_nulls(pa.array(distances(kernel, left, right)), one)


for _own in VECTOR_TYPES:
    for _name, _kernel in {**DISTANCES, **_FUNCTIONS}.items():
        define(
            f"{_name.format(_own.sql_name)}({_own.sql_name}, {_own.sql_name}) -> float8",
            duckdb="{udf}",
            evaluate=_of_pair(_kernel, _own),
            on_columns=partial(_of_columns, _kernel, _own),
        )


# ---- Bit strings ----


def _numbers(one: str, other: str) -> tuple[int, int]:
    if len(one) != len(other):
        raise InvalidDataError(f"different bit lengths {len(one)} and {len(other)}")
    return int(one or "0", 2), int(other or "0", 2)


def _hamming(one: str, other: str) -> float:
    left, right = _numbers(one, other)
    return float((left ^ right).bit_count())


def _jaccard(one: str, other: str) -> float:
    left, right = _numbers(one, other)
    return 1 - (left & right).bit_count() / ((left | right).bit_count() or 1)


for _name, _distance in (("<~>", _hamming), ("hamming_distance", _hamming), ("<%>", _jaccard), ("jaccard_distance", _jaccard)):
    define(f"{_name}(bit, bit) -> float8", duckdb="{udf}", evaluate=_distance, since=3)
