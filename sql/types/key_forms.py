"""What a key holds for a value: its datum for most types, else bytes that sort as the values do.

    INT, TEXT, DECIMAL, …      the datum, as `key_parts` encodes it
    CHAR                       the text without its padding
    JSONB, a collation, …      `TypeDefinition.key_bytes`
    an array                   item | item | … | 01 | its shape        item = 02 <its key>  |  03, for NULL
    a row                      a row of what keys hold for its fields; a CHAR(n) keeps its padding there

Invariants:
- Values have the same key exactly if they are equal.  The row's value keeps the spelling, because these bytes cannot be decoded.
- Keys sort as their values do, except those of rows with a field of CHAR(n).  `compare_alike` tells so.
- Keys are stored, so the form of a type never changes.
"""

import functools
import operator
import struct
from collections.abc import Callable
from typing import Any, NamedTuple

from dsdb.sql.types.collation import order_of
from dsdb.sql.types.record_format import shape_of
from dsdb.sql.types.sql_type import CASTS, TEXT, Conversion, SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.arrays import Array, shape_key
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.encoding.composite_keys import part_encoder

_TYPES_CACHED_MAX = 1_024
_BYTES = ValueShape(Kind.BYTES)
_END, _PRESENT, _NULL = b"\x01", b"\x02", b"\x03"
_SUBSCRIPT_BIAS = 2**31
unpadded: Callable[[str], str] = operator.methodcaller("rstrip", " ")
"""Removes the trailing blanks of a CHAR."""


class KeyForm(NamedTuple):
    """shape: of what a key holds; convert: makes that of a value, None if it is the datum."""

    shape: ValueShape
    convert: Conversion | None = None

    @property
    def has_value(self) -> bool:
        """Whether a key holds an equal value, not bytes that stand for it."""
        return self.convert in (None, unpadded)


@functools.lru_cache(_TYPES_CACHED_MAX)
def key_form(type_: SqlType) -> KeyForm:
    """Return the form of a type's values in keys."""
    if (convert := type_.definition.key_bytes(type_)) is not None:
        return KeyForm(_BYTES, convert)
    if type_.element is not None:
        return KeyForm(_BYTES, _array_bytes(key_form(type_.element)))
    if type_.fields is not None:
        return _row_form([_field_form(field) for field in type_.fields.types])
    return KeyForm(shape_of(type_), unpadded if type_.definition.is_padded else None)


def _field_form(type_: SqlType) -> KeyForm:
    """Return the form of a row's field.  A CHAR(n) keeps its padding there, because released versions stored it so."""
    form = key_form(type_)
    return KeyForm(form.shape) if form.convert is unpadded else form


def _row_form(fields: list[KeyForm]) -> KeyForm:
    def convert(row: Any) -> Datum:
        return tuple([item if item is None or each.convert is None else each.convert(item) for each, item in zip(fields, row, strict=True)])

    return KeyForm(ValueShape(Kind.ROW, tuple([each.shape for each in fields])), convert if any(each.convert for each in fields) else None)


def _array_bytes(item_form: KeyForm) -> Callable[[Array], bytes]:
    encode, convert = part_encoder(item_form.shape), item_form.convert or (lambda item: item)

    def array_bytes(array: Array) -> bytes:
        shape = [number + _SUBSCRIPT_BIAS for number in shape_key(array)]
        items = [_NULL if item is None else _PRESENT + encode(convert(item)) for item in array]
        return b"".join([*items, _END, struct.pack(f">{len(shape)}I", *shape)])

    return array_bytes


def keeps_keys(source: SqlType, target: SqlType) -> bool:
    """Tell whether a cast leaves the keys of values as they are."""
    return (cast := CASTS.get((source.name, target.name))) is not None and cast.keeps_keys


def keeps_order(source: SqlType, target: SqlType) -> bool:
    """Return whether a cast changes no datum, or no key."""
    if keeps_keys(source, target):
        return True
    if source.is_integer and target.is_integer:
        return target.name >= source.name
    if source.name is TypeName.REAL and target.name is TypeName.DOUBLE:
        return True
    if source.name is TypeName.DECIMAL and target.name is TypeName.DECIMAL:
        return target.precision is None
    texts = (TypeName.TEXT, TypeName.VARCHAR)
    return source == target or (source.name in texts and target.name in texts and target.length is None and compare_alike(source, target))


def compare_alike(one: SqlType, other: SqlType, *, only_equality: bool = False) -> bool:
    """Tell whether the keys of one type compare values as another type does.  only_equality: their order does not matter."""
    if one.fields is None and one.element is None and one == other:
        return True
    if one.element is not None and other.element is not None:
        return compare_alike(one.element, other.element, only_equality=only_equality)
    if only_equality and one.has_plain_equality and other.has_plain_equality:
        return one.kind is other.kind
    if keeps_keys(one, other) or keeps_keys(other, one):
        return True
    if not _collate_alike(one, other, only_equality=only_equality):
        return False
    if not only_equality and one.fields and other.fields and (_orders_in(one) != _orders_in(other) or _keeps_padding(one)):
        return False
    one, other = _compared_as(one), _compared_as(other)
    return one == other if one.has_key_bytes or other.has_key_bytes else one.kind is other.kind


def _collate_alike(one: SqlType, other: SqlType, *, only_equality: bool) -> bool:
    if order_of(one.collation) == order_of(other.collation):
        return True
    # Deterministic collations agree on what is equal.
    return only_equality and all(each.collation is None or each.collation.is_deterministic for each in (one, other))


def _compared_as(type_: SqlType) -> SqlType:
    """Return the type without modifiers whose keys compare as those of a type do."""
    return TEXT if type_.definition.is_padded and type_.length else type_.base.plain


def _orders_in(type_: SqlType) -> object:
    item = type_.element or type_
    return order_of(item.collation) if item.fields is None else list(map(_orders_in, item.fields.types))


def _keeps_padding(type_: SqlType) -> bool:
    """Tell whether keys have a padded field, whose blanks sort after control characters."""
    fields = (type_.element or type_).fields
    return fields is not None and any(key_form(each).convert is unpadded or _keeps_padding(each) for each in fields.types)


def key_text(held: Datum, type_: SqlType) -> str:
    """Return what a decoded key holds for a value, for messages: the value's text, or else the bytes as text or in hexadecimal."""
    if key_form(type_).has_value:
        return format_text(held, type_)
    if isinstance(held, tuple) and type_.fields is not None:
        return f"({','.join(['' if item is None else key_text(item, field) for item, field in zip(held, type_.fields.types)])})"
    assert isinstance(held, bytes), held
    if type_.is_text and (order := order_of(type_.collation)) is not None and order[1] and b"\0" in held:
        return held.partition(b"\0")[2].decode(errors="replace")
    return held.decode() if held.isascii() and held.decode().isprintable() else f"\\x{held.hex()}"
