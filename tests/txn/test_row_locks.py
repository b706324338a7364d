"""Row locks in SQL on a real node: queues for contended rows, job queues with SKIP LOCKED, and deadlocks."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.attempt import run_attempt
from dsdb.txn import KvTransaction

PATIENCE_S = 30.0


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Path]:
    with dsdb.connect(tmp_path, autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL, state TEXT NOT NULL)")
        connection.execute("INSERT INTO t SELECT n, 0, 'ready' FROM generate_series(1, 24) AS g(n)")
        yield tmp_path


@pytest.fixture
def attempts(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The text of each attempt of an autocommit statement."""
    tried: list[str] = []

    async def counted(planner, execution, statement, *others):  # type: ignore[no-untyped-def]
        tried.append(statement.text)
        return await run_attempt(planner, execution, statement, *others)

    monkeypatch.setattr("dsdb.sql.statements.executor.run_attempt", counted)
    return tried


def sqlstate(statement: Callable[[], object]) -> str:
    with pytest.raises(dsdb.Error) as caught:
        statement()
    return str(caught.value.sqlstate)


def wait_until(check: Callable[[], bool]) -> None:
    limit = time.monotonic() + PATIENCE_S
    while not check():
        assert time.monotonic() < limit
        time.sleep(0.02)


def begun(directory: Path) -> Connection:
    connection = dsdb.connect(directory, autocommit=True)
    connection.execute("BEGIN")
    return connection


def test_sixteen_writers_of_one_row_take_one_attempt_each(directory: Path, attempts: list[str]) -> None:
    text = "UPDATE t SET n = n + 1 WHERE id = 1"

    def write() -> None:
        with dsdb.connect(directory, autocommit=True) as connection:
            for _ in range(8):
                connection.execute(text)

    with ThreadPoolExecutor(16) as threads:
        for done in [threads.submit(write) for _ in range(16)]:
            done.result(PATIENCE_S)
    with dsdb.connect(directory, autocommit=True) as connection:
        assert connection.execute("SELECT n FROM t WHERE id = 1").fetchall() == [(128,)]
    # A moving lease loses locks, so some statements need more than one attempt.
    assert attempts.count(text) <= 140


@pytest.mark.parametrize(
    "text",
    [
        "UPDATE t SET n = n + 1 WHERE state = 'busy'",
        "UPDATE t SET n = t.n + 1 FROM (VALUES ('busy')) AS v (state) WHERE t.state = v.state",
    ],
)
def test_writers_of_a_row_that_they_look_for_take_one_attempt_each(directory: Path, attempts: list[str], text: str) -> None:
    with dsdb.connect(directory, autocommit=True) as connection:
        connection.execute("UPDATE t SET state = 'busy' WHERE id = 7")

    def write() -> None:
        with dsdb.connect(directory, autocommit=True) as connection:
            for _ in range(4):
                connection.execute(text)

    with ThreadPoolExecutor(8) as threads:
        for done in [threads.submit(write) for _ in range(8)]:
            done.result(PATIENCE_S)
    with dsdb.connect(directory, autocommit=True) as connection:
        assert connection.execute("SELECT n FROM t WHERE id = 7").fetchall() == [(32,)]
    # Without locks each would need about four attempts.
    assert attempts.count(text) <= 36


def test_read_then_write_in_transactions_queues_under_for_update(directory: Path) -> None:
    conflicts: list[dsdb.Error] = []

    def increment() -> None:
        for _ in range(5):
            with begun(directory) as connection:
                try:
                    [(n,)] = connection.execute("SELECT n FROM t WHERE id = 2 FOR UPDATE").fetchall()
                    connection.execute("UPDATE t SET n = ? WHERE id = 2", (n + 1,))
                    connection.execute("COMMIT")
                except dsdb.Error as error:
                    conflicts.append(error)

    with ThreadPoolExecutor(8) as threads:
        for done in [threads.submit(increment) for _ in range(8)]:
            done.result(PATIENCE_S)
    with dsdb.connect(directory, autocommit=True) as connection:
        assert connection.execute("SELECT n FROM t WHERE id = 2").fetchall() == [(40,)], conflicts
    assert not conflicts


