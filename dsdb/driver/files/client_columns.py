"""Gives columns of Arrow results the types that clients use, where the node sends others.

an enum              int64, the numbers of its labels   ─▶  dictionary of its labels, in their order; pandas: an ordered categorical
    an array of an enum  lists of int64                     ─▶  lists of strings
a computed DECIMAL   text                               ─▶  decimal128 (`computed_decimals`)
a row                binary                             ─▶  struct (`dsdb.sql.rows.row_structs`)
a vector             binary                             ─▶  fixed-size list of floats (`dsdb.sql.types.vector_arrays`)
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from dsdb.driver.files.computed_decimals import with_decimals
from dsdb.protocol.messages import Column
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import UNKNOWN, SqlType

if TYPE_CHECKING:
    import pyarrow as pa


def for_clients(
    columns: Sequence[Column], schema: "pa.Schema", batches: "Iterator[pa.RecordBatch]", *, has_structs: bool = True
) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
    """Return a result's schema and batches with the types for clients.  May read the first batch.

    has_structs: False gives rows as their texts, which keep every value exactly.
    """
    import pyarrow as pa

    from dsdb.sql.rows.row_structs import as_structs, as_texts
    from dsdb.sql.types.vector_arrays import as_lists

    schema, batches = with_decimals(columns, schema, batches)
    converters: dict[int, Callable[[pa.Array], pa.Array]] = {}
    for place, column in enumerate(columns):
        item = column.type.element or column.type
        if item.labels is not None:
            converters[place] = partial(_labelled, labels=item.labels)
        elif item.is_row:
            converters[place] = partial(as_structs if has_structs else as_texts, type_=column.type)
        elif vector_type(item):
            converters[place] = partial(as_lists, type_=column.type)
    if not converters:
        return schema, batches
    for place, convert in converters.items():
        schema = schema.set(place, schema.field(place).with_type(convert(pa.array([], schema.field(place).type)).type))

    def converted(batch: "pa.RecordBatch") -> "pa.RecordBatch":
        arrays = [converters[place](column) if place in converters else column for place, column in enumerate(batch.columns)]
        return pa.RecordBatch.from_arrays(arrays, schema=schema)

    return schema, map(converted, batches)


def given_type(found: SqlType, wanted: SqlType) -> SqlType:
    """Return the type to send values of a file with, for a column of type `wanted`.

    UNKNOWN for texts, and arrays of texts, that are parsed as the type of the table's column.
    """
    if found.element is not None and wanted.element is not None:
        return UNKNOWN if given_type(found.element, wanted.element) == UNKNOWN else found
    return UNKNOWN if found.is_text and not wanted.is_text else found


def _labelled(numbers: "pa.Array", labels: EnumLabels) -> "pa.Array":
    import pyarrow as pa
    import pyarrow.compute as pc

    if pa.types.is_nested(numbers.type):
        names: dict[int | None, str | None] = {None: None, **dict(labels.values)}
        return pa.array([None if each is None else [names[item] for item in each] for each in numbers.to_pylist()], pa.list_(pa.string()))
    places = pc.index_in(numbers, value_set=pa.array([number for number, _ in labels.values], pa.int64()))
    return pa.DictionaryArray.from_arrays(places, pa.array([label for _, label in labels.values], pa.string()), ordered=True)
