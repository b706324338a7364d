"""Converts the rows that are values in a result, which the node sends as bytes, to Arrow structs or to texts.

A field has the Arrow type of a column of its type.  But an enum, an interval, a UUID and a vector are text, which COPY reads back.
So is a row that no struct can be: one of the type `record`, one without fields, and one with two fields of the same name.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import text_writer
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow


class ShapedFieldError(ValueError):
    """A field of a row is an array that is not flat.  A struct has one type of list for all its values."""


def as_structs(array: pa.Array, type_: SqlType) -> pa.Array:
    """Convert a column of rows to structs, and one of their flat arrays to lists of structs.  Raises ShapedFieldError."""
    return _nested(array_to_datums(layout_column(0, type_), array), type_)


def as_texts(array: pa.Array, type_: SqlType) -> pa.Array:
    """Convert a column to the texts of its values."""
    return _texts(array_to_datums(layout_column(0, type_), array), type_)


def _texts(values: Sequence[Any], type_: SqlType) -> pa.Array:
    write = text_writer(type_)
    return pa.array([None if value is None else write(value) for value in values], pa.string())


def _nested(values: Sequence[Any], type_: SqlType) -> pa.Array:
    nulls, fields = pa.array([value is None for value in values], pa.bool_()), type_.fields
    if type_.element is not None:
        if ShapedArray in set(map(type, values)):
            raise ShapedFieldError
        ends = pa.array(np.cumsum([0, *(len(value or ()) for value in values)]), pa.int32())
        return pa.ListArray.from_arrays(ends, _nested([item for value in values for item in value or ()], type_.element), mask=nulls)
    if fields is not None and len(set(fields.names)) == len(fields.names) > 0:
        columns = [_nested([row and row[place] for row in values], field) for place, field in enumerate(fields.types)]
        return pa.StructArray.from_arrays(columns, names=fields.names, mask=nulls)
    if type_.labels is not None or type_.kind in (Kind.ROW, Kind.INTERVAL, Kind.UUID) or vector_type(type_):
        return _texts(values, type_)
    return datums_to_arrow(layout_column(0, type_), values)
