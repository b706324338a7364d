"""The operators and functions of the extension hstore.

Not here: those that take or make rows (`dsdb.sql.bind.scalars.record_functions`), and those that return sets (`set_functions`).
"""

import operator
import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, NullNotAllowedError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.hstore import HSTORE, as_json, from_array, from_items, hstore_of, pairs_of
from dsdb.sql.types.json_text import normalised, quoted
from dsdb.storage.arrays import Array, firsts_of, lengths_of, make_array, map_items


def _of_arrays(keys: Array | None, items: Array | None) -> str | None:
    if keys is None:
        return None
    if any(len(lengths_of(array)) > 1 for array in (keys, items or ())):
        raise ArraySubscriptError("wrong number of array subscripts")
    if items is not None and (lengths_of(keys), firsts_of(keys)) != (lengths_of(items), firsts_of(items)):
        raise ArraySubscriptError("arrays must have same bounds")
    return from_items(zip(keys, items or [None] * len(keys)))


def with_key(value: str | None, key: str | None, item: str | None) -> str:
    """Return a value after an assignment to a subscript.  Raises NullNotAllowedError."""
    if key is None:
        raise NullNotAllowedError("hstore subscript in assignment must not be null")
    return hstore_of(pairs_of(value or "") | {key: item})


def _keys(keys: Iterable[str | None]) -> set[str]:
    return {key for key in keys if key is not None}


def _slice(value: str, keys: Array) -> str:
    pairs = pairs_of(value)
    return hstore_of({key: pairs[key] for key in pairs.keys() & keys})


def _without_keys(value: str, keys: Array) -> str:
    pairs = pairs_of(value)
    return hstore_of({key: pairs[key] for key in pairs.keys() - keys})


def _contains(whole: str, part: str) -> bool:
    return pairs_of(part).items() <= pairs_of(whole).items()


def _as_array(value: str) -> tuple[str | None, ...]:
    return tuple([text for pair in pairs_of(value).items() for text in pair])


def _as_matrix(value: str) -> Array:
    texts = _as_array(value)
    return make_array(texts, (len(texts) // 2, 2)) if texts else ()


def _loose_json(text: str) -> str:
    is_number = re.fullmatch(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?", text)
    return text if is_number else "true" if text == "t" else "false" if text == "f" else quoted(text)


def _compare(test: Callable[[bytes, bytes], bool], left: str, right: str) -> bool:
    key = HSTORE.definition.key_bytes(HSTORE)
    assert key is not None, "its order is not that of its text"
    return test(key(left), key(right))


def _define(names: str, signature: str, function: Callable[..., Any], *, strict: bool = True) -> None:
    for name in names.split():
        define(name + signature, duckdb="{udf}", evaluate=function, strict=strict)


_define("hstore tconvert", "(text, text) -> hstore", lambda key, item: None if key is None else hstore_of({key: item}), strict=False)
_define("hstore", "(text[], text[]) -> hstore", _of_arrays, strict=False)
_define("hstore", "(text[]) -> hstore", from_array)
_define("WITH_KEY", "(hstore, text, text) -> hstore", with_key, strict=False)
_define("-> fetchval", "(hstore, text) -> text", lambda value, key: pairs_of(value).get(key))
_define("-> slice_array", "(hstore, text[]) -> text[]", lambda value, keys: map_items(pairs_of(value).get, keys))
_define("slice", "(hstore, text[]) -> hstore", _slice)
_define("? exist isexists", "(hstore, text) -> bool", lambda value, key: key in pairs_of(value))
_define("?| exists_any", "(hstore, text[]) -> bool", lambda value, keys: not _keys(keys).isdisjoint(pairs_of(value)))
_define("?& exists_all", "(hstore, text[]) -> bool", lambda value, keys: _keys(keys).issubset(pairs_of(value)))
_define("defined isdefined", "(hstore, text) -> bool", lambda value, key: pairs_of(value).get(key) is not None)
_define("- delete", "(hstore, text) -> hstore", lambda value, key: _without_keys(value, (key,)))
_define("- delete", "(hstore, text[]) -> hstore", _without_keys)
_define("- delete", "(hstore, hstore) -> hstore", lambda value, other: hstore_of(dict(pairs_of(value).items() - pairs_of(other).items())))
_define("|| hs_concat", "(hstore, hstore) -> hstore", lambda value, other: hstore_of(pairs_of(value) | pairs_of(other)))
_define("@> hs_contains", "(hstore, hstore) -> bool", _contains)
_define("<@ hs_contained", "(hstore, hstore) -> bool", lambda part, whole: _contains(whole, part))
_define("akeys", "(hstore) -> text[]", lambda value: tuple(pairs_of(value)))
_define("avals", "(hstore) -> text[]", lambda value: tuple(pairs_of(value).values()))
_define("%% hstore_to_array", "(hstore) -> text[]", _as_array)
_define("%# hstore_to_matrix", "(hstore) -> text[]", _as_matrix)
_define("hstore_to_json", "(hstore) -> json", as_json)
_define("hstore_to_jsonb", "(hstore) -> jsonb", lambda value: normalised(as_json(value)))
_define("hstore_to_json_loose", "(hstore) -> json", lambda value: as_json(value, _loose_json))
_define("hstore_to_jsonb_loose", "(hstore) -> jsonb", lambda value: normalised(as_json(value, _loose_json)))
for _name, _test in {"#<#": operator.lt, "#<=#": operator.le, "#>#": operator.gt, "#>=#": operator.ge}.items():
    _define(_name, "(hstore, hstore) -> bool", partial(_compare, _test))
