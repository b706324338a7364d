"""Casts between types: which exist, in which contexts they are allowed, and the Python function of each.

    implicit     ⊂ assignment      ⊂ explicit
    f(int) for a   INSERT, UPDATE     CAST, ::
    bigint arg

Invariants:
- `cast_function(s, t)` can be called iff `cast_context(s, t)` is not None.
- The functions never get a NULL.

Not here: the casts of each type (`dsdb.sql.types.builtin`); literals of type UNKNOWN, which the binder parses as values of the target type.
"""

from functools import partial
from typing import Any

from dsdb.sql.functions.json.columns import as_jsonb
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.rows.casts import cannot_cast_row, row_cast
from dsdb.sql.types.sql_type import (
    BIGINT,
    CASTS,
    DEFINITIONS,
    DOUBLE,
    INT,
    INTERNAL_CHAR,
    NUMERIC,
    REAL,
    SMALLINT,
    TEXT,
    Conversion,
    SqlType,
    TypeName,
)
from dsdb.sql.types.sql_type import CastContext as CastContext
from dsdb.sql.types.text_format import text_reader
from dsdb.storage.arrays import map_items


def cast_context(source: SqlType, target: SqlType) -> CastContext | None:
    """Return the first context in which a cast is allowed, or None if the cast does not exist."""
    if source.element is not None and target.element is not None:
        return cast_context(source.element, target.element)
    if source.is_row and target.is_row:
        return _row_context(source, target)
    if source.is_other_range(target):
        return None
    if source.name is target.name:
        return None if source.is_other_enum(target) else CastContext.IMPLICIT
    if (cast := CASTS.get((source.name, target.name))) is not None:
        item = source.element or target.element
        return cast.context if item is None or not cast.items or item.name in cast.items else None
    if source.is_text:
        return CastContext.IMPLICIT if target.is_text else CastContext.EXPLICIT
    return CastContext.ASSIGNMENT if target.is_text else None


def _row_context(source: SqlType, target: SqlType) -> CastContext | None:
    """Return the context of a cast between rows.  A row of a named type converts to no other named type."""
    if source.fields is None or target.fields is None:
        return CastContext.IMPLICIT
    is_other = source.row_type_id and target.row_type_id not in (0, source.row_type_id)
    if is_other or cannot_cast_row(source, target, cast_context):
        return None
    return max(filter(None, map(cast_context, source.fields.types, target.fields.types)), default=CastContext.IMPLICIT)


def cast_function(source: SqlType, target: SqlType, *, explicit: bool = True) -> Conversion | None:
    """Return the function that casts a value, or None if the value does not change.

    The cast must exist (`cast_context`).
    """
    if source == target:
        return None
    if source.element is not None and target.element is not None:
        return _of_items(cast_function(source.element, target.element, explicit=explicit))
    if source.is_row and target.is_row:
        return row_cast(source, target, partial(cast_function, explicit=explicit), cast_context)
    fit = target.definition.fitter(target, explicit=explicit)
    if source.name is target.name:
        return fit
    if (cast := CASTS.get((source.name, target.name))) is not None:
        return chained(cast.conversion(source, target), fit)
    if target.is_text:
        write = source.definition.text_cast(source)
        return chained(None if source.is_text and write is str else write, fit)
    if explicit and (target.element or target).length is not None:
        # The text form of a value that is too long is an error, whereas this cast truncates it.
        return chained(text_reader(target.plain), cast_function(target.plain, target))
    return text_reader(target)


def chained(first: Conversion | None, second: Conversion | None) -> Conversion | None:
    """Return the conversion that applies one and then the other.  None keeps a value."""
    if first is None or second is None:
        return first or second
    return lambda value: None if (made := first(value)) is None else second(made)


def _of_items(cast: Conversion | None) -> Conversion | None:
    """Return the cast of an array, from that of its items."""
    return None if cast is None else partial(map_items, cast)


def comparison_key(type_: SqlType, *, only_equality: bool = False) -> Conversion | None:
    """Return the sort key of a type's values, or None if they compare directly.  Intervals sort by length, NaN sorts last."""
    definition = type_.definition
    return definition.key_bytes(type_) if only_equality and definition.is_padded else definition.sort_key(type_)


def to_text(value: Any, source: SqlType) -> str:
    """Cast a value to TEXT."""
    return source.definition.text_cast(source)(value)


def _define_cast_udfs() -> dict[tuple[TypeName, TypeName], str]:
    """Register the casts that DuckDB does differently than Postgres as Python UDFs.  Plain DECIMALs are passed as text."""
    names: dict[tuple[TypeName, TypeName], str] = {}

    def define(source: SqlType, target: SqlType, shown: object) -> None:
        cast = cast_function(source, target) or (lambda value: value)
        on_columns = as_jsonb if target.name is TypeName.JSONB and source.name in (TypeName.TEXT, TypeName.JSON) else None
        names[source.name, target.name] = define_udf(f"{source} to {shown}", [source], target, cast, on_columns=on_columns)

    for name, definition in DEFINITIONS.items():
        if not (definition.is_text or definition.is_generic or name is TypeName.UNKNOWN):
            define(TEXT, SqlType(name), definition.sql_name)
            define(SqlType(name), TEXT, TEXT)
    for cast in CASTS.values():
        if "{udf}" in (cast.duckdb or ""):
            define(SqlType(cast.source), SqlType(cast.target), SqlType(cast.target))
    for source, target in (*[(NUMERIC, each) for each in (SMALLINT, INT, BIGINT)], (REAL, NUMERIC), (DOUBLE, NUMERIC)):
        define(source, target, target)
    for source, target in ((NUMERIC, REAL), (NUMERIC, DOUBLE), (DOUBLE, REAL), (TEXT, INTERNAL_CHAR)):
        define(source, target, target.name.name.lower())
    return names


CAST_UDFS = _define_cast_udfs()
"""DuckDB's quoted name of each cast function, by source and target."""
