"""dsdb's built-in functions as pg_proc lists them, and their oids.

Invariants:
- The functions for the text and binary forms of types, which clients compare by name, have PostgreSQL's oids.  They cannot be called.
- The others are numbered by the version that has brought them, then by signature.  So a released one keeps its oid, which rows may store.
"""

import re
from collections.abc import Iterator

import msgspec

from dsdb.sql.catalog.code.triggers import BUILT_IN_FUNCTIONS
from dsdb.sql.ddl.objects.written_functions import written_functions
from dsdb.sql.functions import BY_NAME, OVERLOADS, FunctionKind, Overload, Volatility
from dsdb.sql.types.type_ids import ARRAY_READER, ARRAY_RECEIVER, ARRAY_SENDER, ARRAY_WRITER, ENUM_FUNCTIONS, TYPE_ENTRIES

_FIRST_OID = 8_000
_WITH_UNDERSCORE = (
    "date", "time", "timetz", "timestamp", "timestamptz", "interval", "bit", "varbit", "numeric", "uuid", "json", "jsonb", "macaddr",
    "hstore", "ltree", "lquery", "txid_snapshot",
)  # fmt: skip
"""Types whose functions are named like `date_in`, as are those of all pseudo-types and network addresses."""
_WITH_MODIFIER = re.compile(r"any\w*range|array|bit|bpchar|domain|halfvec|interval|(multi)?range|numeric|record|time\w*|var\w+|vector")
"""The types whose values are read for the oid of a type and a modifier."""
_TYPE_OIDS = {each.name: each.oid for each in TYPE_ENTRIES} | {f"{each.name}[]": each.array for each in TYPE_ENTRIES}
_TYPE_OIDS |= {"any": _TYPE_OIDS["anyelement"], "subtype": _TYPE_OIDS["anyelement"], "each": _TYPE_OIDS["any"]}
"""By the code in a signature."""


class FunctionEntry(msgspec.Struct, frozen=True):
    """An overload as pg_proc has it.  arguments, result: oids of types."""

    oid: int
    name: str
    arguments: tuple[int, ...]
    result: int
    overload: Overload


def _entry(oid: int, overload: Overload) -> FunctionEntry:
    *arguments, result = [_TYPE_OIDS.get(code) or _TYPE_OIDS["anyarray"] for code in (*overload.arguments, overload.result)]
    return FunctionEntry(oid, overload.name, tuple(arguments), result, overload)


def _forms_of(name: str, code: str, oids: tuple[int, ...], between: str = "_") -> Iterator[FunctionEntry]:
    """Yield the functions that read and write the text and binary forms of a type.  name: the beginning of theirs."""
    more = ("oid", "int4") if _WITH_MODIFIER.fullmatch(name) else ("oid",) if name == "enum" else ()
    signatures = {"in": ("cstring", *more, code), "out": (code, "cstring"), "recv": ("internal", *more, code), "send": (code, "bytea")}
    for oid, (verb, (*arguments, result)) in zip(oids, signatures.items()):
        if oid:
            yield _entry(oid, Overload(name=name + between + verb, arguments=tuple(arguments), result=result, volatility=Volatility.STABLE))


def _of_types() -> Iterator[FunctionEntry]:
    for each in [each for each in TYPE_ENTRIES if each.name != "refcursor"]:  # it has those of text
        name = each.name if each.category != "R" else "multirange" if "multirange" in each.name else "range"
        code = f"any{name}" if each.category == "R" else "each" if name == "any" else name
        between = "_" if name.removesuffix("8") in _WITH_UNDERSCORE or each.category in "PIR" else ""
        yield from _forms_of(name, code, (each.reader, each.writer, each.receiver, each.sender), between)
    yield from _forms_of("array", "anyarray", (ARRAY_READER, ARRAY_WRITER, ARRAY_RECEIVER, ARRAY_SENDER))
    yield from _forms_of("domain", "each", (2_597, 0, 2_598, 0))
    yield from _forms_of("enum", "anyenum", ENUM_FUNCTIONS)


def _entries() -> Iterator[FunctionEntry]:
    of_types = {entry.oid: entry for entry in _of_types()}
    taken = {entry.name for entry in of_types.values()}
    overloads = [each for each in OVERLOADS.values() if not each.name.isupper()]
    overloads += [each for each in written_functions() if each.name not in BY_NAME]
    for oid, overload in enumerate(sorted(overloads, key=lambda each: (each.since, each.key)), start=_FIRST_OID):
        if overload.name not in taken:
            yield _entry(BUILT_IN_FUNCTIONS.get(overload.name, oid), overload)
    yield from of_types.values()


def _is_operator(entry: FunctionEntry) -> bool:
    return entry.name in ("neg", "pos") or not entry.name.isidentifier()


_ENTRIES = list(_entries())
OPERATOR_ENTRIES = tuple(filter(_is_operator, _ENTRIES))
"""Operators, except comparisons.  The signs of numbers are `neg` and `pos`."""
FUNCTION_ENTRIES = tuple([entry for entry in _ENTRIES if not _is_operator(entry)])
FUNCTION_NAMES = {entry.oid: entry.name for entry in FUNCTION_ENTRIES}
"""By oid."""
_OIDS = {name: oid for oid, name in reversed(FUNCTION_NAMES.items())}
KINDS = {FunctionKind.SCALAR: "f", FunctionKind.SET: "f", FunctionKind.AGGREGATE: "a", FunctionKind.WINDOW: "w"}


def function_oid(name: str) -> int | None:
    """Return the oid of a function, of its first overload if it has several."""
    return _OIDS.get(name)
