"""Stores advisory locks and table locks.  Unlike row locks they are replicated, because applications rely on them (rules 43 and 44).

    session_locks   ─▶ keeper      ─▶ lock_rows ◀─ dsdb.jobs.abandoned_locks
    of one session     of one node    queues and leases in the system range

Not here: how statements take these locks (`dsdb.sql.session.locks`).
"""
