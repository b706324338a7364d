"""DATE, TIME, TIMESTAMP, TIMESTAMPTZ and INTERVAL.

Binary values count from 2000-01-01, and an interval has microseconds, days and months.  Python's timedelta gets 365 days for a year and 30
for a month.

Not here: the text forms (`time_format`, `styles`), and the casts in time zones other than UTC, which the binder makes.
"""

import datetime
import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.errors import (
    DatetimeOverflowError,
    InvalidParameterError,
)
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
from dsdb.sql.types.styles.date_styles import iso_in_zone, styled_date, styled_timestamp
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.styles.interval_fields import ALL_DIGITS, ALL_FIELDS, FIELD_MASKS, IntervalFields, fields_of
from dsdb.sql.types.styles.interval_styles import INTERVAL_WRITERS
from dsdb.sql.types.times.calendar import DATE_INFINITY, TIMESTAMP_INFINITY, check_date, check_timestamp, is_infinite_timestamp
from dsdb.sql.types.times.time_format import (
    format_date,
    format_interval,
    format_time,
    format_timestamp,
    parse_date,
    parse_interval,
    parse_time,
    parse_timestamp,
    round_seconds,
)
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import CALENDAR_BOUNDS, DAY_MICROSECONDS, INFINITIES, INT32_MAX, INT64_MAX, INT64_MIN, MONTH_DAYS, Datum, Kind

_DAYS_TO_2000 = 10_957
"""From 1970-01-01, where dsdb's dates begin, to 2000-01-01, where PostgreSQL's do."""
_MICROSECONDS_TO_2000 = _DAYS_TO_2000 * DAY_MICROSECONDS
_EPOCH_ORDINAL = datetime.date(1970, 1, 1).toordinal()
_EPOCH = datetime.datetime(1970, 1, 1)
_EPOCH_UTC = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_MICROSECOND = datetime.timedelta(microseconds=1)
_YEAR_DAYS = 365
"""Days of a year in an interval, as in PostgreSQL's drivers."""
SECOND_DIGITS_MAX = 6
_ISO_TIMESTAMP = "[1-9][0-9]{3}-[0-9]{2}-[0-9]{2}[ T]([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]{1,6})?"
ISO_MOMENT = _ISO_TIMESTAMP + "(Z|[+-](0[0-9]|1[0-5])(:[0-5][0-9])?)"
"""Matches texts with an offset that DuckDB reads as Postgres does."""


class _Date(TypeDefinition):
    kind = Kind.DATE
    duckdb = "DATE"
    duckdb_pattern = "[1-9][0-9]{3}-[0-9]{2}-[0-9]{2}"
    bulk_form = (">i", _DAYS_TO_2000)

    def sizes(self, type_: SqlType) -> TypeSizes:
        return TypeSizes(second_digits=0)

    def parse(self, text: str, type_: SqlType) -> int:
        return parse_date(text)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return format_date

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        return None if formats.date_order == "MDY" else partial(parse_date, order=formats.date_order)

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        return None if formats.date_style == "ISO" else partial(styled_date, formats.date_style, formats.date_order)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _encode_date

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _moment_reader(self, DATE_INFINITY)

    def loader(self, type_: SqlType) -> Conversion | None:
        return _load_date

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        # Print the number, not the text: DuckDB parses years before 1 and after 9999 differently.
        is_infinite = abs(value) == DATE_INFINITY
        return super().duckdb_constant(value, type_) if is_infinite else f"(DATE '1970-01-01' + CAST({value} AS INTEGER))"

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        return _duckdb_text(text)


class _Clock(TypeDefinition):
    """A type with seconds.  `SqlType.scale` limits their digits.  If all six are asked for, only `SqlType.modifier` says so."""

    def describe(self, type_: SqlType) -> str:
        first, *others = self.sql_name.split(" ", 1)
        digits = type_.scale if type_.modifier is None else SECOND_DIGITS_MAX
        return self.sql_name if digits is None else " ".join((f"{first}({digits})", *others))

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        return self.with_modifier(min(arguments[0], SECOND_DIGITS_MAX)) if arguments else SqlType(self.name)

    def modifier(self, type_: SqlType) -> int:
        return type_.modifier or (-1 if type_.scale is None else type_.scale)

    def with_modifier(self, modifier: int) -> SqlType:
        return SqlType(self.name, modifier=modifier) if modifier == SECOND_DIGITS_MAX else SqlType(self.name, None, modifier)

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        return None if type_.scale is None else lambda value: round_seconds(value, type_)

    def sizes(self, type_: SqlType) -> TypeSizes:
        return TypeSizes(second_digits=SECOND_DIGITS_MAX if type_.scale is None else type_.scale)

    def parse(self, text: str, type_: SqlType) -> Datum:
        value = self._read(text)
        return value if type_.scale is None else round_seconds(value, type_)

    def _read(self, text: str) -> Datum:
        raise NotImplementedError

    def _fitting(self, read: Callable[[str], Datum], type_: SqlType) -> Callable[[str], Datum]:
        return read if type_.scale is None else lambda text: round_seconds(read(text), type_)


