"""The native protocol's side of a session: runs the statements of Execute messages, and encodes their answers.

Invariants:
- Every Execute gets one answer.
- An Execute with many runs takes several turns in the inbox, each of which is a statement of the session (`runs`).
- Tables that come with a statement are read only for it (`inputs`).

Not here: the exchange of messages (`dsdb.protocol.messages`), reading beside a running statement (`connection`), interruptions (`session`).
"""

from collections import deque
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing

import msgspec
import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.protocol.datums import parameter_datums, parameter_types
from dsdb.protocol.frames import FrameReader
from dsdb.protocol.messages import (
    BATCH_HEAD_BYTES,
    TABLE_BATCH,
    Cancel,
    ClientMessage,
    Complete,
    Credit,
    ErrorMessage,
    Execute,
    Listening,
    Notice,
    Ping,
    Pong,
    ServerMessage,
    TableBatch,
    TableCredit,
    TableEnd,
    batch_head,
    decode_client_message,
    encode_message,
)
from dsdb.protocol.messages import Notification as NotificationMessage
from dsdb.protocol.states import NodeSide
from dsdb.session.connection import WAITING_ROWS, ClientConnection, ClientGoneError
from dsdb.session.native.answer import LAST_TYPE, ArrowMessages, chain, error_message, rows_frame, schema_message, with_known_types
from dsdb.session.native.reports import Reporter
from dsdb.session.native.runs import Runs
from dsdb.session.session import Session
from dsdb.sql.errors import FeatureNotSupportedError, ProgramLimitError, QueryCanceledError, SqlError
from dsdb.sql.notice import Notice as SqlNotice
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.notifications import Notification
from dsdb.sql.resources.memory_budget import FREE_BYTES
from dsdb.sql.resources.worker_thread import are_heavy, run_in_thread
from dsdb.sql.rows.result_columns import arrow_schema, batch_of_rows, rows_of_batch
from dsdb.sql.session.state.client_inputs import NO_INPUTS, StatementInputs
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.backslash_strings import VERTICAL_TAB
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.session.native.inputs import InputReader


