"""Schema changes on three node processes: they outlive the node of their client, and CANCEL JOB ends them from any node."""

import contextlib
import threading
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.cluster.cut_cluster import ask, wait_until

ROWS = 20_000
ATTEMPTS = 10
"""A change may end before the test can disturb it.  Then the test begins again, with another table."""
JOBS = "SELECT job_id, node_id, state FROM system.jobs WHERE kind = 'schema change' AND what = '{}'"


def begin_change(cluster: ProcessCluster, pool: ThreadPoolExecutor, table: str, change: str) -> tuple[Future[None], object]:
    """Create a table, and begin to change it at the second node.  Return the statement's end and its job id.

    The id is None if the change has ended unseen: one that ends before its first heartbeat leaves no row.
    """
    watcher, driver = cluster.nodes[0], cluster.nodes[1]
    with dsdb.connect(f"dsdb://{watcher.address}", autocommit=True) as connection:
        connection.execute(f"CREATE TABLE {table} (id INT PRIMARY KEY, a INT)")
        connection.execute(f"INSERT INTO {table} SELECT i, i % 100 FROM generate_series(1, {ROWS}) s(i)")

    def run() -> None:
        with dsdb.connect(f"dsdb://{driver.address}", autocommit=True) as own:
            own.execute(change)

    ended = pool.submit(run)
    found: list[tuple[object, ...]] = []
    wait_until(lambda: found.extend(jobs(watcher, change)) or bool(found) or ended.done())
    return ended, found[0][0] if found else None


def jobs(node: NodeProcess, change: str) -> list[tuple[object, ...]]:
    return ask(f"dsdb://{node.address}", JOBS.format(change))


def write_until_ended(node: NodeProcess, table: str, change: str) -> None:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        number = ROWS
        while "running" in [state for _, _, state in jobs(node, change)]:
            number += 1
            connection.execute(f"INSERT INTO {table} VALUES (?, 5)", (number,))
            connection.execute(f"UPDATE {table} SET a = 6 WHERE id = ?", (number - ROWS,))
            threading.Event().wait(0.02)


@pytest.mark.long
def test_create_index_goes_on_when_its_node_is_killed(cluster: ProcessCluster) -> None:
    watcher = cluster.nodes[0]
    for table in [f"survivor{attempt}" for attempt in range(ATTEMPTS)]:
        change = f"CREATE INDEX {table}_outlived ON {table} (a)"
        with ThreadPoolExecutor(1) as pool:
            ended, job_id = begin_change(cluster, pool, table, change)
            cluster.nodes[1].kill()
        write_until_ended(watcher, table, change)
        assert "outlived" in str(ask(cluster.url, f"SHOW INDEXES FROM {table}"))
        if any(node_id != 2 for _, node_id, _ in jobs(watcher, change)):
            break
        cluster.nodes[1].start()
    with pytest.raises(dsdb.Error):
        ended.result()
    assert [(found, node_id != 2, state) for found, node_id, state in jobs(watcher, change)] == [(job_id, True, "succeeded")]
    assert ask(cluster.url, "SHOW CONSISTENCY FROM INDEXES") == []


def test_cancel_job_undoes_a_change_from_any_node(cluster: ProcessCluster) -> None:
    watcher = cluster.nodes[2]
    for table in [f"cancelled{attempt}" for attempt in range(ATTEMPTS)]:
        change = f"ALTER TABLE {table} ADD c SERIAL"
        with ThreadPoolExecutor(1) as pool, dsdb.connect(f"dsdb://{watcher.address}", autocommit=True) as connection:
            ended, job_id = begin_change(cluster, pool, table, change)
            if job_id is not None:
                with contextlib.suppress(dsdb.Error):
                    connection.execute(f"CANCEL JOB {job_id}")
        # A job that has no work left accepts the request, and succeeds.
        if ended.exception() is not None:
            break
    with pytest.raises(dsdb.Error, match="CANCEL JOB"):
        ended.result()
    assert [state for _, _, state in jobs(watcher, change)] == ["cancelled"]
    assert ask(f"dsdb://{watcher.address}", f"SELECT * FROM {table} WHERE id = 1") == [(1, 1)]
