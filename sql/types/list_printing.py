"""Prints some dozen values of a type together, in a few calls of compiled code.

Invariants:
- Each text is that of `text_writer`.  A list with an uncommon value gives None, and is left to that.

Not here: Arrow columns (`bulk_printing`), whose functions cost too much for so few values.
"""

from binascii import hexlify
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, TypeAlias

import msgspec
import numpy as np

from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.time_zone import TimeZone, offset_text
from dsdb.storage.datum import DAY_MICROSECONDS

ListPrinter: TypeAlias = Callable[[Sequence[Any]], list[bytes] | None]
"""Takes at least one value, and no NULL."""

_FIRST_MOMENT, _LAST_MOMENT = -350_000 * DAY_MICROSECONDS, 2_930_000 * DAY_MICROSECONDS
"""Between these, the year has four digits in every zone."""


def list_printer(type_: SqlType, formats: Formats) -> ListPrinter | None:
    """Return the printer of a type, if it has one.  Its texts are ASCII.  Types with the same printer have the same texts."""
    if type_.name in (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT):
        return _integers
    if type_.name is TypeName.TIMESTAMPTZ and formats.date_style == "ISO":
        return _moment_printer(formats)
    return _PRINTERS[type_.name] if type_.name in _PRINTERS and not type_.definition.writer_in(type_, formats) else None


@lru_cache(maxsize=16)
def _moment_printer(formats: Formats) -> ListPrinter:
    return partial(_timestamps, b"+00") if formats.zone.is_utc else partial(_in_zone, formats.zone)


def _integers(values: Sequence[int]) -> list[bytes]:
    return (b"%d " * len(values) % tuple(values)).split(b" ")[:-1]


def _uuids(values: Sequence[bytes]) -> list[bytes]:
    # Each value has eight groups of four digits at first.  Its last dash becomes the separator, and three others are removed.
    text = bytearray(hexlify(b"".join(values), b"-", 2))
    text[39::40] = b" " * (len(values) - 1)
    del text[34::40], text[29::39], text[4::38]
    return bytes(text).split(b" ")


def _decimals(values: Sequence[Decimal]) -> list[bytes] | None:
    text = " ".join(map(str, values))
    return None if "E" in text or "NaN" in text else text.encode().split(b" ")


def _doubles(values: Sequence[float]) -> list[bytes] | None:
    text = msgspec.json.encode(values)[1:-1] + b","
    # PostgreSQL prints an exponent below 1e-4, and from 1e15 on.
    if b"null" in text or max(map(abs, values)) >= 1e15 or min(map(abs, filter(None, values)), default=1) < 1e-4:
        return None
    return text.replace(b".0,", b",").split(b",")[:-1]


def _timestamps(suffix: bytes, values: Sequence[int]) -> list[bytes] | None:
    if min(values) < _FIRST_MOMENT or max(values) > _LAST_MOMENT:
        return None
    # msgspec prints all six digits after the point, or no point.
    texts = msgspec.json.encode(np.array(values, np.int64).view("M8[us]").tolist())[2:-2].replace(b"T", b" ").split(b'","')
    whole_bytes = len("2000-01-01 00:00:00")
    return [(text.rstrip(b"0") if len(text) > whole_bytes else text) + suffix for text in texts]


def _in_zone(zone: TimeZone, values: Sequence[int]) -> list[bytes] | None:
    offsets = list(map(zone.offset_at, values))
    suffixes = {offset: offset_text(offset).encode() for offset in dict.fromkeys(offsets)}
    texts = _timestamps(b"", [value + offset for value, offset in zip(values, offsets)])
    return texts and [text + suffixes[offset] for text, offset in zip(texts, offsets)]


_PRINTERS: dict[TypeName, ListPrinter] = {
    TypeName.UUID: _uuids,
    TypeName.DECIMAL: _decimals,
    TypeName.DOUBLE: _doubles,
    TypeName.TIMESTAMP: partial(_timestamps, b""),
}
