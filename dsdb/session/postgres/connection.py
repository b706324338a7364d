"""Serves a session over PostgreSQL's protocol: runs the statements of its messages, and encodes their answers.

    Query     all statements of the text are one transaction, unless they begin and end their own
    Execute   all statements up to Sync are one transaction; one directly before Sync is autocommitted, which is faster
    Run       Parse, Bind, Execute and Sync that have arrived together take one turn of the loop, as a Query does

Invariants:
- Each Query and each Sync is answered by one ReadyForQuery, also after an error or an interruption.
- An implicit transaction ends before ReadyForQuery.
- As in PostgreSQL, a few small answers wait for Sync, Flush or an error.

Not here: the order of messages (`dsdb.protocol.postgres.states`), reading beside a running statement (`dsdb.session.connection`).
"""

import re
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from itertools import compress, cycle
from operator import length_hint
from typing import Any

import pyarrow as pa
import trio
from msgspec.structs import replace

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.postgres.frames import MessageReader
from dsdb.protocol.postgres.messages import (
    AUTHENTICATION_OK,
    BIND_COMPLETE,
    CACHED_BYTES_MAX,
    CLOSE_COMPLETE,
    EMPTY_QUERY,
    NO_DATA,
    PARSE_COMPLETE,
    PORTAL_SUSPENDED,
    READY,
    Bind,
    ClientMessage,
    Close,
    Describe,
    Execute,
    Flush,
    FunctionCall,
    NotUtf8,
    Parse,
    Query,
    Run,
    RunForm,
    Sync,
    TooLarge,
    command_complete,
    decode_messages,
    decode_request,
    error_response,
    joined_rows,
    notice_response,
    notification_response,
    parameter_description,
    parameter_status,
)
from dsdb.protocol.postgres.states import STEADY, Phase, ServerSide
from dsdb.protocol.postgres.transcoding import for_client, from_client
from dsdb.scheduler import turn
from dsdb.session.connection import ClientConnection, ClientGoneError
from dsdb.session.postgres.copying import run_copy
from dsdb.session.postgres.function_calls import FunctionCalls
from dsdb.session.postgres.parameters import decoded_parameters, decoder, slow_parameters
from dsdb.session.postgres.portals import PART_ROWS, PORTALS_MAX, OpenRows, Portal, describe_rows, fetch_statement, row_form
from dsdb.session.postgres.prepared import Prepared, PreparedStatements
from dsdb.session.session import Session
from dsdb.sql.cursors.lazy_rows import pending_fetch
from dsdb.sql.errors import (
    CharacterError,
    ObjectNotInStateError,
    ProgramLimitError,
    ProtocolViolationError,
    SqlConnectionError,
    SqlError,
    SqlSyntaxError,
    UnknownOutcomeError,
)
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import FetchStatement, Way
from dsdb.sql.parse.session.transactions import TransactionStatement, Verb
from dsdb.sql.parse.transfer.copy_command import CopyCommand, split_copies
from dsdb.sql.ports.notifications import Notification
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus
from dsdb.sql.resources.worker_thread import BYTES_MAX, SYNCHRONOUS_CHARS_MAX, VALUES_MAX, run_in_thread
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.cursors import DuplicateCursorError, UndefinedCursorError
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.statements.executor import standard_text
from dsdb.sql.statements.prepared import check_columns
from dsdb.sql.statements.transactions.session_transaction import failed_transaction
from dsdb.sql.text.backslash_strings import VERTICAL_TAB
from dsdb.sql.text.scanner import masked
from dsdb.sql.types.sql_type import UNKNOWN
from dsdb.sql.types.times.clock import ClockWordError
from dsdb.timeline import Purpose, spending

