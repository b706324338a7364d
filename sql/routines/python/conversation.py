"""One call of a function in a worker, from the first message to the last.

Meanwhile the node serves its requests through plpy: statements, cursors, notices and the ends of transactions.

Invariants:
- However the call ends, the worker then waits for a call or for the answer to an outer call's request, or it is dead.
- A function cannot catch a conflict or a cancellation.  If it waits for an answer it unwinds, and keeps SD and GD; else it is killed.
- Only the time in the worker counts against the limit, not that of the function's statements.
- Each request with a statement runs in a subtransaction, so that the function can catch its error and go on.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import count
from typing import Any

import trio

from dsdb.sql.bind.statements.nested import NestedStatement
from dsdb.sql.catalog.code.named_types import without_domains
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.duckdb.runtime.python_pool import ERROR_FIELDS, Worker, WorkerPool, error_of, read_message
from dsdb.sql.errors import ProgramLimitError, SqlError, SqlSyntaxError, UndefinedParameterError, is_catchable
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.python.messages import (
    ROWS_PER_MESSAGE,
    Answer,
    Call,
    Check,
    EndSubtransaction,
    EndTransaction,
    Execute,
    Failure,
    Log,
    MoreRows,
    Prepare,
    Returned,
    Rows,
    Subtransaction,
    Table,
    ToNode,
    ToWorker,
    Unwind,
    encode,
)
from dsdb.sql.python.port import WorkerLostError
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql.queries import dynamic_statements
from dsdb.sql.routines.python.values import from_python, shape_of, to_python
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Parameter, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import type_modifier

UNWIND_S = 1.0
"""How long a function may take to unwind."""
SUBTRANSACTIONS_MAX = 32
"""Open subtransactions of one call, each of which takes some frames of the stack."""
_STATE_LOST = Notice("SD and GD of this session are empty again, because the process that kept them has ended", "01000", "WARNING")
_STATUSES = {"SELECT": (5, 5), "INSERT": (7, 11), "DELETE": (8, 12), "UPDATE": (9, 13), "MERGE": (18, 18), "FETCH": (3, 3)}
"""SPI's numbers for statements, without and with rows."""
_OTHER_STATUS = 4
_cursor_numbers = count(1)
_parsed_type = lru_cache(maxsize=256)(parse_type)


class _RollbackError(SqlError):
    """Undoes a subtransaction."""


async def check_in_worker(check: Check, execution: Execution) -> None:
    """Let a worker compile a function.  Raises SqlErrors."""
    pool, session = execution.services.python, execution.session.caller.number
    worker = pool.running.get(session) or await pool.borrow()
    try:
        answer = await _Exchanges(pool, worker, check.source.name).exchange(check)
    finally:
        if session not in pool.running:
            pool.give_back(worker)
    if isinstance(answer, Failure):
        raise error_of(answer)


async def call_in_worker(call: Call, frame: Frame, take_rows: Callable[[list[Any]], Awaitable[None]]) -> Any:
    """Run a function, and return its value.  take_rows: gets the rows of a set, except the last ones.  Raises as `Frame.run` does."""
    pool, session = frame.execution.services.python, call.session
    is_outermost = session not in pool.running
    if is_outermost:
        pool.running[session] = await pool.borrow(session)
        frame.execution.session.at_end["python"] = lambda: pool.end_session(session)
        if pool.take_lost_state(session):
            frame.notice(_STATE_LOST)
    worker = pool.running[session]
    call.ended.extend(worker.ended)
    worker.ended.clear()
    conversation = _Conversation(pool, worker, frame, take_rows)
    try:
        end = await conversation.until_end(call)
    finally:
        try:
            await conversation.unwind()
        finally:
            if conversation.has_state is not None:
                pool.note_state(session, worker, conversation.has_state)
                frame.execution.session.has_python_state = conversation.has_state
            if is_outermost:
                pool.give_back(pool.running.pop(session))
    if isinstance(end, Failure):
        raise error_of(end)
    assert isinstance(end, Returned), "the worker ends only the subtransactions that it has begun"
    return end.value


class _Exchanges:
    """The messages of one call, and their time."""

    def __init__(self, pool: WorkerPool, worker: Worker, name: str) -> None:
        self._pool, self._worker, self._name = pool, worker, name
        self._left_s = pool.limits.timeout_s
        self.is_asking = False
        """Whether the function waits for an answer."""
        self.has_state: bool | None = None
        """As the call's last message says; None before it."""

    async def exchange(self, message: ToWorker) -> ToNode:
        """Send a message, and return the next one.  Raises SqlErrors.  *Cancellation* kills the worker."""
        data, begun = encode(message), trio.current_time()
        self.is_asking = False
        try:
            with trio.move_on_after(max(self._left_s, 0)):
                found = read_message(await self._worker.process.exchange(data))
                self._left_s -= trio.current_time() - begun
                self.is_asking = not isinstance(found, Returned | Failure)
                self.has_state = found.has_state if isinstance(found, Returned | Failure) else None
                return found
            raise TimeoutError
        except BaseException as error:
            self._worker.kill()
            if isinstance(error, WorkerLostError | TimeoutError):
                raise self._pool.lost(self._name, error) from None
            raise

    async def unwind(self) -> None:
        """End a function that still waits for an answer."""
        if self.is_asking and not self._worker.is_dead:
            self._left_s = UNWIND_S
            with trio.CancelScope(shield=True), suppress(SqlError):
                while self.is_asking:
                    await self.exchange(Unwind())


