"""Other processes read partitions at the nodes of their ranges, also while a node is lost."""

import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

import dsdb
from dsdb.cli.processes import ProcessCluster
from dsdb.driver import results
from dsdb.driver.partitions import reading
from tests.cluster.cut_cluster import wait_equal

pytestmark = pytest.mark.long

ON_DASK = """
import sys, distributed, dsdb
with distributed.LocalCluster(n_workers=1, host="127.0.0.1", dashboard_address="127.0.0.1:0") as workers, distributed.Client(workers):
    frame = dsdb.connect(sys.argv[1]).scan_dask("TABLE for_workers", partitions=4)
    print(frame.npartitions, frame[frame.n > 90].n.sum().compute(), frame.n.describe().compute()["max"], len(frame.compute()))
"""


def test_psycopg_and_the_workers_of_dask_read_partitions(cluster: ProcessCluster) -> None:
    with psycopg.connect(f"postgresql://root@{cluster.nodes[1].address}/defaultdb", autocommit=True) as connection:
        connection.execute("CREATE TABLE for_workers AS SELECT generate_series(1, 100) AS n")
        query = "SELECT n FROM for_workers WHERE n > %s"
        tokens = [row[0] for row in connection.execute(f"EXPLAIN (PARTITIONS 2) {query}", [90])]
        assert sorted(n for token in tokens for (n,) in connection.execute(f"READ PARTITION '{token}' {query}", [90])) == [*range(91, 101)]
    done = subprocess.run([sys.executable, "-c", ON_DASK, cluster.url], capture_output=True, text=True, timeout=300)
    assert done.stdout == "4 955 100.0 100\n", done.stderr


def test_a_read_stays_at_its_node_if_the_leaseholder_is_too_old(cluster: ProcessCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    run = reading._run

    def with_old_peers(connection: Any, sql: str, parameters: Any) -> Any:
        return run(connection, sql if connection.node_id == own.node_id else sql.replace("PARTITION", "UNKNOWN"), parameters)

    monkeypatch.setattr(reading, "_run", with_old_peers)
    for node in cluster.nodes[:2]:
        with dsdb.connect(node.address, autocommit=True) as own:
            own.execute("CREATE TABLE IF NOT EXISTS among_old AS SELECT 1 AS n")
            [first], _ = own.cursor().adbc_execute_partitions("TABLE among_old")
            assert own.cursor().adbc_read_partition(first).fetchall() == [(1,)]


def test_a_read_goes_to_the_leaseholder_and_survives_its_loss(cluster: ProcessCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    run, batches, serving, killed = reading._run, reading._batches, [], []

    def recorded(connection: Any, sql: str, parameters: Any) -> Any:
        if sql.startswith("READ"):
            serving.append(connection.node_id)
        return run(connection, sql, parameters)

    def killing(result: Any) -> Iterator[Any]:
        for batch in batches(result):
            yield batch
            if not killed:
                killed.extend(node for node in cluster.nodes if node.node_id == serving[-1])
                killed[0].kill()

    def is_read_at_leaseholder(address: str) -> bool:
        with dsdb.connect(address, autocommit=True) as other:
            [first], _ = other.cursor().adbc_execute_partitions("TABLE outliving")
            other.cursor().adbc_read_partition(first).arrow()
            return other.execute("SELECT node_id FROM dsdb_leaseholder('outliving', 1)").fetchone() == (serving[-1],)

    monkeypatch.setattr(reading, "_run", recorded)
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute("CREATE TABLE outliving (id INT PRIMARY KEY); INSERT INTO outliving SELECT generate_series(1, 2000)")
        wait_equal(lambda: [is_read_at_leaseholder(node.address) for node in cluster.nodes], [True] * 3)
        lazy = connection.scan_polars("SELECT id, repeat('x', 10000) || id FROM outliving")
        connection.execute("DELETE FROM outliving WHERE id < 10")
        connection.execute("ALTER TABLE outliving SPLIT AT VALUES (1000)")
    monkeypatch.setattr(results, "CREDIT_BYTES", 1 << 16)
    monkeypatch.setattr(reading, "_batches", killing)
    assert lazy.collect()["id"].to_list() == list(range(1, 2001))
    assert serving[-1] != killed[0].node_id
