"""The settings of sessions.  Start with `kinds`."""
