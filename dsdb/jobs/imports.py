"""Tracks imports as jobs: their table, node, progress and result.  Also lists and cancels schema changes.

    COPY at a node ─▶ LiveImport ─ every BEAT_S ─▶ 03 "import" job id ─▶ ImportRow        the newest KEPT_MAX are kept
    CANCEL JOB     ─▶ 03 "import_cancel" job id ─▶ read with the next heartbeat ─▶ cancel the import's scope

Invariants:
- A job's row only describes the import.  The import's own transaction decides whether its rows exist.
- The row says `committing` before the import may commit (`begin_commit`).  So an import whose heartbeats end while its row says `running`
  has left no rows, and never will.
- An import that ends before its first heartbeat writes no row.  A node without imports writes none either.

An import ends with its session, so no node adopts it and it needs no claim.  Its heartbeats are timestamps of the oracle.
"""

import msgspec
import trio

from dsdb.env import Clock
from dsdb.kv.ids import NodeId
from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.jobs.claims import Heartbeat
from dsdb.sql.catalog.jobs.schema_jobs import SchemaJob, put_job, schema_job, schema_jobs
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import ImportEnd, JobInfo, RefusedError
from dsdb.sql.ports.transactions import AmbiguousCommitError, PortError, RangeUnavailableError, Transaction
from dsdb.storage.keys import decode_id, prefix_span, system_key
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from dsdb.txn import TransactionFactory

with deferrable_imports():
    from dsdb.sql.rows.staged_import import StagedImport, delete_import, staged_import, staged_imports

BEAT_S = 2.0
"""Time between two heartbeats of a node's imports.  A cancellation may take as long."""
SILENT_S = 15.0
"""After this long without a heartbeat, an import is assumed to have ended with its node."""
KEPT_MAX = 100
"""Rows of imports that are kept."""
TRIES = 10
PAUSE_S = 0.2
_NODES = 1000
"""A job id is the time in milliseconds since 1970, times this, plus the node's id.  So ids grow with time and need no counter."""

PART_S = 60.0
"""After this long without a new part, a resumable import is shown as interrupted."""

RUNNING, COMMITTING, UNKNOWN, INTERRUPTED = "running", "committing", "unknown", "interrupted"
_PREFIX, _CANCEL_PREFIX = system_key("import"), system_key("import_cancel")


class ImportRow(msgspec.Struct, frozen=True, array_like=True):
    """The last state of an import that its node has written.

    ended_ms: 0 while it runs; kind: `import`, `backup` or `restore`; total: rows that are expected, 0 if unknown.
    """

    node_id: int
    what: str
    state: str
    rows: int
    began_ms: int
    ended_ms: int
    beat: Timestamp
    why: str
    kind: str = "import"
    total: int = 0


_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(ImportRow).decode


class LiveImport:
    """A running import of this node.  Implements `dsdb.sql.ports.cluster.ImportJob`."""

    def __init__(self, owner: "Imports", job_id: int, what: str, began_ms: int, kind: str) -> None:
        self._owner = owner
        self.job_id = job_id
        self.what = what
        self.kind = kind
        self.began_ms = began_ms
        self.ended_ms = 0
        self.state = RUNNING
        self.why = ""
        self.rows = self.total = 0
        self.scope = trio.CancelScope()
        self.has_row = False

    def note(self, rows: int) -> None:
        """Count imported rows."""
        self.rows += rows

    async def begin_commit(self) -> None:
        """Write that the commit comes next.  Raises RangeUnavailableError."""
        self.state = COMMITTING
        if self.has_row:
            await self._owner.write_now()

    def end(self, state: ImportEnd, why: str = "") -> None:
        """Record how the import ended.  Only the first call counts."""
        if not self.ended_ms:
            self.state, self.why = state.value, why
            self.ended_ms = self._owner.now_ms()
            self._owner.note_end(self)


