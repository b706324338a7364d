"""Reads parts of JSON texts: members of objects, elements of arrays, and scalars as text.

    member('{"a": [1, 2]}', 'a')       '[1, 2]'
    element('[1, 2]', -1)              '2'
    as_text('"two"')                   'two'          as_text('null') is None

Invariants:
- A part is cut out of the text, so JSON keeps its spelling, and a part of a JSONB is a JSONB.
"""

import json
import re
from collections.abc import Sequence
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.errors import InvalidTextError, UnsupportedEscapeError
from dsdb.sql.types.json_nesting import containers_in, printed, read_nested, split_parts

_read_members = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_read_elements = msgspec.json.Decoder(list[msgspec.Raw]).decode
_string = msgspec.json.Decoder(str).decode
_BLANKS = " \t\n\r"
Path: TypeAlias = Sequence[str | None]
"""The items of a text[]: keys, or the steps of a path."""


def _members(text: str) -> dict[str, msgspec.Raw]:
    try:
        return _read_members(text)
    except RecursionError:
        parts, _ = split_parts(text)
        return dict(zip(map(_string, parts[::2]), map(msgspec.Raw, parts[1::2])))


def _elements(text: str) -> list[msgspec.Raw]:
    try:
        return _read_elements(text)
    except RecursionError:
        return list(map(msgspec.Raw, split_parts(text)[0]))


def outer_level(text: str) -> Any:
    """Return a JSONB as a dict or a list whose items stay texts, as `Raw`.  A scalar stays one itself.  `jsonb_text` prints all three."""
    return _members(text) if text[0] == "{" else _elements(text) if text[0] == "[" else msgspec.Raw(text.encode())


def members(text: str) -> dict[str, str] | None:
    """Return the members of an object, or None for other values."""
    if text.lstrip(_BLANKS)[0] != "{":
        return None
    try:
        return {key: bytes(part).decode() for key, part in _members(text).items()}
    except msgspec.DecodeError:
        raise _half_pair() from None


def elements(text: str) -> list[str] | None:
    """Return the elements of an array, or None for other values."""
    return [bytes(part).decode() for part in _elements(text)] if text.lstrip(_BLANKS)[0] == "[" else None


def member(text: str, key: str) -> str | None:
    """Return a member of an object, or None if there is none."""
    if text.lstrip(_BLANKS)[0] != "{":
        return None
    try:
        part = _members(text).get(key)
    except msgspec.DecodeError:
        raise _half_pair() from None
    return None if part is None else bytes(part).decode()


def element(text: str, index: int) -> str | None:
    """Return an element of an array, or None if there is none.  Negative indexes count from the end."""
    if text.lstrip(_BLANKS)[0] != "[":
        return None
    parts = _elements(text)
    return bytes(parts[index]).decode() if -len(parts) <= index < len(parts) else None


def jsonb_element(text: str, index: int) -> str | None:
    """Return an element of a JSONB array.  A scalar is its own element 0, as in PostgreSQL, which stores it in an array."""
    return element(text if text[0] in "[{" else f"[{text}]", index)


def strip_nulls(text: str, in_arrays: bool = False) -> str:
    """Remove the members of objects that are null, perhaps such elements too, and all blanks between values."""

    def make_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
        found = {json.dumps(_string(key), ensure_ascii=False): part for key, part in pairs}
        return {key: part for key, part in found.items() if part != "null"}

    try:
        value = read_nested(text, str, make_object)
    except msgspec.DecodeError:
        raise _half_pair() from None
    for each in containers_in(value) if in_arrays else ():
        if isinstance(each, list):
            each[:] = [item for item in each if item != "null"]
    return printed(value, str, separators=(",", ":"))


def _half_pair() -> InvalidTextError:
    return InvalidTextError("invalid input syntax for type json", detail="Unicode high surrogate and low surrogate must be a pair.")


def as_text(text: str | None) -> str | None:
    """Return a JSON value as text: a string without quotes and escapes, and null as None."""
    if text is None:
        return None
    start = text.lstrip(_BLANKS)[0]
    if start == "n":
        return None
    if start != '"':
        return text
    try:
        found = _string(text)
    except msgspec.DecodeError:
        raise _half_pair() from None
    if "\0" in found:
        raise UnsupportedEscapeError("unsupported Unicode escape sequence", detail="\\u0000 cannot be converted to text.")
    return found


INDEX = re.compile(r"\s*[+-]?[0-9]{1,10}", re.ASCII)


def step(text: str, name: str | None) -> str | None:
    """Follow one step of a path: the name of a member, or the index of an element."""
    if text.lstrip(_BLANKS)[0] != "[":
        return None if name is None else member(text, name)
    return element(text, int(name)) if name is not None and INDEX.fullmatch(name) else None


def at_path(text: str, path: Path) -> str | None:
    """Return the part at a path, or None if there is none."""
    found: str | None = text
    for name in path:
        found = None if found is None else step(found, name)
    return found
