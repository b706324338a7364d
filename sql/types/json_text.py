"""Reads and writes JSON and JSONB, whose datums are texts.

    JSON     ' {"b":1.0, "a":1e2} '    the text as given
    JSONB    '{"a": 100, "b": 1.0}'    PostgreSQL's output: keys by length, then by bytes; the last of equal keys; numbers with their digits

So equal JSONB values have equal texts, except for numbers: 1.0 equals 1.  `sort_key` makes them equal and orders them as PostgreSQL does:

    null < strings < numbers < false < true < arrays < objects; a shorter array or object before a longer one

Invariants:
- `normalised(normalised(x)) == normalised(x)`.
- Only the limits below decide whether a value is too deep, never the interpreter's stack (`json_nesting`).
- SQL's NULL is None, and JSON's null is the text 'null'.  No function here takes or returns None for JSON's null.

Not here: functions and operators (`dsdb.sql.functions.json`).
"""

import gc
import json
import re
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, NoReturn

import msgspec

from dsdb.sql.errors import InvalidTextError, NumericOutOfRangeError, StatementTooComplexError, UnsupportedEscapeError
from dsdb.sql.text.characters import capped_int, is_digits
from dsdb.sql.types.json_nesting import containers_in, decoded, is_deeper, printed

JSONB_DEPTH_MAX, JSON_DEPTH_MAX = 1_000, 10_000
"""Most arrays and objects within each other.  Released versions read up to about so many, depending on their Python."""
_DIGITS_MAX = 1_000
"""Most digits of a number in JSONB on each side of its point, as of a DECIMAL."""
_INTEGER_END = 10**_DIGITS_MAX
_KEY_ORDERS_MAX, _CACHED_CHARS_MAX = 128, 4_000
"""Sets of keys whose order is remembered, and the longest text of their objects."""


def _number_text(text: str) -> msgspec.Raw:
    """Return a number with a fraction or an exponent as NUMERIC prints it."""
    if "e" in text or "E" in text or text.startswith("-0"):
        # Decimal refuses an exponent of 19 digits.
        digits, _, power = text.replace("E", "e").partition("e")
        number = Decimal(f"{digits}e{max(-(10**12), min(capped_int(power), 10**12))}" if len(power) > 12 else text)
        exponent = number.as_tuple().exponent
        assert isinstance(exponent, int), "JSON has neither NaN nor infinity"
        if (number and number.adjusted() >= _DIGITS_MAX) or -exponent > _DIGITS_MAX:
            raise NumericOutOfRangeError("value overflows numeric format")
        text = format(number if number else Decimal((0, (0,), min(exponent, 0))), "f")
    return msgspec.Raw(text.encode())


_read_texts = msgspec.json.Decoder(float_hook=_number_text).decode
_read_numbers = msgspec.json.Decoder(float_hook=Decimal).decode
_read_raw = msgspec.json.Decoder(msgspec.Raw).decode


def within_depth(text: str, depth_max: int = JSON_DEPTH_MAX) -> str:
    """Return a text that is not nested too deeply.  Raises StatementTooComplexError."""
    if len(text) > depth_max and is_deeper(text, depth_max):
        raise StatementTooComplexError(f"the JSON value is nested more than {depth_max} levels deep")
    return text


def parse_json(text: str) -> str:
    """Check the text of a JSON value, and return it.

    Raises: InvalidTextError, StatementTooComplexError.
    """
    try:
        _read_raw(within_depth(text))
    except msgspec.DecodeError, RecursionError:
        _check_slowly(text)
    return text


def _check_slowly(text: str) -> None:
    """Check a text again, because JSON accepts escapes of half a surrogate pair, as PostgreSQL does, until something reads them."""
    try:
        decoded(json.JSONDecoder(parse_constant=_refuse_constant, parse_int=len, parse_float=len).decode, text)
    except json.JSONDecodeError as error:
        raise _invalid(error.doc, error.pos) from None
    except ValueError:
        raise _invalid(text, 0) from None


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(name)


def _invalid(text: str, place: int) -> InvalidTextError:
    near = text[place : place + 20].split("\n")[0]
    detail = f'The text at "{near}" is not expected.' if near else "The input string ended unexpectedly."
    return InvalidTextError("invalid input syntax for type json", detail=detail)


