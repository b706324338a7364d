"""Parses the text of a long array in bulk, if all its items have the usual spelling of a common type.

Invariants:
- The result is that of `parse_text`.  Any text about which there is doubt is left to it, so only it raises errors about items.
"""

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.types.array_format import items_of_text
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Datum

LONG_CHARS_MIN = 1_024
"""For shorter texts the calls of Arrow cost more than they save."""

_DATE = r"[1-9]\d{3}-\d\d-\d\d"
_MOMENT = rf"{_DATE}[ T]([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{{1,6}})?"
_INTEGER = r"-?\d{1,19}"
_CASTS: dict[TypeName, tuple[str, pa.DataType, pa.DataType]] = {
    TypeName.SMALLINT: (_INTEGER, pa.int16(), pa.int16()),
    TypeName.INT: (_INTEGER, pa.int32(), pa.int32()),
    TypeName.BIGINT: (_INTEGER, pa.int64(), pa.int64()),
    TypeName.DOUBLE: (r"-?\d{1,30}(\.\d{1,30})?(e[+-]?\d\d?)?", pa.float64(), pa.float64()),
    TypeName.DATE: (_DATE, pa.date32(), pa.int32()),
    TypeName.TIMESTAMP: (_MOMENT, pa.timestamp("us"), pa.int64()),
    TypeName.TIMESTAMPTZ: (rf"{_MOMENT}(Z|[+-](0\d|1[0-4])(:[0-5]\d)?)", pa.timestamp("us", "UTC"), pa.int64()),
}
"""By type: the spellings that Arrow reads as SQL does, the type that it reads, and the type that has the datums."""
_CONVERSIONS: dict[TypeName, tuple[str, Callable[[str], Any]]] = {
    TypeName.BOOL: ("t|f|true|false", lambda text: text[0] == "t"),
    TypeName.DECIMAL: (r"\d{1,38}(\.\d{1,38})?|-[1-9]\d{0,37}(\.\d{1,38})?|-0\.0{0,9}[1-9]\d{0,28}", Decimal),
    TypeName.UUID: ("[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", lambda text: bytes.fromhex(text.replace("-", ""))),
}


def parse_long_array(text: str, type_: SqlType) -> Datum:
    """Return the items of a long array; None if `parse_text` must read it.  Raises as `items_of_text` does."""
    element = type_.element
    if element is None or len(text) < LONG_CHARS_MIN or type_.name is not TypeName.ARRAY or element != SqlType(element.name):
        return None
    if element.name in (TypeName.TEXT, TypeName.VARCHAR):
        return None if "\0" in text else tuple(items_of_text(text))
    if element.name in _CASTS:
        pattern, read, stored = _CASTS[element.name]
        texts = _matching(items_of_text(text), pattern)
        try:
            return None if texts is None else datums_of(texts.cast(read).view(stored))
        except pa.ArrowInvalid:
            return None
    if element.name in _CONVERSIONS:
        (pattern, convert), items = _CONVERSIONS[element.name], items_of_text(text)
        if _matching(items, pattern) is not None:
            return tuple([None if item is None else convert(item) for item in items])
    return None


def datums_of(numbers: pa.Array) -> tuple[Any, ...]:
    """Return the values of an Arrow array of numbers."""
    if not numbers.null_count:
        return tuple(numbers.to_numpy().tolist())
    return tuple([value if is_valid else None for value, is_valid in zip(datums_of(numbers.fill_null(0)), _flags(numbers.is_valid()))])


def _flags(flags: pa.Array) -> Any:
    return flags.to_numpy(zero_copy_only=False).tolist()


def _matching(items: Sequence[str | None], pattern: str) -> pa.Array | None:
    texts = pa.array(items, pa.string())
    return texts if pc.all(pc.match_substring_regex(texts, f"^(?:{pattern})$")).as_py() else None
