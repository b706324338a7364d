"""Three simulated nodes with rows in three ranges, for tests of key-value transactions."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.node.parts import NodeParts
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.storage import mvcc
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn import KvTransaction
from dsdb.txn.limits import TxnLimits
from tests.sim.rare_events import _in_the_loop
from tests.sim.simulated_time import run_in_simulated_time
from tests.txn.bank import KEYS, Bank, Host

ROWS = [key + b"%03d" % number for key in KEYS for number in range(20)]
"""Keys in three ranges."""
SPAN = Span(min(KEYS), max(KEYS) + b"\xff")
LIMITS = TxnLimits(flush_keys=16)


@pytest.fixture(autouse=True)
def duckdb_in_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run DuckDB in the event loop, because threads know no simulated time."""
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)


class Cluster(Bank):
    """Three nodes, and rows in three ranges."""

    def __init__(self, body: Callable[["Cluster"], Awaitable[None]]) -> None:
        super().__init__(7)
        self._body = body

    async def run(self) -> None:
        async with trio.open_nursery() as self.nursery:
            for host in self.hosts:
                await self.start(host)
            await self.set_up()
            for host in self.hosts:
                self.of(host).transactions.limits = LIMITS
            await self._body(self)
            self.nursery.cancel_scope.cancel()

    def of(self, host: Host) -> NodeParts:
        parts = self.parts(host)
        assert parts is not None
        return parts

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


def on_nodes(body: Callable[[Cluster], Awaitable[None]]) -> None:
    run_in_simulated_time(Cluster(body).run)


async def write(txn: KvTransaction, rows: list[bytes], value: bytes | None) -> None:
    for key in rows:
        if value is None:
            txn.delete(key)
        else:
            txn.put(key, value)
        if txn.is_full:
            await txn.flush()
