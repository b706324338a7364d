"""Tables of schema `system` on an embedded node, and on three node processes of which some do not answer."""

import datetime as dt
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.cli.processes import ProcessCluster
from dsdb.driver.connection import Connection
from dsdb.session.session import Session
from tests.cluster.cut_cluster import SLEEP, wait_equal, wait_until


def rows(connection: Connection, sql: str) -> list[tuple[Any, ...]]:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def test_an_embedded_node_shows_its_transactions(tmp_path: Path) -> None:
    path = tmp_path / "store"
    with dsdb.connect(path, autocommit=True) as writer, dsdb.connect(path, autocommit=True) as looker:
        before = dt.datetime.now(dt.UTC) - dt.timedelta(seconds=1)
        writer.execute("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
        shown = "state, statement, writes, bytes > 20, started_at > $1, read_timestamp > $1, length(attempt)"
        others = f"SELECT {shown} FROM system.transactions WHERE statement NOT LIKE '%system.%'"

        def seen() -> list[tuple[Any, ...]]:
            with looker.cursor() as cursor:
                cursor.execute(others, (before,))
                return cursor.fetchall()

        assert seen() == []
        writer.execute("BEGIN")
        writer.execute("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
        assert seen() == [("idle", "INSERT INTO t VALUES (1, 'a'), (2, 'b')", 2, True, True, True, 32)]
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(rows, writer, SLEEP)
            wait_until(lambda: [row[:2] for row in seen()] == [("running", SLEEP)])
            writer.cancel()
            assert running.exception(timeout=10) is not None
        assert [row[0] for row in seen()] == ["failed"]
        writer.execute("ROLLBACK")
        assert seen() == []
        # The only transaction left is the query itself.
        assert rows(looker, "SELECT node_id, state FROM system.transactions") == [(1, "running")]


def test_lock_waits_name_waiter_and_holder(tmp_path: Path) -> None:
    blocked = """
        SELECT l.table_name, l.key, l.waiters, l.holder_node, l.held_since > t.started_at - INTERVAL '1 second',
            t.session_id, t.state, t.statement
        FROM system.locks l JOIN system.transactions t ON t.attempt = l.holder"""
    path = tmp_path / "store"
    with dsdb.connect(path, autocommit=True) as first, dsdb.connect(path, autocommit=True) as second, dsdb.connect(path) as looker:
        first.execute("CREATE TABLE t (a TEXT, b INT, PRIMARY KEY (a, b))")
        first.execute("INSERT INTO t VALUES ('x', 42)")
        take = "SELECT * FROM t WHERE a = 'x' AND b = 42 FOR UPDATE"
        first.execute("BEGIN")
        first.execute(take)
        assert rows(looker, blocked) == [("t", "(x, 42)", 0, 1, True, 1, "idle", take)]
        second.execute("BEGIN")
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(rows, second, take)
            try:
                wait_until(lambda: rows(looker, "SELECT waiters FROM system.locks") == [(1,)])
                activity = """
                    SELECT w.wait_event_type, h.wait_event_type, h.xact_start <= h.query_start, h.client_addr, pg_blocking_pids(h.pid)
                    FROM pg_stat_activity w JOIN pg_stat_activity h ON h.pid = ANY (pg_blocking_pids(w.pid))"""
                # A waiter leaves the queue for a moment whenever it repeats its request.
                wait_equal(lambda: rows(looker, activity), [("Lock", "Client", True, "127.0.0.1", [])])
                held = "SELECT granted, state FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE relation = 't'::regclass ORDER BY 1"
                wait_equal(lambda: rows(looker, held), [(False, "active"), (True, "idle in transaction")])
            finally:
                first.execute("COMMIT")  # or the pool would wait for ever
            assert waiting.result(timeout=10) == [("x", 42)]
        wait_until(lambda: rows(looker, blocked) == [("t", "(x, 42)", 0, 1, True, 2, "idle", take)])
        second.execute("ROLLBACK")
        wait_until(lambda: rows(looker, "SELECT * FROM system.locks") == [])


def test_a_statement_never_begins_before_its_transaction(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    info = Session.info
    monkeypatch.setattr(Session, "info", lambda self, node_id, now_us: info(self, node_id, now_us - 60_000_000))  # an old wall time
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        connection.execute("BEGIN")
        assert rows(connection, "SELECT xact_start <= query_start FROM pg_stat_activity WHERE pid = pg_backend_pid()") == [(True,)]


@pytest.mark.long
def test_system_tables_leave_out_nodes_that_do_not_answer(cluster: ProcessCluster) -> None:
    urls = [f"dsdb://{node.address}" for node in cluster.nodes]
    connections = [dsdb.connect(url, autocommit=True) for url in (*urls, urls[0])]
    first, second, third, writer = connections
    try:
        first.execute("CREATE TABLE shown (id INT PRIMARY KEY)")
        for number, connection in enumerate((second, third)):
            connection.execute("BEGIN")
            connection.execute(f"INSERT INTO shown VALUES ({number})")
        query = "SELECT node_id FROM system.transactions WHERE state = 'idle' ORDER BY node_id"

        def answer() -> tuple[list[tuple[Any, ...]], list[str]]:
            first.notices.clear()
            return rows(first, query), list(map(str, first.notices))

        # A node that is only busy is left out too.
        wait_equal(answer, ([(2,), (3,)], []))
        wait_until(lambda: len(rows(first, "SELECT * FROM system.nodes WHERE is_live")) == 3)
        wait_equal(lambda: rows(first, "SELECT count(*) FROM system.locks"), [(0,)])
        assert rows(third, "SELECT DISTINCT replicas FROM system.ranges") == [("{1,2,3}",)]
        # A node that hangs delays the query by a second and causes a notice.
        os.kill(cluster.nodes[2].pid, signal.SIGSTOP)
        try:
            wait_equal(answer, ([(2,)], ["node 3 did not answer: its rows are missing"]))
        finally:
            os.kill(cluster.nodes[2].pid, signal.SIGCONT)
        # System tables can be read without a quorum, although the oracle is unavailable.
        writer.execute("BEGIN")
        writer.execute("INSERT INTO shown VALUES (9)")
        for node in cluster.nodes[1:]:
            node.kill()
        with ThreadPoolExecutor(1) as pool:
            ending = pool.submit(writer.execute, "COMMIT")
            wait_until(lambda: rows(first, "SELECT statement FROM system.transactions WHERE state = 'committing'") == [("COMMIT",)])
            writer.cancel()
            assert isinstance(ending.exception(timeout=30), dsdb.Error)
        del first.notices[:]
        assert rows(first, query) == []
        assert len(first.notices) == 2
        assert rows(first, "SELECT value FROM system.settings WHERE name = 'timezone'") == [("UTC",)]
        assert rows(first, "SELECT count(*) FROM system.locks") == [(0,)]
    finally:
        for connection in connections:
            connection.close()


@pytest.mark.long
def test_ranges_are_complete_after_a_split_and_while_their_node_is_down(tmp_path: Path) -> None:
    with ProcessCluster(tmp_path, nodes=2) as cluster:
        holder, other = cluster.nodes
        with dsdb.connect(f"dsdb://{holder.address}", autocommit=True) as first, dsdb.connect(f"dsdb://{other.address}") as second:
            first.execute("CREATE TABLE t (id INT PRIMARY KEY)")
            described = "SELECT start_key, end_key FROM system.ranges ORDER BY range_id"
            assert rows(second, described) == [("/min", "/table"), ("/table", "/max")]
            first.execute("ALTER TABLE t SPLIT AT VALUES (5)")
            # The other node knows at most the left half of the split.
            whole = [("/min", "/table"), ("/table", "/table/t/1/5"), ("/table/t/1/5", "/max")]
            assert rows(second, described) == whole
            holder.kill()
            wait_until(lambda: rows(second, "SELECT node_id FROM system.nodes WHERE NOT is_live") == [(holder.node_id,)])
            led = "SELECT start_key, end_key, leaseholder, replicas FROM system.ranges ORDER BY range_id"
            assert rows(second, led) == [(start, end, None, f"{{{holder.node_id}}}") for start, end in whole]
            assert rows(second, "SELECT node_id, ranges FROM system.nodes ORDER BY 1") == [(holder.node_id, 3), (other.node_id, 0)]


def test_an_error_of_a_statement_is_the_same_at_every_gateway(cluster: ProcessCluster) -> None:
    """One node leads the table's range, so the other gateways receive the error in an RPC message."""
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute("CREATE TABLE faulty (a INT PRIMARY KEY, b INT)")
        connection.execute("INSERT INTO faulty VALUES (1, 0), (2, 1)")
    for node in cluster.nodes:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
            for sql, kind, sqlstate in (
                ("SELECT 10 / b FROM faulty", dsdb.DataError, "22012"),
                ("SELECT CAST(b + a * 100000 AS SMALLINT) FROM faulty", dsdb.DataError, "22003"),
            ):
                with pytest.raises(kind) as caught:
                    rows(connection, sql)
                assert caught.value.sqlstate == sqlstate


def test_a_split_is_an_event_and_its_table_counts_shared_ranges() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE z (id INT PRIMARY KEY)")
        connection.execute("ALTER TABLE t SPLIT AT VALUES (10), (20)")
        counts = rows(connection, "SELECT table_name, ranges, shared_ranges FROM system.table_ranges ORDER BY 1")
        assert counts == [("a", 1, 1), ("t", 3, 2), ("z", 1, 1)]
        events = "SELECT what FROM system.events WHERE kind = 'split'"
        wait_until(lambda: rows(connection, events) == [("ranges were split on request at 2 keys",)])
