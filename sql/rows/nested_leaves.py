"""The leaves of Arrow's lists and structs: their items and fields at any depth.  Values of other types are their own leaves."""

from collections.abc import Callable, Iterator

import pyarrow as pa

from dsdb.storage.encoding.row_arrow import with_items


def leaves_of(column: pa.ChunkedArray) -> Iterator[pa.ChunkedArray]:
    """Yield a column for each leaf."""
    if pa.types.is_struct(column.type):
        for field in column.flatten():
            yield from leaves_of(field)
    elif _is_list(column.type):
        yield from leaves_of(pa.chunked_array([chunk.flatten() for chunk in column.chunks], column.type.value_type))
    else:
        yield column


def with_leaves(values: pa.Array, convert: Callable[[pa.Array], pa.Array]) -> pa.Array:
    """Return values of the same shape with converted leaves."""
    if pa.types.is_struct(values.type) and values.type.num_fields:
        fields = [with_leaves(field, convert) for field in values.flatten()]
        return pa.StructArray.from_arrays(fields, names=values.type.names, mask=values.is_null())
    return with_items(values, with_leaves(values.flatten(), convert)) if _is_list(values.type) else convert(values)


def _is_list(kind: pa.DataType) -> bool:
    return bool(pa.types.is_list(kind) or pa.types.is_large_list(kind))
