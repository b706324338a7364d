"""The limits of a gateway's sessions."""

import msgspec

from dsdb.env.open_files import sessions_max
from dsdb.protocol.frames import REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX


class SessionLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits on the number, size and duration of things in sessions."""

    sessions_max: int = 1_000
    """Sessions at the same time.  Further ones are refused with 53300."""
    memory_bytes_max: int = 2 << 30
    """Memory of all sessions together (`dsdb.sql.resources.memory_budget`)."""
    request_bytes_max: int = REQUEST_BYTES_MAX
    """Size of one message from a client."""
    input_window_bytes: int = 4 << 20
    """Bytes of a statement's tables in flight or waiting to be read."""
    given_bytes_max: int = 256 << 20
    """Size of the tables of one statement in the gateway's memory.  The rest waits in files."""
    waiting_statements_max: int = 1_024
    """Statements that wait for their turn.  Above it the gateway stops reading, so a Cancel can no longer overtake them."""
    waiting_bytes_max: int = 4 << 20
    """The same limit for their bytes."""
    memory_seconds: float = 5.0
    """Time that a large request waits for memory.  Then its session ends with 53200."""
    read_bytes: int = 64 << 10
    """Bytes per read from the socket."""
    batch_bytes: int = 4 << 20
    """Target size of one message of a streamed result.  A message has at least one row, so it may be larger.

    It should hold the rows of a stored block, because texts are copied when a batch is split.
    """
    inline_bytes_max: int = 4 << 20
    """Maximum size of a result in one message.  A larger one is streamed, even if it has few rows."""
    response_bytes_max: int = RESPONSE_BYTES_MAX - (1 << 10)
    """Maximum size of a record batch in a message, below that of a frame.  It limits the size of a single row."""
    output_bytes: int = 64 << 10
    """Size of the answers that are held back while more statements of a pipeline wait."""
    handshake_seconds: float = 10.0
    """Time limit for a new connection to send its Hello."""
    send_seconds: float = 60.0
    """Time limit for a client to receive bytes for which it gave credit.  Then it counts as disconnected."""
    linger_seconds: float = 1.0
    """Time for a client to disconnect after the gateway's final error."""
    shown_statement_chars_max: int = 1_000
    """Length of the statement text that is kept for lists of running statements."""
    sweep_seconds: float = 0.02
    """Interval of the sweep over running statements.  It is the precision of timeouts."""
    watch_seconds: float = 0.1
    """Time after which a running statement's Cancel is read.  Reading costs a task, so the statements of a busy node should end before."""


def limits_of_node(query_bytes: int) -> SessionLimits:
    """Return the limits that suit a node's open files and the memory for its queries."""
    usual = SessionLimits()
    return SessionLimits(
        sessions_max=sessions_max(usual.sessions_max),
        # So a lone session gets `query_bytes`.
        memory_bytes_max=2 * query_bytes,
        given_bytes_max=min(usual.given_bytes_max, query_bytes),
    )
