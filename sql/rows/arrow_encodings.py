"""Decodes the Arrow types that only lay out the values of plainer ones, at any depth.

    run_end_encoded<T>                       T
    list_view<T>, large_list_view<T>         large_list<T>
    arrow.bool8                              bool
    arrow.fixed_shape_tensor                 its items in their stored order, as a list

Not here: dictionaries, whose order a new table can keep (`dsdb.driver.frames.kept_types`).
"""

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports

with deferrable_imports():
    import pyarrow.compute as pc


def decoded_type(kind: pa.DataType) -> pa.DataType:
    """Return the type of `decoded` for values of a type."""
    if pa.types.is_run_end_encoded(kind):
        return decoded_type(kind.value_type)
    if isinstance(kind, pa.BaseExtensionType):
        if kind.extension_name == "arrow.fixed_shape_tensor" and kind.permutation in (None, sorted(kind.permutation or ())):
            return kind.storage_type
        return pa.bool_() if kind.extension_name == "arrow.bool8" else kind
    if pa.types.is_struct(kind):
        return pa.struct([field.with_type(decoded_type(field.type)) for field in kind])
    if pa.types.is_map(kind):
        key, item = decoded_type(kind.key_type), decoded_type(kind.item_type)
        return kind if (key, item) == (kind.key_type, kind.item_type) else pa.map_(key, item)
    is_view = pa.types.is_list_view(kind) or pa.types.is_large_list_view(kind)
    if is_view or pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind):
        item = decoded_type(kind.value_type)
        return pa.large_list(item) if is_view or item != kind.value_type else kind
    return kind


def decoded_schema(schema: pa.Schema) -> pa.Schema:
    """Return a schema with the types of `decoded`."""
    return pa.schema([field.with_type(decoded_type(field.type)) for field in schema], schema.metadata)


def decoded(values: pa.Array) -> pa.Array:
    """Return the same values without these encodings.  Raises Arrow's errors."""
    kind = values.type
    if (wanted := decoded_type(kind)) == kind:
        return values
    if pa.types.is_run_end_encoded(kind):
        # Arrow decodes only some types of values.
        runs = np.searchsorted(values.run_ends.to_numpy(), np.arange(values.offset, values.offset + len(values)), side="right")
        return _taken(decoded(values.values), runs)
    if isinstance(kind, pa.BaseExtensionType):
        return values.storage.cast(wanted)
    if pa.types.is_struct(kind):
        return pa.StructArray.from_arrays(list(map(decoded, values.flatten())), fields=list(wanted), mask=values.is_null())
    if pa.types.is_map(kind):
        pairs = pa.list_(pa.struct([kind.key_field, kind.item_field]))
        lists = decoded(values.view(pairs))
        return pa.MapArray.from_arrays(lists.offsets.cast(pa.int32()), *lists.values.flatten(), mask=values.is_null())
    offsets = np.concatenate([[0], np.cumsum(pc.list_value_length(values).fill_null(0).to_numpy(), dtype=np.int64)])
    return pa.LargeListArray.from_arrays(pa.array(offsets), decoded(values.flatten()), mask=values.is_null())


def _taken(values: pa.Array, places: "np.ndarray[tuple[int, ...], np.dtype[np.intp]]") -> pa.Array:
    try:
        return values.take(places)
    except pa.ArrowNotImplementedError:  # for views of strings
        return pa.concat_arrays([values.slice(0, 0), *[values.slice(place, 1) for place in places.tolist()]])
