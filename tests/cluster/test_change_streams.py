"""A change stream returns every commit once and in order, beside splits, a bulk load and the death of its node."""

import threading
from collections import defaultdict

import pytest

import dsdb
from dsdb.cli.processes import ProcessCluster

COUNTERS = 12
LOADED = 20_000
FIRST_LOADED = 1_000
"""Least id of the rows of the bulk load."""
WRITES = 30
"""Committed transactions between two faults."""


class Counting(threading.Thread):
    """Adds 1 to two counters in each transaction, in different ranges after the splits.  So the versions of each counter are 0, 1, 2 …"""

    def __init__(self, url: str, number: int) -> None:
        super().__init__(daemon=True)
        self._url, self._number = url, number
        self.is_stopped = threading.Event()
        self.committed = 0
        self.error: BaseException | None = None

    def run(self) -> None:
        try:
            with dsdb.connect(self._url, autocommit=True) as connection:
                while not self.is_stopped.is_set():
                    first = (self._number + self.committed) % COUNTERS
                    try:
                        connection.execute("UPDATE followed SET n = n + 1 WHERE id IN (?, ?)", (first, (first + 5) % COUNTERS))
                    except dsdb.OperationalError:
                        # The versions tell whether it took effect.
                        self.is_stopped.wait(0.05)
                    self.committed += 1
        except BaseException as error:  # the thread's root: checked by the test
            self.error = error


@pytest.mark.long
def test_every_commit_arrives_once_and_in_order(cluster: ProcessCluster) -> None:
    calm = f"dsdb://{cluster.nodes[0].address}"
    with dsdb.connect(calm, autocommit=True) as connection:
        connection.execute("CREATE TABLE followed (id INT PRIMARY KEY, n INT)")
        connection.execute("INSERT INTO followed SELECT i, 0 FROM generate_series(0, ?) AS g(i)", (COUNTERS - 1,))
        writers = [Counting(calm, number) for number in range(3)]

        def stop() -> None:
            for writer in writers:
                writer.is_stopped.set()
                writer.join(30)
            connection.execute("INSERT INTO followed VALUES (-1, 0)")

        load = f"INSERT INTO followed SELECT i, 0 FROM generate_series({FIRST_LOADED}, {FIRST_LOADED + LOADED - 1}) AS g(i)"
        faults = iter(
            [
                lambda: connection.execute("ALTER TABLE followed SPLIT AT VALUES (3), (6), (9)"),
                lambda: connection.execute("ALTER TABLE followed SCATTER"),
                lambda: connection.execute(load),
                cluster.nodes[2].kill,
                stop,
            ]
        )
        for writer in writers:
            writer.start()
        seen: dict[int, list[int]] = defaultdict(list)
        before, resolved, goal = 0, 0, WRITES
        # The stream begins at the node that dies.
        with dsdb.connect(cluster.url_of(cluster.nodes[::-1])) as following, following.changes("followed") as stream:
            # A round comes in key order, in several batches.  It is complete when `resolved` has moved on.
            while -1 not in seen or resolved == before:
                before, batch = resolved, next(stream)
                assert min(batch.column("_timestamp").to_pylist(), default=resolved + 1) > resolved
                for number, n in zip(batch.column("id").to_pylist(), batch.column("n").to_pylist()):
                    seen[number].append(n)
                resolved = stream.resolved or 0
                if sum(writer.committed for writer in writers) >= goal and (fault := next(faults, None)) is not None:
                    fault()
                    goal += WRITES
        assert [writer.error for writer in writers] == [None] * len(writers)
        final = dict(connection.execute("SELECT id, n FROM followed").fetchall())
        assert len(final) == COUNTERS + LOADED + 1
        assert {number: list(range(versions[0], final[number] + 1)) for number, versions in seen.items()} == seen
        assert seen.keys() == final.keys()
