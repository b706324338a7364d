"""Compiles RETURN, RETURN NEXT and RETURN QUERY, and converts what a call returns to the routine's type."""

from contextlib import aclosing
from typing import Any

from dsdb.sql.errors import DatatypeMismatchError, SqlSyntaxError
from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, RETURN, Activation, CompiledStatement
from dsdb.sql.routines.plpgsql.code import Step, awaiting, joined, jumping
from dsdb.sql.routines.plpgsql.queries import Expression, query_of, row_type_of_result
from dsdb.sql.routines.plpgsql.scopes import Scope, Unit
from dsdb.sql.routines.plpgsql.set_run import SetRun
from dsdb.sql.routines.plpgsql.variables import converted, nulls_of, opened
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Result
from dsdb.sql.types.sql_type import RECORD, TEXT, TRIGGER, UNKNOWN, VOID, SqlType, array_of, plain_type

_OF_TRIGGER = "returned row structure does not match the structure of the triggering table"


def outputs_of(run: Activation, unit: Unit) -> Any:
    """Return the present values of the output arguments, as the routine's result."""
    values = tuple([run.values[variable.slot] for variable in unit.outputs])
    return values[0] if len(values) == 1 and not unit.call.routine.is_procedure else values


def outputs_for_set(run: SetRun, unit: Unit, count: int) -> CallValues:
    """Do the same as `outputs_of` at the end of a batch.  A function without output arguments is void."""
    values: list[CallValues] = [run.values[variable.slot] for variable in unit.outputs]
    if any(variable.is_flexible for variable in unit.outputs):
        raise OutOfStepError(f"{run.name} returns a record")
    if len(values) > 1:
        return CallValues.of_items(unit.call.result, list(zip(*[each.items() for each in values])))
    return values[0] if values else CallValues.same(VOID, "", count)


def has_implicit_result(unit: Unit) -> bool:
    """Tell whether RETURN takes no value."""
    routine = unit.call.routine
    return routine.returns_set or routine.is_procedure or bool(unit.outputs) or unit.call.result == VOID


def compile_return(statement: syntax.Return, scope: Scope) -> Step:
    """Compile RETURN or RETURN NEXT."""
    if statement.is_next:
        return _return_next(statement, scope)
    unit = scope.unit
    if has_implicit_result(unit):
        if statement.value is not None:
            raise _has_value(unit, statement.value.offset + 1)
        return jumping(RETURN)
    result = unit.call.result
    is_trigger, is_row = result == TRIGGER, result.is_row

    async def return_value(run: Activation, type_: SqlType, value: Any) -> None:
        if is_trigger:
            trigger = run.frame.trigger
            assert trigger is not None, "as `PlpgsqlBody` checks"
            if value is not None and (trigger.level == "ROW" or not type_.is_row):
                run.result = value if type_ == trigger.row_type else await _returned_row(run, type_, value, trigger.row_type, _OF_TRIGGER)
        elif not is_row:
            run.place = " while casting return value to function's return type"
            run.result = value if type_ == result else await converted(run, value, type_, result)
        else:
            run.result = await _returned_row(run, type_, value, result, "returned record type does not match expected record type")

    async def return_values(run: SetRun) -> None:
        values, wanted = await run.value(expression), result if run.frame.trigger is None else run.frame.trigger.row_type
        if (is_trigger or is_row) and values.type != wanted and not values.is_null:
            raise OutOfStepError("returns a row of another type")
        run.returned.append((run.active, [await run.converted(values, wanted)]))

    expression = _value_of(statement, scope)
    return joined([awaiting(return_value, expression).with_set_form(return_values), jumping(RETURN)])


def _value_of(statement: syntax.Return, scope: Scope) -> Expression:
    if statement.value is None:
        raise SqlSyntaxError('missing expression at or near ";"', position=statement.offset + 1)
    return Expression(statement.value, scope)


def _has_value(unit: Unit, position: int) -> Exception:
    if unit.call.routine.returns_set:
        message = "RETURN cannot have a parameter in function returning set"
        return DatatypeMismatchError(message, hint="Use RETURN NEXT or RETURN QUERY.", position=position)
    if unit.call.routine.is_procedure and unit.call.routine.routine_id:
        return SqlSyntaxError("RETURN cannot have a parameter in a procedure", position=position)
    what = "with OUT parameters" if unit.outputs else "returning void"
    return DatatypeMismatchError(f"RETURN cannot have a parameter in function {what}", position=position)


