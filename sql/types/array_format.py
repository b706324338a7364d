"""The text form of arrays, as PostgreSQL reads and writes it: `{1,NULL,"a b"}`.

Not here: the text form of the items (`text_format`).
"""

import re
from collections.abc import Sequence

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError


def repeated(pattern: str) -> str:
    """Return a regular expression for any number of a pattern, which never gives one back and so needs no memory for them.

    Python before 3.11.5 keeps the characters of a repetition that fails halfway, unless another alternative follows.
    """
    return f"(?:{pattern}|(?!))*+"


_BLANK = r"[ \t\n\r\v\f]*"
_BOUNDS = re.compile(rf"{_BLANK}((?:\[[+-]?\d+(?::[+-]?\d+)?\]{_BLANK})+)={_BLANK}")
_ITEM = re.compile(
    rf"""{_BLANK}(?:
    "(?P<quoted>(?:[^"\\]|\\.)*)"
    | (?P<plain>(?:[^"\\{{}},\s]|\\.)(?:[^"\\{{}},]|\\.)*)
    )?{_BLANK}(?P<end>[,{{}}"]|$)""",
    re.DOTALL | re.VERBOSE | re.ASCII,
)
_IN_QUOTES = repeated(r'[^"\\]++|\\.')
_USUAL_ITEM = re.compile(rf'"{_IN_QUOTES}"|NULL(?=[,}}])|(?![nN][uU][lL][lL][,}}])[^"\\{{}},\s]++', re.DOTALL)
_USUAL = re.compile(rf"\{{(?:{_USUAL_ITEM.pattern}){repeated(f',(?:{_USUAL_ITEM.pattern})')}\}}", re.DOTALL)
"""An array as programs write it, without blanks or escapes outside of quotes.  It is split without a step for each item."""
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_QUOTED = re.compile(r'[\s"\\{},]|\A\Z|\Anull\Z', re.IGNORECASE | re.ASCII)


_decode_items = msgspec.json.Decoder(list[msgspec.Raw]).decode
_decode_text = msgspec.json.Decoder(str).decode


def text_of_json(text: str) -> str:
    """Return the text form of an array that is written in JSON, and any other text as it is."""
    if not text.startswith("["):
        return text
    try:
        items = [bytes(item) for item in _decode_items(text)]
        return text_of_items([None if item == b"null" else _decode_text(item) if item[:1] == b'"' else item.decode() for item in items])
    except msgspec.MsgspecError:
        return text


def items_of_text(text: str) -> list[str | None]:
    """Return the texts of an array's items.

    Raises: InvalidTextError; FeatureNotSupportedError for several dimensions, and for a first subscript other than 1.
    """
    if _USUAL.fullmatch(text):
        if '"' not in text:
            return [None if item == "NULL" else item for item in text[1:-1].split(",")]
        found_items = _USUAL_ITEM.findall(text)
        return [None if item == "NULL" else _unquoted(item) if item[0] == '"' else item for item in found_items]
    bounds = _BOUNDS.match(text)
    at = bounds.end() if bounds else len(text) - len(text.lstrip())
    if text[at : at + 1] != "{":
        raise _malformed(text, 'Array value must start with "{" or dimension information.')
    items: list[str | None] = []
    at += 1
    while True:
        found = _ITEM.match(text, at)
        if found is None:
            raise _malformed(text, "Unexpected end of input.")
        quoted, plain, end = found["quoted"], found["plain"], found["end"]
        at = found.end()
        if quoted is None and plain is None:
            if end == "{":
                raise several_dimensions()
            if end != "}" or items:
                raise _unexpected(text, end)
            break
        if end not in (",", "}"):
            raise _unexpected(text, end)
        if quoted is not None:
            items.append(_ESCAPED.sub(r"\1", quoted))
        else:
            items.append(None if plain.rstrip().lower() == "null" else _ESCAPED.sub(r"\1", _trimmed(plain)))
        if end == "}":
            break
    if text[at:].strip():
        raise _malformed(text, "Junk after closing right brace.")
    if bounds:
        _check_bounds(text, bounds[1], len(items))
    return items


def _unquoted(item: str) -> str:
    return _ESCAPED.sub(r"\1", item[1:-1]) if "\\" in item else item[1:-1]


def _trimmed(plain: str) -> str:
    """Remove the blanks at the end, but not one after a backslash."""
    kept = plain.rstrip()
    backslashes = len(kept) - len(kept.rstrip("\\"))
    return kept + plain[len(kept) : len(kept) + 1] if backslashes % 2 else kept


def _check_bounds(text: str, bounds: str, count: int) -> None:
    found = re.findall(r"\[([+-]?\d+)(?::([+-]?\d+))?\]", bounds)
    if len(found) > 1:
        raise several_dimensions()
    first, last = (int(number) for number in (found[0] if found[0][1] else ("1", found[0][0])))
    if last - first + 1 != count:
        raise _malformed(text, "Specified array dimensions do not match array contents.")
    if first != 1:
        raise other_first_subscript(first)


def several_dimensions() -> FeatureNotSupportedError:
    """Return the error for an array of arrays."""
    return FeatureNotSupportedError("arrays of several dimensions are not supported", hint="Use an array of one dimension, or rows.")


def other_first_subscript(first: int) -> FeatureNotSupportedError:
    """Return the error for an array whose first subscript is not 1."""
    return FeatureNotSupportedError(f"an array that begins at subscript {first} is not supported", hint="Arrays begin at 1.")


def _unexpected(text: str, end: str) -> InvalidTextError:
    if end == '"':
        return _malformed(text, "Unexpected array element.")
    return _malformed(text, f'Unexpected "{end}" character.' if end else "Unexpected end of input.")


def _malformed(text: str, detail: str) -> InvalidTextError:
    return InvalidTextError(f'malformed array literal: "{text}"', detail=detail)


def text_of_items(items: Sequence[str | None]) -> str:
    """Return the text of an array from those of its items."""
    return "{" + ",".join(["NULL" if item is None else _quoted(item) if _QUOTED.search(item) else item for item in items]) + "}"


def _quoted(item: str) -> str:
    return '"' + item.replace("\\", "\\\\").replace('"', '\\"') + '"'
