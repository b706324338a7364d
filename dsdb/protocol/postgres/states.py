"""Which messages of a client are handled, as a state machine.

    READY ─ an error in the extended protocol ─▶ SKIPPING ─ Sync ─▶ READY
    READY ─ COPY … FROM STDIN ─▶ COPYING ─ CopyDone, CopyFail, or an error ─▶ READY, SKIPPING
    any state ─ Terminate ─▶ CLOSED

Invariants:
- A message without a transition from the current state raises ProtocolError.
- A client that sends rows for a COPY that has failed is not at fault: the rows are dropped.
"""

import enum

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.postgres.messages import (
    Bind,
    ClientMessage,
    Close,
    CopyData,
    CopyDone,
    CopyFail,
    Describe,
    Execute,
    Flush,
    FunctionCall,
    NotUtf8,
    Parse,
    Query,
    Run,
    Sync,
    Terminate,
    TooLarge,
)


class Phase(enum.Enum):
    """The state of a session."""

    READY = "ready"
    SKIPPING = "skipping messages up to Sync"
    COPYING = "receiving the rows of COPY"
    CLOSED = "closed"

    __hash__ = object.__hash__  # that of Enum is a Python call, for each message


_READY, _SKIPPING, _COPYING, _CLOSED = Phase.READY, Phase.SKIPPING, Phase.COPYING, Phase.CLOSED
_REQUESTS = (Query, Parse, Bind, Describe, Execute, Close, FunctionCall, Flush, Sync)
_ROWS = (CopyData, CopyDone, CopyFail)

TRANSITIONS: dict[tuple[Phase, type], tuple[Phase, bool]] = {
    **{(_READY, kind): (_READY, True) for kind in _REQUESTS},
    **{(_READY, kind): (_READY, False) for kind in _ROWS},
    **{(_SKIPPING, kind): (_SKIPPING, False) for kind in (*_REQUESTS, *_ROWS)},
    (_SKIPPING, Sync): (_READY, True),
    # In the other states its messages must come one by one.
    (_READY, Run): (_READY, True),
    (_COPYING, CopyData): (_COPYING, True),
    (_COPYING, CopyDone): (_READY, True),
    (_COPYING, CopyFail): (_READY, True),
    # Clients of the extended protocol send them without waiting for CopyInResponse.
    (_COPYING, Flush): (_COPYING, False),
    (_COPYING, Sync): (_COPYING, False),
    **{(phase, Terminate): (_CLOSED, False) for phase in (_READY, _SKIPPING, _COPYING)},
}
"""For each state and message: the next state, and whether the message is handled or dropped."""
STEADY = {phase: frozenset(kind for (source, kind), to in TRANSITIONS.items() if (source, to) == (phase, (phase, True))) for phase in Phase}
"""For each state, the messages that are handled and do not change it.  They need not pass `ServerSide.receive`."""


class ServerSide:
    """The node's view of a session.  Messages pass it when their turn comes."""

    __slots__ = ("phase",)

    def __init__(self) -> None:
        self.phase = Phase.READY

    @property
    def is_open(self) -> bool:
        """Return whether the client may send more messages."""
        return self.phase is not Phase.CLOSED

    def receive(self, message: ClientMessage) -> bool:
        """Move to the next state.  Return whether the message is to be handled.  Raises ProtocolError if it is out of order."""
        found = TRANSITIONS.get((self.phase, type(message)))
        if found is None and isinstance(message, TooLarge | NotUtf8):
            found = TRANSITIONS.get((self.phase, message.instead_of))
        if found is None:
            raise ProtocolError(f"{type(message).__name__} is not allowed in a session that is {self.phase.value}")
        self.phase, is_handled = found
        return is_handled

    def begin_copy(self) -> None:
        """Expect the rows of COPY."""
        assert self.phase is Phase.READY, self.phase
        self.phase = Phase.COPYING

    def fail(self, *, is_extended: bool) -> None:
        """End the statement that has failed.  is_extended: messages up to the next Sync are then dropped."""
        if self.phase is not Phase.CLOSED:
            self.phase = Phase.SKIPPING if is_extended else Phase.READY
