"""Graphs of stages on three node processes with little memory: who works, and what is left after a cancel or the loss of a node."""

import contextlib
import signal
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.driver.connection import Connection
from tests.cluster.cut_cluster import ask, restore, wait_equal, wait_until
from tests.cluster.exchange_node import State, Task

pytestmark = pytest.mark.long

LAUNCHER = (sys.executable, "-m", "tests.cluster.exchange_node")
MEMORY_MIB = 64
OPTIONS = ("--query-memory", str(MEMORY_MIB))
ROWS = 260_000
TABLES = f"""
    CREATE TABLE events (id INT PRIMARY KEY, actor INT, day INT);
    INSERT INTO events SELECT g, CASE WHEN g % 10 = 0 THEN g ELSE 1 END, g % 5 FROM generate_series(0, {ROWS - 1}) AS g;
    CREATE TABLE notes (id INT PRIMARY KEY, v VECTOR(2));
    INSERT INTO notes SELECT g, ARRAY[g, 1] FROM generate_series(0, 299) AS g;
    CREATE TABLE flagged (id INT PRIMARY KEY, event INT);
    INSERT INTO flagged SELECT g, 100000 + 100 * g FROM generate_series(0, 299) AS g;
    ANALYZE
"""
JOIN = "SELECT count(*), sum(b.day) FROM events a JOIN events b ON a.id + 5 = b.id"
JOINED = [(ROWS - 5, 2 * (ROWS - 5))]
SCAN = "SELECT count(*) FROM events a JOIN (VALUES (0), (1)) b (day) ON a.day = b.day"
SCANNED = [(ROWS * 2 // 5,)]

Nodes = Sequence[NodeProcess]


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with ProcessCluster(tmp_path_factory.mktemp("exchanges"), launcher=LAUNCHER, options=OPTIONS) as cluster:
        cluster.wait_replicated(3)
        with connect(cluster.nodes[0], "auto") as connection:
            for text in TABLES.split(";"):
                connection.execute(text)
        yield cluster.nodes
        cluster.kill()


@pytest.fixture
def nodes(started: Nodes) -> Iterator[Nodes]:
    """Three nodes that all work for the first one.  No test leaves anything on them."""
    wait_until(lambda: all(scanned_rows(started)))
    yield started
    restore(started)
    wait_nothing_is_kept(started)


def connect(node: NodeProcess, distribute: str = "always") -> Connection:
    connection = dsdb.connect(f"dsdb://{node.address}", autocommit=True)
    connection.execute(f"SET executor = engine; SET distribute = {distribute}")
    return connection


def file_of(node: NodeProcess, suffix: str) -> Path:
    assert node.store is not None
    return node.store.with_suffix(f".{suffix}")


def state_of(node: NodeProcess) -> State:
    """Return a state that the node writes after this call."""
    now, found = time.time(), list[State]()
    wait_until(lambda: found.append(msgspec.json.decode(file_of(node, "state").read_bytes(), type=State)) or found[-1].at > now)
    return found[-1]


@contextlib.contextmanager
def hindered(node: NodeProcess, how: str) -> Iterator[None]:
    file_of(node, how).touch()
    try:
        yield
    finally:
        file_of(node, how).unlink()


def tasks_of(nodes: Nodes, sql: str, expected: object, distribute: str = "always") -> list[list[Task]]:
    """Check the rows of a query at the first node, and return the tasks that each node has run for it."""
    before = [len(state_of(node).tasks) for node in nodes]
    with connect(nodes[0], distribute) as connection:
        assert connection.execute(sql).fetchall() == expected
    return [state_of(node).tasks[count:] for node, count in zip(nodes, before)]


def scanned_rows(nodes: Nodes) -> list[int]:
    return [sum(task.rows_read for task in own if task.is_scan) for own in tasks_of(nodes, SCAN, SCANNED)]


def wait_nothing_is_kept(nodes: Nodes) -> None:
    def kept_by(node: NodeProcess) -> tuple[object, ...]:
        state, maps = state_of(node), Path(f"/proc/{node.pid}/maps")
        assert node.store is not None
        mapped = [line for line in maps.read_text().splitlines() if "/rows-" in line] if maps.exists() else []
        return state.kept_stages, state.running_tasks, state.memory_bytes, [*node.store.rglob("rows-*"), *mapped]

    wait_equal(lambda: [kept_by(node) for node in nodes], [(0, 0, 0, [])] * len(nodes))


@contextlib.contextmanager
def held_join(nodes: Nodes, held: NodeProcess) -> Iterator[tuple[Connection, Future[list[tuple[object, ...]]]]]:
    """Begin JOIN at the first node, and stop it after its scans."""
    with connect(nodes[0]) as connection, ThreadPoolExecutor(1) as threads, hindered(held, "hold"):
        rows = threads.submit(lambda: connection.execute(JOIN).fetchall())
        wait_until(lambda: state_of(held).held_tasks > 0 and any(state_of(node).kept_stages for node in nodes[1:]))
        yield connection, rows


# ---- Who works ----


def test_the_nodes_share_the_rows_that_join_keys_leave(nodes: Nodes) -> None:
    sql = "SELECT count(*), min(e.id), max(e.id) FROM events e JOIN flagged f ON f.event = e.id WHERE f.id < 250"
    tasks = tasks_of(nodes, sql, [(250, 100_000, 124_900)])
    read = [sum(task.rows_read for task in own if task.is_scan) for own in tasks]
    assert all(5_000 < rows < 14_000 for rows in read), read


def test_all_nodes_join_group_and_sort(nodes: Nodes) -> None:
    ranked = "SELECT sum(n) FROM (SELECT rank() OVER (PARTITION BY id % 1000 ORDER BY id) AS n FROM events) AS ranked"
    for sql, expected in {
        JOIN: JOINED,
        ranked: [(1000 * sum(range(ROWS // 1000 + 1)),)],
        "SELECT count(*) FROM (SELECT actor FROM events GROUP BY actor HAVING count(*) = 1) AS once": [(ROWS // 10,)],
        "SELECT id FROM events WHERE id % 100 = 0 ORDER BY -id": [(id_,) for id_ in reversed(range(0, ROWS, 100))],
    }.items():
        for own in tasks_of(nodes, sql, expected):
            assert {task.is_scan for task in own if task.rows_read} == {True, False}, sql


def test_only_a_large_query_leaves_its_gateway(nodes: Nodes) -> None:
    assert tasks_of(nodes, JOIN, JOINED, "auto") == [[], [], []]
    large = "SELECT count(*) FROM events a JOIN events b USING (id) JOIN events c USING (id) JOIN events d USING (id)"
    assert all(tasks_of(nodes, large, [(ROWS,)], "auto"))
    assert tasks_of(nodes, large, [(ROWS,)], "never") == [[], [], []]


def test_all_nodes_see_the_transactions_own_rows(nodes: Nodes) -> None:
    with connect(nodes[0]) as connection:
        connection.execute(f"BEGIN; INSERT INTO events VALUES ({ROWS}, 0, 7); DELETE FROM events WHERE id IN (0, {ROWS // 2})")
        assert connection.execute(JOIN).fetchall() == [(ROWS - 5 + 1 - 3, 2 * (ROWS - 5) + 7)]
        connection.execute("ROLLBACK")


def test_other_nodes_send_only_their_nearest_rows(nodes: Nodes) -> None:
    for source in ("notes", "notes JOIN events USING (id)"):
        tasks = tasks_of(nodes, f"SELECT id FROM {source} ORDER BY v <-> '[250.2,0]' LIMIT 2", [(250,), (251,)])
        assert [own[-1].rows_given for own in tasks] == [2, 2, 2]


def test_a_very_common_key_is_spread(nodes: Nodes) -> None:
    tasks = tasks_of(nodes, "SELECT count(*), sum(b.day) FROM events a JOIN events b ON a.actor = b.id", [(ROWS, ROWS * 9 // 10)])
    received = [sum(task.rows_read for task in own if not task.is_scan) for own in tasks]
    assert sum(received) >= ROWS
    assert max(received) < ROWS * 9 // 10 + ROWS // 8, "one node has all rows of the key, and its share of the other side"


def test_rows_beyond_the_memory_go_to_files(nodes: Nodes) -> None:
    wide = "WITH wide AS MATERIALIZED (SELECT id, repeat(lpad(id::text, 10, '0'), 50) AS long FROM events)"
    before = sum(state_of(node).spilled_bytes for node in nodes)
    tasks_of(nodes, f"{wide} SELECT count(*), sum(length(a.long || b.id % 10)) FROM wide a JOIN wide b USING (id)", [(ROWS, ROWS * 501)])
    assert sum(state_of(node).spilled_bytes for node in nodes) - before > MEMORY_MIB << 20
    assert all(0 < state_of(node).memory_bytes_max <= MEMORY_MIB << 20 for node in nodes)


def test_a_slow_node_gets_less(nodes: Nodes) -> None:
    # The first node would remember the slowness in other tests.
    gateway, other, slow = nodes[1], nodes[0], nodes[2]
    with hindered(slow, "slow"):
        wait_until(lambda: 0 < scanned_rows([gateway, other, slow])[2] < ROWS / 5)


def test_a_busy_node_gets_less(nodes: Nodes) -> None:
    busy, is_over = nodes[2], threading.Event()

    def run_statements() -> None:
        with dsdb.connect(f"dsdb://{busy.address}", autocommit=True) as connection:
            while not is_over.wait(0.01):
                connection.execute("SELECT 1")

    def gets_less() -> bool:
        rows = scanned_rows(nodes)
        return busy.node_id in state_of(nodes[0]).busy_nodes and rows[2] < 0.3 * ROWS

    with ThreadPoolExecutor(16) as threads, hindered(busy, "busy"):
        clients = [threads.submit(run_statements) for _ in range(16)]
        try:
            wait_until(gets_less)
        finally:
            is_over.set()
        assert [client.result() for client in clients]


def test_another_region_is_avoided(nodes: Nodes) -> None:
    far = nodes[2]
    try:
        far.kill()
        far._options = (*OPTIONS, "--locality", "region=far")
        restore(nodes)
        wait_until(lambda: "far" in str(ask(f"dsdb://{nodes[0].address}", "SELECT locality FROM system.nodes")))
        wait_equal(lambda: [bool(own) for own in tasks_of(nodes, JOIN, JOINED)], [True, True, False])
        assert [bool(own) for own in tasks_of(nodes[::-1], JOIN, JOINED)] == [True, False, False]
    finally:
        far.kill()
        far._options = OPTIONS


# ---- Faults ----


def test_a_cancel_frees_everything_on_all_nodes(nodes: Nodes) -> None:
    with held_join(nodes, nodes[2]) as (connection, rows):
        connection.cancel()
        assert getattr(rows.exception(), "sqlstate", None) == "57014"
        wait_nothing_is_kept(nodes)


def test_a_query_goes_on_without_a_killed_node(nodes: Nodes) -> None:
    with held_join(nodes, nodes[2]) as (_, rows):
        nodes[2].kill()
        assert rows.result() == JOINED
    wait_nothing_is_kept(nodes[:2])


def test_a_query_goes_on_without_a_stopped_node(nodes: Nodes) -> None:
    with held_join(nodes, nodes[2]) as (_, rows):
        nodes[2].send_signal(signal.SIGSTOP)
        try:
            assert rows.result(timeout=60) == JOINED
        finally:
            nodes[2].send_signal(signal.SIGCONT)
        wait_nothing_is_kept(nodes)


def test_the_rows_of_a_killed_gateway_are_dropped(nodes: Nodes) -> None:
    with held_join(nodes, nodes[2]) as (_, rows):
        nodes[0].kill()
        assert isinstance(rows.exception(), dsdb.OperationalError)
        wait_nothing_is_kept(nodes[1:])
