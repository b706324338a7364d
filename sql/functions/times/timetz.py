"""Functions and operators of TIME WITH TIME ZONE.  Arithmetic keeps the offset, and wraps around at midnight."""

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

from dsdb.sql.functions.decimals import decimal_of, duckdb_name, unit_of
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.times.general import CLOCK_FIELDS, FRACTIONS, check_field, clock_field, field_named, overlaps
from dsdb.sql.functions.times.time_zones import ZONE_FIELDS, interval_offset, offset_field
from dsdb.sql.types.builtin.timetz import TIMETZ, present_offset, time_and_offset, time_key, zoned_time
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, TEXT, SqlType
from dsdb.sql.types.times.calendar import check_timestamp
from dsdb.sql.types.times.time_zone import time_zone
from dsdb.storage.datum import DAY_MICROSECONDS

_FIELDS = CLOCK_FIELDS | ZONE_FIELDS


def _later(value: str, microseconds: int) -> str:
    time, offset = time_and_offset(value)
    return zoned_time((time + microseconds) % DAY_MICROSECONDS, offset)


def _on_day(day: int, value: str) -> int:
    time, offset = time_and_offset(value)
    return check_timestamp(day * DAY_MICROSECONDS + time - offset)


def _at_offset(wanted: int, value: str) -> str:
    time, offset = time_and_offset(value)
    return zoned_time((time - offset + wanted) % DAY_MICROSECONDS, wanted)


def _extract(name: str, value: str) -> Decimal:
    field, (time, offset) = field_named(name), time_and_offset(value)
    if field in ZONE_FIELDS:
        return Decimal(offset_field(field, offset))
    found = clock_field(field, time)
    return (Decimal(time - offset).scaleb(-6) if found is None else found).quantize(unit_of(FRACTIONS.get(field, 0)))


def _extract_type(types: Sequence[SqlType], values: Sequence[Any]) -> SqlType:
    return decimal_of(20, FRACTIONS.get(check_field(values[0], TIMETZ, _FIELDS), 0))


def _part_type(types: Sequence[SqlType], values: Sequence[Any]) -> SqlType:
    check_field(values[0], TIMETZ, _FIELDS)
    return DOUBLE


_EXTRACT = define_udf("extract(text,timetz)", [TEXT, TIMETZ], NUMERIC, _extract)


def _duckdb_extract(call: PrintedCall) -> str:
    return f"CAST({_EXTRACT}({call.listed}) AS {duckdb_name(call.result)})"


def _define(signature: str, evaluate: Callable[..., Any], **fields: Any) -> None:
    define(signature, duckdb="{udf}", evaluate=evaluate, **fields)


_define("+(timetz, interval) -> timetz", lambda value, span: _later(value, span[2]))
_define("+(interval, timetz) -> timetz", lambda span, value: _later(value, span[2]))
_define("-(timetz, interval) -> timetz", lambda value, span: _later(value, -span[2]))
_define("+(date, timetz) -> timestamptz", _on_day)
_define("+(timetz, date) -> timestamptz", lambda value, day: _on_day(day, value))
_define(
    "timezone(text, timetz) -> timetz", lambda zone, value: _at_offset(present_offset(time_zone(zone)), value), volatility=Volatility.STABLE
)
_define("timezone(interval, timetz) -> timetz", lambda zone, value: _at_offset(interval_offset(zone), value))
_define("date_part(text, timetz) -> float8", lambda name, value: float(_extract(name, value)), result_rule=_part_type)
define("extract(text, timetz) -> numeric", duckdb=_duckdb_extract, evaluate=_extract, result_rule=_extract_type)
_define(
    "OVERLAPS(timetz, timetz, timetz, timetz) -> bool",
    lambda *ends: overlaps(*[None if end is None else int.from_bytes(time_key(end)) for end in ends]),
    strict=False,
)
