"""dsdb's functions as rows of pg_proc, and their oids.

Invariants:
- Functions that read and write the text of a type, which clients compare by name, have PostgreSQL's oids.
- The others are numbered in the order in which they are defined, so their oids differ between versions of dsdb.
"""

from collections.abc import Iterator

import msgspec

from dsdb.sql.functions import BY_NAME, FunctionKind, Overload
from dsdb.sql.functions.registry import TYPE_CODES
from dsdb.sql.types.type_ids import ARRAY_READER, ARRAY_RECEIVER, ARRAY_SENDER, ARRAY_WRITER, ENUM_FUNCTIONS, TYPE_ENTRIES, TYPE_IDS

_FIRST_OID = 8_000
_WITH_UNDERSCORE = (
    "date", "time", "timetz", "timestamp", "timestamptz", "interval", "bit", "varbit", "numeric", "uuid", "json", "jsonb", "macaddr",
    "hstore", "ltree", "lquery",
)  # fmt: skip
"""Types whose functions are named like `date_in`, as are those of all pseudo-types and network addresses."""
_POLYMORPHIC = {"any": 2_283, "subtype": 2_283, "anyrange": 3_831, "anymultirange": 4_537}
_ANY = 2_276


class FunctionEntry(msgspec.Struct, frozen=True):
    """An overload as pg_proc has it.  arguments, result: oids of types."""

    oid: int
    name: str
    arguments: tuple[int, ...]
    result: int
    overload: Overload


def _type_id(code: str) -> int:
    return TYPE_IDS[TYPE_CODES[code]] if code in TYPE_CODES else _POLYMORPHIC.get(code, _ANY)


def _entries() -> Iterator[FunctionEntry]:
    for oid, overload in enumerate([each for overloads in BY_NAME.values() for each in overloads], start=_FIRST_OID):
        arguments = tuple(map(_type_id, overload.arguments))
        yield FunctionEntry(oid, overload.name, arguments, _type_id(overload.result), overload)


_ENTRIES = [entry for entry in _entries() if not entry.name.isupper()]
OPERATOR_ENTRIES = tuple([entry for entry in _ENTRIES if entry.name in ("neg", "pos") or not entry.name[0].isalpha()])
"""Operators, except comparisons.  The signs of numbers are `neg` and `pos`."""
FUNCTION_ENTRIES = tuple([entry for entry in _ENTRIES if entry not in OPERATOR_ENTRIES])


def _names() -> Iterator[tuple[int, str]]:
    yield from ((entry.oid, entry.name) for entry in FUNCTION_ENTRIES)
    for entry in [each for each in TYPE_ENTRIES if each.name != "refcursor"]:  # it has those of text
        name = entry.name if entry.category != "R" else "multirange" if "multirange" in entry.name else "range"
        between = "_" if name.removesuffix("8") in _WITH_UNDERSCORE or entry.category in "PIR" else ""
        functions = (entry.reader, entry.writer, entry.receiver, entry.sender)
        yield from zip(functions, [f"{name}{between}{verb}" for verb in ("in", "out", "recv", "send")])
    yield from ((ARRAY_RECEIVER, "array_recv"), (ARRAY_SENDER, "array_send"))
    yield from ((ARRAY_READER, "array_in"), (ARRAY_WRITER, "array_out"), (2_597, "domain_in"), (2_598, "domain_recv"))
    yield from zip(ENUM_FUNCTIONS, ("enum_in", "enum_out", "enum_recv", "enum_send"))


FUNCTION_NAMES = {oid: name for oid, name in _names() if oid}
"""By oid."""
_OIDS = {name: oid for oid, name in reversed(FUNCTION_NAMES.items())}
KINDS = {FunctionKind.SCALAR: "f", FunctionKind.AGGREGATE: "a", FunctionKind.WINDOW: "w"}


def function_oid(name: str) -> int | None:
    """Return the oid of a function, of its first overload if it has several."""
    return _OIDS.get(name)