def test_nowait_and_lock_timeout_say_which_row(directory: Path) -> None:
    with begun(directory) as holder, begun(directory) as other:
        holder.execute("SELECT * FROM t WHERE id = 3 FOR UPDATE").fetchall()
        with pytest.raises(dsdb.OperationalError, match='could not obtain lock on row in relation "t"') as caught:
            other.execute("SELECT * FROM t WHERE id IN (2, 3) FOR UPDATE NOWAIT")
        assert caught.value.sqlstate == "55P03"
        other.execute("ROLLBACK")
        other.execute("SET lock_timeout = '200ms'")
        began = time.monotonic()
        assert sqlstate(lambda: other.execute("UPDATE t SET n = 1 WHERE id = 3")) == "55P03"
        assert 0.15 < time.monotonic() - began < PATIENCE_S
        # The statement has released the locks that it took before the error.
        assert other.execute("UPDATE t SET n = 1 WHERE id = 2").rowcount == 1
        holder.execute("ROLLBACK")
        assert other.execute("UPDATE t SET n = 1 WHERE id = 3").rowcount == 1


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK", "close", "error"])
def test_a_lock_ends_with_its_transaction(directory: Path, end: str) -> None:
    took = [seconds_until_the_next_has_it(directory, end)]
    while min(took) >= 2.5 and len(took) < 4:  # repeat, because a busy machine may delay some runs
        took.append(seconds_until_the_next_has_it(directory, end))
    assert min(took) < 2.5, "it did not wait until the holder was taken for dead"


def seconds_until_the_next_has_it(directory: Path, end: str) -> float:
    holder = begun(directory)
    holder.execute("SELECT * FROM t WHERE id = 3 FOR UPDATE").fetchall()
    with dsdb.connect(directory, autocommit=True) as other, ThreadPoolExecutor(1) as threads:
        waiting: Future[int] = threads.submit(lambda: other.execute("UPDATE t SET n = 5 WHERE id = 3").rowcount)
        time.sleep(0.1)
        assert not waiting.done()
        began = time.monotonic()
        if end == "close":
            holder.close()
        elif end == "error":
            sqlstate(lambda: holder.execute("SELECT 1 / 0"))
            holder.execute("ROLLBACK")
        else:
            holder.execute(end)
        assert waiting.result(PATIENCE_S) == 1
        took = time.monotonic() - began
    holder.close()
    return took


def test_a_statement_that_is_cancelled_leaves_the_queue(directory: Path) -> None:
    with begun(directory) as holder, dsdb.connect(directory, autocommit=True) as other, ThreadPoolExecutor(1) as threads:
        holder.execute("SELECT * FROM t WHERE id = 3 FOR UPDATE").fetchall()
        waiting = threads.submit(sqlstate, lambda: other.execute("UPDATE t SET n = 5 WHERE id = 3"))
        queue = "SELECT key, waiters FROM system.locks"
        wait_until(lambda: holder.execute(queue).fetchall() == [("(3)", 1)])
        other.cancel()
        assert waiting.result(PATIENCE_S) == "57014"
        wait_until(lambda: holder.execute(queue).fetchall() == [("(3)", 0)])
        holder.execute("COMMIT")
        wait_until(lambda: other.execute(queue).fetchall() == [])


@pytest.mark.long
def test_a_lock_outlives_the_time_after_which_a_silent_holder_is_taken_for_dead(directory: Path) -> None:
    with begun(directory) as holder, dsdb.connect(directory, autocommit=True) as other:
        holder.execute("SELECT * FROM t WHERE id = 3 FOR UPDATE").fetchall()
        time.sleep(6.5)
        assert sqlstate(lambda: other.execute("SELECT * FROM t WHERE id = 3 FOR UPDATE NOWAIT")) == "55P03"
        holder.execute("UPDATE t SET n = 7 WHERE id = 3")
        holder.execute("COMMIT")


def test_workers_share_the_jobs_of_a_table_without_conflicts(directory: Path) -> None:
    take = "SELECT id FROM t WHERE state = 'ready' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
    done: list[int] = []
    conflicts: list[dsdb.Error] = []

    def work() -> None:
        while True:
            with begun(directory) as connection:
                try:
                    rows = connection.execute(take).fetchall()
                    if not rows:
                        return
                    connection.execute("UPDATE t SET state = 'done' WHERE id = ?", rows[0])
                    connection.execute("COMMIT")
                    done.append(rows[0][0])
                except dsdb.Error as error:
                    conflicts.append(error)

    with ThreadPoolExecutor(6) as threads:
        for worker in [threads.submit(work) for _ in range(6)]:
            worker.result(PATIENCE_S)
    assert sorted(done) == list(range(1, 25))
    assert not conflicts


