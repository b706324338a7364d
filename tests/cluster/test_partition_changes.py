"""Partitions come and go on one node beside writers on the others.  No row may be lost, or lie outside the bounds of its partition."""

import contextlib
import itertools
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

import psycopg
import pytest
from psycopg.errors import CheckViolation, SerializationFailure

from dsdb.cli.processes import ProcessCluster

pytestmark = pytest.mark.long

Connection = psycopg.Connection[Any]
ROUNDS = 12
_names = (f"parted_{number}" for number in itertools.count())


@contextlib.contextmanager
def sessions(cluster: ProcessCluster, mode: str) -> Iterator[list[Connection]]:
    """One on each node, in a new schema with a table `t` and its default partition."""
    schema = next(_names)
    with contextlib.ExitStack() as exits:
        found = [
            exits.enter_context(psycopg.connect(f"postgresql://root@{node.address}/defaultdb", autocommit=True)) for node in cluster.nodes
        ]
        for each in found:
            each.execute(f"SET isolation_mode = '{mode}'; SET search_path = {schema}")
        found[0].execute(f"CREATE SCHEMA {schema}")
        found[0].execute("CREATE TABLE t (k int, id int, PRIMARY KEY (k, id)) PARTITION BY LIST (k)")
        found[0].execute("CREATE TABLE rest PARTITION OF t DEFAULT")
        yield found


@contextlib.contextmanager
def breaking(barrier: threading.Barrier) -> Iterator[None]:
    """End the other threads' waits if this one fails."""
    try:
        yield
    except BaseException:
        barrier.abort()
        raise


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_rows_stay_within_their_bounds(cluster: ProcessCluster, mode: str) -> None:
    written, starts = list[tuple[int, int]](), threading.Barrier(3, timeout=120)
    detached: dict[int, list[Any]] = {}

    @breaking(starts)
    def write(session: Connection, first: int) -> None:
        for key in range(ROUNDS):
            starts.wait()
            # The rows of the new partition begin at another moment of each change.
            for number, own in enumerate([-1 - key] * (key % 6) * 2 + [key] * 4):
                target = "rest" if number % 4 == first else "t"
                with contextlib.suppress(CheckViolation, SerializationFailure):
                    with session.transaction() if number % 2 else contextlib.nullcontext():
                        session.execute(f"INSERT INTO {target} VALUES (%s, %s)", (own, number * 2 + first))
                    written.append((own, number * 2 + first))

    @breaking(starts)
    def change(changer: Connection) -> None:
        for key in range(ROUNDS):
            changer.execute(f"CREATE TABLE loose_{key} (id int NOT NULL, k int NOT NULL)")
            new = f"ALTER TABLE t ATTACH PARTITION loose_{key}" if key % 2 else f"CREATE TABLE t_{key} PARTITION OF t"
            starts.wait()
            with contextlib.suppress(CheckViolation, SerializationFailure):
                changer.execute(f"{new} FOR VALUES IN ({key})")
                assert changer.execute(f"SELECT id FROM rest WHERE k = {key}").fetchall() == []
                if key % 4 == 3:
                    changer.execute(f"ALTER TABLE t DETACH PARTITION loose_{key}")
                    detached[key] = changer.execute(f"SELECT k, id FROM loose_{key} ORDER BY id").fetchall()

    with sessions(cluster, mode) as (changer, *writers), ThreadPoolExecutor() as pool:
        running = [pool.submit(change, changer), *[pool.submit(write, each, number) for number, each in enumerate(writers)]]
        for each in sorted(running, key=lambda each: isinstance(each.exception(), threading.BrokenBarrierError)):
            each.result()
        assert detached == {key: changer.execute(f"SELECT k, id FROM loose_{key} ORDER BY id").fetchall() for key in detached}
        by_key = [row for key in range(-ROUNDS, ROUNDS) for row in changer.execute("SELECT * FROM t WHERE k = %s", (key,))]
        assert sorted([*by_key, *itertools.chain(*detached.values())]) == sorted(written)


