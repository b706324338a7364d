"""Less common mathematical functions: integers in bases 2 and 8, checksums, erf() and gamma(), and trigonometry in degrees.

Invariants:
- In degrees, results that a double can hold are exact: sind(30) is 0.5.  So each function is scaled by its value at such a point.
"""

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
    except ValueError, OverflowError:
        raise NumericOutOfRangeError("value out of range: overflow") from None
    if not result and function is math.gamma:
        raise NumericOutOfRangeError("value out of range: underflow")
    return result


for _name, _form in (("to_bin", "b"), ("to_oct", "o")):
    for _code, _bits in (("int4", 32), ("int8", 64)):
        define(f"{_name}({_code}) -> text since=4", duckdb="{udf}", evaluate=partial(_digits, _form, _bits))
for _name, _checksum in (("crc32", zlib.crc32), ("crc32c", _crc32c)):
    define(f"{_name}(bytea) -> int8 since=4", duckdb="{udf}", evaluate=_checksum)
for _function in (math.erf, math.erfc, math.gamma, math.lgamma):
    define(f"{_function.__name__}(float8) -> float8 since=4", duckdb="{udf}", evaluate=partial(_in_range, _function))


# ---- Angles in degrees ----

_RADIANS = math.pi / 180


def _small_sine(angle: float) -> float:
    """Return the sine for 0 to 30 degrees."""
    return math.sin(angle * _RADIANS) / math.sin(30 * _RADIANS) / 2


def _large_cosine(angle: float) -> float:
    """Return the cosine for 0 to 60 degrees."""
    return 1 - (1 - math.cos(angle * _RADIANS)) / (1 - math.cos(60 * _RADIANS)) / 2


def _sine_and_cosine(angle: float) -> tuple[float, float]:
    if math.isinf(angle):
        raise NumericOutOfRangeError("input is out of range")
    angle = math.fmod(angle, 360)
    sine_sign, cosine_sign, angle = (-1 if angle < 0 else 1), 1, abs(angle) if angle else angle
    if angle > 180:
        sine_sign, angle = -sine_sign, 360 - angle
    if angle > 90:
        cosine_sign, angle = -1, 180 - angle
    sine = _small_sine(angle) if angle <= 30 else _large_cosine(90 - angle)
    cosine = _large_cosine(angle) if angle <= 60 else _small_sine(90 - angle)
    return sine_sign * sine, cosine_sign * cosine


def _ratio(above: float, below: float) -> float:
    """Return a tangent or cotangent, which is never a negative zero."""
    sine, cosine = _sine_and_cosine(45)
    quotient = above / below if below else math.copysign(math.inf, above) * math.copysign(1, below)
    return quotient / (sine / cosine) + 0.0


def _from_sine(value: float) -> float:
    """Return the angle of a sine of up to 0.5."""
    return math.asin(value) / math.asin(0.5) * 30


def _from_cosine(value: float) -> float:
    """Return the angle of a cosine of at least 0.5."""
    return math.acos(value) / math.acos(0.5) * 60


def _size(value: float) -> float:
    if abs(value) > 1:
        raise NumericOutOfRangeError("input is out of range")
    return abs(value)


def _arc_sine(value: float) -> float:
    size = _size(value)
    return math.copysign(_from_sine(size) if size <= 0.5 else 90 - _from_cosine(size), value)


def _arc_cosine(value: float) -> float:
    size = _size(value)
    return 90 - _arc_sine(value) if value <= 0.5 else _from_cosine(size)


def _define_all() -> None:
    for name, function in (
        ("sind", lambda angle: _sine_and_cosine(angle)[0]),
        ("cosd", lambda angle: _sine_and_cosine(angle)[1]),
        ("tand", lambda angle: _ratio(*_sine_and_cosine(angle))),
        ("cotd", lambda angle: _ratio(*reversed(_sine_and_cosine(angle)))),
        ("asind", _arc_sine),
        ("acosd", _arc_cosine),
        ("atand", lambda value: math.atan(value) / math.atan(1) * 45),
    ):
        define(f"{name}(float8) -> float8 since=4", duckdb="{udf}", evaluate=function)
    define("atan2d(float8, float8) -> float8 since=4", duckdb="{udf}", evaluate=lambda y, x: math.atan2(y, x) / math.atan(1) * 45)


_define_all()
