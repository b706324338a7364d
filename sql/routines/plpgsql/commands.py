"""Compiles the statements that run SQL: plain ones with INTO, PERFORM, EXECUTE and CALL."""

from collections.abc import Sequence

from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import SqlError, SqlSyntaxError
from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, Activation, CompiledStatement, has_extra_check
from dsdb.sql.routines.plpgsql.code import Step, awaiting
from dsdb.sql.routines.plpgsql.queries import DynamicQuery, Query, query_of, row_type_of_result
from dsdb.sql.routines.plpgsql.scopes import Scope
from dsdb.sql.routines.plpgsql.set_run import UNKNOWN_COUNT, SetForm, SetRun
from dsdb.sql.routines.plpgsql.variables import Target, check_assignable, nulls_of, reference_target, row_target
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BOOL, SqlType

_WRITES = ("INSERT", "UPDATE", "DELETE", "MERGE")


def _count_rows(result: Result) -> int:
    """Return the number of rows that a statement has found or changed."""
    return len(result.rows or ()) if result.row_count is None else result.row_count


def compile_command(statement: syntax.Command, scope: Scope) -> Step:
    """Compile a statement in SQL, or EXECUTE."""
    if statement.into is not None:
        return _with_into(statement, statement.into, scope)
    query = query_of(statement.query, scope)
    is_static = isinstance(query, Query)

    async def command(run: Activation) -> None:
        result = await (await query.prepared(run)).run(run, 1)
        run.row_count = _count_rows(result)
        if is_static and result.has_rows:
            hint = "If you want to discard the results of a SELECT, use PERFORM instead." if result.tag.startswith("SELECT") else None
            raise SqlSyntaxError("query has no destination for result data", hint=hint)
        if is_static and result.tag.startswith(_WRITES):
            run.values[FOUND_SLOT] = run.row_count > 0

    async def for_set(run: SetRun) -> None:
        planned = await run.statement(query)
        if is_static and planned.has_rows:
            raise OutOfStepError("has no destination for its rows")
        if planned.is_write:
            is_found = await planned.write()
            run.row_counts[run.active] = 1 if is_found else UNKNOWN_COUNT
            if is_static and is_found:
                run.store(FOUND_SLOT, CallValues.same(BOOL, True, len(run.active)))
            elif is_static:
                run.forget(FOUND_SLOT)
        else:
            run.row_counts[run.active] = list(map(len, await planned.rows(ALL)))
        run.sql = None

    return awaiting(command).with_set_form(for_set)


async def _rows_for_set(run: SetRun, query: Query, wanted: int) -> tuple[SqlType, list[Sequence[Row]]]:
    """Do what `SetRun.rows` does, and set FOUND and ROW_COUNT."""
    type_, found = await run.rows(query, wanted)
    run.row_counts[run.active] = [min(len(rows), wanted) for rows in found]
    run.store(FOUND_SLOT, CallValues.of_shared_items(BOOL, list(map(bool, found))))
    return type_, found


def _into_for_set(query: Query | DynamicQuery, into: syntax.Into, scope: Scope) -> SetForm:
    targets = list(map(scope.reference, into.targets))

    async def for_set(run: SetRun) -> None:
        is_checked = into.is_strict or has_extra_check(run.frame.execution.session.settings, "too_many_rows")
        type_, found = await (_rows_for_set(run, query, 2 if is_checked else 1) if isinstance(query, Query) else run.rows(query, ALL))
        if isinstance(query, DynamicQuery):
            run.row_counts[run.active] = list(map(len, found))
        if is_checked and set(map(len, found)) != {1}:
            raise OutOfStepError("finds another number of rows than it needs")
        nulls = nulls_of(type_)
        await run.assign_rows(targets, CallValues.of_shared_items(type_, [rows[0] if rows else nulls for rows in found]))

    return for_set


def _with_into(statement: syntax.Command, into: syntax.Into, scope: Scope) -> Step:
    query, assign, prints_parameters = query_of(statement.query, scope), row_target(into.targets, scope), scope.unit.prints_parameters
    is_static = isinstance(query, Query)

    async def command_into(run: Activation) -> None:
        prepared = await query.prepared(run)
        # As in PostgreSQL, EXECUTE runs to its end, and other queries look for a second row only to report it.
        is_checked = into.is_strict or has_extra_check(run.frame.execution.session.settings, "too_many_rows")
        result = await prepared.run(run, 2 if is_checked or not is_static else 1, stops=is_static)
        rows = result.rows
        if rows is None:
            raise SqlSyntaxError("INTO used with a command that cannot return data")
        is_write = is_static and result.tag.startswith(_WRITES)
        run.row_count = count = _count_rows(result)
        if is_static:
            run.values[FOUND_SLOT] = count > 0
        if count != 1 and (into.is_strict or (count and is_static)):
            error = _wrong_count(count, is_static=is_static)
            if prints_parameters or (prints_parameters is None and run.setting("print_strict_params") == "on"):
                error.detail = await prepared.show_values(run)
            if into.is_strict or is_write:
                raise error
            run.report("too_many_rows", error)
            run.row_count = 1
        type_ = row_type_of_result(result)
        await assign(run, type_, rows[0] if rows else nulls_of(type_))

    return awaiting(command_into).with_set_form(_into_for_set(query, into, scope))


def _wrong_count(count: int, *, is_static: bool) -> SqlError:
    if not count:
        return condition_error("no_data_found", "query returned no rows")
    hint = "Make sure the query returns a single row, or use LIMIT 1." if is_static else None
    return condition_error("too_many_rows", "query returned more than one row", hint=hint)


def compile_perform(statement: syntax.Perform, scope: Scope) -> Step:
    """Compile PERFORM."""
    query = Query(statement.query, scope)

    async def perform(run: Activation) -> None:
        run.row_count = _count_rows(await (await query.prepared(run)).run(run, 1))
        run.values[FOUND_SLOT] = run.row_count > 0

    return awaiting(perform).with_set_form(lambda run: _rows_for_set(run, query, ALL))


def compile_call(statement: syntax.Call, scope: Scope) -> CompiledStatement:
    """Compile CALL, which assigns the procedure's outputs to the variables that were given for them."""
    query = Query(statement.query, scope)

    async def call(run: Activation) -> None:
        result = await (await query.prepared(run)).run(run)
        if result.rows and run.frame.nesting.last_procedure is not None:
            targets = _output_targets(statement, run.frame.nesting.last_procedure, scope)
            for assign, column, value in zip(targets, result.columns, result.rows[0]):
                await assign(run, column.type, value)

    return call


def _output_targets(statement: syntax.Call, procedure: RoutineDescriptor, scope: Scope) -> list[Target]:
    given = {argument.name or at: argument.value.name for at, argument in enumerate(statement.arguments)}
    targets = []
    for at, argument in enumerate(procedure.arguments):
        if argument.is_output:
            name = given.get(at) or given.get(argument.name)
            reference = None if name is None else scope.find(name.parts)
            if reference is None:
                shown = f'"{argument.name}"' if argument.name else at + 1
                raise SqlSyntaxError(f"procedure parameter {shown} is an output parameter but corresponding argument is not writable")
            check_assignable(reference.variable)
            targets.append(reference_target(reference))
    return targets
