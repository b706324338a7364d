"""Restores the logical types of Parquet that pyarrow drops or misreads, at any depth of lists, structs and maps.

    in the file                      pyarrow gives                      here
    INTERVAL                         12 bytes                           month_day_nano_interval
    ENUM                             bytes                              string
    DuckDB's TIMETZ                  a time without a zone              the text of a TIMETZ in UTC; the file has no other offset
    DuckDB's infinite TIMESTAMP_MS   a number beyond all dates          infinity
    INT96                            a timestamp without its zone       with the zone UTC, if pyarrow has noted that it had one
    VARIANT                          a struct of its encoded parts      refused

Not here: JSON, which is text, and the types that DuckDB converts when it writes them, such as HUGEINT and UNION.
"""

import base64
import json
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, TypeAlias

import numpy as np
import pyarrow as pa

from dsdb.errors import DataError, NotSupportedError
from dsdb.files.type_merging import as_timestamps
from dsdb.sql.rows.arrow_input import ZONED_TIMES, intervals_of
from dsdb.sql.rows.nested_leaves import part_types, parts_of, with_parts
from dsdb.sql.types.builtin.timetz import zoned_time
from dsdb.storage.datum import INT32_MAX, INT64_MAX

Restorer: TypeAlias = Callable[[pa.Array], pa.Array]

_UNSIGNED_MICROSECONDS, _UNSIGNED_NANOSECONDS = divmod(2**64, 1000)
"""The error of a negative number of nanoseconds that is read as an unsigned one."""


class ParquetColumn:
    """A column of a Parquet file.  leaves: their positions in the file.  written: its type before pyarrow wrote it, if known."""

    def __init__(self, parquet: Any, field: pa.Field, leaves: Sequence[int], written: pa.DataType | None) -> None:
        self.leaves = leaves
        self._field = field
        self._is_by_pyarrow = (parquet.metadata.created_by or "").startswith("parquet-cpp")
        self._are_96_bits = [parquet.schema.column(leaf).physical_type == "INT96" for leaf in leaves]
        written_leaves = [None] * len(leaves) if written is None else _leaf_types(written)
        self._restorers = [_restorer(parquet, leaf, kind) for leaf, kind in zip(leaves, written_leaves, strict=True)]
        self.has_96_bits = any(self._are_96_bits)
        self.has_dictionary = any(map(pa.types.is_dictionary, _leaf_types(field.type)))
        self.is_plain = not self.has_96_bits and not any(self._restorers)
        """Whether pyarrow reads it correctly, so that the file's statistics apply to its values."""

    def field(self) -> pa.Field:
        """Return its name and restored type."""
        return self._field if self.is_plain else self._field.with_type(self.restored(pa.nulls(0, self._field.type)).type)

    def restored(self, values: pa.Array, nanoseconds: pa.Array | None = None) -> pa.Array:
        """Restore values.  nanoseconds: the same values, but with 96-bit timestamps read in this unit.  Raises DataError, ValueError."""
        if self.is_plain:
            return values
        leaves = _leaves(values)
        for at, exact in enumerate(() if nanoseconds is None else _leaves(nanoseconds)):
            if self._are_96_bits[at]:
                leaves[at] = self._checked_96_bits(leaves[at], exact)
        try:
            leaves = [leaf if restore is None else restore(leaf) for leaf, restore in zip(leaves, self._restorers)]
        except (pa.ArrowInvalid, ValueError) as error:
            raise ValueError(f'column "{self._field.name}": {error}') from None
        return _with_leaves(values, iter(leaves))

    def _checked_96_bits(self, stamps: pa.Array, exact: pa.Array) -> pa.Array:
        """Return timestamps in microseconds.  exact: in nanoseconds, modulo 2**64.  Raises DataError if these are finer."""
        micros, nanos = (each.view(pa.int64()).fill_null(0).to_numpy() for each in (stamps, exact))
        rest, is_in_range = nanos - micros * 1000, np.abs(micros) < INT64_MAX // 1000
        # Older versions of pyarrow gave times before 1970 a negative time of day, which all versions read as 584 years later.
        is_shifted = (rest == _UNSIGNED_NANOSECONDS) & ~is_in_range & self._is_by_pyarrow
        # Hive marks an open end with the last nanosecond of 9999, which counts as its last microsecond.
        if ((rest != 0) & ~is_shifted & (is_in_range | self._is_by_pyarrow)).any():
            message = f'column "{self._field.name}" has nanoseconds, which a TIMESTAMP does not hold'
            raise DataError(message, sqlstate="22000", hint="Round it.")
        return pa.array(micros - is_shifted * _UNSIGNED_MICROSECONDS, stamps.type, mask=np.asarray(stamps.is_null()))


