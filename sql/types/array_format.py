"""The text form of arrays, as PostgreSQL reads and writes it: `{1,NULL,"a b"}`, `{{1,2},{3,4}}`, `[0:1]={7,8}`.

Not here: the text form of the items (`text_format`).
"""

import re
from collections.abc import Callable, Sequence
from operator import methodcaller
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import ArraySubscriptError, InvalidTextError, ProgramLimitError
from dsdb.sql.text.characters import BLANKS
from dsdb.storage.arrays import (
    DIMENSIONS_MAX,
    Array,
    ShapedArray,
    firsts_of,
    from_nested,
    lengths_of,
    make_array,
    map_items,
    nested,
    shaped_like,
)
from dsdb.storage.datum import INT32_MAX


def repeated(pattern: str) -> str:
    """Return a regular expression for any number of a pattern, which never gives one back and so needs no memory for them."""
    return f"(?:{pattern})*+"


_BLANK = f"[{BLANKS}]*"
_BOUNDS = deferrable_pattern(rf"{_BLANK}((?:\[[+-]?\d+(?::[+-]?\d+)?\]{_BLANK})+)={_BLANK}", re.ASCII)
_ITEM = deferrable_pattern(
    rf"""{_BLANK}(?:
    "(?P<quoted>(?:[^"\\]|\\.)*)"
    | (?P<plain>(?:[^"\\{{}},\s]|\\.)(?:[^"\\{{}},]|\\.)*)
    )?{_BLANK}(?P<end>[,{{}}"]|$)""",
    re.DOTALL | re.VERBOSE | re.ASCII,
)
_AFTER_LIST = re.compile(rf"{_BLANK}(.?)", re.DOTALL)
_IN_QUOTES = repeated(r'[^"\\]++|\\.')
_USUAL_ITEM = deferrable_pattern(rf'"{_IN_QUOTES}"|NULL(?=[,}}])|(?![nN][uU][lL][lL][,}}])[^"\\{{}},\s]++', re.DOTALL | re.ASCII)
_USUAL = deferrable_pattern(rf"\{{(?:{_USUAL_ITEM.pattern}){repeated(f',(?:{_USUAL_ITEM.pattern})')}\}}", re.DOTALL | re.ASCII)
"""An array as programs write it, without blanks or escapes outside of quotes.  It is split without a step for each item."""
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_BARE = deferrable_pattern(r'(?!(?i:null)\Z)[^\s"\\{},]++', re.ASCII)


_decode_items = msgspec.json.Decoder(list[msgspec.Raw]).decode
_decode_text = msgspec.json.Decoder(str).decode


def text_of_json(text: str, *, has_list_items: bool) -> str:
    """Return the text form of an array that is written in JSON, and any other text as it is.  has_list_items: inner lists are items."""
    if not text.startswith("["):
        return text
    try:
        return text_of_items(from_nested(_json_words(text.encode(), 0 if has_list_items else DIMENSIONS_MAX)))
    except msgspec.MsgspecError, ValueError:
        return text


def _json_words(data: bytes, levels_left: int) -> list[Any]:
    def word(item: bytes) -> Any:
        if item[:1] == b"[" and levels_left:
            return _json_words(item, levels_left - 1)
        return None if item == b"null" else _decode_text(item) if item[:1] == b'"' else item.decode()

    return [word(bytes(item)) for item in _decode_items(data)]


def items_of_text(text: str, delimiter: str = ",") -> Array:
    """Return the array of the texts of an array's items.  Raises InvalidTextError, ArraySubscriptError, ProgramLimitError."""
    # Lists of Arrow become texts before their type is known.  So commas count too, if all items are in quotes.
    if delimiter != "," and re.sub(r'"[^"]*"|NULL|[{},]', "", text.rpartition("=")[2]):
        swap = _comma_swap(delimiter)
        try:
            return map_items(swap, items_of_text(swap(text)))
        except InvalidTextError:
            raise _malformed(text, f'Its items must be separated by "{delimiter}".') from None
    if _USUAL.fullmatch(text):
        if '"' not in text:
            return tuple([None if item == "NULL" else item for item in text[1:-1].split(",")])
        found_items = _USUAL_ITEM.findall(text)
        return tuple([None if item == "NULL" else _unquoted(item) if item[0] == '"' else item for item in found_items])
    bounds = _BOUNDS.match(text)
    at = bounds.end() if bounds else len(text) - len(text.lstrip(BLANKS))
    if text[at : at + 1] != "{":
        raise _malformed(text, 'Array value must start with "{" or dimension information.')
    parts, at = _read_list(text, at + 1, 1)
    if text[at:].strip(BLANKS):
        raise _malformed(text, "Junk after closing right brace.")
    try:
        array = from_nested(parts)
    except ValueError:
        raise _malformed(text, "Multidimensional arrays must have sub-arrays with matching dimensions.") from None
    return _with_bounds(text, bounds[1], array) if bounds else array


