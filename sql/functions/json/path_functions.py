"""Registers the functions and operators that take a path: jsonb_path_query and its like, `@?` and `@@`."""

from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.errors.values import JsonPathError
from dsdb.sql.functions.json.path import VALUE_ERRORS, Items, Run, exists, finds_any
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.sql.functions.registry import define
from dsdb.sql.types.json_text import jsonb_text, value_of


def _begin(text: str, path: str, variables: str) -> tuple[Items, Run]:
    compiled, known = parse_path(path), value_of(variables)
    if not isinstance(known, dict):
        raise InvalidParameterError('"vars" argument is not an object')
    return compiled.items, Run(value_of(text), known, is_lax=compiled.is_lax, skips_missing=compiled.is_lax)


def _found(text: str, path: str, variables: str = "{}", is_silent: bool = False) -> list[Any]:
    """Return the values at a path; if a silent one fails, those before the error."""
    items, run = _begin(text, path, variables)
    found: list[Any] = []
    with suppress(*VALUE_ERRORS) if is_silent else nullcontext():
        found.extend(items(run))
    return found


def _exists(text: str, path: str, variables: str = "{}", is_silent: bool = False) -> bool | None:
    items, run = _begin(text, path, variables)
    return exists(items)(run) if is_silent else finds_any(items, run)


def _matches(text: str, path: str, variables: str = "{}", is_silent: bool = False) -> bool | None:
    found = _found(text, path, variables, is_silent)
    if len(found) == 1 and (found[0] is None or isinstance(found[0], bool)):
        return found[0]
    if is_silent:
        return None
    raise JsonPathError("single boolean result is expected")


def _query(*arguments: Any) -> str:
    """Return the values as a JSON array of their texts, for the engine to unnest."""
    return msgspec.json.encode([jsonb_text(value) for value in _found(*arguments)]).decode()


def _first(*arguments: Any) -> str | None:
    found = _found(*arguments)
    return jsonb_text(found[0]) if found else None


def _array(*arguments: Any) -> str:
    return jsonb_text(_found(*arguments))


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
            define(f"{name}(jsonb, text{more}) -> {result}", engine="{udf}", evaluate=evaluate)
    define("@?(jsonb, text) -> bool", engine="{udf}", evaluate=lambda text, path: _exists(text, path, "{}", True))
    define("@@(jsonb, text) -> bool", engine="{udf}", evaluate=lambda text, path: _matches(text, path, "{}", True))


_define()
