"""Below SERIALIZABLE, the requests that lay the intents of a commit at several nodes also check their keys (rule 36)."""

import pytest

from bench.scale_out import by_hand
from bench.scale_out.counts import REQUESTS, counting, kinds_of
from dsdb.sql.ports.transactions import Isolation, KeyExistsError, TransactionRetryError
from dsdb.storage.keys import index_prefix
from dsdb.txn import KvTransaction
from tests.sim.slow_cluster import SlowCluster, on_cluster

PREFIX = index_prefix(100, 1000, 1)
KEYS = [PREFIX + name for name in (b"a", b"b", b"c", b"d")]
"""Node 1 leads the first two, and node 2 the others."""


def test_each_key_is_checked_from_its_own_statement() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        async def change(key: bytes) -> None:
            (other := cluster.parts[1].transactions.begin()).put(key, b"other")
            await other.commit()

        async def write_all(overwritten: bytes | None) -> KvTransaction:
            (txn := cluster.parts[3].transactions.begin()).set_isolation(Isolation.READ_COMMITTED)
            for key in KEYS:
                await change(key)
                txn.begin_statement()
                await txn.get([key])
                txn.put(key, b"mine")
                if key == overwritten:
                    await change(key)
            return txn

        await cluster.parts[1].cluster.split([KEYS[2]])
        await by_hand.place(cluster.parts[1], KEYS[2], [2, 1, 3])
        for key in KEYS:
            with pytest.raises(TransactionRetryError, match="changed a row"):
                await (await write_all(key)).commit()
            assert await cluster.parts[1].transactions.begin().get(KEYS) == [b"other"] * len(KEYS)
        for overwritten, error in ((KEYS[0], TransactionRetryError), (KEYS[2], TransactionRetryError), (None, KeyExistsError)):
            for key in (PREFIX + b"0", PREFIX + b"e"):
                await change(key)
                (txn := await write_all(overwritten)).insert(key, b"mine")
                with pytest.raises(error):
                    await txn.commit()
        txn, before = await write_all(None), read()
        await txn.commit()
        requests = kinds_of(read() - before, REQUESTS)
        assert (requests["Stage"], requests["Prewrite"], requests["Refresh"]) == (1, 1, 0)

    async def without_moves(cluster: SlowCluster) -> None:
        with by_hand.without_moves():
            await scenario(cluster)

    with counting() as read:
        on_cluster(without_moves)
