"""Functions and operators of network addresses.  Most of those for INET also take a CIDR, which converts to it."""

import operator
import struct
from collections.abc import Callable
from typing import Any

from dsdb.sql.errors import InvalidParameterError, NumericOutOfRangeError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.macaddr import bytes_of
from dsdb.sql.types.builtin.networks import V4_BITS, Address, address_of, joined_words
from dsdb.storage.datum import INT64_MAX, INT64_MIN


def _define(signature: str, function: Callable[..., Any], duckdb: str = "{udf}") -> None:
    """Register an overload whose function gets the parts of each address."""

    def evaluate(*values: Any) -> Any:
        return function(*[address_of(value) if type(value) is str else value for value in values])

    define(signature, duckdb=duckdb, evaluate=evaluate)


def _shared_bits(one: Address, other: Address) -> int:
    """Return how many of the first bits of both networks are equal; -1 for different families."""
    return min(one.prefix, other.prefix, one.width - (one.number ^ other.number).bit_length()) if one.width == other.width else -1


def _contains(outer: Address, inner: Address) -> bool:
    return _shared_bits(outer, inner) == outer.prefix


def _bitwise(word: str, combine: Callable[[int, int], int]) -> Callable[[Address, Address], str]:
    def evaluate(one: Address, other: Address) -> str:
        if one.width != other.width:
            raise InvalidParameterError(f"cannot {word} inet values of different sizes")
        return Address(one.width, combine(one.number, other.number), max(one.prefix, other.prefix)).inet()

    return evaluate


def _added(address: Address, count: int) -> str:
    if not 0 <= address.number + count < 1 << address.width:
        raise NumericOutOfRangeError("result is out of range")
    return address._replace(number=address.number + count).inet()


def _distance(one: Address, other: Address) -> int:
    if one.width != other.width:
        raise InvalidParameterError("cannot subtract inet values of different sizes")
    # As in PostgreSQL, the difference of IPv6 addresses wraps around.
    half = 1 << 127
    distance = (one.number - other.number + half) % (2 * half) - half
    if not INT64_MIN <= distance <= INT64_MAX:
        raise NumericOutOfRangeError("result is out of range")
    return distance


def _with_prefix(address: Address, prefix: int) -> Address:
    if not -1 <= prefix <= address.width:
        raise InvalidParameterError(f"invalid mask length: {prefix}")
    return address._replace(prefix=address.width if prefix == -1 else prefix)


def _merged(one: Address, other: Address) -> str:
    if one.width != other.width:
        raise InvalidParameterError("cannot merge addresses from different families")
    return one.network(_shared_bits(one, other)).cidr()


def _abbreviated(network: Address) -> str:
    """Return the text of a network without the bytes, or words, after its prefix."""
    if network.width == V4_BITS:
        return f"{'.'.join(map(str, network.packed()[: max(1, (network.prefix + 7) // 8)]))}/{network.prefix}"
    if "." in network.host() and network.prefix > 112:
        return network.cidr() if network.prefix > 120 else f"{network.host().removesuffix('.0')}/{network.prefix}"
    words = struct.unpack(">8H", network.packed())[: max(2, (network.prefix + 15) // 16)]
    return f"{joined_words(words, zeros_min=1)}/{network.prefix}"


def _mask(address: Address, bits: int) -> str:
    return Address(address.width, bits % (1 << address.width), address.width).inet()


for _symbol, _name, _test in (
    ("<<", "network_sub", lambda one, other: one.prefix > other.prefix and _contains(other, one)),
    ("<<=", "network_subeq", lambda one, other: _contains(other, one)),
    (">>", "network_sup", lambda one, other: one.prefix < other.prefix and _contains(one, other)),
    (">>=", "network_supeq", _contains),
    ("&&", "network_overlap", lambda one, other: _shared_bits(one, other) == min(one.prefix, other.prefix)),
):
    _define(f"{_symbol}(inet, inet) -> bool", _test)
    _define(f"{_name}(inet, inet) -> bool", _test)
_define("~(inet) -> inet", lambda address: address._replace(number=~address.number % (1 << address.width)).inet())
_define("&(inet, inet) -> inet", _bitwise("AND", operator.and_))
_define("|(inet, inet) -> inet", _bitwise("OR", operator.or_))
_define("+(inet, int8) -> inet", _added)
_define("+(int8, inet) -> inet", lambda count, address: _added(address, count))
_define("-(inet, int8) -> inet", lambda address, count: _added(address, -count))
_define("-(inet, inet) -> int8", _distance)
# The texts that clients get, for concat() and JSON.  Users cannot call them, because function names are folded to lower case.
define("AS_SHOWN(inet) -> text", duckdb="{0}", evaluate=str)
define("AS_SHOWN(inet[]) -> text[]", duckdb="{0}", any_shape=None, evaluate=lambda items: items)
_define("abbrev(inet) -> text", Address.inet, "{0}")
_define("abbrev(cidr) -> text", _abbreviated)
_define("broadcast(inet) -> inet", lambda address: address._replace(number=address.number | address.host_mask).inet())
_define("family(inet) -> int4", lambda address: 4 if address.width == V4_BITS else 6, "(4 + 2 * CAST(contains({0}, ':') AS INTEGER))")
_define("host(inet) -> text", Address.host, "split_part({0}, '/', 1)")
_define("hostmask(inet) -> inet", lambda address: _mask(address, address.host_mask))
_define("inet_merge(inet, inet) -> cidr", _merged)
_define("inet_same_family(inet, inet) -> bool", lambda one, other: one.width == other.width, "(contains({0}, ':') = contains({1}, ':'))")
_define("masklen(inet) -> int4", lambda address: address.prefix)
_define("netmask(inet) -> inet", lambda address: _mask(address, ~address.host_mask))
_define("network(inet) -> cidr", lambda address: address.network().cidr())
_define("set_masklen(inet, int4) -> inet", lambda address, prefix: _with_prefix(address, prefix).inet())
_define("set_masklen(cidr, int4) -> cidr", lambda address, prefix: _with_prefix(address, prefix).network().cidr())


# ---- MACADDR and MACADDR8 ----


def _mac_bitwise(combine: Callable[[int, int], int]) -> Callable[[str, str], str]:
    return lambda one, other: bytes(map(combine, bytes_of(one), bytes_of(other))).hex(":")


def _inverted(address: str) -> str:
    return bytes([byte ^ 0xFF for byte in bytes_of(address)]).hex(":")


def _define_mac(code: str, zeros: str) -> None:
    define(f"&({code}, {code}) -> {code}", duckdb="{udf}", evaluate=_mac_bitwise(operator.and_))
    define(f"|({code}, {code}) -> {code}", duckdb="{udf}", evaluate=_mac_bitwise(operator.or_))
    define(f"~({code}) -> {code}", duckdb="{udf}", evaluate=_inverted)
    define(f"trunc({code}) -> {code}", duckdb=f"(left({{0}}, 9) || '{zeros}')", evaluate=lambda address: address[:9] + zeros)


_define_mac("macaddr", "00:00:00")
_define_mac("macaddr8", "00:00:00:00:00")
define("macaddr8_set7bit(macaddr8) -> macaddr8", duckdb="{udf}", evaluate=lambda address: f"{int(address[:2], 16) | 2:02x}{address[2:]}")
