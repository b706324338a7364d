"""Casts between types of rows, which convert one field after the other."""

from collections.abc import Callable
from typing import Any, TypeAlias

from dsdb.sql.errors import CannotCoerceError
from dsdb.sql.types.record_format import described_row, self_describer
from dsdb.sql.types.sql_type import SqlType

Cast: TypeAlias = Callable[[Any], Any] | None


def cannot_cast_row(source: SqlType, target: SqlType, can_cast: Callable[[SqlType, SqlType], object]) -> CannotCoerceError | None:
    """Return the error if the fields of a row do not convert to those of another type.  can_cast: tells this for one field."""
    if source.fields is None or target.fields is None:
        return None
    given, wanted = source.fields.types, target.fields.types
    details = [f"Input has too {'few' if len(given) < len(wanted) else 'many'} columns."] if len(given) != len(wanted) else []
    for number, (one, other) in enumerate(zip(given, wanted), start=1):
        details += [] if can_cast(one, other) else [f"Cannot cast type {one} to {other} in column {number}."]
    return CannotCoerceError(f"cannot cast type {source} to {target}", detail=details[0]) if details else None


def row_cast(
    source: SqlType, target: SqlType, field_cast: Callable[[SqlType, SqlType], Cast], can_cast: Callable[[SqlType, SqlType], object]
) -> Cast:
    """Return the function that casts rows, or None if they do not change.  For values of RECORD it can raise CannotCoerceError."""
    if target.fields is None:
        return None if source.fields is None else self_describer(source.fields)
    if source.fields is None:

        def from_described(value: Any) -> Any:
            own, items = described_row(value)
            if (error := cannot_cast_row(own, target, can_cast)) is not None:
                raise error
            cast = row_cast(own, target, field_cast, can_cast)
            return items if cast is None else cast(items)

        return from_described
    casts = list(map(field_cast, source.fields.types, target.fields.types))
    if not any(casts):
        return None
    return lambda row: tuple([item if item is None or cast is None else cast(item) for cast, item in zip(casts, row)])
