"""Advisory locks and table locks.  Unlike row locks they are replicated, because applications rely on them (rules 43 and 44).

advisory, tables ─▶ session_locks ─▶ keeper ─▶ lock_rows ◀─ dsdb.jobs.abandoned_locks
statements          of one session   of one node   queues and leases in the system range

`changes` says which locks a schema change takes, and `writers` lets it wait outside the queues.
"""
