"""Runs the jobs that have a row in the system range, such as changefeeds and scheduled backups, each on one node at a time.

    due, and no node in its row ─────────────────────┐
    its node has restarted, or is silent for SILENT_S ┴─▶ this node in the row ─▶ work, with signs of life ─▶ no node in the row

Invariants:
- Only the node that leads the system range looks for jobs to start.  If that range moves, jobs go on where they are.
- A node that stops gives up its jobs.  So does one that is being drained or removed, once another node leads the system range.
- A job is taken from another node only after this one has seen no sign of life for SILENT_S by its own clock, or if `is_gone` says so.
- Every write of a row reads it first.  A node that finds another one there, or none, ends its work.
"""

import abc
import logging
from collections.abc import Callable, Sequence
from typing import Any, Generic, Protocol, TypeVar

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.takeovers import BEAT_S, LastBeats
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, Transaction, TransactionRetryError
from dsdb.sql.session.context.services import Services
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

log = logging.getLogger("dsdb.jobs")

INTERVAL_S = 1.0
"""Time between two looks for jobs to start."""
LEAVE_S = 2.0
"""Time limit for giving a job up when the node stops."""
TRIES = 20
"""Attempts to write a job's row while others write it."""
WHY_CHARS_MAX = 500
"""Longest reason for a failure in a job's row."""


class JobRow(Protocol):
    """The fields that the frozen Struct of a job must have."""

    @property
    def key(self) -> bytes:
        """Key of the row."""

    @property
    def name(self) -> str:
        """Name of the job, for the log."""

    @property
    def node_id(self) -> int:
        """The node that runs the job; 0 if none does."""

    @property
    def beat(self) -> Timestamp:
        """Timestamp of the last sign of life."""


R = TypeVar("R", bound=JobRow)


class Listing(msgspec.Struct, Generic[R], frozen=True):
    """The rows of all jobs of a kind, and when they were read: by the oracle, and by the wall clock."""

    rows: Sequence[R] = ()
    ts: Timestamp = MIN_TIMESTAMP
    wall_ms: int = 0


class Claim(Generic[R]):
    """This node's claim on one job.  row: as it was last read or written."""

    def __init__(self, row: R, services: Services) -> None:
        self.row = row
        self.scope = trio.CancelScope()
        """Around the work.  It is cancelled when the job is no longer this node's."""
        self._services = services
        self._deferred: dict[str, object] = {}
        """Fields to write with the next change or sign of life."""
        self._writing = trio.Lock()

    async def take(self) -> bool:
        """Put this node into the row, unless a node has written it since it was read.  Raises PortError, SqlError."""
        seen = self.row
        return await self._write(lambda row: (row.node_id, row.beat) == (seen.node_id, seen.beat), lambda _: {"node_id": self._own})

    def defer(self, **fields: object) -> None:
        """Change fields with the next write.  The change is lost if the node dies before that."""
        self._deferred |= fields

    async def store(self, **fields: object) -> None:
        """Change fields, and add a sign of life.  Cancels the work if the job is no longer this node's.  Raises PortError, SqlError."""
        await self.change(lambda _: fields)

    async def change(self, fields_of: Callable[[R], dict[str, object]]) -> None:
        """Do the same as `store`, with fields that depend on the stored row."""
        if not await self._write(self._is_own, fields_of):
            await self._end()

    async def check(self, txn: Transaction) -> None:
        """Cancel the work if the job is no longer this node's at the timestamp of a transaction.  Raises PortError."""
        row = await self._read(txn)
        if row is None or not self._is_own(row):
            await self._end()

    async def leave(self) -> None:
        """Take this node out of the row, so that the job can start again at once.  Raises PortError, SqlError."""
        await self._write(self._is_own, lambda _: {"node_id": 0})

    @property
    def _own(self) -> int:
        return self._services.catalogs.node_id

    def _is_own(self, row: R) -> bool:
        return row.node_id == self._own

    async def _end(self) -> None:
        self.scope.cancel()
        await trio.lowlevel.checkpoint()

    async def _read(self, txn: Transaction) -> R | None:
        [stored] = await txn.get([self.row.key])
        return None if stored is None else msgspec.msgpack.decode(stored, type=type(self.row))

    async def _write(self, is_expected: Callable[[R], bool], fields_of: Callable[[R], dict[str, object]]) -> bool:
        async with self._writing:
            for left in reversed(range(TRIES)):
                txn = self._services.begin()
                stored: Any = await self._read(txn)
                if stored is None or not is_expected(stored):
                    return False
                deferred = dict(self._deferred)
                changed = msgspec.structs.replace(stored, **(deferred | fields_of(stored)), beat=await txn.read_timestamp())
                txn.put(self.row.key, msgspec.msgpack.encode(changed))
                try:
                    await txn.commit()
                except TransactionRetryError:
                    if not left:
                        raise
                    continue
                self.row = changed
                self._deferred = {name: value for name, value in self._deferred.items() if (name, value) not in deferred.items()}
                return True
        raise AssertionError("the last attempt returns or raises")


