"""Compares the replicas of each range: all of them compute a checksum at the same log index, and the leaseholder compares the results.

    leaseholder: ChecksumCommand ─▶ log ─▶ each replica applies it: engine snapshot ─▶ checksum, in throttled slices ─▶ ChecksumReport
                     ▲                                                                                                        │
                     └── `judge`: quarantine replicas that differ (`replica_repair`), or raise an alarm without a majority ◀──┘

A pass checks all ranges led here that have changed since their last check, spread over `check_interval_s`.  Every AT_REST-th pass also
checks unchanged ranges, because a disk may damage data that no query reads.

Invariants:
- Reports are compared only at the same applied index.  A missing report says nothing about its replica.
- A replica goes out of service only if a majority of all voters contradicts it, or if it cannot be read twice.
- Orphaned large values are no damage, because a rollback leaves some.  The leaseholder counts them, and has them collected.
- Unchanged ranges cost nothing between these complete passes.
- Every engine snapshot is released when its check ends, or when the store stops.
"""

import logging
from collections import deque
from functools import partial
from itertools import chain
from typing import NoReturn

import msgspec
import trio

from dsdb.env.disk import Offload
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, RangeNotFound
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import ReplicaId
from dsdb.scheduler import in_turn, turn
from dsdb.storage.engine.port import EngineSnapshot
from dsdb.storage.errors import StorageError
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.maintenance.replica_repair import ReplicaRepair
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import ChecksumReport, StoreFrame
from dsdb.store.snapshots.throttle import Throttle
from dsdb.store.state.commands import ChecksumCommand

with deferrable_imports():
    from dsdb.store.maintenance.range_checksum import RangeChecksum, judge

log = logging.getLogger("dsdb.store")

JOBS_MAX = 8
"""Replicas of a store that wait for a checksum, each with an engine snapshot.  Further requests are refused."""
REPORT_S = 3.0
"""A store that needs longer reports at this interval that it is still at work."""
SILENCE_S = 15.0
"""The leaseholder waits for so long without any report …"""
CHECK_S = 570.0
"""… and for so long in total, a little less than its callers."""
URGENT_TIMES = 8.0
"""An urgent check may read so many times faster than `check_bytes_per_s`."""
PAUSE_MAX_S = 5.0
"""A changed interval takes effect within this time."""
LOOKS = 24
"""Searches for changed ranges in one interval while there are none."""
AT_REST = 7
"""Intervals between two passes over all ranges."""


class ReplicaCheck(msgspec.Struct, frozen=True, array_like=True):
    """The result of a check for one replica."""

    node_id: NodeId
    store_id: StoreId
    problem: str = ""
    """Empty if the replica agrees, or if nothing is known against it."""
    is_silent: bool = False
    """It sent no report."""


class RangeCheck(msgspec.Struct, frozen=True, array_like=True):
    """The result of a check for a range."""

    range_id: RangeId
    index: int
    """Log index at which the replicas were compared."""
    replicas: tuple[ReplicaCheck, ...]
    is_undecided: bool = False
    """Replicas differ, and none has a majority."""
    orphans: int = 0
    """Large values that nothing refers to, …"""
    orphaned_bytes: int = 0
    """… and their size in one replica."""


class ReplicaCopy(msgspec.Struct, frozen=True, array_like=True):
    """A replica on a store, as the store sees it."""

    descriptor: RangeDescriptor
    replica_id: ReplicaId
    leads: bool
    damage: str | None = None


class _PendingCheck:
    """The reports of a check in progress."""

    def __init__(self, expected: set[ReplicaId]) -> None:
        self.expected = expected
        self.reports: dict[ReplicaId, ChecksumReport] = {}
        self.orphans = (0, 0)
        """Their number and bytes in this store's replica."""
        self._news = trio.Event()

    def take(self, report: ChecksumReport) -> None:
        self.reports[report.replica_id] = report
        self._news.set()

    async def wait(self) -> None:
        """Wait until all have reported.  Replicas that are only slow get more time than those that are silent."""
        with trio.move_on_after(CHECK_S):
            while not self.expected <= {replica_id for replica_id, report in self.reports.items() if not report.is_unfinished}:
                self._news = trio.Event()
                with trio.move_on_after(SILENCE_S) as silence:
                    await self._news.wait()
                if silence.cancelled_caught:
                    return


class _ChecksumTask:
    """A replica that waits for its checksum."""

    __slots__ = ("command", "replica", "snapshot")

    def __init__(self, replica: Replica, command: ChecksumCommand, snapshot: EngineSnapshot) -> None:
        self.replica = replica
        self.command = command
        self.snapshot = snapshot


