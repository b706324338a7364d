"""Functions that take a time zone: AT TIME ZONE, date_trunc with a zone, and those to which the binder passes the session's zone.

Users cannot call the functions with names in upper case.  They exist because `CAST(moment AS text)`, for instance, depends on the session,
while DuckDB and the evaluator know no session.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidParameterError, ZoneOffsetError
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.times import zone_columns
from dsdb.sql.functions.times.general import make_timestamp, truncate
from dsdb.sql.functions.times.to_char import ShownZone, to_char
from dsdb.sql.text.characters import is_digits
from dsdb.sql.types.duckdb_operands import PrintedCall, literal_of
from dsdb.sql.types.sql_type import TEXT, TIMESTAMP, TIMESTAMPTZ, TypeName
from dsdb.sql.types.styles.date_styles import iso_in_zone
from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, SECOND_MICROSECONDS, add_interval, check_timestamp
from dsdb.sql.types.times.time_fields import BadFormatError
from dsdb.sql.types.times.time_format import format_interval, parse_timestamp
from dsdb.sql.types.times.time_zone import TimeZone, fixed_zone, time_zone
from dsdb.storage.arrays import Array, map_items
from dsdb.storage.datum import Interval

with deferrable_imports():
    from dsdb.sql.types.times.datetime_input import read_offset

ZONE_FIELDS = frozenset({"timezone", "timezone_hour", "timezone_minute"})
"""Fields of EXTRACT that describe a time zone."""


def _to_local(zone: str, moment: int) -> int:
    return time_zone(zone).to_local(moment)


def _to_utc(zone: str, local: int) -> int:
    return time_zone(zone).to_utc(local)


def interval_offset(zone: Interval) -> int:
    """Return the offset for which an interval stands in AT TIME ZONE.  Raises InvalidParameterError."""
    if zone[0] or zone[1]:
        raise InvalidParameterError(f'interval time zone "{format_interval(zone)}" must not include months or days')
    return zone[2] // SECOND_MICROSECONDS * SECOND_MICROSECONDS


_UDFS = {
    TypeName.TIMESTAMP: define_udf(
        "timezone(text,timestamptz)", [TEXT, TIMESTAMPTZ], TIMESTAMP, _to_local, on_columns=zone_columns.to_local
    ),
    TypeName.TIMESTAMPTZ: define_udf("timezone(text,timestamp)", [TEXT, TIMESTAMP], TIMESTAMPTZ, _to_utc, on_columns=zone_columns.to_utc),
}


def _duckdb_zone(call: PrintedCall) -> str:
    if (literal_of(call.operands[0]) or "").lower() in ("utc", "gmt"):
        return f"{'utc_moment' if call.result.name is TypeName.TIMESTAMPTZ else 'utc_timestamp'}({call.operands[1]})"
    return f"{_UDFS[call.result.name]}({call.operands[0]}, {call.operands[1]})"


def truncate_in(field: str, moment: int, zone: str) -> int:
    """Return the start of the unit that contains a moment in a time zone.

    A unit of less than a day keeps the moment's offset, as in Postgres.  This matters where clocks are turned back.
    """
    rules = time_zone(zone)
    offset = rules.offset_at(moment)
    local = truncate(field, moment + offset)
    is_short = truncate(field, HOUR_MICROSECONDS) == HOUR_MICROSECONDS
    return check_timestamp(local - offset) if is_short else rules.to_utc(local)


def add_in_zone(zone: str, moment: int, span: Interval) -> int:
    """Add an interval: its months and days in local time, the rest in time that passes."""
    rules, (months, days, microseconds) = time_zone(zone), span
    for whole in ((months, 0, 0), (0, days, 0)):
        if any(whole):
            moment = rules.to_utc(add_interval(rules.to_local(moment), whole))
    return check_timestamp(moment + microseconds)


def _shifted(sign: int, moment: int, span: Interval, zone: str = "UTC") -> int:
    return add_in_zone(zone, moment, (sign * span[0], sign * span[1], sign * span[2]))


def _zone_field(field: str, zone: str, moment: int) -> int:
    return offset_field(field, time_zone(zone).offset_at(moment))


def offset_field(field: str, offset: int) -> int:
    """Return EXTRACT's timezone (in seconds), timezone_hour or timezone_minute."""
    seconds = offset // SECOND_MICROSECONDS
    if field == "timezone":
        return seconds
    sign, seconds = (-1 if seconds < 0 else 1), abs(seconds)
    return sign * (seconds // 3600 if field == "timezone_hour" else seconds // 60 % 60)


def _char_in_zone(zone: str, moment: int, pattern: str) -> str | None:
    """Format a TIMESTAMPTZ by to_char's patterns in a time zone."""
    rules = time_zone(zone)
    offset = rules.offset_at(moment)
    return to_char(check_timestamp(moment + offset), pattern, ShownZone(rules.abbreviation_at(moment), offset))


def text_in_zone(zone: str, moment: int) -> str:
    """Format a TIMESTAMPTZ in a time zone: 2020-01-31 03:04:05+01."""
    return iso_in_zone(time_zone(zone), moment)


def moment_in_zone(zone: str, text: str) -> int:
    """Parse a TIMESTAMPTZ.  If the text names no time zone, it is in this one."""
    return parse_timestamp(text, with_zone=True, zone=time_zone(zone))


ZONE_CASTS: Mapping[tuple[str, str], Callable[[str, Any], Any]] = {
    ("timestamptz", "timestamp"): _to_local,
    ("timestamp", "timestamptz"): _to_utc,
    ("timestamptz", "text"): text_in_zone,
    ("text", "timestamptz"): moment_in_zone,
}
"""The casts that depend on a time zone, by source and target.  All others that do go through one of these."""


def cast_items(cast: Callable[[str, Any], Any], zone: str, items: Array) -> Array:
    """Apply one of ZONE_CASTS to the items of an array."""
    return map_items(lambda item: cast(zone, item), items)


def _zone_or_offset(name: str) -> TimeZone:
    """Return the zone of make_timestamptz, in which +03 is east of Greenwich, as in a literal and unlike in AT TIME ZONE."""
    if is_digits(name[:1]):
        hint = 'Numeric time zones must have "-" or "+" as first character.'
        raise InvalidParameterError(f'invalid input syntax for type numeric time zone: "{name}"', hint=hint)
    try:
        return fixed_zone(read_offset(name))
    except BadFormatError:
        return time_zone(name)
    except ZoneOffsetError:
        raise InvalidParameterError(f'numeric time zone "{name}" out of range') from None


def _define_all() -> None:
    define("timezone(text, timestamp) -> timestamptz", duckdb=_duckdb_zone, evaluate=_to_utc, on_columns=zone_columns.to_utc)
    define("timezone(text, timestamptz) -> timestamp", duckdb=_duckdb_zone, evaluate=_to_local, on_columns=zone_columns.to_local)
    define(
        "timezone(interval, timestamp) -> timestamptz",
        duckdb="{udf}",
        evaluate=lambda zone, local: check_timestamp(local - interval_offset(zone)),
        since=2,
    )
    define(
        "timezone(interval, timestamptz) -> timestamp",
        duckdb="{udf}",
        evaluate=lambda zone, moment: check_timestamp(moment + interval_offset(zone)),
        since=2,
    )
    define(
        "make_timestamptz(int4, int4, int4, int4, int4, float8, text) -> timestamptz",
        duckdb="{udf}",
        evaluate=lambda *parts: _zone_or_offset(parts[-1]).to_utc(make_timestamp(*parts[:-1])),
        since=2,
    )
    define("make_timestamptz(int4, int4, int4, int4, int4, float8) -> timestamptz", duckdb="{udf}", evaluate=make_timestamp, since=2)
    define("CHAR_IN_ZONE(text, timestamptz, text) -> text", duckdb="{udf}", evaluate=_char_in_zone)
    define(
        "date_trunc(text, timestamptz, text) -> timestamptz",
        duckdb="{udf}",
        evaluate=truncate_in,
        on_columns=zone_columns.truncated,
        since=2,
    )
    define("ADD_IN_ZONE(text, timestamptz, interval) -> timestamptz", duckdb="{udf}", evaluate=add_in_zone, on_columns=zone_columns.added)
    for name, sign in (("date_add", 1), ("date_subtract", -1)):
        for zone in ("", ", text"):
            define(f"{name}(timestamptz, interval{zone}) -> timestamptz since=4", duckdb="{udf}", evaluate=partial(_shifted, sign))
    define("ZONE_FIELD(text, text, timestamptz) -> int4", duckdb="{udf}", evaluate=_zone_field)
    define("TEXT_IN_ZONE(text, timestamptz) -> text", duckdb="{udf}", evaluate=text_in_zone, takes_infinity=True)
    define("MOMENT_IN_ZONE(text, text) -> timestamptz", duckdb="{udf}", evaluate=moment_in_zone)
    for (source, target), cast in ZONE_CASTS.items():
        define(f"ITEMS_IN_ZONE_AS_{target.upper()}(text, {source}[]) -> {target}[]", duckdb="{udf}", evaluate=partial(cast_items, cast))


_define_all()
