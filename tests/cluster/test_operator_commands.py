"""Output and effects of `dsdb node`, `dsdb range` and cluster settings on a cluster of processes."""

import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import dsdb
from tests.cluster.cut_cluster import ask, restore, wait_equal, wait_until
from tests.cluster.growing_cluster import DEAD_AFTER_S, PATIENCE_S, Nodes

RANGES = 12
LAG_LEAST_S = 4.8
"""Least lag of follower reads by default: a timestamp closes after 3 s and is readable four intervals of 0.45 s later."""


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Four nodes and a table `t` that is split into many ranges."""
    found = Nodes(tmp_path_factory.mktemp("steered"))
    try:
        found.add()
        found.add_several(3)
        wait_until(found.have(1, 2, 3, 4), timeout_s=PATIENCE_S)
        execute(found, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
        execute(found, f"ALTER TABLE t SPLIT AT VALUES {', '.join(f'({number}0)' for number in range(1, RANGES))}")
        yield found
    finally:
        for node in reversed(found.nodes):
            node.terminate()


@pytest.fixture
def steered(started: Nodes) -> Nodes:
    """The same cluster, with all nodes active and live, however the last test left them."""
    activate(started, "draining", "decommissioning", "decommissioned")
    restore(started.nodes)
    # A stall must not make a node dead.  This is also the longest time for which a node gets no replicas after a stall.
    set_dead_after(started, "20s")
    return started


def set_dead_after(cluster: Nodes, time_text: str) -> None:
    """Change the setting through every node, because the others would read it only seconds later."""
    for node in cluster.nodes:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
            connection.execute(f"SET CLUSTER SETTING dead_after = '{time_text}'")


def execute(cluster: Nodes, *statements: str) -> None:
    with dsdb.connect(cluster.url, autocommit=True) as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)


def command(cluster: Nodes, *words: str) -> list[str]:
    return [sys.executable, "-m", "dsdb.cli", *words, "--url", cluster.url]


def run(cluster: Nodes, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command(cluster, *words), capture_output=True, text=True, timeout=PATIENCE_S, check=False)


def said(cluster: Nodes, *words: str) -> str:
    done = run(cluster, *words)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.long
def test_a_node_is_drained_and_recommissioned(steered: Nodes) -> None:
    assert "node 2 is drained" in said(steered, "node", "drain", "2")
    assert steered.states()[2][0::2] == ("draining", 0)
    wait_until(lambda: "draining" in said(steered, "node", "ls"))
    assert "node 2 is active" in said(steered, "node", "recommission", "2")
    wait_until(lambda: bool(steered.states()[2][2]), timeout_s=PATIENCE_S)
    wait_until(lambda: ask(steered.url, "SELECT DISTINCT behind FROM system.nodes") == [(0,)], timeout_s=PATIENCE_S)


def activate(cluster: Nodes, *states: str) -> None:
    execute(cluster, *[f"ALTER NODE {node_id} SET STATE active" for node_id, row in cluster.states().items() if row[0] in states])


def hold_replica(cluster: Nodes, node_id: int) -> bool:
    """Drain the only node that could take one of a node's replicas.  Return False if it has none, or if that one has moved meanwhile."""

    def takers() -> set[int]:
        return {taker for nodes in cluster.replicas() if node_id in nodes for taker in {1, 2, 3, 4} - nodes}

    if (taker := max(takers(), default=None)) is None:
        return False
    execute(cluster, f"ALTER NODE {taker} SET STATE draining")
    wait_equal(lambda: ask(cluster.url, "SELECT what FROM system.jobs WHERE kind IN ('replicas', 'drain')"), [], timeout_s=PATIENCE_S)
    if not (is_held := taker in takers()):
        activate(cluster, "draining")
    return is_held