class ConsistencyChecker:
    """One for each store."""

    def __init__(
        self,
        context: StoreContext,
        replicas: dict[RangeId, Replica],
        leaseholders: dict[RangeId, Replica],
        loop: RaftLoop,
        repairing: ReplicaRepair,
        worker: Offload,
    ) -> None:
        """worker: reads a slow disk."""
        self._worker = worker
        self._context = context
        self._replicas = replicas
        self._leaseholders = leaseholders
        self._loop = loop
        self._repairing = repairing
        self.throttle = Throttle(context.clock, context.config.check_bytes_per_s)
        self.interval_s = context.config.check_interval_s
        """May change at any time, like the rate of the throttle."""
        self._complete_pass_at = context.clock.now()
        """Start of the last pass over all ranges."""
        self._jobs: deque[_ChecksumTask] = deque()
        """The first one is at work."""
        self._job_waiter: Waiter[None] | None = None
        self._collections: dict[int, _PendingCheck] = {}
        self.checks = 0
        """Completed checks of ranges led here."""
        self.mismatches = 0
        """Checks that found replicas that differ."""
        self.alarms = 0
        """Checks that found no majority."""

    # ---- Every replica: checksums ----

    def on_checksum(self, replica: Replica, command: ChecksumCommand) -> None:
        """Take an engine snapshot of a replica that has just applied the command.  The loop calls this between two write batches."""
        problem = replica.damage or ("" if len(self._jobs) < JOBS_MAX else "it has too many ranges to check")
        if problem:
            self._report(replica, command, b"", problem)
            return
        self._jobs.append(_ChecksumTask(replica, command, self._context.engine.snapshot()))
        if self._job_waiter is not None:
            self._job_waiter.settle(None)
            self._job_waiter = None

    async def run(self) -> None:
        """Compute checksums and run passes, until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._run_jobs)
                nursery.start_soon(self._run_passes)
        finally:
            for job in self._jobs:
                job.snapshot.release()
            self._jobs.clear()

    async def _run_jobs(self) -> NoReturn:
        while True:
            if not self._jobs:
                self._job_waiter = Waiter()
                await self._job_waiter.wait()
                continue
            job = self._jobs[0]
            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._report_unfinished)
                    if not await self._context.tasks.attempt("replica checks", f"range {job.replica.range_id}", self._run_job, job):
                        self._report(job.replica, job.command, b"", "an internal error kept it from being read: its node's log has it")
                    nursery.cancel_scope.cancel()
            finally:
                self._jobs.popleft().snapshot.release()

    async def _report_unfinished(self) -> NoReturn:
        while True:
            await trio.sleep(REPORT_S)
            for job in self._jobs:
                self._report(job.replica, job.command, b"", "", is_unfinished=True)

    async def _run_job(self, job: _ChecksumTask) -> None:
        try:
            digest = await self._checksum(job)
        except StorageError as error:
            self._repairing.on_read_error(job.replica.range_id, error)
            self._report(job.replica, job.command, b"", f"it cannot be read: {error}")
        else:
            self._repairing.on_read_through(job.replica)
            self._report(job.replica, job.command, digest, "")

    async def _checksum(self, job: _ChecksumTask) -> bytes:
        times = URGENT_TIMES if job.command.is_urgent else 1.0
        checksum = RangeChecksum(job.snapshot, job.replica.keys)
        # The checksums cover the names of all large values, so one replica counts the orphans for all.
        own = self._collections.get(job.command.check)
        slices = checksum.slices() if own is None else chain(checksum.slices(), checksum.count_orphans())
        disk, step = self._context.disk_reads, partial(next, slices, None)
        while (size := await in_turn(self._worker.run, step, holds_gil=True) if disk.is_slow else step()) is not None:
            await self.throttle.wait_for(size, times=times)
            await turn(is_long=True)
        if own is not None and checksum.orphans:
            own.orphans = checksum.orphans, checksum.orphaned_bytes
            job.replica.machine.has_orphans = True
            log.info("range %d: %d orphaned large values of %d bytes await garbage collection", job.replica.range_id, *own.orphans)
        return checksum.digest()

    def _report(self, replica: Replica, command: ChecksumCommand, digest: bytes, problem: str, *, is_unfinished: bool = False) -> None:
        report = ChecksumReport(command.check, replica.range_id, replica.replica_id, digest, problem, is_unfinished)
        if command.collector == self._context.store_id:
            self._take(report)
        else:
            self._loop.outbox.report_checksum(command.collector, report)
            self._loop.schedule()

    # ---- The leaseholder: comparing ----

    def receive(self, frame: StoreFrame) -> None:
        """Take the reports from replicas in a frame."""
        for report in frame.checksums:
            self._take(report)

    def _take(self, report: ChecksumReport) -> None:
        collection = self._collections.get(report.check)
        if collection is not None:
            collection.take(report)

    async def check(self, range_id: RangeId, *, is_urgent: bool = False) -> RangeCheck:
        """Compare the replicas of a range led here, and quarantine wrong ones.  Raises KvError."""
        replica = self._replicas.get(range_id)
        if replica is None:
            raise KvError(RangeNotFound(range_id))
        replica.require_lease()
        context = self._context
        voters = replica.descriptor.voters
        now = context.clock.now()
        expected = {
            voter.replica_id
            for voter in voters
            if voter.store_id == context.store_id or context.liveness.supported_until(voter.store_id) > now
            if voter.store_id not in context.disk_health.peers  # a store that takes no writes applies no command
        }
        number = context.chance.getrandbits(62)
        collection = self._collections[number] = _PendingCheck(expected)
        try:
            command = ChecksumCommand(replica.lease_term, number, context.store_id, is_urgent)
            reply = await replica.propose(command, None).wait()
            await collection.wait()
        finally:
            del self._collections[number]
        return self._conclude(replica, reply.index, collection)  # type: ignore[union-attr]  # it is a ChecksumReply

    def _conclude(self, replica: Replica, index: int, collection: _PendingCheck) -> RangeCheck:
        """Evaluate the reports, and act on them."""
        voters, reports = replica.descriptor.voters, collection.reports
        ids = {voter.replica_id for voter in voters}
        digests = {report.replica_id: report.digest for report in reports.values() if report.digest and report.replica_id in ids}
        wrong, is_undecided = judge(len(voters), digests)
        found = []
        for voter in voters:
            report = reports.get(voter.replica_id)
            problem = "" if report is None else report.problem
            if report is not None and report.is_unfinished:
                problem = "its replica was not compared: reading it takes too long now"
            if voter.replica_id in wrong:
                agreeing = len(digests) - len(wrong)
                problem = f"its content differs from that of {agreeing} of {len(voters)} replicas at index {index}"
                self._repairing.quarantine_peer(replica, voter.replica_id, problem)
            elif is_undecided and voter.replica_id in digests:
                problem = f"replicas differ at index {index}, and none has a majority"
            found.append(ReplicaCheck(voter.node_id, voter.store_id, problem, report is None))
        self.checks += 1
        self.mismatches += bool(wrong) or is_undecided
        if is_undecided:
            self.alarms += 1
            sums = ", ".join(f"store {voter.store_id}: {digests.get(voter.replica_id, b'').hex() or 'unknown'}" for voter in voters)
            log.error("range %d: its replicas differ at index %d, and none has a majority (%s)", replica.range_id, index, sums)
        if len(digests) < len(voters) or wrong or is_undecided:
            replica.machine.is_checked = False
        return RangeCheck(replica.range_id, index, tuple(found), is_undecided, *collection.orphans)

    def copies(self, above: int, count_max: int) -> list[ReplicaCopy]:
        """Return up to `count_max` replicas of this store with range ids above `above`, ascending."""
        ids = sorted(range_id for range_id in self._replicas if range_id > above)[:count_max]
        replicas = [self._replicas[range_id] for range_id in ids]
        return [ReplicaCopy(one.descriptor, one.replica_id, one.is_leader, one.damage) for one in replicas]

    # ---- Passes ----

    def _due(self) -> list[RangeId]:
        """Return the ranges led here that have changed since their last check; in a complete pass, all ranges led here."""
        now = self._context.clock.now()
        is_complete = now >= self._complete_pass_at + AT_REST * self.interval_s
        if is_complete:
            self._complete_pass_at = now
        return [
            range_id
            for range_id, replica in sorted(self._leaseholders.items())
            if (is_complete or not replica.machine.is_checked) and replica.holds_lease(now)
        ]

    async def _run_passes(self) -> NoReturn:
        """Check due ranges with equal pauses, so that a pass takes the whole interval."""
        while True:
            waiting = self._due()
            if not waiting:
                await self._pause(1 / LOOKS)
                continue
            for range_id in waiting:
                await self._pause(1 / len(waiting))
                await self._context.tasks.attempt("replica checks", f"range {range_id}, all", self.check, range_id, expected=(KvError,))

    async def _pause(self, part: float) -> None:
        """Wait for a fraction of the interval, which may change meanwhile."""
        clock = self._context.clock
        began = clock.now()
        while (left_s := began + self.interval_s * part - clock.now()) > 0:  # noqa: ASYNC110 (nothing says that time has passed)
            await trio.sleep(min(left_s, PAUSE_MAX_S))
