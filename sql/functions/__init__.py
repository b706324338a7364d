"""All functions and operators of SQL: their types, their SQL for DuckDB, and their Python implementations.

Start with `registry`, which defines what an overload is.  Importing this package registers all overloads.
"""

from importlib import import_module

from dsdb.sql.functions.registry import BY_NAME, NOT_CONSTANT, OVERLOADS, TYPE_CODES, FunctionKind, Overload, Volatility, choose

_MODULES = """
    aggregates.general aggregates.statistics texts.bit_strings conditional enums texts.formatting times.from_char texts.hashes
    json.building json.constructors json.operators json.path_functions json.queries json.rows numbers.math numbers.number_format operators
    search.conversion search.editing search.headlines search.matching search.ranking sets texts.strings texts.byte_strings
    texts.letter_cases texts.match_positions texts.similar texts.trigrams texts.collated_patterns times.time_zones times.general
    times.to_char vectors.arithmetic vectors.distances arrays.building arrays.subscripts arrays.search arrays.texts times.timetz domains
    extensions.accents extensions.citext extensions.digests extensions.hstore extensions.ltree extensions.uuids network ranges.operations
    sessions.catalog_functions sessions.effects sessions.log_positions sessions.routines sessions.object_functions row_ids draws
    numbers.special uuid_versions extensions.fuzzy_strings formats rows.documents input_checks
    xml.constructors xml.paths numbers.money geometry duckdb_builtins
    extensions.intarray
"""
"""The modules that define overloads.  Add a new one at the end, because the first of two equally good overloads wins."""
for _module in _MODULES.split():
    import_module(f"{__name__}.{_module}")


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
    "TYPE_CODES",
    "FunctionKind",
    "Overload",
    "Volatility",
    "choose",
    "is_aggregate_name",
    "is_window_name",
]
