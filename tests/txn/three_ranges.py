"""A set-up of `tests.node.hosts` for tests of key-value transactions: three nodes, with rows in three ranges."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.env import Address
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitRequest
from dsdb.node.parts import NodeParts
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.storage import mvcc
from dsdb.storage.keys import TABLE_PREFIX, Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn import KvTransaction
from dsdb.txn.limits import TxnLimits
from tests.node.hosts import Host, Hosts
from tests.sim.disks import SimDisk
from tests.sim.rare_events import _in_the_loop
from tests.sim.simulated_time import run_in_simulated_time

KEYS = [TABLE_PREFIX + bytes([200 + number // 2, number]) for number in range(6)]
"""Two accounts in each of three ranges."""
BALANCE = 100
"""The value of each account after the set-up."""
ROWS = [key + b"%03d" % number for key in KEYS for number in range(20)]
"""Keys in three ranges."""
SPAN = Span(min(KEYS), max(KEYS) + b"\xff")
LIMITS = TxnLimits(flush_keys=16)
SYNC_S = (0.0005, 0.002)


@pytest.fixture(autouse=True)
def duckdb_in_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run DuckDB in the event loop, because threads know no simulated time."""
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)


class Cluster(Hosts):
    """Three nodes, and rows in three ranges."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.hosts = [
            Host(f"h{number}", Address(f"10.0.0.{number}", 7432), disk=SimDisk(self.chance, SYNC_S, may_run_inline=False))
            for number in (1, 2, 3)
        ]

    async def run(self, body: Callable[["Cluster"], Awaitable[None]], limits: TxnLimits) -> None:
        async with trio.open_nursery() as self.nursery:
            for host in self.hosts:
                await self.start_member(host)
            await self._set_up()
            for host in self.hosts:
                self.of(host).transactions.limits = limits
            await body(self)
            self.nursery.cancel_scope.cancel()

    async def start_member(self, host: Host) -> None:
        """Start a node.  All others join the first."""
        join = [] if host is self.hosts[0] else self.hosts[:1]
        await self.start(host, *join)

    async def _set_up(self) -> None:
        parts = self.of(self.hosts[0])
        for number, key in enumerate(KEYS[2::2]):
            range_id = RangeId(500 + number)
            await parts.router.send(key, lambda desc, key=key, right=range_id: SplitRequest(desc.range_id, key, right))  # type: ignore[misc]
        with trio.fail_after(120):
            while not all(len(desc.voters) == 3 for desc in parts.store.descriptors()):  # noqa: ASYNC110 (nothing else tells it)
                await trio.sleep(0.2)
        txn = parts.transactions.begin()
        for key in KEYS:
            txn.insert(key, b"%d" % BALANCE)
        await txn.commit()

    def of(self, host: Host) -> NodeParts:
        assert host.is_up
        return host.parts

    def begin(self, number: int = 0) -> KvTransaction:
        return self.of(self.hosts[number]).transactions.begin()

    async def rows(self, number: int = 0) -> dict[bytes, bytes]:
        found = await self.begin(number).scan(SPAN)
        return {key: value for key, value in found if key not in KEYS}

    def intents(self) -> list[bytes]:
        """Return the keys with intents on any node."""
        found = set()
        for host in self.hosts:
            if host.is_up:
                found.update(key for key, _ in mvcc.intents(host.engine, SPAN, at_or_below=Timestamp(2**64 - 2), limit=10_000))
        return sorted(found)

    def has_records(self) -> bool:
        return any(self.of(host).store.abandoned_txns.has_records() for host in self.hosts if host.is_up)

    async def wait_balanced(self) -> None:
        """Wait until leases stop moving, because a lease move can abort a transaction that has flushed."""
        before, leases = None, self.leases()
        while leases != before:
            await trio.sleep(2)
            before, leases = leases, self.leases()

    def leases(self) -> list[list[int]]:
        stores = [self.of(host).store for host in self.hosts]
        return [[desc.range_id for desc in store.descriptors() if store.holds_lease(desc.range_id)] for store in stores]

    async def is_clean(self, within_s: float) -> None:
        """Wait until no intents or records are left."""
        with trio.fail_after(within_s):
            while self.intents() or self.has_records():  # noqa: ASYNC110 (nothing else tells it)
                await trio.sleep(0.1)


def on_nodes(body: Callable[[Cluster], Awaitable[None]], *, seed: int = 7, limits: TxnLimits = LIMITS) -> None:
    run_in_simulated_time(Cluster(seed).run, body, limits)


async def write(txn: KvTransaction, rows: list[bytes], value: bytes | None) -> None:
    for key in rows:
        if value is None:
            txn.delete(key)
        else:
            txn.put(key, value)
        if txn.is_full:
            await txn.flush()
