"""Carries the state of a broken session over to a new one, or says what was lost.

Invariants:
- The new session gets the settings, the role, the prepared statements and the seed of the old one (`restoring`).
- The first statement that may need any other state raises SessionStateLost (`losses`).  The driver never retries it.
- No statement ever runs in a session that has refused a setting or the role of the old one.
- The values of currval() and lastval() do not count, because nearly every INSERT leaves one.  These functions fail by themselves.
"""
