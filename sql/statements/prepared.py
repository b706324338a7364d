"""PREPARE, DEALLOCATE and EXECUTE.  The executor replaces an EXECUTE, also in another statement, by the prepared one and its parameters.

    PREPARE q AS SELECT … WHERE id = $1
    EXECUTE q(1 + 1)                        ─▶  SELECT … WHERE id = $1, with $1 = 2

Invariants:
- A prepared statement belongs to its session.  A rollback neither removes nor restores it.
- PREPARE finds the same errors as running the statement would, and decides the types of all parameters.
- The arguments are evaluated once, also if the statement is retried.
- The result has the columns that it had at PREPARE.  Otherwise the statement fails, and commits nothing.
"""

from collections.abc import Sequence
from contextlib import aclosing

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.statements.bound_statement import Prepare, PreparedStatement, bind_argument
from dsdb.sql.bind.statements.text_cache import exact
from dsdb.sql.errors import (
    DuplicatePreparedStatementError,
    FeatureNotSupportedError,
    ProgramLimitError,
    SqlSyntaxError,
    UndefinedParameterError,
    UndefinedPreparedStatementError,
)
from dsdb.sql.parse.parser import ExplainStatement, ParsedStatement, with_prepared_query
from dsdb.sql.parse.schema.tables import CreateTableStatement
from dsdb.sql.parse.session.calls import DeallocateStatement, ExecuteStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.plan_cache import parameter_converter
from dsdb.sql.statements.transactions.block_catalog import newest_catalog
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import TypeName
from dsdb.sql.types.times.clock import read_by_clock

PREPARED_MAX = 10_000
"""Prepared statements of one session."""
CALLS = (ExecuteStatement, ExplainStatement, CreateTableStatement)
"""Statements that may call a prepared one."""


class PreparePlan:
    """A planned PREPARE."""

    is_writing = False
    is_reading = True  # the catalogue, under its lease

    def __init__(self, prepare: Prepare) -> None:
        self._name, self._prepared = prepare.name, prepare.prepared

    async def run(self, execution: Execution) -> Result:
        """Keep the statement in the session."""
        prepared = execution.session.prepared
        if self._name in prepared:
            raise DuplicatePreparedStatementError(f'prepared statement "{self._name}" already exists')
        if len(prepared) >= PREPARED_MAX:
            raise ProgramLimitError(f"a session has at most {PREPARED_MAX} prepared statements", hint="DEALLOCATE some.")
        stamped = msgspec.structs.replace(self._prepared, prepare_time=execution.services.now(), is_from_sql=True)
        execution.session.take_prepared(self._name, stamped)
        return Result("PREPARE")


class DeallocatePlan:
    """DEALLOCATE."""

    is_writing = is_reading = False

    def __init__(self, statement: DeallocateStatement) -> None:
        self._name = statement.name

    async def run(self, execution: Execution) -> Result:
        """Forget one prepared statement, or all."""
        prepared = execution.session.prepared
        if self._name is None:
            prepared.clear()
            return Result("DEALLOCATE ALL")
        if prepared.pop(self._name, None) is None:
            raise UndefinedPreparedStatementError(f'prepared statement "{self._name}" does not exist')
        return Result("DEALLOCATE")


class ChangedResultError(FeatureNotSupportedError):
    """A prepared statement has other columns than before.  asyncpg and JDBC then prepare it again."""

    routine = "RevalidateCachedQuery"


class PreparedCall(msgspec.Struct, frozen=True, kw_only=True):
    """The statement that an EXECUTE runs.  columns: those that its result must have, None if any will do."""

    statement: ParsedStatement
    parameters: tuple[Parameter, ...]
    columns: tuple[ResultColumn, ...] | None


