"""The binder of one statement, the session as it sees it, and the statement's effects."""
