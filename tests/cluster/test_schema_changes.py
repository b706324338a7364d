"""Tables change while clients write them through all nodes, and while nodes die or pause."""

import random
import signal
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pyarrow as pa
import pytest

import dsdb
from dsdb.cli.dump import dump
from dsdb.cli.dump import load as restore
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.driver.connection import Connection
from tests.cluster.cut_cluster import ask, wait_until

Row = tuple[int, int, int]
PAUSE_S = 0.02
"""Pause of each client between its writes.  Each version of a changing table lasts much longer."""


class RowWriter(threading.Thread):
    """Inserts, updates and deletes rows (id, a, b) of its own until stopped.  `rows` are those whose state is known, by id."""

    def __init__(self, node: NodeProcess, table: str, number: int, *, may_fail: bool = False) -> None:
        super().__init__(daemon=True)
        self.rows: dict[int, Row] = {}
        self.written = 0
        self.error: BaseException | None = None
        self._url, self._table, self._next, self._may_fail = f"dsdb://{node.address}", table, number, may_fail
        self._chance = random.Random(number)
        self._is_over = threading.Event()

    def run(self) -> None:
        while not self._is_over.is_set():
            try:
                with dsdb.connect(self._url, autocommit=True) as connection:
                    while not self._is_over.is_set():
                        self._write(connection)
                        self._is_over.wait(PAUSE_S)
            except dsdb.OperationalError as error:
                if not self._may_fail:
                    self.error = error
                    return
                self._is_over.wait(0.05)
            except BaseException as error:  # the thread's root: raised by `stop`
                self.error = error
                return

    def _write(self, connection: Connection) -> None:
        dice, value = self._chance.random(), self._chance.randrange(50)
        if len(self.rows) < 10 or dice < 0.4:
            self._next += 10
            new = (self._next, value, value + 1)
            connection.execute(f"INSERT INTO {self._table} (id, a, b) VALUES (?, ?, ?)", new)
        else:
            # If the outcome is unknown, nobody uses the row any more.
            old = self.rows.pop(self._chance.choice(sorted(self.rows)))
            if dice < 0.5:
                connection.execute(f"DELETE FROM {self._table} WHERE id = ?", old[:1])
                return
            new = (old[0], value, old[2])
            connection.execute(f"UPDATE {self._table} SET a = ? WHERE id = ?", (value, old[0]))
        self.rows[new[0]] = new
        self.written += 1

    def finish(self) -> None:
        self._is_over.set()

    def stop(self) -> None:
        self.finish()
        self.join(30)
        if self.error is not None:
            raise self.error


@contextmanager
def writers(nodes: Sequence[NodeProcess], table: str, *, may_fail: bool = False) -> Iterator[list[RowWriter]]:
    """Write through each node, and check in the end that all known rows are there."""
    running = [RowWriter(node, table, number, may_fail=may_fail) for number, node in enumerate(nodes, start=1)]
    for writer in running:
        writer.start()
    wait_until(lambda: all(writer.written > 20 or writer.error for writer in running))
    try:
        yield running
    finally:
        for writer in running:
            writer.finish()
    for writer in running:
        writer.stop()


def check(url: str, table: str, running: Sequence[RowWriter]) -> None:
    """Check that all known rows are there, and that every index is equal to its table."""
    found = {row[0]: row for row in ask(url, f"SELECT id, a, b FROM {table}")}
    for writer in running:
        assert {number: found.get(number) for number in writer.rows} == writer.rows
    assert ask(url, "SHOW CONSISTENCY FROM INDEXES") == []
    for value in (7, 33):
        by_index = {number for (number,) in ask(url, f"SELECT id FROM {table} WHERE a = {value}")}
        assert by_index == {number for number, row in found.items() if row[1] == value}


def run(node: NodeProcess, *texts: str) -> None:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        for text in texts:
            connection.execute(text)


@pytest.mark.long
def test_indexes_miss_no_write_of_any_node(cluster: ProcessCluster) -> None:
    """B10: an index being built misses updates."""
    first, second, third = cluster.nodes
    run(
        first,
        "CREATE TABLE busy (id INT PRIMARY KEY, a INT, b INT)",
        "INSERT INTO busy SELECT g * 10, g % 50, g FROM generate_series(1, 2000) s(g)",
        "ALTER TABLE busy SPLIT AT VALUES (500), (10000)",
    )
    with writers(cluster.nodes, "busy") as running:
        run(first, "CREATE INDEX busy_a ON busy (a)", "CREATE INDEX busy_part ON busy (b DESC) INCLUDE (a) WHERE a > 9")
        run(second, "ALTER TABLE busy ADD COLUMN c INT NOT NULL DEFAULT 7", "CREATE UNIQUE INDEX busy_id ON busy (a, id)")
        run(third, "DROP INDEX busy_part", "CREATE INDEX busy_c ON busy (c, b)")
        run(first, "ALTER TABLE busy DROP COLUMN c", "ALTER TABLE busy ADD COLUMN c TEXT")
    check(cluster.url, "busy", running)


