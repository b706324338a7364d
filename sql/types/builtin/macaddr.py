"""MACADDR.  A value is its text in lower case with colons, which sorts as the six bytes do."""

import re
from collections.abc import Callable
from typing import Any

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types, invalid_text
from dsdb.storage.datum import Datum

ADDRESS_BYTES = 6
_SEPARATED = ("x:x:x:x:x:x", "x-x-x-x-x-x")
_GROUPED = ("xxx:xxx", "xxx-xxx", "xx.xx.xx", "xx-xx-xx", "xxxxxx")
_FORMS = (
    *[form.replace("x", "([0-9a-f]++)") for form in _SEPARATED],
    *[form.replace(".", r"\.").replace("x", "([0-9a-f]{1,2}+)") for form in _GROUPED],
)
"""The spellings that PostgreSQL reads, with a group for each byte."""


class _MacAddress(TypeDefinition):
    engine_pattern = "[0-9a-f]{2}(:[0-9a-f]{2}){5}"

    def parse(self, text: str, type_: SqlType) -> str:
        word = text.strip().lower()
        found = next(filter(None, (re.fullmatch(form, word) for form in _FORMS)), None)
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


def bytes_of(address: str) -> bytes:
    """Return the six bytes of an address."""
    return bytes.fromhex(address.replace(":", ""))


def address_of(data: bytes) -> str:
    """Return the address with six bytes.  Raises ValueError."""
    if len(data) != ADDRESS_BYTES:
        raise ValueError("no MAC address")
    return data.hex(":")


define_types(_MacAddress(TypeName.MACADDR, "macaddr", "macaddr 829 1040 6 U f i p 0 436 437 2494 2495"))
