"""All functions and operators of SQL: their types, their SQL for the engine, and their Python implementations.

Start with `registry`, which defines what an overload is.  Importing this package registers all overloads.
"""

from dsdb.sql.functions import (
    aggregates,
    bit_strings,
    conditional,
    enums,
    formatting,
    from_char,
    hashes,
    json,
    math,
    number_format,
    operators,
    search,
    sets,
    strings,
    texts,
    time_zones,
    times,
    to_char,
    vectors,
)
from dsdb.sql.functions.arrays import building as array_building
from dsdb.sql.functions.arrays import quantified, subscripts
from dsdb.sql.functions.arrays import search as array_search
from dsdb.sql.functions.arrays import texts as array_texts
from dsdb.sql.functions.clocks import timetz
from dsdb.sql.functions.domains import checks
from dsdb.sql.functions.extensions import accents, citext, digests, hstore, ltree, uuids
from dsdb.sql.functions.network import inet, macaddr
from dsdb.sql.functions.postgres_only import POSTGRES_FUNCTIONS
from dsdb.sql.functions.ranges import operations as range_operations
from dsdb.sql.functions.registry import BY_NAME, NOT_CONSTANT, OVERLOADS, TYPE_CODES, FunctionKind, Overload, Volatility, choose
from dsdb.sql.functions.sessions import catalog_functions, effects, routines

TABLES = (
    enums,
    operators,
    math,
    number_format,
    strings,
    texts,
    hashes,
    formatting,
    from_char,
    time_zones,
    times,
    timetz,
    to_char,
    conditional,
    aggregates,
    bit_strings,
    inet,
    macaddr,
    range_operations,
    vectors,
    checks,
    accents,
    citext,
    digests,
    uuids,
    catalog_functions,
    json,
    subscripts,
    array_building,
    array_search,
    quantified,
    array_texts,
    effects,
    search,
    sets,
    routines,
    hstore,
    ltree,
)
"""Importing these modules registers their overloads."""


def is_aggregate_name(name: str) -> bool:
    """Return whether an aggregate function has this name."""
    return any(overload.kind is FunctionKind.AGGREGATE for overload in BY_NAME.get(name, ()))


def is_window_name(name: str) -> bool:
    """Return whether a function that always needs OVER has this name."""
    return any(overload.kind is FunctionKind.WINDOW for overload in BY_NAME.get(name, ()))


__all__ = [
    "BY_NAME",
    "NOT_CONSTANT",
    "OVERLOADS",
    "POSTGRES_FUNCTIONS",
    "TABLES",
    "TYPE_CODES",
    "FunctionKind",
    "Overload",
    "Volatility",
    "choose",
    "is_aggregate_name",
    "is_window_name",
]
