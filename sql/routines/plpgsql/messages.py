"""Compiles RAISE, ASSERT and GET DIAGNOSTICS."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.condition_names import RaisedError, codes_of, condition_error, is_sqlstate
from dsdb.sql.errors import NullNotAllowedError, SqlError, SqlSyntaxError
from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import Activation
from dsdb.sql.routines.plpgsql.code import Step, awaiting
from dsdb.sql.routines.plpgsql.queries import Expression
from dsdb.sql.routines.plpgsql.scopes import Scope
from dsdb.sql.routines.plpgsql.set_run import UNKNOWN_COUNT, SetRun, do_nothing
from dsdb.sql.routines.plpgsql.variables import scalar_target
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Notice
from dsdb.sql.types.sql_type import BIGINT, BOOL, OID, TEXT

_DEFAULT_CODES = {"exception": RaisedError.sqlstate, "warning": "01000"}
_FIELDS = ("column", "constraint", "datatype", "table", "schema")
_OF_ERRORS: dict[str, Callable[[SqlError], str | None]] = {
    "returned_sqlstate": lambda error: error.sqlstate,
    "message_text": lambda error: error.message,
    "pg_exception_detail": lambda error: error.detail,
    "pg_exception_hint": lambda error: error.hint,
    "column_name": lambda error: error.column,
    "constraint_name": lambda error: error.constraint,
    "pg_datatype_name": lambda error: error.datatype,
    "table_name": lambda error: error.table,
    "schema_name": lambda error: error.schema,
}


def _handled_error(run: Activation, what: str) -> SqlError:
    if run.error is None:
        raise condition_error("stacked_diagnostics_accessed_without_active_handler", f"{what} cannot be used outside an exception handler")
    return run.error


async def _raise_again(run: Activation) -> None:
    run.described = _handled_error(run, "RAISE without parameters")
    raise run.described


def compile_raise(statement: syntax.Raise, scope: Scope) -> Step:
    """Compile RAISE."""
    if statement.condition is None and not statement.pieces and not statement.options:
        return awaiting(_raise_again)
    expressions = [Expression(each, scope) for each in (*statement.values, *[option.value for option in statement.options])]

    async def raise_message(run: Activation) -> None:
        error = await _raised(statement, (await each.text_value(run) for each in expressions))
        if statement.level == "exception":
            raise error
        run.frame.notice(_notice_of(statement, error, run))

    async def for_set(run: SetRun) -> None:
        if statement.level == "exception":
            raise OutOfStepError("raises an error")
        columns, notices = [await run.value(each) for each in expressions], list[Notice]()
        is_shown = run.frame.execution.session.shows(statement.level.upper())
        is_spelled = (is_shown or statement.options) and not run.batch.is_dry
        for row in (list(zip(*[each.items() for each in columns])) or [()] * len(run.active)) if is_spelled else ():
            texts = (None if value is None else await run.text_of(each.type, value) for each, value in zip(columns, row))
            notices.append(_notice_of(statement, await _raised(statement, texts), run))
            await run.frame.pause()
        if is_shown:
            run.batch.hold_notices(run.frame, run.calls.order, notices)

    return awaiting(raise_message).with_set_form(for_set)


async def _raised(statement: syntax.Raise, texts: AsyncGenerator[str | None]) -> SqlError:
    """Return the error or the notice of RAISE.  texts: of its values, and then of its options."""
    given = {} if statement.condition is None else {"errcode": statement.condition}
    async with aclosing(texts):
        if statement.pieces:
            values = [await anext(texts) for _ in statement.values]
            rest = [("<NULL>" if text is None else text) + piece for text, piece in zip(values, statement.pieces[1:])]
            given["message"] = "".join([statement.pieces[0], *rest])
        for option in statement.options:
            if (text := await anext(texts)) is None:
                raise NullNotAllowedError("RAISE statement option cannot be null")
            if option.name in given:
                raise SqlSyntaxError(f"RAISE option already specified: {option.name.upper()}")
            given[option.name] = text
    return _error_of(statement.level, given)


def _notice_of(statement: syntax.Raise, error: SqlError, run: Activation) -> Notice:
    return Notice(error.message, error.sqlstate, statement.level.upper(), error.detail, error.hint, "\n".join(run.stack()))


def _error_of(level: str, given: dict[str, str]) -> SqlError:
    condition = given.get("errcode", _DEFAULT_CODES.get(level, "00000"))
    error = RaisedError(given.get("message", condition), detail=given.get("detail"), hint=given.get("hint"))
    error.sqlstate = condition if is_sqlstate(condition) else codes_of(condition)[0]
    if level == "exception" and error.sqlstate == "00000":
        error.sqlstate = RaisedError.sqlstate
    error.column, error.constraint, error.datatype, error.table, error.schema = [given.get(name) for name in _FIELDS]
    return error


def compile_assert(statement: syntax.Assert, scope: Scope) -> Step:
    """Compile ASSERT."""
    condition = Expression(statement.condition, scope)
    message = None if statement.message is None else Expression(statement.message, scope)

    async def check(run: Activation) -> None:
        if run.setting("check_asserts") == "on" and not await condition.value_as(run, BOOL):
            text = None if message is None else await message.text_value(run)
            raise condition_error("assert_failure", "assertion failed" if text is None else text)

    async def fail(run: SetRun) -> None:
        raise OutOfStepError("fails")

    async def for_set(run: SetRun) -> None:
        if run.setting("check_asserts") == "on":
            await run.branch(await run.condition(condition), do_nothing, fail)

    return awaiting(check).with_set_form(for_set)


def compile_diagnostics(statement: syntax.Diagnostics, scope: Scope) -> Step:
    """Compile GET DIAGNOSTICS."""
    items = [(scalar_target(name, scope), item) for name, item in statement.items]
    routine_id = scope.unit.call.routine.routine_id

    async def diagnostics(run: Activation) -> None:
        error = _handled_error(run, "GET STACKED DIAGNOSTICS") if statement.is_stacked else None
        for assign, item in items:
            if item == "row_count":
                await assign(run, BIGINT, run.row_count)
            elif item == "pg_routine_oid":
                await assign(run, OID, routine_id and object_oid(routine_id))
            elif error is None or item == "pg_context":
                await assign(run, TEXT, "\n".join(run.stack()))
            elif item == "pg_exception_context":
                await assign(run, TEXT, "\n".join([error.context or "", *run.stack()[1:]]))
            else:
                await assign(run, TEXT, _OF_ERRORS[item](error) or "")

    targets = [scope.reference(name) for name, _ in statement.items]

    async def for_set(run: SetRun) -> None:
        counts = run.row_counts[run.active].tolist()
        if UNKNOWN_COUNT in counts:
            raise OutOfStepError("reads ROW_COUNT of a write that is no plain INSERT of one row")
        for target in targets:
            await run.assign(target, CallValues.of_items(BIGINT, counts))

    only_counts = not statement.is_stacked and all(item == "row_count" for _, item in items)
    return awaiting(diagnostics).with_set_form(for_set) if only_counts else awaiting(diagnostics)
