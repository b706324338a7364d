"""Under REPEATABLE READ, a statement does not wait for a row that has changed since its snapshot."""

import pytest
import trio

from tests.sim.slow_cluster import SlowCluster, on_cluster, outcome

BEGIN = ("SET isolation_mode = postgres", "BEGIN ISOLATION LEVEL REPEATABLE READ")
FIRST, SECOND = "UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE t SET n = n + 1 WHERE id = 2"


async def start(nursery, ends, name, session, *texts):
    async def run():
        with trio.fail_after(5):
            ends[name] = await outcome(session, *texts)

    nursery.start_soon(run)
    await trio.sleep(0.05)


async def sessions(cluster: SlowCluster, rows: int):
    found = [cluster.session(node) for node in (1, 2, 3)]
    await found[0].execute("CREATE TABLE t (id int PRIMARY KEY, n int)", f"INSERT INTO t SELECT i, 0 FROM generate_series(1, {rows}) i")
    return found


def test_a_changed_row_gives_a_conflict_and_no_deadlock():
    async def scenario(cluster: SlowCluster) -> None:
        changer, stale, holder = await sessions(cluster, 1500)
        for text in (SECOND, "DELETE FROM t WHERE id < 3", "SELECT * FROM t WHERE id = 2 FOR SHARE NOWAIT", "UPDATE t SET n = 1"):
            ends = {}
            await stale.execute(*BEGIN, "SELECT * FROM t WHERE id = 1", FIRST)
            await changer.execute(SECOND)
            await holder.execute("SET isolation_mode = postgres", "BEGIN", SECOND)
            async with trio.open_nursery() as nursery:
                await start(nursery, ends, "holder", holder, FIRST, "COMMIT")
                ends["stale"] = await outcome(stale, text)
            assert ends == {"stale": "40001", "holder": "ok"}, text

    on_cluster(scenario)


@pytest.mark.parametrize(("end", "expected"), [("COMMIT", ["40001", "ok"]), ("ROLLBACK", ["40P01", "ok"])])
def test_a_change_during_the_wait_ends_it(end, expected):
    async def scenario(cluster: SlowCluster) -> None:
        (changer, older, stale), ends = await sessions(cluster, 3), {}
        await older.execute("SET isolation_mode = postgres", "BEGIN", "UPDATE t SET n = 1 WHERE id = 3")
        await stale.execute(*BEGIN, "SELECT * FROM t WHERE id = 1", FIRST)
        await changer.execute("BEGIN", SECOND)
        async with trio.open_nursery() as nursery:
            await start(nursery, ends, "older", older, SECOND, FIRST, "COMMIT")
            await start(nursery, ends, "stale", stale, SECOND, "COMMIT")
            await changer.execute(end)
        assert [ends["stale"], ends["older"]] == expected

    on_cluster(scenario)
