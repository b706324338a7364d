"""The state of a session, of its open transaction, and of an attempt at a statement.  Start with `session_state`."""