class _Time(_Clock):
    kind = Kind.TIME
    duckdb = "TIME"

    def _read(self, text: str) -> Datum:
        return parse_time(text)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return format_time

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        return None if formats.date_order == "MDY" else self._fitting(partial(parse_time, order=formats.date_order), type_)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return struct.Struct(">q").pack

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_time

    def loader(self, type_: SqlType) -> Conversion | None:
        return _load_time


class _Timestamp(_Clock):
    kind = Kind.TIMESTAMP
    duckdb = "TIMESTAMP"
    duckdb_pattern = _ISO_TIMESTAMP
    bulk_form = (">q", _MICROSECONDS_TO_2000)

    def _read(self, text: str) -> Datum:
        return parse_timestamp(text, with_zone=self.is_utc)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        with_zone = self.is_utc
        return lambda value: format_timestamp(value, with_zone=with_zone)

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        if formats.date_order == "MDY" and (not self.is_utc or formats.zone.is_utc):
            return None
        return self._fitting(partial(parse_timestamp, with_zone=self.is_utc, zone=formats.zone, order=formats.date_order), type_)

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        zone = formats.zone if self.is_utc else None
        if formats.date_style != "ISO":
            return partial(styled_timestamp, formats.date_style, formats.date_order, zone)
        return None if zone is None or zone.is_utc else partial(iso_in_zone, zone)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _encode_timestamp

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _moment_reader(self, TIMESTAMP_INFINITY)

    def loader(self, type_: SqlType) -> Conversion | None:
        return _load_timestamptz if self.is_utc else _load_timestamp

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        if abs(value) == TIMESTAMP_INFINITY:
            return super().duckdb_constant(value, type_)
        timestamp = f"make_timestamp(CAST({value} AS BIGINT))"
        return f"CAST({timestamp} AS TIMESTAMPTZ)" if self.is_utc else timestamp

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        return _duckdb_text(text)


class _ZonedTimestamp(_Timestamp):
    duckdb = "TIMESTAMPTZ"
    duckdb_pattern = ISO_MOMENT
    is_utc = True


class _Interval(_Clock):
    """With fields, `SqlType.modifier` has these and the digits of a second."""

    kind = Kind.INTERVAL
    duckdb = "INTERVAL"
    duckdb_pattern = "-?[0-9]{1,6} (second|minute|hour|day|week|month|year)s?|([0-9]{1,6} days? )?[0-9]{2}:[0-5][0-9]:[0-5][0-9]"
    is_key_order = False

    def describe(self, type_: SqlType) -> str:
        return f"interval {fields}" if (fields := _fields(type_)).first else super().describe(type_)

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        # The parser writes fields as PostgreSQL's does: DAY TO SECOND(3) is their mask, and the digits.
        if len(arguments) < 2:
            return self.with_modifier(ALL_FIELDS << 16 | min(arguments[0], SECOND_DIGITS_MAX)) if arguments else SqlType(self.name)
        mask, digits, *others = arguments
        if others or mask not in FIELD_MASKS.values():
            raise InvalidParameterError("invalid INTERVAL type modifier")
        return self.with_modifier(mask << 16 | (digits if digits == ALL_DIGITS else min(digits, SECOND_DIGITS_MAX)))

    def modifier(self, type_: SqlType) -> int:
        return type_.modifier or (-1 if type_.scale is None else ALL_FIELDS << 16 | type_.scale)

    def with_modifier(self, modifier: int) -> SqlType:
        fields = fields_of(modifier)
        return (
            SqlType(self.name, modifier=modifier)
            if fields.first or fields.digits == SECOND_DIGITS_MAX
            else SqlType(self.name, None, fields.digits)
        )

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        fields = _fields(type_)
        return fields.fit if fields.first or type_.scale is not None else None

    def sizes(self, type_: SqlType) -> TypeSizes:
        fields = _fields(type_)
        digits = SECOND_DIGITS_MAX if fields.digits is None else fields.digits
        return TypeSizes(second_digits=digits, interval_fields=str(fields).upper() if fields.first else None)

    def parse(self, text: str, type_: SqlType) -> Datum:
        return parse_interval(text) if self.modifier(type_) < 0 else _fields(type_).parse(text)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return format_interval

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        return partial(_fields(type_).parse, is_standard=True) if formats.intervals == "sql_standard" else None

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        return INTERVAL_WRITERS.get(formats.intervals)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _encode_interval

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_interval

    def sort_key(self, type_: SqlType) -> Conversion | None:
        return interval_span

    def loader(self, type_: SqlType) -> Conversion | None:
        return _load_interval

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        return f"(to_months({value[0]}) + to_days({value[1]}) + to_microseconds(CAST({value[2]} AS BIGINT)))"

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        # DuckDB writes no plus sign after a negative part.
        common = "CASE WHEN NOT contains(shown, '-') THEN replace(shown, 'month', 'mon') END"
        return f"coalesce(invoke(lambda shown: {common}, CAST({text} AS VARCHAR)), {udf})"


