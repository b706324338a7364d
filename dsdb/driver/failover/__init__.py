"""Carries the state of a broken session over to a new one, or says what was lost.

Invariants:
- A fail-over is silent only if the new session has the settings and the role of the old one, and the old one held nothing else.
- Otherwise the next statement does not run, and raises SessionStateLost.  The driver never retries a program's statement after that.
- No statement ever runs in a session that has refused a setting or the role of the old one.
- The values of currval() and lastval() do not count, because nearly every INSERT leaves one.  These functions fail by themselves.
"""
