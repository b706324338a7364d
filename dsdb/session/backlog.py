"""Notices that a client falls behind with its statements.

    keeps up   ██    █     ██    █          A server cannot see the statements that wait in a client.  But a client that has left pauses
    behind     ████████████ ███ █ ██ █      so far, and now leaves none, has such a backlog.

Invariants:
- A client is behind only on credit that it has earned with short pauses.  So one that sends as fast as it can soon counts no more.

Not here: the rest that long work takes meanwhile (`dsdb.env.traffic`).
"""

import msgspec

BUSY_PART = 0.7
"""A client leaves no pauses if its statements take this part of the time.  It needs the rest to read the answers."""
PAUSE_S_MAX = 0.1
"""Longer pauses use credit up.  An occasional slow statement is no backlog, and a rest would delay its own work."""
CREDIT_TIMES, CREDIT_S_MAX = 3, 4.0
"""A second in which a client keeps up lets it be behind for so many, up to a limit."""


class Backlog(msgspec.Struct):
    """One for each session."""

    checked_at: float
    active_s: float = 0.0
    """The session's sum of the times of its statements, as of `checked_at`."""
    credit_s: float = 0.0
    """How long the client may still count as behind."""

    def check(self, now: float, active_s: float) -> bool:
        """Return whether the client has been behind since the last call."""
        passed_s = now - self.checked_at
        is_busy = active_s - self.active_s > BUSY_PART * passed_s
        self.checked_at, self.active_s = now, active_s
        if is_busy or passed_s > PAUSE_S_MAX:
            self.credit_s = max(self.credit_s - passed_s, 0.0)
        else:
            self.credit_s = min(self.credit_s + CREDIT_TIMES * passed_s, CREDIT_S_MAX)
        return is_busy and self.credit_s > 0
