"""Writes nested values of Arrow and Python as JSON text: structs, maps and dicts as objects, lists as arrays.

Invariants:
- Numbers keep all digits.  Values that JSON lacks become strings, as in `to_jsonb`.
"""

import datetime
import json
import math
import uuid
from collections.abc import Mapping
from decimal import Decimal
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb.sql.errors import SqlError
from dsdb.sql.rows.nested_leaves import parts_of, with_parts
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import DATE, TIME, TIMESTAMP, TIMESTAMPTZ, SqlType
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.storage.datum import DAY_MICROSECONDS

JSON_TEXTS = {b"dsdb.type": b"jsonb"}
"""The metadata of an Arrow field whose strings are JSON texts."""
_DAYS = range(-719_162, 2_932_897)
"""The years 1 to 9999, from 1970."""
_MOMENTS = range(_DAYS.start * DAY_MICROSECONDS, _DAYS.stop * DAY_MICROSECONDS)
_PYTHON_TIMES = {
    pa.date32(): (DATE, _DAYS),
    pa.time64("us"): (TIME, range(DAY_MICROSECONDS)),
    pa.timestamp("us"): (TIMESTAMP, _MOMENTS),
    pa.timestamp("us", "UTC"): (TIMESTAMPTZ, _MOMENTS),
}
"""By the Arrow type of results: the SQL type, and the numbers that Python's type holds."""


def json_of(array: pa.Array, type_: SqlType) -> pa.Array:
    """Return a nested array, or one of JSON texts, as JSON or JSONB.  Raises ValueError."""
    try:
        texts = _spelled_times(array).to_pylist(maps_as_pydicts="strict")
        if not pa.types.is_string(array.type):
            texts = [None if value is None else json_text(value) for value in texts]
        return pa.array([None if text is None else parse_text(text, type_) for text in texts], pa.string())
    except SqlError as error:
        raise ValueError(error.message + (f": {error.detail}" if error.detail else "")) from None
    except (KeyError, TypeError, OverflowError) as error:
        raise ValueError(f"no JSON value: {error}") from None


def _spelled_times(values: pa.Array) -> pa.Array:
    """Return dates and times as texts, because Python has no infinity, no years before Christ, and takes 24:00 for 00:00."""
    if parts := parts_of(values):
        return with_parts(values, list(map(_spelled_times, parts)))
    if values.type in (pa.time64("ns"), pa.duration("ns")):
        return pa.array([_with_nanoseconds(value) if value.is_valid else None for value in values], pa.string())
    if not pa.types.is_temporal(values.type) or values.type not in _PYTHON_TIMES:
        return values
    type_, held = _PYTHON_TIMES[values.type]

    def text(value: pa.Scalar) -> str:
        return _scalar_text(value.as_py()) if value.value in held else format_text(value.value, type_)

    return pa.array([text(value) if value.is_valid else None for value in values], pa.string())


def _with_nanoseconds(value: pa.Scalar) -> str:
    """Return the text of a time or a duration, whose nanoseconds Python's types would drop."""
    microseconds, rest = divmod(value.value, 1000)
    span, digits = datetime.timedelta(microseconds=microseconds), f"{rest:03}" if rest else ""
    if pa.types.is_duration(value.type):
        return _scalar_text(span).replace(" seconds", f"{digits} seconds")
    if microseconds == DAY_MICROSECONDS:
        return format_text(microseconds, TIME)
    return (datetime.datetime.min + span).time().isoformat("microseconds" if rest else "auto") + digits


def json_text(value: Any) -> str:
    """Return a Python value as JSON.  Raises ValueError."""
    if isinstance(value, np.ndarray | np.generic):
        value = value.tolist() if value.dtype.kind not in "Mm" else value.astype(str).tolist()
    if isinstance(value, Mapping):
        members = {_scalar_text(key): item for key, item in value.items()}
        if len(members) < len(value):
            raise ValueError("an object has the same key twice")
        return "{" + ", ".join(f"{json.dumps(key)}: {json_text(item)}" for key, item in members.items()) + "}"
    if isinstance(value, pa.MonthDayNano):
        return json.dumps(f"{value.months} mons {value.days} days {Decimal(value.nanoseconds).scaleb(-9, EXACT):f} seconds")
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(json_text, value)) + "]"
    if value is None or type(value).__name__ in ("NAType", "NaTType"):
        return "null"
    text = _scalar_text(value)
    return text if isinstance(value, int | float | Decimal) and text not in ("NaN", "Infinity", "-Infinity") else json.dumps(text)


def _scalar_text(value: Any) -> str:
    match value:
        case bool():
            return "true" if value else "false"
        case float() if not math.isfinite(value):
            return str(Decimal.from_float(value))
        case str() | int() | float() | Decimal() | uuid.UUID() | np.integer():
            return str(value)
        case datetime.date() | datetime.time():
            return value.isoformat()
        case datetime.timedelta():
            return f"{value.days} days {value.seconds}.{value.microseconds:06} seconds"
        case bytes():
            return "\\x" + value.hex()
    raise ValueError(f"a value of type {type(value).__name__} has no form in JSON")
