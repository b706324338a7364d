"""Resolves the argument names in the body of a routine in SQL, and maps the columns of its last statement to its result.

f(a int, r pair)      $1, a, f.a        r.x, f.r.x: a field        r.*: all fields
"""

from collections.abc import Sequence
from typing import NamedTuple

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.postgres_versions import POSTGRES_15, PostgresVersion
from dsdb.sql.errors import InvalidFunctionDefinitionError
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.sql_type import VOID, SqlType
from dsdb.sqlglot_copy import exp


class InputName(NamedTuple):
    """The input that a name refers to.  place: among the inputs; field: the place of one of its fields, or None for its whole value."""

    place: int
    field: int | None
    type: SqlType


def input_named(call: RoutineCall, name: Sequence[str]) -> InputName | None:
    """Return the input that a dotted name, or `$1`, stands for; None if there is none."""
    inputs = [(each.name, type_) for each, type_ in zip(call.routine.arguments, call.types) if each.is_input]
    places = {key: at for at, (own, _) in enumerate(inputs) for key in (f"${at + 1}", own)}
    for first, *rest in (name[1:], name) if len(name) > 1 and name[0] == call.routine.name else (name,):
        if first not in places:
            continue
        type_ = inputs[places[first]][1]
        if not rest or (rest == ["*"] and type_.fields is not None):
            return InputName(places[first], None, type_)
        if type_.fields is not None and len(rest) == 1 and rest[0] in type_.fields.names:
            field = type_.fields.names.index(rest[0])
            return InputName(places[first], field, type_.fields.types[field])
    return None


def is_star_of_input(node: exp.Column) -> bool:
    """Tell whether a name that `input_named` knows is `input.*`, and not the columns of a table."""
    return node.is_star and all(each.alias_or_name != node.table for each in find_all(node.root(), exp.Table, exp.Subquery))


class ResultForm(NamedTuple):
    """types: those to which the columns are converted.  is_row: they are the fields of the result; else the only one is the result."""

    types: tuple[SqlType, ...]
    is_row: bool


def result_form(call: RoutineCall, columns: Sequence[SqlType] | None, postgres: PostgresVersion = POSTGRES_15) -> ResultForm:
    """Check the types of the last statement's columns, for a routine that does not return `void`.

    columns: None if the statement has no rows.  Raises InvalidFunctionDefinitionError.
    """
    result = call.result
    assert result != VOID, call

    def mismatch(detail: str) -> InvalidFunctionDefinitionError:
        shown = "record" if result.fields is not None and not result.fields.type_id else result
        return InvalidFunctionDefinitionError(f"return type mismatch in function declared to return {shown}", detail=detail)

    if columns is None:
        raise mismatch(f"Function's final statement must be SELECT or {postgres.returning_commands} RETURNING.")
    is_row = result.is_row
    is_whole = len(columns) == 1 and (not is_row or (columns[0].is_row and not call.routine.is_procedure))
    if is_whole and _converts(columns[0], result):
        return ResultForm((result,), is_row=False)
    if not is_row:
        raise mismatch(f"Actual return type is {columns[0].plain}." if is_whole else "Final statement must return exactly one column.")
    wanted = tuple(columns) if result.fields is None else result.fields.types
    for number, (found, type_) in enumerate(zip(columns, wanted), start=1):
        if not _converts(found, type_):
            raise mismatch(f"Final statement returns {found.plain} instead of {type_.plain} at column {number}.")
    if len(columns) != len(wanted):
        raise mismatch(f"Final statement returns too {'many' if len(columns) > len(wanted) else 'few'} columns.")
    return ResultForm(wanted, is_row=True)


def _converts(source: SqlType, target: SqlType) -> bool:
    # A statement gives the names of objects in place of their oids.
    return source == target.shown or (cast_context(source, target) or CastContext.EXPLICIT) <= CastContext.ASSIGNMENT