async def resolve_execute(
    services: StatementServices, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]
) -> PreparedCall | None:
    """Return the prepared statement that an EXECUTE calls, with its parameters; None for any other statement.

    In a failed transaction it also returns None, because no statement may run there.
    Raises UndefinedPreparedStatementError, SqlSyntaxError, and the errors of the arguments.
    """
    tree = statement.tree
    explained = tree if isinstance(tree, ExplainStatement) else None
    call = tree.call if isinstance(tree, CreateTableStatement) else tree if explained is None else explained.statement.tree
    if not isinstance(call, ExecuteStatement) or session.status is TransactionStatus.FAILED:
        return None
    prepared = session.prepared.get(call.name)
    if prepared is None:
        raise UndefinedPreparedStatementError(f'prepared statement "{call.name}" does not exist')
    if len(call.arguments) != len(prepared.types):
        detail = f"Expected {len(prepared.types)} parameters but got {len(call.arguments)}."
        raise SqlSyntaxError(f'wrong number of parameters for prepared statement "{call.name}"', detail=detail)
    if call.arguments and len(parameters) != statement.parameters:
        raise UndefinedParameterError(f"the statement takes {counted(statement.parameters, 'parameter')}, but got {len(parameters)}")
    values = await _arguments(services, session, call, prepared, parameters) if call.arguments else ()
    if isinstance(tree, CreateTableStatement):
        return PreparedCall(statement=with_prepared_query(statement.text, tree, exact(prepared.statement)), parameters=values, columns=None)
    if explained is None:
        return PreparedCall(statement=prepared.statement, parameters=values, columns=prepared.columns)
    text = f"EXPLAIN {explained.options} {prepared.statement.text}"  # the key of its plan
    inner = exact(prepared.statement)
    described = msgspec.structs.replace(inner, text=text, tree=msgspec.structs.replace(explained, statement=inner))
    return PreparedCall(statement=described, parameters=values, columns=None)


async def check_columns(columns: Sequence[ResultColumn] | None, result: Result) -> Result:
    """Return the result of a prepared statement.  Raises FeatureNotSupportedError if it has other columns than at PREPARE."""
    if columns is None or [_signature(column) for column in columns] == [_signature(column) for column in result.columns]:
        return result
    if result.batches is not None:
        async with aclosing(result.batches):  # type: ignore[type-var]
            pass
    raise ChangedResultError("cached plan must not change result type", hint="DEALLOCATE the statement, and PREPARE it again.")


def _signature(column: ResultColumn) -> tuple[str, TypeName, TypeName, int]:
    """Return the facts by which a client decodes a column."""
    item = column.type.element or column.type
    return column.name, column.type.name, item.name, 0 if item.ranges is None else item.ranges.own.type_id


async def _arguments(
    services: StatementServices, session: SessionState, call: ExecuteStatement, prepared: PreparedStatement, parameters: Sequence[Parameter]
) -> tuple[Parameter, ...]:
    """Evaluate the arguments.  parameters: of the EXECUTE itself, which its arguments may name."""
    transaction = session.transaction
    catalog = (None if transaction is None else transaction.shown_catalog) or await newest_catalog(services.catalogs)
    types = [parameter.type for parameter in parameters]
    binder = StatementBinder(catalog, session, services.compile_call, types, len(parameters))
    wanted = list(map(catalog.present_type, prepared.types))
    bound = [bind_argument(node, number, type_, binder) for number, (node, type_) in enumerate(zip(call.arguments, wanted), start=1)]
    began = services.now()
    now = began if transaction is None else transaction.now
    given = [parameter.value for parameter in parameters]
    convert = parameter_converter(types, binder) or tuple
    values = (*read_by_clock(now, session.settings.formats.zone, convert, given), began, now, session.caller.number)
    # Arguments such as 't'::regclass read the catalogue.
    execution = Execution(services, session, Attempt(catalog, catalog), catalog, services.begin())
    reader, session.caller.reader = session.caller.reader, StatementReader(execution)
    try:
        return tuple(Parameter(type_, binder.compile(node, {})((), values)) for node, type_ in zip(bound, wanted))
    finally:
        session.caller.reader = reader
