"""A connection: a session at one node, which reconnects to another node if it broke between statements.

    execute ─▶ drain the previous result ─▶ reconnect if needed ─▶ send ─▶ first message of the answer
                                                                     │
              broke before the whole statement was sent ◀────────────┤  sent again, to another node, once
              broke afterwards: 08006 for a read, 40003 for a write ◀┤  never sent again
              broke in a transaction: 08006, but 40003 for COMMIT ◀──┘  25P02 until rollback(), as after any error

Invariants:
- A statement that may have run is never sent twice.
- A statement above the node's size limit is refused here (54000), before anything is sent.
- After a reconnect the session has the same state, or the first statement that needs a lost part fails and names it (`failover`).
- An interruption, such as Ctrl-C, cancels the running statement and keeps the session.
- The lock is held for a whole exchange.  Only `cancel` ignores it, so that another thread can call it.
- The state of the transaction is the one in the node's last answer (`Wire.transaction`), so it costs no request.

Without autocommit, a statement outside a transaction begins one, in the same message (`Execute.begin`).
"""

import contextlib
import copy
import os
import sys
import weakref
from collections.abc import Callable, Sequence
from enum import Enum
from string.templatelib import Template
from types import TracebackType
from typing import TYPE_CHECKING, Any

import msgspec

from dsdb import errors
from dsdb.driver import results
from dsdb.driver.cursor import Cursor
from dsdb.driver.embedded import EmbeddedNode, open_node
from dsdb.driver.failover.losses import Losses, listed, state_lost
from dsdb.driver.failover.restoring import held_by, restore, state_of
from dsdb.driver.frames.adbc import TO_SQL_HINT, AdbcConnection, FramesConnection
from dsdb.driver.frames.data_frames import library
from dsdb.driver.giving import Given, dump_given, first_answer
from dsdb.driver.hosts import learn_nodes, open_wire
from dsdb.driver.io import BLOCKING, Backoff, Io, is_overload
from dsdb.driver.named_tables import MAY_NAME_FILE, Session, push_down, with_files
from dsdb.driver.notifications.waiting import Notifications
from dsdb.driver.outcomes import (
    UNDONE,
    encode_execute,
    error_of_message,
    lost_in_autocommit,
    lost_in_pipeline,
    lost_in_transaction,
    lost_reading,
)
from dsdb.driver.parameters.names import NO_PARAMETERS, Parameters, with_numbers
from dsdb.driver.parameters.pipelines import Runs, encode_pipeline, packed
from dsdb.driver.results import INLINE_ROWS_MAX, Answer, Inline, Streamed
from dsdb.driver.statement_text import has_several, may_commit
from dsdb.driver.target import RowFactory, Target, parse_target
from dsdb.driver.transaction_blocks import RUN_ATTEMPTS_MAX, TransactionBlock, run_with_retries
from dsdb.driver.typeobjects import ConnectionExtensions
from dsdb.driver.wire import FAIL_TRANSACTION, NoticeText, Wire, WireClosedError
from dsdb.errors import InterfaceError, OperationalError, SessionStateLost, error_of
from dsdb.interrupt_safe_lock import InterruptSafeLock
from dsdb.protocol.messages import Cancel, Complete, Credit, ErrorMessage, Execute, Ping, Pong, Rows, Schema, ServerMessage, encode_message
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus

if TYPE_CHECKING:
    import polars
    import pyarrow as pa


IDLE_IN_TRANSACTION = "25P03"
"""SQLSTATE of a session that the node ended because its transaction was idle for too long."""
_CHANNELS = "the channels of LISTEN"


