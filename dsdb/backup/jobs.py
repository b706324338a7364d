"""Runs a backup or a restore as a job, which SHOW JOBS lists and CANCEL JOB ends."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dsdb.sql.errors import QueryCanceledError
from dsdb.sql.ports.cluster import ImportEnd, ImportJob


@asynccontextmanager
async def running(job: ImportJob) -> AsyncIterator[ImportJob]:
    """Run the block as a job.  Raises QueryCanceledError after CANCEL JOB."""
    try:
        with job.scope:
            yield job
    except BaseException as error:  # raises bare Exception: whatever ends the block, a cancellation too, ends the job
        # A group of cancellations is no Exception, and its text says nothing.
        job.end(ImportEnd.FAILED, (isinstance(error, Exception) and str(error)) or "its statement was interrupted")
        raise
    if job.scope.cancelled_caught:
        job.end(ImportEnd.CANCELLED, "CANCEL JOB")
        raise QueryCanceledError("canceling statement due to CANCEL JOB")
    job.end(ImportEnd.SUCCEEDED)
