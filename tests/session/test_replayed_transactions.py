"""Replays on a real node, through both protocols: locks, portals, many runs, the audit log and metrics."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import psycopg
import pytest
import trio

import dsdb
from dsdb.node.http.metrics import metrics
from dsdb.sql.session.context import execution
from tests.session.direct_scene import in_scene

TOUCH = "UPDATE shelves SET n = n + 1 WHERE id = 1"
VISIT = "INSERT INTO visits (shelf) SELECT id FROM shelves WHERE id = 1"


@contextmanager
def connections(scene) -> Iterator[tuple[psycopg.Connection, psycopg.Connection]]:
    url = f"postgresql://root@{scene.node.address}/defaultdb"
    with psycopg.connect(url, autocommit=True) as one, psycopg.connect(url, autocommit=True) as two:
        one.execute("CREATE TABLE shelves (id INT PRIMARY KEY, n INT); INSERT INTO shelves VALUES (1, 0), (2, 0)")
        one.execute("CREATE TABLE visits (id SERIAL PRIMARY KEY, shelf INT REFERENCES shelves)")
        yield one, two


@in_scene
async def test_transactions_that_read_a_row_and_count_it_up_all_get_through(scene):
    all_have_read = threading.Barrier(4)

    def visit(_: int) -> list[int]:
        numbers = []
        with psycopg.connect(f"postgresql://root@{scene.node.address}/defaultdb") as connection:
            for _ in range(5):
                numbers += connection.execute(f"{VISIT} RETURNING id").fetchone()
                all_have_read.wait(30)
                connection.execute(TOUCH)
                connection.commit()
        return numbers

    def work() -> None:
        with connections(scene) as (one, _):
            with ThreadPoolExecutor(4) as threads:
                numbers = sorted([number for found in threads.map(visit, range(4)) for number in found])
            assert one.execute("SELECT array_agg(id ORDER BY id), (SELECT max(n) FROM shelves) FROM visits").fetchone() == (numbers, 20)

    await trio.to_thread.run_sync(work)
    assert metrics(scene.parts)["txn_replays_succeeded"][1] >= 15


@in_scene
async def test_a_replayed_trigger_sees_the_query_of_its_statement(scene):
    def work() -> None:
        with connections(scene) as (one, two):
            one.execute("CREATE TABLE log (query TEXT)")
            body = "BEGIN INSERT INTO log VALUES (current_query()); RETURN NULL; END"
            one.execute(f"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS '{body}'")
            one.execute("CREATE TRIGGER note AFTER INSERT OR DELETE ON visits FOR EACH ROW EXECUTE FUNCTION note()")
            last = f"DELETE FROM visits; {TOUCH}"
            with one.transaction():
                one.execute(VISIT)
                two.execute(TOUCH)
                one.execute(last)
            assert one.execute("SELECT query FROM log ORDER BY 1").fetchall() == [(last,), (VISIT,)]

    await trio.to_thread.run_sync(work)
    assert metrics(scene.parts)["txn_replays_succeeded"][1] == 1


@in_scene
async def test_a_replay_keeps_locks_and_cursors_and_is_not_audited(scene):
    def work() -> None:
        with connections(scene) as (one, two):
            one.execute("SET CLUSTER SETTING audit_bytes = 1048576")
            one.execute("ALTER TABLE visits SET (audit = 'write')")
            with dsdb.connect(f"dsdb://root@{scene.node.address}/defaultdb") as native:
                native.cursor().executemany(VISIT.replace("1", "?"), [(1,)] * 3)
                two.execute(TOUCH)
            with one.transaction(), one.cursor("c") as cursor:
                one.execute("SELECT FROM shelves WHERE id = 2 FOR UPDATE")
                assert cursor.execute("SELECT id FROM shelves ORDER BY id").fetchone() == (1,)
                attempt = scene.parts.store.locks()[0][1].attempt
                two.execute(TOUCH)
                assert one.execute(f"{TOUCH} RETURNING n").fetchone() == (3,)
                assert [lock.attempt for _, lock in scene.parts.store.locks()] == [attempt] * 2
                assert cursor.fetchall() == [(2,)]
            assert one.execute("SELECT count(*) FROM visits").fetchone() == (3,)

    await trio.to_thread.run_sync(work)
    assert scene.parts.services.replays.succeeded == 2
    assert [event.kind for event in scene.parts.audit.recent()].count("write") == 3


@in_scene
async def test_a_replay_does_not_wait_long_for_a_lock_that_its_client_may_hold(scene):
    def work() -> None:
        with connections(scene) as (one, two):
            one.execute("BEGIN; UPDATE shelves SET n = n WHERE id = (SELECT 2 - n FROM shelves WHERE id = 1)")
            two.execute(TOUCH)
            two.execute(f"BEGIN; {TOUCH}")
            with pytest.raises(psycopg.errors.SerializationFailure) as caught:
                one.execute("COMMIT")
            assert f"(process {two.info.backend_pid}) wrote to the table with: {TOUCH}" in caught.value.diag.message_detail

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(execution, "REPLAY_WAIT_S", 0.05)
        await trio.to_thread.run_sync(work)


@in_scene
async def test_a_replayed_transaction_notifies_once(scene):
    def work() -> None:
        with connections(scene) as (one, two):
            one.execute("BEGIN; LISTEN c; NOTIFY c, 'a'; SAVEPOINT s; NOTIFY c, 'undone'; ROLLBACK TO s; SELECT pg_notify('c', 'b')")
            one.execute("SELECT pg_notify('c', n::text) FROM shelves WHERE id = 1; INSERT INTO visits (shelf) VALUES (2)")
            two.execute(TOUCH)
            one.execute("COMMIT")
            two.execute("NOTIFY c, 'end'")
            assert [found.payload for found in one.notifies(timeout=30, stop_after=4)] == ["a", "b", "1", "end"]

    await trio.to_thread.run_sync(work)


@in_scene
async def test_the_victim_of_a_deadlock_is_replayed_with_its_advisory_lock_taken_once(scene):
    both_have_a_row = threading.Barrier(2)

    def cross(connection: psycopg.Connection, first: int) -> list[object]:
        with connection.transaction():
            connection.execute("UPDATE shelves SET n = n + 1 WHERE id = %s RETURNING pg_advisory_lock(id)", [first])
            both_have_a_row.wait(30)
            connection.execute("UPDATE shelves SET n = n + 1 WHERE id = %s", [3 - first])
        return [connection.execute("SELECT pg_advisory_unlock(%s)", [first]).fetchone()[0] for _ in range(2)]

    def work() -> None:
        with connections(scene) as (one, two), ThreadPoolExecutor(2) as threads:
            assert list(threads.map(cross, (one, two), (1, 2))) == [[True, False]] * 2
            assert one.execute("SELECT n FROM shelves").fetchall() == [(2,), (2,)]

    await trio.to_thread.run_sync(work)
    assert scene.parts.services.replays.succeeded >= 1


@in_scene
async def test_a_replayed_statement_keeps_its_own_timestamp(scene):
    def work() -> None:
        with connections(scene) as (one, two):
            one.execute("CREATE TABLE log (n INT, at TIMESTAMPTZ DEFAULT statement_timestamp(), began TIMESTAMPTZ DEFAULT now())")
            with one.transaction():
                one.execute(VISIT)
                seen = [one.execute("INSERT INTO log (n) VALUES (%s) RETURNING at, began", (n,)).fetchone() for n in (1, 2)]
                two.execute(TOUCH)
                one.execute(TOUCH)
            assert one.execute("SELECT at, began FROM log ORDER BY n").fetchall() == seen
            assert seen[0][1] == seen[1][1] < seen[0][0] < seen[1][0]
            assert one.execute("SELECT statement_timestamp() = now()").fetchone() == (True,)

    await trio.to_thread.run_sync(work)
    assert metrics(scene.parts)["txn_replays_succeeded"][1] == 1
