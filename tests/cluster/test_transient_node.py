"""A node that joins only briefly gets no replicas, and disappears from the cluster once it is decommissioned."""

import signal
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.cluster.cut_cluster import ask, wait_until
from tests.cluster.writer import Writer


def say(url: str, statement: str) -> None:
    with dsdb.connect(url, autocommit=True) as connection:
        connection.execute(statement)


@pytest.mark.long
def test_a_node_that_joins_briefly_gets_no_replicas(cluster: ProcessCluster, tmp_path: Path) -> None:
    say(cluster.url, "CREATE TABLE visited (n INT PRIMARY KEY)")
    writer = Writer(cluster.url, "visited")
    writer.start()
    try:
        visitor = NodeProcess(tmp_path / "visitor", join=[cluster.nodes[0].address]).start()
        try:
            liveness = f"SELECT liveness FROM system.stores WHERE node_id = {visitor.node_id}"
            wait_until(lambda: ask(cluster.url, liveness) == [("live",)])
            # This takes long enough for the cluster to move a small replica, if it planned to.
            writer.wait_acknowledged(100)
            visitor.send_signal(signal.SIGINT)
            wait_until(lambda: not visitor.is_running)  # a second signal would cut its stop short
        finally:
            visitor.terminate()
        assert f"node {visitor.node_id} holds no replica" in "".join(visitor.lines)
        writer.wait_acknowledged(20)
        say(cluster.url, f"ALTER NODE {visitor.node_id} SET STATE decommissioning")
        wait_until(lambda: ask(cluster.url, f"SELECT state FROM system.nodes WHERE node_id = {visitor.node_id}") == [("decommissioned",)])
    finally:
        writer.stop()
    writer.check(cluster.url)
    assert not writer.refused
