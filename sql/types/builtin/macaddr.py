"""MACADDR and MACADDR8.  A value is its text in lower case with colons, which sorts as its six or eight bytes do."""

import re
from collections.abc import Callable
from typing import Any

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.sql_type import Cast, CastContext, SqlType, TypeDefinition, TypeName, define_casts, define_types, invalid_text
from dsdb.storage.datum import Datum

ADDRESS_BYTES = 6
_SEPARATED = ("x:x:x:x:x:x", "x-x-x-x-x-x")
_GROUPED = ("xxx:xxx", "xxx-xxx", "xx.xx.xx", "xx-xx-xx", "xxxxxx")
_FORMS = (
    *[form.replace("x", r"\s*([0-9a-f]++)") for form in _SEPARATED],
    *[form.replace(".", r"\.").replace("x", r"\s*([0-9a-f]{1,2}+)") for form in _GROUPED],
)
"""The spellings that PostgreSQL reads, with a group for each byte."""
_LONG_FORM = deferrable_pattern(
    r"(?i)\s*([0-9a-f]{2}(?:[:.-]?[0-9a-f]{2}){5}(?:(?:[:.-]?[0-9a-f]{2}){2})?[:.-]?+)(?:\s*|[^0-9a-f\x80-\U0010ffff])", re.ASCII
)
"""PostgreSQL reads pairs of bytes, and so ignores one last byte.  dsdb refuses only a last digit, which shows that the address is cut."""
_FILLER = b"\xff\xfe"
"""Stands in the middle of a MACADDR8 that is made of six bytes."""


class _MacAddress(TypeDefinition):
    duckdb_pattern = "[0-9a-f]{2}(:[0-9a-f]{2}){5}"

    def parse(self, text: str, type_: SqlType) -> str:
        word = text.strip(BLANKS).lower()
        found = next(filter(None, (re.fullmatch(form, word, re.ASCII) for form in _FORMS)), None)
        if found is None:
            raise invalid_text(text, type_)
        numbers = [int(digits, 16) for digits in found.groups()]
        if max(numbers) > 0xFF:
            raise NumericOutOfRangeError(f'invalid octet value in "macaddr" value: "{text}"')
        return address_of(bytes(numbers))

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return bytes_of

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return address_of


class _LongMacAddress(_MacAddress):
    duckdb_pattern = "[0-9a-f]{2}(:[0-9a-f]{2}){7}"

    def parse(self, text: str, type_: SqlType) -> str:
        found = _LONG_FORM.fullmatch(text)
        if found is None or len(set(found[1]) & set(":.-")) > 1:
            raise invalid_text(text, type_)
        return _long_address_of(bytes.fromhex(re.sub("[:.-]", "", found[1])))

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _long_address_of


def _long_address_of(data: bytes) -> str:
    if len(data) not in (ADDRESS_BYTES, ADDRESS_BYTES + len(_FILLER)):
        raise ValueError("no MAC address")
    return (data[:3] + _FILLER + data[3:] if len(data) == ADDRESS_BYTES else data).hex(":")


def _shortened(address: str) -> str:
    data = bytes_of(address)
    if data[3:5] != _FILLER:
        hint = "Only addresses that have FF and FE as their 4th and 5th bytes can be converted."
        raise NumericOutOfRangeError("macaddr8 data out of range to convert to macaddr", hint=hint)
    return address_of(data[:3] + data[5:])


def bytes_of(address: str) -> bytes:
    """Return the bytes of an address."""
    return bytes.fromhex(address.replace(":", ""))


def address_of(data: bytes) -> str:
    """Return the address with six bytes.  Raises ValueError."""
    if len(data) != ADDRESS_BYTES:
        raise ValueError("no MAC address")
    return data.hex(":")


define_types(
    _MacAddress(TypeName.MACADDR, "macaddr", "macaddr 829 1040 6 U f i p 0 436 437 2494 2495"),
    _LongMacAddress(TypeName.MACADDR8, "macaddr8", "macaddr8 774 775 8 U f i p 0 4110 4111 3446 3447"),
)
define_casts(
    Cast(TypeName.MACADDR, TypeName.MACADDR8, CastContext.IMPLICIT, lambda _, __: lambda value: _long_address_of(bytes_of(value)), "{udf}"),
    Cast(TypeName.MACADDR8, TypeName.MACADDR, CastContext.ASSIGNMENT, lambda _, __: _shortened, "{udf}"),
)
