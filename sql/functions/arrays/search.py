"""Searches arrays: positions of items, containment, and comparisons with ANY and ALL.  Only positions depend on an array's shape."""

import bisect
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, FeatureNotSupportedError, NullNotAllowedError
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import OVERLOADS, define
from dsdb.sql.functions.sort_keys import duckdb_item_keys, duckdb_sort_key
from dsdb.sql.functions.texts.collated_patterns import ilike_in
from dsdb.sql.functions.texts.regex import matches
from dsdb.sql.functions.texts.strings import like
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import BOOL, TEXT, SqlType, array_of
from dsdb.storage.arrays import Array, firsts_of, lengths_of

Types = Sequence[SqlType]


def item_key(type_: SqlType) -> Callable[[Any], Any]:
    """Return the function whose results are equal if the items of an array type are.  It accepts NULL."""
    key = comparison_key(type_.element or type_, only_equality=True)
    return (lambda item: item) if key is None else lambda item: None if item is None else key(item)


def duckdb_keys(text: str, type_: SqlType) -> str:
    """Print a flat array, or an item, so that DuckDB compares items as SQL does."""
    return duckdb_sort_key(text, type_) if type_.element is None else duckdb_item_keys(text, type_.element)


# ---- Search -------------------------------------------------------------------------------------------------------------------------


def _positions(types: Types, _: SqlType) -> Callable[..., Any]:
    key = item_key(types[0])

    def evaluate(array: Array | None, wanted: Any) -> Array | None:
        if not array:
            return array
        first, *others = firsts_of(array)
        if others:
            raise FeatureNotSupportedError("searching for elements in multidimensional arrays is not supported")
        return tuple([at for at, item in enumerate(array, start=first) if key(item) == key(wanted)])

    return evaluate


def _duckdb_positions(call: PrintedCall) -> str:
    items, wanted = map(duckdb_keys, call.operands[:2], call.types)
    found = f"list_transform({items}, lambda i, n: CASE WHEN i IS NOT DISTINCT FROM {wanted} THEN CAST(n AS INTEGER) END)"
    return f"list_filter({found}, lambda n: n IS NOT NULL)"


def _position(types: Types, result: SqlType) -> Callable[..., Any]:
    positions = _positions(types, result)

    def evaluate(items: Array | None, wanted: Any, start: int | None = 1) -> int | None:
        if start is None:
            raise NullNotAllowedError("initial position must not be null")
        return next((at for at in positions(items, wanted) or () if at >= start), None)

    return evaluate


def _duckdb_position(call: PrintedCall) -> str:
    found = _duckdb_positions(call)
    if len(call.operands) > 2:
        found = f"list_filter({found}, lambda n: n >= {call.operands[2]})"
    return f"list_extract({found}, 1)"


define("array_position(anyarray, any) -> int4", duckdb=_duckdb_position, evaluate=_position, typed=True, strict=False)
define("array_position(anyarray, any, int4) -> int4", duckdb=_duckdb_position, evaluate=_position, typed=True, strict=False)
define("array_positions(anyarray, any) -> int4[]", duckdb=_duckdb_positions, evaluate=_positions, typed=True, strict=False)


def _bucket(types: Types, _: SqlType) -> Callable[[Any, Array], int]:
    key = item_key(types[1])

    def evaluate(value: Any, thresholds: Array) -> int:
        if len(lengths_of(thresholds)) > 1:
            raise ArraySubscriptError("thresholds must be one-dimensional array")
        if None in thresholds:
            raise NullNotAllowedError("thresholds array must not contain NULLs")
        return bisect.bisect_right(thresholds, key(value), key=key)

    return evaluate


define("width_bucket(any, anyarray) -> int4", duckdb="{python}", evaluate=_bucket, typed=True, since=3)


def _contains(types: Types, _: SqlType) -> Callable[[Array, Array], bool]:
    key = item_key(types[0])

    def evaluate(whole: Array, part: Array) -> bool:
        return None not in part and {key(item) for item in part} <= {key(item) for item in whole}

    return evaluate


def _overlaps(types: Types, _: SqlType) -> Callable[[Array, Array], bool]:
    key = item_key(types[0])
    return lambda one, other: not {key(item) for item in one if item is not None}.isdisjoint([key(item) for item in other])


def _duckdb_contains(call: PrintedCall) -> str:
    whole, part = map(duckdb_keys, call.operands, call.types)
    return f"(CASE WHEN {whole} IS NOT NULL THEN list_has_all({whole}, {part}) AND list_count({part}) = len({part}) END)"


def _duckdb_overlaps(call: PrintedCall) -> str:
    one, other = map(duckdb_keys, call.operands, call.types)
    return f"list_has_any({one}, {other})"


define("@>(anyarray, anyarray) -> bool", duckdb=_duckdb_contains, evaluate=_contains, typed=True)
define(
    "<@(anyarray, anyarray) -> bool",
    duckdb=lambda call: _duckdb_contains(call._replace(operands=call.operands[::-1])),
    evaluate=lambda types, result: lambda part, whole: _contains(types, result)(whole, part),
    typed=True,
)
define("&&(anyarray, anyarray) -> bool", duckdb=_duckdb_overlaps, evaluate=_overlaps, typed=True)


# ---- ANY and ALL --------------------------------------------------------------------------------------------------------------------

