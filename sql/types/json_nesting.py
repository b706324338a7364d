"""Measures, reads, walks and prints nested JSON without recursion.

The libraries are far faster, but stop at a depth that depends on the interpreter and on the caller's stack.  So their callers come here
after a RecursionError.

Not here: the limits on depth (`json_text`).
"""

import json
import re
from array import array
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from typing import Any

_STRING = r'"[^"\\]*(?:\\.[^"\\]*)*"'
_TOKEN = re.compile(rf'{_STRING}|[^][{{}},:" \t\n\r]+|[^ \t\n\r]')
_STRUCTURE = re.compile(rf'{_STRING}|[][{{}},:"]')
_CLOSING = {"[": "]", "{": "}"}
_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
_OTHER_BYTES = bytes(range(256)).translate(None, b'[{]}"')


def is_deeper(text: str, depth: int) -> bool:
    """Tell whether a text has more arrays and objects within each other than a number."""
    if len(text) <= depth:
        return False
    unescaped = text.replace("\\\\", "").replace('\\"', "") if "\\" in text else text
    steps = unescaped.encode(errors="replace").translate(_STEPS, _OTHER_BYTES)
    if steps.count(1) <= depth:
        return False
    return max(accumulate(array("b", b"".join(steps.replace(b'""', b"").split(b'"')[::2])), initial=0)) > depth


# ---- Reading ----


def decoded(decode: Callable[[str], Any], text: str, make_object: Callable[[list[Any]], Any] = dict) -> Any:
    """Return what a decoder gives for a text of any depth.  make_object: its hook for pairs.  Raises its errors, and JSONDecodeError."""
    try:
        return decode(text)
    except RecursionError:
        return read_nested(text, decode, make_object)


def read_nested(text: str, read_scalar: Callable[[str], Any], make_object: Callable[[list[Any]], Any]) -> Any:
    """Read a text.  read_scalar: gets the text of each scalar and key.  Raises its errors, and JSONDecodeError."""
    closing, items, outer = "", list[Any](), list[tuple[str, list[Any]]]()
    is_after_item = False
    for found in _TOKEN.finditer(text):
        token, is_after_key = found[0], closing == "}" and len(items) % 2 == 1
        if token == closing and (is_after_item or not items) and not is_after_key:
            value = items if closing == "]" else make_object(list(zip(items[::2], items[1::2])))
            (closing, items), is_after_item = outer.pop(), True
            items.append(value)
        elif is_after_item and outer and token == (":" if is_after_key else ","):
            is_after_item = False
        elif is_after_item or token in "]},:" or (closing == "}" and not is_after_key and token[0] != '"'):
            raise json.JSONDecodeError("unexpected text", text, found.start())
        elif token in _CLOSING:
            outer.append((closing, items))
            closing, items = _CLOSING[token], []
        else:
            items.append(read_scalar(token))
            is_after_item = True
    if outer or not items:
        raise json.JSONDecodeError("unexpected end", text, len(text))
    return items[0]


def split_parts(text: str, begin: int = 0) -> tuple[list[str], int]:
    """Return the texts of an array's elements, or of an object's keys and values in turn, and its end.  Raises JSONDecodeError if none."""
    parts, depth = list[str](), 0
    for found in _STRUCTURE.finditer(text, begin):
        if (sign := found[0]) == '"':
            break
        depth += sign in "[{"
        if depth == 1 and sign[0] != '"':
            parts.append(text[begin : found.start()].strip(" \t\n\r"))
            begin = found.end()
        depth -= sign in "]}"
        if not depth:
            return [part for part in parts if part], found.end()
    raise json.JSONDecodeError("unexpected end", text, len(text))


# ---- Values ----


def containers_in(value: Any) -> Iterator[Any]:
    """Yield the lists and dictionaries of a value, the outer ones first.  The caller may change each before it asks for the next."""
    waiting = [value]
    while waiting:
        if isinstance(value := waiting.pop(), dict | list):
            yield value
            waiting += value.values() if isinstance(value, dict) else value


def encoded(encode: Callable[[Any], str], value: Any) -> str:
    """Return what an encoder gives for a value of any depth.  Raises its errors, and ValueError if the value contains itself."""
    try:
        return encode(value)
    except RecursionError:
        return printed(value, encode)


def printed(
    value: Any,
    scalar_text: Callable[[Any], str],
    *,
    keys_of: Callable[[dict[Any, Any]], Iterable[Any]] = iter,
    separators: tuple[str, str] = (", ", ": "),
    indent: str = "",
) -> str:
    """Print a value.  keys_of: orders the keys of an object; indent: of each level, if items have lines of their own."""
    pieces: list[str] = []
    # For each open container by its id: its remaining items with the text before each, and its end.
    opened: dict[int, tuple[Iterator[tuple[str, Any]], str]] = {0: (iter([("", value)]), "")}
    while opened:
        for before, item in next(reversed(opened.values()))[0]:
            if not isinstance(item, dict | list | tuple):
                pieces += before, scalar_text(item)
                continue
            if id(item) in opened:
                raise ValueError("the value contains itself")
            if isinstance(item, dict):
                opening, parts = "{", [(scalar_text(str(key)) + separators[1], item[key]) for key in keys_of(item)]
            else:
                opening, parts = "[", [("", part) for part in item]
            margin = "\n" + indent * (len(opened) - 1) if indent else ""
            parts = [(f"{separators[0] if at else ''}{margin}{indent}{label}", part) for at, (label, part) in enumerate(parts)]
            opened[id(item)] = iter(parts), margin + _CLOSING[opening]
            pieces += before, opening
            break
        else:
            pieces.append(opened.popitem()[1][1])
    return "".join(pieces)
