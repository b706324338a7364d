"""Functions and operators on bit strings, whose values are texts of the digits 0 and 1.

Invariants:
- Bits are counted from the left, from 0 in get_bit and set_bit, and from 1 elsewhere.

Not here: bits of integers (`operators`), casts (`casts`).
"""

import operator
from collections.abc import Callable
from functools import reduce

from dsdb.sql.errors import ArraySubscriptError, BitLengthError, InvalidParameterError, SubstringError
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.types.sql_type import BIT, TEXT


def _bitwise(word: str, combine: Callable[[int, int], int]) -> Callable[[str, str], str]:
    def evaluate(left: str, right: str) -> str:
        if len(left) != len(right):
            raise BitLengthError(f"cannot {word} bit strings of different sizes")
        return format(combine(int(left, 2), int(right, 2)), f"0{len(left)}b") if left else ""

    return evaluate


def _inverted(bits: str) -> str:
    return bits.translate({48: "1", 49: "0"})


def _shifted(bits: str, count: int) -> str:
    """Shift to the left, or to the right by a negative count."""
    count = max(-len(bits), min(count, len(bits)))
    return bits[count:] + "0" * count if count >= 0 else "0" * -count + bits[:count]


def _part(bits: str, start: int, length: int | None = None) -> str:
    if length is not None and length < 0:
        raise SubstringError("negative substring length not allowed")
    end = len(bits) if length is None else start - 1 + length
    return bits[max(start - 1, 0) : max(end, 0)]


def _overlaid(bits: str, new: str, start: int, length: int | None = None) -> str:
    if start <= 0:
        raise SubstringError("negative substring length not allowed")
    return bits[: start - 1] + new + _part(bits, start + (len(new) if length is None else length))


def _check_place(place: int, length: int) -> None:
    if not 0 <= place < length:
        raise ArraySubscriptError(f"bit index {place} out of valid range (0..{length - 1})")


def _bit_at(bits: str, place: int) -> int:
    _check_place(place, len(bits))
    return int(bits[place])


def _with_bit(bits: str, place: int, bit: int) -> str:
    _check_place(place, len(bits))
    if bit not in (0, 1):
        raise InvalidParameterError("new bit must be 0 or 1")
    return f"{bits[:place]}{bit}{bits[place + 1 :]}"


def _define_operators() -> None:
    for name, word, combine in (("&", "AND", operator.and_), ("|", "OR", operator.or_), ("#", "XOR", operator.xor)):
        evaluate = _bitwise(word, combine)
        define(f"{name}(bit, bit) -> bit", duckdb="{udf}", evaluate=evaluate)
        combined = define_udf(f"bits {word}", [TEXT], BIT, lambda joined, evaluate=evaluate: reduce(evaluate, joined.split(",")))
        # DuckDB's own aggregates take its type BIT, which has no empty value.
        define(
            f"bit_{word.lower()}(bit) -> bit",
            duckdb=f"{combined}(string_agg({{d}}{{0}}, ','){{c}})",
            kind=FunctionKind.AGGREGATE,
            strict=False,
        )
    define("~(bit) -> bit", duckdb="translate({0}, '01', '10')", evaluate=_inverted)
    define("<<(bit, int4) -> bit", duckdb="{udf}", evaluate=_shifted)
    define(">>(bit, int4) -> bit", duckdb="{udf}", evaluate=lambda bits, count: _shifted(bits, -count))
    define("||(varbit, varbit) -> varbit", duckdb="({0} || {1})", evaluate=operator.add)


def _define_functions() -> None:
    for name in ("length", "bit_length"):
        define(f"{name}(bit) -> int4", duckdb="CAST(length({0}) AS INTEGER)", evaluate=len)
    define("octet_length(bit) -> int4", duckdb="CAST((length({0}) + 7) // 8 AS INTEGER)", evaluate=lambda bits: (len(bits) + 7) // 8)
    define("bit_count(bit) -> int8", duckdb="length(replace({0}, '0', ''))", evaluate=lambda bits: bits.count("1"))
    define(
        "position(bit, bit) -> int4",
        duckdb="CAST(strpos({0}, {1}) * CAST({0} <> '' AS INTEGER) AS INTEGER)",
        evaluate=lambda bits, part: bits.find(part) + 1 if bits else 0,
    )
    define("get_bit(bit, int4) -> int4", duckdb="{udf}", evaluate=_bit_at)
    define("set_bit(bit, int4, int4) -> bit", duckdb="{udf}", evaluate=_with_bit)
    define("substring(bit, int4) -> bit", duckdb="{udf}", evaluate=_part)
    define("substring(bit, int4, int4) -> bit", duckdb="{udf}", evaluate=_part)
    define("overlay(bit, bit, int4) -> bit", duckdb="{udf}", evaluate=_overlaid)
    define("overlay(bit, bit, int4, int4) -> bit", duckdb="{udf}", evaluate=_overlaid)


_define_operators()
_define_functions()
