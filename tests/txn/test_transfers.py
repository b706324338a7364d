"""Transfers between accounts in several ranges keep the total on whole nodes during crashes and lease moves."""

import pytest
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.node.parts import NodeParts
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.txn.limits import TxnLimits
from tests.node.hosts import Host
from tests.txn.three_ranges import BALANCE, KEYS, SPAN, Cluster, on_nodes

SECONDS = 3.0


class Bank:
    """Clients that transfer between the accounts, an auditor of their sum, and the faults."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.hosts, self.chance = cluster, cluster.hosts, cluster.chance
        self.transferred = 0
        self.audited = 0

    async def run(self) -> None:
        async with trio.open_nursery() as clients:
            for _ in range(4):
                clients.start_soon(self.client)
            clients.start_soon(self.auditor)
            await self.trouble()
            clients.cancel_scope.cancel()
        await self.check_clean()

    def parts(self, host: Host) -> NodeParts | None:
        return host.parts if host.is_up else None

    async def client(self) -> None:
        while True:
            await trio.sleep(self.chance.choice((0, 0.005, 0.05)))
            parts = self.parts(self.chance.choice(self.hosts))
            if parts is None:
                continue
            source, target = self.chance.sample(KEYS, 2)
            done = trio.Event()
            self.cluster.nursery.start_soon(self.transfer_money, parts, source, target, done)  # the node may die before it answers
            with trio.move_on_after(5):
                await done.wait()

    async def transfer_money(self, parts: NodeParts, source: bytes, target: bytes, done: trio.Event) -> None:
        txn = parts.transactions.begin()
        try:
            there = [int(value or b"") for value in await txn.get([source, target])]
            txn.put(source, b"%d" % (there[0] - 1))
            txn.put(target, b"%d" % (there[1] + 1))
            await txn.commit()
            self.transferred += 1
        except PortError, SqlError:
            pass  # the next transfer replaces it
        done.set()

    async def auditor(self) -> None:
        while True:
            await trio.sleep(0.1)
            parts = self.parts(self.chance.choice(self.hosts))
            if parts is not None:
                self.cluster.nursery.start_soon(self.audit, parts)

    async def audit(self, parts: NodeParts) -> None:
        try:
            found = await parts.transactions.begin().scan(SPAN)
        except PortError, SqlError:
            return
        sums = [int(value) for key, value in found if key in KEYS]
        assert (len(sums), sum(sums)) == (len(KEYS), len(KEYS) * BALANCE), found
        self.audited += 1

    async def trouble(self) -> None:
        until = trio.current_time() + SECONDS
        while trio.current_time() < until:
            await trio.sleep(self.chance.uniform(0.2, 0.8))
            host = self.chance.choice(self.hosts)
            if self.chance.random() < 0.25:
                self.cluster.kill(host)
                await trio.sleep(self.chance.uniform(0.1, 2))
                await self.cluster.start_member(host)
            elif (parts := self.parts(host)) is not None:
                key = self.chance.choice(KEYS)
                store = parts.identity.store_id
                try:
                    await parts.router.send(key, lambda desc, store=store: TransferLeaseRequest(desc.range_id, store))  # type: ignore[misc]
                except KvError:
                    pass  # the replica is behind

    async def check_clean(self) -> None:
        """Check that the janitors have removed all that dead nodes left."""
        await trio.sleep(4)
        for host in self.hosts:
            parts = self.cluster.of(host)
            await parts.janitor.clean_up(age_s=0)
            await parts.cleaner.drain(2)
        assert not any(host.parts.store.abandoned_txns.has_records() for host in self.hosts)
        await self.audit(self.cluster.of(self.hosts[0]))


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2])
def test_no_money_comes_or_goes(seed: int) -> None:
    async def body(cluster: Cluster) -> None:
        bank = Bank(cluster)
        await bank.run()
        assert bank.transferred > 20
        assert bank.audited > 10

    on_nodes(body, seed=seed, limits=TxnLimits())