class Imports:
    """The running imports of one node, and the stored rows of all imports."""

    def __init__(self, *, node_id: NodeId, transactions: TransactionFactory, clock: Clock) -> None:
        self._node_id = node_id
        self._transactions = transactions
        self._clock = clock
        self._live: dict[int, LiveImport] = {}
        self._wakeup = trio.Event()
        self._heartbeat = Heartbeat("imports", self._write_rows, BEAT_S, PAUSE_S)
        self._writing = trio.Lock()
        self._last_id = 0
        self.now_ms = clock.wall_ms

    def begin(self, what: str, kind: str = "import") -> LiveImport:
        """Begin an import, a backup or a restore at this node."""
        now_ms = self.now_ms()
        self._last_id = max(now_ms * _NODES + self._node_id % _NODES, self._last_id + _NODES)
        job = self._live[self._last_id] = LiveImport(self, self._last_id, what, now_ms, kind)
        self._wakeup.set()
        return job

    def note_end(self, job: LiveImport) -> None:
        """Write the result of an import that has a row; forget one that has none."""
        if job.has_row:
            self._heartbeat.hurry()
        else:
            del self._live[job.job_id]

    # ---- Heartbeats ----

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Write the rows of running imports with every heartbeat, until cancelled."""
        task_status.started()
        while True:
            if not self._live:
                self._wakeup = trio.Event()
                await self._wakeup.wait()
            await self._heartbeat.run()

    async def write_now(self) -> None:
        """Write the rows of this node's imports now, with retries.  Raises RangeUnavailableError."""
        for _ in range(TRIES):
            try:
                await self._write_rows()
                return
            except (PortError, SqlError) as error:
                failure = str(error)
            await trio.sleep(PAUSE_S)
        raise RangeUnavailableError(f"the state of the import cannot be written: {failure}")

    async def _write_rows(self) -> bool:
        """Write all rows in one transaction.  Return whether an import is left."""
        async with self._writing:
            jobs = list(self._live.values())
            if not jobs:
                return False
            is_new = not all(job.has_row for job in jobs)
            for job in jobs:
                job.has_row = True
            txn = self._transactions.begin()
            beat = await txn.read_timestamp()
            cancelled = {_number(key) for key, _ in await txn.scan(prefix_span(_CANCEL_PREFIX), limit=KEPT_MAX)}
            said = [(job, job.ended_ms) for job in jobs]
            for job, ended_ms in said:
                row = ImportRow(self._node_id, job.what, job.state, job.rows, job.began_ms, ended_ms, beat, job.why, job.kind, job.total)
                txn.put(system_key("import", job.job_id), _ENCODE(row))
                if ended_ms and job.job_id in cancelled:
                    txn.delete(system_key("import_cancel", job.job_id))
            if is_new:
                found = [_number(key) for key, _ in await txn.scan(prefix_span(_PREFIX), limit=2 * KEPT_MAX)]
                for number in found[: max(0, len(found) - KEPT_MAX)]:
                    txn.delete(system_key("import", number))
                    txn.delete(system_key("import_cancel", number))
            await txn.commit()
            for job, ended_ms in said:
                if ended_ms:
                    del self._live[job.job_id]
                elif job.job_id in cancelled and job.state == RUNNING:
                    job.scope.cancel()
            return bool(self._live)

    # ---- Requests of statements ----

    async def jobs(self) -> list[JobInfo]:
        """Describe schema changes, resumable imports, then the imports of all nodes, each oldest first.  Raises PortError."""
        txn = self._transactions.begin()
        now = await txn.read_timestamp()
        changes = [_change_info(found, now) for found in await schema_jobs(txn)]
        staged = [_staged_info(found, now) for found in await staged_imports(txn)]
        rows = await txn.scan(prefix_span(_PREFIX), limit=2 * KEPT_MAX)
        return changes + staged + [_info(_number(key), _DECODE(value), now) for key, value in rows]

    async def cancel(self, job_id: int) -> None:
        """Request the cancellation of an import or a schema change.  Raises RefusedError, PortError."""
        for left in reversed(range(TRIES)):
            txn = self._transactions.begin()
            now = await txn.read_timestamp()
            staged = await staged_import(txn, job_id)
            if staged is not None:
                delete_import(txn, staged)
            elif (change := await schema_job(txn, job_id)) is not None:
                _check_running(job_id, change.state)
                put_job(txn, msgspec.structs.replace(change, is_cancelled=True))
            else:
                await _request_cancel(txn, job_id, now)
            try:
                await txn.commit()
                return
            except AmbiguousCommitError:
                return  # if the request was not written, the user can repeat it
            except PortError:
                # Usually a heartbeat has changed the row in between.
                if not left:
                    raise
            await trio.sleep(PAUSE_S)


