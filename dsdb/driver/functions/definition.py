"""Writes CREATE FUNCTION for a Python function.

hints of arrays              LANGUAGE plpyarrow IMMUTABLE      the function gets the arrays
hints of values              LANGUAGE plpyarrow IMMUTABLE      a loop calls it for each row, where the rows are
with side_effects=True       LANGUAGE plpython3u VOLATILE      once for each row, on the connected node, with plpy
"""

import contextlib
import datetime
import decimal
import inspect
import types
import typing
import uuid
from collections.abc import Callable, Iterator, Sequence
from types import FunctionType, NoneType
from typing import Annotated, Any, NamedTuple

from dsdb.driver.functions.shipping import source_with_uses
from dsdb.errors import ProgrammingError
from dsdb.sql.errors import SqlError
from dsdb.sql.text.names import name_parts, quoted_name

_POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)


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


def _without_alias(hint: Any) -> Any:
    """Return the hint for which the name of a `type` statement stands, with its arguments put in.  Other hints stay as they are."""
    alias = typing.get_origin(hint) or hint
    if not isinstance(alias, typing.TypeAliasType):
        return NoneType if hint is None else hint
    given: dict[object, Any] = {each: each.__default__ for each in alias.__type_params__ if each.has_default()}
    given.update(zip(alias.__type_params__, typing.get_args(hint)))
    value = alias.__value__
    if isinstance(value, typing.TypeVar):
        value = given.get(value, value)
    elif typing.get_origin(value) is not None and value.__parameters__:
        value = value[tuple([given.get(each, each) for each in value.__parameters__])]
    return _without_alias(value)


def _read(hint: Any) -> Hint | None:
    hint = _without_alias(hint)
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
    if (array := _array_hint(origin, parts)) is not None:
        return array
    return _VALUES.get(origin) if isinstance(origin, type) else None


def _array_hint(origin: Any, parts: Sequence[Any]) -> Hint | None:
    """Read a hint that names an array of pyarrow, pandas or NumPy, without importing these.  Returns None for other hints."""
    library, name = getattr(origin, "__module__", "").partition(".")[0], getattr(origin, "__name__", "")
    if library == "pyarrow" and name.endswith("Array"):
        return Hint(_ARROW_ARRAYS.get(name, ""), is_array=True, takes_null=True)
    if library == "pandas" and name == "Series":
        # Integers beside a NULL stay exact as objects; as floats they would be rounded.
        return Hint("", "{}.to_pandas(integer_object_nulls=True)", is_array=True, takes_null=True)
    if library == "numpy" and name in ("ndarray", "NDArray"):
        item = _without_alias((typing.get_args(parts[-1]) or parts[-1:])[0]) if parts else None
        return Hint(_NUMPY_ITEMS.get(getattr(item, "__name__", "").rstrip("_"), ""), "{}.to_numpy(zero_copy_only=False)", is_array=True)
    return None


def create_function_text(function: Callable[..., Any], name: str | None, *, replace: bool, side_effects: bool) -> str:
    """Return the statement.  `Connection.create_function` describes the arguments.  Raises ProgrammingError."""
    if not isinstance(function, FunctionType) or function.__code__.co_name == "<lambda>" or inspect.isgeneratorfunction(function):
        raise ProgrammingError(f"create_function takes a function that is defined with def and returns a value, not {function!r}")
    with _evaluating_hints(function):
        parameters = list(inspect.signature(function).parameters.values())
        hints, result = _hints(function, parameters)
    side_effects = side_effects or not hints or result.sql == "void"
    if len({hint.is_array for hint in (*hints, result)}) > 1 or (result.is_array and side_effects):
        raise ProgrammingError(f"{function.__name__} cannot be vectorised: it must take and return only arrays, without side effects")
    inner = "_function" if function.__name__ in ("args", "zip", "str") or not function.__name__.isidentifier() else function.__name__
    imports = sorted({f"import {hint.imports} as _{hint.imports}" for hint in (*hints, result) if hint.imports})
    body = "\n".join(["", *imports, source_with_uses(function, inner), *_call(inner, hints, result, side_effects), ""])
    quote = "$python$"
    while quote in body:
        quote = f"{quote[:-1]}_$"
    arguments = ", ".join([f"{quoted_name(each.name)} {hint.sql}{_default(each)}" for each, hint in zip(parameters, hints)])
    language = "plpython3u VOLATILE" if side_effects else "plpyarrow IMMUTABLE"
    strict = " STRICT" * (bool(hints) and not any(hint.takes_null for hint in hints))
    head = f"CREATE {'OR REPLACE ' * replace}FUNCTION {_sql_name(function, name)}({arguments}) RETURNS {result.sql}"
    return f"{head} LANGUAGE {language}{strict} AS {quote}{body}{quote}"


