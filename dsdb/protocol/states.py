"""The order of messages, as two state machines: one for the session, one for each statement's stream.

    session   OPENING ─ Hello ▸ Welcome ─▶ READY ─ Bye, or ErrorMessage on stream 0 ─▶ CLOSED
              READY ─ Challenge ─▶ PROVING ─ Proof ─▶ READY                     (at the node, before Welcome)
              READY ─ Execute with tables ─▶ RECEIVING_TABLES ─ TableBatch*, the last TableEnd ─▶ READY        (at the node)
    stream    RUNNING ─ Rows ─▶ ENDED
              RUNNING ─ Schema ─▶ STREAMING ─ Batch* ─ Complete ─▶ ENDED        with `more`: back to RUNNING
              RUNNING, STREAMING ─ ErrorMessage ─▶ ENDED

Invariants:
- A message without a transition from the current state raises ProtocolError.  Only a late Cancel or Credit is ignored.
- Stream ids increase with every Execute.
- The tables of a statement arrive in order, without another statement between them.
"""

import enum

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.messages import (
    SESSION_STREAM,
    Batch,
    Bye,
    Cancel,
    Challenge,
    ClientMessage,
    Complete,
    Credit,
    ErrorMessage,
    Execute,
    Hello,
    Listening,
    Notice,
    Notification,
    Ping,
    Pong,
    Proof,
    Rows,
    Schema,
    ServerMessage,
    SessionReport,
    TableBatch,
    TableCredit,
    TableEnd,
    Welcome,
)


class SessionPhase(enum.StrEnum):
    """The state of a session."""

    OPENING = "opening"
    READY = "ready"
    PROVING = "waiting for the proof of a password"
    RECEIVING_TABLES = "receiving a statement's tables"
    CLOSED = "closed"


class StreamPhase(enum.StrEnum):
    """The state of a statement's answer."""

    RUNNING = "running"
    STREAMING = "streaming"
    ENDED = "ended"


_OPENING, _READY, _CLOSED = SessionPhase.OPENING, SessionPhase.READY, SessionPhase.CLOSED
_RECEIVING_TABLES = SessionPhase.RECEIVING_TABLES
_RUNNING, _STREAMING, _ENDED = StreamPhase.RUNNING, StreamPhase.STREAMING, StreamPhase.ENDED

CLIENT_TRANSITIONS: dict[tuple[SessionPhase, type], SessionPhase] = {
    (_OPENING, Hello): _READY,
    (_READY, Execute): _READY,
    (_READY, Credit): _READY,
    (_READY, Cancel): _READY,
    (_READY, Ping): _READY,
    (_READY, Bye): _CLOSED,
    (SessionPhase.PROVING, Proof): _READY,
    (_RECEIVING_TABLES, TableBatch): _RECEIVING_TABLES,
    (_RECEIVING_TABLES, TableEnd): _RECEIVING_TABLES,
    (_RECEIVING_TABLES, Credit): _RECEIVING_TABLES,
    (_RECEIVING_TABLES, Cancel): _RECEIVING_TABLES,
    (_RECEIVING_TABLES, Bye): _CLOSED,
}
"""Messages that a node accepts, and the next state.  An Execute with tables, and the message that ends them, are special cases."""

NODE_TRANSITIONS: dict[tuple[SessionPhase, type], SessionPhase] = {
    (_OPENING, Challenge): _OPENING,
    (_OPENING, Welcome): _READY,
    (_OPENING, ErrorMessage): _CLOSED,
    (_READY, ErrorMessage): _CLOSED,
    (_READY, Pong): _READY,
    (_READY, Notice): _READY,
    (_READY, Listening): _READY,
    (_READY, Notification): _READY,
    (_READY, SessionReport): _READY,
}
"""Messages that a client accepts on stream 0."""

STREAM_TRANSITIONS: dict[tuple[StreamPhase, type], StreamPhase] = {
    (_RUNNING, Notice): _RUNNING,
    (_RUNNING, TableCredit): _RUNNING,
    (_RUNNING, Rows): _ENDED,
    (_RUNNING, Schema): _STREAMING,
    (_RUNNING, ErrorMessage): _ENDED,
    (_STREAMING, Batch): _STREAMING,
    (_STREAMING, Complete): _ENDED,
    (_STREAMING, ErrorMessage): _ENDED,
}
"""Messages that a client accepts on a statement's stream."""


