"""A node stops on SIGTERM, at once on a second one, and a whole cluster restarts without loss."""

import os
import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.deployment.node_log import LAST_WORDS
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.cluster.cut_cluster import SLEEP, ask, wait_begun, wait_leaseholder, wait_until
from tests.cluster.writer import Writer


@pytest.fixture
def url(cluster: ProcessCluster) -> str:
    return cluster.url


@pytest.mark.long
def test_a_stopping_node_finishes_its_statements_and_transfers_its_leases(cluster: ProcessCluster, url: str) -> None:
    with dsdb.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE stopping (n INT PRIMARY KEY)")
    ((range_id,),) = ask(url, "SHOW RANGES FROM TABLE stopping", column=0)
    leaving = wait_leaseholder(cluster.nodes, "stopping")
    stayers = [node for node in cluster.nodes if node is not leaving]
    writer = Writer(cluster.url_of(stayers), "stopping")
    writer.start()
    writer.wait_acknowledged(20)
    with dsdb.connect(f"dsdb://{leaving.address}", autocommit=True) as connection, ThreadPoolExecutor(1) as pool:
        running = pool.submit(lambda: connection.execute("SELECT 7, pg_sleep(0.5)").fetchall())
        wait_begun(leaving, "SELECT 7, pg_sleep(0.5)")
        before = time.monotonic()
        leaving.terminate()
        assert running.result() == [(7, "")]
        assert time.monotonic() - before < 12
    # The others would also elect a leader without a transfer, so only the node's log shows that it gave up the lease before it stopped.
    roles = re.findall(rf"range {range_id}: replica \d+ (leads|no longer leads)", (leaving.store / "dsdb.log").read_text())
    assert roles[-1] == "no longer leads"
    wait_leaseholder(stayers, "stopping")
    writer.wait_acknowledged(20)
    writer.stop()
    assert not writer.unknown
    leaving.start()
    writer.check(url)


@pytest.mark.long
def test_a_second_sigterm_stops_at_once(cluster: ProcessCluster, url: str) -> None:
    victim = cluster.nodes[2]
    with dsdb.connect(f"dsdb://{victim.address}", autocommit=True) as connection, ThreadPoolExecutor(1) as pool:
        running = pool.submit(connection.execute, SLEEP)
        wait_begun(victim, SLEEP)
        seen = len((victim.store / "dsdb.log").read_text())
        os.kill(victim.pid, signal.SIGTERM)
        # Two signals that wait together count as one.
        wait_until(lambda: "stopping: sessions are drained" in (victim.store / "dsdb.log").read_text()[seen:])
        assert victim.is_running
        victim.terminate()
        with pytest.raises(dsdb.OperationalError):
            running.result()
    last = (victim.store / "dsdb.log").read_text().rpartition("SIGTERM: the node is to stop at once")[2]
    assert LAST_WORDS in last
    assert ": stopped" not in last, "this is a clean stop, which lets statements finish"


@pytest.mark.long
def test_all_nodes_restarted_at_once_keep_everything(cluster: ProcessCluster, url: str) -> None:
    with dsdb.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE kept (n INT PRIMARY KEY)")
        connection.execute("INSERT INTO kept VALUES " + ", ".join(f"({n})" for n in range(500)))
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(NodeProcess.terminate, cluster.nodes))
        list(pool.map(NodeProcess.start, cluster.nodes))
    wait_until(lambda: ask(url, "SELECT count(*) FROM kept") == [(500,)])


def test_a_node_that_waits_to_join_stops_at_the_first_signal(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        node = NodeProcess(tmp_path / "n", join=[f"127.0.0.1:{silent.getsockname()[1]}"])
        node.launch()
        silent.accept()[0].close()
        began = time.monotonic()
        node.terminate()
        assert time.monotonic() - began < 20  # it would wait 30 s for an answer
    assert (tmp_path / "n" / "dsdb.log").read_text().splitlines()[-1].endswith("the process ends with code 0")
    assert [line.partition("127.0.0.1")[0] for line in node.lines if "dsdb:" in line] == ["dsdb: asks "]
