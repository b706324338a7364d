"""Releases the advisory locks and table locks of nodes that have died or are cut off, on the node that leads the system range (rule 43).

    a lease is unchanged for SILENT_S, and has expired ─▶ revoke it ─▶ remove its claims, and grant the next ones ─▶ delete it

Invariants:
- A lease is revoked only after this node has seen no renewal for SILENT_S by its own clock, so its sessions have been ended.
- It is revoked only above its expiration, so none of them commits afterwards, even if its node's clock stands still.
- A node never revokes the lease that it uses.  If it was alone until a moment ago, it has not ended its sessions yet.
"""

import itertools
import logging
from collections.abc import Callable, Sequence

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.runner import SILENT_S, FailureDetector
from dsdb.sql.errors import SqlError
from dsdb.sql.locks.keeper import HOLD_S, POLL_S, ROUND_TARGETS_MAX
from dsdb.sql.locks.lock_rows import (
    LeaseId,
    LockLease,
    Target,
    decode_lease,
    decode_queue,
    put_lease,
    put_queue,
    read_leases,
    read_queues,
    with_grants,
)
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.session.context.services import Services

log = logging.getLogger("dsdb.jobs")

INTERVAL_S = 1.0
"""Time between two looks at the leases."""
TASK = "abandoned locks"

assert HOLD_S + POLL_S < SILENT_S * 0.9, "sessions end before their locks are released, also if clocks differ in speed"


class AbandonedLocks:
    """Runs on every node, and acts on the one that leads the system range."""

    def __init__(self, services: Services, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks) -> None:
        self._services = services
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks
        self._renewals = FailureDetector[LeaseId]()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Look for silent leases until cancelled."""
        task_status.started()
        while True:
            await sleep_to_beat(INTERVAL_S)
            if self._is_leader():
                await self._tasks.attempt(TASK, "leases", self._step, expected=(PortError, SqlError))

    async def _step(self) -> None:
        leases = await read_leases(self._services.begin())
        silences_s = self._renewals.silences_s({row.lease_id: row.expiration for row in leases}, self._clock.now())
        for row in leases:
            is_abandoned = silences_s[row.lease_id] >= SILENT_S and not self._services.locks.uses(row.lease_id)
            if row.is_revoked or (is_abandoned and await self._revoke(row)):
                await self._remove(row.lease_id)

    async def _revoke(self, row: LockLease) -> bool:
        txn = self._services.begin()
        [stored] = await txn.get([row.lease_id.key])
        if decode_lease(stored) != row or await txn.read_timestamp() <= row.expiration:
            return False
        put_lease(txn, msgspec.structs.replace(row, is_revoked=True))
        await txn.commit()
        log.info("node %d has not renewed its lease on locks: they are released", row.lease_id.node_id)
        return True

    async def _remove(self, lease_id: LeaseId) -> None:
        queues = await read_queues(self._services.begin())
        targets = (target for target, queue in queues.items() if any(claim.lease_id == lease_id for claim in queue))
        while part := list(itertools.islice(targets, ROUND_TARGETS_MAX)):
            await self._remove_claims(lease_id, part)
        txn = self._services.begin()
        if await _is_revoked(txn, lease_id):
            txn.delete(lease_id.key)
            await txn.commit()

    async def _remove_claims(self, lease_id: LeaseId, targets: Sequence[Target]) -> None:
        txn, keeper = self._services.begin(), self._services.locks
        try:
            found = await txn.get_locked([target.key for target in targets])
            if not await _is_revoked(txn, lease_id):
                return
            olds = {target: decode_queue(value) for target, (_, value) in zip(targets, found)}
            news = {target: with_grants(tuple([claim for claim in olds[target] if claim.lease_id != lease_id])) for target in targets}
            for target, queue in news.items():
                put_queue(txn, target, queue)
            await txn.commit()
        finally:
            txn.give_up()
        keeper.wake_granted(olds, news)
        keeper.look_at(targets)


async def _is_revoked(txn: Transaction, lease_id: LeaseId) -> bool:
    """Tell whether a lease is still revoked.  Another leader may have deleted it, and its node, unaware of it, created it again."""
    [stored] = await txn.get([lease_id.key])
    row = decode_lease(stored)
    return row is not None and row.is_revoked
