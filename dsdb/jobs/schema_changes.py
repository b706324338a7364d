"""Continues schema changes whose node has stopped, on the node that leads the system range.

    statement ─▶ OnlineChange, at its own node ─ dies ─▶ no heartbeat for SILENT_S ─▶ OnlineChange, at this node

Invariants:
- A job is taken over only after this node has seen no new heartbeat for SILENT_S, by its own clock.
- The results of the newest jobs stay listed.
"""

import logging
from collections.abc import Callable

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.errors import KvError
from dsdb.sql.catalog.jobs.schema_jobs import SchemaJob, delete_old_jobs, put_job, schema_job, schema_jobs
from dsdb.sql.ddl.schema.table_changes.online_change import BEAT_S, OnlineChange
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.session.context.services import Services
from dsdb.storage.timestamp import Timestamp

log = logging.getLogger("dsdb.jobs")

SILENT_S = 6 * BEAT_S
"""After this long without a heartbeat, a job's node is assumed to be dead."""
INTERVAL_S = 2.0
"""Time between two checks for silent jobs."""
TASK = "schema changes"
EXPECTED = (KvError, PortError, SqlError)
"""Errors that the next check retries."""


class SchemaChanges:
    """Runs on every node, and acts on the one that leads the system range."""

    def __init__(self, *, services: Services, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks | None = None) -> None:
        self._services = services
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks or BackgroundTasks(clock)
        self._seen: dict[int, tuple[Timestamp, float]] = {}
        """Job id → its last heartbeat, and when this node first saw that, by its clock."""
        self._running: set[int] = set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check for silent jobs until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                await sleep_to_beat(INTERVAL_S)
                if self._is_leader():
                    await self._tasks.attempt(TASK, "list", self._step, nursery, expected=EXPECTED)
                else:
                    self._seen.clear()

    async def _step(self, nursery: trio.Nursery) -> None:
        txn = self._services.begin()
        jobs = await schema_jobs(txn)
        delete_old_jobs(txn, jobs)
        await txn.commit()
        now = self._clock.now()
        last = self._seen
        self._seen = {}
        for job in jobs:
            if job.state.has_ended or job.job_id in self._running:
                continue
            beat, since = last.get(job.job_id, (None, now))
            self._seen[job.job_id] = (job.beat, since if beat == job.beat else now)
            if beat == job.beat and now - since >= SILENT_S:
                self._tasks.start_job(nursery, TASK, self._continue, job.job_id)

    async def _continue(self, job_id: int) -> None:
        """Take over a job, and run it to its end."""
        self._running.add(job_id)
        try:
            job = await self._take_over(job_id)
            if job is None:
                return
            await OnlineChange(job, self._services, client=None, committed=_nothing).run()
        except EXPECTED as error:
            log.info("job %d: %s", job_id, error)
        finally:
            self._running.discard(job_id)

    async def _take_over(self, job_id: int) -> SchemaJob | None:
        txn = self._services.begin()
        job = await schema_job(txn, job_id)
        if job is None or job.state.has_ended:
            return None
        job = msgspec.structs.replace(job, node_id=self._services.catalogs.node_id, beat=await txn.read_timestamp(), rows=0)
        put_job(txn, job)
        await txn.commit()
        return job


def _nothing() -> None:
    """Nobody waits for the outcome."""