def _fields(type_: SqlType) -> IntervalFields:
    return IntervalFields(digits=type_.scale) if type_.modifier is None else fields_of(type_.modifier)


def interval_span(value: tuple[int, int, int]) -> int:
    """Return an interval's length in microseconds, with months of 30 days.  Intervals are compared by it."""
    return (value[0] * MONTH_DAYS + value[1]) * DAY_MICROSECONDS + value[2]


def _duckdb_text(text: str) -> str:
    """Print the cast of a date or timestamp to text.  DuckDB prints (BC) after the date, Postgres prints BC at the end."""
    moved = "CASE WHEN contains(shown, '(') THEN replace(shown, ' (BC)', '') || ' BC' ELSE shown END"
    return f"invoke(lambda shown: {moved}, CAST({text} AS VARCHAR))"


# Binary forms.


def _encode_date(value: int) -> bytes:
    if abs(value) == INFINITIES[Kind.DATE]:
        return struct.pack(">i", INT32_MAX if value > 0 else -INT32_MAX - 1)
    return struct.pack(">i", value - _DAYS_TO_2000)


def _encode_timestamp(value: int) -> bytes:
    if abs(value) == INFINITIES[Kind.TIMESTAMP]:
        return struct.pack(">q", INT64_MAX if value > 0 else INT64_MIN)
    return struct.pack(">q", value - _MICROSECONDS_TO_2000)


def _encode_interval(value: tuple[int, int, int]) -> bytes:
    months, days, microseconds = value
    return struct.pack(">qii", microseconds, days, months)


def _decode_time(data: bytes) -> int:
    (value,) = struct.unpack(">q", data)
    if not 0 <= value <= DAY_MICROSECONDS:
        raise ValueError("no time of day")
    return int(value)


def _decode_interval(data: bytes) -> Datum:
    microseconds, days, months = struct.unpack(">qii", data)
    return (months, days, microseconds)


def _moment_reader(definition: TypeDefinition, infinity: int) -> Callable[[bytes], int]:
    """Return the function that reads a date or timestamp, of which the greatest and least number are infinite."""
    assert definition.bulk_form is not None, definition.name
    (form, shift), (least, most) = definition.bulk_form, CALENDAR_BOUNDS[definition.kind]
    packed = struct.Struct(form)

    def read(data: bytes) -> int:
        (value,) = packed.unpack(data)
        if least <= value + shift <= most:
            return int(value) + shift
        if value not in (infinity, -infinity - 1):
            raise DatetimeOverflowError(f"{definition.sql_name} out of range")
        return infinity if value > 0 else -infinity

    return read


# Python's values.


def _load_date(value: int) -> datetime.date:
    try:
        return datetime.date.fromordinal(value + _EPOCH_ORDINAL)
    except ValueError, OverflowError:
        raise _out_of_range("date", format_date(value)) from None


