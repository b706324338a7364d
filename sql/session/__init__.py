"""A session and the context of its statements.  Each folder imports only those after it.

    commands   the statements and functions that act on a session: SET, NOTIFY, nextval(), pg_cancel_backend(), …
    locks      how its statements take advisory locks and table locks
    context    what a running plan gets: the node's `Services`, and the statement's `Execution`
    state      what lasts for a session, a transaction or an attempt
    settings   the kinds of settings, and their values

Not here: running statements and transactions (`dsdb.sql.statements`), which needs the operators and the schema changes.
"""