@pytest.mark.parametrize("change", ["ALTER TABLE t DETACH PARTITION one", "DROP TABLE one"])
def test_a_writer_reaches_a_partition_whose_removal_waits_for_it(cluster: ProcessCluster, change: str) -> None:
    with ThreadPoolExecutor() as pool, sessions(cluster, "postgres") as (changer, writer, watcher):
        changer.execute("CREATE TABLE one PARTITION OF t FOR VALUES IN (1)")
        writer.execute("BEGIN; INSERT INTO t VALUES (2, 1)")
        changing = pool.submit(changer.execute, f"BEGIN; {change}; COMMIT")
        waits = "SELECT 1 FROM pg_locks WHERE relation = 't'::regclass AND NOT granted"
        while not changing.done() and not watcher.execute(waits).fetchall():
            wait([changing], timeout=0.02)
        writer.execute("INSERT INTO t VALUES (1, 1); COMMIT")
        changing.result()
        assert changer.execute("SELECT * FROM t").fetchall() == [(2, 1)]


@pytest.mark.parametrize("target", ["t", "rest"])
def test_an_open_write_does_not_commit_into_a_default_partition_that_has_shrunk(cluster: ProcessCluster, target: str) -> None:
    with sessions(cluster, "strict") as (changer, writer, _):
        writer.execute(f"BEGIN; INSERT INTO {target} VALUES (1, 1)")
        changer.execute("CREATE TABLE one PARTITION OF t FOR VALUES IN (1)")
        expected = []
        with contextlib.suppress(SerializationFailure, CheckViolation):
            writer.execute("COMMIT")
            expected = [("one",)]
        assert changer.execute("SELECT tableoid::regclass::text FROM t").fetchall() == expected


def test_an_open_write_does_not_commit_outside_new_bounds_or_into_a_detached_table(cluster: ProcessCluster) -> None:
    with sessions(cluster, "strict") as (changer, writer, _):
        changer.execute("CREATE TABLE one (LIKE t INCLUDING ALL)")
        writer.execute("BEGIN; INSERT INTO one VALUES (2, 1)")
        changer.execute("ALTER TABLE t ATTACH PARTITION one FOR VALUES IN (1)")
        with pytest.raises((SerializationFailure, CheckViolation)):
            writer.execute("COMMIT")
        writer.execute("BEGIN; INSERT INTO t VALUES (1, 1)")
        changer.execute("ALTER TABLE t DETACH PARTITION one")
        with contextlib.suppress(SerializationFailure):
            writer.execute("COMMIT")
        assert changer.execute("SELECT * FROM one").fetchall() == []


@pytest.mark.parametrize(
    ("before", "change"),
    [
        ("", "CREATE TABLE child () INHERITS (parent)"),
        ("CREATE TABLE middle () INHERITS (parent); CREATE TABLE child (k int)", "ALTER TABLE child INHERIT middle"),
        ("CREATE TABLE child (CONSTRAINT large CHECK (k > 5)) INHERITS (parent)", "ALTER TABLE child DROP CONSTRAINT large"),
    ],
)
def test_a_reader_of_a_parent_does_not_miss_the_rows_that_a_change_lets_in(cluster: ProcessCluster, before: str, change: str) -> None:
    query = "SELECT count(*) FROM parent WHERE k = 1"
    with sessions(cluster, "strict") as (changer, writer, reader):
        changer.execute(f"CREATE TABLE parent (k int); {before}")
        assert reader.execute(query, prepare=True).fetchall() == [(0,)]
        writer.execute("BEGIN")
        assert writer.execute(query).fetchall() == [(0,)]
        writer.execute("INSERT INTO t VALUES (1, 1)")
        changer.execute(change)
        changer.execute("INSERT INTO child SELECT 1 WHERE NOT EXISTS (SELECT FROM t)")
        assert reader.execute(query, prepare=True).fetchall() == [(1,)]
        with pytest.raises(SerializationFailure):
            writer.execute("COMMIT")
