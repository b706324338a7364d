"""The driver raises the right error when a statement is cancelled, times out or loses its node."""

import threading
import time
from collections.abc import Iterator

import psycopg
import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from tests.cluster.cut_cluster import cancelling, wait_equal, wait_until

LONG = "SELECT count(*) FROM generate_series(1, 200000) AS a(x), generate_series(1, 200000) AS b(y) WHERE a.x + b.y = 3"
"""A query that runs for minutes and that DuckDB can interrupt."""
PATIENCE_S = 15.0


@pytest.fixture(scope="module")
def lasting(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    node = NodeProcess(tmp_path_factory.mktemp("lasting") / "store").start()
    yield node
    node.kill()


@pytest.fixture
def node(lasting: NodeProcess) -> Iterator[NodeProcess]:
    """A node that a test may stop.  It is restarted for the next test."""
    yield lasting
    if not lasting.is_running:
        lasting.start()


def test_a_statement_is_cancelled_from_another_thread_and_the_connection_goes_on(node: NodeProcess) -> None:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        began = time.monotonic()
        with cancelling(connection, f"dsdb://{node.address}", LONG), pytest.raises(dsdb.OperationalError) as caught:
            connection.execute(LONG)
        assert (caught.value.sqlstate, time.monotonic() - began < PATIENCE_S) == ("57014", True)
        assert connection.execute("SELECT 1").fetchall() == [(1,)]


def test_a_write_cancelled_before_its_commit_has_no_effect(node: NodeProcess) -> None:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        connection.execute("CREATE TABLE cancelled (n BIGINT)")
        connection.execute("SET statement_timeout = '300ms'")
        with pytest.raises(dsdb.OperationalError, match="statement timeout") as caught:
            connection.execute(f"INSERT INTO cancelled {LONG}")
        assert caught.value.sqlstate == "57014"
        wait_until(lambda: connection.execute("SET statement_timeout = 0") is not None)  # it may time out too
        assert connection.execute("SELECT count(*) FROM cancelled").fetchall() == [(0,)]


def test_statement_timeout_ends_a_statement_and_not_its_session(node: NodeProcess) -> None:
    with dsdb.connect(f"dsdb://{node.address}?statement_timeout=300ms", autocommit=True) as connection:
        # On a busy machine short statements time out too.
        pids: list[tuple[object, ...]] = []
        wait_until(lambda: pids.extend(connection.execute("SELECT pg_backend_pid()").fetchall()) is None)
        began = time.monotonic()
        with pytest.raises(dsdb.OperationalError, match="statement timeout") as caught:
            connection.execute(LONG)
        assert (caught.value.sqlstate, time.monotonic() - began < PATIENCE_S) == ("57014", True)
        wait_equal(lambda: connection.execute("SELECT pg_backend_pid()").fetchall(), pids)


def test_a_result_whose_node_dies_raises_an_error_and_is_never_cut_short(node: NodeProcess) -> None:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT * FROM generate_series(1, 5000000)")
        rows = len(cursor.fetchmany(1_000))
        node.kill()

        def read_on() -> None:
            nonlocal rows
            while got := cursor.fetchmany(10_000):
                rows += len(got)

        with pytest.raises(dsdb.OperationalError) as caught:
            read_on()
        assert caught.value.sqlstate == "08006"
        assert rows < 5_000_000


@pytest.mark.parametrize("end", ["kill", "terminate"])
def test_an_insert_whose_node_stops_is_never_silently_lost_or_repeated(node: NodeProcess, end: str) -> None:
    """B21: a commit with an unknown result is reported as failed, or sent again."""
    told: dict[int, str] = {}
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        connection.execute(f"CREATE TABLE t_{end} (n INT PRIMARY KEY)")
    is_over = threading.Event()

    def write(first: int) -> None:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
            for number in range(first, first + 1_000_000):
                try:
                    connection.execute(f"INSERT INTO t_{end} VALUES (?)", (number,))
                    told[number] = "done"
                except dsdb.UnknownOutcome:
                    told[number] = "unknown"
                except dsdb.OperationalError:
                    told[number] = "refused"
                if is_over.is_set() or told[number] != "done":
                    return

    writers = [threading.Thread(target=write, args=(number * 1_000_000,)) for number in range(1, 5)]
    for writer in writers:
        writer.start()
    wait_until(lambda: all(number * 1_000_000 + 20 in told for number in range(1, 5)))
    getattr(node, end)()
    is_over.set()
    for writer in writers:
        writer.join(PATIENCE_S)
        assert not writer.is_alive()
    node.start()
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        found = {n for (n,) in connection.execute(f"SELECT n FROM t_{end}").fetchall()}
    for number, said in told.items():
        assert said == "unknown" or (number in found) == (said == "done"), (number, said)
    assert found <= set(told)
    assert any(said == "done" for said in told.values())
    if end == "terminate":
        assert "unknown" not in told.values()


def test_the_urls_that_a_node_prints_lead_to_it(node: NodeProcess) -> None:
    wait_until(lambda: any("connect with: psql" in line for line in node.lines))
    ours, theirs = [line.split()[-1] for line in node.lines if "connect with:" in line][:2]
    with dsdb.connect(ours) as connection, psycopg.connect(theirs) as other:
        assert connection.execute("SELECT current_user").fetchone() == other.execute("SELECT current_user").fetchone() == ("root",)
