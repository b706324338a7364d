"""Registers the functions and operators that take a path: jsonb_path_query and its like, `@?` and `@@`."""

from collections.abc import Callable
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError, JsonPathError
from dsdb.sql.functions.json.path import VALUE_ERRORS, Items, Run, exists, finds_any, plain_value
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.types.json_text import jsonb_text, value_of
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.time_zone import TimeZone


def _begin(text: str, path: str, variables: str, zone: TimeZone | None) -> tuple[Items, Run]:
    compiled, known = parse_path(path), value_of(variables)
    if not isinstance(known, dict):
        raise InvalidParameterError('"vars" argument is not an object')
    return compiled.items, compiled.run(value_of(text), known, zone)


def _found(text: str, path: str, variables: str = "{}", is_silent: bool = False, *, zone: TimeZone | None = None) -> list[Any]:
    """Return the values at a path; if a silent one fails, those before the error."""
    items, run = _begin(text, path, variables, zone)
    found: list[Any] = []
    with suppress(*VALUE_ERRORS) if is_silent else nullcontext():
        found.extend(map(plain_value, items(run)))
    return found


def _exists(text: str, path: str, variables: str = "{}", is_silent: bool = False, *, zone: TimeZone | None = None) -> bool | None:
    items, run = _begin(text, path, variables, zone)
    return exists(items)(run) if is_silent else finds_any(items, run)


def _matches(text: str, path: str, variables: str = "{}", is_silent: bool = False, *, zone: TimeZone | None = None) -> bool | None:
    found = _found(text, path, variables, is_silent, zone=zone)
    if len(found) == 1 and (found[0] is None or isinstance(found[0], bool)):
        return found[0]
    if is_silent:
        return None
    raise JsonPathError("single boolean result is expected")


def _query(*arguments: Any, zone: TimeZone | None = None) -> str:
    """Return the values as a JSON array of their texts, for DuckDB to unnest."""
    return msgspec.json.encode([jsonb_text(value) for value in _found(*arguments, zone=zone)]).decode()


def _first(*arguments: Any, zone: TimeZone | None = None) -> str | None:
    found = _found(*arguments, zone=zone)
    return jsonb_text(found[0]) if found else None


def _array(*arguments: Any, zone: TimeZone | None = None) -> str:
    return jsonb_text(_found(*arguments, zone=zone))


def _in_zone(evaluate: Callable[..., Any], *arguments: Any) -> Any:
    """Call a function in the time zone that the last argument names."""
    return evaluate(*arguments[:-1], zone=Formats(arguments[-1]).zone)


def _define() -> None:
    functions: tuple[tuple[str, str, Callable[..., Any]], ...] = (
        ("jsonb_path_exists", "bool", _exists),
        ("jsonb_path_match", "bool", _matches),
        ("jsonb_path_query_first", "jsonb", _first),
        ("jsonb_path_query_array", "jsonb", _array),
        ("PATH_QUERY", "text", _query),
    )
    for name, result, evaluate in functions:
        for more in ("", ", jsonb", ", jsonb, bool"):
            define(f"{name}(jsonb, text{more}) -> {result}", duckdb="{udf}", evaluate=evaluate)
            zoned = f"{name}{'_TZ' if name.isupper() else '_tz'}(jsonb, text{more}) -> {result} since=4"
            define(zoned, duckdb="{udf}", evaluate=partial(_in_zone, evaluate), setting="timezone", volatility=Volatility.STABLE)
    define("@?(jsonb, text) -> bool", duckdb="{udf}", evaluate=lambda text, path: _exists(text, path, "{}", True))
    define("@@(jsonb, text) -> bool", duckdb="{udf}", evaluate=lambda text, path: _matches(text, path, "{}", True))


_define()
