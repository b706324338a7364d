"""Compiles `target := value`, where the target may be a part of a variable: `a[i]`, `a[i:j]`, `r.a[i].f`, `document['key']`."""

from collections.abc import Sequence
from itertools import takewhile
from typing import Any, NamedTuple

from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, UndefinedColumnError
from dsdb.sql.functions.arrays.subscripts import OMITTED, item_at, with_item, with_slice
from dsdb.sql.functions.extensions.hstore import with_key
from dsdb.sql.functions.geometry import with_part
from dsdb.sql.functions.json.editing import with_member
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import Activation, Typed
from dsdb.sql.routines.plpgsql.code import LENGTHS_MAX, PieceWriter, Step, awaiting
from dsdb.sql.routines.plpgsql.queries import Expression
from dsdb.sql.routines.plpgsql.scopes import Reference, Scope, Variable
from dsdb.sql.routines.plpgsql.set_run import SetForm, SetRun
from dsdb.sql.routines.plpgsql.variables import check_assignable, converted, nulls_of, read, reference_target, variable_target
from dsdb.sql.types.array_format import check_dimensions
from dsdb.sql.types.builtin.hstore import HSTORE
from dsdb.sql.types.sql_type import INT, JSONB, TEXT, UNKNOWN, SqlType, array_of
from dsdb.storage.arrays import Array


class _Subscript(NamedTuple):
    lower: Expression | None
    upper: Expression | None
    is_slice: bool


def compile_assignment(statement: syntax.Assignment, scope: Scope) -> Step:
    """Compile an assignment."""
    variable, fields = scope.reference(statement.target)
    check_assignable(variable, statement.target)
    whole, expression = Reference(variable, fields[:1]), Expression(statement.value, scope, assignment=statement.text)
    path = [step if isinstance(step, str) else _subscript(step, scope) for step in (*fields[1:], *statement.steps)]
    assign = reference_target(whole)

    async def assign_part(run: Activation, given: SqlType, value: Any) -> None:
        type_, old = read(whole, run)
        await assign(run, type_, await _with_part(run, type_, old, path, (given, value)))

    if path:
        return awaiting(assign_part, expression)
    return awaiting(assign, expression).with_set_form(_for_set(whole, expression)) if fields else assigning(variable, expression)


def _for_set(target: Reference, expression: Expression) -> SetForm:
    async def assign(run: SetRun) -> None:
        await run.assign(target, await run.value(expression))

    return assign


def assigning(variable: Variable, expression: Expression) -> Step:
    """Return the step that assigns a whole variable."""
    for_set = _for_set(Reference(variable, ()), expression)
    if variable.is_flexible or variable.is_not_null:
        return awaiting(variable_target(variable), expression).with_set_form(for_set)

    def write(writer: PieceWriter) -> None:
        value = writer.value(expression, variable.type)
        if variable.type.kind in LENGTHS_MAX:
            writer.source.line(f"if {value} is not None: run.count_memory({variable.slot}, {value})")
        writer.source.line(f"v[{variable.slot}] = {value}")

    return Step(write, 1, for_set)


def _subscript(written: syntax.Subscript, scope: Scope) -> _Subscript:
    lower, upper = [None if bound is None else Expression(bound, scope) for bound in (written.lower, written.upper)]
    return _Subscript(lower, upper, written.is_slice)


async def _with_part(run: Activation, type_: SqlType, old: Any, path: Sequence[str | _Subscript], new: Typed) -> Any:
    """Return a value in which the part at the end of a path is replaced."""
    if not path:
        return await converted(run, new[1], new[0], type_)
    step, rest = path[0], path[1:]
    if isinstance(step, str):
        changed = await _with_field(run, type_, old, step, rest, new)
    elif type_.base == JSONB:
        changed = await _with_member(run, old, path, new)
    elif type_.base == HSTORE:
        if rest or step.is_slice or step.lower is None:
            raise FeatureNotSupportedError("hstore allows only one subscript")
        changed = with_key(old, await step.lower.value_as(run, TEXT), await converted(run, new[1], new[0], TEXT))
    elif (part := type_.definition.part_type) is not None and not (rest or step.is_slice or step.lower is None):
        changed = with_part(type_, old, await step.lower.value_as(run, INT), await converted(run, new[1], new[0], part))
    elif type_.element is not None:
        changed = await _with_items(run, type_.element, old or (), path, new)
    else:
        raise DatatypeMismatchError(f"cannot subscript type {type_.general_name} because it does not support subscripting")
    return changed if type_.domain is None else await run.frame.convert(changed, type_.base, type_)


async def _with_field(run: Activation, type_: SqlType, old: Any, name: str, rest: Sequence[str | _Subscript], new: Typed) -> Any:
    if type_.fields is None:
        raise DatatypeMismatchError(f'cannot assign to field "{name}" because its type {type_} is not a composite type')
    if name not in type_.fields.names:
        raise UndefinedColumnError(f'cannot assign to field "{name}" because there is no such column in data type {type_}')
    at, row = type_.fields.names.index(name), list[Any](old or nulls_of(type_))
    row[at] = await _with_part(run, type_.fields.types[at], row[at], rest, new)
    return tuple(row)


async def _with_items(run: Activation, item_type: SqlType, array: Array, path: Sequence[str | _Subscript], new: Typed) -> Any:
    subscripts = [step for step in takewhile(lambda step: not isinstance(step, str), path) if not isinstance(step, str)]
    rest, is_slice = path[len(subscripts) :], any(step.is_slice for step in subscripts)
    check_dimensions(len(subscripts))
    ends: list[Any] = []
    for step in subscripts:
        # Beside a slice, `[n]` means `[1:n]`.
        ends += [1] if is_slice and not step.is_slice else []
        for bound in (step.lower, step.upper) if step.is_slice else (step.lower,):
            ends.append(OMITTED if bound is None else await bound.value_as(run, INT))
    if is_slice:
        return with_slice(array, await _with_part(run, array_of(item_type), None, rest, new), *ends)
    old = item_at(array, *ends) if rest and None not in ends else None
    return with_item(array, await _with_part(run, item_type, old, rest, new), *ends)


async def _with_member(run: Activation, old: str | None, path: Sequence[str | _Subscript], new: Typed) -> Any:
    keys = []
    for step in path:
        if isinstance(step, str) or step.is_slice or step.lower is None:
            raise DatatypeMismatchError("jsonb subscript does not support slices or fields")
        type_, key = await step.lower.value(run)
        if not type_.is_integer and not type_.is_text and type_ != UNKNOWN:
            raise DatatypeMismatchError(
                f"subscript type {type_} is not supported", hint="jsonb subscript must be coercible to either integer or text."
            )
        keys.append(key)
    return with_member(old, keys[0], tuple(keys[1:]), await converted(run, new[1], new[0], JSONB))
