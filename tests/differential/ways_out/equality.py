"""Decides whether a value of Python, JSON, Arrow or pandas means the same as a datum.

Intended differences: lists have no lower bounds, decimals may have more zeros, a duration counts a day as 24 hours, and an infinite date
is the greatest or least number of its Arrow type.
"""

import datetime
import json
import struct
import uuid
from decimal import Decimal
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa

from dsdb.sql.errors import SqlError
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import DAY_MICROSECONDS, Kind


class Duration(int):
    """Microseconds."""


def arrow_value(scalar: pa.Scalar) -> Any:
    """Return a Python value, with numbers for dates and times, of which Python holds only some."""
    if not scalar.is_valid:
        return None
    if isinstance(scalar, pa.StructScalar):
        return {name: arrow_value(field) for name, field in scalar.items()}
    if isinstance(scalar, pa.ListScalar):
        return list(map(arrow_value, scalar.values))
    if isinstance(scalar, pa.DurationScalar):
        return Duration(scalar.value)
    if isinstance(scalar, pa.Date32Scalar | pa.Time64Scalar | pa.TimestampScalar):
        return scalar.value // (1_000 if getattr(scalar.type, "unit", "") == "ns" else 1)
    return scalar.as_py()


def read_json(text: str) -> Any:
    return json.loads(text, parse_float=Decimal, parse_int=Decimal)


def is_same(value: Any, datum: Any, type_: SqlType, *, nan_is_null: bool) -> bool:
    """nan_is_null: a NaN may stand for NULL."""
    is_null = value is None or value is pd.NA or value is pd.NaT or (isinstance(value, np.datetime64) and np.isnat(value))
    if datum is None:
        return bool(is_null or (nan_is_null and isinstance(value, float | np.floating) and np.isnan(value)))
    text = format_text(datum, type_)
    if isinstance(value, str) and (value == text or _respelled(value, type_) == text):
        return True
    if type_.is_json:
        return bool(value == read_json(text))
    if is_null or isinstance(value, str):
        return False
    if type_.element is not None:
        items = [value]
        for length in datum.lengths if isinstance(datum, ShapedArray) else [len(datum)]:
            if not all(isinstance(part, list | np.ndarray) and len(part) == length for part in items):
                return False
            items = [item for part in items for item in part]
        return all(is_same(*pair, type_.element, nan_is_null=nan_is_null) for pair in zip(items, datum))
    if type_.fields is not None:
        is_whole = isinstance(value, dict) and len(value) == len(datum)
        return is_whole and all(is_same(*each, nan_is_null=nan_is_null) for each in zip(value.values(), datum, type_.fields.types))
    if vector_type(type_):
        return _respelled(str([float(item) for item in value]), type_) == text
    return type_.labels is None and bool(_is_same_scalar(value, datum, type_))


def _respelled(text: str, type_: SqlType) -> str | None:
    try:
        return format_text(parse_text(text, type_), type_)
    except SqlError:
        return None


def _is_same_scalar(value: Any, datum: Any, type_: SqlType) -> Any:
    match value:
        case Duration():
            return datum[0] == 0 and value == datum[1] * DAY_MICROSECONDS + datum[2]
        case pa.MonthDayNano():
            return (value.months, value.days, value.nanoseconds // 1_000) == datum
        case pd.DateOffset():
            return (value.months, value.days, value.kwds.get("microseconds", 0) + value.nanoseconds // 1_000) == datum
        case pd.Timestamp():
            return _is_same_scalar(value.asm8, datum, type_)
        case np.datetime64():
            return int(value.astype("M8[D]" if type_.kind is Kind.DATE else "M8[us]").astype("i8")) == datum
        case datetime.date() | datetime.time() | uuid.UUID():
            return parse_text(str(value), type_) == datum
        case np.generic():
            return _is_same_scalar(value.item(), datum, type_)
    if type_.kind is Kind.FLOAT:
        number = struct.unpack("f", struct.pack("f", float(value)))[0] if type_.name is TypeName.REAL else float(value)
        return repr(number) == repr(datum)
    return value == datum or (value != value and datum != datum)
