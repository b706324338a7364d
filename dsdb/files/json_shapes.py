"""Finds the types within the objects and arrays of JSON files, as DuckDB does, which also takes strings for dates and times."""

import json
from collections.abc import Callable, Mapping, Sequence

from dsdb.files.locations import Location
from dsdb.files.options import FileOptions
from dsdb.files.text_files import TextFile
from dsdb.files.type_inference import time_type
from dsdb.sql.rows.value_shapes import EMPTY, MIXED, merged_shape, shape_of_values
from dsdb.sql.types.sql_type import TEXT, Shape, SqlType


def json_shapes(
    files: Sequence[Location],
    options: FileOptions,
    names: Sequence[str],
    keys_of: Callable[[Location], Mapping[str, str]],
    rows_min: int | None,
    progress: Callable[[int], None],
) -> dict[str, Shape]:
    """Return the shapes of some columns.  Raises DatabaseError.

    keys_of: returns their keys in a file.  rows_min: they need fit only so many rows.
    """
    shapes, rows = dict.fromkeys(names, EMPTY), 0
    for file in files:
        keys = keys_of(file)
        for piece in TextFile(file, options).pieces([keys[name] for name in names], has_others=True):
            for name in names:
                shapes[name] = merged_shape(shapes[name], _shape_of_texts(piece.columns[keys[name]].drop_null().to_pylist()))
            progress(rows := rows + piece.rows)
            if rows_min is not None and rows >= rows_min:
                return shapes
    return shapes


def _shape_of_texts(texts: Sequence[bytes]) -> Shape:
    try:
        return shape_of_values(json.loads(b"[" + b",".join(texts) + b"]"), _type_of_strings)
    except ValueError, RecursionError:
        return MIXED


def _type_of_strings(strings: list[str]) -> SqlType:
    import pyarrow as pa

    # DuckDB detects no names of months.
    found = time_type(pa.array(strings, pa.string())) if strings[0][:4].replace(":", "").isdecimal() else None
    return found or TEXT
