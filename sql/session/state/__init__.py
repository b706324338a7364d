"""The state of a session: settings, open transaction, cursors.  Start with `session_state`."""
