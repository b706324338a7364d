"""Row TTL and scheduled SQL, and what the subjects of all jobs share."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import msgspec
import trio

from dsdb.jobs import RowTtlJobs
from dsdb.jobs.cron_jobs import CronJobs, _stored_jobs
from dsdb.sql.catalog.jobs.ttl_jobs import ttl_jobs
from dsdb.sql.ports.transactions import Transaction
from tests.checkers.history import Violation
from tests.node.hosts import until
from tests.sim.explorer.cluster import Cluster
from tests.sim.explorer.subject import Subject, Toucher, check_indexes

CLAIMS = "dsdb.sql.catalog.jobs.claims"
ADOPTED_S = 22.0
"""Time in which the system range gets another leader, and that adopts the job of a silent node and works on it."""
OF_ALL_JOBS = ("sync", "Claim._write")
"""The steps that keep a job's row."""
ROWS = 12


class JobRow:
    """The row of the only job of a kind.  rows: reads all rows of that kind."""

    def __init__(self, cluster: Cluster, rows: Callable[[Transaction], Awaitable[Sequence[Any]]]) -> None:
        self._cluster, self._rows = cluster, rows

    async def wait(self, condition: Callable[[Any], object] = lambda _: True) -> Any:
        """Return the row once it exists and meets a condition."""
        found: list[Any] = []

        async def holds() -> bool:
            found.clear()
            # The fault may hit the node while it reads.
            with trio.move_on_after(5):
                found.extend(await self._rows(self._cluster.healthy.parts.transactions.begin()))
            return bool(found and condition(found[0]))

        await until(holds, timeout_s=float("inf"))
        return found[0]

    async def make_due(self) -> int:
        """Let the job's time come, and return it.  That saves the wait for a whole minute of its cron."""
        due_ms, old_ms = self._cluster.healthy.parts.services.now() // 1000, (await self.wait()).due_ms

        async def write() -> bool:
            txn = self._cluster.healthy.parts.transactions.begin()
            [row] = await self._rows(txn)
            if row.due_ms == old_ms:
                txn.put(row.key, msgspec.msgpack.encode(msgspec.structs.replace(row, due_ms=due_ms)))
                await txn.commit()
            return True

        await until(write)
        return due_ms


class RowTtl(Subject):
    """A run deletes the rows with even keys in several transactions, while the rival extends the life of one."""

    name = "row TTL"
    modules = ("dsdb.jobs.row_ttl", CLAIMS)
    jobs = (RowTtlJobs,)
    replaced_s = ADOPTED_S
    skipped = ("sync", "RowTtlJobs", "_value")
    extended = ROWS - 2

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(
            """CREATE TABLE items (id int PRIMARY KEY, ends timestamptz, touched int NOT NULL DEFAULT 0)
            WITH (ttl_expiration_expression = 'ends', ttl_delete_batch_size = 6, ttl_job_cron = '@yearly')""",
            "CREATE INDEX ON items (ends)",
            f"INSERT INTO items SELECT id, CASE WHEN id % 2 = 0 THEN now() END FROM generate_series(1, {ROWS}) id",
        )
        self.row, self.toucher = JobRow(cluster, ttl_jobs), Toucher([1, ROWS - 1])
        self.kept = set(range(1, ROWS, 2))
        self.is_cancelled = False
        await self.row.wait()

    async def operate(self, cluster: Cluster) -> None:
        due_ms = await self.row.make_due()
        self.ended = await self.row.wait(lambda row: row.due_ms > due_ms and not row.node_id)

    async def rival(self, cluster: Cluster) -> None:
        if await cluster.run(f"UPDATE items SET ends = NULL WHERE id = {self.extended} RETURNING id"):
            self.kept.add(self.extended)
        await self.toucher.run(cluster)

    async def cancel(self, cluster: Cluster) -> None:
        self.is_cancelled = True
        await cluster.run("ALTER TABLE items SET (ttl_pause = true)")

    async def check(self, cluster: Cluster) -> None:
        left = {int(key) for (key,) in await cluster.run("SELECT id FROM items")}
        if not self.kept <= left:
            raise Violation(f"rows that have not expired are gone: {sorted(self.kept - left)}")
        if left != self.kept and not (self.ended.why or self.is_cancelled):
            raise Violation(f"the run has succeeded, and expired rows are left: {sorted(left - self.kept)}")
        await self.toucher.check(cluster)
        await check_indexes(cluster, "items")


class ScheduledSql(Subject):
    """A command commits several marks.  The rival lets the job's time come again once the first run has begun."""

    name = "scheduled SQL"
    modules = ("dsdb.jobs.cron", "dsdb.session.scheduled", CLAIMS)
    jobs = (CronJobs,)
    replaced_s = ADOPTED_S
    skipped = ("sync", "_stored_jobs", "CronJobs", "Scan in CronTables", "Read in CronTables", "Lock in", "Unlock")
    probe = "UPDATE marks SET pid = pid WHERE place = 1"
    marks = 2
    command = "CALL mark()"

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(
            "CREATE EXTENSION pg_cron",
            "CREATE TABLE marks (place int PRIMARY KEY, pid int)",
            f"""CREATE PROCEDURE mark() LANGUAGE plpgsql AS $$ BEGIN FOR i IN 1..{self.marks} LOOP
                INSERT INTO marks SELECT coalesce(max(place), 0) + 1, pg_backend_pid() FROM marks; COMMIT;
            END LOOP; END $$""",
            f"SELECT cron.schedule('0 0 1 1 *', $${self.command}$$)",
        )
        self.row, self.times = JobRow(cluster, _stored_jobs), 1
        await self.row.wait(lambda row: not row.is_unfinished and not row.node_id)

    async def operate(self, cluster: Cluster) -> None:
        self.due_ms = cluster.healthy.parts.services.now() // 1000
        await self.wait_ended(await self.row.make_due())

    async def wait_ended(self, due_ms: int) -> None:
        await self.row.wait(lambda row: row.due_ms > due_ms and not row.node_id and not row.is_unfinished)

    async def rival(self, cluster: Cluster) -> None:
        await cluster.wait_for("SELECT count(*) > 0 FROM cron.job_run_details")
        await self.row.wait(lambda row: row.due_ms > self.due_ms)
        self.times += 1
        await self.wait_ended(await self.row.make_due())

    async def cancel(self, cluster: Cluster) -> None:
        await cluster.run("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'pg_cron'")

    async def check(self, cluster: Cluster) -> None:
        history = await cluster.run("SELECT job_pid, status FROM cron.job_run_details ORDER BY runid")
        marks, pids = [pid for (pid,) in await cluster.run("SELECT pid FROM marks ORDER BY place")], [pid for pid, _ in history]
        holds = {
            "each time has a run": len(history) >= self.times,
            "a command starts at most once for each time": len(set(marks)) <= self.times,
            "all runs are listed, and none commits after the next": marks == [pid for pid in pids for _ in range(marks.count(pid))],
            "all runs have ended": {status for _, status in history} <= {"succeeded", "failed"},
            "a success has all marks": all(marks.count(pid) == self.marks for pid, status in history if status == "succeeded"),
        }
        if broken := [name for name, is_true in holds.items() if not is_true]:
            raise Violation(f"the history {history} with the marks {marks} breaks: {'; '.join(broken)}")


SUBJECTS = (RowTtl, ScheduledSql)