def _sql_name(function: FunctionType, name: str | None) -> str:
    try:
        return ".".join(map(quoted_name, name_parts(function.__name__ if name is None else name)))
    except SqlError as error:
        raise ProgrammingError(f"{name!r} is not the name of a function: {error}") from None


@contextlib.contextmanager
def _evaluating_hints(function: FunctionType) -> Iterator[None]:
    """Raise ProgrammingError for a faulty hint.  Python evaluates hints and the values of aliases only when they are read."""
    try:
        yield
    except (NameError, AttributeError, TypeError, SyntaxError) as error:
        hint = "Import or define the name at run time, not only under TYPE_CHECKING." if isinstance(error, NameError) else None
        raise ProgrammingError(f"the type hints of {function.__name__} cannot be evaluated: {error}", hint=hint) from None
    except RecursionError:
        raise ProgrammingError(f"a type hint of {function.__name__} contains itself, so there is no SQL type for it") from None


def _hints(function: FunctionType, parameters: Sequence[inspect.Parameter]) -> tuple[list[Hint], Hint]:
    name = function.__name__
    given = typing.get_type_hints(function, include_extras=True)
    for parameter in parameters:
        if parameter.kind not in _POSITIONAL:
            raise ProgrammingError(f"{name} has the parameter {parameter}, but SQL passes one value for each position")
    if missing := [each for each in (*[parameter.name for parameter in parameters], "return") if each not in given]:
        raise ProgrammingError(f"{name} needs a type hint for {missing[0].replace('return', 'its result')}")
    result = Hint("void") if _without_alias(given["return"]) is NoneType else read_hint(given["return"], f"the result of {name}")
    return [read_hint(given[each.name], f"the parameter {each.name} of {name}") for each in parameters], result


def _default(parameter: inspect.Parameter) -> str:
    value = parameter.default
    if value is inspect.Parameter.empty:
        return ""
    if value is not None and not isinstance(value, bool | int | float | str):
        raise ProgrammingError(f"the default of {parameter.name} must be None, a bool, a number or a str")
    return " DEFAULT NULL" if value is None else " DEFAULT '" + str(value).replace("'", "''") + "'"


def _call(name: str, hints: Sequence[Hint], result: Hint, side_effects: bool) -> list[str]:
    """Return the statements that call the function and return its result."""
    if result.is_array:
        return [f"return {name}({', '.join([hint.from_arrow.format(f'args[{at}]') for at, hint in enumerate(hints)])})"]
    values = [f"_{at}" for at in range(len(hints))]
    converted = [_unless_null(hint.from_text if side_effects else hint.from_arrow, value) for hint, value in zip(hints, values)]
    call = _unless_null(result.to_text if side_effects else result.to_arrow, "_result", f"{name}({', '.join(converted)})")
    required = [f"{value} is None" for hint, value in zip(hints, values) if not hint.takes_null]
    if 0 < len(required) < len(hints):
        call = f"None if {' or '.join(required)} else {call}"
    if side_effects:
        return [*([f"{', '.join(values)}, = args"] if values else []), f"return {call}"]
    return [f"return [{call} for {', '.join(values)}, in zip(*[column.to_pylist() for column in args])]"]


def _unless_null(conversion: str, name: str, expression: str | None = None) -> str:
    """Convert a variable, or the value of an expression, which gets that name."""
    if conversion == "{}":
        return expression or name
    return f"(None if {name if expression is None else f'({name} := {expression})'} is None else {conversion.format(name)})"
