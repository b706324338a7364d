"""Functions and operators of arrays.

Signatures use `anyarray` for an array whose items have the type of the `any` arguments.  In the engine an array is a list, and most
functions are lambdas over it, because the engine's own ones treat NULL and negative subscripts differently.

Invariants:
- An array has one dimension, and its first subscript is 1.
"""

import json
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, FeatureNotSupportedError, NullNotAllowedError
from dsdb.sql.functions.aggregates import folds
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.decimals import canonical
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.regex import all_matches, matches, regexp_match, regexp_split
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.functions.result_length import RESULT_ITEMS_MAX, TOO_MANY_ITEMS, check_items, check_length
from dsdb.sql.functions.sort_keys import engine_sort_key
from dsdb.sql.functions.strings import like
from dsdb.sql.types.json_text import canonical_numbers
from dsdb.sql.types.sql_type import BOOL, DEFINITIONS, JSONB, TEXT, VECTORS, SqlType, TypeName, array_of
from dsdb.sql.types.text_format import format_text, parse_text

Types = Sequence[SqlType]
Items = tuple[Any, ...]


def _item(type_: SqlType) -> SqlType:
    return type_ if type_.element is None else type_.element


def _key(type_: SqlType) -> Callable[[Any], Any]:
    """Return the function whose results are equal if items are equal.  It accepts NULL."""
    key = comparison_key(_item(type_))
    return (lambda item: item) if key is None else lambda item: None if item is None else key(item)


def _keys(text: str, type_: SqlType) -> str:
    """Print an array, or an item, so that the engine compares it as SQL does."""
    return engine_sort_key(text, type_)


# ---- Size and subscripts ------------------------------------------------------------------------------------------------------------


def _length(items: Items, dimension: int) -> int | None:
    return len(items) if dimension == 1 and items else None


def _first(items: Items, dimension: int) -> int | None:
    return 1 if dimension == 1 and items else None


def _subscript(items: Items, at: int) -> Any:
    return items[at - 1] if 0 < at <= len(items) else None


def _slice(items: Items, first: int, last: int) -> Items:
    return items[max(first, 1) - 1 : max(last, 0)]


_HAS_ITEMS = "(CASE WHEN {1} = 1 AND len({0}) > 0 THEN "
define("cardinality(anyarray) -> int4", engine="CAST(len({0}) AS INTEGER)", evaluate=len)
define("array_length(anyarray, int4) -> int4", engine=_HAS_ITEMS + "CAST(len({0}) AS INTEGER) END)", evaluate=_length)
define("array_upper(anyarray, int4) -> int4", engine=_HAS_ITEMS + "CAST(len({0}) AS INTEGER) END)", evaluate=_length)
define("array_lower(anyarray, int4) -> int4", engine=_HAS_ITEMS + "1 END)", evaluate=_first)
define("array_ndims(anyarray) -> int4", engine="(CASE WHEN len({0}) > 0 THEN 1 END)", evaluate=lambda items: 1 if items else None)
define(
    "array_dims(anyarray) -> text",
    engine="(CASE WHEN len({0}) > 0 THEN '[1:' || len({0}) || ']' END)",
    evaluate=lambda items: f"[1:{len(items)}]" if items else None,
)
define("SUBSCRIPT(anyarray, int4) -> any", engine="(CASE WHEN {1} > 0 THEN list_extract({0}, {1}) END)", evaluate=_subscript)
define(
    "SLICE(anyarray, int4, int4) -> anyarray",
    engine="(CASE WHEN {2} < 1 OR {2} < {1} THEN list_slice({0}, 1, 0) ELSE list_slice({0}, greatest({1}, 1), {2}) END)",
    evaluate=_slice,
)


# ---- Building and changing ----------------------------------------------------------------------------------------------------------


def _with_item(items: Items | None, at: int | None, item: Any) -> Items:
    return with_slice(items, at, at, (item,))


