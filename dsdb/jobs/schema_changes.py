"""Adopts the schema changes of nodes that have stopped, and deletes the oldest results.

statement ─▶ OnlineChange, at its own node ─ dies ─▶ no heartbeat for `silent_s` ─▶ OnlineChange, at this node
"""

from collections.abc import Sequence

from dsdb.jobs.runner import JobRunner
from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.jobs.claims import Fields
from dsdb.sql.catalog.jobs.schema_jobs import BEAT_S, SchemaJob, delete_old_jobs, schema_jobs
from dsdb.sql.ports.transactions import Transaction

with deferrable_imports():
    from dsdb.jobs.job_claim import JobClaim
    from dsdb.sql.ddl.tables.online.online_change import OnlineChange


class SchemaChanges(JobRunner[SchemaJob]):
    """The runner of schema changes."""

    kind = "schema change"
    poll_s, heartbeat_s, silent_s = 2.0, BEAT_S, 6 * BEAT_S
    statements_start_jobs = True

    async def rows(self, txn: Transaction) -> Sequence[SchemaJob]:
        """Return the unfinished jobs."""
        jobs = await schema_jobs(txn)
        delete_old_jobs(txn, jobs)
        await txn.commit()
        return [job for job in jobs if self.is_due(job)]

    def is_due(self, row: SchemaJob) -> bool:
        """Tell whether a job is unfinished."""
        return not row.state.has_ended

    def on_take(self, row: SchemaJob) -> Fields:
        """Count rows anew.  A job may have ended since it was listed, without a new heartbeat."""
        return {"rows": 0} if self.is_due(row) else None

    async def work(self, claim: "JobClaim[SchemaJob]") -> None:
        """Run a change to its end.  Raises the SqlError for which it was undone."""
        await OnlineChange(claim, claim.services, client=None, committed=lambda: None).run()
