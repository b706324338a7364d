"""Clients of the protocol simulator that leave many deleted keys and scan over them (rule 46).

A few jobs lie in the slots of all ranges.  A transaction takes the first or last job of a range, deletes it, and puts it into a free slot.

Invariants:
- A scan of all slots finds each job once: at a leaseholder or a follower, at the present or in the past.
"""

from collections.abc import Awaitable, Callable

from dsdb.storage.keys import Span
from dsdb.txn.transaction import KvTransaction
from tests.checkers.history import Violation
from tests.sim.protocol.lock_clients import LockClients
from tests.sim.protocol.near_reads import scan_near
from tests.sim.protocol.protocol_clients import RANGES, encode, index_of
from tests.sim.protocol.protocol_node import SimNode

QUEUE = "queue"
SLOTS = [[index_of(number) + bytes([20, slot, 0]) for slot in range(8)] for number in range(RANGES)]
SPANS = [Span(index_of(number) + bytes([20]), index_of(number) + bytes([21])) for number in range(RANGES)]
JOBS = [encode(number) for number in range(4)]


class QueueClients(LockClients):
    """All clients of one run, including `queue`."""

    def _acts(self) -> dict[str, Callable[[int], Awaitable[None]]]:
        return super()._acts() | {QUEUE: self._use_queue}

    async def set_up(self, node: SimNode) -> None:
        if QUEUE in self._kinds:
            txn = node.transactions.begin()
            jobs = dict(zip(SLOTS[0][::2], JOBS))
            for key in (key for slots in SLOTS for key in slots):
                if key in jobs:
                    txn.put(key, jobs[key])
                else:
                    txn.delete(key)
            await txn.commit()
        await super().set_up(node)

    async def read_all(self, node: SimNode) -> None:
        await super().read_all(node)
        if QUEUE in self._kinds:
            await self._count_jobs(node.transactions.begin())

    async def _use_queue(self, client: int) -> None:
        chance, record = self._chance, self.records[QUEUE].begin(client)
        span, reverse, target = chance.choice(SPANS), chance.random() < 0.5, chance.choice(chance.choice(SLOTS))

        async def move(txn: KvTransaction) -> None:
            for key, job in await txn.scan(span, limit=1, reverse=reverse):
                if await txn.get([target]) == [None]:
                    txn.delete(key)
                    txn.put(target, job)
                    if txn.is_full:
                        await txn.flush()

        if chance.random() < 0.5:
            await self._transact(QUEUE, client, record, move, 0.0)
        else:
            await self._transact(QUEUE, client, record, self._count_jobs, 0.0, past_ms=chance.choice((0, 0, 100, 4_000)))

    async def _count_jobs(self, txn: KvTransaction) -> None:
        router = txn.sender.router
        node, found = self._hosts[router.node_id - 1].node, list[bytes]()
        for span in SPANS:
            if node is not None and node.router is router and self._chance.random() < 0.5:
                found += (await scan_near(txn, node, span)).values()
            else:
                found += [job for _, job in await txn.scan(span, reverse=self._chance.random() < 0.5)]
        if sorted(found) != sorted(JOBS):
            raise Violation(f"jobs are lost or doubled: a scan at {txn.read_ts} found {[JOBS.index(job) for job in found]}")