def with_slice(items: Items | None, first: int | None, last: int | None, new: Items | None) -> Items:
    """Replace a slice.  Items between the end and the slice become NULL, as in PostgreSQL."""
    old = items or ()
    if first is None or last is None:
        raise NullNotAllowedError("array subscript in assignment must not be null")
    if new is None:
        return old
    if len(new) < last - first + 1:
        raise ArraySubscriptError("source array too small")
    if first < 1 or (not old and first > 1):
        raise FeatureNotSupportedError(f"an array that begins at subscript {first} is not supported", hint="Arrays begin at 1.")
    check_items(first)
    before = old[: first - 1]
    return (*before, *[None] * (first - 1 - len(before)), *new[: max(last - first + 1, 0)], *old[max(last, first - 1) :])


def _engine_with_slice(arguments: Sequence[str], _: Types, result: SqlType) -> str:
    items, first, last, new = arguments
    old = f"coalesce({items}, [])"
    begins = f"{first} < 1 OR (len({old}) = 0 AND {first} > 1)"
    return (
        f"(CASE WHEN {first} IS NULL OR {last} IS NULL THEN error('[22004] array subscript in assignment must not be null') "
        f"WHEN {new} IS NULL THEN {old} WHEN len({new}) < {last} - {first} + 1 THEN error('[2202E] source array too small') "
        f"WHEN {begins} THEN error('[0A000] an array that begins at subscript ' || {first} || ' is not supported') "
        f"WHEN {first} > {RESULT_ITEMS_MAX} THEN error('[54000] {TOO_MANY_ITEMS}') "
        f"ELSE list_concat(list_concat(list_resize(list_slice({old}, 1, {first} - 1), least({first}, {RESULT_ITEMS_MAX}) - 1), "
        f"list_slice({new}, 1, greatest({last} - {first} + 1, 0))), "
        f"list_slice({old}, greatest({last}, {first} - 1) + 1, len({old}))) END)"
    )


def _engine_with_item(arguments: Sequence[str], types: Types, result: SqlType) -> str:
    items, at, item = arguments
    return _engine_with_slice((items, at, at, f"[{item}]"), types, result)


define("WITH_ITEM(anyarray, int4, any) -> anyarray", engine=_engine_with_item, evaluate=_with_item, strict=False)
define("WITH_SLICE(anyarray, int4, int4, anyarray) -> anyarray", engine=_engine_with_slice, evaluate=with_slice, strict=False)


def _joined(one: Items | None, other: Items | None) -> Items | None:
    return other if one is None else one if other is None else one + other


def _removed(types: Types, _: SqlType) -> Callable[..., Any]:
    key = _key(types[0])
    return lambda items, gone: None if items is None else tuple([item for item in items if key(item) != key(gone)])