def _comma_swap(delimiter: str) -> Callable[[str], str]:
    """Return the function that exchanges commas and another delimiter."""
    return methodcaller("translate", {ord(","): delimiter, ord(delimiter): ","})


def _read_list(text: str, at: int, depth: int) -> tuple[list[Any], int]:
    """Read the items or the lists that follow an opening brace.  Return them, and the place after the closing brace."""
    check_dimensions(depth)
    parts: list[Any] = []
    while True:
        found = _ITEM.match(text, at)
        if found is None:
            raise _malformed(text, "Unexpected end of input.")
        quoted, plain, end, at = found["quoted"], found["plain"], found["end"], found.end()
        if quoted is not None:
            parts.append(_ESCAPED.sub(r"\1", quoted))
        elif plain is not None:
            parts.append(None if plain.rstrip(BLANKS).lower() == "null" else _ESCAPED.sub(r"\1", _trimmed(plain)))
        elif end == "{":
            inner, at = _read_list(text, at, depth + 1)
            following = _AFTER_LIST.match(text, at)
            assert following is not None, "the pattern matches the empty text"
            end, at = following[1], following.end()
            parts.append(inner)
        elif end != "}" or parts or depth > 1:
            raise _unexpected(text, end)
        if end not in (",", "}"):
            raise _unexpected(text, end)
        if end == "}":
            return parts, at


def _unquoted(item: str) -> str:
    return _ESCAPED.sub(r"\1", item[1:-1]) if "\\" in item else item[1:-1]


def _trimmed(plain: str) -> str:
    """Remove the blanks at the end, but not one after a backslash."""
    kept = plain.rstrip(BLANKS)
    backslashes = len(kept) - len(kept.rstrip("\\"))
    return kept + plain[len(kept) : len(kept) + 1] if backslashes % 2 else kept


def _with_bounds(text: str, written: str, array: Array) -> Array:
    try:
        bounds = [(int(first or 1), int(last)) for first, last in re.findall(r"\[(?:([+-]?\d+):)?([+-]?\d+)\]", written, re.ASCII)]
    except ValueError:
        raise _malformed(text, "Array bound is out of integer range.") from None
    lengths, firsts = tuple([last - first + 1 for first, last in bounds]), [first for first, _ in bounds]
    check_shape(lengths, firsts)
    if min(lengths) < 1:
        raise ArraySubscriptError("upper bound cannot be less than lower bound")
    if lengths != lengths_of(array):
        raise _malformed(text, "Specified array dimensions do not match array contents.")
    return make_array(array, lengths, firsts)


def check_dimensions(count: int) -> None:
    """Check the number of an array's dimensions, or of subscripts.  Raises ProgramLimitError."""
    if count > DIMENSIONS_MAX:
        raise ProgramLimitError(f"number of array dimensions ({count}) exceeds the maximum allowed ({DIMENSIONS_MAX})")


def check_shape(lengths: Sequence[int], firsts: Sequence[int]) -> None:
    """Check that an array has few enough dimensions, and subscripts that are INTs.  Raises ProgramLimitError."""
    check_dimensions(len(lengths))
    for length, first in zip(lengths, firsts):
        if first < -INT32_MAX - 1 or first + length > INT32_MAX:
            raise ProgramLimitError(f"array lower bound is too large: {first}")


def _unexpected(text: str, end: str) -> InvalidTextError:
    if end not in ",{}":
        return _malformed(text, "Unexpected array element.")
    return _malformed(text, f'Unexpected "{end}" character.' if end else "Unexpected end of input.")


def _malformed(text: str, detail: str) -> InvalidTextError:
    return InvalidTextError(f'malformed array literal: "{text}"', detail=detail)


def text_of_items(items: Array | list[Any], delimiter: str = ",") -> str:
    """Return the text of an array from those of its items."""
    if delimiter != ",":
        swap = _comma_swap(delimiter)
        return swap(text_of_items(map_items(swap, tuple(items) if isinstance(items, list) else items)))
    words = ["NULL" if item is None else item if _BARE.fullmatch(item) else _quoted(item) for item in items]
    if not isinstance(items, ShapedArray):
        return _braced(words)
    text: str = nested(shaped_like(items, words), _braced)
    return text if set(items.firsts) == {1} else f"{text_of_bounds(items)}={text}"


def text_of_bounds(array: Array) -> str:
    """Return the bounds of all dimensions, such as `[0:1][1:3]`."""
    return "".join([f"[{first}:{first + length - 1}]" for first, length in zip(firsts_of(array), lengths_of(array))])


def _braced(words: list[str]) -> str:
    return "{" + ",".join(words) + "}"


def _quoted(item: str) -> str:
    return '"' + item.replace("\\", "\\\\").replace('"', '\\"') + '"'
