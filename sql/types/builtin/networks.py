"""INET and CIDR: an IPv4 or IPv6 address with the length of its network's prefix.  A value is its text as PostgreSQL prints it.

An INET leaves out a prefix that is the whole address.  A CIDR has no bits set after its prefix.

Not here: their functions and operators (`dsdb.sql.functions.network`).
"""

import functools
import ipaddress
import itertools
import struct
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import InvalidTextError
from dsdb.sql.types.sql_type import (
    Cast,
    CastContext,
    Conversion,
    SqlType,
    TypeDefinition,
    TypeName,
    define_casts,
    define_types,
    invalid_text,
)
from dsdb.storage.datum import Datum

V4_BITS, V6_BITS = 32, 128
_FAMILIES = {V4_BITS: 2, V6_BITS: 3}
"""The first byte of the binary form, by the bits of an address."""
_ADDRESSES_CACHED_MAX = 1_024
_V4 = deferrable_pattern(r"(?:([0-9]{1,99}(?:\.[0-9]{1,99}){0,3})(\.?)|0[xX]([0-9a-fA-F]{1,8}))(?:/([0-9]{1,99}))?")
_V6 = deferrable_pattern(r"([0-9a-fA-F:.]+)(?:/(0|[1-9][0-9]{0,2}))?")
_OCTET_PATTERN = "(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])"
_CLASSES = ((240, 32), (224, 8), (192, 24), (128, 16), (0, 8))
"""The least first byte of each class of IPv4 networks, with the length of its prefix."""