def _engine_removed(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    items, gone = arguments
    return f"list_filter({items}, lambda i: {_keys('i', _item(types[0]))} IS DISTINCT FROM {_keys(gone, types[1])})"


def _replaced(types: Types, _: SqlType) -> Callable[..., Any]:
    key = _key(types[0])
    return lambda items, old, new: None if items is None else tuple([new if key(item) == key(old) else item for item in items])


def _engine_replaced(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    items, old, new = arguments
    is_old = f"{_keys('i', _item(types[0]))} IS NOT DISTINCT FROM {_keys(old, types[1])}"
    return f"list_transform({items}, lambda i: CASE WHEN {is_old} THEN {new} ELSE i END)"


def _engine_made(arguments: Sequence[str], _: Types, __: SqlType) -> str:
    return f"[{', '.join(arguments)}]"


_CONCAT = "(CASE WHEN {0} IS NOT NULL OR {1} IS NOT NULL THEN list_concat({0}, {1}) END)"
define("ARRAY(any...) -> anyarray", engine=_engine_made, evaluate=lambda *items: items, strict=False, never_null=True)
for _name in ("array_cat", "||"):
    define(f"{_name}(anyarray, anyarray) -> anyarray", engine=_CONCAT, evaluate=_joined, strict=False)
for _name in ("array_append", "||"):
    define(
        f"{_name}(anyarray, any) -> anyarray",
        engine="list_concat({0}, [{1}])",
        evaluate=lambda items, new: (*(items or ()), new),
        strict=False,
    )
for _name in ("array_prepend", "||"):
    define(
        f"{_name}(any, anyarray) -> anyarray",
        engine="list_concat([{0}], {1})",
        evaluate=lambda new, items: (new, *(items or ())),
        strict=False,
    )
define("array_remove(anyarray, any) -> anyarray", engine=_engine_removed, evaluate=_removed, typed=True, strict=False)
define("array_replace(anyarray, any, any) -> anyarray", engine=_engine_replaced, evaluate=_replaced, typed=True, strict=False)


def _canonical(types: Types, _: SqlType) -> Callable[[Items], Items]:
    make = canonical if _item(types[0]).name is TypeName.DECIMAL else canonical_numbers
    return lambda items: tuple([None if item is None else make(item) for item in items])


def _engine_canonical(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    function = "numeric_canonical" if _item(types[0]).name is TypeName.DECIMAL else _CANONICAL_JSON
    return f"list_transform({arguments[0]}, lambda i: {function}(i))"


_CANONICAL_JSON = define_udf("canonical item", [JSONB], JSONB, canonical_numbers)
define("CANONICAL(anyarray) -> anyarray", engine=_engine_canonical, evaluate=_canonical, typed=True)


# ---- Search -------------------------------------------------------------------------------------------------------------------------


def _positions(types: Types, _: SqlType) -> Callable[..., Any]:
    key = _key(types[0])
    return lambda items, wanted: (
        None if items is None else tuple([at for at, item in enumerate(items, start=1) if key(item) == key(wanted)])
    )


def _engine_positions(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    items, wanted = _keys(arguments[0], types[0]), _keys(arguments[1], types[1])
    found = f"list_transform({items}, lambda i, n: CASE WHEN i IS NOT DISTINCT FROM {wanted} THEN CAST(n AS INTEGER) END)"
    return f"list_filter({found}, lambda n: n IS NOT NULL)"


def _position(types: Types, result: SqlType) -> Callable[..., Any]:
    positions = _positions(types, result)

    def evaluate(items: Items | None, wanted: Any, start: int | None = 1) -> int | None:
        if start is None:
            raise NullNotAllowedError("initial position must not be null")
        return next((at for at in positions(items, wanted) or () if at >= start), None)

    return evaluate


def _engine_position(arguments: Sequence[str], types: Types, result: SqlType) -> str:
    found = _engine_positions(arguments[:2], types, result)
    if len(arguments) > 2:
        found = f"list_filter({found}, lambda n: n >= {arguments[2]})"
    return f"list_extract({found}, 1)"


define("array_position(anyarray, any) -> int4", engine=_engine_position, evaluate=_position, typed=True, strict=False)
define("array_position(anyarray, any, int4) -> int4", engine=_engine_position, evaluate=_position, typed=True, strict=False)
define("array_positions(anyarray, any) -> int4[]", engine=_engine_positions, evaluate=_positions, typed=True, strict=False)


def _contains(types: Types, _: SqlType) -> Callable[[Items, Items], bool]:
    key = _key(types[0])

    def evaluate(whole: Items, part: Items) -> bool:
        return None not in part and {key(item) for item in part} <= {key(item) for item in whole}

    return evaluate


def _overlaps(types: Types, _: SqlType) -> Callable[[Items, Items], bool]:
    key = _key(types[0])
    return lambda one, other: not {key(item) for item in one if item is not None}.isdisjoint([key(item) for item in other])


def _engine_contains(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    whole, part = (_keys(text, type_) for text, type_ in zip(arguments, types))
    return f"(CASE WHEN {whole} IS NOT NULL THEN list_has_all({whole}, {part}) AND list_count({part}) = len({part}) END)"


def _engine_overlaps(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    one, other = (_keys(text, type_) for text, type_ in zip(arguments, types))
    return f"list_has_any({one}, {other})"


define("@>(anyarray, anyarray) -> bool", engine=_engine_contains, evaluate=_contains, typed=True)
define(
    "<@(anyarray, anyarray) -> bool",
    engine=lambda arguments, types, result: _engine_contains(arguments[::-1], types[::-1], result),
    evaluate=lambda types, result: lambda part, whole: _contains(types, result)(whole, part),
    typed=True,
)
define("&&(anyarray, anyarray) -> bool", engine=_engine_overlaps, evaluate=_overlaps, typed=True)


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
_hashed: ContextVar[tuple[tuple[Items, object, frozenset[Any]], ...]] = ContextVar("hashed arrays", default=())
_HASHED_MAX = 4


def _keys_of(items: Items, key: Callable[[Any], Any]) -> frozenset[Any]:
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

        def evaluate(value: Any, items: Items | None) -> bool | None:
            if not items:
                return None if items is None else is_all
            if value is None:
                return None
            wanted = key(value)
            if is_membership and type(items) is tuple and len(items) >= _HASHED_ITEMS_MIN:
                keys = _keys_of(items, key)
                return not is_all if wanted in keys else None if None in keys else is_all
            if any(item is not None and compare(wanted, key(item)) is not is_all for item in items):
                return not is_all
            return None if None in items else is_all

        return evaluate

    return make


def _engine_quantified(symbol: str, *, is_all: bool) -> Callable[[Sequence[str], Types, SqlType], str]:
    decisive, other = ("false", "true") if is_all else ("true", "false")

    def printed(arguments: Sequence[str], types: Types, _: SqlType) -> str:
        value, items = _keys(arguments[0], types[0]), _keys(arguments[1], types[1])
        found = f"list_transform({items}, lambda i: {value} {symbol} i)"
        if symbol == "=" and not is_all:
            is_decided, is_known = f"list_contains({items}, {value})", f"{value} IS NOT NULL AND list_count({items}) = len({items})"
        else:
            is_decided, is_known = f"list_contains({found}, {decisive})", f"list_count({found}) = len({found})"
        return f"(CASE WHEN len({items}) = 0 THEN {other} WHEN {is_decided} THEN {decisive} WHEN {is_known} THEN {other} END)"

    return printed


for _symbol, _compare in _COMPARE.items():
    for _word in ("ANY", "ALL"):
        define(
            f"{_symbol}{_word}(any, anyarray) -> bool",
            engine=_engine_quantified(_symbol, is_all=_word == "ALL"),
            evaluate=_quantified(_compare, is_all=_word == "ALL"),
            typed=True,
            strict=False,
        )


def _define_patterns() -> None:
    """Define LIKE ANY and alike."""
    for symbol, match in {"~~": like(False), "~~*": like(True), "~": matches(False), "~*": matches(True)}.items():
        for word in ("ANY", "ALL"):
            evaluate = _quantified(match, is_all=word == "ALL")([TEXT], BOOL)
            udf = define_udf(f"{symbol}{word}(text,text[])", [TEXT, array_of(TEXT)], BOOL, evaluate, strict=False)
            define(f"{symbol}{word}(any, anyarray) -> bool", engine=udf + "({0}, {1})", evaluate=evaluate, strict=False)


_define_patterns()


# ---- Text ---------------------------------------------------------------------------------------------------------------------------


def _to_string(types: Types, _: SqlType) -> Callable[..., str | None]:
    element = _item(types[0])

    def evaluate(items: Items | None, separator: str | None, null: str | None = None) -> str | None:
        if items is None or separator is None:
            return None
        texts = [null if item is None else format_text(item, element) for item in items]
        found = [text for text in texts if text is not None]
        check_length(sum(map(len, found)) + len(separator) * (len(found) - 1))
        return separator.join(found)

    return evaluate


def _split(text: str | None, separator: str | None, null: str | None = None) -> Items | None:
    if text is None:
        return None
    check_items(len(text) if separator is None else text.count(separator) if separator else 1)
    parts = list(text) if separator is None else [] if not text else text.split(separator) if separator else [text]
    return tuple([None if part == null else part for part in parts])


def _format(type_: SqlType, items: Items) -> str:
    return format_text(items, type_)


def _parse(type_: SqlType, text: str) -> Any:
    return parse_text(text, type_)


_ARRAYS: dict[TypeName, SqlType] = {
    name: array_of(SqlType(name)) for name, each in DEFINITIONS.items() if not each.is_generic or name in (TypeName.ENUM, TypeName.RECORD)
}
"""The type of arrays for each type of items, without a length or precision."""
_TO_STRING = {
    name: define_udf(f"array_to_string({type_},text,text)", [type_, TEXT, TEXT], TEXT, _to_string([type_], TEXT), strict=False)
    for name, type_ in _ARRAYS.items()
}
_TO_TEXT = {name: define_udf(f"{type_} to text", [type_], TEXT, partial(_format, type_)) for name, type_ in _ARRAYS.items()}
_FROM_TEXT = {name: define_udf(f"text to {type_}", [TEXT], type_, partial(_parse, type_)) for name, type_ in _ARRAYS.items()}


def engine_array_to_text(text: str, type_: SqlType) -> str:
    """Print the cast of an array to text."""
    if type_.name in VECTORS:
        return f"array_to_string({text}, ' ')"
    return f"{_TO_TEXT[_item(type_).name]}({_without_precision(text, type_)})"


def engine_text_to_array(text: str, element: SqlType) -> str:
    """Print the cast of a text to an array of a type without length or precision."""
    return f"{_FROM_TEXT[element.name]}({text})"


def _without_precision(text: str, type_: SqlType) -> str:
    """Print an array so that the Python functions take it: they get decimals as text."""
    return f"CAST({text} AS VARCHAR[])" if _item(type_).name is TypeName.DECIMAL else text


def _engine_to_string(arguments: Sequence[str], types: Types, _: SqlType) -> str:
    items, separator, null = (*arguments, "NULL")[:3]
    return f"{_TO_STRING[_item(types[0]).name]}({_without_precision(items, types[0])}, {separator}, {null})"


define("array_to_string(anyarray, text) -> text", engine=_engine_to_string, evaluate=_to_string, typed=True, strict=False)
define("array_to_string(anyarray, text, text) -> text", engine=_engine_to_string, evaluate=_to_string, typed=True, strict=False)
_SPLIT = define_udf("string_to_array(text,text,text)", [TEXT, TEXT, TEXT], array_of(TEXT), _split, strict=False)
define("string_to_array(text, text) -> text[]", engine=_SPLIT + "({0}, {1}, NULL)", evaluate=_split, strict=False)
define("string_to_array(text, text, text) -> text[]", engine=_SPLIT + "({all})", evaluate=_split, strict=False)


def _define_patterns_of_text() -> None:
    for name, evaluate in (("regexp_match", regexp_match), ("regexp_split_to_array", regexp_split)):
        for arguments in ([TEXT, TEXT], [TEXT, TEXT, TEXT]):
            shown = ", ".join(map(str, arguments))
            udf = define_udf(f"{name}({shown})", arguments, array_of(TEXT), evaluate)
            define(f"{name}({shown}) -> text[]", engine=udf + "({all})", evaluate=evaluate)


_define_patterns_of_text()


def _matches_text(text: str, pattern: str, letters: str = "") -> str:
    return json.dumps(all_matches(text, pattern, letters), ensure_ascii=False)


for _arguments in ("text, text", "text, text, text"):
    define(f"ALL_MATCHES({_arguments}) -> text", engine="{udf}", evaluate=_matches_text)  # a JSON array of arrays


def _trimmed(items: Items, count: int) -> Items:
    if not 0 <= count <= len(items):
        raise ArraySubscriptError(f"number of elements to trim must be between 0 and {len(items)}")
    return items[: len(items) - count]


define(
    "trim_array(anyarray, int4) -> anyarray",
    engine="(CASE WHEN {1} BETWEEN 0 AND len({0}) THEN list_slice({0}, 1, len({0}) - {1}) WHEN {1} IS NOT NULL AND {0} IS NOT NULL THEN "
    "error('[2202E] number of elements to trim must be between 0 and ' || len({0})) END)",
    evaluate=_trimmed,
)
define("array_agg(any) -> anyarray", engine="list({d}{0}{o}){c}", kind=FunctionKind.AGGREGATE, strict=False, fold=folds.plain(folds.items))