QUERY, _EXTENDED, _SYNC = 1, 2, 3
"""Numbers of running statements: of a Query or a Run, of an Execute, and the COMMIT of a Sync."""
_ENDING_VERBS = (Verb.COMMIT, Verb.ROLLBACK, Verb.ROLLBACK_TO)
_TEXT_ERROR_CLASSES = ("0A", "22", "3F", "42")
"""Classes of the errors that planning a statement may raise."""
_ENDS_GROUP = frozenset({Query, Run, FunctionCall, Sync})
_HELD_ANSWERS_MAX = 256
"""Queued messages that wait for Sync or Flush."""
_KEEPS_UNCHECKED = frozenset({Parse, Bind, Describe})
"""They precede the Execute of the unnamed statement."""
_IDLE, _FAILED = READY[TransactionStatus.NONE], TransactionStatus.FAILED
_HAS_COPY = re.compile(r"(?:\A|;)\s*copy\b", re.IGNORECASE)
_REPORTED = (
    *("server_version", "server_encoding", "client_encoding", "application_name", "DateStyle", "IntervalStyle", "TimeZone"),
    *("standard_conforming_strings", "default_transaction_read_only", "integer_datetimes", "is_superuser", "in_hot_standby"),
    "session_authorization",
)


class PostgresConnection(ClientConnection[ClientMessage]):
    """A connection that speaks PostgreSQL's protocol, after its Startup."""

    def __init__(self, stream: trio.abc.Stream, session: Session, reader: MessageReader) -> None:
        super().__init__(stream, session, inbox=deque())
        self._state = session.state
        self._state.is_postgres_client = True
        session.allow_listening()
        self._reader = reader
        self._side = ServerSide()
        self._statements = PreparedStatements(self._state)
        self._portals: dict[str, Portal] = {}
        self._forms: dict[bytes, RunForm] = {}
        # The connection has begun the open transaction, not the client.
        self._is_implicit = False
        # An interrupted Query or Sync has not been answered by ReadyForQuery.
        self._owes_ready = False
        # A statement has run since the last read.
        self._has_run = False
        # The unnamed statement between its Parse and its Execute, with the outbox and its length before ParseComplete.
        self._unchecked: tuple[Prepared, list[bytes | pa.Buffer], int] | None = None
        # The settings that the client was told.
        self._told = self._state.settings
        self._handlers: dict[type, Callable[[Any], Awaitable[object]]] = {
            Query: self._query,
            Run: self._run_request,
            Parse: self._parse,
            Bind: self._bind,
            Describe: self._describe,
            Execute: self._execute,
            Close: self._close,
            FunctionCall: FunctionCalls(self, QUERY).run,
            Sync: lambda _: self.commit_implicit(_SYNC),
            Flush: lambda _: self._flush(),
            TooLarge: self._refuse,
            NotUtf8: self._refuse,
        }

    def begin(self, key: bytes, data: bytes) -> None:
        """Queue the answer to the Startup, and take the bytes that followed it.  key: the session's BackendKeyData."""
        self.queue(AUTHENTICATION_OK + reported_settings(self._state.settings) + key + _IDLE)
        try:
            self._take(data)
        except ProtocolError as error:
            self._fault = error

    def _break_cycles(self) -> None:
        super()._break_cycles()
        self._handlers.clear()

    # Messages.

    async def _serve(self) -> None:
        if self._owes_ready:
            await self._finish()
        session, inbox, side, handlers, closed = self.session, self._inbox, self._side, self._handlers, Phase.CLOSED
        is_due = True
        while side.phase is not closed:
            if (not inbox and (is_due or len(self._outbox) > _HELD_ANSWERS_MAX)) or self._outbox_bytes > self._limits.output_bytes:
                await self._flush()
                is_due = False
            if (message := inbox.popleft() if inbox else await self._read_message()) is None:
                return
            kind: type = type(message)
            try:
                if kind not in STEADY[side.phase] and not self._is_handled(message):
                    continue
            except ProtocolError as error:
                self._fault = error
                return
            try:
                if await handlers[kind](message) is Bind:
                    kind = Bind
            except ClientGoneError:
                raise
            except Exception as error:
                # The root of a statement: a bug ends the statement, not the session, and its details stay in the log.
                kind, is_due = await self._fail(message, error), True
            if session.running_id:
                session.end_statement()
                self.is_reading_input = False
            if self._unchecked is not None and kind not in _KEEPS_UNCHECKED:
                self._unchecked = None
            if kind in _ENDS_GROUP:
                is_due = True
                await self._finish()
            # A cancellation that came too late for the statement must not interrupt its answer.  The next round handles it.  A session
            # that is to end first answers all up to Sync: clients take an error before ReadyForQuery for a failure of their statement,
            # which may have committed.
            if session.is_interrupted or (session.ending is not None and (not inbox or kind in _ENDS_GROUP)):
                self._stop_serving()
                return
        await self._flush()

    def _is_handled(self, message: ClientMessage) -> bool:
        """Pass a message through the state machine.  Those of a Run return to the inbox, one by one.  Raises ProtocolError."""
        if type(message) is Run:
            self._inbox.extendleft(reversed(message.messages()))
            return False
        return self._side.receive(message)

    async def _fail(self, message: ClientMessage, error: Exception) -> type:
        """Answer a message with an error.  Return the class of the message that the client has sent."""
        parse = message.form.parse if isinstance(message, Run) else message
        if isinstance(parse, Parse) and not self.session.running_id:
            self.session.begin_statement(QUERY if parse is not message else _EXTENDED, parse.text)  # for statistics and spans
        shown = self.session.fail_statement(error)
        if self._unchecked is not None:
            await self._fail_parse(shown)
        self.queue(error_response(shown))
        kind = message.instead_of if isinstance(message, TooLarge | NotUtf8) else type(message)
        self._side.fail(is_extended=kind not in _ENDS_GROUP)
        return kind

    async def _refuse(self, message: TooLarge | NotUtf8) -> None:
        if isinstance(message, NotUtf8):
            raise CharacterError(message.reason)
        raise ProgramLimitError(
            f"a message of {message.size_bytes} bytes is too large: a node takes at most {self._limits.request_bytes_max} bytes at once",
            hint="Send the rows in several statements or pieces, or a large value in parts.",
        )

    async def _fail_parse(self, error: SqlError) -> None:
        """If an error is in the text of the statement that Parse has not checked, take back the answers since, so that Parse fails."""
        assert self._unchecked is not None
        (prepared, outbox, answers), self._unchecked = self._unchecked, None
        if outbox is not self._outbox or error.sqlstate[:2] not in _TEXT_ERROR_CLASSES:
            return
        try:
            await self._described(prepared)
        except SqlError as found:
            if found.sqlstate == error.sqlstate:
                del outbox[answers:]
                self._statements.remove("")

    async def _finish(self) -> None:
        """End the implicit transaction of a Query or a Sync, and queue ReadyForQuery."""
        self._owes_ready = False
        if self._is_implicit:
            await self._end_implicit("ROLLBACK")
        state = self._state
        if (transaction := state.transaction) is None:
            if state.cursors.by_name:
                for name in list(self._portals):
                    await self._close_portal(name)
            self._portals.clear()
        if state.settings is not self._told:
            self.queue(reported_settings(state.settings, self._told))
            if state.settings["dialect"] != self._told["dialect"]:
                self._statements.follow_dialect()
                for form in self._forms.values():
                    form.bound = None
            self._told = state.settings
        if self._listener.channels:
            await self._queue_due_notifications()
        self._outbox.append(_IDLE if transaction is None else READY[transaction.status])

    def _queue_notification(self, notification: Notification) -> None:
        self.queue(notification_response(notification.pid, notification.channel.name, notification.payload))

    def _answer_interruption(self, running_id: int, error: SqlError) -> None:
        self.is_reading_input = False
        if self.session.ending is None:
            # Otherwise the error that ends the session follows at once.
            self.queue(error_response(error))
        elif isinstance(error, UnknownOutcomeError):
            # After 57P01, the client would repeat a statement that has committed.
            self.session.ending = error
        self._side.fail(is_extended=running_id == _EXTENDED)
        self._owes_ready = running_id != _EXTENDED

    def _encode_last_error(self, error: SqlError) -> bytes:
        return error_response(error, is_fatal=True)

    # Running statements.

    def _prepare(self, text: str) -> Awaitable[Sequence[ParsedStatement | CopyCommand]]:
        is_plain = self._state.settings.has_plain_texts and VERTICAL_TAB not in text
        if "copy" in text.lower() and (not is_plain or _HAS_COPY.search(masked(text))):
            return self._prepare_copies(text)
        return self.session.executor.prepare_in_thread(text) if is_plain else self.session.executor.prepare_for(self._state, text)

    async def _prepare_copies(self, text: str) -> list[ParsedStatement | CopyCommand]:
        text = await standard_text(text, self._state.settings.string_rules)
        parts = split_copies(text) if len(text) <= SYNCHRONOUS_CHARS_MAX else await run_in_thread(split_copies, text)
        found: list[ParsedStatement | CopyCommand] = []
        for part in [text] if parts is None else parts:
            if isinstance(part, CopyCommand):
                found.append(part)
            else:
                found += await self.session.executor.prepare_for(self._state, part)
        return found

    async def run_statement(
        self, statement: ParsedStatement, parameters: tuple[Parameter, ...], is_last: bool, portal: Portal | None = None
    ) -> Result:
        """Run a statement, and send its notices.  Raises SqlError.

        is_last: no other statement of the same transaction follows.
        """
        state, session, tree = self._state, self.session, statement.tree
        if type(tree) is FetchStatement and (fetched := self._portals.get(tree.name)) is not None and fetched.tag is None:
            await self._open_portal(tree.name, fetched)
        state.has_committed, session.parameters = False, parameters
        described = None if portal is None or portal.is_described else portal.prepared.described
        if is_last or state.transaction is not None or type(tree) is TransactionStatement:
            result = await session.executor.run(state, statement, parameters, described=described)
        else:
            self._is_implicit = True
            result = await session.executor.run(state, statement, parameters, begin=Begin.IMPLICIT, described=described)
        if self._is_implicit:
            if state.transaction is None:
                self._is_implicit = False
            elif isinstance(tree, TransactionStatement) and tree.verb is Verb.BEGIN:
                # BEGIN takes over what the statements before it have done.
                self._is_implicit = state.transaction.is_implicit = False
                return result
        for notice in result.notices:
            self.queue(notice_response(notice))
        return result

    async def commit_implicit(self, running_id: int) -> None:
        """Commit the implicit transaction, if there is one."""
        if self._is_implicit and self._state.status is TransactionStatus.ACTIVE:
            if not self.session.running_id:
                self.session.begin_statement(running_id, "COMMIT")
            await self._end_implicit("COMMIT")

    async def _end_implicit(self, text: str) -> None:
        self._is_implicit = False
        if self._state.transaction is not None:
            (statement,) = await self.session.executor.prepare_in_thread(text)
            for notice in (await self.session.executor.run(self._state, statement, ())).notices:
                self.queue(notice_response(notice))

    async def _query(self, message: Query) -> None:
        self.session.begin_statement(QUERY, message.text)
        self._statements.by_name.pop("", None)
        if "" in self._portals:
            await self._close_portal("")
        self._unchecked = None
        statements = await self._prepare(message.text)
        if not statements:
            await self.commit_implicit(QUERY)
            self._outbox.append(EMPTY_QUERY)
        left = len(statements)
        for statement in statements:
            left -= 1
            if isinstance(statement, CopyCommand):
                tag = await run_copy(self, statement, is_last=not left)
            else:
                result = await self.run_statement(statement, (), not left)
                tag = await self._answer(result, (result.is_binary,))
            if left:
                self.session.restart_timeout()
                # They may all run without waiting, so let other tasks run in between.
                await trio.lowlevel.checkpoint()
            elif self._is_implicit:
                await self.commit_implicit(QUERY)
            self._outbox.append(command_complete(tag))

    async def _answer(self, result: Result, binary: tuple[bool, ...], portal: Portal | None = None) -> str:
        """Send the rows of a result, and return its command tag.  Its columns come first, unless its portal was not described."""
        is_described, rows = portal is None or portal.is_described, result.rows
        if portal is not None:
            portal.tag, portal.has_rows = result.tag, rows is not None or result.batches is not None
            if not is_described and (described := portal.prepared.described) is not None and (described.columns or ()) != result.columns:
                result = await _as_described(result, portal.prepared)
                rows = result.rows
        if rows is None and result.batches is None:
            if is_described and portal is not None:
                self._outbox.append(NO_DATA)
            return result.tag
        description, _, encode = row_form(result.columns, binary, self._state.settings.of_rows)
        if is_described:
            self._outbox.append(description)
            self._outbox_bytes += len(description)
        if rows is None or len(rows) > PART_ROWS:
            return (await self._send_rows(result, binary)).tag
        self.queue_rows(encode(rows))
        return result.tag

    async def _send_rows(self, result: Result, binary: tuple[bool, ...]) -> OpenRows:
        """Send the rows of a result, and return them, for their number."""
        async with aclosing(OpenRows(result, self._state.settings, binary)) as rows:
            while messages := await rows.next_messages():
                self.queue_rows(messages)
                if self._outbox_bytes > self._limits.output_bytes:
                    await self.send()
                await turn()
        return rows

    # The extended protocol.

    async def _run_request(self, message: Run) -> type | None:
        """Handle the messages of a Run.  Return Bind if those after the Bind have returned to the inbox."""
        state, session, form, portal = self._state, self.session, message.form, None
        # Reuse the last Parse and Bind of this form, unless a transaction, a cursor or a large value needs their checks.
        if form.bound is not None and not (self._is_implicit or state.cursors.by_name or self._inbox_bytes > BYTES_MAX):
            prepared, decode = form.bound
            has_failed = state.transaction is not None and state.transaction.status is _FAILED
            if not has_failed and state.prepared.get(form.bind.statement) is prepared.described:
                try:
                    portal = Portal(prepared, decode(message.values, prepared, state.settings, []), form.bind.result_formats)
                except SqlError, ClockWordError:
                    pass
        if portal is not None:
            if form.parse is not None:
                self._statements.by_name[""], self._unchecked = portal.prepared, (portal.prepared, self._outbox, len(self._outbox))
                self._outbox.append(PARSE_COMPLETE)
            self._portals[""] = portal
            self._outbox.append(BIND_COMPLETE)
        elif (portal := await self._parse_and_bind(message)) is None:
            return Bind
        session.begin_statement(QUERY, portal.prepared.text)
        session.parameters, portal.is_described, self._has_run = portal.parameters, form.execute.is_described, True
        described = None if portal.is_described else portal.prepared.described
        result = await session.executor.run(state, portal.prepared.statement, portal.parameters, described=described)  # type: ignore[arg-type]
        if result.notices:
            self.queue(b"".join(map(notice_response, result.notices)))
        tag = await self._answer(result, portal.binary, portal)
        self._outbox.append(command_complete(tag))
        return None

    async def _parse_and_bind(self, message: Run) -> Portal | None:
        """Handle the first messages of a Run.  Return its portal; None if the others must come one by one, and are in the inbox."""
        form = message.form
        if form.parse is not None:
            await self._parse(form.parse)
        portal = await self._bind(replace(form.bind, values=message.values), QUERY)
        if self._is_implicit or self.session.is_interrupted or not (prepared := portal.prepared).is_planned:
            self._inbox.extendleft((Sync(), form.execute))
            return None
        # The next Run of this form must mean the same statement, with the same types.
        is_same = form.parse is None if form.bind.statement else form.parse is not None and not form.parse.name and not prepared.described
        # The meaning of a backslash depends on a setting.
        is_same = is_same and (form.parse is None or "\\" not in prepared.text)
        if is_same and not prepared.needs_catalog and len(prepared.text) <= CACHED_BYTES_MAX and prepared.parameters <= VALUES_MAX:
            form.bound = prepared, decoder(form.bind.formats, prepared)
        return portal

    async def _parse(self, message: Parse) -> None:
        name, self._unchecked = message.name, None
        self._statements.make_room(name)
        found = await self._prepare(message.text)
        if len(found) > 1:
            raise SqlSyntaxError("cannot insert multiple commands into a prepared statement")
        prepared = Prepared(message.text, found[0] if found else None, message.types)
        if (transaction := self._state.transaction) is not None and transaction.status is TransactionStatus.FAILED:
            self._check_not_failed(prepared)
        if name or prepared.needs_catalog or (self._inbox and not isinstance(self._inbox[0], Bind | Describe)):
            await self._described(prepared)
        elif prepared.is_planned:
            # Running it finds the same errors, without planning it twice.
            self._unchecked = (prepared, self._outbox, len(self._outbox))
        if name and prepared.described is not None:
            prepared.described = replace(prepared.described, prepare_time=self.session.executor.now())
        self._statements.add(name, prepared)
        self._outbox.append(PARSE_COMPLETE)

    def _check_not_failed(self, prepared: Prepared) -> None:
        """In a failed transaction, refuse all statements but those that may end it."""
        if self._state.status is TransactionStatus.FAILED and (statement := prepared.statement) is not None:
            tree = statement.tree if isinstance(statement, ParsedStatement) else None
            if not isinstance(tree, TransactionStatement) or tree.verb not in _ENDING_VERBS:
                raise failed_transaction()

    async def _described(self, prepared: Prepared) -> None:
        """Find the types of a statement's parameters, and its columns."""
        if prepared.described is None and isinstance(prepared.statement, ParsedStatement):
            if prepared.needs_catalog:
                prepared.declare(await self.session.executor.find_types(self._state, prepared.type_ids))
            prepared.described = await self.session.executor.describe(self._state, prepared.statement, prepared.types)

    async def _bind(self, message: Bind, running_id: int = _EXTENDED) -> Portal:
        state, portals, name, values = self._state, self._portals, message.portal, message.values
        if name and (name in portals or name in state.cursors):
            raise DuplicateCursorError(f'cursor "{name}" already exists')
        if len(portals) >= PORTALS_MAX:
            raise ProgramLimitError(f"a session has at most {PORTALS_MAX} portals", hint="Close some.")
        prepared = self._statements.find(message.statement)
        if state.transaction is not None and state.transaction.status is _FAILED:
            self._check_not_failed(prepared)
        if prepared.described is None and UNKNOWN in compress(prepared.types, cycle(message.formats)):
            # Only the type that the context decides tells how to read a binary value.
            await self._described(prepared)
        if state.cursors.by_name:
            await self._close_portal(name)
        portals.pop(name, None)
        try:
            is_slow = prepared.needs_catalog or len(values) > VALUES_MAX or sum(map(length_hint, values)) > BYTES_MAX
            parameters = None if is_slow else decoded_parameters(message, prepared, state.settings)
        except ClockWordError:
            parameters = None
        if parameters is None:
            parameters = await slow_parameters(message, prepared, self.session, running_id)
        portal = portals[name] = Portal(prepared, parameters, message.result_formats)
        self._outbox.append(BIND_COMPLETE)
        return portal

    def _cursor_portal(self, name: str) -> Portal:
        """Return a cursor of DECLARE as a portal.  Raises UndefinedCursorError."""
        if name not in self._state.cursors:
            raise UndefinedCursorError(f'portal "{name}" does not exist')
        cursor = self._state.cursors.find(name)
        return Portal(Prepared(f"FETCH {name}", None), (), (cursor.is_binary,), tag="", cursor=cursor)

    async def _describe(self, message: Describe) -> None:
        if message.is_portal:
            portal = self._portals.get(message.name) or self._cursor_portal(message.name)
            if portal.cursor is not None:
                self.queue(describe_rows(portal.cursor.columns, portal.binary))
                return
            prepared, binary = portal.prepared, portal.binary
        else:
            prepared, binary = self._statements.find(message.name), ()
        await self._described(prepared)
        described = prepared.described
        if not message.is_portal:
            self.queue(parameter_description(() if described is None else described.type_oids))
        prepared.was_told = True
        self.queue(describe_rows(None if described is None else described.columns, binary))

    async def _execute(self, message: Execute) -> None:
        portal = self._portals.get(message.portal) or self._cursor_portal(message.portal)
        prepared = portal.prepared
        if message.is_described and portal.tag is None and isinstance(prepared.statement, ParsedStatement):
            # Its result has its columns, so it need not be planned twice.
            portal.is_described = True
        elif message.is_described:
            await self._describe(Describe(name=message.portal, is_portal=True))
        if prepared.statement is None and portal.cursor is None:
            self._outbox.append(EMPTY_QUERY)
            return
        if self._has_run:
            # Statements of a pipeline may all run without waiting, so let other tasks run in between.
            await trio.lowlevel.checkpoint()
        self._has_run = True
        self.session.begin_statement(_EXTENDED, prepared.text)
        is_last = bool(self._inbox) and type(self._inbox[0]) is Sync
        if isinstance(prepared.statement, CopyCommand):
            self.queue(command_complete(await run_copy(self, prepared.statement, is_last=is_last)))
            return
        if portal.tag is None and not message.rows_max:
            assert prepared.statement is not None, "a cursor has a tag"
            result = await self.run_statement(prepared.statement, portal.parameters, is_last, portal)
            tag = await self._answer(result, portal.binary, portal)
            self._outbox.append(command_complete(tag))
            return
        await self._execute_in_steps(message, portal)

    async def _execute_in_steps(self, message: Execute, portal: Portal) -> None:
        """Send the next rows of a portal that has run before, or whose client limits their number."""
        if portal.tag is None:
            await self._open_portal(message.portal, portal, message.rows_max)
            if portal.cursor is None:
                self.queue(command_complete(portal.tag or ""))
                return
        if portal.cursor is None and portal.has_rows:
            self._check_not_failed(portal.prepared)
            self.queue(command_complete(f"{(portal.tag or 'SELECT').rstrip('0123456789').rstrip()} 0"))
            return
        if portal.cursor is None:
            raise ObjectNotInStateError(f'portal "{message.portal}" cannot be run')
        if self._state.status is TransactionStatus.FAILED:
            # The transaction may have dropped its writes, which the remaining rows would then lack.
            raise failed_transaction()
        count = message.rows_max or sys.maxsize
        if pending_fetch(portal.cursor, Way.FORWARD, count) is None:
            result = Result("SELECT", columns=portal.cursor.columns, batches=portal.cursor.forward(count))
        else:
            result = await self.run_statement(fetch_statement(message.portal, count), (), is_last=False)
        rows = await self._send_rows(Result("SELECT", columns=result.columns, batches=result.batches), portal.binary)
        self.queue(PORTAL_SUSPENDED if rows.sent == message.rows_max else command_complete(portal.tag or rows.tag))

    async def _open_portal(self, name: str, portal: Portal, rows_max: int = 0) -> None:
        """Run the statement of a portal whose rows are read in steps.  rows_max: of the first step."""
        statement = portal.prepared.statement
        assert isinstance(statement, ParsedStatement), portal.prepared.text
        self._state.portal_rows_max = 0 if statement.row_tree is None else rows_max
        try:
            result = await self.run_statement(statement, portal.parameters, False, portal)
        finally:
            self._state.portal_rows_max = 0
        portal.tag, portal.has_rows = result.tag, result.has_rows
        if not portal.is_described:
            result = await _as_described(result, portal.prepared)
        else:
            self.queue(describe_rows(result.columns if result.has_rows else None, portal.binary))
        if result.has_rows:
            # The tag of a query that is read in steps counts the rows of the last step.
            portal.tag = "" if result.batches is not None or result.tag.startswith("SELECT") else result.tag
            portal.cursor = self.session.executor.cursor_of(result)
            self._state.cursors.add(name, portal.cursor)

    async def _close_portal(self, name: str) -> None:
        portal = self._portals.pop(name, None)
        if name in self._state.cursors and (portal is None or portal.cursor is not None):
            await self._state.cursors.close(name)

    async def _close(self, message: Close) -> None:
        if message.is_portal:
            await self._close_portal(message.name)
        else:
            self._statements.remove(message.name)
        self._outbox.append(CLOSE_COMPLETE)

    # Reading and sending.

    def queue(self, data: bytes) -> None:
        """Queue encoded messages.  Their texts are UTF-8, except in rows."""
        if (encoding := self._state.settings.encoding) is not None:
            data = for_client(data, encoding)
        self._outbox.append(data)
        self._outbox_bytes += len(data)

    async def send(self) -> None:
        """Send the queued messages while a statement runs.

        The client may read its rows as slowly as it likes.  This waits until the kernel takes more of them, and can be cancelled meanwhile.
        """
        try:
            with spending(Purpose.CLIENT_WRITE):
                await self._link.stream.wait_send_all_might_not_block()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            raise ClientGoneError from None
        await self._flush_whole()

    async def begin_rows(self) -> None:
        """Expect the rows of COPY, which the statement reads itself."""
        self.is_reading_input = True
        self._side.begin_copy()
        await self._flush_whole()

    async def _wait_for_rows(self) -> ClientMessage | None:
        with spending(Purpose.CLIENT_READ):
            return await self._read_message()

    async def next_of_copy(self) -> ClientMessage:
        """Return the next message with rows of COPY, or their end.  Raises SqlError."""
        while (message := await (self._read_message() if self._inbox else self._wait_for_rows())) is not None:
            try:
                is_handled = self._is_handled(message)
            except ProtocolError as error:
                raise ProtocolViolationError(str(error)) from None
            if isinstance(message, TooLarge | NotUtf8):
                await self._refuse(message)
            if is_handled:
                return message
            if not self._side.is_open:
                break
        raise SqlConnectionError("the client disconnected before the end of its rows")

    def _take(self, data: bytes) -> None:
        self._has_run, size, encoding = False, len(data), self._state.settings.encoding
        is_plain = size <= self._reader.whole_bytes_max and (encoding is None or data.isascii())
        if is_plain and (request := decode_request(data, self._forms)) is not None:
            self._inbox.append(request)
            self._inbox_bytes += size
            return
        # Dropped bytes take no memory.
        self._inbox_bytes += max(size - self._reader.bytes_to_drop, 0)
        messages, self._announced_bytes = self._reader.receive(data), self._reader.announced_bytes
        if encoding is not None:
            messages = [from_client(kind, fields, encoding) for kind, fields in messages]
        self._inbox += decode_messages(joined_rows(messages) if self.is_reading_input else messages)


async def _as_described(result: Result, prepared: Prepared) -> Result:
    """Check the result of a portal against the columns that the client may have been told.  Raises FeatureNotSupportedError."""
    if (described := prepared.described) is None:
        return result
    if described.columns is None and prepared.was_told and result.batches is None:
        # Only running it tells the columns of BACKUP and the like, and a client cannot read rows that it was told not to expect.
        return Result(result.tag)
    return await check_columns(described.columns, result)


def reported_settings(settings: Settings, told: Settings | None = None) -> bytes:
    """Encode a ParameterStatus for each reported setting that differs from what the client was told."""
    changed = [name for name in _REPORTED if told is None or told[name.lower()] != settings[name.lower()]]
    for name in settings.postgres.reported_settings:
        if told is None or told.postgres is not settings.postgres or told[name] != settings[name]:
            changed.append(name)
    return b"".join([parameter_status(name, settings[name.lower()]) for name in changed])
