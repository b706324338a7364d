"""Takes JSON values apart into rows: elements, members, keys.

These functions return a JSON array of rows, which a set-returning function unpacks (`dsdb.sql.bind.scalars.set_functions`).

    ELEMENTS('[1, {"a": 2}]')     ["1", "{\\"a\\": 2}"]
    MEMBERS('{"a": "x"}')         [["a", "\\"x\\""]]
    MEMBER_TEXTS('{"a": "x"}')    [["a", "x"]]
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.json.access import as_text, elements, members
from dsdb.sql.functions.registry import define
from dsdb.sql.text.characters import BLANKS


def _packed(rows: Any) -> str:
    return msgspec.json.encode(rows).decode()


def _kind(text: str) -> str:
    return {"{": "object", "[": "array"}.get(text.lstrip(BLANKS)[0], "scalar")


def _elements(shown: Callable[[str], str | None], text: str) -> str:
    found = elements(text)
    if found is None:
        raise InvalidParameterError(f"cannot extract elements from a{'n object' if _kind(text) == 'object' else ' scalar'}")
    return _packed([shown(part) for part in found])


def _members(shown: Callable[[str], str | None], name: str, text: str) -> str:
    found = members(text)
    if found is None:
        raise InvalidParameterError(f"cannot call {name} on {'an array' if _kind(text) == 'array' else 'a scalar'}")
    return _packed([[key, shown(part)] for key, part in found.items()])


def _keys(name: str, text: str) -> str:
    found = members(text)
    if found is None:
        raise InvalidParameterError(f"cannot call {name} on {'an array' if _kind(text) == 'array' else 'a scalar'}")
    return _packed(list(found))


def _same(text: str) -> str:
    return text


def _define() -> None:
    for code in ("json", "jsonb"):
        define(f"ELEMENTS({code}) -> text", duckdb="{udf}", evaluate=partial(_elements, _same))
        define(f"ELEMENT_TEXTS({code}) -> text", duckdb="{udf}", evaluate=partial(_elements, as_text))
        define(f"MEMBERS({code}) -> text", duckdb="{udf}", evaluate=partial(_members, _same, f"{code}_each"))
        define(f"MEMBER_TEXTS({code}) -> text", duckdb="{udf}", evaluate=partial(_members, as_text, f"{code}_each_text"))
        define(f"KEYS({code}) -> text", duckdb="{udf}", evaluate=partial(_keys, f"{code}_object_keys"))


_define()
