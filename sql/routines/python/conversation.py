"""One call of a function in a worker, from the first message to the last.

Invariants:
- However the call ends, the worker then waits for a call or for the answer to an outer call's request, or it is dead.
- A function cannot catch a conflict or a cancellation.  If it waits for an answer it unwinds, and keeps SD and GD; else it is killed.
- Only the time in the worker counts against the limit, not that of the function's statements.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import trio

from dsdb.sql.duckdb.engine.python_pool import ERROR_FIELDS, Worker, WorkerPool, error_of, read_message
from dsdb.sql.errors import ProgramLimitError, SqlError
from dsdb.sql.execute.calls.frame import Frame, is_catchable
from dsdb.sql.python.messages import (
    Answer,
    Call,
    Check,
    EndSubtransaction,
    Execute,
    Failure,
    Prepare,
    Returned,
    Rows,
    Subtransaction,
    ToNode,
    ToWorker,
    Unwind,
    encode,
)
from dsdb.sql.python.port import WorkerLostError
from dsdb.sql.routines.python.requests import Requests
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice

UNWIND_S = 1.0
"""How long a function may take to unwind."""
SUBTRANSACTIONS_MAX = 32
"""Open subtransactions of one call, each of which takes some frames of the stack."""
_STATE_LOST = Notice("SD and GD of this session are empty again, because the process that kept them has ended", "01000", "WARNING")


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
        self._requests = Requests(frame)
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
                    message = Answer(await self._requests.answer(request))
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


def _failure(error: SqlError, query: str | None) -> Failure:
    fields = {field: getattr(error, field) for field in ERROR_FIELDS} | {"query": query}
    return Failure(error.sqlstate, error.message, {field: value for field, value in fields.items() if value is not None})
