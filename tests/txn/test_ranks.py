"""The older transaction goes first (rule 30), also across gateways, so a gateway must not give new transactions old ranks."""

import trio

from dsdb.storage.timestamp import Timestamp
from dsdb.txn.transaction import KvTransaction
from tests.sim.simulated_time import run_in_simulated_time
from tests.txn.bank import KEYS, Bank


class Writers(Bank):
    """Writes one row through each node."""

    async def run(self) -> None:
        async with trio.open_nursery() as self.nursery:
            for host in self.hosts:
                await self.start(host)
            await self.set_up()
            # After this every node knows a timestamp, and two of three hear of no newer ones.
            for host in self.hosts:
                parts = self.parts(host)
                assert parts is not None
                await parts.transactions.begin().read_timestamp()
            for host in self.hosts:
                await self.write_twice(host.name)
            self.nursery.cancel_scope.cancel()

    async def write_twice(self, name: str) -> None:
        """Write the row twice.  Transactions that waited during the first commit are older than the second one."""
        (parts,) = [self.parts(host) for host in self.hosts if host.name == name]
        assert parts is not None
        first = parts.transactions.begin()
        await first.get_locked([KEYS[0]])
        first.put(KEYS[0], b"1")
        committed_at = await first.commit()
        second = parts.transactions.begin()
        await second.get_locked([KEYS[0]])
        await second.rollback()
        third = parts.transactions.begin()
        await third.get_locked([KEYS[0]])
        await third.rollback()
        assert younger_than(committed_at, second), f"through {name}, behind a commit"
        assert younger_than(second.read_ts, third), f"through {name}, behind a read"


def younger_than(ts: Timestamp | None, txn: KvTransaction) -> bool:
    return ts is not None and txn.start_ts is not None and txn.start_ts >= ts


def test_a_transaction_is_younger_than_all_that_its_gateway_was_told_of() -> None:
    run_in_simulated_time(Writers(1).run)
