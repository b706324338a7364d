"""SMALLINT, INT and BIGINT, and the oids of PostgreSQL's catalogue."""

import math
import re
import struct
from collections.abc import Callable, Iterator
from decimal import ROUND_HALF_UP, Decimal
from typing import Any

from dsdb.sql.errors import FeatureNotSupportedError, NumericOutOfRangeError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.sql_type import (
    BIGINT,
    INT,
    OBJECT_NAMES,
    SMALLINT,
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
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import Datum, Kind

INTEGER_BOUNDS = {TypeName.SMALLINT: 2**15, TypeName.INT: 2**31, TypeName.BIGINT: 2**63, TypeName.XID: 2**63}
INTEGER_BOUNDS |= dict.fromkeys((TypeName.OID, *OBJECT_NAMES), 2**32)
"""The least value beyond each type."""
DIGITS = "[0-9]+(?:_[0-9]+)*"
PREFIXED_INTEGER = re.compile(r"[+-]?0(?:x_?[0-9a-f]+(?:_[0-9a-f]+)*|o_?[0-7]+(?:_[0-7]+)*|b_?[01]+(?:_[01]+)*)", re.IGNORECASE | re.ASCII)
"""An integer in base 16, 8 or 2."""
_INTEGER = re.compile(f"[+-]?{DIGITS}")

XID = SqlType(TypeName.XID)
XID_MODULUS = 2**32 - 5
"""A prime, so that the remainders of timestamps, whose low bits are zero, take all values."""
SAFE_DIGITS = {SMALLINT: 4, INT: 9, BIGINT: 18}
"""Any number of so many digits fits the type."""


class _Integer(TypeDefinition):
    """form: of a binary value, for `struct`; digits: any number of so many fits the type."""

    kind = Kind.INT
    is_integer = is_numeric = True

    def __init__(self, name: TypeName, sql_name: str, entry: str, duckdb: str, form: str, digits: int) -> None:
        super().__init__(name, sql_name, entry)
        self.duckdb, self.duckdb_pattern = duckdb, f"[+-]?[0-9]{{1,{digits}}}"
        self.width = self.entry.size
        self.bulk_form = (form, 0)
        self._packed = struct.Struct(form)

    def parse(self, text: str, type_: SqlType) -> int:
        if len(text) < 20 and text.isascii() and text.isdigit() and (value := int(text)) < INTEGER_BOUNDS[self.name]:
            return value
        word = text.strip(BLANKS)
        if _INTEGER.fullmatch(word):
            # 21 digits are out of range already.  int() is slow for a very long text, and raises its own error.
            value = int(word.replace("_", "").lstrip("+-0")[:21] or "0") * (-1 if word[0] == "-" else 1)
        elif PREFIXED_INTEGER.fullmatch(word):
            value = int(word, 0)
        else:
            raise invalid_text(text, type_)
        if not -INTEGER_BOUNDS[self.name] <= value < INTEGER_BOUNDS[self.name]:
            raise NumericOutOfRangeError(f'value "{text}" is out of range for type {self.sql_name}')
        return value

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return self._packed.pack

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        unpack = self._packed.unpack
        return lambda data: unpack(data)[0]

    def sizes(self, type_: SqlType) -> TypeSizes:
        return TypeSizes(precision=self.width * 8, radix=2, scale=0)


class _Oid(_Integer):
    """An oid.  The types of OBJECT_NAMES are written as the names of their objects, which the binder looks up."""

    column_type = BIGINT

    def __init__(self, name: TypeName, entry: str) -> None:
        super().__init__(name, entry.partition(" ")[0], entry, "BIGINT", ">I", 9)
        self.width, self.duckdb_pattern = 8, "[0-9]{1,9}"

    def parse(self, text: str, type_: SqlType) -> int:
        if "_" in text or PREFIXED_INTEGER.fullmatch(text.strip(BLANKS)):
            raise invalid_text(text, type_)
        return super().parse(text, type_)


class _Xid(_Oid):
    """The version of a row.  It has 64 bits, but its binary form has 32.  That is its remainder by XID_MODULUS, which `=` compares too."""

    def __init__(self, name: TypeName, entry: str) -> None:
        super().__init__(name, entry)
        self.bulk_form = None

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: self._packed.pack(value % XID_MODULUS if value >> 32 else value)


def to_integer(source: SqlType, target: SqlType) -> Conversion | None:
    """Return the cast of a number to an integer type; None if all values fit."""
    bound = INTEGER_BOUNDS[target.name]

    def check(value: int) -> int:
        if not -bound <= value < bound:
            raise NumericOutOfRangeError(f"{SqlType(target.name)} out of range")
        return value

    def from_float(value: float) -> int:
        if not math.isfinite(value):
            raise NumericOutOfRangeError(f"{SqlType(target.name)} out of range")
        return check(round(value))

    def from_decimal(value: Decimal) -> int:
        if not value.is_finite():
            raise FeatureNotSupportedError(f"cannot convert {'NaN' if value.is_nan() else 'infinity'} to {SqlType(target.name)}")
        return check(int(value.to_integral_value(ROUND_HALF_UP)))

    if not source.is_integer:
        return from_float if source.is_float else from_decimal
    return check if INTEGER_BOUNDS[source.name] > bound else None


INTEGERS = (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT)
NUMBERS = (*INTEGERS, TypeName.DECIMAL, TypeName.REAL, TypeName.DOUBLE)
"""Each converts implicitly to the later ones, and by assignment to the earlier ones."""
_OIDS = (*sorted(OBJECT_NAMES), TypeName.OID)


def casts_of_numbers(target: TypeName, conversion: Callable[[SqlType, SqlType], Conversion | None]) -> Iterator[Cast]:
    """Yield the casts of the other NUMBERS to one of them, and that of XID: by default, xmin is a bigint."""
    yield Cast(TypeName.XID, target, CastContext.ASSIGNMENT if target in INTEGERS[:2] else CastContext.IMPLICIT, conversion)
    for source in NUMBERS:
        if source is not target:
            widens = NUMBERS.index(source) < NUMBERS.index(target)
            yield Cast(source, target, CastContext.IMPLICIT if widens else CastContext.ASSIGNMENT, conversion)


define_types(
    _Integer(TypeName.SMALLINT, "smallint", "int2 21 1005 2 N f s p 0 38 39 2404 2405", "SMALLINT", ">h", 4),
    _Integer(TypeName.INT, "integer", "int4 23 1007 4 N f i p 0 42 43 2406 2407", "INTEGER", ">i", 9),
    _Integer(TypeName.BIGINT, "bigint", "int8 20 1016 8 N f d p 0 460 461 2408 2409", "BIGINT", ">q", 18),
    _Oid(TypeName.OID, "oid 26 1028 4 N t i p 0 1798 1799 2418 2419"),
    _Xid(TypeName.XID, "xid 28 1011 4 U f i p 0 50 51 2440 2441"),
    _Oid(TypeName.REGCLASS, "regclass 2205 2210 4 N f i p 0 2218 2219 2452 2453"),
    _Oid(TypeName.REGTYPE, "regtype 2206 2211 4 N f i p 0 2220 2221 2454 2455"),
    _Oid(TypeName.REGPROC, "regproc 24 1008 4 N f i p 0 44 45 2444 2445"),
    _Oid(TypeName.REGPROCEDURE, "regprocedure 2202 2207 4 N f i p 0 2212 2213 2446 2447"),
    _Oid(TypeName.REGNAMESPACE, "regnamespace 4089 4090 4 N f i p 0 4084 4085 4087 4088"),
    _Oid(TypeName.REGDICTIONARY, "regdictionary 3769 3770 4 N f i p 0 3771 3772 3773 3774"),
    _Oid(TypeName.REGOPER, "regoper 2203 2208 4 N f i p 0 2214 2215 2448 2449"),
    _Oid(TypeName.REGOPERATOR, "regoperator 2204 2209 4 N f i p 0 2216 2217 2450 2451"),
    _Oid(TypeName.REGCOLLATION, "regcollation 4191 4192 4 N f i p 0 4193 4194 4196 4197"),
    _Oid(TypeName.REGROLE, "regrole 4096 4097 4 N f i p 0 4098 4092 4094 4095"),
)
for _name in INTEGERS:
    define_casts(*casts_of_numbers(_name, to_integer))
    _context = CastContext.IMPLICIT if _name is TypeName.BIGINT else CastContext.ASSIGNMENT
    define_casts(*[Cast(oid, _name, _context, to_integer) for oid in _OIDS])
# Clients pass oids as integers of any size.
define_casts(*[Cast(name, oid, CastContext.IMPLICIT, to_integer) for name in (*INTEGERS, *_OIDS) for oid in _OIDS if name is not oid])
define_casts(*[Cast(name, TypeName.XID, CastContext.IMPLICIT) for name in (TypeName.SMALLINT, TypeName.INT)])
