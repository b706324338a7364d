"""Functions and operators of MACADDR."""

import operator
from collections.abc import Callable

from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.macaddr import address_of, bytes_of


def _bitwise(combine: Callable[[int, int], int]) -> Callable[[str, str], str]:
    return lambda one, other: address_of(bytes(map(combine, bytes_of(one), bytes_of(other))))


define("&(macaddr, macaddr) -> macaddr", engine="{udf}", evaluate=_bitwise(operator.and_))
define("|(macaddr, macaddr) -> macaddr", engine="{udf}", evaluate=_bitwise(operator.or_))
define("~(macaddr) -> macaddr", engine="{udf}", evaluate=lambda address: address_of(bytes([byte ^ 0xFF for byte in bytes_of(address)])))
define("trunc(macaddr) -> macaddr", engine="(left({0}, 9) || '00:00:00')", evaluate=lambda address: address[:9] + "00:00:00")
