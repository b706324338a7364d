"""Node processes join, die and are decommissioned: replicas move accordingly, and no acknowledged write is lost."""

import random
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.coordinator.view import NodeState
from dsdb.env import SystemClock, TcpNetwork, parse_address
from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import NodeId
from dsdb.node.cluster.administration import NodesReply, NodesRequest, SetNodeStateRequest, administer
from tests.cluster.cut_cluster import ask, wait_equal, wait_until
from tests.cluster.growing_cluster import PATIENCE_S, Nodes
from tests.cluster.node_probes import metric, ranges_without_quorum
from tests.cluster.writer import Writer


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Nodes]:
    found = Nodes(tmp_path)
    try:
        for _ in range(3):
            found.add("--locality", f"region=eu,zone=z{len(found.nodes)}")
        wait_until(found.have(1, 2, 3), timeout_s=PATIENCE_S)
        yield found
    finally:
        for node in reversed(found.nodes):
            node.terminate()


def call(node: NodeProcess, request: NodesRequest | SetNodeStateRequest) -> NodesReply:
    async def run() -> NodesReply:
        return await administer(TcpNetwork(), SystemClock(), parse_address(node.address, default_port=0), request, timeout_s=PATIENCE_S)

    return trio.run(run)


def refusal(gateway: NodeProcess, node_id: int, state: NodeState) -> str | None:
    """Set the state of a node, or return why the coordinator refuses that.  It may do so while another node stalls."""
    try:
        call(gateway, SetNodeStateRequest(NodeId(node_id), state))
    except KvError as error:
        if not isinstance(error.detail, InvalidRequest):
            raise
        return error.detail.reason
    return None


def problems(cluster: Nodes) -> list[tuple[object, ...]]:
    return [(node_id, what) for _, node_id, what in ask(cluster.url, "SHOW CONSISTENCY FROM STRUCTURE")]


