"""Parses the text of a long array in bulk, if all its items have the usual spelling of a common type.

Invariants:
- The result is that of `parse_text`.  Any text about which there is doubt is left to it, so only it raises errors about items.
"""

from typing import Any

import pyarrow as pa

from dsdb.sql.types.array_format import items_of_text
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.usual_texts import has_usual_texts, parse_usual
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import plain_datums

LONG_CHARS_MIN = 1_024
"""For shorter texts the calls of Arrow cost more than they save."""


def parse_long_array(text: str, type_: SqlType) -> Datum:
    """Return the items of a long array; None if `parse_text` must read it.  Raises as `items_of_text` does."""
    element = type_.element
    if (
        element is None
        or len(text) < LONG_CHARS_MIN
        or type_.name is not TypeName.ARRAY
        or element != SqlType(element.name)
        or "\0" in text
    ):
        return None
    if element.name in (TypeName.TEXT, TypeName.VARCHAR):
        return items_of_text(text)
    if not has_usual_texts(element) or not isinstance(words := items_of_text(text), tuple):
        return None
    texts = pa.array(words, pa.string())
    values = parse_usual(texts, element, None)
    if values is None or values.null_count > texts.null_count:
        return None
    if pa.types.is_temporal(values.type):
        values = values.view(pa.type_for_alias(f"int{values.type.bit_width}"))
    return datums_of(values) if element.is_float or pa.types.is_integer(values.type) else tuple(plain_datums(element.kind, values))


def datums_of(numbers: pa.Array) -> tuple[Any, ...]:
    """Return the values of an Arrow array of numbers."""
    if not numbers.null_count:
        return tuple(numbers.to_numpy().tolist())
    return tuple([value if is_valid else None for value, is_valid in zip(datums_of(numbers.fill_null(0)), _flags(numbers.is_valid()))])


def _flags(flags: pa.Array) -> Any:
    return flags.to_numpy(zero_copy_only=False).tolist()
