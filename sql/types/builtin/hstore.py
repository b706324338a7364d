"""HSTORE, of the extension hstore: keys with values, which are texts or NULL.

    b=>2, aa => NULL, b=>3    ─▶    "b"=>"2", "aa"=>NULL

A value is its text as PostgreSQL prints it: shorter keys first, and each key once.

Not here: its functions and operators (`dsdb.sql.functions.extensions.hstore`).
"""

import io
import json
import re
import struct
from collections.abc import Callable, Iterable, Mapping
from itertools import accumulate
from typing import Any, TypeAlias

from dsdb.sql.errors import ArraySubscriptError, InvalidParameterError, NullNotAllowedError, SqlSyntaxError
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.json_text import normalised, quoted
from dsdb.sql.types.sql_type import Cast, CastContext, Conversion, SqlType, TypeDefinition, TypeName, define_casts, define_types
from dsdb.storage.arrays import Array, lengths_of

Pairs: TypeAlias = dict[str, str | None]

# The patterns are texts, which `re` compiles at their first use, so that they cost nothing when a node starts.
_BLANKS = " \t\n\r\f"
_QUOTED = r'"(?:[^"\\]++|\\.)*+"'
_KEY = rf'{_QUOTED}|(?!")(?:[^=\\{_BLANKS}]|\\.)++'
_VALUE = rf'{_QUOTED}|(?!"),?+(?:[^,\\{_BLANKS}]|\\.)++|,'
_WRITTEN_PAIR = rf"(?s)[{_BLANKS}]*+({_KEY})[{_BLANKS}]*+=>[{_BLANKS}]*+({_VALUE})[{_BLANKS}]*+(?:,|\Z)"
_STORED_PAIR = rf"(?s)({_QUOTED})=>({_QUOTED}|NULL)"
_LENGTH = struct.Struct(">i")
"""Stands before each text in the binary form, and is -1 for NULL."""


def pairs_of(value: str) -> Pairs:
    """Return the pairs of a value, in their order."""
    return {_unquoted(key): None if item == "NULL" else _unquoted(item) for key, item in re.findall(_STORED_PAIR, value)}


def hstore_of(pairs: Mapping[str, str | None]) -> str:
    """Return the value that has some pairs."""
    keys = sorted(pairs, key=lambda key: (len(key.encode()), key))
    return ", ".join([f"{_quoted(key)}=>{_quoted(pairs[key])}" for key in keys])


def from_items(items: Iterable[tuple[str | None, str | None]]) -> str:
    """Return the value of keys and values.  The first of equal keys counts.  Raises NullNotAllowedError."""
    pairs: Pairs = {}
    for key, item in items:
        if key is None:
            raise NullNotAllowedError("null value not allowed for hstore key")
        pairs.setdefault(key, item)
    return hstore_of(pairs)


def from_array(array: Array) -> str:
    """Return the value of keys and values in turn, or in two columns.  Raises ArraySubscriptError, NullNotAllowedError."""
    lengths = lengths_of(array)
    if lengths[1:] not in ((), (2,)):
        raise ArraySubscriptError("array must have two columns" if len(lengths) == 2 else "wrong number of array subscripts")
    if len(array) % 2:
        raise ArraySubscriptError("array must have even number of elements")
    return from_items(zip(array[::2], array[1::2]))


def as_json(value: str, write: Callable[[str], str] = quoted) -> str:
    """Return a value as a JSON object.  write: returns the JSON of a text that is the value of a key."""
    return "{" + ", ".join([f"{quoted(key)}: {'null' if item is None else write(item)}" for key, item in pairs_of(value).items()]) + "}"


def _from_json(text: str) -> str:
    """Convert an object of strings and nulls.  Our driver sends a dict as JSONB."""
    found = json.loads(text)
    if not isinstance(found, dict) or not all(item is None or isinstance(item, str) for item in found.values()):
        raise InvalidParameterError("only an object of strings and nulls converts to hstore")
    return hstore_of(found)


def _quoted(text: str | None) -> str:
    return "NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _unquoted(word: str) -> str:
    text = word[1:-1] if word[0] == '"' else word
    return re.sub(r"(?s)\\(.)", r"\1", text) if "\\" in text else text


def _send(value: str) -> bytes:
    pairs = pairs_of(value)
    texts = [None if text is None else text.encode() for pair in pairs.items() for text in pair]
    return _LENGTH.pack(len(pairs)) + b"".join([_LENGTH.pack(-1) if text is None else _LENGTH.pack(len(text)) + text for text in texts])


def _receive(data: bytes) -> str:
    stream, texts = io.BytesIO(data), list[str | None]()
    (count,) = _LENGTH.unpack(stream.read(_LENGTH.size))
    for _ in range(2 * count):
        (length,) = _LENGTH.unpack(stream.read(_LENGTH.size))
        if length > len(data) - stream.tell():
            raise ValueError("a text of an hstore is cut off")
        texts.append(None if length < 0 else decode_value(stream.read(length)))
    if count < 0 or stream.read(1):
        raise ValueError("wrong number of pairs in an hstore")
    return from_array(tuple(texts))


def _key(value: str) -> bytes:
    """Return bytes in PostgreSQL's order: by all texts joined, then by their number, then by where each ends, with NULL after ""."""
    texts = [text for pair in pairs_of(value).items() for text in pair]
    parts = [(text or "").encode() for text in texts]
    ends = [_LENGTH.pack(2 * end + (text is None)) for end, text in zip(accumulate(map(len, parts)), texts)]
    return b"".join([*parts, b"\0", _LENGTH.pack(len(texts)), *ends])


class _Hstore(TypeDefinition):
    extension = "hstore"
    has_one_spelling = True
    has_order_operators = False

    def parse(self, text: str, type_: SqlType) -> str:
        items, at, pattern = list[tuple[str, str | None]](), 0, re.compile(_WRITTEN_PAIR)
        while (pair := pattern.match(text, at)) is not None:
            item = _unquoted(pair[2])
            items.append((_unquoted(pair[1]), None if pair[2][0] != '"' and item.lower() == "null" else item))
            at = pair.end()
        if rest := text[at:].strip(_BLANKS):
            raise SqlSyntaxError(f'syntax error in hstore, near "{rest[:40]}"', hint='Write pairs as key=>value, "other key"=>NULL.')
        return from_items(items)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _send

    def receiver(self, type_: SqlType) -> Callable[[bytes], str]:
        return _receive

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _key

    def loader(self, type_: SqlType) -> Conversion:
        return pairs_of


define_types(_Hstore(TypeName.HSTORE, "hstore", "hstore 13130 13131 -1 U f i x 0 13132 13133 13134 13135"))
HSTORE = SqlType(TypeName.HSTORE)
define_casts(
    Cast(
        TypeName.ARRAY, HSTORE.name, CastContext.EXPLICIT, lambda _, __: from_array, '"py hstore(text[])"({0})', frozenset({TypeName.TEXT})
    ),
    Cast(HSTORE.name, TypeName.JSON, CastContext.EXPLICIT, lambda _, __: as_json, "{udf}"),
    Cast(HSTORE.name, TypeName.JSONB, CastContext.EXPLICIT, lambda _, __: lambda value: normalised(as_json(value)), "{udf}"),
    Cast(TypeName.JSONB, HSTORE.name, CastContext.ASSIGNMENT, lambda _, __: _from_json, "{udf}"),
)
