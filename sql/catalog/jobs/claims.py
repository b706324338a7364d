"""A node's claim on a job, and the heartbeat that keeps it.

    the job's row: node_id, beat ◀─ take ─ heartbeat ─ heartbeat ─ … ─ release          `beat` is a timestamp of the oracle

Invariants:
- A job's row names at most one owner.  Each write of a claim reads the row in the same serializable transaction, and only its owner writes.
- `take` succeeds only if owner and heartbeat are still those that the caller saw.  So of two nodes that adopt a job, one fails.
- The owner is a run, not a node: the row must also have a heartbeat of this claim.  So a node may adopt a job from itself.
- A transaction from `begin` commits at c only if the row has named this run at a timestamp above c.  So all commits of a run lie below
  the write that ends its claim.  That read is not part of the transaction, so heartbeats never conflict with it.
- A former owner stops at its next write, commit or `confirm`.
- A node may pause just after `confirm`, so one effect outside the cluster can still come late.  Each sink is safe against that: by an
  epoch, a lock, or timestamps by which the receiver drops it.

Not here: when a job is adopted (`dsdb.jobs.runner`), and the sessions and sinks of a job (`dsdb.jobs.job_claim`).
"""

import logging
import math
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NoReturn, Protocol, TypeAlias

import msgspec
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, Transaction, TransactionRetryError
from dsdb.storage.timestamp import Timestamp

log = logging.getLogger("dsdb.jobs")

TRIES = 20
"""Attempts to write a job's row while others write it."""
HOLD_S = 6.0
"""Age of the last heartbeat up to which a job may begin an outside effect.  Other nodes adopt the job only after twice as long."""

Fields: TypeAlias = Mapping[str, object] | None
"""New values for fields of a job's row; None: do not write the row."""


class ClaimLostError(PortError):
    """The job is no longer this run's.  Only work that is shielded from its cancellation gets this error."""


class Heartbeat:
    """Calls `write` at an interval, until it returns False.  retry_s: the pause after a failed write, if it is not the interval."""

    def __init__(self, name: str, write: Callable[[], Awaitable[bool]], interval_s: float, retry_s: float | None = None) -> None:
        self._name, self._write = name, write
        self._interval_s, self._retry_s = interval_s, retry_s or interval_s
        self._hurried = trio.Event()

    def hurry(self) -> None:
        """Write the next heartbeat without waiting for the end of the interval."""
        self._hurried.set()

    async def run(self) -> None:
        """Write heartbeats, the first one after an interval."""
        pause_s = self._interval_s
        while True:
            with trio.move_on_after(pause_s):
                await self._hurried.wait()
            self._hurried, pause_s = trio.Event(), self._interval_s
            try:
                if not await self._write():
                    return
            except (PortError, SqlError) as error:
                log.info("%s: the heartbeat was not written: %s", self._name, error)
                pause_s = self._retry_s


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
        """Timestamp of the last heartbeat."""


