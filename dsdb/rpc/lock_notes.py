"""Tells a caller that its call waits for a lock, so that its statement does not count that time as a wait for the node (`dsdb.timeline`).

    caller ── REQUEST ──▶ waits for a lock ── its holder is found ─▶ note: so far, for whom ── granted ─▶ note: over ── REPLY
                          waits briefly ───────────────────────────────────────────────────────────────▶ note: over ── REPLY

Invariants:
- A call that waits for no lock has no note.  The note of brief waits leaves together with the reply.
- A note is a frame with the call id 0, which no call has.
"""

from collections.abc import Callable

import msgspec

from dsdb.rpc.frames import FrameKind, encode_frame
from dsdb.timeline import Blocker, LockWatch, Timeline


class LockNote(msgspec.Struct, frozen=True, array_like=True):
    """A call has waited so long for a lock.  blocker: for whom it still waits; None if the wait is over."""

    call_id: int
    waited_s: float
    blocker: Blocker | None = None


_ENCODE = msgspec.msgpack.Encoder().encode
decode_note = msgspec.msgpack.Decoder(LockNote).decode


class CallTimeline(Timeline, eq=False, kw_only=True):
    """Stands for the statement of the call that a task serves.  It keeps no marks."""

    send: Callable[[bytes], object]
    call_id: int = 0
    untold_s: float = 0.0
    """Time of the call's waits that ended before their holders were found."""

    def begin_lock_wait(self, ago_s: float = 0.0) -> LockWatch:
        """Note a wait for a lock."""
        return _ServedWait(self, self.call_id, self.now() - ago_s)

    def tell(self, note: LockNote) -> None:
        """Send a note."""
        self.send(encode_frame(FrameKind.CHUNK, 0, 0, _ENCODE(note)))

    def tell_brief_waits(self) -> None:
        """Send `untold_s`, before the reply."""
        self.tell(LockNote(self.call_id, self.untold_s))
        self.untold_s = 0.0


class _ServedWait(msgspec.Struct):
    _timeline: CallTimeline
    _call_id: int
    _began: float
    _is_told: bool = False

    def blame(self, blocker: Blocker) -> None:
        self._is_told = True
        self._timeline.tell(LockNote(self._call_id, self._timeline.now() - self._began, blocker))

    def end(self) -> None:
        waited_s = self._timeline.now() - self._began
        if self._is_told:
            self._timeline.tell(LockNote(self._call_id, waited_s))
        else:
            self._timeline.untold_s += waited_s
