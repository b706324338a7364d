"""Schema changes on three node processes: they outlive the node of their client, and CANCEL JOB ends them from any node."""

import threading
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.cluster.cut_cluster import ask, wait_until

ROWS = 20_000
ATTEMPTS = 5
"""A change may end before the test can disturb it.  Then the test begins again, with another table."""
JOBS = "SELECT job_id, node_id, state FROM system.jobs WHERE kind = 'schema change' AND what = '{}'"


def begin_change(cluster: ProcessCluster, pool: ThreadPoolExecutor, table: str, change: str) -> tuple[Future[None], int]:
    """Create a table, and begin to change it at the second node.  Return the statement's end and its job id."""
    watcher, driver = cluster.nodes[0], cluster.nodes[1]
    with dsdb.connect(f"dsdb://{watcher.address}", autocommit=True) as connection:
        connection.execute(f"CREATE TABLE {table} (id INT PRIMARY KEY, a INT)")
        connection.execute(f"INSERT INTO {table} SELECT i, i % 100 FROM generate_series(1, {ROWS}) s(i)")

    def run() -> None:
        with dsdb.connect(f"dsdb://{driver.address}", autocommit=True) as own:
            own.execute(change)

    ended = pool.submit(run)
    found: list[tuple[object, ...]] = []
    wait_until(lambda: found.extend(jobs(watcher, change)) or bool(found))
    return ended, int(str(found[0][0]))


def jobs(node: NodeProcess, change: str) -> list[tuple[object, ...]]:
    return ask(f"dsdb://{node.address}", JOBS.format(change))


@pytest.mark.long
def test_create_index_goes_on_when_its_node_is_killed(cluster: ProcessCluster) -> None:
    watcher = cluster.nodes[0]
    for table in [f"survivor{attempt}" for attempt in range(ATTEMPTS)]:
        change = f"CREATE INDEX {table}_outlived ON {table} (a)"
        with ThreadPoolExecutor(1) as pool:
            ended, job_id = begin_change(cluster, pool, table, change)
            cluster.nodes[1].kill()
        if jobs(watcher, change) != [(job_id, 2, "succeeded")]:
            break
        cluster.nodes[1].start()
    with pytest.raises(dsdb.Error):
        ended.result()
    with dsdb.connect(f"dsdb://{watcher.address}", autocommit=True) as connection:
        number = ROWS
        while "succeeded" not in [state for _, _, state in jobs(watcher, change)]:
            number += 1
            connection.execute(f"INSERT INTO {table} VALUES (?, 5)", (number,))
            connection.execute(f"UPDATE {table} SET a = 6 WHERE id = ?", (number - ROWS,))
            threading.Event().wait(0.02)
        assert [(found, node_id != 2) for found, node_id, _ in jobs(watcher, change)] == [(job_id, True)]
        assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
        assert "outlived" in str(connection.execute(f"SHOW INDEXES FROM {table}").fetchall())


def test_cancel_job_undoes_a_change_from_any_node(cluster: ProcessCluster) -> None:
    watcher = cluster.nodes[2]
    for table in [f"cancelled{attempt}" for attempt in range(ATTEMPTS)]:
        change = f"ALTER TABLE {table} ADD c SERIAL"
        with ThreadPoolExecutor(1) as pool, dsdb.connect(f"dsdb://{watcher.address}", autocommit=True) as connection:
            ended, job_id = begin_change(cluster, pool, table, change)
            try:
                connection.execute(f"CANCEL JOB {job_id}")
                break
            except dsdb.Error:
                ended.result()
    with pytest.raises(dsdb.Error, match="CANCEL JOB"):
        ended.result()
    assert [state for _, _, state in jobs(watcher, change)] == ["cancelled"]
    assert ask(f"dsdb://{watcher.address}", f"SELECT * FROM {table} WHERE id = 1") == [(1, 1)]
