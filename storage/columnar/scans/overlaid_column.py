"""Replaces some values of a decoded column.  Often it has them already, because an update changes few columns of a row.

Not here: replacing values while a column is decoded (`chunk`), which costs ten times as much.
"""

from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.storage.columnar.format.chunk import Patch


def overlaid(array: pa.Array, patch: Patch) -> pa.Array:
    """Return a column with the values of a patch.  Returns the same array if it has them already."""
    values, data_type = patch.values, array.type
    if not (array.null_count or values.null_count or array.offset):
        if pa.types.is_dictionary(data_type):
            found = pc.index_in(values.dictionary, value_set=array.dictionary)
            if not found.null_count:
                indices = array.indices
                written = _written(_numbers(indices), patch.places, found.to_numpy()[_numbers(values.indices)])
                return array if written is None else pa.DictionaryArray.from_arrays(_array(written, indices), array.dictionary)
        elif not pa.types.is_boolean(data_type) and (pa.types.is_primitive(data_type) or pa.types.is_decimal(data_type)):
            written = _written(_numbers(array), patch.places, _numbers(values))
            return array if written is None else _array(written, array)
    if _has_these(array, patch):
        return array
    order = np.arange(len(array))
    order[patch.places] = len(array) + np.arange(len(values))
    return pa.concat_arrays([array, values]).take(pa.array(order))


def _numbers(array: pa.Array) -> npt.NDArray[Any]:
    """Return values of fixed width as integers of that width; those of 16 bytes as pairs."""
    width = array.type.bit_width // 8
    numbers: npt.NDArray[Any] = np.frombuffer(array.buffers()[1], f"i{min(width, 8)}").reshape(-1, 2 if width == 16 else 1)
    numbers = numbers[array.offset : array.offset + len(array)]
    return numbers if width == 16 else numbers[:, 0]


def _array(numbers: npt.NDArray[Any], like: pa.Array) -> pa.Array:
    return pa.Array.from_buffers(like.type, len(numbers), [None, pa.py_buffer(numbers)])


def _written(own: npt.NDArray[Any], places: npt.NDArray[np.int64], values: npt.NDArray[Any]) -> npt.NDArray[Any] | None:
    """Return a copy of numbers with new values at some positions; None if nothing changes."""
    if np.array_equal(own[places], values):
        return None
    changed = own.copy()
    changed[places] = values
    return changed


def _has_these(array: pa.Array, patch: Patch) -> bool:
    own, values = array.take(pa.array(patch.places)), patch.values
    if pa.types.is_dictionary(own.type):
        own = own.dictionary_decode()
    if pa.types.is_dictionary(values.type):
        values = values.dictionary_decode()
    return bool(own.equals(values))
