"""Converts the messages and values of a client whose encoding is not UTF-8, so that all other code sees UTF-8.

Invariants:
- A binary value is converted if it ends with its text, as those of text, enums and JSON do.  Others pass only if their text is ASCII.
- A value that the encoding cannot hold is an error.  In names and messages, such a character becomes a question mark.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from dsdb.protocol.postgres.frames import HEAD_BYTES, message
from dsdb.sql.errors import CharacterError, FeatureNotSupportedError, SqlError
from dsdb.sql.types.encodings import ClientEncoding
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum

_CLIENT_TEXTS = dict(zip(b"QPBDECf", (1, 2, 2, 1, 1, 1, 1)))
"""The number of texts with which a client's message begins, by its type."""
_NODE_TEXTS = dict(zip(b"ENSA", (0, 0, 0, 4)))
"""The place from which a node's message has only texts, by its type."""
_ROW_DESCRIPTION, _COLUMN_BYTES = ord("T"), 18


def from_client(kind: int, data: bytes, encoding: ClientEncoding) -> tuple[int, bytes]:
    """Convert the texts of a message, except for the values of Bind and COPY."""
    if kind not in _CLIENT_TEXTS or data.isascii():
        return kind, data
    *texts, rest = data.split(b"\0", _CLIENT_TEXTS[kind])
    return kind, b"\0".join([*map(encoding.to_utf8, texts), rest])


def for_client(data: bytes, encoding: ClientEncoding) -> bytes:
    """Convert whole messages, except for rows."""
    parts, at = [], 0
    while at < len(data):
        kind, end = data[at], at + 1 + int.from_bytes(data[at + 1 : at + HEAD_BYTES])
        body, at = data[at + HEAD_BYTES : end], end
        if kind in _NODE_TEXTS:
            body = body[: _NODE_TEXTS[kind]] + _shown(body[_NODE_TEXTS[kind] :], encoding)
        elif kind == _ROW_DESCRIPTION:
            body = _columns(body, encoding)
        parts.append(message(bytes([kind]), body))
    return b"".join(parts)


def _shown(text: bytes, encoding: ClientEncoding) -> bytes:
    return text.decode().encode(encoding.codec, "replace")


def _columns(body: bytes, encoding: ClientEncoding) -> bytes:
    parts, at = [body[:2]], 2
    while at < len(body):
        end = body.index(0, at) + 1
        parts += [_shown(body[at:end], encoding), body[end : end + _COLUMN_BYTES]]
        at = end + _COLUMN_BYTES
    return b"".join(parts)


def converting_encoder(
    encode: Callable[[Any], bytes], type_: SqlType, encoding: ClientEncoding, *, is_binary: bool
) -> Callable[[Any], bytes]:
    """Return an encoder that converts its results.  It raises UntranslatableCharacterError, FeatureNotSupportedError."""

    def convert(value: Any) -> bytes:
        data = encode(value)
        if is_binary and (data.isascii() or (text := format_text(value, type_).encode()).isascii()):
            return data
        if is_binary and not _is_text(data, text):
            raise _unsupported(type_, encoding)
        return encoding.from_utf8(data)

    return convert


def decode_binary(data: bytes, type_: SqlType, encoding: ClientEncoding, decode: Callable[[bytes], Datum]) -> Datum:
    """Decode a binary parameter.  Raises FeatureNotSupportedError, and the errors of `decode`."""
    with suppress(CharacterError):
        value = decode(data)
        if data.isascii() or format_text(value, type_).isascii():
            return value
    converted = encoding.to_utf8(data)
    if type_.is_text:
        return decode(converted)
    with suppress(SqlError):
        if b"\0" not in data:  # lengths have such bytes, and would no longer fit
            return decode(converted)
    raise _unsupported(type_, encoding)


def _is_text(data: bytes, text: bytes) -> bool:
    """Tell whether a binary value is its text, perhaps after the number of a version."""
    return data.endswith(text) and len(data) - len(text) <= 1


def _unsupported(type_: SqlType, encoding: ClientEncoding) -> FeatureNotSupportedError:
    message = f"binary values of type {type_} can have only ASCII characters in encoding {encoding.name}"
    return FeatureNotSupportedError(message, hint="Use the text format, or client_encoding UTF8.")
