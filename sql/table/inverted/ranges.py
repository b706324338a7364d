"""The operator classes of ranges and of networks, for USING gist and spgist.  A value has one entry.

    a range      level | position of its lower bound          level n holds the ranges shorter than 16ⁿ positions
    a network    its key: family | network | prefix | host

A range of level n that reaches a position begins less than 16ⁿ before it.  So a search reads one short span of each level.

Invariants:
- Positions keep the order of values, but many values may have one, because numbers are rounded down.
"""

import math
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from dsdb.sql.table.inverted.operator_class import (
    EVERYTHING,
    INVERTED_CLASSES,
    NOTHING,
    Between,
    InvertedClass,
    Need,
    Search,
    any_of,
    starting_with,
)
from dsdb.sql.table.inverted.scalars import ordered_class, scalar_class
from dsdb.sql.types.builtin.networks import address_of
from dsdb.sql.types.builtin.ranges import family_of, forms_of
from dsdb.sql.types.ranges.spans import Spans
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Kind

_LEVEL_BITS = 4
_LEVELS = range(64 // _LEVEL_BITS + 1)
_EMPTY = b"\xff"
"""The entry of an empty range."""
_NUMBERS = (Kind.INT, Kind.FLOAT, Kind.DECIMAL, Kind.DATE, Kind.TIME, Kind.TIMESTAMP)


def _position(number: Any) -> int:
    return INT64_MAX if number != number or number > INT64_MAX else INT64_MIN if number < INT64_MIN else math.floor(number)


def _entry(level: int, position: int) -> bytes:
    return bytes([level]) + (min(max(position, INT64_MIN), INT64_MAX) - INT64_MIN).to_bytes(8)


def _beginning(bounds: Callable[[int], tuple[int, int]]) -> Need:
    """Return the need for a lower bound between two positions.  bounds: returns them for the greatest length of a level."""
    found = [(level, *bounds((1 << _LEVEL_BITS * level) - 1)) for level in _LEVELS]
    return any_of([Between(_entry(level, first), _entry(level, last) + b"\0") for level, first, last in found if first <= last])


def _extent(spans: Spans) -> tuple[int, int]:
    lower, upper = spans[0].lower, spans[-1].upper
    return INT64_MIN if lower is None else _position(lower), INT64_MAX if upper is None else _position(upper)


def _range_class(type_: SqlType) -> InvertedClass:
    family = family_of(type_)
    if family.subtype.kind not in _NUMBERS or family.subtype.has_key_bytes:
        return scalar_class(type_)
    single, multiple = forms_of(family.single), forms_of(family.multiple)

    def spans_of(value: Any) -> Spans:
        return single.point(value) if type(value) is not str else (multiple if value.startswith("{") else single).spans(value)

    def entry(value: str) -> bytes:
        if not (spans := spans_of(value)):
            return _EMPTY
        first, last = _extent(spans)
        return _entry(math.ceil((last - first).bit_length() / _LEVEL_BITS), first)

    def search(bounds: Callable[[int, int, int], tuple[int, int]], for_empty: Need = NOTHING, also: Need = NOTHING) -> Search:
        """bounds: for the extent of the other operand, as in `_beginning`; for_empty: the need if that is empty; also: other entries."""
        return lambda value: any_of([_beginning(partial(bounds, *_extent(spans))), also]) if (spans := spans_of(value)) else for_empty

    contains = search(lambda first, last, length: (last - length, first), EVERYTHING)
    is_contained = search(lambda first, last, _: (first, last), _EMPTY, _EMPTY)
    meets = search(lambda first, last, length: (first - length, last))
    before, after = search(lambda first, _, __: (INT64_MIN, first)), search(lambda _, last, __: (last, INT64_MAX))
    pairs: dict[str, tuple[Search, Search]] = {"@>": (contains, is_contained), "<@": (is_contained, contains), "=": (entry, entry)}
    pairs |= {"&&": (meets, meets), "-|-": (meets, meets), "<<": (before, after), ">>": (after, before)}
    return InvertedClass(lambda value: (entry(value),), _by_place(pairs))


def _by_place(pairs: Mapping[str, tuple[Search, Search]]) -> dict[tuple[str, int], Search]:
    return {(name, place): search for name, pair in pairs.items() for place, search in enumerate(pair)}


def _subnets(value: str) -> Need:
    network = address_of(value).network()
    return Between(network.key(), network._replace(number=network.number | network.host_mask, prefix=network.width).key() + b"\0")


def _supernets(value: str) -> Need:
    address = address_of(value)
    return any_of([starting_with(address.network(prefix).key()[: -address.width // 8]) for prefix in range(address.prefix + 1)])


def _overlapping(value: str) -> Need:
    return any_of([_subnets(value), _supernets(value)])


def _network_class(_: SqlType) -> InvertedClass:
    ordered = ordered_class(lambda value: address_of(value).key())
    pairs: dict[str, tuple[Search, Search]] = {"&&": (_overlapping, _overlapping)}
    pairs |= dict.fromkeys(("<<", "<<="), (_subnets, _supernets)) | dict.fromkeys((">>", ">>="), (_supernets, _subnets))
    return InvertedClass(ordered.entries, {**ordered.searches, **_by_place(pairs)})


INVERTED_CLASSES["range_ops"] = INVERTED_CLASSES["multirange_ops"] = _range_class
INVERTED_CLASSES.update(dict.fromkeys(("inet_ops", "cidr_ops", "gist_inet_ops", "gist_cidr_ops"), _network_class))
