"""The leaves of Arrow's lists and structs: their items and fields at any depth.  Values of other types are their own leaves."""

from collections.abc import Callable, Iterator, Sequence

import pyarrow as pa

from dsdb.storage.encoding.row_arrow import lengths_of_lists, with_items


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
    return with_items(values, with_leaves(_items(values), convert)) if _is_list(values.type) else convert(values)


def part_types(kind: pa.DataType) -> list[pa.DataType]:
    """Return the types one level below a type: of a struct's fields, a map's keys and values, or the items of any list."""
    if pa.types.is_map(kind):
        return [kind.key_type, kind.item_type]
    return [] if pa.types.is_union(kind) or pa.types.is_run_end_encoded(kind) else [kind.field(at).type for at in range(kind.num_fields)]


def parts_of(values: pa.Array) -> list[pa.Array]:
    """Return the values one level below some values, as `part_types` lists them."""
    if not part_types(values.type):
        return []
    if pa.types.is_map(values.type):
        return list(_items(_as_lists(values)).flatten())
    return list(values.flatten()) if pa.types.is_struct(values.type) else [_items(values)]


def _items(lists: pa.Array) -> pa.Array:
    # Arrow cannot flatten lists of an extension type if there are no items.
    return lists.flatten() if lengths_of_lists(lists).any() else lists.values.slice(0, 0)


def with_parts(values: pa.Array, parts: Sequence[pa.Array]) -> pa.Array:
    """Return values of the same shape with other parts.  Every kind of list becomes a plain one."""
    if pa.types.is_struct(values.type):
        return pa.StructArray.from_arrays(parts, names=values.type.names, mask=values.is_null())
    if pa.types.is_map(values.type):
        entries = with_items(_as_lists(values), parts[0])
        return pa.MapArray.from_arrays(pa.array(entries.offsets.to_numpy()), *parts, mask=values.is_null())
    return with_items(values, parts[0])


def _as_lists(maps: pa.Array) -> pa.Array:
    return pa.Array.from_buffers(pa.list_(maps.type.field(0)), len(maps), maps.buffers()[:2], offset=maps.offset, children=[maps.values])


def _is_list(kind: pa.DataType) -> bool:
    return bool(pa.types.is_list(kind) or pa.types.is_large_list(kind))
