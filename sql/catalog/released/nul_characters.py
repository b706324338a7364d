"""Reads descriptors in which a released version stored a NUL character, for instance in the name of an imported column.

No text value can hold such a name, so the system tables and dumps would fail.  Each NUL is read as the sign ␀.
"""

from collections.abc import Callable
from typing import Any, TypeVar

import msgspec

T = TypeVar("T")
_SIGN = "\u2400"


def decode_without_nul(decode: Callable[[bytes], T], stored: bytes) -> T:
    """Decode MessagePack, with another sign for each NUL in its strings.  Raises msgspec.DecodeError."""
    found = decode(stored)
    if b"\\u0000" not in msgspec.json.encode(found):
        return found
    return decode(msgspec.msgpack.encode(_replaced(msgspec.msgpack.decode(stored))))


def _replaced(value: Any) -> Any:
    if isinstance(value, str):
        return value.replace("\0", _SIGN)
    if isinstance(value, dict):
        return {_replaced(key): _replaced(item) for key, item in value.items()}
    return [_replaced(item) for item in value] if isinstance(value, list) else value