class _Conversation(_Exchanges):
    """Answers a function's requests."""

    def __init__(self, pool: WorkerPool, worker: Worker, frame: Frame, take_rows: Callable[[list[Any]], Awaitable[None]]) -> None:
        super().__init__(pool, worker, frame.call.routine.name)
        self._frame, self._take_rows = frame, take_rows
        self._result = Result("")
        """Of the last statement, until the worker has all its rows."""
        self._sent = 0
        self._depth = 0
        """Of its open subtransactions."""

    async def until_end(self, message: ToWorker) -> Returned | Failure | EndSubtransaction:
        """Send a message, then answer requests until the call or the innermost subtransaction ends."""
        while not isinstance(request := await self.exchange(message), Returned | Failure | EndSubtransaction):
            message = Answer()
            if isinstance(request, Rows):
                await self._take_rows(request.values)
            elif isinstance(request, Subtransaction):
                await self._subtransaction()
            else:
                try:
                    message = Answer(await self._answer(request))
                except SqlError as error:
                    if self._worker.is_dead or not is_catchable(error):
                        raise
                    message = _failure(error, request.text if isinstance(request, Execute | Prepare) else None)
        return request

    async def _subtransaction(self) -> None:
        if self._depth >= SUBTRANSACTIONS_MAX:
            raise ProgramLimitError(f"a function in Python can nest at most {SUBTRANSACTIONS_MAX} subtransactions")
        self._depth += 1
        with suppress(_RollbackError):
            async with self._frame.subtransaction():
                end = await self.until_end(Answer())
                assert isinstance(end, EndSubtransaction), "the worker ends its subtransactions before it returns"
                if not end.commit:
                    raise _RollbackError("")
        self._depth -= 1

    async def _answer(self, request: Log | Prepare | Execute | MoreRows | EndTransaction) -> Any:
        """Return the value for the worker.  Raises SqlErrors, and the errors of statements."""
        match request:
            case Log(severity, message, sqlstate, fields):
                sqlstate = sqlstate or ("01000" if severity == "WARNING" else "00000")
                self._frame.notice(Notice(message.replace("\0", ""), sqlstate, severity, fields.get("detail"), fields.get("hint")))
            case Prepare():
                await _statements(self._frame.execution, request.text, len(request.types))
                return list(map(shape_of, self._types(request.types)))
            case Execute():
                async with self._frame.subtransaction():
                    return await (self._open_cursor(request) if request.is_cursor else self._execute(request))
            case MoreRows():
                return self._next_rows()
            case EndTransaction():
                await self._frame.end_transaction(commit=request.commit)
        return None

    def _types(self, names: Sequence[str]) -> list[SqlType]:
        binder = self._frame.binder() if names else None
        return [] if binder is None else [binder.type_named(_parsed_type(name)) for name in names]

    async def _parameters(self, request: Execute) -> list[Parameter]:
        formats, found = self._frame.execution.session.settings.formats, []
        for type_, value in zip(self._types(request.types), request.values):
            datum = from_python(type_.shown, formats)(value)
            found.append(Parameter(type_, await self._frame.convert(datum, without_domains(type_.shown), type_)))
        return found

    async def _execute(self, request: Execute) -> Table:
        given, result = await self._parameters(request), Result("")
        for statement in await _statements(self._frame.execution, request.text, len(given)):
            result = await self._frame.run(statement, _own(statement, given), request.limit or ALL, stops=bool(request.limit))
        if request.limit and result.rows is not None and len(result.rows) > request.limit:
            result.rows = HeldRows("the rows of a function's statement need", result.rows[: request.limit])
        self._result, self._sent = result, 0
        length, has_rows = len(result.rows or ()), result.rows is not None
        status = _STATUSES.get(result.tag.partition(" ")[0], (_OTHER_STATUS, _OTHER_STATUS))[has_rows]
        columns = [(column.name, type_oid(column.type), type_modifier(column.type)) for column in result.columns]
        return Table(status, length if has_rows else result.row_count or 0, columns if has_rows else None, length, self._next_rows())

    def _next_rows(self) -> list[list[Any]]:
        rows: Sequence[Row] = self._result.rows or ()
        converters = [to_python(column.type, self._frame.execution.session.settings.formats) for column in self._result.columns]
        part = rows[self._sent : self._sent + ROWS_PER_MESSAGE]
        self._sent += len(part)
        if self._sent >= len(rows):
            self._result = Result("")
        return [[convert(value) for convert, value in zip(converters, row)] for row in part]

    async def _open_cursor(self, request: Execute) -> str:
        given, name = await self._parameters(request), f"<unnamed portal {next(_cursor_numbers)} of Python>"
        # As in PostgreSQL, it outlasts the commits of a procedure.
        hold = "WITH HOLD " if self._frame.nesting.control is not None and not self._frame.nesting.atomic else ""
        statements = await _statements(self._frame.execution, f'DECLARE "{name}" CURSOR {hold}FOR {request.text}', len(given))
        if len(statements) != 1:
            raise SqlSyntaxError("cannot open multi-query plan as cursor")
        await self._frame.run(statements[0], _own(statements[0], given))
        return name


def _failure(error: SqlError, query: str | None) -> Failure:
    fields = {field: getattr(error, field) for field in ERROR_FIELDS} | {"query": query}
    return Failure(error.sqlstate, error.message, {field: value for field, value in fields.items() if value is not None})


async def _statements(execution: Execution, text: str, parameter_count: int) -> tuple[NestedStatement, ...]:
    statements = await dynamic_statements(text, execution.session.settings.string_rules, is_cursor=True)
    for (name,) in [name for statement in statements for name in statement.variables]:
        if int(name[1:]) > parameter_count:
            raise UndefinedParameterError(f"there is no parameter {name}")
    return statements


def _own(statement: NestedStatement, given: Sequence[Parameter]) -> list[Parameter]:
    return [given[int(name[1:]) - 1] for (name,) in statement.variables]
