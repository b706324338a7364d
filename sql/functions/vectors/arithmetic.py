"""Functions that measure, combine and cut vectors, their aggregates, and DuckDB's functions for their casts."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.functions import folds
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.functions.vectors.distances import check_same_dimensions
from dsdb.sql.types.builtin.vectors import VECTOR_TYPE, VECTOR_TYPES, VectorType
from dsdb.sql.types.sql_type import DOUBLE, INT, REAL, SqlType, array_of
from dsdb.sql.types.vector_arrays import Matrix, as_lists, from_lists, item_type, matrix_of

SUMMED_BYTES = 4 << 20
"""Vectors that are copied into one matrix at a time."""


def _items(value: bytes, own: VectorType) -> Matrix:
    return np.frombuffer(value, item_type(own))


def _finite(items: Matrix, own: VectorType) -> bytes:
    """Return computed items as a value.  Raises NumericOutOfRangeError."""
    narrow = items.astype(item_type(own), copy=False)
    if not np.isfinite(narrow).all():
        raise NumericOutOfRangeError("value out of range: overflow")
    return narrow.tobytes()


def _combined(operation: np.ufunc, own: VectorType, one: bytes, other: bytes) -> bytes:
    check_same_dimensions(one, other, own)
    left, right = _items(one, own), _items(other, own)
    with np.errstate(all="ignore"):
        items = operation(left, right)
    value = _finite(items, own)
    if operation is np.multiply and ((items == 0) & (left != 0) & (right != 0)).any():
        raise NumericOutOfRangeError("value out of range: underflow")
    return value


def _concatenated(own: VectorType, one: bytes, other: bytes) -> bytes:
    own.check_dimensions((len(one) + len(other)) // own.item_bytes)
    return one + other


def _norm(own: VectorType, value: bytes) -> float:
    items = _items(value, own).astype(np.float64)
    return float(np.sqrt(np.vecdot(items, items)))


def _normalized(own: VectorType, value: bytes) -> bytes:
    norm = _norm(own, value)
    with np.errstate(all="ignore"):
        return _finite(_items(value, own).astype(np.float64) / norm, own) if norm else bytes(len(value))


def _subvector(own: VectorType, value: bytes, start: int, count: int) -> bytes:
    part = value[max(start - 1, 0) * own.item_bytes : max(start - 1 + count, 0) * own.item_bytes]
    own.check_dimensions(len(part) // own.item_bytes)
    return part


def _compared(own: VectorType, one: bytes, other: bytes) -> int:
    left, right = own.items(one), own.items(other)
    return (left > right) - (left < right)


def _signs(own: VectorType, value: bytes) -> str:
    return ((_items(value, own) > 0).view(np.uint8) + np.uint8(ord("0"))).tobytes().decode()


def _aggregated(name: str, own: VectorType, values: Sequence[bytes | None]) -> bytes | None:
    """Compute sum() or avg().  As in pgvector, the sum has the precision of the items, and the average that of doubles."""
    present = [value for value in values if value is not None]
    if not present:
        return None
    for value in present:
        if name == "sum":
            check_same_dimensions(present[0], value, own)
        else:
            own.fitted(value, len(present[0]) // own.item_bytes)
    total = np.zeros(len(present[0]) // own.item_bytes, item_type(own) if name == "sum" else np.float64)
    step = SUMMED_BYTES // len(present[0])
    with np.errstate(all="ignore"):
        for at in range(0, len(present), step):
            matrix = _items(b"".join(present[at : at + step]), own).reshape(-1, len(total))
            total = np.vstack([total, matrix]).sum(axis=0)
        return _finite(total if name == "sum" else total / len(present), own)


def _all_fit(own: VectorType, values: pa.Array, dimensions: pa.Array) -> pa.Array | None:
    matrix = matrix_of(values, item_type(own))
    return values if matrix is not None and dimensions.unique().to_pylist() == [matrix.shape[1]] else None


def _define_casts(own: VectorType) -> None:
    """Define the functions that the type's casts call in DuckDB."""
    name, type_ = own.sql_name, SqlType(own.name)
    define_udf(f"FITTED({name},int4)", [type_, INT], type_, own.fitted, on_columns=partial(_all_fit, own))
    define_udf(f"FROM_ARRAY_{name}(float8[])", [array_of(DOUBLE)], type_, own.of_array, on_columns=partial(from_lists, type_=type_))
    reals = pa.list_(pa.float32())
    define_udf(f"TO_ARRAY({name})", [type_], array_of(REAL), own.items, on_columns=lambda values: as_lists(values, type_).cast(reals))


def _define_functions(own: VectorType) -> None:
    name = own.sql_name

    def function(signature: str, evaluate: Callable[..., Any]) -> None:
        define(signature.format(name), duckdb="{udf}", evaluate=partial(evaluate, own))

    for symbol, word, operation in (("+", "add", np.add), ("-", "sub", np.subtract), ("*", "mul", np.multiply)):
        for called in (symbol, f"{name}_{word}"):
            function(f"{called}({{0}}, {{0}}) -> {{0}}", partial(_combined, operation))
    function("||({0}, {0}) -> {0}", _concatenated)
    function("{0}_concat({0}, {0}) -> {0}", _concatenated)
    function("{0}_cmp({0}, {0}) -> int4", _compared)
    function("vector_norm({0}) -> float8" if own is VECTOR_TYPE else "l2_norm({0}) -> float8", _norm)
    function("l2_normalize({0}) -> {0}", _normalized)
    function("subvector({0}, int4, int4) -> {0}", _subvector)
    function("binary_quantize({0}) -> bit", _signs)
    dimensions = f"CAST(octet_length({{0}}) // {own.item_bytes} AS INTEGER)"
    define(f"vector_dims({name}) -> int4", duckdb=dimensions, evaluate=lambda value: len(value) // own.item_bytes)
    for aggregate in ("sum", "avg"):
        fold = partial(_aggregated, aggregate, own)
        udf = define_udf(f"{aggregate} of {name}[]", [array_of(SqlType(own.name))], SqlType(own.name), fold)
        duckdb, maker = f"{udf}(list({{d}}{{0}}){{c}})", folds.plain(folds.of_values(fold))
        define(f"{aggregate}({name}) -> {name}", duckdb=duckdb, kind=FunctionKind.AGGREGATE, strict=False, fold=maker)


for _own in VECTOR_TYPES:
    _define_casts(_own)
    _define_functions(_own)
