"""The faults of `dsdb.testing.Cluster` take effect, and end."""

import socket
from pathlib import Path

import pytest

import dsdb
from dsdb.testing import Cluster, Node
from tests.cluster.cut_cluster import ask

pytestmark = pytest.mark.long


def test_another_node_takes_over_from_one_that_is_isolated_or_frozen(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings={"isolation_mode": "postgres"}) as cluster:
        with dsdb.connect(cluster.dsdb_url, autocommit=True) as connection:
            connection.execute("CREATE TABLE t (id INT PRIMARY KEY)")
        for door in cluster.network.doors:
            # With a tenant, a client goes to an advertised address.
            with dsdb.connect(door.address, tenant="t") as connection:
                assert connection.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
        for node in cluster.nodes:
            assert ask(node.database.dsdb_url, "SHOW transaction_isolation") == [("read committed",)]
        for count, (begin, end) in enumerate([(cluster.isolate, lambda _: cluster.heal()), (Node.freeze, Node.thaw)], 1):
            old = cluster.leaseholder("t")
            begin(old)
            with next(node for node in cluster.nodes if node is not old).database.connect() as connection:
                connection.execute("INSERT INTO t VALUES (?)", (count,))
            assert cluster.leaseholder("t") is not old
            with pytest.raises(dsdb.OperationalError):
                ask(f"{old.database.dsdb_url}?connect_timeout=1&statement_timeout=1s", "SELECT * FROM t")
            end(old)
            cluster.wait_healthy()
            assert ask(old.database.dsdb_url, "SELECT count(*) FROM t") == [(count,)]
        with pytest.raises(dsdb.ProgrammingError, match="missing"):
            cluster.leaseholder("missing")
        cluster.nodes[0].freeze()
    assert not any(node.is_running for node in cluster.nodes)


def test_a_restart_that_fails_says_why(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster:
        (node,) = cluster.nodes
        node.kill()
        with pytest.raises(RuntimeError, match="has ended"):
            cluster.wait_healthy()
        with socket.create_server(("127.0.0.1", node.database.port)), pytest.raises(RuntimeError, match="cannot listen"):
            node.restart()
        node.restart()
        cluster.wait_healthy()
