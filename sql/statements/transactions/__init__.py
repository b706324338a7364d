"""The session's transaction from BEGIN to COMMIT.  Start with `session_transaction`."""