class Address(NamedTuple):
    """width: bits of the number, which tell the family; prefix: how many of them name the network."""

    width: int
    number: int
    prefix: int

    @property
    def host_mask(self) -> int:
        """The bits after the prefix."""
        return (1 << (self.width - self.prefix)) - 1

    def network(self, prefix: int | None = None) -> "Address":
        """Return its network, or the one with another prefix."""
        prefix = self.prefix if prefix is None else prefix
        return Address(self.width, self.number >> (self.width - prefix) << (self.width - prefix), prefix)

    def packed(self) -> bytes:
        """Return the bytes of the number."""
        return self.number.to_bytes(self.width // 8)

    def key(self) -> bytes:
        """Return bytes that sort by family, network, prefix and host."""
        return bytes([_FAMILIES[self.width]]) + self.network().packed() + bytes([self.prefix]) + self.packed()

    def host(self) -> str:
        """Return the text of the number."""
        if self.width == V4_BITS:
            return ".".join(map(str, self.packed()))
        if self.number >> V4_BITS == 0xFFFF or 0xFFFF < self.number < 1 << V4_BITS:
            return f"::{'ffff:' if self.number >> V4_BITS else ''}{'.'.join(map(str, self.packed()[-4:]))}"
        return joined_words(struct.unpack(">8H", self.packed()), zeros_min=2)

    def inet(self) -> str:
        """Return it as an INET."""
        return self.host() if self.prefix == self.width else self.cidr()

    def cidr(self) -> str:
        """Return its text with the prefix, which is a CIDR if it is a network."""
        return f"{self.host()}/{self.prefix}"


def joined_words(words: Sequence[int], *, zeros_min: int) -> str:
    """Join words of an IPv6 address.  `::` replaces the first of the longest runs of zeros."""
    texts, at, begin, length = [f"{word:x}" for word in words], 0, 0, 0
    for is_zero, run in itertools.groupby(words, lambda word: not word):
        count = len(list(run))
        if is_zero and count > length:
            begin, length = at, count
        at += count
    return ":".join(texts) if length < zeros_min else f"{':'.join(texts[:begin])}::{':'.join(texts[begin + length :])}"


@functools.lru_cache(_ADDRESSES_CACHED_MAX)
def address_of(value: str) -> Address:
    """Return the parts of an INET or a CIDR."""
    host, _, prefix = value.partition("/")
    width, number = (V6_BITS, int(ipaddress.IPv6Address(host))) if ":" in host else (V4_BITS, int.from_bytes(map(int, host.split("."))))
    return Address(width, number, int(prefix or width))


def _read_v4(text: str, *, is_network: bool) -> Address:
    """Read an IPv4 address, whose last bytes may be left out.  Raises ValueError."""
    found = _V4.fullmatch(text)
    if found is None or (found[2] if is_network else found[3]):
        raise ValueError(text)
    given = bytes(map(int, found[1].split("."))) if found[1] else bytes.fromhex(found[3] + "0" * (len(found[3]) % 2))
    if found[4] is not None:
        prefix = int(found[4])
    elif is_network:
        prefix = 4 if given == b"\xe0" else max(8 * len(given), next(bits for least, bits in _CLASSES if given[0] >= least))
    else:
        prefix = V4_BITS
    if prefix > V4_BITS or (not is_network and prefix // 8 > len(given)):
        raise ValueError(text)
    return Address(V4_BITS, int.from_bytes(given.ljust(4, b"\0")), prefix)


def _read_v6(text: str) -> Address:
    """Read an IPv6 address.  Raises ValueError."""
    found = _V6.fullmatch(text)
    if found is None or (prefix := int(found[2] or V6_BITS)) > V6_BITS:
        raise ValueError(text)
    return Address(V6_BITS, int(ipaddress.IPv6Address(found[1])), prefix)


class _Inet(TypeDefinition):
    duckdb_pattern: str | None = f"{_OCTET_PATTERN}([.]{_OCTET_PATTERN}){{3}}"
    has_longer_cast = has_one_spelling = True
    is_network = False

    def parse(self, text: str, type_: SqlType) -> str:
        try:
            address = _read_v6(text) if ":" in text else _read_v4(text, is_network=self.is_network)
        except ValueError:
            raise invalid_text(text, type_) from None
        if self.is_network and address != address.network():
            raise InvalidTextError(f'invalid cidr value: "{text}"', detail="Value has bits set to right of mask.")
        return address.cidr() if self.is_network else address.inet()

    def text_cast(self, type_: SqlType) -> Callable[[Any], str]:
        return lambda value: value if "/" in value else f"{value}/{V6_BITS if ':' in value else V4_BITS}"

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        return f"({text} || CASE WHEN contains({text}, '/') THEN '' WHEN contains({text}, ':') THEN '/{V6_BITS}' ELSE '/{V4_BITS}' END)"

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        def send(value: str) -> bytes:
            address = address_of(value)
            return bytes([_FAMILIES[address.width], address.prefix, self.is_network, address.width // 8]) + address.packed()

        return send

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        def receive(data: bytes) -> str:
            address = Address(8 * data[3], int.from_bytes(data[4:]), data[1])
            is_valid = _FAMILIES.get(address.width) == data[0] and len(data) == 4 + data[3] and address.prefix <= address.width
            if not is_valid or (self.is_network and address != address.network()):
                raise ValueError("no network address")
            return address.cidr() if self.is_network else address.inet()

        return receive

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: address_of(value).key()

    def loader(self, type_: SqlType) -> Conversion | None:
        return lambda value: ipaddress.ip_interface(value) if "/" in value else ipaddress.ip_address(value)


class _Cidr(_Inet):
    duckdb_pattern = None
    has_longer_cast = False
    is_network = True

    def loader(self, type_: SqlType) -> Conversion | None:
        return ipaddress.ip_network


INET, CIDR = SqlType(TypeName.INET), SqlType(TypeName.CIDR)

define_types(
    _Inet(TypeName.INET, "inet", "inet 869 1041 -1 I t i m 0 910 911 2496 2497"),
    _Cidr(TypeName.CIDR, "cidr", "cidr 650 651 -1 I f i m 0 1267 1427 2498 2499"),
)
define_casts(
    Cast(
        TypeName.CIDR,
        TypeName.INET,
        CastContext.IMPLICIT,
        lambda _, __: lambda value: value.removesuffix(f"/{V6_BITS if ':' in value else V4_BITS}"),
        f"regexp_replace({{0}}, '^([0-9.]+)/{V4_BITS}$|/{V6_BITS}$', '\\1')",
        keeps_keys=True,
    ),
    Cast(TypeName.INET, TypeName.CIDR, CastContext.ASSIGNMENT, lambda _, __: lambda value: address_of(value).network().cidr(), "{udf}"),
)
