"""Transactions whose row locks were lost, while others take the same rows."""

import pytest
import trio

from tests.sim.slow_cluster import SlowCluster, on_cluster, outcome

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


async def lose_locks(cluster: SlowCluster) -> None:
    """Let some time pass, in which all leases end and begin again."""
    await trio.sleep(1)
    for parts in cluster.parts.values():
        for replica in parts.store._replicas.values():
            replica.locks.clear()


LOCKS = {
    "SELECT id FROM t WHERE id = 1 FOR UPDATE": "UPDATE t SET n = n + 1 WHERE id = 1",
    "SELECT id FROM t WHERE id < 2 FOR SHARE": "UPDATE t SET n = n + 1 WHERE id = 1",
    "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED": "UPDATE t SET n = n + 1 WHERE id = 1",
    "SELECT id FROM t WHERE id = 3 FOR KEY SHARE": "DELETE FROM t WHERE id = 3",
}


@pytest.mark.long
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_holder_fails_if_another_has_changed_its_row_and_only_then(level):
    async def scenario(cluster: SlowCluster) -> None:
        holder, other = cluster.session(2), cluster.session(3)
        await holder.execute("CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE log (n int)", "SET isolation_mode = postgres")
        for lock, change in LOCKS.items():
            for work in ("SELECT 1", "INSERT INTO log VALUES (1)", "UPDATE t SET n = 7 WHERE id = 1"):
                for changed, expected in (("UPDATE t SET n = 5 WHERE id = 2", "ok"), (change, "40001")):
                    await other.execute("INSERT INTO t VALUES (1, 0), (2, 0), (3, 0) ON CONFLICT DO NOTHING")
                    await holder.execute(f"BEGIN ISOLATION LEVEL {level}", lock, work)
                    await lose_locks(cluster)
                    await other.execute(changed)
                    assert await outcome(holder, "COMMIT") == expected, (lock, work, changed)

    on_cluster(scenario)


def test_a_lock_guards_plain_reads_under_read_committed():
    async def scenario(cluster: SlowCluster) -> None:
        first, second = cluster.session(2), cluster.session(3)
        await first.execute("CREATE TABLE rooms (id int PRIMARY KEY)", "CREATE TABLE guests (room int)", "INSERT INTO rooms VALUES (1)")
        book = ("SET isolation_mode = postgres", "BEGIN", "SELECT * FROM rooms WHERE id = 1 FOR UPDATE", "SELECT count(*) FROM guests")
        assert await first.execute(*book) == [(0,)]
        await lose_locks(cluster)
        assert await second.execute(*book) == [(0,)]
        assert await outcome(second, "INSERT INTO guests VALUES (1)", "COMMIT") == "ok"
        assert await outcome(first, "INSERT INTO guests VALUES (1)", "COMMIT") == "40001"
        # A lock that was given back is not lost.
        await first.execute("BEGIN", "SAVEPOINT s", *book[2:], "ROLLBACK TO s")
        await trio.sleep(1)
        await second.execute("DELETE FROM rooms")
        assert await outcome(first, "COMMIT") == "ok"

    on_cluster(scenario)


def test_a_function_outside_a_block_runs_again_after_it_has_lost_its_lock():
    book = """
        CREATE FUNCTION book(pause float) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
            PERFORM FROM rooms WHERE id = 1 FOR UPDATE;
            IF NOT EXISTS (SELECT FROM guests) THEN PERFORM pg_sleep(pause); INSERT INTO guests VALUES (1); END IF;
        END $$"""

    async def scenario(cluster: SlowCluster) -> None:
        first, second = cluster.session(2), cluster.session(3)
        await first.execute("CREATE TABLE rooms (id int PRIMARY KEY)", "CREATE TABLE guests (room int)", "INSERT INTO rooms VALUES (1)")
        await first.execute(book)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(first.execute, "SET isolation_mode = postgres", "SELECT book(2)")
            await lose_locks(cluster)
            await second.execute("SET isolation_mode = postgres", "SELECT book(0)")
        assert await first.execute("SELECT count(*) FROM guests") == [(1,)]

    on_cluster(scenario)


def test_a_holder_whose_node_was_cut_off_fails():
    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        holder, other = cluster.session(2), cluster.session(3)
        await holder.execute("CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 0)")
        await holder.execute("BEGIN", "SELECT id FROM t WHERE id = 1 FOR UPDATE")
        for node in ("1", "3"):
            cluster.network.block("2", node)
        await other.execute("UPDATE t SET n = 1 WHERE id = 1")
        cluster.network.heal()
        assert await outcome(holder, "COMMIT") == "40001"

    on_cluster(scenario)
