"""lock_timeout and NOWAIT count only waits for other sessions, and nobody queues behind the failures of others."""

import pytest
import trio

from dsdb.jobs.idle_watches import IDLE_S
from tests.node.hosts import Hosts, simulate
from tests.sim.features.advisory_sessions import open_session
from tests.sql.locks.waiting_sessions import state_of, two_nodes

ALONE = (
    "BEGIN; LOCK t; COMMIT",
    "BEGIN; LOCK child IN SHARE MODE NOWAIT; COMMIT",
    "CREATE TRIGGER noted BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION note()",
    "BEGIN; ALTER TABLE t ADD m INT; COMMIT",
    "ALTER TABLE t ADD u FLOAT DEFAULT random()",
    "CREATE INDEX ON t (n)",
    "SELECT pg_advisory_lock(1); SELECT pg_advisory_xact_lock(2); SELECT pg_advisory_unlock(1)",
    "INSERT INTO child VALUES (1); SELECT * FROM t WHERE id = 1 FOR UPDATE NOWAIT",
    "INSERT INTO child VALUES (2); DELETE FROM t WHERE id = 2",
    "BEGIN; UPDATE t SET n = 1; ROLLBACK; UPDATE t SET n = 2",
    "BEGIN; TRUNCATE t, child; DROP TABLE child; COMMIT",
)


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_the_only_session_never_times_out(mode):
    async def body(hosts: Hosts) -> None:
        _, two = await two_nodes(hosts)
        session = await open_session(two.node)
        await session.run("CREATE TABLE child (id INT REFERENCES t ON DELETE CASCADE)")
        await session.run("CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'")
        await session.all(f"SET isolation_mode = {mode}; SET lock_timeout = '1ms'")
        hosts.network.slow("b", "a", (5, 30))
        for text in ALONE:
            assert await state_of(session.all(text)) == "ok", text
            await trio.sleep(IDLE_S + 1 if "LOCK" in text else 0)

    simulate(body)


def test_nowait_outlasts_the_lease_of_a_dead_node():
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        await (await open_session(two.node)).run("SELECT * FROM t")
        hosts.kill(two)
        await (await open_session(one.node)).all("BEGIN; LOCK t NOWAIT; COMMIT")

    simulate(body)


def test_a_wait_for_another_session_gets_the_whole_time():
    async def body(hosts: Hosts) -> None:
        holder, waiter = [await open_session(host.node) for host in await two_nodes(hosts)]
        await waiter.all("SET isolation_mode = postgres; SET lock_timeout = '2500ms'")
        await holder.all("BEGIN; UPDATE t SET n = 1 WHERE id = 1; SELECT pg_advisory_lock(1)")
        waits = ("UPDATE t SET n = 2", "SELECT pg_advisory_lock(1)", "BEGIN; LOCK t", "ALTER TABLE t DROP n", "BEGIN; ALTER TABLE t DROP n")
        for text in waits:
            began = trio.current_time()
            assert await state_of(waiter.all(text)) == "55P03", text
            assert 2.5 <= trio.current_time() - began < 3, text
            await waiter.run("ROLLBACK")

    simulate(body)


def test_sessions_without_the_system_range_fail_together():
    async def lock(session, number, ends):
        ends.append((await state_of(session.run(f"SELECT pg_advisory_lock({number})")), trio.current_time()))

    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        sessions, ends = [await open_session(two.node) for _ in range(6)], []
        await sessions[0].run("SELECT pg_advisory_xact_lock(0)")
        hosts.kill(one)
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            for number, session in enumerate(sessions):
                nursery.start_soon(lock, session, number, ends)
        assert [state for state, _ in ends] == ["57P03"] * 6
        assert ends[-1][1] - began < 15

    simulate(body)
