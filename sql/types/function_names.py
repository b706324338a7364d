"""PostgreSQL's names for the functions that read and write the values of each type, such as int4in and date_out."""

import re

from dsdb.sql.text.characters import ascii_upper
from dsdb.sql.types.sql_type import CSTRING, DEFINITIONS, INT2VECTOR, OIDVECTOR, RECORD, TEXT, VOID, SqlType, TypeName
from dsdb.sql.types.type_entry import TypeEntry

_WITH_UNDERSCORE = (
    "date", "time", "timetz", "timestamp", "timestamptz", "interval", "bit", "varbit", "numeric", "uuid", "json", "jsonb", "macaddr",
    "hstore", "ltree", "lquery", "txid_snapshot", "xml", "money", "jsonpath", "pg_lsn", "pg_snapshot", "ltxtquery", "vector", "halfvec",
    "query_int",
)  # fmt: skip
"""Types whose functions are named like `date_in`, as are those of all pseudo-types and network addresses."""
_SHORT_NAMES = {"money": "cash", "polygon": "poly", "ltxtquery": "ltxtq", "query_int": "bqarr"}
"""Types whose functions are named after another word."""
_WITH_MODIFIER = re.compile(
    r"any\w*range|array|bit|bpchar|domain|halfvec|interval|(multi)?range|numeric|record|time\w*|var\w+|vector", re.ASCII
)
"""The types whose values are read for the oid of a type and a modifier."""


def function_prefix(entry: TypeEntry) -> str:
    """Return the part of the names before `in`, `out`, `recv` and `send`."""
    name = entry.name if entry.category != "R" else "multirange" if "multirange" in entry.name else "range"
    has_underscore = name.removesuffix("8") in _WITH_UNDERSCORE or entry.category in "PIRG"
    return _SHORT_NAMES.get(name, name) + "_" * has_underscore


_TYPES = {function_prefix(each.entry): SqlType(name) for name, each in DEFINITIONS.items() if each.entry.category not in "PRX"}
_TYPES |= {"int2vector": INT2VECTOR, "oidvector": OIDVECTOR, "cstring_": CSTRING, "void_": VOID}
del _TYPES["refcursor"]  # it has those of text
SEND_FUNCTIONS = {f"{prefix}send": type_ for prefix, type_ in _TYPES.items() if type_.element is None and type_.definition.entry.sender}
"""The argument of each function that gives a binary form."""
_TYPES |= {f"{name}_": SqlType(TypeName[f"ANY{ascii_upper(name)}"]) for name in ("array", "enum", "range", "multirange")}
_TYPES |= {"record_": RECORD, "jsonpath_": TEXT}
SEND_FUNCTIONS |= {f"{prefix}send": _TYPES[prefix] for prefix in ("enum_", "range_", "multirange_")}
INPUT_FUNCTIONS = {f"{prefix}in": type_ for prefix, type_ in _TYPES.items()}
"""The result of each input function.  If that is polymorphic, the second argument is the oid of the actual type, or of its items."""
OUTPUT_FUNCTIONS = {f"{prefix}out": type_ for prefix, type_ in _TYPES.items()}
"""The argument of each output function."""


def further_arguments(prefix: str) -> tuple[str, ...]:
    """Return the types that an input function takes after its text: none, the oid of a type, or that and a modifier."""
    return ("oid", "int4") if _WITH_MODIFIER.fullmatch(prefix.rstrip("_")) else ("oid",) if prefix == "enum_" else ()
