"""TIME WITH TIME ZONE: a time of day and an offset.  A value is its text, such as 04:05:06.7+01.

Invariants:
- Values sort by their time in UTC, and then from east to west.  So only the same time with the same offset is equal.
- A time without a date gets the offset that its zone has today, as in PostgreSQL.
"""

import datetime
import re
import struct
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.errors import DatetimeOverflowError, ZoneOffsetError
from dsdb.sql.types.builtin.times import SECOND_DIGITS_MAX
from dsdb.sql.types.sql_type import (
    Cast,
    CastContext,
    Conversion,
    SqlType,
    TypeDefinition,
    TypeName,
    define_casts,
    define_types,
)
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, SECOND_MICROSECONDS, is_infinite_timestamp
from dsdb.sql.types.times.time_format import format_time, read_time, rounded
from dsdb.sql.types.times.time_zone import UTC, TimeZone, offset_text
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import DAY_MICROSECONDS, Datum

TIMETZ = SqlType(TypeName.TIMETZ)
_OFFSET_END = 16 * HOUR_MICROSECONDS
_PARTS = re.compile(r"(\d\d):(\d\d):(\d\d)\.?(\d*)([+-])(\d\d):?(\d*):?(\d*)", re.ASCII)
_USUAL = r"(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{0,5}[1-9])?(?:\+00|[+-](?:0[1-9]|1[0-5]))"
"""Matches texts that are values as they stand."""
_is_usual = re.compile(_USUAL).fullmatch
_BINARY = struct.Struct(">qi")
"""Microseconds, and seconds west of Greenwich."""


def zoned_time(microseconds: int, offset: int) -> str:
    """Return the value for a time of day, and an offset east of Greenwich in microseconds.  Raises ZoneOffsetError."""
    if abs(offset) >= _OFFSET_END:
        raise ZoneOffsetError(f'time zone displacement out of range: "{offset_text(offset)}"')
    return format_time(microseconds) + offset_text(offset)


def time_and_offset(value: str) -> tuple[int, int]:
    """Return the arguments of `zoned_time` for a value."""
    parts = _PARTS.fullmatch(value)
    assert parts is not None, value
    seconds = int(parts[1]) * 3600 + int(parts[2]) * 60 + int(parts[3])
    offset = (int(parts[6]) * 3600 + int(parts[7] or 0) * 60 + int(parts[8] or 0)) * SECOND_MICROSECONDS
    return seconds * SECOND_MICROSECONDS + int(parts[4].ljust(6, "0")), -offset if parts[5] == "-" else offset


def time_key(value: str) -> bytes:
    """Return bytes that sort as the values do."""
    microseconds, offset = time_and_offset(value)
    return struct.pack(">QQ", microseconds - offset + _OFFSET_END, _OFFSET_END - offset)


def present_offset(zone: TimeZone) -> int:
    """Return the offset that a zone has now."""
    return zone.offset_at(time.time_ns() // 1_000)


class _ZonedTime(TypeDefinition):
    """`SqlType.modifier` limits the digits of a second."""

    duckdb_pattern = _USUAL

    def describe(self, type_: SqlType) -> str:
        return self.sql_name if type_.modifier is None else f"time({type_.modifier}) with time zone"

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        return self.with_modifier(min(arguments[0], SECOND_DIGITS_MAX)) if arguments else TIMETZ

    def modifier(self, type_: SqlType) -> int:
        return -1 if type_.modifier is None else type_.modifier

    def with_modifier(self, modifier: int) -> SqlType:
        return SqlType(self.name, modifier=modifier)

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        return None if type_.modifier is None else partial(_rounded, type_.modifier)

    def sizes(self, type_: SqlType) -> TypeSizes:
        return TypeSizes(second_digits=SECOND_DIGITS_MAX if type_.modifier is None else type_.modifier)

    def parse(self, text: str, type_: SqlType) -> str:
        return _read(type_, DEFAULT_FORMATS, text)

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        return None if formats.zone.is_utc and formats.date_order == "MDY" else partial(_read, type_, formats)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _encode

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes] | None:
        return time_key

    def loader(self, type_: SqlType) -> Conversion | None:
        return _load


def _read(type_: SqlType, formats: Formats, text: str) -> str:
    if not _is_usual(text):
        found = read_time(text, "time with time zone", formats.date_order)
        zone, days = found.zone or formats.zone, found.days
        text = _today(zone, found.time) if days is None or zone.is_fixed else _on_day(zone, days, found.time)
    return text if type_.modifier is None else _rounded(type_.modifier, text)


def _on_day(zone: TimeZone, days: int, microseconds: int) -> str:
    local = days * DAY_MICROSECONDS + microseconds
    return zoned_time(microseconds, local - zone.to_utc(local))


def _today(zone: TimeZone, microseconds: int) -> str:
    return _on_day(zone, zone.to_local(time.time_ns() // 1_000) // DAY_MICROSECONDS, microseconds)


def _rounded(digits: int, value: str) -> str:
    microseconds, offset = time_and_offset(value)
    return zoned_time(rounded(microseconds, 10 ** (SECOND_DIGITS_MAX - digits)), offset)


def _encode(value: str) -> bytes:
    microseconds, offset = time_and_offset(value)
    return _BINARY.pack(microseconds, -offset // SECOND_MICROSECONDS)


def _decode(data: bytes) -> str:
    microseconds, west = _BINARY.unpack(data)
    if not 0 <= microseconds <= DAY_MICROSECONDS:
        raise DatetimeOverflowError("time out of range")
    return zoned_time(microseconds, -west * SECOND_MICROSECONDS)


def _load(value: str) -> datetime.time:
    if value.startswith("24"):
        raise DatetimeOverflowError(f"the time {value} is outside what Python's type holds", hint="Cast it to text, or fetch it as Arrow.")
    return datetime.time.fromisoformat(value)


def _time_of_moment(zone: TimeZone, moment: int) -> str | None:
    if is_infinite_timestamp(moment):
        return None
    offset = zone.offset_at(moment)
    return zoned_time((moment + offset) % DAY_MICROSECONDS, offset)


define_types(_ZonedTime(TypeName.TIMETZ, "time with time zone", "timetz 1266 1270 12 D f d p 0 1350 1351 2472 2473"))
define_casts(
    Cast(TypeName.TIME, TypeName.TIMETZ, CastContext.IMPLICIT, lambda *_: partial(_today, UTC), "{udf}", in_zone=_today),
    Cast(TypeName.TIMETZ, TypeName.TIME, CastContext.ASSIGNMENT, lambda *_: lambda value: time_and_offset(value)[0], "{udf}"),
    Cast(
        TypeName.TIMESTAMPTZ,
        TypeName.TIMETZ,
        CastContext.ASSIGNMENT,
        lambda *_: partial(_time_of_moment, UTC),
        "{udf}",
        in_zone=_time_of_moment,
    ),
)
