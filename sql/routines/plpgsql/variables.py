"""Reads and assigns variables, their fields, and the items of their arrays."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import (
    DatatypeMismatchError,
    NullNotAllowedError,
    ObjectNotInStateError,
    ProgramLimitError,
    SqlSyntaxError,
    UndefinedColumnError,
)
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import SIZED, Activation, Typed
from dsdb.sql.routines.plpgsql.scopes import Reference, Scope, Variable
from dsdb.sql.types.record_format import described_row, self_describer
from dsdb.sql.types.sql_type import RECORD, UNKNOWN, SqlType

FIELDS_MAX = 5_000
"""Fields of a record.  A loop could double them with each turn."""

Target = Callable[[Activation, SqlType, Any], Awaitable[None]]
"""Converts a value of some type, and stores it."""


def place_of(type_: SqlType, reference: Reference) -> tuple[SqlType, int | None]:
    """Return the type of a reference to a variable that has some type, and the position of its field if it names one.  Raises SqlErrors."""
    if reference.fields in ((), ("*",)):
        return type_, None
    if type_.fields is None:
        detail = "The tuple structure of a not-yet-assigned record is indeterminate."
        raise ObjectNotInStateError(f'record "{reference.variable.name}" is not assigned yet', detail=detail)
    try:
        at = type_.fields.names.index(reference.fields[0])
    except ValueError:
        raise UndefinedColumnError(f'record "{reference.variable.name}" has no field "{reference.fields[0]}"') from None
    return type_.fields.types[at], at


def read(reference: Reference, run: Activation) -> Typed:
    """Return the value of a variable, or of one of its fields."""
    slot = reference.variable.slot
    type_, value = run.types[slot], run.values[slot]
    if not reference.fields:
        return type_, value
    type_, at = place_of(type_, reference)
    return type_, value if at is None or value is None else value[at]


def opened(type_: SqlType, value: Any) -> Typed:
    """Return a value of the type `record` as a row with its own type, and any other value as it is."""
    return described_row(value) if type_.is_row and type_.fields is None and value is not None else (type_, value)


async def converted(run: Activation, value: Any, source: SqlType, target: SqlType) -> Any:
    """Convert a value for an assignment.  The fields of rows correspond by position."""
    if source == target or (value is None and target.domain is None):
        return value
    source, value = opened(source, value)
    if source.fields is not None and target == RECORD:
        return self_describer(source.fields)(value)
    if value is not None and source.fields is not None and target.fields is not None:
        fields = _fitted(run, source.fields.types, value, len(target.fields.types))
        value = tuple([await converted(run, item, type_, wanted) for (type_, item), wanted in zip(fields, target.fields.types)])
        return value if target.domain is None else await run.frame.convert(value, target.base, target)
    return await run.frame.convert(value, source, target)


def _fitted(run: Activation, types: Sequence[SqlType], row: Sequence[Any], count: int) -> list[Typed]:
    """Return this many values of a row, with NULL for those that it lacks."""
    if len(types) != count:
        hint = "Make sure the query returns the exact list of columns."
        error = DatatypeMismatchError("number of source and target fields in assignment does not match", hint=hint)
        run.report("strict_multi_assignment", error)
    return [*zip(types, row), *[(UNKNOWN, None)] * (count - len(types))][:count]


def check_assignable(variable: Variable, name: syntax.Name | None = None) -> None:
    """Raise an error if a variable is CONSTANT."""
    if variable.is_constant:
        error = condition_error("error_in_assignment", f'variable "{variable.name}" is declared CONSTANT')
        error.position = None if name is None else name.offset + 1
        raise error


def _count_fields(type_: SqlType) -> int:
    fields = (type_.element or type_).fields
    return 0 if fields is None else len(fields.types) + sum([_count_fields(each) for each in fields.types if each.fields or each.element])


def variable_target(variable: Variable) -> Target:
    """Return the function that assigns a whole variable."""
    slot, declared, is_flexible = variable.slot, variable.type, variable.is_flexible
    is_record = is_flexible and variable.is_row

    async def assign(run: Activation, type_: SqlType, value: Any) -> None:
        if is_record and type_.fields is None:
            type_, value = opened(type_, value)
        if is_record and type_.fields is None:
            if value is not None:
                raise DatatypeMismatchError("cannot assign non-composite value to a record variable")
            type_ = declared if run.frame.trigger is None else run.types[slot]
        elif is_record and type_ != run.types[slot] and _count_fields(type_) > FIELDS_MAX:
            raise ProgramLimitError(f'record "{variable.name}" would have more than {FIELDS_MAX} fields, with those of its nested rows')
        elif not is_flexible and type_ is not declared:
            type_, value = declared, value if type_ == declared else await converted(run, value, type_, declared)
        if type(value) in SIZED:
            run.count_memory(slot, value)
        elif value is None and variable.is_not_null:
            raise NullNotAllowedError(f'null value cannot be assigned to variable "{variable.name}" declared NOT NULL')
        run.types[slot], run.values[slot] = type_, value

    return assign


def _field_target(reference: Reference) -> Target:
    slot = reference.variable.slot

    async def assign_field(run: Activation, type_: SqlType, value: Any) -> None:
        row_type = run.types[slot]
        wanted, at = place_of(row_type, reference)
        assert at is not None, "no target ends with a star"
        if type_ != wanted:
            value = await converted(run, value, type_, wanted)
        if type(value) in SIZED:
            run.count_memory((slot, at), value)
        row = list[Any](run.values[slot] or nulls_of(row_type))
        row[at] = value
        run.values[slot] = tuple(row) if row_type.domain is None else await run.frame.convert(tuple(row), row_type.base, row_type)

    return assign_field


def reference_target(reference: Reference) -> Target:
    """Return the function that assigns a variable, or one of its fields."""
    return _field_target(reference) if reference.fields else variable_target(reference.variable)


def _assignable(name: syntax.Name, scope: Scope) -> Reference:
    reference = scope.reference(name)
    check_assignable(reference.variable, name)
    if len(reference.fields) > 1:
        raise SqlSyntaxError(f'"{name}" is not a known variable', position=name.offset + 1)
    return reference


def scalar_target(name: syntax.Name, scope: Scope) -> Target:
    """Return the function that assigns a field, or a variable that is no row.  Raises SqlErrors."""
    reference = _assignable(name, scope)
    if reference.variable.is_row and not reference.fields:
        raise SqlSyntaxError(f'"{name}" is not a scalar variable', position=name.offset + 1)
    return reference_target(reference)


def is_row_target(names: Sequence[syntax.Name], scope: Scope) -> bool:
    """Tell whether targets take a row as one value, or as its fields."""
    first = scope.reference(names[0])
    return first.variable.is_row and not first.fields


def row_target(names: Sequence[syntax.Name], scope: Scope) -> Target:
    """Return the function that assigns a row: to one variable that is a row, or to a list of others.  Raises SqlErrors."""
    if is_row_target(names, scope):
        if len(names) > 1:
            raise SqlSyntaxError("record variable cannot be part of multiple-item INTO list", position=names[0].offset + 1)
        return reference_target(_assignable(names[0], scope))
    targets = [scalar_target(name, scope) for name in names]

    async def assign_each(run: Activation, type_: SqlType, row: Any) -> None:
        type_, row = opened(type_, row)
        if type_.fields is None:
            raise DatatypeMismatchError("cannot assign non-composite value to a row variable")
        types = type_.fields.types
        values = zip(types, row) if row and len(types) == len(targets) else _fitted(run, types, row or nulls_of(type_), len(targets))
        for target, (field_type, value) in zip(targets, values):
            await target(run, field_type, value)

    return assign_each


def nulls_of(row_type: SqlType) -> tuple[None, ...]:
    """Return a row whose fields are all NULL."""
    return () if row_type.fields is None else (None,) * len(row_type.fields.types)