class Connection(ConnectionExtensions, Notifications):
    """A PEP 249 connection.  Threads may share it; their statements run one after the other."""

    def __init__(self, target: Target, node: EmbeddedNode | None = None, io: Io = BLOCKING, wire: Wire | None = None) -> None:
        self._target = target
        self._node = node
        self._io = io
        self._is_closed = False
        self._lock = InterruptSafeLock(is_reentrant=True)
        # The stream of the running statement, for `cancel`; 0 if none runs.
        self._current_stream = 0
        # The answer that still streams, and its current result.  The references are weak: if both objects are gone, the rest is not needed.
        self._answer: weakref.ref[Answer] | None = None
        self._streaming: weakref.ref[Streamed] | None = None
        self.losses = Losses()  # of fail-overs; its pool mutes them
        self._has_failed_over = False
        self._autocommit = target.autocommit
        self._read_only: bool | None = None
        self._isolation_level: str | Enum | None = None
        # Number of open `with transaction()` blocks, and whether the outermost one began the transaction.
        self._blocks = 0
        self._is_block_transaction = False
        # Whether a transaction was lost with its connection, and not ended since.  Its remaining statements must not commit without it.
        self._is_lost = False
        # The last error of a statement, without its traceback.
        self._failure: errors.Error | None = None
        self._sql = ""  # of the last statement, for the line of an error
        self.row_factory = target.row_factory  # of new cursors
        self.cancels = 0  # calls of `cancel`
        self.progress: Callable[[str, int], None] | None = None  # is told the step and its rows while a query reads files
        self.was_refused = False  # a statement has failed with 53000; its pool resets this
        self._reconnects = Backoff()
        self._wire: Wire = wire or open_wire(target, io)

    # PEP 249

    def cursor(self, *, row_factory: RowFactory | None = None) -> Cursor:
        """Return a new cursor.  row_factory: one of `dsdb.rows`, instead of the connection's."""
        self._check_open()
        return Cursor(self, row_factory or self.row_factory, self._target.paramstyle)

    def close(self) -> None:
        """Close the session.  An open transaction is rolled back.  The cursors cannot be used any more.  Closing twice is allowed."""
        if self._is_closed:
            return
        self._is_closed = True
        self._wire.close(politely=True)
        if self._node is not None:
            self._node.close()

    def commit(self) -> None:
        """Commit the open transaction.  Does nothing if none is open.

        Raises SerializationFailure if the transaction must be run again, and UnknownOutcome if the connection broke meanwhile.  Raises
        ProgrammingError (25P02) if a statement had failed; the transaction is then rolled back.
        """
        self._refuse_in_block("commit")
        self.end_transaction(commit=True)

    def rollback(self) -> None:
        """Roll back the open transaction.  Does nothing if none is open."""
        self._refuse_in_block("rollback")
        self.end_transaction(commit=False)

    # Beyond PEP 249

    @property
    def autocommit(self) -> bool:
        """Whether each statement commits on its own.  If not, the first statement begins a transaction.  Set it only outside of one."""
        return self._autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        if self.in_transaction or self._blocks:
            raise error_of("25001", "autocommit cannot be changed in a transaction", hint="Commit or roll back first.")
        self._autocommit = bool(value)

    @property
    def read_only(self) -> bool | None:
        """Whether later transactions refuse writes; None for the session's default.  Set it only outside of a transaction."""
        return self._read_only

    @read_only.setter
    def read_only(self, value: bool | None) -> None:
        self._set_default("read_only", None if value is None else str(bool(value)))
        self._read_only = value

    @property
    def isolation_level(self) -> str | Enum | None:
        """The isolation level of later transactions: its name in SQL, a member of psycopg's IsolationLevel, or None for the default."""
        return self._isolation_level

    @isolation_level.setter
    def isolation_level(self, value: str | Enum | None) -> None:
        self._set_default("isolation", value.name.replace("_", " ") if isinstance(value, Enum) else value)
        self._isolation_level = value

    @property
    def transaction_status(self) -> TransactionStatus:
        """ACTIVE in a transaction, FAILED in one that must be rolled back after an error, otherwise NONE."""
        return TransactionStatus.FAILED if self._is_lost else self._wire.transaction

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""
        return self.transaction_status is not TransactionStatus.NONE

    def transaction(self) -> TransactionBlock:
        """Return a context manager: `with connection.transaction():` commits at the end, and rolls back on an exception.

        A nested block is a savepoint.
        """
        return TransactionBlock(self)

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._is_closed

    @property
    def notices(self) -> list[NoticeText]:
        """The latest notices of this session: strings with the attributes `sqlstate` and `severity`.  You may clear the list."""
        return self._wire.notices

    @property
    def session_state(self) -> list[str]:
        """The state that this connection has and a new one would lack, in words: settings, temporary objects, locks and so on."""
        wire = self._wire
        channels = [_CHANNELS] * (wire.backlog.is_listening or wire.backlog.is_lost)
        return [*state_of(wire), *[each.what for each in self.losses.pending], *channels]

    @property
    def adbc(self) -> AdbcConnection:
        """This connection in ADBC's form, with which pandas' `read_sql` and `to_sql` exchange Arrow tables."""
        return AdbcConnection(self)

    @property
    def frames(self) -> AdbcConnection:
        """Like `adbc`, but `read_sql` gets types that compute, and `to_sql` leaves the commit to you."""
        return FramesConnection(self)

    @property
    def is_embedded(self) -> bool:
        """Whether the node runs in this process."""
        return self._node is not None

    @property
    def database(self) -> str:
        """Name of the session's database."""
        return self._target.database

    @property
    def node_id(self) -> int:
        """Id of the node that the session is connected to."""
        return self._wire.welcome.node_id

    @property
    def session_id(self) -> int:
        """Number of the session at that node, as in `system.sessions`."""
        return self._wire.welcome.session_id

    @property
    def server_version(self) -> str:
        """Version of that node."""
        return self._wire.welcome.server_version

    def execute(self, sql: str | Template, parameters: Parameters | None = NO_PARAMETERS) -> Cursor:
        """Run a statement on a new cursor, and return the cursor.  sql, parameters: as for `Cursor.execute`."""
        return self.cursor().execute(sql, parameters)

    def create_function[F: Callable[..., Any]](
        self, function: F, name: str | None = None, *, replace: bool = False, side_effects: bool = False
    ) -> F:
        """Create a function in the database from the source and the type hints of a Python function, and return the latter.

        It is vectorised if the hints are arrays.  name: its name in SQL, by default the Python name.  replace: use CREATE OR REPLACE.
        side_effects: call it exactly for each row, with plpy.  Raises ProgrammingError.
        """
        from dsdb.driver.functions.definition import create_function_text

        self.execute(create_function_text(function, name, replace=replace, side_effects=side_effects))
        return function

    def scan_polars(
        self, sql: str | Template, parameters: Parameters | None = None, *, partitions: int | None = None
    ) -> "polars.LazyFrame":
        """Return a lazy Polars frame of a query at the present snapshot.  The nodes apply its choice of columns and its simple filters.

        partitions: the greatest number of parts in which the result is read; by default one for each range.
        """
        # Older versions lack the sources of plugins, or do not pass every filter on.
        library("polars", "scan_polars", version_min=(1, 31))
        from dsdb.driver.partitions.polars_frames import lazy_frame
        from dsdb.driver.partitions.reading import Reader, divide

        found, _, settings = divide(self, *with_numbers(sql, parameters, self._target.paramstyle), partitions)
        return lazy_frame(Reader(Connection, self._target, settings), found)

    def scan_dask(
        self, sql: str | Template, parameters: Parameters | None = None, *, partitions: int | None = None, send_password: bool = False
    ) -> Any:
        """Return a frame of Dask, whose workers connect as this user and read only the columns that they need.

        partitions: the greatest number of the frame's partitions; by default one for each range.
        send_password: put the password into the tasks.  Otherwise other processes need DSDB_PASSWORD, ~/.pgpass or the certificate.
        """
        library("dask", "scan_dask")
        from dsdb.driver.partitions.dask_frames import dask_frame
        from dsdb.driver.partitions.reading import Reader, divide

        found, _, settings = divide(self, *with_numbers(sql, parameters, self._target.paramstyle), partitions)
        return dask_frame(Reader(Connection, self._target, settings, sends_password=send_password), found)

    def clone(self, database: str | None = None) -> "Connection":
        """Open another connection to the same cluster or embedded node.  database: another database, if given."""
        self._check_open()
        target = self._target if database is None else msgspec.structs.replace(self._target, database=database)
        node = self._node.share() if self._node is not None else None
        try:
            return Connection(target, node, self._io)
        except BaseException:
            if node is not None:
                node.close()
            raise

    def cancel(self) -> None:
        """Cancel the running statement, which then fails with SQLSTATE 57014.  Does nothing if none runs.  Any thread may call this."""
        self.cancels += 1
        if (stream := self._current_stream) and not self._wire.is_closed:
            with contextlib.suppress(WireClosedError):
                self._wire.send(encode_message(Cancel(stream=stream)))

    def ping(self) -> None:
        """Check that the node answers.  Raises OperationalError."""
        with self._lock:
            self._drain()
            wire = self._usable_wire()
            try:
                wire.send(encode_message(Ping()))
                answer = wire.receive()
            except WireClosedError as error:
                hint = "Roll back an open transaction, then try again: the connection reconnects when it is used next."
                raise OperationalError(str(error), sqlstate="08006", hint=hint) from None
            except BaseException as error:
                self._abandon_after(error)
                raise
            assert type(answer) is Pong, answer

    def run[T](self, work: Callable[["Connection"], T], *, attempts_max: int = RUN_ATTEMPTS_MAX) -> T:
        """Call `work(connection)` in a transaction, commit it, and return the result of `work`.

        If this fails with SQLSTATE 40001, 40P01 or 53000, it is repeated after a random pause.  So `work` may run several times, and its
        effects outside of the database must allow that.  attempts_max: after so many attempts, the last error is raised.
        """
        return run_with_retries(self, work, attempts_max)

    def __enter__(self) -> "Connection":
        return self

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        """Commit, or roll back on an exception.  Then close the connection."""
        try:
            if not self._is_closed and kind is None:
                self.end_transaction(commit=True)
        finally:
            # The node rolls back an open transaction.
            self.close()

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        # A finalizer must not wait, so this sends no Bye.  At Python's exit, modules may be gone, and embedded nodes have stopped.
        if not is_finalizing() and not getattr(self, "_is_closed", True) and hasattr(self, "_wire"):
            self._wire.close()
            if self._node is not None:
                self._node.close()

    # Called by cursors.

    @property
    def commits_each_statement(self) -> bool:
        """Whether the next statement commits on its own."""
        return self._begins() is Begin.NO and not self.in_transaction

    @property
    def runs_max(self) -> int:
        """Lists of parameters that the node accepts in one message."""
        return self._wire.welcome.runs_max

    def run_statement(self, sql: str, parameters: Sequence[Any], given: Sequence[Given] = ()) -> Answer:
        """Send a statement with its parameters and tables, and return its answer.  Results that stream are not read yet."""
        types, values, tables = dump_given(parameters) if parameters else (b"", [], [])
        if tables or MAY_NAME_FILE.search(sql):
            sql, tables = self._with_files(sql, parameters, tables)
        with self._lock:
            if self._streaming is not None:
                self._check_open()
                self._drain()
            try:
                stream, first = self._exchange(sql, types, values, (*tables, *given))
                assert type(first) is Rows or type(first) is Schema, first
                answer = Answer(self, stream, first)
                if answer.streaming is not None:
                    self._answer, self._streaming = weakref.ref(answer), weakref.ref(answer.streaming)
                else:
                    self._current_stream = 0
            except BaseException as error:
                self._abandon_after(error)
                raise
            return answer

    def divide_query(self, sql: str, parameters: Sequence[Any], count: int | None) -> "tuple[list[bytes], pa.Schema]":
        """Return the partitions of a query, and its schema."""
        from dsdb.driver.partitions.reading import divide

        found, schema, _ = divide(self, sql, parameters, count)
        return [msgspec.msgpack.encode(each) for each in found], schema

    def open_partition(self, partition: bytes) -> Inline | Streamed:
        """Begin to read a partition."""
        from dsdb.driver.partitions.reading import read_partition

        with self._lock:
            # It begins no transaction, which the loss of this node would fail.
            before, self._autocommit = self._autocommit, True
            try:
                return read_partition(self, Connection, self._target, self._io, partition)
            finally:
                self._autocommit = before

    def run_packed(self, sql: str, pipeline: Sequence[Runs]) -> int:
        """Run a statement for many lists of parameters, all sent together, up to the first failure.  Returns the affected rows' number."""
        with self._lock:
            self._check_open()
            self._drain()
            wire, begin = self._usable_wire(sql), self._begins()
            if wire.report is None:
                wire.unreported.note(sql, b"", [], "", in_transaction=True)
            try:
                streams, data = encode_pipeline(wire, sql, pipeline, begin)
                self._current_stream, self._sql = streams[0], sql
                wire.send(data)
                return self._pipeline_answers(sql, streams, begin)
            except WireClosedError as error:
                # All statements but the last may have arrived.
                self._current_stream = 0
                raise self._lost(sql, error, begin) from None
            except BaseException as error:
                self._abandon_after(error)
                raise

    def run_pipeline(self, sql: str, rows: Sequence[Sequence[Any]]) -> int:
        """Do what `run_packed` does, for lists of parameters.  Released versions have this method."""
        return self.run_packed(sql, packed(rows))

    def _pipeline_answers(self, sql: str, streams: list[int], begin: Begin) -> int:
        affected = runs = 0
        failure = None
        for stream in streams:
            self._current_stream = stream
            try:
                while self._current_stream:
                    message = self._receive(stream)
                    assert type(message) is Rows, message
                    affected += message.row_count or 0
                    runs += message.runs
            except WireClosedError as error:
                failure = lost_in_pipeline(self._lost(sql, error, begin), error, failure)
                break
            except errors.DatabaseError as error:
                failure = failure or error
        self._current_stream = 0
        if failure is not None:
            failure.rows_done = runs
            raise self._failed(failure)  # not the errors of the statements that were then not run
        return affected

    def pause(self, seconds: float) -> None:
        """Wait before another attempt."""
        self._io.sleep(seconds)

    # Called by answers.

    def next_message(self, stream: int) -> ServerMessage:
        """Return the next message of a statement.  Raises the statement's error, or OperationalError if the connection broke."""
        self._check_process()
        with self._lock:
            if stream != self._current_stream:
                raise results.interrupted()
            try:
                return self._receive(stream)
            except WireClosedError as error:
                raise lost_reading(error, in_transaction=self.in_transaction) from None
            except BaseException as error:
                self._abandon_after(error)
                raise

    def give_credit(self, stream: int, credit_bytes: int) -> None:
        """Allow the node to send more bytes of batches."""
        with self._lock, contextlib.suppress(WireClosedError):
            self._wire.send(encode_message(Credit(stream=stream, credit_bytes=credit_bytes)))

    def cancel_stream(self, stream: int) -> None:
        """Stop a result whose remaining rows are not needed.  This does not fail the transaction."""
        with self._lock, contextlib.suppress(WireClosedError):
            self._wire.send(encode_message(Cancel(stream=stream, rows_only=True)))

    def abandon(self, stream: int) -> None:
        """Cancel a statement after an interruption, if it still runs."""
        with self._lock:
            if stream == self._current_stream and not self._wire.is_forked:
                if self._streaming is not None and (streamed := self._streaming()) is not None:
                    streamed.fail(results.interrupted())
                self._end_statement(stream)
                self._wire.abandon()

    # Internal.

    def _with_files(self, sql: str, parameters: Sequence[Any], tables: list[Given]) -> tuple[str, list[Given]]:
        """Add the files of a statement to the tables among its parameters.  Reading them stops at `cancel`."""
        cancels = self.cancels

        def progress(step: str, rows: int) -> None:
            if self.cancels != cancels:
                raise error_of("57014", "canceling statement due to user request")
            if self.progress is not None:
                self.progress(step, rows)

        session = Session(progress, self.run_statement, self._wire.welcome.hides_virtual)
        sql, files = with_files(sql, parameters, session)
        push_down(sql, parameters, tables, session)
        return sql, [*tables, *files]

    def _abandon_after(self, error: BaseException) -> None:
        """Free the wire for the next statement, if an exception has interrupted an exchange."""
        if not isinstance(error, errors.Error) or self._wire.side.unanswered:
            self.abandon(self._current_stream)

    def _check_open(self) -> None:
        if self._is_closed:
            raise InterfaceError("the connection is closed", sqlstate="08003")
        self._check_process()

    def _check_process(self) -> None:
        if self._wire.is_forked:
            message = "the connection belongs to the process that opened it"
            raise InterfaceError(message, hint="Connect anew after fork().", sqlstate="08003")

    def _exchange(self, sql: str, types: bytes, values: list[Any], tables: Sequence[Given] = ()) -> tuple[int, ServerMessage]:
        """Send a statement and return the first message of its answer.  If it certainly did not run, try another node once."""
        last_chance = False
        begin = self._begins()
        while True:
            wire = self._usable_wire(sql, values)
            stream = wire.side.open_stream()
            try:
                data = encode_execute(
                    wire,
                    Execute(
                        stream=stream,
                        sql=sql,
                        types=types,
                        values=values,
                        inline_rows_max=INLINE_ROWS_MAX,
                        credit_bytes=results.CREDIT_BYTES,
                        begin=begin,
                        tables=tuple([table.announced() for table in tables]) if tables else (),
                    ),
                )
            except errors.DatabaseError:
                wire.side.drop_stream(stream)
                raise
            self._current_stream, self._sql = stream, sql
            has_left = False

            def sent() -> None:
                nonlocal has_left
                has_left = True

            try:
                wire.send(data)
                message = first_answer(wire, stream, tables, sent)
            except WireClosedError as error:
                self._current_stream = 0
                # A node that ends the session before it answers has not started the statement.
                was_begun = has_left and error.final_error is None
                if wire.transaction:
                    raise self._lost(sql if was_begun else "", error, begin) from None
                if not was_begun and any(table.is_consumed for table in tables):
                    raise OperationalError(f"the connection broke while rows were sent: {error}", sqlstate="08006", hint=UNDONE) from None
                if last_chance or was_begun:
                    raise self._lost(sql, error, begin) from None
                last_chance = True
                continue
            except BaseException:
                self._current_stream = 0
                if wire.report is None:
                    wire.unreported.note(sql, types, values, None, in_transaction=True)
                raise
            if wire.report is None:
                tag = message.tag if type(message) is Rows else ""
                wire.unreported.note(sql, types, values, tag, in_transaction=bool(wire.transaction))
            if type(message) is ErrorMessage:
                self._current_stream = 0
                raise self._failed(error_of_message(message, sql, has_parameters=bool(values)))
            if type(message) is Schema and begin and not wire.transaction:
                # The end of the result will confirm this, but that may take long.
                wire.transaction = TransactionStatus.ACTIVE
            return stream, message

    def _receive(self, stream: int) -> ServerMessage:
        try:
            message = self._wire.receive()
        except WireClosedError:
            self._end_statement(stream)
            raise
        if type(message) is ErrorMessage:
            self._end_statement(stream)
            raise self._failed(error_of_message(message, self._sql))
        if (type(message) is Complete or type(message) is Rows) and not message.more:
            self._end_statement(stream)
        return message

    def _usable_wire(self, sql: str = "", values: Sequence[Any] = ()) -> Wire:
        """Return the wire for a text, after a reconnect if it broke.  Raises OperationalError if a transaction or other state was lost."""
        self._check_open()
        if self._wire.side.unanswered:
            self._wire.abandon()  # a second interruption has prevented that
        if self._target.known_nodes is not None:
            learn_nodes(self._wire, self._target.known_nodes)
        if not self._wire.is_usable():
            self._reconnect()
        if self._has_failed_over:
            self._check_losses(sql, values)
        return self._wire

    def _check_losses(self, sql: str, values: Sequence[Any]) -> None:
        """Raise SessionStateLost if a text, or a name among its parameters, may need state of an earlier session."""
        wire, losses = self._wire, self.losses
        # A single statement can only end a failed transaction.  Programs ignore the errors of such clean-up, so the next one reports.
        if losses.is_muted or (wire.transaction is TransactionStatus.FAILED and not has_several(sql)):
            return
        is_new, losses.is_new = losses.is_new, False
        if losses.pending and (names := losses.take_for(sql, values, () if wire.report is None else wire.report.held)):
            raise state_lost(names + [_CHANNELS] * wire.backlog.take_loss())
        if is_new:
            wire.backlog.check(once=True)

    def _reconnect(self) -> None:
        wire = self._wire
        if wire.transaction:
            if wire.final_error is not None and wire.final_error.sqlstate == IDLE_IN_TRANSACTION:
                self._lose_transaction()
                raise error_of_message(wire.final_error)
            why = wire.final_error.message if wire.final_error is not None else "it was closed"
            raise self._lost("", WireClosedError(why), Begin.NO)
        new = self._reconnects.attempt(self._io, lambda: open_wire(self._target, self._io))
        try:
            losses = restore(wire, new, has_lost_transaction=self._is_lost, is_clean=self.losses.is_forgetting)
        except SessionStateLost:
            self.close()
            raise
        new.notices, new.backlog = wire.notices, wire.backlog
        self._wire = new
        self.losses.add(losses)
        self._is_lost, self._has_failed_over = False, True

    def _drain(self) -> None:
        """Read or cancel the rest of the previous answer, so that the wire is free for the next statement."""
        answer = self._answer() if self._answer is not None else None
        streamed = self._streaming() if self._streaming is not None else None
        try:
            if answer is not None:
                answer.drain(keep=True)
            elif streamed is not None:
                # The cursor was deleted, but the reader of its batches is still in use.
                streamed.drain(keep=True)
            stream = self._current_stream
            if stream and not self._wire.is_closed and self._wire.side.unanswered:
                self.cancel_stream(stream)
                with contextlib.suppress(errors.DatabaseError):
                    while self._current_stream:
                        self.next_message(stream)
        except BaseException as error:
            self._abandon_after(error)
            raise
        self._current_stream = 0
        self._answer = self._streaming = None

    def _end_statement(self, stream: int) -> None:
        if self._current_stream == stream:
            self._current_stream = 0
            self._answer = self._streaming = None

    # Transactions.

    def enter_block(self) -> str | None:
        """Begin a `transaction()` block.  Returns the name of its savepoint, or None if the block is the transaction itself."""
        with self._lock:
            self._check_open()
            name = None
            if self._blocks or self.in_transaction:
                name = f"_dsdb_{self._blocks + 1}"
                self.run_statement(f"SAVEPOINT {name}", ())
            else:
                self._is_block_transaction = True
            self._blocks += 1
            return name

    def leave_block(self) -> None:
        """Leave a `transaction()` block.  Its transaction or savepoint is ended afterwards."""
        self._blocks -= 1
        if not self._blocks:
            self._is_block_transaction = False

    def end_transaction(self, *, commit: bool) -> None:
        """Commit or roll back the open transaction."""
        with self._lock:
            self._check_open()
            self._drain()
            is_lost, self._is_lost = self._is_lost, False
            if is_lost and commit:
                raise error_of("25P02", "the transaction was lost with its connection: nothing of it took effect")
            if not self.in_transaction:
                return
            try:
                _, answer = self._exchange("COMMIT" if commit else "ROLLBACK", b"", [])
            except errors.Error:
                if commit or self._wire.is_usable():
                    raise
                self._lose_transaction()  # the end of the session has rolled it back
                return
            except BaseException as error:
                self._abandon_after(error)
                raise
            finally:
                self._is_lost = False
            assert type(answer) is Rows, answer
            self._current_stream = 0
            if commit and answer.tag != "COMMIT":
                reason = "" if self._failure is None else self._failure.message
                raise error_of("25P02", f"the transaction was rolled back, as a statement had failed: {reason}") from self._failure

    def fail_transaction(self, reason: BaseException) -> None:
        """Fail the open transaction, because the client could not finish what it had begun in it."""
        if self.transaction_status is TransactionStatus.ACTIVE:
            with contextlib.suppress(errors.Error):
                self.run_statement(FAIL_TRANSACTION, ())
            self._failure = copy.copy(reason) if isinstance(reason, errors.Error) else errors.Error(repr(reason))

    def _failed(self, error: errors.DatabaseError) -> errors.DatabaseError:
        """Keep an error for `commit`, unless it only says that the transaction had failed before."""
        if self._has_failed_over and error.sqlstate == "55000" and error.message.startswith(("currval", "lastval")):
            error.detail = "An earlier session of this connection was lost, and with it the values of currval and lastval."
        error = self.losses.explain(error)
        if error.sqlstate == "42P01" and '"sqlite_master"' in error.message:
            error.hint = TO_SQL_HINT
        self.was_refused |= is_overload(error)
        self._failure = self._failure if error.sqlstate == "25P02" else copy.copy(error)
        return error

    def _set_default(self, name: str, value: str | None) -> None:
        """Set a default of transactions without beginning one, whose rollback would undo it."""
        literal = "DEFAULT" if value is None else "'" + str(value).lower().replace("'", "''") + "'"
        with self._lock:
            if self.in_transaction or self._blocks:
                raise error_of("25001", f"{name} cannot be changed in a transaction", hint="Commit or roll back first.")
            before, self._autocommit = self._autocommit, True
            try:
                self.run_statement(f"SET default_transaction_{name} = {literal}", ())
            finally:
                self._autocommit = before

    def _refuse_in_block(self, what: str) -> None:
        if self._blocks:
            raise error_of("25001", f"{what}() is not possible in a transaction() block", hint="Leave the block; raise to roll back.")

    def _begins(self) -> Begin:
        """Return whether a statement outside a transaction begins one."""
        if self._is_block_transaction:
            return Begin.BLOCK
        return Begin.NO if self._autocommit else Begin.IMPLICIT

    def _lose_transaction(self) -> bool:
        """Record that the connection broke.  Returns whether a transaction was open."""
        was_open = self.in_transaction
        self._is_lost = was_open or self._is_block_transaction
        self._wire.transaction, self._failure = TransactionStatus.NONE, errors.Error("the connection was lost")
        return was_open

    def _lost(self, sql: str, error: WireClosedError, begin: Begin) -> errors.DatabaseError:
        """Return the error for a statement whose connection broke.  sql: empty if the node did not start the statement."""
        if not self._lose_transaction() and begin is Begin.NO:
            lost = lost_in_autocommit(sql, error)
        else:
            # A COMMIT has ended the transaction in one way or the other.
            self._is_lost = self._is_lost and not (sql and may_commit(sql))
            lost = lost_in_transaction(sql, error)
        if held := held_by(self._wire):
            lost.detail = f"{lost.detail or ''}  Lost with the session: {listed(held)}.".lstrip()
        return lost


def connect(
    target: str | os.PathLike[str] | None = None,
    *,
    autocommit: bool | None = None,
    database: str | None = None,
    password: str | None = None,
) -> Connection:
    """Connect to a cluster or to an embedded database.

    target: a URL for a cluster, a path for a database in a directory, or None for one in memory.  The others: None as in the URL.
    """
    parsed = parse_target(target, autocommit=autocommit, password=password)
    return connect_to(parsed if database is None else msgspec.structs.replace(parsed, database=database))


def connect_to(target: Target) -> Connection:
    """Connect to a parsed target."""
    if not target.is_embedded:
        return Connection(target)
    node, target = open_node(target)
    try:
        return Connection(target, node)
    except BaseException:
        node.close()
        raise
