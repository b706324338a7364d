"""The SQL types for type hints, and the conversions between the values of the two languages and those that the hints promise."""

import datetime
import decimal
import types
import typing
import uuid
from typing import Annotated, Any, NamedTuple

from dsdb.errors import ProgrammingError


class Hint(NamedTuple):
    """A type hint.  The conversions are expressions of a value `{}`, with the modules in `imports`.

    from_arrow, to_arrow: for plpyarrow, of an item, or of a whole array if is_array; from_text, to_text: for plpython3u.
    """

    sql: str
    from_arrow: str = "{}"
    to_arrow: str = "{}"
    from_text: str = "{}"
    to_text: str = "{}"
    imports: str = ""
    is_array: bool = False
    takes_null: bool = False


def _of_clock(sql: str, name: str) -> Hint:
    return Hint(sql, from_text=f"_datetime.{name}.fromisoformat({{}})", imports="datetime")


_PLAIN = {bool: "boolean", int: "bigint", float: "double precision", str: "text", bytes: "bytea"}
_VALUES: dict[object, Hint] = {
    **{kind: Hint(sql) for kind, sql in _PLAIN.items()},
    decimal.Decimal: Hint("numeric", "_decimal.Decimal({})", "str({})", imports="decimal"),
    datetime.date: _of_clock("date", "date"),
    datetime.time: _of_clock("time", "time"),
    datetime.datetime: _of_clock("timestamp", "datetime"),
    uuid.UUID: Hint("uuid", "_uuid.UUID(bytes={})", "{}.bytes", "_uuid.UUID({})", imports="uuid"),
    dict: Hint("jsonb", "_json.loads({})", "_json.dumps({})", "_json.loads({})", "_json.dumps({})", "json"),
}
_ARROW_ARRAYS = {
    "BooleanArray": "boolean",
    "Int16Array": "smallint",
    "Int32Array": "integer",
    "Int64Array": "bigint",
    "FloatArray": "real",
    "DoubleArray": "double precision",
    "StringArray": "text",
    "BinaryArray": "bytea",
    "Date32Array": "date",
    "Time64Array": "time",
    "TimestampArray": "timestamp",
    "MonthDayNanoIntervalArray": "interval",
}
_NUMPY_ITEMS = {"bool": "boolean", "int16": "smallint", "int32": "integer", "int64": "bigint", "float32": "real", "float64": "float8"}
_CHOICES = (
    "use bool, int, float, str, bytes, a list of one of these, Decimal, date, time, datetime, UUID or dict; for a vectorised function "
    'pyarrow.Int64Array and the like, NDArray[numpy.float64], Annotated[pyarrow.Array, "SQL type"] or Annotated[pandas.Series, "SQL type"]'
)


def read_hint(hint: Any, what: str) -> Hint:
    """Return the meaning of a type hint.  what: names its place for the error.  Raises ProgrammingError."""
    found = _read(hint)
    if found is None or not found.sql:
        raise ProgrammingError(f"{what} has the type hint {hint!r}, for which there is no SQL type: {_CHOICES}")
    return found


def _read(hint: Any) -> Hint | None:
    origin, parts = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin is Annotated:
        inner = _read(parts[0])
        return inner and inner._replace(sql=next((part for part in parts[1:] if isinstance(part, str)), inner.sql))
    if origin in (typing.Union, types.UnionType):
        others = [part for part in parts if part is not types.NoneType]
        inner = _read(others[0]) if len(others) == 1 else None
        return inner and inner._replace(takes_null=True)
    if origin is list:
        item = _read(parts[0]) if parts else None
        return Hint(f"{item.sql}[]") if item is not None and item.sql in _PLAIN.values() and not item.is_array else None
    library, name = getattr(origin, "__module__", "").partition(".")[0], getattr(origin, "__name__", "")
    if library == "pyarrow" and name.endswith("Array"):
        return Hint(_ARROW_ARRAYS.get(name, ""), is_array=True, takes_null=True)
    if library == "pandas" and name == "Series":
        # Integers beside a NULL stay exact as objects; as floats they would be rounded.
        return Hint("", "{}.to_pandas(integer_object_nulls=True)", is_array=True, takes_null=True)
    if library == "numpy" and name in ("ndarray", "NDArray"):
        item = (typing.get_args(parts[-1]) or parts[-1:])[0] if parts else None
        return Hint(_NUMPY_ITEMS.get(getattr(item, "__name__", "").rstrip("_"), ""), "{}.to_numpy(zero_copy_only=False)", is_array=True)
    return _VALUES.get(origin) if isinstance(origin, type) else None
