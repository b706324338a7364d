"""Row locks on node processes: all gateways wait in one queue at the leaseholder, and a dead gateway's locks are released."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

import dsdb
from dsdb.driver.connection import Connection
from tests.cluster.cut_cluster import PATIENCE_S, CutCluster, wait_until
from tests.wire.fuzz import metric


def holds_unless_a_lease_is_lost(cluster: CutCluster, claim: Callable[[], bool]) -> None:
    """Check a claim about locks.  A stalled node loses its leases with their locks, and only that allows another try."""

    def lost() -> float:
        return sum(metric(node, "dsdb_store_leases_lost_total") for node in cluster.nodes)

    before = lost()
    if not claim():
        wait_until(lambda: lost() > before)
        holds_unless_a_lease_is_lost(cluster, claim)


def increments_take_turns(cluster: CutCluster) -> bool:
    def increment(number: int) -> bool:
        with closing(dsdb.connect(cluster.url(cluster.nodes[number % 3]), autocommit=True)) as own:
            try:
                for _ in range(3):
                    own.execute("BEGIN")
                    [(n,)] = own.execute("SELECT n FROM queued WHERE id = 1 FOR UPDATE").fetchall()
                    own.execute("UPDATE queued SET n = ? WHERE id = 1", (n + 1,))
                    own.execute("COMMIT")
            except dsdb.SerializationFailure:
                return False
        return True

    with dsdb.connect(cluster.url(), autocommit=True) as connection, ThreadPoolExecutor(6) as threads:
        connection.execute("UPDATE queued SET n = 0 WHERE id = 1")
        return all(threads.map(increment, range(6)))


def update_blocks(holder: Connection, waiter: Connection) -> bool:
    holder.rollback()
    holder.execute("UPDATE queued SET n = 100 WHERE id = 2")
    try:
        waiter.execute("UPDATE queued SET n = 0 WHERE id = 2")
    except dsdb.Error as error:
        if "lock timeout" not in str(error):
            raise
        return True
    return False


@pytest.mark.long
def test_all_gateways_share_one_lock_queue_and_a_dead_gateway_loses_its_locks(cuttable: CutCluster) -> None:
    with dsdb.connect(cuttable.url(), autocommit=True) as connection:
        connection.execute("CREATE TABLE queued (id INT PRIMARY KEY, n INT NOT NULL)")
        connection.execute("INSERT INTO queued VALUES (1, 0), (2, 0)")
    holds_unless_a_lease_is_lost(cuttable, partial(increments_take_turns, cuttable))
    doomed, other = cuttable.others(cuttable.leader("queued"))
    with closing(dsdb.connect(cuttable.url(doomed))) as holder, dsdb.connect(cuttable.url(other), autocommit=True) as waiter:
        assert waiter.execute("SELECT n FROM queued WHERE id = 1").fetchall() == [(18,)]
        waiter.execute("SET lock_timeout = '300ms'")
        holds_unless_a_lease_is_lost(cuttable, partial(update_blocks, holder, waiter))
        waiter.execute(f"SET lock_timeout = '{PATIENCE_S:.0f}s'")
        doomed.kill()
        assert waiter.execute("UPDATE queued SET n = n + 5 WHERE id = 2").rowcount == 1
        assert waiter.execute("SELECT n FROM queued WHERE id = 2").fetchall() == [(5,)]
