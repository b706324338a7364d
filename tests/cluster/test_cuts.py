"""Cut networks, frozen nodes and lost quorums: reads are never stale, no statement hangs, and the cluster recovers."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from tests.cluster.cut_cluster import PATIENCE_S, CutCluster, ask, end_all, wait_until
from tests.cluster.writer import Writer

pytestmark = pytest.mark.long

LEAD_S = 10.0
"""Time limit for another node to take over a lease.  An idle machine needs 1 to 2 seconds."""


class Counter:
    """A row that some nodes increment and another reads.  Each read must see all increments acknowledged before it began."""

    def __init__(self, cluster: CutCluster, table: str) -> None:
        self.table = table
        self.acknowledged = 0
        self.reads = self.refused = 0
        self.stale: list[str] = []
        self.longest_s = 0.0
        self._stop = threading.Event()
        ask_nothing(cluster.url(), f"CREATE TABLE {table} (k INT PRIMARY KEY, v INT)")
        ask_nothing(cluster.url(), f"INSERT INTO {table} VALUES (1, 0)")

    def increment(self, url: str) -> bool:
        """Add one.  The statement sets the new value itself, so it is safe to repeat."""
        ask_nothing(url, f"UPDATE {self.table} SET v = {self.acknowledged + 1} WHERE k = 1")
        self.acknowledged += 1
        return True

    def read(self, url: str) -> None:
        """Read until `stop`, check every value, and count errors."""
        while not self._stop.is_set():
            least, began = self.acknowledged, time.monotonic()
            try:
                ((value,),) = ask(url, f"SELECT v FROM {self.table} WHERE k = 1")
            except dsdb.OperationalError:
                self.refused += 1
            else:
                self.reads += 1
                assert isinstance(value, int)
                if value < least:
                    self.stale.append(f"{value} was read after {least} had been acknowledged")
            self.longest_s = max(self.longest_s, time.monotonic() - began)

    def stop(self) -> None:
        self._stop.set()


def ask_nothing(url: str, sql: str) -> None:
    with dsdb.connect(url, autocommit=True) as connection:
        connection.execute(sql)


def reading(counter: Counter, url: str) -> list[threading.Thread]:
    readers = [threading.Thread(target=counter.read, args=(url,), daemon=True) for _ in range(3)]
    for reader in readers:
        reader.start()
    return readers


@pytest.mark.parametrize("ways", ["both", "from"])
def test_a_leaseholder_that_is_cut_off_serves_no_stale_reads_and_is_replaced_soon(cuttable: CutCluster, ways: str) -> None:
    counter = Counter(cuttable, f"cut_{ways}")
    old = cuttable.leader(counter.table)
    others = cuttable.others(old)
    readers = reading(counter, cuttable.url(old) + "?statement_timeout=1s")
    wait_until(lambda: counter.reads > 5)
    if ways != "to":
        cuttable.network.cut((old.node_id, other.node_id) for other in others)
    if ways != "from":
        cuttable.network.cut((other.node_id, old.node_id) for other in others)
    try:
        # A connected node must find the new leaseholder.
        for _ in range(5):
            took = wait_until(lambda: counter.increment(cuttable.url(others[0]) + "?statement_timeout=5s"))
            assert took < LEAD_S
        refused = counter.refused
        wait_until(lambda: counter.refused >= refused + 3)
    finally:
        cuttable.network.heal()
    assert wait_until(lambda: ask(cuttable.url(old), f"SELECT v FROM {counter.table}") == [(counter.acknowledged,)]) < LEAD_S
    reads = counter.reads
    wait_until(lambda: counter.reads > reads)
    counter.stop()
    for reader in readers:
        reader.join(PATIENCE_S)
    assert not counter.stale
    assert counter.longest_s < PATIENCE_S


def test_a_leaseholder_that_was_frozen_wakes_without_its_lease(cuttable: CutCluster) -> None:
    counter = Counter(cuttable, "frozen")
    old = cuttable.leader(counter.table)
    others = cuttable.others(old)
    with dsdb.connect(cuttable.url(old), autocommit=True) as connection, ThreadPoolExecutor(1) as pool:
        connection.execute("SELECT v FROM frozen WHERE k = 1").fetchall()
        old.send_signal(signal.SIGSTOP)
        try:
            began = time.monotonic()
            assert wait_until(lambda: counter.increment(cuttable.url(*others) + "?statement_timeout=5s")) < LEAD_S
            # The node gets the query while frozen, and answers after it wakes, when it may still believe that it holds the lease.
            asked = pool.submit(lambda: connection.execute("SELECT v FROM frozen WHERE k = 1").fetchall())
            threading.Event().wait(max(0.0, 5.0 - (time.monotonic() - began)))
        finally:
            old.send_signal(signal.SIGCONT)
        try:
            assert asked.result(PATIENCE_S) == [(counter.acknowledged,)]
        except dsdb.OperationalError:
            pass  # an error is correct, a stale value is not
    readers = reading(counter, cuttable.url(old))
    wait_until(lambda: counter.reads > 3)
    wait_until(lambda: counter.increment(cuttable.url(old)))
    counter.stop()
    for reader in readers:
        reader.join(PATIENCE_S)
    assert not counter.stale


def test_writers_survive_broken_connections_and_a_slow_network(cuttable: CutCluster) -> None:
    ask_nothing(cuttable.url(), "CREATE TABLE broken (n INT PRIMARY KEY)")
    writer = Writer(cuttable.url(), "broken")
    writer.start()
    writer.wait_acknowledged(5)
    for _ in range(5):
        cuttable.network.drop_connections()
        writer.wait_acknowledged(5)
    cuttable.network.delay_s = 0.03
    writer.wait_acknowledged(5)
    cuttable.network.delay_s = 0.0
    writer.stop()
    writer.check(cuttable.url())


def is_refused(url: str, sql: str) -> bool:
    try:
        ask_nothing(url, sql)
    except dsdb.OperationalError:
        return True
    return False


def ended(url: str, sql: str) -> tuple[str, float]:
    """Run a statement that should fail.  Return its SQLSTATE, or a note that it succeeded, and the seconds it took."""
    began = time.monotonic()
    try:
        ask_nothing(url, sql)
    except dsdb.OperationalError as error:
        return error.sqlstate or "", time.monotonic() - began
    return "it succeeded", time.monotonic() - began


def test_statements_fail_in_time_when_two_of_three_nodes_are_down(cuttable: CutCluster) -> None:
    """B22: statements hang while a range has no quorum."""
    ask_nothing(cuttable.url(), "CREATE TABLE quorum (k INT PRIMARY KEY, v INT)")
    ask_nothing(cuttable.url(), "INSERT INTO quorum VALUES (1, 1)")
    left = cuttable.leader("quorum")
    killed: list[NodeProcess] = cuttable.others(left)
    for node in killed:
        node.kill()
    statements = [
        "SELECT v FROM quorum WHERE k = 1",
        "SELECT count(*) FROM quorum",
        "INSERT INTO quorum VALUES (2, 2)",
        "UPDATE quorum SET v = 3 WHERE k = 1",
        "CREATE TABLE quorum2 (k INT PRIMARY KEY)",
    ]
    url = cuttable.url(left)
    try:
        # The leaseholder may serve until its lease expires, which happens before this statement times out.
        refused = {"the first": lambda: wait_until(lambda: is_refused(url + "?statement_timeout=4s", statements[0]))}
        end_all(refused, timeout_s=2 * PATIENCE_S)
        ends = end_all({sql: partial(ended, url, sql) for sql in statements}, timeout_s=PATIENCE_S)
        # An operator must be able to find the cause without a quorum.
        assert end_all({"SHOW RANGES": lambda: ask(url, "SHOW RANGES")}, timeout_s=PATIENCE_S)["SHOW RANGES"]
    finally:
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(NodeProcess.start, killed))
    for sql, (state, _) in ends.items():
        assert state in (("57P03",) if sql.startswith("SELECT") else ("57P03", "40003")), (sql, ends)
    wait_until(lambda: ask(url, "SELECT v FROM quorum WHERE k = 1") in ([(1,)], [(3,)]))
    wait_until(lambda: ask_nothing(url, "INSERT INTO quorum VALUES (4, 4) ON CONFLICT DO NOTHING") is None)
