"""Subscriptions: copy the published tables of a PostgreSQL, or of another dsdb, and then apply its changes.

    `jobs` ─▶ `subscription_run` ─┬─ `first_copy` ─┬─▶ `target`: transactions that store rows together with the position
                                  └─ `applier` ────┘

Not here: their statements (`dsdb.sql.admin.subscription_commands`), and their rows (`dsdb.sql.catalog.jobs.subscriptions`).
"""

from dsdb.jobs.subscriptions.jobs import Subscriptions, subscription_jobs

__all__ = ["Subscriptions", "subscription_jobs"]
