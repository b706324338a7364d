"""The state of a session, its locks, and the context of one attempt at a statement."""