@pytest.mark.long
def test_replicas_move_when_nodes_join_die_and_are_decommissioned(cluster: Nodes) -> None:
    with dsdb.connect(cluster.url, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
        cursor.execute("ALTER TABLE t SPLIT AT VALUES (10), (20), (30), (40)")
        cursor.execute("CREATE TABLE kept (n INT PRIMARY KEY)")
    writer = Writer(cluster.url, table="kept")
    writer.start()
    try:
        cluster.add("--locality", "region=eu,zone=z1")
        wait_until(lambda: any(4 in found for found in cluster.replicas()), timeout_s=PATIENCE_S)
        cluster.nodes[1].kill()
        wait_until(cluster.have(1, 3, 4), timeout_s=PATIENCE_S)
        wait_equal(lambda: cluster.states()[2][1], 0)
        # A new coordinator would count the node as only suspect at first.
        wait_equal(lambda: ask(cluster.url, "SELECT liveness FROM system.stores WHERE node_id = 2"), [("dead",)])
        assert "add a node first (dead nodes do not count: " in str(refusal(cluster.nodes[2], 3, NodeState.DECOMMISSIONING))
        cluster.add("--locality", "region=eu,zone=z2")
        wait_until(lambda: any(5 in found for found in cluster.replicas()), timeout_s=PATIENCE_S)
        wait_equal(lambda: refusal(cluster.nodes[3], 3, NodeState.DECOMMISSIONING), None)
        wait_until(cluster.have(1, 4, 5), timeout_s=PATIENCE_S)
        wait_until(lambda: cluster.states()[3] == ("decommissioned", 0, 0), timeout_s=PATIENCE_S)
        cluster.nodes[2].terminate()
        writer.wait_acknowledged(20)
        for what in ("store 2 is dead", "node 3 is being decommissioned", "node 3 is decommissioned: it has no replica left"):
            query = f"SELECT what FROM system.events WHERE what LIKE '%{what}'"
            wait_until(lambda query=query: bool(ask(cluster.url, query)), timeout_s=PATIENCE_S)  # type: ignore[misc]
        # A stopped node is no problem once it is decommissioned; a dead one is, until it is decommissioned too.
        wait_equal(lambda: problems(cluster), [(2, "it does not answer")], timeout_s=PATIENCE_S)
        wait_equal(lambda: refusal(cluster.nodes[3], 2, NodeState.DECOMMISSIONING), None)
        wait_until(lambda: problems(cluster) == [], timeout_s=PATIENCE_S)
    finally:
        writer.stop()
    writer.check(cluster.url)


@pytest.mark.long
def test_a_node_that_was_down_while_its_ranges_merged_removes_their_replicas(cluster: Nodes) -> None:
    """The node never has a replica of the range that takes the others over, so only the coordinator can tell it."""
    with dsdb.connect(f"dsdb://{cluster.nodes[0].address}", autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("ALTER CLUSTER CONFIGURE PLACEMENT (constraints = '-zone=z3')")
        cursor.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100)")
        cursor.execute("ALTER TABLE t SPLIT AT VALUES (30), (60)")
        late = cluster.add("--locality", "region=eu,zone=z3", http=True)
        cursor.execute("ALTER TABLE t CONFIGURE PLACEMENT (constraints = 'region=eu')")
        wait_until(lambda: sum(4 in found for found in cluster.replicas()) >= 2, timeout_s=PATIENCE_S)
        late.kill()
        wait_until(cluster.have(1, 2, 3), timeout_s=PATIENCE_S)
        cursor.execute("ALTER TABLE t CONFIGURE PLACEMENT DEFAULT")
        cursor.execute("SET CLUSTER SETTING merge_after = '10s'")
        # This also shows that listing the ranges does not count as their load.
        wait_until(lambda: len(cluster.replicas()) == 2, timeout_s=2 * PATIENCE_S)
    late.start()
    wait_until(lambda: metric(late, "dsdb_store_replicas") == 0, timeout_s=PATIENCE_S)
    wait_equal(lambda: ranges_without_quorum(late), 0)
    assert ask(f"dsdb://{cluster.nodes[0].address}", "SELECT count(*) FROM t") == [(100,)]


def test_a_draining_node_transfers_its_leases_and_refuses_sessions(cluster: Nodes) -> None:
    leader = next(number for number, row in cluster.states().items() if row[2])
    node, other = cluster.nodes[leader - 1], cluster.nodes[leader % 3]
    wait_equal(lambda: refusal(other, leader, NodeState.DRAINING), None)

    def left() -> tuple[int, str, float]:
        status = call(other, NodesRequest()).nodes[leader - 1]
        return status.leases, status.waits_for, status.silence_s

    wait_equal(left, (0, "", 0), timeout_s=PATIENCE_S)
    with pytest.raises(dsdb.Error, match="draining"):
        dsdb.connect(f"dsdb://{node.address}")
    assert cluster.have(1, 2, 3)()
    call(other, SetNodeStateRequest(NodeId(leader), NodeState.ACTIVE))
    wait_until(lambda: ask(f"dsdb://{node.address}", "SELECT 1") == [(1,)], timeout_s=PATIENCE_S)


@pytest.mark.long
def test_a_copy_that_outlasts_the_call_for_it_is_no_failure(tmp_path: Path) -> None:
    """The system range keeps its one replica, because only the coordinator that begins a move can record its success."""
    cluster = Nodes(tmp_path)
    try:
        cluster.add("--locality", "zone=a")
        with dsdb.connect(cluster.url, autocommit=True) as connection:
            connection.execute("ALTER CLUSTER CONFIGURE PLACEMENT (replicas = 1, constraints = 'zone=a')")
            connection.execute("CREATE TABLE noise (id INT PRIMARY KEY, body BYTEA)")
            for number in range(8):
                connection.execute("INSERT INTO noise VALUES (?, ?)", (number, random.Random(number).randbytes(1 << 16)))
            connection.execute("SET CLUSTER SETTING snapshot_bytes_per_s = '64KiB'")
            cluster.add("--locality", "zone=b")
            connection.execute("ALTER TABLE noise CONFIGURE PLACEMENT (constraints = 'zone=b')")
        wait_until(lambda: {2} in cluster.replicas(), timeout_s=2 * PATIENCE_S)
        # A stall of either node may have broken an earlier copy.
        last_copy = "SELECT is_done FROM system.events WHERE kind = 'replicas' AND what ~ ': add 2:' ORDER BY event_id DESC LIMIT 1"
        wait_equal(lambda: ask(cluster.url, last_copy), [(True,)])
    finally:
        for node in reversed(cluster.nodes):
            node.terminate()
