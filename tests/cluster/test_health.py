"""/health reports whether a node can serve: with a quorum, without one, after it returns, and while the node stops."""

import json
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.cluster.cut_cluster import PATIENCE_S, SLEEP, wait_begun, wait_equal, wait_until
from tests.cluster.node_probes import ranges_without_quorum


def health(node: NodeProcess) -> tuple[int, str | None]:
    try:
        with urllib.request.urlopen(f"http://{node.http_address}/health", timeout=PATIENCE_S) as response:
            status, body = response.status, json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            status, body = error.code, json.load(error)
    assert body["status"] == ("ok" if status == 200 else "unavailable")
    return status, body["reason"]


@pytest.mark.long
def test_a_node_without_a_quorum_is_unhealthy(cluster: ProcessCluster) -> None:
    first, *others = cluster.nodes
    wait_equal(lambda: health(first), (200, None))
    for node in others:
        node.kill()
    wait_until(lambda: health(first)[0] == 503)
    wait_until(lambda: health(first)[1] == "2 of 3 replicas of the system range are unreachable: nodes 2, 3")
    wait_until(lambda: ranges_without_quorum(first) >= 2)
    for node in others:
        node.start()
    wait_until(lambda: [health(node)[0] for node in cluster.nodes] == [200, 200, 200])
    wait_until(lambda: not any(map(ranges_without_quorum, cluster.nodes)))


@pytest.mark.long
def test_a_stopping_node_is_unhealthy(cluster: ProcessCluster) -> None:
    leaving = cluster.nodes[2]
    with dsdb.connect(f"dsdb://{leaving.address}", autocommit=True) as connection, ThreadPoolExecutor(2) as pool:
        running = pool.submit(connection.execute, SLEEP)
        wait_begun(leaving, SLEEP)
        wait_equal(lambda: health(leaving), (200, None))
        stopping = pool.submit(leaving.terminate)
        # The node waits for the running statement.
        wait_equal(lambda: health(leaving), (503, "the node is stopping"))
        with pytest.raises(dsdb.OperationalError):
            running.result()
        stopping.result()
    leaving.start()