def _load_time(value: int) -> datetime.time:
    seconds, microsecond = divmod(value, 1_000_000)
    minutes, second = divmod(seconds, 60)
    try:
        return datetime.time(minutes // 60, minutes % 60, second, microsecond)
    except ValueError:
        raise _out_of_range("time", "24:00:00") from None


def _load_timestamp(value: int) -> datetime.datetime:
    try:
        return _EPOCH + _MICROSECOND * value
    except OverflowError:
        raise _out_of_range("timestamp", format_timestamp(value, with_zone=False)) from None


def _load_timestamptz(value: int) -> datetime.datetime:
    try:
        return _EPOCH_UTC + _MICROSECOND * value
    except OverflowError:
        raise _out_of_range("timestamp with time zone", format_timestamp(value, with_zone=True)) from None


def _load_interval(value: Sequence[int]) -> datetime.timedelta:
    all_months, days, microseconds = value
    years = int(all_months / 12)
    months = all_months - 12 * years
    try:
        return datetime.timedelta(days=years * _YEAR_DAYS + months * MONTH_DAYS + days, microseconds=microseconds)
    except OverflowError:
        raise _out_of_range("interval", f"{all_months} months {days} days {microseconds} microseconds") from None


def _out_of_range(what: str, value: str) -> DatetimeOverflowError:
    return DatetimeOverflowError(f"the {what} {value} is outside what Python's type holds", hint="Cast it to text, or fetch it as Arrow.")


# Casts.


def _day_of(value: int) -> int:
    if is_infinite_timestamp(value):
        return DATE_INFINITY if value > 0 else -DATE_INFINITY
    return check_date(value // DAY_MICROSECONDS)


def _midnight(value: int) -> int:
    if abs(value) == DATE_INFINITY:
        return TIMESTAMP_INFINITY if value > 0 else -TIMESTAMP_INFINITY
    return check_timestamp(value * DAY_MICROSECONDS)


def _time_of(value: int) -> int | None:
    return None if is_infinite_timestamp(value) else value % DAY_MICROSECONDS


def _interval_to_time(value: tuple[int, int, int]) -> int:
    return value[2] % DAY_MICROSECONDS


DUCKDB_MONTHS = "(datepart('year', {0}) * 12 + datepart('month', {0}))"
DUCKDB_CLOCK = "(datepart('hour', {0}) * 3600000000 + datepart('minute', {0}) * 60000000 + datepart('microseconds', {0}))"
"""The microseconds of an interval, without its months and days."""
TIME_MACROS = (
    "utc_timestamp(a) AS invoke(lambda t: coalesce(make_timestamp(epoch_us(t)), CAST(t AS TIMESTAMP)), a)",
    "utc_moment(a) AS invoke(lambda t: coalesce(make_timestamptz(epoch_us(t)), CAST(t AS TIMESTAMPTZ)), a)",
)
"""Casts from and to TIMESTAMPTZ in UTC.  DuckDB's own casts ask a calendar, and take ten times as long; they get the infinities."""

define_types(
    _Date(TypeName.DATE, "date", "date 1082 1182 4 D f i p 0 1084 1085 2468 2469"),
    _Time(TypeName.TIME, "time without time zone", "time 1083 1183 8 D f d p 0 1143 1144 2470 2471"),
    _Timestamp(TypeName.TIMESTAMP, "timestamp without time zone", "timestamp 1114 1115 8 D f d p 0 1312 1313 2474 2475"),
    _ZonedTimestamp(TypeName.TIMESTAMPTZ, "timestamp with time zone", "timestamptz 1184 1185 8 D t d p 0 1150 1151 2476 2477"),
    _Interval(TypeName.INTERVAL, "interval", "interval 1186 1187 16 T t d p 0 1160 1161 2478 2479"),
)
for _name, _local in ((TypeName.TIMESTAMP, "{0}"), (TypeName.TIMESTAMPTZ, "utc_timestamp({0})")):
    _duckdb_time = f"(CASE WHEN isfinite({_local}) THEN CAST({_local} AS TIME) END)"
    define_casts(
        Cast(_name, TypeName.DATE, CastContext.ASSIGNMENT, lambda _, __: _day_of, f"CAST({_local} AS DATE)"),
        Cast(_name, TypeName.TIME, CastContext.ASSIGNMENT, lambda _, __: _time_of, _duckdb_time),
    )
define_casts(
    Cast(TypeName.DATE, TypeName.TIMESTAMP, CastContext.IMPLICIT, lambda _, __: _midnight),
    Cast(TypeName.DATE, TypeName.TIMESTAMPTZ, CastContext.IMPLICIT, lambda _, __: _midnight, "utc_moment(CAST({0} AS TIMESTAMP))"),
    Cast(TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ, CastContext.IMPLICIT, duckdb="utc_moment({0})"),
    Cast(TypeName.TIMESTAMPTZ, TypeName.TIMESTAMP, CastContext.ASSIGNMENT, duckdb="utc_timestamp({0})"),
    Cast(
        TypeName.TIME, TypeName.INTERVAL, CastContext.IMPLICIT, lambda _, __: lambda value: (0, 0, value), "to_microseconds(epoch_us({0}))"
    ),
    Cast(TypeName.INTERVAL, TypeName.TIME, CastContext.ASSIGNMENT, lambda _, __: _interval_to_time, "(TIME '00:00:00' + {0})"),
)