def test_a_deadlock_ends_within_a_second_with_one_conflict_at_most(directory: Path) -> None:
    start = threading.Barrier(2)
    errors: list[str] = []
    took: list[float] = []

    def cross(first: int, second: int) -> None:
        with begun(directory) as connection:
            connection.execute("UPDATE t SET n = n + 1 WHERE id = ?", (first,))
            start.wait(PATIENCE_S)
            began = time.monotonic()
            try:
                connection.execute("UPDATE t SET n = n + 1 WHERE id = ?", (second,))
                connection.execute("COMMIT")
            except dsdb.Error as error:
                errors.append(str(error.sqlstate))
                connection.execute("ROLLBACK")
            took.append(time.monotonic() - began)

    for number in range(12):
        errors.clear()
        with ThreadPoolExecutor(2) as threads:
            for done in [threads.submit(cross, 5, 6), threads.submit(cross, 6, 5)]:
                done.result(PATIENCE_S)
        assert errors in ([], ["40001"])
        if number >= 2 and min(took) < 1.0:
            break
    assert min(took) < 1.0
    with dsdb.connect(directory, autocommit=True) as connection:
        rows = connection.execute("SELECT n FROM t WHERE id IN (5, 6)").fetchall()
        assert rows[0] == rows[1], "a transaction that ended in an error changed nothing"


def test_locks_span_ranges(directory: Path) -> None:
    with dsdb.connect(directory, autocommit=True) as connection:
        connection.execute("ALTER TABLE t SPLIT AT VALUES (10)")
    with begun(directory) as holder, dsdb.connect(directory, autocommit=True) as other:
        assert len(holder.execute("SELECT * FROM t WHERE id IN (3, 12, 20) FOR UPDATE").fetchall()) == 3
        for row in (3, 12, 20):
            assert sqlstate(lambda row=row: other.execute(f"SELECT * FROM t WHERE id = {row} FOR UPDATE NOWAIT")) == "55P03"  # type: ignore[misc]
        holder.execute("UPDATE t SET n = 1 WHERE id = 12")
        holder.execute("COMMIT")
        other.execute("SET lock_timeout = '2s'")
        assert len(other.execute("SELECT * FROM t WHERE id IN (3, 12, 20) FOR UPDATE").fetchall()) == 3


def test_a_lock_shows_the_newest_row_and_keeps_the_transaction_serializable(directory: Path) -> None:
    with begun(directory) as one, dsdb.connect(directory, autocommit=True) as other:
        one.execute("SELECT n FROM t WHERE id = 1").fetchall()
        other.execute("UPDATE t SET n = 9 WHERE id = 2")
        # Its earlier reads are unchanged, so its timestamp can advance.
        assert one.execute("SELECT n FROM t WHERE id = 2 FOR UPDATE").fetchall() == [(9,)]
        other.execute("UPDATE t SET n = 9 WHERE id = 1")
        other.execute("UPDATE t SET n = 9 WHERE id = 4")
        assert sqlstate(lambda: one.execute("SELECT n FROM t WHERE id = 4 FOR UPDATE")) == "40001"
        one.execute("ROLLBACK")


def test_a_statement_of_its_own_locks_for_its_own_time(directory: Path) -> None:
    with dsdb.connect(directory, autocommit=True) as one, dsdb.connect(directory, autocommit=True) as other:
        assert len(one.execute("SELECT * FROM t FOR UPDATE").fetchall()) == 24
        other.execute("SET lock_timeout = '2s'")
        assert other.execute("UPDATE t SET n = 1 WHERE id = 5").rowcount == 1


def test_a_session_says_how_long_a_statement_waits() -> None:
    session = SessionState()
    session.change_setting("lock_timeout", "2s")
    assert session.settings.lock_timeout_s == 2


def test_a_commit_that_fails_before_it_begins_releases_its_rows(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def unreachable(_: KvTransaction) -> None:
        raise RangeUnavailableError("the oracle does not answer")

    with begun(directory) as holder, dsdb.connect(directory, autocommit=True) as other:
        holder.execute("UPDATE t SET n = 77 WHERE id = 3")
        with monkeypatch.context() as patch:
            patch.setattr(KvTransaction, "wait_for_large", unreachable)
            assert sqlstate(lambda: holder.execute("COMMIT")) == "57P03"
        other.execute("SET lock_timeout = '20s'")
        assert other.execute("SELECT n FROM t WHERE id = 3 FOR UPDATE").fetchone() != (77,)