def test_new_defaults_apply_at_once_on_other_nodes(cluster: ProcessCluster) -> None:
    """B17: DEFAULT becomes NULL right after a change of the table."""
    connections = [dsdb.connect(f"dsdb://{node.address}", autocommit=True) for node in cluster.nodes]
    connections[0].execute("CREATE TABLE defaults (id INT PRIMARY KEY, v INT)")
    for number in range(1, 7):
        changing, writing, reading = (connections[(number + at) % 3] for at in range(3))
        changing.execute(f"ALTER TABLE defaults ALTER v SET DEFAULT {number}")
        writing.execute("INSERT INTO defaults (id) VALUES (?)", (number,))
        writing.execute(f"ALTER TABLE defaults ADD COLUMN c{number} INT NOT NULL DEFAULT {number}")
        reading.execute("INSERT INTO defaults (id) VALUES (?)", (-number,))
        found = changing.execute(f"SELECT id, v, c{number} FROM defaults WHERE id IN (?, ?) ORDER BY id", (number, -number)).fetchall()
        assert found == [(-number, number, number), (number, number, number)]
    for connection in connections:
        connection.close()


@pytest.mark.long
def test_money_stays_while_an_index_is_added_and_its_node_killed(cluster: ProcessCluster) -> None:
    """B11: an index has holes, and totals are wrong, after a node was killed."""
    victim, *others = cluster.nodes
    accounts = 2_000
    run(
        others[0],
        "CREATE TABLE bank (id INT PRIMARY KEY, balance INT NOT NULL)",
        f"INSERT INTO bank SELECT g, 100 FROM generate_series(1, {accounts}) s(g)",
        f"ALTER TABLE bank SPLIT AT VALUES ({accounts // 2})",
    )
    is_over = threading.Event()
    url = cluster.url_of(others)

    def move(seed: int) -> int:
        chance, moved = random.Random(seed), 0
        with dsdb.connect(url) as connection:
            while not is_over.is_set():
                source, target = chance.sample(range(1, accounts + 1), 2)
                try:
                    connection.execute("UPDATE bank SET balance = balance - 1 WHERE id = ?", (source,))
                    connection.execute("UPDATE bank SET balance = balance + 1 WHERE id = ?", (target,))
                    connection.commit()
                    moved += 1
                except dsdb.OperationalError:
                    connection.rollback()
                is_over.wait(PAUSE_S)
        return moved

    def add_indexes() -> None:
        while True:
            run(victim, "CREATE INDEX bank_balance ON bank (balance)", "DROP INDEX bank_balance")

    ended = "SELECT count(*) FROM system.jobs WHERE kind = 'schema change' AND state IN ('running', 'reverting')"
    with ThreadPoolExecutor(3) as pool:
        moves = [pool.submit(move, seed) for seed in (1, 2)]
        try:
            adding = pool.submit(add_indexes)
            time.sleep(0.7)  # anywhere in the change
            victim.kill()
            with pytest.raises(dsdb.OperationalError):
                adding.result()
            for _ in range(10):
                assert ask(url, "SELECT sum(balance), count(*) FROM bank") == [(100 * accounts, accounts)]
            wait_until(lambda: ask(url, ended) == [(0,)], timeout_s=40)
            run(others[0], "CREATE INDEX bank_beside ON bank (balance)")
        finally:
            victim.kill()
            is_over.set()
        assert all(moving.result() > 0 for moving in moves)
    # Also the first index, if another node has completed it.
    assert ask(url, "SHOW CONSISTENCY FROM INDEXES") == []
    assert ask(url, "SELECT sum(balance) FROM bank WHERE balance > -1000") == [(100 * accounts,)]