def _family(type_: SqlType) -> SqlType:
    """Return one type for those that dsdb does not always tell apart where PostgreSQL does: all texts, and oids with BIGINT."""
    if type_.element is not None:
        return array_of(_family(type_.element))
    return TEXT if type_.is_text else plain_type(type_.base).plain


def _check_structure(found: tuple[SqlType, ...], expected: tuple[SqlType, ...], message: str) -> None:
    for number, (given, wanted) in enumerate(zip(found, expected), start=1):
        if _family(given) != _family(wanted) and given != UNKNOWN:
            if given.fields is None or wanted.fields is None:
                detail = f"Returned type {given} does not match expected type {wanted} in column {number}."
                raise DatatypeMismatchError(message, detail=detail)
            _check_structure(given.fields.types, wanted.fields.types, message)
    if len(found) != len(expected):
        detail = f"Number of returned columns ({len(found)}) does not match expected column count ({len(expected)})."
        raise DatatypeMismatchError(message, detail=detail)


async def _returned_row(run: Activation, type_: SqlType, value: Any, result: SqlType, mismatch: str) -> Any:
    if value is not None and not type_.is_row:
        raise DatatypeMismatchError("cannot return non-composite value from function returning composite type")
    type_, value = opened(type_, value)
    if value is not None and type_.fields is not None and result.fields is not None and type_ != result:
        _check_structure(type_.fields.types, result.fields.types, mismatch)
    return await converted(run, value, type_, result)


def _check_returns_set(statement: syntax.Return | syntax.ReturnQuery, unit: Unit, what: str) -> None:
    if not unit.call.routine.returns_set:
        raise DatatypeMismatchError(f"cannot use RETURN {what} in a non-SETOF function", position=statement.offset + 1)


def _return_next(statement: syntax.Return, scope: Scope) -> Step:
    unit, result = scope.unit, scope.unit.call.result
    _check_returns_set(statement, unit, "NEXT")
    if unit.outputs and statement.value is not None:
        message = "RETURN NEXT cannot have a parameter in function with OUT parameters"
        raise DatatypeMismatchError(message, position=statement.value.offset + 1)

    async def return_next(run: Activation, type_: SqlType = UNKNOWN, value: Any = None) -> None:
        if unit.outputs:
            row = outputs_of(run, unit)
        elif not result.is_row:
            row = await converted(run, value, type_, result)
        else:
            row = await _returned_row(run, type_, value, result, "wrong record type supplied in RETURN NEXT")
            row = nulls_of(result) if row is None and result.fields is not None else row
        run.result.take([row])

    return awaiting(return_next) if unit.outputs else awaiting(return_next, _value_of(statement, scope))


def compile_return_query(statement: syntax.ReturnQuery, scope: Scope) -> CompiledStatement:
    """Compile RETURN QUERY."""
    _check_returns_set(statement, scope.unit, "QUERY")
    query, result_type = query_of(statement.query, scope), scope.unit.call.result

    async def return_query(run: Activation) -> None:
        earlier = len(run.result)
        async with aclosing((await query.prepared(run)).parts(run)) as parts:
            async for part in parts:
                run.result.take(await _as_results(run, part, result_type))
                await run.frame.pause()
        run.row_count = len(run.result) - earlier
        run.values[FOUND_SLOT] = run.row_count > 0

    return return_query


async def _as_results(run: Activation, part: Result, result: SqlType) -> list[Any]:
    """Return a query's rows as values of a routine's result."""
    if part.rows is None:
        raise SqlSyntaxError(f"{part.tag.rstrip(' 0123456789') or 'empty'} query does not return tuples")
    if result == RECORD:
        return [await converted(run, row, row_type_of_result(part), result) for row in part.rows]
    found, rows = tuple([column.type for column in part.columns]), part.rows
    expected = (result,) if result.fields is None else result.fields.types
    _check_structure(found, expected, "structure of query does not match function result type")
    if any(wanted not in (given, given.plain) for given, wanted in zip(found, expected)):
        rows = [tuple([await converted(run, *each) for each in zip(row, found, expected)]) for row in rows]
    return [row[0] for row in rows] if result.fields is None else rows