def columns_of(parquet: Any) -> list[ParquetColumn]:
    """Describe the columns of an open file."""
    written = _written_types(parquet) if any(leaf.physical_type == "INT96" for leaf in parquet.schema) else {}
    columns, first = [], 0
    for field in parquet.schema_arrow:
        end = first + len(_leaf_types(field.type))
        columns.append(ParquetColumn(parquet, field, range(first, end), written.get(field.name)))
        first = end
    return columns


def is_by_duckdb(parquet: Any) -> bool:
    """Tell whether DuckDB has written an open file."""
    return bool((parquet.metadata.created_by or "").startswith("DuckDB"))


def _written_types(parquet: Any) -> dict[str, pa.DataType]:
    noted = (parquet.metadata.metadata or {}).get(b"ARROW:schema")
    return {} if noted is None else {field.name: field.type for field in pa.ipc.read_schema(pa.py_buffer(base64.b64decode(noted)))}


def refuse_variants(parquet: Any, field: pa.Field, file: str) -> None:
    """Raise NotSupportedError if a column has a VARIANT."""
    # Only the text of the schema shows the logical types of groups.
    if any(f" {name} (Variant" in str(parquet.schema) for name in _names_of_structs(field)):
        hint = "Cast it to JSON when you write the file, or leave it out."
        raise NotSupportedError(f'column "{field.name}" of {file} has the type VARIANT, which has no SQL type', sqlstate="0A000", hint=hint)


def _names_of_structs(field: pa.Field) -> Iterator[str]:
    """Yield the names of the structs in a field that have the parts of a VARIANT."""
    if pa.types.is_struct(field.type) and {"metadata", "value"} <= set(field.type.names):
        yield field.name
    for at in range(field.type.num_fields):
        yield from _names_of_structs(field.type.field(at))


def _restorer(parquet: Any, leaf: int, written: pa.DataType | None) -> Restorer | None:
    logical = parquet.schema.column(leaf).logical_type
    if parquet.schema.column(leaf).converted_type == "INTERVAL":
        return _intervals
    if logical.type == "ENUM":
        return lambda labels: labels.cast(pa.string())
    if getattr(written, "tz", None) is not None and parquet.schema.column(leaf).physical_type == "INT96":
        return lambda stamps: stamps.view(pa.timestamp("us", "UTC"))
    # Other writers mark plain times as UTC too, and have no infinity.
    if logical.type in ("TIME", "TIMESTAMP") and is_by_duckdb(parquet):
        details = json.loads(logical.to_json())
        if logical.type == "TIME" and details["isAdjustedToUTC"]:
            return _zoned_times
        if logical.type == "TIMESTAMP" and details["timeUnit"] != "microseconds" and _may_be_infinite(parquet.metadata, leaf):
            return partial(as_timestamps, wanted=pa.timestamp("us", "UTC" if details["isAdjustedToUTC"] else None))
    return None


def _may_be_infinite(metadata: Any, leaf: int) -> bool:
    bounds = [metadata.row_group(group).column(leaf).statistics for group in range(metadata.num_row_groups)]
    return any(each is None or not each.has_min_max or INT64_MAX in (-each.min_raw, each.max_raw) for each in bounds)


def _intervals(values: pa.Array) -> pa.Array:
    """Decode months, days and milliseconds."""
    packed = values.fill_null(bytes(12))
    numbers = np.frombuffer(packed.buffers()[1] or b"", "<u4", 3 * (packed.offset + len(packed))).reshape(-1, 3)[packed.offset :]
    if (numbers[:, :2] > INT32_MAX).any():
        raise ValueError("an interval has too many months or days")
    return intervals_of(numbers[:, 0], numbers[:, 1], numbers[:, 2].astype(np.int64) * 1000, values)


def _zoned_times(times: pa.Array) -> pa.Array:
    numbers = times.cast(pa.time64("us")).view(pa.int64()).to_pylist()
    return ZONED_TIMES.wrap_array(pa.array([None if number is None else zoned_time(number, 0) for number in numbers], pa.string()))


def _leaf_types(kind: pa.DataType) -> list[pa.DataType]:
    """Return the types of a column's leaves, in the order in which Parquet stores them."""
    parts = part_types(getattr(kind, "storage_type", kind))
    return [leaf for part in parts for leaf in _leaf_types(part)] if parts else [kind]


def _leaves(values: pa.Array) -> list[pa.Array]:
    parts = parts_of(getattr(values, "storage", values))
    return [leaf for part in parts for leaf in _leaves(part)] if parts else [values]


def _with_leaves(values: pa.Array, leaves: Iterator[pa.Array]) -> pa.Array:
    """Return values of the same shape with other leaves, given in the order of `_leaves`."""
    nested = getattr(values, "storage", values)
    parts = [_with_leaves(part, leaves) for part in parts_of(nested)]
    return with_parts(nested, parts) if parts else next(leaves)