class NativeConnection(ClientConnection[ClientMessage]):
    """A connection that speaks the native protocol, after its Hello."""

    def __init__(
        self,
        stream: trio.abc.Stream,
        session: Session,
        reader: FrameReader,
        side: NodeSide,
        inbox: deque[ClientMessage],
        last_type: int,
        reporter: Reporter | None,
    ) -> None:
        super().__init__(stream, session, inbox=inbox)
        self._state = session.state
        self._reader = reader
        self._side = side
        self._last_type = last_type
        self._reporter = reporter
        # Streams in the inbox that were cancelled before their turn.
        self._cancelled: set[int] = set()
        # Bytes of batches that the client still accepts, and an event that wakes a stream waiting for more.
        self._credit_bytes = 0
        self._credit_given = trio.Event()
        # Cancelled when the client wants no more rows of the streaming result; None while no result streams.
        self._rows_scope: trio.CancelScope | None = None
        # Reads the tables of the running statement.
        self._input_reader: InputReader | None = None
        # Whether a statement of the current pipeline has failed.
        self._is_pipeline_failed = False
        # The first stream of the current pipeline.
        self._pipeline_stream = 0
        # The remaining runs of the Execute that waits at the head of the inbox for its next turn.
        self._runs: Runs | None = None
        # What the client was last told by a Listening.
        self._is_listening = False

    async def _serve(self) -> None:
        while self._inbox or self._side.is_open:
            if self._inbox:
                # Statements of a pipeline may all run without waiting, so let other tasks run in between.
                await trio.lowlevel.checkpoint()
                message: ClientMessage | None = self._inbox.popleft()
            else:
                message = await self._read_message()
            if message is None:
                return
            if type(message) is Execute:
                await self._execute(message)
                # A cancellation that came too late for the statement must not interrupt its answer.  The next round handles it.
                if self.session.is_interrupted or self.session.ending is not None:
                    self._stop_serving()
                    return
            elif type(message) is Ping:
                self._queue(Pong(token=message.token))
            if not self._inbox or self._outbox_bytes > self._limits.output_bytes:
                await self._flush()

    async def _execute(self, message: Execute) -> None:
        if message.chained and self._is_pipeline_failed:
            self._queue(self._error(message.stream, FeatureNotSupportedError("not run: a statement before it in the pipeline has failed")))
            return
        if not message.chained:
            self._pipeline_stream, self.session.is_pipeline_cancelled = message.stream, False
        if message.stream in self._cancelled or self.session.is_pipeline_cancelled:
            self._cancelled.discard(message.stream)
            self._is_pipeline_failed, self._runs = True, None
            self._state.fail_transaction()
            self._queue(self._error(message.stream, QueryCanceledError("canceling statement due to user request")))
            return
        self._is_pipeline_failed = True
        self.session.begin_statement(message.stream, message.sql, message.timeout_ms)
        self._credit_bytes = message.credit_bytes
        if message.tables:
            self._begin_inputs(message)
        try:
            await (self._run_text(message) if message.runs == 1 else self._run_next(message))
            self._is_pipeline_failed = False
        except ClientGoneError:
            raise
        except Exception as error:
            # The root of a statement: a bug ends the statement, not the session, and its details stay in the log.
            self._queue(self._error(message.stream, self.session.fail_statement(error)))
        self._input_reader = self._rows_scope = None
        self.session.end_statement()

    def _answer_interruption(self, running_id: int, error: SqlError) -> None:
        self._input_reader = self._rows_scope = None
        self._is_pipeline_failed = True
        self._queue(self._error(running_id, error))

    def _encode_last_error(self, error: SqlError) -> bytes:
        # On the session's stream it would say that the statement has not begun.
        return encode_message(error_message(self.session.running_id or self._side.last_stream, error, self._state.status))

    async def _run_text(self, message: Execute) -> None:
        parameters = await run_in_thread(parameters_of, message) if are_heavy(message.values) else parameters_of(message)
        self.session.parameters = parameters
        if self._state.settings.has_plain_texts and VERTICAL_TAB not in message.sql:
            statements = await self.session.executor.prepare_in_thread(message.sql)
        else:
            statements = await self.session.executor.prepare_for(self._state, message.sql)
        if self._input_reader is not None:
            if len(statements) > 1:
                raise FeatureNotSupportedError(
                    "tables cannot be given to several statements at once", hint="Send each statement on its own."
                )
            if (early := await self._read_inputs(self._input_reader, message, statements, parameters)) is not None:
                await self._answer(message, early, more=False)
                return
        left = len(statements)
        if not left:
            self.queue_rows(rows_frame(message.stream, Result(""), self._state.transaction, more=False))
        elif left > 1 and parameters:
            raise FeatureNotSupportedError(
                "parameters cannot be given to several statements at once", hint="Send each statement on its own."
            )
        for statement in statements:
            left -= 1
            result = await self.session.executor.run(self._state, statement, parameters, begin=message.begin)
            await self._answer(message, result, more=left > 0)
            if left:
                if not message.timeout_ms:
                    self.session.restart_timeout()
                # They may all run without waiting, so let other tasks run in between.
                await trio.lowlevel.checkpoint()
                self._state.has_committed = False

    async def _run_next(self, message: Execute) -> None:
        """Run the next of a message's many runs, and as many more as the executor runs with it.  The others wait in the inbox."""
        runs, self._runs = self._runs or Runs(message), None
        if message.chained:
            # Each turn may be too short for the sweep, and yet all of them take long.  The client may also leave between two.
            if self._is_at_end:
                raise ClientGoneError
            self._watch()
        self.session.parameters = parameters = runs.first()
        if self._state.settings.has_plain_texts and VERTICAL_TAB not in message.sql:
            statements = await self.session.executor.prepare_in_thread(message.sql)
        else:
            statements = await self.session.executor.prepare_for(self._state, message.sql)
        if len(statements) != 1:
            raise FeatureNotSupportedError("only a single statement can run many times", hint="Send each statement on its own.")
        state = self._state
        state.next_runs = runs.following(has_time_limit=bool(message.timeout_ms or state.settings.statement_timeout_ms))
        state.commits_runs_together = runs.may_commit_together
        try:
            result = await self.session.executor.run(state, statements[0], parameters, begin=message.begin)
        finally:
            state.next_runs = ()
        runs.advance(result.runs, may_commit_together=state.commits_runs_together)
        self.session.runs = result.runs
        await self._answer(message, result, more=runs.has_more)
        if runs.has_more:
            self._runs = runs
            self._inbox.appendleft(msgspec.structs.replace(message, chained=True))

    def _error(self, stream: int, error: SqlError) -> ErrorMessage:
        # A statement may fail after a commit.
        self._tell_listening()
        self._report_state()
        self._queue_notices(stream, error.notices)
        return error_message(stream, error, self._state.status)

    # Tables that come with a statement.

    def _begin_inputs(self, message: Execute) -> None:
        """Start to read a statement's tables: first messages from the inbox, then those that a watcher reads."""
        stream = message.stream

        async def allow(credit_bytes: int) -> None:
            self._queue(TableCredit(stream=stream, credit_bytes=credit_bytes))
            await self._flush_whole()

        self._input_reader = InputReader(message.tables, self._limits, allow)
        while self._inbox and isinstance(self._inbox[0], TableBatch | TableEnd):
            self._input_reader.put(self._inbox.popleft())  # type: ignore[arg-type]
        self._watch(awaits_client=True)

    async def _read_inputs(
        self, reader: "InputReader", message: Execute, statements: Sequence[ParsedStatement], parameters: Sequence[Parameter]
    ) -> Result | None:
        """Read a statement's tables.  Return the result of a query that has reached its LIMIT with their first rows."""
        state, executor = self._state, self.session.executor
        answer: Result | None = None

        async def is_enough(inputs: StatementInputs) -> bool:
            nonlocal answer
            if not statements or not any(word in message.sql.lower() for word in ("limit", "fetch")):
                return False
            state.inputs = inputs
            if (limit := await executor.early_limit(state, statements[0], parameters)) is not None:
                result = await executor.run(state, statements[0], parameters, begin=message.begin)
                if result.row_count == limit:
                    answer = result
                    return True
                if result.batches is not None:
                    await result.batches.aclose()  # type: ignore[attr-defined]
            state.inputs, state.has_committed = NO_INPUTS, False
            return False

        state.inputs = await reader.inputs(is_enough)
        return answer

    def _receive_input(self, message: TableBatch | TableEnd) -> None:
        """Keep input for its statement, running or waiting.  Drop it if the statement has ended."""
        if message.stream == self.session.running_id and self._input_reader is not None:
            self._input_reader.put(message)
        elif any(type(waiting) is Execute and waiting.stream == message.stream for waiting in reversed(self._inbox)):
            self._inbox.append(message)

    # Answers.

    async def _answer(self, message: Execute, result: Result, *, more: bool) -> None:
        stream = message.stream
        if self._listener.node is not None:
            self._tell_listening()
            await self._queue_due_notifications()
        self._report_state()
        if result.notices:
            self._queue_notices(stream, result.notices)
        if self._last_type < LAST_TYPE:
            result = with_known_types(result, self._last_type)
        if result.batches is not None:
            await self._answer_batches(message, result, more=more)
        elif result.rows is not None and len(result.rows) > message.inline_rows_max and result.columns:
            await self._answer_stream(message, result, chain([batch_of_rows(result.rows, result.columns)]), more=more)
        else:
            self.queue_rows(rows_frame(stream, result, self._state.transaction, more=more))

    async def _answer_batches(self, message: Execute, result: Result, *, more: bool) -> None:
        """Stream batches.  A result that turns out to be small is sent as rows, so that its client needs no Arrow."""
        assert result.batches is not None
        first: list[pa.RecordBatch] = []
        held = held_bytes = 0
        async with aclosing(result.batches) as batches:  # type: ignore[type-var]
            async for batch in batches:
                first.append(batch)
                held += batch.num_rows
                held_bytes += batch.nbytes
                if held > message.inline_rows_max or held_bytes > self._limits.inline_bytes_max:
                    await self._answer_stream(message, result, chain(first, batches), more=more)
                    return
        rows: list[Row] = []
        for batch in first:
            rows += rows_of_batch(batch, result.columns)
        self._report_state()
        whole = Result(f"{result.tag} {held}", result.columns, rows, row_count=held)
        self.queue_rows(rows_frame(message.stream, whole, self._state.transaction, more=more))

    async def _answer_stream(self, message: Execute, result: Result, batches: AsyncIterator[pa.RecordBatch], *, more: bool) -> None:
        stream, rows = message.stream, 0
        arrow = ArrowMessages(arrow_schema(result.columns))
        self._queue(schema_message(stream, result.columns))
        self._watch()
        async with aclosing(batches):  # type: ignore[type-var]
            # A statement that writes finishes its writes before its rows stream.
            with trio.CancelScope() as self._rows_scope:
                async for batch in batches:
                    rows += batch.num_rows
                    size = min(batch.nbytes, self._limits.batch_bytes)
                    for parts in arrow.of(batch, size if self._answers.cover(size) else FREE_BYTES // 2):
                        await self._send_batch(stream, parts)
        tag = result.tag if result.batches is None else f"{result.tag} {rows}"
        self._report_state()
        self._queue(Complete(stream=stream, tag=tag, row_count=rows, more=more, transaction=self._state.status))

    async def _send_batch(self, stream: int, parts: list[bytes | pa.Buffer]) -> None:
        size = sum(map(len, parts))
        while self._credit_bytes <= 0:
            self._watch(awaits_client=True)
            self._credit_given = trio.Event()
            with spending(Purpose.CLIENT_WRITE):
                await self._credit_given.wait()
        if size > self._limits.response_bytes_max:
            raise ProgramLimitError(
                f"a row of the result has {size} bytes: at most {self._limits.response_bytes_max} can be sent",
                hint="Select a part of its values.",
            )
        self._answers.cover_or_fail(self._outbox_bytes + size, WAITING_ROWS)
        self._credit_bytes -= size
        self._outbox += [batch_head(stream, size), *parts]
        self._outbox_bytes += BATCH_HEAD_BYTES + size
        await self._flush_whole()

    def _queue(self, message: ServerMessage) -> None:
        data = encode_message(message)
        self._outbox.append(data)
        self._outbox_bytes += len(data)

    def _queue_notices(self, stream: int, notices: Sequence[SqlNotice]) -> None:
        for notice in notices:
            message, sqlstate, severity = notice.message, notice.sqlstate, notice.severity
            self._queue(
                Notice(stream=stream, message=message, sqlstate=sqlstate, severity=severity, detail=notice.detail, hint=notice.hint)
            )

    def _report_state(self) -> None:
        """Tell the client if the session's state has changed.  Reading the batches of a result may change it too."""
        if self._reporter is not None and (report := self._reporter.next_report()) is not None:
            self._queue(report)

    def _tell_listening(self) -> None:
        """Tell the client if the session has begun or ceased to listen.  One that is disconnected must count as a listener to the end."""
        if self._is_listening != (bool(self._listener.channels) or self._listener.is_lost):
            self._is_listening = not self._is_listening
            self._queue(Listening(is_listening=self._is_listening))

    def _queue_notification(self, notification: Notification) -> None:
        self._queue(NotificationMessage(channel=notification.channel.name, payload=notification.payload, pid=notification.pid))

    # Reading.

    def _take(self, data: bytes) -> None:
        for frame in self._reader.receive(data):
            message = decode_client_message(frame)
            self._side.receive(message)
            if type(message) is Credit:
                if message.stream == self.session.running_id and message.credit_bytes > 0:
                    self._credit_bytes += message.credit_bytes
                    self._credit_given.set()
            elif type(message) is Cancel:
                self._cancel(message)
            elif type(message) is TableBatch or type(message) is TableEnd:
                self._receive_input(message)
            else:
                self._inbox.append(message)
                self._inbox_bytes += len(frame)
        # The client sends no more rows of tables than it has credit for.
        announced = self._reader.announced_bytes
        self._announced_bytes = 0 if announced and self._reader.begins_with(TABLE_BATCH) else announced

    def _cancel(self, message: Cancel) -> None:
        stream, running = message.stream, self.session.running_id
        if message.rows_only and stream == running and self._rows_scope is not None:
            self._rows_scope.cancel()
        elif stream != running and any(type(waiting) is Execute and waiting.stream == stream for waiting in self._inbox):
            self._cancelled.add(stream)
        elif stream == running or (self._pipeline_stream <= stream <= self._side.last_stream and not message.rows_only):
            self.session.is_pipeline_cancelled = True
            if running:
                self.session.interrupt(QueryCanceledError("canceling statement due to user request"))


def parameters_of(message: Execute) -> list[Parameter]:
    """Return the parameters of a message.  Raises ProtocolError, SqlError."""
    types = parameter_types(message.types)
    return list(map(Parameter, types, parameter_datums(types, message.values)))