class JobLoop(abc.ABC, Generic[R]):
    """Starts the jobs of one kind.  Runs on every node.  kind: what the log calls a job; its plural names the background task."""

    def __init__(self, kind: str, services: Services, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks) -> None:
        self._kind = kind
        self._services = services
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks
        self._beats = LastBeats[bytes]()
        self._running: dict[bytes, Claim[R]] = {}
        """The jobs that run at this node, by key."""
        self._job_ended = trio.Event()
        self._is_stopped = False
        self._listing: Listing[R] = Listing()

    @property
    def listing(self) -> Listing[R]:
        """The rows as last read, for metrics; none while another node leads the system range.  May be read from another thread."""
        return self._listing if self._is_leader() else Listing()

    @abc.abstractmethod
    async def rows(self, txn: Transaction) -> Sequence[R]:
        """Return the rows of all jobs."""

    @abc.abstractmethod
    def is_due(self, row: R) -> bool:
        """Tell whether a job that no node runs is to start."""

    def is_gone(self, node_id: int, silence_s: float) -> bool:
        """Tell whether to take a job from another node although it has been silent for less than SILENT_S."""
        return False

    @abc.abstractmethod
    async def work(self, claim: Claim[R]) -> None:
        """Do a job that this node has taken.  One that was taken from a lost node need not be due.  Raises PortError, SqlError."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start jobs until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                await sleep_to_beat(INTERVAL_S)
                if self._is_leader():
                    await self._tasks.attempt(f"{self._kind}s", "list", self._step, nursery, expected=(PortError, SqlError))
                else:
                    self._listing = Listing()
                    if self._services.is_leaving:
                        self._end_jobs()

    async def stop(self) -> None:
        """Start no more jobs, and give up the running ones, so that other nodes continue them at once."""
        self._is_stopped = True
        self._end_jobs()
        while self._running:
            await self._job_ended.wait()

    def _end_jobs(self) -> None:
        for claim in self._running.values():
            claim.scope.cancel()

    async def _step(self, nursery: trio.Nursery) -> None:
        txn = self._services.begin()
        rows = await self.rows(txn)
        self._listing = Listing(rows, await txn.read_timestamp(), self._clock.wall_ms()) if rows else Listing()
        found = [row for row in rows if row.key not in self._running and not self._is_stopped]
        now = self._clock.now()
        silent = self._beats.silent({row.key: row.beat for row in found if row.node_id}, now)
        for row in found:
            is_lost = row.node_id == self._services.catalogs.node_id or row.key in silent
            if is_lost or (self.is_gone(row.node_id, self._beats.silence_s(row.key, now)) if row.node_id else self.is_due(row)):
                claim = self._running[row.key] = Claim(row, self._services)
                self._tasks.start_job(nursery, f"{self._kind}s", self._run_job, claim)

    async def _run_job(self, claim: Claim[R]) -> None:
        try:
            with claim.scope:
                async with trio.open_nursery() as nursery:
                    try:
                        if await claim.take():
                            nursery.start_soon(self._beat, claim)
                            await self.work(claim)
                    except (PortError, SqlError) as error:
                        log.info("%s %s is left to others: %s", self._kind, claim.row.name, error)
                    nursery.cancel_scope.cancel()
        finally:
            with trio.move_on_after(LEAVE_S, shield=True):
                try:
                    await claim.leave()
                except (PortError, SqlError) as error:
                    log.info("%s %s: others wait for this node: %s", self._kind, claim.row.name, error)
            del self._running[claim.row.key]
            self._job_ended.set()
            self._job_ended = trio.Event()

    async def _beat(self, claim: Claim[R]) -> None:
        while True:
            await trio.sleep(BEAT_S)
            try:
                await claim.store()
            except (PortError, SqlError) as error:
                log.info("%s %s: no sign of life: %s", self._kind, claim.row.name, error)
