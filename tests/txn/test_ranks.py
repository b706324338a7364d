"""The older transaction goes first (rule 30), also across gateways, so a gateway must not give new transactions old ranks."""

from dsdb.storage.timestamp import Timestamp
from dsdb.txn.limits import TxnLimits
from dsdb.txn.transaction import KvTransaction
from tests.node.hosts import Host
from tests.txn.three_ranges import KEYS, Cluster, on_nodes


async def write_twice(host: Host) -> None:
    """Write a row twice.  Transactions that waited during the first commit are older than the second one."""
    first = host.parts.transactions.begin()
    await first.get_locked([KEYS[0]])
    first.put(KEYS[0], b"1")
    committed_at = await first.commit()
    second = host.parts.transactions.begin()
    await second.get_locked([KEYS[0]])
    await second.rollback()
    third = host.parts.transactions.begin()
    await third.get_locked([KEYS[0]])
    await third.rollback()
    assert younger_than(committed_at, second), f"through {host.name}, behind a commit"
    assert younger_than(second.read_ts, third), f"through {host.name}, behind a read"


def younger_than(ts: Timestamp | None, txn: KvTransaction) -> bool:
    return ts is not None and txn.start_ts is not None and txn.start_ts >= ts


def test_a_transaction_is_younger_than_all_that_its_gateway_was_told_of() -> None:
    async def body(cluster: Cluster) -> None:
        # After this every node knows a timestamp, and two of three hear of no newer ones.
        for host in cluster.hosts:
            await host.parts.transactions.begin().read_timestamp()
        for host in cluster.hosts:
            await write_twice(host)

    on_nodes(body, seed=1, limits=TxnLimits())