class Claim[R: JobRow]:
    """A node's claim on one job.  row: as it was last read or written.  Methods that read or write it raise PortError and SqlError."""

    def __init__(self, row: R, node_id: int, begin: Callable[..., Transaction]) -> None:
        self.row = row
        self.scope = trio.CancelScope()
        """Around the work.  It is cancelled when the job is no longer this node's."""
        self.on_heartbeat: Callable[[R], Fields] = lambda _: {}
        """Sees the stored row at each heartbeat, and returns the fields to write with it."""
        self._node_id = node_id
        self._begin = begin
        self._deferred: dict[str, object] = {}
        """Fields to write with the next change or heartbeat."""
        self._writing = trio.Lock()
        self._sent_beats: set[Timestamp] = set()
        """Of the writes since the last successful one.  One whose outcome is unknown may be in the row."""
        self._written_at = -math.inf
        """When the last successful write of the row began, by this node's clock."""

    async def take(self, fields_of: Callable[[R], Fields]) -> bool:
        """Become the owner, unless a node has written the row since it was read, or `fields_of` declines."""
        seen = self.row

        def taken(stored: R) -> Fields:
            fields = fields_of(stored)
            return None if fields is None else {**fields, "node_id": self._node_id}

        return await self._write(lambda row: (row.node_id, row.beat) == (seen.node_id, seen.beat), taken) and self.row is not seen

    async def keep(self, interval_s: float) -> None:
        """Write heartbeats.  Cancel the work and return when the job is no longer this node's."""
        await Heartbeat(f"job {self.row.name}", lambda: self._write(self._is_own, self.on_heartbeat), interval_s).run()
        self.scope.cancel()

    def defer(self, **fields: object) -> None:
        """Change fields with the next write.  The change is lost if the node dies before that."""
        self._deferred |= fields

    async def store(self, **fields: object) -> None:
        """Change fields, which counts as a heartbeat.  Cancels the work if the job is no longer this node's."""
        await self.change(lambda _: fields)

    async def change(self, fields_of: Callable[[R], Fields]) -> None:
        """Do the same as `store`, with fields that depend on the stored row."""
        if not await self._write(self._is_own, fields_of):
            await self._cancel()

    def begin(self, **options: Any) -> Transaction:
        """Begin a transaction that commits only while the job is this run's.  It must not write the job's row: `change` does that."""
        txn = self._begin(**options)
        txn.guard = self.guard
        return txn

    async def guard(self) -> Timestamp:
        """Return a fresh timestamp at which the job is still this run's.  Otherwise cancel the work."""
        txn = self._begin()
        ts, row = await txn.read_timestamp(), await self._read(txn)
        if row is None or not self._is_own(row):
            await self._cancel()
        return ts

    async def confirm(self) -> None:
        """Cancel the work unless the job is still this node's, and no other node is about to adopt it."""
        # The clock alone would miss an ALTER, and the sleep of a machine.  The read alone would miss a pause before its answer.
        await self.guard()
        while trio.current_time() - self._written_at > HOLD_S:
            await self.store()

    async def release(self) -> None:
        """Take this node out of the row, so that another one need not wait for its silence."""
        await self._write(self._is_own, lambda _: {"node_id": 0})

    def _is_own(self, row: R) -> bool:
        return row.node_id == self._node_id and (row.beat <= self.row.beat or row.beat in self._sent_beats)

    async def _cancel(self) -> NoReturn:
        self.scope.cancel()
        await trio.lowlevel.checkpoint()
        raise ClaimLostError(f"the job {self.row.name} was altered or dropped, or another run has adopted it")

    async def _read(self, txn: Transaction) -> R | None:
        [stored] = await txn.get([self.row.key])
        return None if stored is None else msgspec.msgpack.decode(stored, type=type(self.row))

    async def _write(self, is_expected: Callable[[R], bool], fields_of: Callable[[R], Fields]) -> bool:
        """Change the row.  Return False if it is gone, or is not the expected one."""
        async with self._writing:
            for left in reversed(range(TRIES)):
                txn, began_at = self._begin(), trio.current_time()
                stored: Any = await self._read(txn)
                if stored is None or not is_expected(stored):
                    return False
                if (fields := fields_of(stored)) is None:
                    return True
                deferred = dict(self._deferred)
                changed = msgspec.structs.replace(stored, **{**deferred, **fields}, beat=await txn.read_timestamp())
                txn.put(self.row.key, msgspec.msgpack.encode(changed))
                self._sent_beats.add(changed.beat)
                try:
                    await txn.commit()
                except TransactionRetryError:
                    if not left:
                        raise
                    continue
                self.row, self._written_at, self._sent_beats = changed, began_at, set()
                self._deferred = {name: value for name, value in self._deferred.items() if (name, value) not in deferred.items()}
                return True
        raise AssertionError("the last attempt returns or raises")