def normalised(text: str) -> str:
    """Return a JSON text as JSONB prints it.

    Raises: InvalidTextError, UnsupportedEscapeError, NumericOutOfRangeError, StatementTooComplexError.
    """
    try:
        value = decoded(_read_texts, within_depth(text, JSONB_DEPTH_MAX))
        if "\\" in text and "\\u0000" in text and _any_scalar(value, lambda scalar: isinstance(scalar, str) and "\0" in scalar):
            raise UnsupportedEscapeError("unsupported Unicode escape sequence", detail="\\u0000 cannot be converted to text.")
        if len(text) > _DIGITS_MAX and _has_huge_integer(text, value):
            raise NumericOutOfRangeError("value overflows numeric format")
        _order_keys(value)
        return _printed(value, is_ordered=True)
    except msgspec.DecodeError, json.JSONDecodeError:
        _check_slowly(text)
        raise InvalidTextError(
            "invalid input syntax for type json", detail="Unicode high surrogate and low surrogate must be a pair."
        ) from None


def all_normalised(texts: list[str]) -> list[bytes] | None:
    """Do the same for many short texts, in less time.  None if one is long, or may be wrong."""
    if max(map(len, texts), default=0) > min(_DIGITS_MAX, JSONB_DEPTH_MAX) or "\\u0000" in "".join(texts):
        return None
    try:
        _order_keys(values := list(map(_read_texts, texts)))
        return [msgspec.json.format(each, indent=0) for each in map(msgspec.json.encode, values)]
    except msgspec.DecodeError, RecursionError, NumericOutOfRangeError:
        return None


def _order_keys(value: Any) -> None:
    """Order the keys of all objects in a decoded value, in place.  It takes a whole level at once, whose objects mostly have equal keys."""
    level = [value]
    while not _NESTED.isdisjoint(map(type, level)):
        objects, orders = [each for each in level if type(each) is dict], {}
        for given in dict.fromkeys(map(tuple, objects)):
            if (keys := _ordered(given)) != given:
                orders[given] = keys
        for each in objects if orders else ():
            for key in orders.get(tuple(each), ()):
                each[key] = each.pop(key)
        # This lists the items of all lists and dictionaries without a loop in Python.  Scalars have none.
        level = gc.get_referents(*level)


def _ordered(keys: tuple[str, ...]) -> tuple[str, ...]:
    ordered = sorted(keys)
    ordered.sort(key=len if "".join(keys).isascii() else key_order)
    return tuple(ordered)


def _has_huge_integer(text: str, value: Any) -> bool:
    """Tell whether an integer has too many digits.  These would fill one of the text's pieces, which are far cheaper to test."""
    size = _DIGITS_MAX // 2
    has_digits = any(is_digits(text[at : at + size]) for at in range(0, len(text), size))
    return has_digits and _any_scalar(value, lambda scalar: type(scalar) is int and abs(scalar) >= _INTEGER_END)


def _any_scalar(value: Any, has_property: Callable[[Any], bool]) -> bool:
    """Return whether a scalar or a key in a value has a property."""
    return any(any(map(has_property, [*each, *each.values()] if isinstance(each, dict) else each)) for each in containers_in([value]))


def jsonb_text(value: Any) -> str:
    """Print a Python value as JSONB.

    It consists of dict, list, str, int, bool, None and finite Decimals, and of Raw for parts that are JSONB texts.

    Raises: StatementTooComplexError.
    """
    return within_depth(_printed(value), JSONB_DEPTH_MAX)


def object_text(members: dict[str, msgspec.Raw], chars: int) -> str:
    """Do the same for an object whose values are all Raw, in less time.  chars: its keys are no longer than this together."""
    if chars > _CACHED_CHARS_MAX:
        return jsonb_text(members)
    keys = _changed_order(tuple(members))
    try:
        text = _format(_encode(members if keys is None else {key: members[key] for key in keys}), indent=0).decode()
    except RecursionError:
        return jsonb_text(members)
    return within_depth(text, JSONB_DEPTH_MAX)


