"""`executemany`: its runs share commits in autocommit, and errors and cancellations leave a known part of them."""

import itertools
import re
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.parameters.pipelines import CHUNK_ROWS, PIPELINE_ROWS_MAX
from dsdb.session.native.runs import FEW_RUNS

ROWS = 300


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    path = str(tmp_path_factory.mktemp("executemany"))
    with dsdb.connect(path):
        yield path


@pytest.fixture
def connection(directory: str) -> Iterator[Connection]:
    with dsdb.connect(directory, autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT CHECK (n >= 0), code INT UNIQUE)")
        opened.execute(f"INSERT INTO t SELECT i, 0, i FROM generate_series(0, {ROWS - 1}) AS g(i)")
        yield opened
        opened.execute("DROP TABLE t CASCADE")


def changed(connection: Connection) -> list[int]:
    return [row[0] for row in connection.execute("SELECT id FROM t WHERE n > 0 ORDER BY id").fetchall()]


def wait_for_a_waiter(connection: Connection) -> None:
    while not connection.execute("SELECT 1 FROM system.locks WHERE waiters > 0").fetchall():
        time.sleep(0.01)


@pytest.fixture
def commits(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """The transactions that commit from now on."""
    from dsdb.txn import KvTransaction

    found, commit = list[object](), KvTransaction.commit
    monkeypatch.setattr(KvTransaction, "commit", lambda txn, **options: found.append(txn) or commit(txn, **options))
    return found


def test_runs_share_commits_and_see_each_other(connection: Connection, commits: list[object]) -> None:
    cursor = connection.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", [(number // 3,) for number in range(ROWS)] + [(-1,)])
    assert cursor.rowcount == ROWS
    assert not connection.in_transaction
    assert len(commits) < ROWS / 4
    assert connection.execute("SELECT n, count(*) FROM t GROUP BY n ORDER BY n").fetchall() == [(0, 200), (3, 100)]


@pytest.mark.parametrize("failing", [0, 1, 57, 200])
@pytest.mark.parametrize(("wrong", "sqlstate"), [((-1, None), "23514"), ((1, ROWS - 1), "23505"), ((2**40, None), "22003")])
def test_the_runs_before_a_failure_stay_and_the_later_ones_do_not_run(
    connection: Connection, failing: int, wrong: tuple, sqlstate: str
) -> None:
    rows = [(*(wrong if number == failing else (1, ROWS + number)), number) for number in range(ROWS)]
    with pytest.raises(dsdb.DatabaseError) as caught:
        connection.cursor().executemany("UPDATE t SET n = ?, code = coalesce(?::INT, code) WHERE id = ?", rows)
    assert caught.value.sqlstate == sqlstate
    assert caught.value.rows_done == failing
    assert not connection.in_transaction
    assert changed(connection) == list(range(failing))


@pytest.mark.parametrize(("count", "failing"), [(10, 9), (200, 150), (1200, 1100)])
@pytest.mark.parametrize("wrong", [(0, 0), (-1, "x"), (-1, object()), (-1,)], ids=["duplicate", "text", "object", "short"])
def test_an_insert_can_be_resumed_at_rows_done(connection: Connection, count: int, failing: int, wrong: tuple) -> None:
    rows = [(ROWS + number, 1) for number in range(count)]
    with pytest.raises(dsdb.Error) as caught:
        connection.cursor().executemany("INSERT INTO t (id, n) VALUES (?, ?)", [*rows[:failing], wrong, *rows[failing + 1 :]])
    connection.cursor().executemany("INSERT INTO t (id, n) VALUES (?, ?)", rows[caught.value.rows_done :])
    assert changed(connection) == [row[0] for row in rows]


def test_a_deferred_constraint_must_hold_after_each_run(connection: Connection) -> None:
    connection.execute("CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    connection.execute("INSERT INTO child VALUES (1, 1)")
    with pytest.raises(dsdb.IntegrityError):
        connection.cursor().executemany("UPDATE child SET parent = ? WHERE id = 1", [(2,), (-5,), (3,), (4,)])
    assert connection.execute("SELECT parent FROM child").fetchall() == [(2,)]
    connection.execute("DROP TABLE child")


def test_a_locked_row_holds_up_only_the_runs_from_its_own_on(connection: Connection, directory: str) -> None:
    rows = [(number,) for number in range(16)]
    with dsdb.connect(directory) as holder:
        holder.execute("SELECT * FROM t WHERE id = 10 FOR UPDATE")
        connection.execute("SET lock_timeout = '50ms'")
        with pytest.raises(dsdb.OperationalError, match="lock timeout"):
            connection.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", rows)
    assert changed(connection) == list(range(10))


def test_few_runs_before_a_locked_row_commit_alone(connection: Connection, directory: str, commits: list[object]) -> None:
    rows = [(number % 10,) for number in range(4 * FEW_RUNS + 5)] + [(10,)]
    with dsdb.connect(directory) as holder:
        holder.execute("SELECT * FROM t WHERE id = 10 FOR UPDATE")
        connection.execute("SET lock_timeout = '50ms'")
        with pytest.raises(dsdb.OperationalError, match="lock timeout") as caught:
            connection.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", rows)
    assert connection.execute("SELECT sum(n) FROM t").fetchone() == (caught.value.rows_done,) == (len(rows) - 1,)
    assert len(commits) < FEW_RUNS / 4


def test_a_node_without_many_runs_gets_a_message_for_each_row(directory: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.session.native.handshake.RUNS_MAX", 1)
    monkeypatch.setattr("dsdb.session.native.runs.RUNS_MAX", 1)
    with dsdb.connect(directory, autocommit=True) as old:
        old.execute("CREATE TEMPORARY TABLE one AS SELECT 0 AS n")
        with pytest.raises(dsdb.DataError) as caught:
            old.cursor().executemany("UPDATE one SET n = n + 6 / ?", [(1,), (2,), (3,), (0,), (6,)])
        assert caught.value.rows_done == 3
        assert old.execute("SELECT n FROM one").fetchall() == [(11,)]


def test_each_run_finds_a_table_empty_that_commits_empty(directory: str) -> None:
    with dsdb.connect(directory, autocommit=True) as own:
        own.execute("CREATE TEMPORARY TABLE brief (id INT PRIMARY KEY) ON COMMIT DELETE ROWS")
        assert own.cursor().executemany("INSERT INTO brief VALUES (1 + ?)", [(1,), (1,), (1,)]).rowcount == 3


def test_a_failure_among_flushed_runs_keeps_the_earlier_ones(connection: Connection) -> None:
    connection.execute("ALTER TABLE t ADD COLUMN body TEXT")
    rows = [(1 if number < 11 else -5, 1 << 20, number % 10) for number in range(14)]
    with pytest.raises(dsdb.IntegrityError) as caught:
        connection.cursor().executemany("UPDATE t SET n = n + ?, body = repeat('x', ?) WHERE id = ?", rows)
    assert caught.value.rows_done == 11
    assert connection.execute("SELECT sum(n), count(body) FROM t").fetchone() == (11, 10)


def test_statistics_count_each_run(connection: Connection) -> None:
    connection.cursor().executemany("UPDATE t SET n = 1 + n WHERE id = ?", [(number,) for number in range(ROWS)])
    found = connection.execute("SELECT runs FROM system.statement_statistics WHERE statement = 'UPDATE t SET n = ? + n WHERE id = ?'")
    assert found.fetchall() == [(ROWS,)]


@pytest.mark.parametrize("wrong", [object(), "\ud800"], ids=["object", "surrogate"])
def test_the_chunks_before_a_value_that_cannot_be_sent_are_committed(connection: Connection, wrong: object) -> None:
    rows = [(wrong if number == CHUNK_ROWS + 1 else "1", number) for number in range(ROWS)]
    with pytest.raises(dsdb.Error) as caught:
        connection.cursor().executemany("UPDATE t SET n = ? WHERE id = ?", rows)
    assert caught.value.rows_done == CHUNK_ROWS
    assert changed(connection) == list(range(CHUNK_ROWS))


def test_concurrent_calls_lose_no_update(connection: Connection, directory: str) -> None:
    def add(numbers: list[int]) -> None:
        with dsdb.connect(directory, autocommit=True) as own:
            own.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", [(number,) for number in numbers * 3])

    threads = [threading.Thread(target=add, args=(list(range(40))[::step],)) for step in (1, -1, 1)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert connection.execute("SELECT min(n), max(n) FROM t WHERE id < 40").fetchone() == (9, 9)


@pytest.mark.parametrize("autocommit", [True, False])
def test_cancel_stops_a_run_that_waits_behind_finished_ones(connection: Connection, directory: str, autocommit: bool) -> None:
    with dsdb.connect(directory) as holder, dsdb.connect(directory, autocommit=autocommit) as runner:
        holder.execute("SELECT * FROM t WHERE id = 1 FOR UPDATE")
        runner.execute("SET lock_timeout = '30s'")

        def cancel_when_it_waits() -> None:
            wait_for_a_waiter(connection)
            runner.cancel()

        canceller = threading.Thread(target=cancel_when_it_waits, daemon=True)
        canceller.start()
        with pytest.raises(dsdb.OperationalError) as caught:
            runner.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", [(0,), (1,), (2,), (3,)])
        canceller.join()
        assert caught.value.sqlstate == "57014"
        runner.rollback()
        assert changed(runner) == ([0] if autocommit else [])


@pytest.mark.parametrize("timeout", ["0", "30s"], ids=["together", "alone"])
def test_cancel_in_the_middle_leaves_rows_done_committed(connection: Connection, directory: str, timeout: str) -> None:
    with dsdb.connect(directory, autocommit=True) as runner:
        runner.execute(f"SET statement_timeout = '{timeout}'")

        def cancel_when_it_has_begun() -> None:
            while not changed(connection):
                time.sleep(0.01)
            runner.cancel()

        canceller = threading.Thread(target=cancel_when_it_has_begun, daemon=True)
        canceller.start()
        with pytest.raises(dsdb.OperationalError, match="user request") as caught:
            runner.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", itertools.cycle(zip(range(ROWS))))
        canceller.join()
        assert runner.execute("SELECT sum(n) FROM t").fetchone() == (caught.value.rows_done,)


def test_the_outcome_is_known_if_the_node_ends_the_session(connection: Connection, directory: str) -> None:
    with dsdb.connect(directory) as holder, dsdb.connect(directory, autocommit=True) as runner:
        holder.execute("SELECT * FROM t WHERE id = 1 FOR UPDATE")
        (pid,) = runner.execute("SELECT pg_backend_pid()").fetchone()

        def end_when_it_waits() -> None:
            wait_for_a_waiter(connection)
            connection.execute("SELECT pg_terminate_backend(?)", [pid])

        ender = threading.Thread(target=end_when_it_waits, daemon=True)
        ender.start()
        with pytest.raises(dsdb.OperationalError) as caught:
            runner.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", [(0,), (1,), (2,), (3,)])
        ender.join()
    assert (caught.value.sqlstate, caught.value.rows_done) == ("57P01", 1)
    assert changed(connection) == [0]


def test_cancel_between_two_groups_stops_the_later_ones(connection: Connection) -> None:
    def rows() -> Iterator[tuple[int]]:
        yield from ((number,) for number in range(100 - PIPELINE_ROWS_MAX, 100))
        connection.cancel()
        yield from ((number,) for number in range(100, ROWS))

    with pytest.raises(dsdb.OperationalError, match="user request"):
        connection.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", rows())
    assert changed(connection) == list(range(100))
    assert connection.cursor().executemany("UPDATE t SET n = 0 WHERE id = ?", [(0,), (1,)]).rowcount == 2


@pytest.mark.parametrize(("count", "can_commit"), [(3, True), (CHUNK_ROWS + 3, False)])
def test_a_transaction_cannot_commit_a_part_of_the_rows(connection: Connection, directory: str, count: int, can_commit: bool) -> None:
    def rows() -> Iterator[tuple[int]]:
        yield from ((number,) for number in range(count))
        raise KeyError("no such column in the file")

    with dsdb.connect(directory) as runner:
        runner.execute("SELECT 1 FROM t")
        with pytest.raises(KeyError):
            runner.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = ?", rows())
        with nullcontext() if can_commit else pytest.raises(dsdb.ProgrammingError, match=r"rolled back.*no such column in the file"):
            runner.commit()
    assert changed(connection) == []


def test_commit_after_a_failure_names_its_cause(connection: Connection, directory: str) -> None:
    with dsdb.connect(directory) as runner:
        with pytest.raises(dsdb.IntegrityError) as failure:
            runner.cursor().executemany("UPDATE t SET n = ? WHERE id = 1", [(1,), (-1,)])
        assert failure.value.rows_done is None
        with pytest.raises(dsdb.ProgrammingError) as caught:
            runner.commit()
    assert isinstance(caught.value.__cause__, dsdb.IntegrityError)
    assert caught.value.__cause__.sqlstate == "23514"


def test_returning_runs_for_all_rows_and_a_query_is_refused(connection: Connection) -> None:
    connection.execute("INSERT INTO t SELECT i, 0, i FROM generate_series(?, 4999) AS g(i)", [ROWS])
    cursor = connection.cursor().executemany("UPDATE t SET n = n + 1 WHERE id < ? RETURNING id", [(1,), (5000,), (2,)])
    assert cursor.rowcount == 5003
    assert connection.execute("SELECT sum(n) FROM t").fetchone() == (5003,)
    with pytest.raises(dsdb.ProgrammingError, match="give no rows"):
        cursor.executemany("SELECT n FROM t WHERE id = ?", [(1,), (2,)])


def test_a_text_of_several_statements_runs_whole_each_time(connection: Connection) -> None:
    connection.cursor().executemany("UPDATE t SET n = n + 1 WHERE id = 0; UPDATE t SET n = n * 2 WHERE id = 0", [()] * 3)
    assert connection.execute("SELECT n FROM t WHERE id = 0").fetchone() == (14,)


def test_an_iterator_may_reuse_its_row_and_its_values(connection: Connection) -> None:
    def rows(row: list | dict) -> Iterator[list | dict]:
        tags, (key, value) = [], list(row) if isinstance(row, dict) else (1, 0)
        for number in range(3):
            tags.append(number)
            row[key], row[value] = number, tags
            yield row

    connection.execute("ALTER TABLE t ADD COLUMN tags INT[]")
    for text, row in (("? WHERE id = ?", [0, 0]), (":tags WHERE id = :id", {"id": 0, "tags": 0})):
        connection.execute("UPDATE t SET tags = NULL")
        connection.cursor().executemany(f"UPDATE t SET tags = {text}", rows(row))
        # So many rows come as Arrow batches, and their arrays are lists too.
        assert connection.execute("SELECT tags FROM t ORDER BY id").fetchall()[:4] == [([0],), ([0, 1],), ([0, 1, 2],), (None,)]


def test_an_error_of_the_iterator_tells_how_many_rows_are_committed(connection: Connection) -> None:
    with pytest.raises(ZeroDivisionError) as caught:
        connection.cursor().executemany("UPDATE t SET n = ? WHERE id = ?", ((1 + 0 // (280 - key), key) for key in range(ROWS)))
    assert caught.value.rows_done > 0
    assert changed(connection) == list(range(caught.value.rows_done))


def test_commit_names_the_row_that_failed_and_not_those_after_it(connection: Connection) -> None:
    connection.autocommit = False
    with pytest.raises(dsdb.IntegrityError):
        connection.cursor().executemany("UPDATE t SET n = ? WHERE id = ?", [(-1, 0), (None, 1)])
    with pytest.raises(dsdb.ProgrammingError, match="violates check constraint"):
        connection.commit()
    connection.autocommit = True


@pytest.mark.parametrize(("count", "failing"), [(1, 0), (10, 9), (200, 150), (3000, 2500)])
@pytest.mark.parametrize("wrong", [("1",), (object(), 1), ("\0", 1), ("\ud800", 1)], ids=["short", "object", "nul", "surrogate"])
@pytest.mark.parametrize("sql", ["INSERT INTO named (body, id) VALUES (?, ?)", "UPDATE named SET body = ? WHERE id = ?"])
def test_a_row_that_cannot_be_sent_is_named(directory: str, sql: str, count: int, failing: int, wrong: tuple) -> None:
    rows = [wrong if number == failing else ("text", number) for number in range(count)]
    with dsdb.connect(directory) as own:
        own.execute("CREATE TEMPORARY TABLE named (id INT PRIMARY KEY, body TEXT)")
        with pytest.raises(dsdb.Error) as caught:
            own.cursor().executemany(sql, iter(rows))
        own.rollback()
    assert re.findall(r"[Rr]ow (\d+)", str(caught.value)) == [str(failing + 1)]


@pytest.mark.parametrize(
    ("sql", "good", "wrong"),
    [
        ("UPDATE t SET n = 1 WHERE id = :id", {"id": 1}, {"di": 1}),
        ("UPDATE t SET n = 1 WHERE id = :id", {"id": 1}, (1,)),
        ("UPDATE t SET n = 1 WHERE id = ?", (1,), {"id": 1}),
        ("UPDATE t SET n = 1 WHERE id = ?", (1,), 1),
        ("WITH w AS (SELECT 1) UPDATE t SET n = 1 WHERE id = ?", (1,), (object(),)),
        ("WITH w AS (SELECT 1) UPDATE t SET n = 1 WHERE id = ?", (1,), ()),
    ],
)
def test_a_row_of_the_wrong_shape_is_named(connection: Connection, sql: str, good: object, wrong: object) -> None:
    with pytest.raises(dsdb.ProgrammingError) as caught:
        connection.cursor().executemany(sql, [good, good, wrong, good])
    assert caught.value.detail == "Row 3 of executemany."


def test_messages_about_one_value_or_row_use_the_singular(connection: Connection) -> None:
    with pytest.raises(dsdb.ProgrammingError, match="a row has 1 value, the statement 2 parameters"):
        connection.cursor().executemany("INSERT INTO t (id, n) VALUES (?, ?)", [(-1,)])
    with pytest.raises(dsdb.IntegrityError) as caught:
        connection.cursor().executemany("UPDATE t SET n = ? WHERE id = 1", [(1,), (-1,)])
    assert caught.value.__notes__ == ["The first row of executemany is committed."]
