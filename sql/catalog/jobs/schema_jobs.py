"""Rows of schema change jobs: progress, heartbeat and result, for SHOW JOBS, CANCEL JOB and the nodes that run them.

    system_key("schema_job", job id)  ─▶  SchemaJob

The descriptor of the table says how far a change has come (`descriptors.PendingChange`).  This row only adds who works on it, and how it
ended.

Invariants:
- The first version of a change is published together with its row, and the last one together with its result.
- Its owner holds a claim (`claims`), which is never released: the row of an ended job names the node that ended it.
"""

import enum

import msgspec

from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import Timestamp

BEAT_S = 1.0
"""Time between two heartbeats of a job.  CANCEL JOB may take as long."""
JOBS_MAX = 1_000
"""Most jobs that are read at a time."""
KEPT_MAX = 100
"""Ended jobs that are kept."""
STATEMENT_CHARS_MAX = 1_000
_PREFIX = system_key("schema_job")


class JobState(enum.StrEnum):
    """State of a job.  `reverting`: it is being undone."""

    RUNNING = "running"
    REVERTING = "reverting"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"

    @property
    def has_ended(self) -> bool:
        """Whether nothing is left to do."""
        return self in (JobState.SUCCEEDED, JobState.FAILED, JobState.CANCELLED)


class SchemaJob(msgspec.Struct, frozen=True, array_like=True):
    """A schema change of one table.

    node_id: the node that works on it; began_us, ended_us: wall clock, ended_us is 0 until then; beat: timestamp of the last heartbeat;
    rows: rows that were read since this node took it over; why, sqlstate: of a failure; is_cancelled: CANCEL JOB asks for its end.
    """

    job_id: int
    table_id: int
    statement: str
    node_id: int
    began_us: int
    beat: Timestamp
    state: JobState = JobState.RUNNING
    rows: int = 0
    why: str = ""
    sqlstate: str = ""
    is_cancelled: bool = False
    ended_us: int = 0

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return system_key("schema_job", self.job_id)

    @property
    def name(self) -> str:
        """Name of the job, for the log."""
        return str(self.job_id)


encode_job = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(SchemaJob).decode


async def schema_jobs(txn: Transaction) -> list[SchemaJob]:
    """Return all jobs, the oldest first."""
    return [_decode(value) for _, value in await txn.scan(prefix_span(_PREFIX), limit=JOBS_MAX)]


async def schema_job(txn: Transaction, job_id: int) -> SchemaJob | None:
    """Return a job; None if it does not exist."""
    [value] = await txn.get([system_key("schema_job", job_id)])
    return None if value is None else _decode(value)


def put_job(txn: Transaction, job: SchemaJob) -> None:
    """Write a job's row.  The transaction must read the row, or change the table, so that it fails if another node has done either.

    It loses the guard of its claim, which reads the row in a second transaction, and would wait for this one's intent.
    """
    txn.guard = None
    txn.put(job.key, encode_job(job))


def delete_old_jobs(txn: Transaction, jobs: list[SchemaJob]) -> None:
    """Delete the oldest of the ended jobs, if there are more than KEPT_MAX."""
    ended = [job for job in jobs if job.state.has_ended]
    for job in ended[: max(0, len(ended) - KEPT_MAX)]:
        txn.delete(job.key)
