"""Functions of BYTEA: its bytes and bits, its digests, and conversions between encodings."""

import hashlib
from functools import partial

from dsdb.sql.errors import (
    ArraySubscriptError,
    CharacterError,
    InvalidParameterError,
    NumericOutOfRangeError,
    SubstringError,
    UntranslatableCharacterError,
)
from dsdb.sql.functions.registry import define
from dsdb.sql.types.encodings import python_encoding


def _check_index(index: int, count: int) -> None:
    if not 0 <= index < count:
        raise ArraySubscriptError(f"index {index} out of valid range, 0..{count - 1}")


def _byte_at(data: bytes, index: int) -> int:
    _check_index(index, len(data))
    return data[index]


def _with_byte(data: bytes, index: int, byte: int) -> bytes:
    _check_index(index, len(data))
    return data[:index] + bytes([byte & 0xFF]) + data[index + 1 :]


def _bit_at(data: bytes, index: int) -> int:
    """Return a bit.  Those of a byte are numbered from its lowest."""
    _check_index(index, len(data) * 8)
    return data[index // 8] >> index % 8 & 1


def _with_bit(data: bytes, index: int, bit: int) -> bytes:
    _check_index(index, len(data) * 8)
    if bit not in (0, 1):
        raise InvalidParameterError("new bit must be 0 or 1")
    return _with_byte(data, index // 8, data[index // 8] & ~(1 << index % 8) | bit << index % 8)


def _overlay(data: bytes, new: bytes, start: int, count: int | None = None) -> bytes:
    if start <= 0:
        raise SubstringError("negative substring length not allowed")
    return data[: start - 1] + new + data[max(start - 1 + (len(new) if count is None else count), 0) :]


def _digest(name: str, data: bytes) -> bytes:
    return hashlib.new(name, data).digest()


def _codec(encoding: str, role: str) -> str:
    codec = python_encoding(encoding)
    if codec is None:
        raise InvalidParameterError(f'invalid {role} encoding name "{encoding}"')
    return codec


def _shown(data: bytes) -> str:
    return " ".join([f"0x{byte:02x}" for byte in data])


def _from_encoding(data: bytes, encoding: str) -> str:
    try:
        text = data.decode(_codec(encoding, "source"))
    except UnicodeDecodeError as error:
        invalid = data[error.start : error.end]
    else:
        if "\0" not in text:
            return text
        invalid = b"\0"
    raise CharacterError(f'invalid byte sequence for encoding "{encoding.upper().replace("-", "")}": {_shown(invalid)}')


def _to_encoding(text: str, encoding: str) -> bytes:
    try:
        return text.encode(_codec(encoding, "destination"))
    except UnicodeEncodeError as error:
        character = f'character with byte sequence {_shown(text[error.start].encode())} in encoding "UTF8"'
        raise UntranslatableCharacterError(f'{character} has no equivalent in encoding "{encoding.upper()}"') from None


def _define_all() -> None:
    for signature, function in (
        ("get_byte(bytea, int4) -> int4", _byte_at),
        ("set_byte(bytea, int4, int4) -> bytea", _with_byte),
        ("get_bit(bytea, int8) -> int4", _bit_at),
        ("set_bit(bytea, int8, int4) -> bytea", _with_bit),
        ("bit_count(bytea) -> int8", lambda data: int.from_bytes(data).bit_count()),
        ("bit_length(bytea) -> int4", lambda data: len(data) * 8),
        ("position(bytea, bytea) -> int4", lambda data, part: data.find(part) + 1),
        ("overlay(bytea, bytea, int4) -> bytea", _overlay),
        ("overlay(bytea, bytea, int4, int4) -> bytea", _overlay),
        ("btrim(bytea, bytea) -> bytea", bytes.strip),
        ("ltrim(bytea, bytea) -> bytea", bytes.lstrip),
        ("rtrim(bytea, bytea) -> bytea", bytes.rstrip),
        *((f"{name}(bytea) -> bytea", partial(_digest, name)) for name in ("sha224", "sha384", "sha512")),
        ("convert_from(bytea, text) -> text", _from_encoding),
        ("convert_to(text, text) -> bytea", _to_encoding),
        ("convert(bytea, text, text) -> bytea", lambda data, source, target: _to_encoding(_from_encoding(data, source), target)),
        ("length(bytea, text) -> int4", lambda data, encoding: len(_from_encoding(data, encoding))),
    ):
        define(signature, duckdb="{udf}", evaluate=function, since=3)
    define("reverse(bytea) -> bytea", duckdb="{udf}", evaluate=lambda data: data[::-1], since=4)


_define_all()


def _as_integer(size: int, name: str, data: bytes) -> int:
    if len(data) > size:
        raise NumericOutOfRangeError(f"{name} out of range")
    return int.from_bytes(data, signed=len(data) == size)


# The casts between integers and BYTEA.  They are calls, so that users can keep their own casts between these types.
for _size, _type in ((2, "smallint"), (4, "integer"), (8, "bigint")):
    define(f"AS_BYTEA(int{_size}) -> bytea since=6", duckdb="{udf}", evaluate=partial(int.to_bytes, length=_size, signed=True))
    define(f"AS_INT{_size}(bytea) -> int{_size} since=6", duckdb="{udf}", evaluate=partial(_as_integer, _size, _type))
define("BINARY_FORM(each) -> bytea since=7", duckdb="{python}", evaluate=lambda types, _: types[0].definition.sender(types[0]), typed=True)
