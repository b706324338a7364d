"""Functions and operators of MACADDR and MACADDR8."""

import operator
from collections.abc import Callable

from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.macaddr import bytes_of


def _bitwise(combine: Callable[[int, int], int]) -> Callable[[str, str], str]:
    return lambda one, other: bytes(map(combine, bytes_of(one), bytes_of(other))).hex(":")


def _inverted(address: str) -> str:
    return bytes([byte ^ 0xFF for byte in bytes_of(address)]).hex(":")


def _define(code: str, zeros: str) -> None:
    define(f"&({code}, {code}) -> {code}", engine="{udf}", evaluate=_bitwise(operator.and_))
    define(f"|({code}, {code}) -> {code}", engine="{udf}", evaluate=_bitwise(operator.or_))
    define(f"~({code}) -> {code}", engine="{udf}", evaluate=_inverted)
    define(f"trunc({code}) -> {code}", engine=f"(left({{0}}, 9) || '{zeros}')", evaluate=lambda address: address[:9] + zeros)


_define("macaddr", "00:00:00")
_define("macaddr8", "00:00:00:00:00")
define("macaddr8_set7bit(macaddr8) -> macaddr8", engine="{udf}", evaluate=lambda address: f"{int(address[:2], 16) | 2:02x}{address[2:]}")