@pytest.mark.long
def test_a_node_that_paused_during_a_change_knows_it_afterwards(cluster: ProcessCluster) -> None:
    first, second, third = cluster.nodes
    run(first, "CREATE TABLE paused (id INT PRIMARY KEY, a INT, b INT)", "CREATE INDEX paused_b ON paused (b)")
    with dsdb.connect(f"dsdb://{third.address}", autocommit=True) as connection:
        connection.execute("INSERT INTO paused VALUES (1, 1, 1)")
        third.send_signal(signal.SIGSTOP)
        try:
            run(first, "ALTER TABLE paused ADD COLUMN c INT NOT NULL DEFAULT 7")
            run(second, "UPDATE paused SET c = 8 WHERE id = 1")
        finally:
            third.send_signal(signal.SIGCONT)
        connection.execute("UPDATE paused SET a = 2 WHERE id = 1")
        connection.execute("INSERT INTO paused (id, a, b) VALUES (2, 2, 2)")
        assert connection.execute("SELECT * FROM paused ORDER BY id").fetchall() == [(1, 2, 1, 8), (2, 2, 2, 7)]


@pytest.mark.long
def test_bulk_loads_beside_a_new_index_and_a_dump_miss_no_row(cluster: ProcessCluster, tmp_path: Path) -> None:
    """B13: copies miss rows that were loaded in bulk or written by a schema change."""
    rows = 10_000
    first, second, third = cluster.nodes
    run(first, "CREATE DATABASE bulk", "CREATE DATABASE copied")
    connections = [dsdb.connect(f"dsdb://{node.address}/bulk", autocommit=True) for node in (first, second, second, third)]
    changing, *loading, dumping = connections
    changing.execute("CREATE TABLE loaded (id INT PRIMARY KEY, a INT, b INT)")
    changing.execute("CREATE INDEX loaded_a ON loaded (a)")

    def load_part(part: int) -> None:
        ids = range(part * rows, (part + 1) * rows)
        with loading[part].cursor() as cursor:
            cursor.adbc_ingest("loaded", pa.table({"id": ids, "a": [number % 50 for number in ids], "b": ids}), mode="append")

    with ThreadPoolExecutor(3) as pool:
        loads = [pool.submit(load_part, part) for part in range(2)]
        dumped = pool.submit(lambda: dict(dump(dumping, str(tmp_path / "beside"), "parquet")))
        changing.execute("CREATE INDEX loaded_b ON loaded (b)")
        changing.execute("ALTER TABLE loaded ADD COLUMN c INT DEFAULT 5")
        while not all(load.done() for load in loads):
            ((count, by_index),) = changing.execute("SELECT (SELECT count(*) FROM loaded), (SELECT count(*) FROM loaded WHERE b >= 0)")
            assert (count, count % rows) == (by_index, 0)
        for load in loads:
            load.result()
        assert dumped.result()["loaded"] % rows == 0
    assert changing.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
    assert dict(dump(dumping, str(tmp_path / "after"), "parquet")) == {"loaded": 2 * rows}
    with dsdb.connect(f"dsdb://{third.address}/copied") as copied:
        assert dict(restore(copied, str(tmp_path / "after"))) == {"loaded": 2 * rows}
        for connection in (changing, copied):
            sums = connection.execute("SELECT count(*), sum(c), sum(b) FROM loaded").fetchall()
            assert sums == [(2 * rows, 10 * rows, rows * (2 * rows - 1))]
    for connection in connections:
        connection.close()


@pytest.mark.long
def test_no_node_commits_a_write_without_a_trigger_once_it_is_created(cluster: ProcessCluster) -> None:
    stop = threading.Event()

    def write(number: int) -> None:
        statements = ("INSERT INTO marked DEFAULT VALUES", "INSERT INTO marked (n) SELECT generate_series(1, 2500)")
        with dsdb.connect(cluster.url_of([cluster.nodes[1 + number % 2]]), autocommit=number < 2) as own:
            while not stop.is_set():
                own.execute(statements[number == 1])
                own.commit()

    with dsdb.connect(cluster.url_of(cluster.nodes[:1]), autocommit=True) as connection, ThreadPoolExecutor(3) as threads:
        connection.execute("CREATE TABLE marked (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), n INT, mark INT)")
        connection.execute("CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.mark := 1; RETURN NEW; END $$")
        writers = [threads.submit(write, number) for number in range(3)]

        def wait_for_rows(condition: str) -> None:
            while connection.execute(f"SELECT count(*) < 3000 FROM marked WHERE {condition}").fetchall() == [(True,)]:
                assert not any(writer.done() for writer in writers), [writer.done() and writer.exception() for writer in writers]

        try:
            wait_for_rows("true")
            connection.execute("CREATE TRIGGER mark BEFORE INSERT ON marked FOR EACH ROW EXECUTE FUNCTION mark()")
            unmarked = connection.execute("SELECT count(*) FROM marked WHERE mark IS NULL").fetchall()
            wait_for_rows("mark = 1")
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        assert connection.execute("SELECT count(*) FROM marked WHERE mark IS NULL").fetchall() == unmarked
