"""Integers in bases 2 and 8, checksums, and the error and gamma functions."""

import math
import zlib
from collections.abc import Callable
from functools import cache, partial

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.functions.registry import define

_CASTAGNOLI = 0x82F6_3B78
_WORD = 0xFFFF_FFFF


def _digits(form: str, bits: int, value: int) -> str:
    return format(value % (1 << bits), form)


@cache
def _remainder(byte: int) -> int:
    for _ in range(8):
        byte = byte >> 1 ^ _CASTAGNOLI * (byte & 1)
    return byte


def _crc32c(data: bytes) -> int:
    total = _WORD
    for byte in data:
        total = _remainder((total ^ byte) & 0xFF) ^ total >> 8
    return total ^ _WORD


def _in_range(function: Callable[[float], float], value: float) -> float:
    try:
        result = function(value)
    except (ValueError, OverflowError):
        raise NumericOutOfRangeError("value out of range: overflow") from None
    if not result and function is math.gamma:
        raise NumericOutOfRangeError("value out of range: underflow")
    return result


for _name, _form in (("to_bin", "b"), ("to_oct", "o")):
    for _code, _bits in (("int4", 32), ("int8", 64)):
        define(f"{_name}({_code}) -> text since=4", engine="{udf}", evaluate=partial(_digits, _form, _bits))
for _name, _checksum in (("crc32", zlib.crc32), ("crc32c", _crc32c)):
    define(f"{_name}(bytea) -> int8 since=4", engine="{udf}", evaluate=_checksum)
for _function in (math.erf, math.erfc, math.gamma, math.lgamma):
    define(f"{_function.__name__}(float8) -> float8 since=4", engine="{udf}", evaluate=partial(_in_range, _function))