async def _request_cancel(txn: Transaction, job_id: int, now: Timestamp) -> None:
    """Buffer a cancellation request for the import's node.  Raises RefusedError."""
    (value,) = await txn.get([system_key("import", job_id)])
    if value is None:
        raise RefusedError(f"there is no job {job_id} that can be cancelled: SHOW JOBS has them")
    info = _info(job_id, _DECODE(value), now)
    _check_running(job_id, info.state)
    txn.put(system_key("import_cancel", job_id), b"")


def _check_running(job_id: int, state: str) -> None:
    if state != RUNNING:
        raise RefusedError(f"job {job_id} is {state}: only one that is running can be cancelled")


def _staged_info(found: StagedImport, now: Timestamp) -> JobInfo:
    state, why = RUNNING, None
    if found.is_done:
        state = ImportEnd.SUCCEEDED.value
    elif now - found.touched > from_milliseconds(int(PART_S * 1000)):
        state, why = INTERRUPTED, "its client is gone or slow: start the same import again to continue it, or end it by CANCEL JOB"
    return JobInfo(
        kind="import",
        range_id=None,
        node_id=None,
        what=f"resumable import into {found.name}",
        started_us=found.began_us,
        left=None,
        unit="rows",
        job_id=found.job_id,
        state=state,
        done=found.rows,
        why=why,
    )


def _change_info(job: SchemaJob, now: Timestamp) -> JobInfo:
    why = job.why or None
    if job.beat and not job.state.has_ended and now - job.beat > from_milliseconds(int(SILENT_S * 1000)):
        why = f"node {job.node_id} has stopped or is cut off: another node continues the change"
    return JobInfo(
        kind="schema change",
        range_id=None,
        node_id=job.node_id,
        what=job.statement,
        started_us=job.began_us,
        left=None,
        unit="rows",
        job_id=job.job_id,
        state=job.state.value,
        done=job.rows,
        why=why,
        ended_us=job.ended_us or None,
    )


def _number(key: bytes) -> int:
    return decode_id(key, len(_PREFIX) if key.startswith(_PREFIX) else len(_CANCEL_PREFIX))[0]


def _info(job_id: int, row: ImportRow, now: Timestamp) -> JobInfo:
    state, why = row.state, row.why
    if not row.ended_ms and now - row.beat > from_milliseconds(int(SILENT_S * 1000)):
        if state == RUNNING:
            left = "repeat the statement to continue it" if row.kind == "backup" else "no rows were imported, start it again"
            state, why = ImportEnd.FAILED.value, f"node {row.node_id} has stopped or is cut off: {left}"
        else:
            state, why = (
                UNKNOWN,
                f"node {row.node_id} stopped or was cut off during the commit: either all rows were imported or none, check the table",
            )
    return JobInfo(
        kind=row.kind,
        range_id=None,
        node_id=row.node_id,
        what=row.what,
        started_us=row.began_ms * 1000,
        left=max(row.total - row.rows, 0) if row.total and not row.ended_ms else None,
        unit="rows",
        job_id=job_id,
        state=state,
        done=row.rows,
        why=why or None,
        ended_us=row.ended_ms * 1000 or None,
    )