@pytest.mark.long
def test_a_node_is_still_emptied_after_the_waiting_command_is_interrupted(steered: Nodes) -> None:
    wait_until(lambda: hold_replica(steered, 3), timeout_s=PATIENCE_S)
    with subprocess.Popen(command(steered, "node", "decommission", "3"), stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stderr is not None
            assert "replicas left" in process.stderr.readline()
            process.send_signal(signal.SIGINT)
            _, rest = process.communicate(timeout=PATIENCE_S)
        finally:
            process.kill()
    assert process.returncode == 130
    assert "Interrupted. Node 3 goes on giving its replicas away. To wait again: dsdb node decommission 3" in rest
    assert steered.states()[3][0] == "decommissioning"
    assert ask(steered.url, "SELECT node_id, unit FROM system.jobs WHERE kind = 'decommission'") == [(3, "replicas")]
    activate(steered, "draining")
    assert "node 3 is decommissioned" in said(steered, "node", "decommission", "3")
    wait_equal(lambda: steered.states()[3], ("decommissioned", 0, 0))
    refused = run(steered, "node", "decommission", "2")
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "too few for 3 replicas" in refused.stderr
    assert "node 3 is active" in said(steered, "node", "recommission", "3")
    wait_until(lambda: bool(steered.states()[3][1]), timeout_s=PATIENCE_S)
    reasons = "SELECT 1 FROM system.events WHERE kind = 'replicas' AND is_done AND what ~ 'node 3 is (being )?decommissioned'"
    wait_until(lambda: bool(ask(steered.url, reasons)))


@pytest.mark.long
def test_ranges_are_listed_shown_and_scattered(steered: Nodes) -> None:
    assert "spread evenly" in said(steered, "range", "scatter", "t")
    wait_until(lambda: len(ask(steered.url, "SELECT node_id FROM system.leases WHERE table_name = 't'")) >= RANGES - 1)
    listed = said(steered, "range", "ls", "t")
    assert len([line for line in listed.splitlines() if "{" in line]) == RANGES
    shown = said(steered, "range", "show", "1")
    assert "range_id" in shown
    assert "what was tried" in shown
    for words, error in ((("show", "999"), "no range 999"), (("scatter", "999"), "no range 999"), (("ls", "nope"), "does not exist")):
        refused = run(steered, "range", *words)
        assert refused.returncode == 1
        assert error in refused.stderr


@pytest.mark.long
def test_a_node_that_does_not_answer_is_not_called_drained(steered: Nodes) -> None:
    """This follows the tests that move replicas, which would have to wait until the restarted node is reliable."""
    victim = steered.nodes[3]
    victim.kill()
    wait_equal(lambda: ask(steered.url, "SELECT node_id FROM system.stores WHERE liveness <> 'live'"), [(victim.node_id,)])
    assert f"node {victim.node_id} does not answer" in said(steered, "node", "drain", str(victim.node_id))
    assert "is active, but does not answer" in said(steered, "node", "recommission", str(victim.node_id))
    victim.start()
    wait_equal(lambda: ask(steered.url, "SELECT DISTINCT is_live, behind FROM system.nodes"), [(True, 0)], timeout_s=PATIENCE_S)


@pytest.mark.long
def test_settings_take_effect_at_all_nodes_within_seconds(steered: Nodes) -> None:
    """Two settings: the lag of follower reads at each node, and the silence after which the coordinator calls a node dead."""
    execute(steered, "CREATE TABLE past (n SERIAL PRIMARY KEY)")
    set_dead_after(steered, "1h")
    execute(steered, "SET CLUSTER SETTING closed_lag = '0.5s'")
    victim = steered.nodes[3]
    try:
        with ThreadPoolExecutor(len(steered.nodes)) as pool:
            assert all(pool.map(lambda node: has_short_lag(steered, node.address), steered.nodes)), "closed_lag has no effect"
        victim.kill()
        wait_until(lambda: silence_s(steered, victim.node_id) > DEAD_AFTER_S + 0.2)
        assert liveness(steered, victim.node_id) == "suspect", "the first setting, dead_after, has no effect"
        execute(steered, f"SET CLUSTER SETTING dead_after = '{DEAD_AFTER_S}s'")
        wait_until(lambda: liveness(steered, victim.node_id) == "dead")
    finally:
        execute(steered, "RESET CLUSTER SETTING closed_lag", "RESET CLUSTER SETTING dead_after")


def has_short_lag(cluster: Nodes, address: str) -> bool:
    """Measure until a node applies the setting, which takes some seconds, or several tries on a busy machine."""
    return any(lag_s(cluster, f"dsdb://{address}") < LAG_LEAST_S for _ in range(4))


def lag_s(cluster: Nodes, url: str) -> float:
    """Measure the seconds until a follower read at a node returns a new row."""
    ((number,),) = ask(cluster.url, "INSERT INTO past DEFAULT VALUES RETURNING n")
    began = time.monotonic()
    query = f"SELECT n FROM past AS OF SYSTEM TIME follower_read_timestamp() WHERE n = {number}"
    wait_until(lambda: has_row(url, query), timeout_s=PATIENCE_S)
    return time.monotonic() - began


def has_row(url: str, query: str) -> bool:
    try:
        return bool(ask(url, query))
    except dsdb.Error:
        return False


def silence_s(cluster: Nodes, node_id: int) -> float:
    ((found,),) = ask(cluster.url, f"SELECT silence_s FROM system.stores WHERE node_id = {node_id}")
    return float(str(found))


def liveness(cluster: Nodes, node_id: int) -> object:
    ((found,),) = ask(cluster.url, f"SELECT liveness FROM system.stores WHERE node_id = {node_id}")
    return found