class NodeSide:
    """The node's view of a session: checks messages from the client."""

    __slots__ = ("_table", "_tables", "last_stream", "phase")

    def __init__(self) -> None:
        self.phase = SessionPhase.OPENING
        self.last_stream = SESSION_STREAM
        # The number of tables of the last Execute, and the position of the current one.
        self._tables = 0
        self._table = 0

    @property
    def is_open(self) -> bool:
        """Return whether the client may send more messages."""
        return self.phase is not SessionPhase.CLOSED

    def challenge(self) -> None:
        """Accept only a Proof next."""
        self.phase = SessionPhase.PROVING

    def receive(self, message: ClientMessage) -> None:
        """Check a message from the client, and move to the next state.  Raises ProtocolError if it is out of order."""
        kind = type(message)
        phase = CLIENT_TRANSITIONS.get((self.phase, kind))
        if phase is None:
            raise ProtocolError(f"{kind.__name__} is not allowed in a session that is {self.phase.value}")
        self.phase = phase
        if kind is Execute:
            stream = message.stream  # type: ignore[union-attr]
            if stream <= self.last_stream:
                raise ProtocolError(f"stream {stream} is not above stream {self.last_stream}, the one before it")
            self.last_stream = stream
            self._tables, self._table = len(message.tables), 0  # type: ignore[union-attr]
            if self._tables:
                self.phase = SessionPhase.RECEIVING_TABLES
        elif type(message) is Cancel and message.ends_tables and not message.rows_only and message.stream == self.last_stream:
            self.phase = SessionPhase.READY
        elif kind is TableBatch or kind is TableEnd:
            stream, table = message.stream, message.table  # type: ignore[union-attr]
            if stream != self.last_stream or table != self._table:
                raise ProtocolError(f"table {table} of stream {stream} arrived instead of table {self._table} of stream {self.last_stream}")
            if kind is TableEnd:
                self._table += 1
                if self._table == self._tables:
                    self.phase = SessionPhase.READY


class ClientSide:
    """The client's view of a session: numbers its statements and checks messages from the node."""

    __slots__ = ("_next_stream", "_streams", "phase")

    def __init__(self) -> None:
        self.phase = SessionPhase.OPENING
        self._next_stream = SESSION_STREAM + 1
        # Statements without a complete answer, in order.
        self._streams: dict[int, StreamPhase] = {}

    @property
    def unanswered(self) -> int:
        """Return the number of statements without a complete answer."""
        return len(self._streams)

    def open_stream(self) -> int:
        """Return the stream of the next Execute."""
        stream = self._next_stream
        self._next_stream += 1
        self._streams[stream] = StreamPhase.RUNNING
        return stream

    def abandon_streams(self) -> list[int]:
        """Forget the statements without a complete answer, and return their streams."""
        streams, self._streams = list(self._streams), {}
        return streams

    def drop_stream(self, stream: int) -> None:
        """Forget a stream whose Execute was never sent."""
        del self._streams[stream]

    def receive(self, message: ServerMessage) -> None:
        """Check a message from the node, and move to the next state.  Raises ProtocolError if it is out of order."""
        kind = type(message)
        stream: int = getattr(message, "stream", SESSION_STREAM)
        if stream == SESSION_STREAM:
            phase = NODE_TRANSITIONS.get((self.phase, kind))
            if phase is None:
                raise ProtocolError(f"{kind.__name__} is not allowed in a session that is {self.phase.value}")
            self.phase = phase
            return
        before = self._streams.get(stream)
        after = None if before is None else STREAM_TRANSITIONS.get((before, kind))
        if after is None:
            raise ProtocolError(f"{kind.__name__} is not allowed on stream {stream}, which is {before.value if before else 'not open'}")
        if after is not StreamPhase.ENDED:
            self._streams[stream] = after
        elif getattr(message, "more", False):
            self._streams[stream] = StreamPhase.RUNNING
        else:
            del self._streams[stream]
