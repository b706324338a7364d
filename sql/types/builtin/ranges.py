"""The range types and their multiranges.  A value is its canonical text.

Not here: the forms, which all of them share (`dsdb.sql.types.ranges`).
"""

import functools
from collections.abc import Callable
from typing import Any, NamedTuple

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.ranges.forms import RangeForms
from dsdb.sql.types.ranges.values import EMPTY
from dsdb.sql.types.sql_type import (
    BIGINT,
    DATE,
    DEFINITIONS,
    INT,
    NUMERIC,
    TIMESTAMP,
    TIMESTAMPTZ,
    Cast,
    CastContext,
    Conversion,
    RangeNames,
    SqlType,
    TypeDefinition,
    TypeName,
    define_casts,
    define_types,
)
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.calendar import DATE_INFINITY, check_date
from dsdb.storage.datum import INT32_MAX, INT64_MAX, Datum

MULTIRANGE_READER = 4231
"""Oid of the function multirange_in."""
_TYPES_CACHED_MAX = 256


class RangeFamily(NamedTuple):
    """A range type with its multirange type.  following: as in `RangeForms`."""

    subtype: SqlType
    single: SqlType
    multiple: SqlType
    following: Conversion | None = None


class _Range(TypeDefinition):
    def subtype(self, type_: SqlType) -> SqlType:
        return family_of(type_).subtype

    def parse(self, text: str, type_: SqlType) -> str:
        forms = forms_of(type_)
        return forms.text(forms.parse(text))

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        forms = forms_of(type_)
        read = forms.subtype.definition.reader_in(forms.subtype, formats)
        return None if read is None else lambda text: forms.text(forms.parse(text, read))

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        forms = forms_of(type_)
        write = forms.subtype.definition.writer_in(forms.subtype, formats)
        return None if write is None else lambda datum: forms.text(forms.spans(datum), write)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return forms_of(type_).send

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return forms_of(type_).receive

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return forms_of(type_).key

    def loader(self, type_: SqlType) -> Conversion | None:
        return forms_of(type_).load


class _Multirange(_Range):
    is_multirange = True


class _UserRange(_Range):
    is_generic = True

    def describe(self, type_: SqlType) -> str:
        return self.sql_name if type_.ranges is None else quoted_name(type_.ranges.own.name)


class _UserMultirange(_UserRange):
    is_multirange = True


def family_of(type_: SqlType) -> RangeFamily:
    """Return the family of a range or multirange type."""
    if (names := type_.ranges) is None:
        return _FAMILY_OF[type_.name]
    both = (names, RangeNames(names.other, names.own, names.subtype))
    single, multiple = both[::-1] if type_.definition.is_multirange else both
    return RangeFamily(names.subtype, SqlType(TypeName.RANGE, ranges=single), SqlType(TypeName.MULTIRANGE, ranges=multiple))


@functools.lru_cache(_TYPES_CACHED_MAX)
def forms_of(type_: SqlType) -> RangeForms:
    """Return the forms of a range or multirange type."""
    family = family_of(type_)
    return RangeForms(family.subtype, family.following, is_multirange=type_.definition.is_multirange)


def as_multirange(datum: str) -> str:
    """Return the multirange with the values of a range."""
    return "{}" if datum == EMPTY else f"{{{datum}}}"


def _next_integer(type_: SqlType, greatest: int) -> Conversion:
    def following(value: int) -> int:
        if value == greatest:
            raise NumericOutOfRangeError(f"{type_} out of range")
        return value + 1

    return following


def _next_day(day: int) -> int | None:
    return None if abs(day) == DATE_INFINITY else check_date(day + 1)


def _define(word: str, subtype: SqlType, oid: int, multirange_oids: str, following: Conversion | None = None) -> RangeFamily:
    single, multiple = [TypeName[f"{word}{kind}".upper()] for kind in ("range", "multirange")]
    traits = f"-1 R f {'d' if subtype in (BIGINT, TIMESTAMP, TIMESTAMPTZ) else 'i'} x 0"
    define_types(
        _Range(single, f"{word}range", f"{word}range {oid} {oid + 1} {traits} 3834 3835 3836 3837"),
        _Multirange(multiple, f"{word}multirange", f"{word}multirange {multirange_oids} {traits} {MULTIRANGE_READER} 4232 4233 4234"),
    )
    DEFINITIONS[single].has_one_spelling = DEFINITIONS[multiple].has_one_spelling = subtype != NUMERIC
    duckdb = f"('{{{{' || CASE WHEN {{0}} = '{EMPTY}' THEN '' ELSE {{0}} END || '}}}}')"
    define_casts(Cast(single, multiple, CastContext.EXPLICIT, lambda _, __: as_multirange, duckdb))
    return RangeFamily(subtype, SqlType(single), SqlType(multiple), following)


define_types(
    _UserRange(TypeName.RANGE, "anyrange", "anyrange 3831 0 -1 P f d x 0 3832 3833 0 0"),
    _UserMultirange(TypeName.MULTIRANGE, "anymultirange", "anymultirange 4537 0 -1 P f d x 0 4229 4230 0 0"),
)
define_casts(Cast(TypeName.RANGE, TypeName.MULTIRANGE, CastContext.EXPLICIT, lambda _, __: as_multirange))
RANGE_FAMILIES = (
    _define("int4", INT, 3904, "4451 6150", _next_integer(INT, INT32_MAX)),
    _define("num", NUMERIC, 3906, "4532 6151"),
    _define("ts", TIMESTAMP, 3908, "4533 6152"),
    _define("tstz", TIMESTAMPTZ, 3910, "4534 6153"),
    _define("date", DATE, 3912, "4535 6155", _next_day),
    _define("int8", BIGINT, 3926, "4536 6157", _next_integer(BIGINT, INT64_MAX)),
)
"""The built-in ones."""
_FAMILY_OF = {type_.name: family for family in RANGE_FAMILIES for type_ in (family.single, family.multiple)}
