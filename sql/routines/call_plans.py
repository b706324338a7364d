"""CALL and DO.

Not here: the transactions of a procedure that commits (`procedure_run`).
"""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import current_database
from dsdb.sql.bind.statements.bound_statement import ProcedureCall
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.operators.expressions import compile_awaited
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.parse.session.calls import DoStatement
from dsdb.sql.routines.invoke import call_routine, language_named
from dsdb.sql.routines.python.trust import check_author
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.types.sql_type import VOID

BLOCK_NAME = "inline_code_block"
"""The name of the procedure that DO runs, as PostgreSQL's errors have it."""


class CallPlan:
    """CALL.  Its result is a row of the procedure's output arguments, if it has any."""

    is_writing = False
    is_reading = True

    def __init__(self, bound: ProcedureCall) -> None:
        self._bound = bound
        self._arguments = [compile_awaited(argument, (), compile_operator) for argument in bound.arguments]

    async def run(self, execution: Execution) -> Result:
        """Call the procedure."""
        run, columns = begin_run(execution), self._bound.columns
        outputs = await call_routine(execution, self._bound.call, [await argument((), run) for argument in self._arguments])
        return Result("CALL", columns=columns, rows=[outputs or (None,) * len(columns)]) if columns else Result("CALL")


class DoPlan:
    """DO: calls a procedure without arguments that is not in the catalogue."""

    is_writing = False
    is_reading = True

    def __init__(self, statement: DoStatement, binder: StatementBinder) -> None:
        self._language = language_named(statement.language)
        if statement.language == "sql":
            raise FeatureNotSupportedError('language "sql" does not support inline code execution')
        self._routine = RoutineDescriptor(
            routine_id=0,
            database_id=binder.database.database_id,
            name=BLOCK_NAME,
            arguments=(),
            result=VOID,
            language=statement.language,
            body=binder.session.settings.string_rules.converted_body(statement.body, statement.language),
            is_procedure=True,
        )

    async def run(self, execution: Execution) -> Result:
        """Run the block."""
        execution.access.check_language(self._routine.language, current_database(execution.catalog, execution.session))
        check_author(self._routine.language, execution)
        if execution.outermost is None:
            execution.attempt.own_block = self._routine
        await self._language.check(self._routine, execution)
        await call_routine(execution, RoutineCall(self._routine, (), VOID), ())
        return Result("DO")
