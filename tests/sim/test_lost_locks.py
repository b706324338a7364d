"""A worker whose lock on a job was lost, while another worker does the same job."""

import pytest
import trio

from tests.sim.slow_cluster import SlowCluster
from tests.sim.test_exclusions import outcome
from tests.sim.test_slow_links import on_cluster

TAKE = "SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_lost_lock_gives_a_conflict_and_no_violation(level):
    async def scenario(cluster: SlowCluster) -> None:
        first, second = cluster.session(2), cluster.session(3)
        await first.execute("CREATE TABLE jobs (id int PRIMARY KEY)", "CREATE TABLE done (id int PRIMARY KEY)")
        await first.execute("INSERT INTO jobs VALUES (1), (2)")
        for session in (first, second):
            await session.execute("SET isolation_mode = postgres", f"BEGIN ISOLATION LEVEL {level}")
        assert await first.execute(TAKE) == [(1,)]
        for parts in cluster.parts.values():
            for replica in parts.store._replicas.values():
                if replica.locks is not None:
                    replica.locks.release(first._state.transaction.txn.attempt, trio.current_time())
        assert await second.execute(TAKE) == [(1,)]
        work = ("DELETE FROM jobs WHERE id = 1", "INSERT INTO done VALUES (1)", "COMMIT")
        assert await outcome(second, *work) == "ok"
        assert await outcome(first, *work) == "40001"
        # With its lock in place, the same statement is a true violation.
        assert await outcome(first, f"BEGIN ISOLATION LEVEL {level}", TAKE, *work) == "23505"

    on_cluster(scenario)
