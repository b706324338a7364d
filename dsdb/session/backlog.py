"""Notices that a client falls behind with its statements.

    keeps up   ██    █     ██    █          A server cannot see the statements that wait in a client.  But a client that has left pauses
    behind     ████████████ ███ █ ██ █      so far, and now leaves none, has such a backlog.

A statement that waits in a socket for a busy loop looks like a pause.  So a backlog ends only when the client has also sent the statements
that it owes at its usual rate.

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
"""A second in which a client keeps up lets it be behind for so many, up to a limit.  Its usual rate covers the time of that limit."""
OWED_KEPT = 0.8
"""This part of the owed statements remains after a check with pauses, because some clients never make up for lost time."""
OWED_S_MAX = 0.02
"""A client has caught up if it owes only the statements of this time."""


class Backlog(msgspec.Struct):
    """One for each session."""

    checked_at: float
    active_s: float = 0.0
    """The session's sum of the times of its statements, as of `checked_at`."""
    credit_s: float = 0.0
    """How long the client may still count as behind."""
    ended: int = 0
    """The session's number of statements, as of `checked_at`."""
    recent_ended: float = 0.0
    recent_s: float = 0.0
    """Fading sums of statements and of time, whose ratio is the usual rate."""
    owed: float = 0.0
    """Statements by which the client lags behind that rate."""
    is_behind: bool = False

    def check(self, now: float, active_s: float, ended: int) -> bool:
        """Return whether the client has been behind since the last call."""
        passed_s = now - self.checked_at
        is_busy = active_s - self.active_s > BUSY_PART * passed_s
        is_lagging = self._note_rate(passed_s, ended - self.ended, is_busy=is_busy)
        self.checked_at, self.active_s, self.ended = now, active_s, ended
        self.is_behind = is_busy or (self.is_behind and is_lagging)
        if self.is_behind or passed_s > PAUSE_S_MAX:
            self.credit_s = max(self.credit_s - passed_s, 0.0)
        else:
            self.credit_s = min(self.credit_s + CREDIT_TIMES * passed_s, CREDIT_S_MAX)
        return self.is_behind and self.credit_s > 0

    def _note_rate(self, passed_s: float, ended: int, *, is_busy: bool) -> bool:
        """Count the statements since the last check, and return whether the client owes more."""
        if passed_s > PAUSE_S_MAX and not is_busy:
            self.owed = 0.0
            return False
        rate = self.recent_ended / self.recent_s if self.recent_s else 0.0
        kept = max(1 - passed_s / CREDIT_S_MAX, 0.0)
        self.recent_ended, self.recent_s = kept * self.recent_ended + ended, kept * self.recent_s + passed_s
        self.owed = max(self.owed * (1.0 if is_busy else OWED_KEPT) + rate * passed_s - ended, 0.0)
        return self.owed > rate * OWED_S_MAX