def ordered_objects(objects: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return objects with their own keys in the order of JSONB.  Most have the same keys."""
    given = list(map(tuple, objects))
    orders = {keys: ordered for keys in dict.fromkeys(given) if (ordered := _ordered(keys)) != keys}
    if not orders:
        return objects
    return [each if keys is None else {key: each[key] for key in keys} for each, keys in zip(objects, map(orders.get, given))]


@lru_cache(_KEY_ORDERS_MAX)
def _changed_order(keys: tuple[str, ...]) -> tuple[str, ...] | None:
    return None if (ordered := _ordered(keys)) == keys else ordered


_encode, _format = msgspec.json.encode, msgspec.json.format


def _printed(value: Any, *, is_ordered: bool = False) -> str:
    kind = type(value)
    if kind is not dict and kind is not list:
        return format(value, "f") if kind is Decimal else msgspec.json.encode(value).decode()
    try:
        return msgspec.json.format(msgspec.json.encode(value if is_ordered else _sorted(value, {})), indent=0).decode()
    except RecursionError:
        return printed(value, _printed, keys_of=partial(sorted, key=key_order))


def _sorted(value: Any, orders: dict[tuple[str, ...], tuple[str, ...]]) -> Any:
    """Order the keys of all objects in a value, and print its Decimals.  orders: of earlier objects, which often have the same keys."""
    kind = type(value)
    if kind is dict:
        if (keys := orders.get(given := tuple(value))) is None:
            keys = orders[given] = _ordered(given)
        return {key: _sorted(item, orders) if type(item := value[key]) in _NESTED else item for key in keys}
    if kind is list:
        is_flat = _NESTED.isdisjoint(map(type, value))
        return value if is_flat else [_sorted(item, orders) if type(item) in _NESTED else item for item in value]
    return msgspec.Raw(format(value, "f").encode())


_NESTED = frozenset({dict, list, Decimal})


def quoted(text: str) -> str:
    """Return a text as a JSON string."""
    return msgspec.json.encode(text).decode()


def key_order(key: str) -> tuple[int, bytes]:
    """Return the sort key of an object's key: shorter ones first."""
    encoded = key.encode()
    return len(encoded), encoded


def value_of(text: str) -> Any:
    """Return a JSON text as a Python value, with Decimals for numbers that are not integers.

    Raises: InvalidTextError, for a JSON with half a surrogate pair.
    """
    try:
        return decoded(_read_numbers, text)
    except msgspec.DecodeError:
        normalised(text)
        raise


def json_typeof(value: Any) -> str:
    """Return the name of a Python value's type in JSON."""
    return _TYPE_NAMES.get(type(value), "number")


_TYPE_NAMES: dict[type, str] = {type(None): "null", str: "string", bool: "boolean", list: "array", dict: "object"}


def sort_key(text: str, string_key: Callable[[str], str] = str) -> bytes:
    """Return bytes in the order of JSONB, which are equal for equal values.  string_key: orders its strings; its results have no NUL."""
    value = value_of(text)
    # An empty array comes first of all, by an accident that PostgreSQL keeps.
    return b"" if value == [] else _key(value, string_key).encode()


_END = "\0"
"""Ends a string in a key.  No string of JSONB contains it."""


def _key(value: Any, string_key: Callable[[str], str]) -> str:
    pieces: list[str] = []
    waiting = [value]
    while waiting:
        value = waiting.pop()
        kind = type(value)
        if kind is tuple:
            key, value = value
            pieces.append(f"{string_key(key)}{_END}")
            kind = type(value)
        if kind is str:
            pieces.append(f"2{string_key(value)}{_END}")
        elif kind is list:
            pieces.append(f"6{len(value):08x}")
            waiting += reversed(value)
        elif kind is dict:
            pieces.append(f"7{len(value):08x}")
            waiting += [(key, value[key]) for key in sorted(value, key=key_order, reverse=True)]
        elif kind is bool:
            pieces.append("5" if value else "4")
        else:
            pieces.append("1" if value is None else f"3{_number_key(Decimal(value))}")
    return "".join(pieces)


_COMPLEMENT = str.maketrans("0123456789", "9876543210")


def _number_key(value: Decimal) -> str:
    """Return a text that sorts as the number does: its sign, its exponent, its digits."""
    if not value:
        return "1"
    sign, digits, _ = value.as_tuple()
    text = f"{value.adjusted() + 5_000:04d}{''.join(map(str, digits)).rstrip('0')}"
    return f"0{text.translate(_COMPLEMENT)}:" if sign else f"2{text} "


def canonical_numbers(text: str) -> str:
    """Return a JSONB without the zeros at the end of its numbers, so that equal values have equal texts."""
    return _printed(decoded(_read_without_zeros, text)) if _HAS_FRACTION.search(text) else text


_HAS_FRACTION = re.compile(r"\.[0-9]*0(?![0-9])")


def _without_zeros(text: str) -> int | Decimal:
    value = Decimal(text)
    return int(value) if value == value.to_integral_value() else Decimal(format(value, "f").rstrip("0"))


_read_without_zeros = msgspec.json.Decoder(float_hook=_without_zeros).decode
