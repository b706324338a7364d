"""Answers direct runs (`dsdb.sql.execute.direct_runs`) from the poller, while the connection's task sleeps in its read.

    bytes ─▶ one Execute, whose statement has a direct run? ─ no ─▶ wake the task
                 └─ begin ─▶ the request succeeds, now or later ─▶ send the answer ─▶ read on
                        └─▶ it fails, more bytes come, or the session is interrupted ─▶ wake the task, which finishes the run

Invariants:
- The Execute stays first in the inbox until it is answered, so the task finds it there, and its run in `begun`.
- Callbacks act only while the task sleeps in `receive`.  So the two never write to the connection at the same time.
"""

from collections import deque
from collections.abc import Callable
from typing import TypeAlias

import trio

from dsdb.env.network import NodeStream
from dsdb.protocol.datums import parameter_datums, parameter_types
from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.messages import ClientMessage, Execute, encode_message
from dsdb.session.native.answer import error_message, rows_message
from dsdb.session.session import Session
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.direct_runs import ROW_BYTES_MAX, ROWS_MAX, DirectRun
from dsdb.sql.execute.result import Parameter, Result
from dsdb.sql.parse.parser import ParsedStatement

Begun: TypeAlias = tuple[ParsedStatement, DirectRun]


def parameters_of(message: Execute) -> list[Parameter]:
    """Return the parameters of a message.  Raises ProtocolError, SqlError."""
    types = parameter_types(message.types)
    return list(map(Parameter, types, parameter_datums(types, message.values)))


class DirectAnswers:
    """Reads one connection between its statements."""

    def __init__(
        self, stream: NodeStream, session: Session, inbox: deque[ClientMessage], take: Callable[[bytes], bool], note: Callable[[int], None]
    ) -> None:
        """take: puts the messages of received bytes into the inbox, and tells whether they were whole and valid.

        note: is called with the stream of each statement that begins.
        """
        self._stream, self._session, self._inbox, self._take, self._note = stream, session, inbox, take, note
        self.begun: Begun | None = None
        """The statement of the first message in the inbox, with its run.  It counts as running."""
        self.unsent = b""
        """The rest of an answer that the socket did not take."""
        self._is_reading = False

    async def receive(self) -> None:
        """Answer direct runs until the task is needed.  Raises BrokenResourceError, ClosedResourceError."""
        self._is_reading = True
        try:
            await self._stream.receive_each(self._on_bytes)
        finally:
            self._is_reading = False

    def _on_bytes(self, data: bytes) -> bool:
        """Return whether the task may sleep on."""
        is_one = self._take(data) and len(self._inbox) == 1 and self.begun is None and len(data) <= ROW_BYTES_MAX
        try:
            self._is_reading = is_one and self._begin()
        except Exception:
            # The root of a callback: after a bug the task runs the statement, and reports the error.
            self._is_reading = False
        return self._is_reading

    def _begin(self) -> bool:
        message, session = self._inbox[0], self._session
        if type(message) is not Execute or message.chained or message.tables or message.runs != 1:
            return False
        statement = session.executor.direct_statement(message.sql, bool(message.begin) or session.state.transaction is not None)
        if statement is None or session.ending is not None or message.inline_rows_max < ROWS_MAX:
            return False
        try:
            parameters = parameters_of(message)
        except (ProtocolError, SqlError):
            return False
        run = session.executor.begin_directly(session.state, statement, parameters, message.begin)
        if run is None:
            return False
        self.begun = statement, run
        self._note(message.stream)
        session.begin_statement(message.stream, message.sql, message.timeout_ms)
        session.parameters = parameters
        return run.when_answered(self._on_answer) or self._answer()

    def _on_answer(self, _: object) -> None:
        if not self._is_reading or self.begun is None:
            return
        try:
            self._is_reading = self._session.ending is None and (self.begun[1].when_answered(self._on_answer) or self._answer())
        except Exception:
            # The root of a callback: after a bug the task finishes the statement, and reports the error.
            self._is_reading = False
        if not self._is_reading:
            self._stream.stop_receiving()

    def _answer(self) -> bool:
        """Send the answer if the run has succeeded.  Return whether all of it was sent."""
        assert self.begun is not None
        result = self.begun[1].result_nowait()
        if result is None:
            return False
        self.begun = None
        self._inbox.popleft()
        data = self._encoded(result)
        try:
            self.unsent = data[self._stream.send_nowait(data) :]
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            self.unsent = data  # the task gets the same error
        self._session.end_statement()
        return not self.unsent

    def _encoded(self, result: Result) -> bytes:
        stream, columns, rows, count = self._session.running_id, result.columns, result.rows or [], result.row_count
        try:
            message = rows_message(
                stream, columns, rows, tag=result.tag, row_count=count, more=False, transaction=self._session.state.status
            )
            return encode_message(message)
        except Exception as error:
            # The root of a statement: the run has ended, so the client must get its answer here, even after a bug.
            failure = self._session.fail_statement(error)
            return encode_message(error_message(stream, failure, self._session.state.status))