_COMPARE: dict[str, Callable[[Any, Any], bool]] = {
    "=": lambda one, other: bool(one == other),
    "<>": lambda one, other: bool(one != other),
    "<": lambda one, other: bool(one < other),
    "<=": lambda one, other: bool(one <= other),
    ">": lambda one, other: bool(one > other),
    ">=": lambda one, other: bool(one >= other),
}


_HASHED_ITEMS_MIN = 200
_hashed: ContextVar[tuple[tuple[Array, object, frozenset[Any]], ...]] = ContextVar("hashed arrays", default=())
_HASHED_MAX = 4


def _keys_of(items: Array, key: Callable[[Any], Any]) -> frozenset[Any]:
    """Return the keys of an array's items as a set.  The task keeps its latest ones, because each row is compared with the same array."""
    known = _hashed.get()
    found = next((keys for array, made_by, keys in known if array is items and made_by is key), None)
    if found is None:
        found = frozenset([None if item is None else key(item) for item in items])
        _hashed.set(((items, key, found), *known[: _HASHED_MAX - 1]))
    return found


def forget_hashed_arrays() -> None:
    """Free the sets of `_keys_of`, at the end of a statement."""
    _hashed.set(())


def _quantified(compare: Callable[[Any, Any], bool], *, is_all: bool) -> Callable[[Types, SqlType], Callable[..., Any]]:
    def make(types: Types, _: SqlType) -> Callable[..., Any]:
        key = comparison_key(types[0]) or (lambda item: item)
        is_membership = compare is _COMPARE["<>" if is_all else "="] and not (types[0].is_float or types[0].is_array)

        def evaluate(value: Any, items: Array | None) -> bool | None:
            if not items:
                return None if items is None else is_all
            if value is None:
                return None
            wanted = key(value)
            if is_membership and len(items) >= _HASHED_ITEMS_MIN:
                keys = _keys_of(items, key)
                return not is_all if wanted in keys else None if None in keys else is_all
            if any(item is not None and compare(wanted, key(item)) is not is_all for item in items):
                return not is_all
            return None if None in items else is_all

        return evaluate

    return make


def _duckdb_quantified(symbol: str, is_all: bool, call: PrintedCall) -> str:
    decisive, other = ("false", "true") if is_all else ("true", "false")
    value, items = map(duckdb_keys, call.operands[:2], call.types)
    found = f"list_transform({items}, lambda i: {value} {symbol} i)"
    if symbol == "=" and not is_all:
        is_decided, is_known = f"list_contains({items}, {value})", f"{value} IS NOT NULL AND list_count({items}) = len({items})"
    else:
        is_decided, is_known = f"list_contains({found}, {decisive})", f"list_count({found}) = len({found})"
    return f"(CASE WHEN len({items}) = 0 THEN {other} WHEN {is_decided} THEN {decisive} WHEN {is_known} THEN {other} END)"


for _symbol, _compare in _COMPARE.items():
    for _word in ("ANY", "ALL"):
        define(
            f"{_symbol}{_word}(any, anyarray) -> bool",
            duckdb=partial(_duckdb_quantified, _symbol, _word == "ALL"),
            evaluate=_quantified(_compare, is_all=_word == "ALL"),
            typed=True,
            strict=False,
        )


def _ilike_items(is_all: bool, text: str | None, patterns: Array | None, locale: str) -> Any:
    return _quantified(partial(ilike_in, locale=locale), is_all=is_all)([TEXT], BOOL)(text, patterns)


def _define_patterns() -> None:
    """Define LIKE ANY and alike."""
    for word in ("ANY", "ALL"):
        define(f"ILIKE_IN_{word}(text, text[], text) -> bool", duckdb="{udf}", evaluate=partial(_ilike_items, word == "ALL"), strict=False)
    for symbol, match in {"~~": like(False), "~~*": like(True), "~": matches(False), "~*": matches(True)}.items():
        for word in ("ANY", "ALL"):
            evaluate = _quantified(match, is_all=word == "ALL")([TEXT], BOOL)
            udf = define_udf(f"{symbol}{word}(text,text[])", [TEXT, array_of(TEXT)], BOOL, evaluate, strict=False)
            define(f"{symbol}{word}(any, anyarray) -> bool", duckdb=udf + "({0}, {1})", is_udf=True, evaluate=evaluate, strict=False)


_define_patterns()


# ---- ANY and ALL with any operator that returns BOOL ----


def _of_operator(types: Sequence[SqlType], _: SqlType) -> Callable[..., bool | None]:
    tests: dict[str, Callable[[Any, Any], bool | None]] = {}

    def evaluate(value: Any, items: Any, key: str, is_every: bool) -> bool | None:
        if items is None:
            return None
        if key not in tests:
            overload = OVERLOADS[key]
            assert overload.evaluate is not None, key
            tests[key] = overload.evaluate([types[0], types[1].element], BOOL) if overload.typed else overload.evaluate
        found = {None if value is None or item is None else tests[key](value, item) for item in items}
        return not is_every if (not is_every) in found else None if None in found else is_every

    return evaluate


# Its third argument is the key of a strict overload.  Users cannot call it, because function names are folded to lower case.
define("QUANTIFIED(each, each, text, bool) -> bool", duckdb="{python}", evaluate=_of_operator, typed=True, strict=False)
