"""Node processes start, join, survive SIGKILL and restart, and explain why they cannot start."""

import json
import re
import subprocess
import sys
import urllib.error
import urllib.request
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests import forked
from tests.cluster.cut_cluster import PATIENCE_S
from tests.cluster.node_probes import run_start, wait_healthy
from tests.cluster.writer import Writer


def test_every_range_is_on_three_nodes_and_sql_works_through_each(cluster: ProcessCluster) -> None:
    with dsdb.connect(cluster.url, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE each_node (id INT PRIMARY KEY, node INT)")
    for number, node in enumerate(cluster.nodes):
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute("INSERT INTO each_node VALUES (?, ?)", (number, node.node_id))
    for node in cluster.nodes:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT id, node FROM each_node ORDER BY id")
            assert cursor.fetchall() == [(0, 1), (1, 2), (2, 3)]
            cursor.execute("SHOW RANGES")
            names = [column[0] for column in cursor.description or ()]
            assert all(row[names.index("replicas")] == "{1,2,3}" for row in cursor.fetchall())


def test_a_table_created_through_one_node_is_visible_at_once_through_the_others(cluster: ProcessCluster) -> None:
    """B17: right after CREATE TABLE, another node does not find the table or inserts NULL instead of a default."""
    connections = [dsdb.connect(f"dsdb://{node.address}", autocommit=True) for node in cluster.nodes]
    try:
        for number in range(3):
            with connections[number % 3].cursor() as cursor:
                cursor.execute(f"CREATE TABLE fresh{number} (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 7)")
            with connections[(number + 1) % 3].cursor() as cursor:
                cursor.execute(f"INSERT INTO fresh{number} (id) VALUES (1)")
            with connections[(number + 2) % 3].cursor() as cursor:
                cursor.execute(f"SELECT v FROM fresh{number} WHERE id = 1")
                assert cursor.fetchall() == [(7,)]
                cursor.execute(f"ALTER TABLE fresh{number} ADD w INT NOT NULL DEFAULT 8")
            with connections[number % 3].cursor() as cursor:
                cursor.execute(f"INSERT INTO fresh{number} (id) VALUES (2)")
            with connections[(number + 1) % 3].cursor() as cursor:
                cursor.execute(f"SELECT w FROM fresh{number}")
                assert cursor.fetchall() == [(8,), (8,)]
                cursor.execute(f"DROP TABLE fresh{number}")
            with connections[number % 3].cursor() as cursor, pytest.raises(dsdb.ProgrammingError, match="does not exist"):
                cursor.execute(f"SELECT * FROM fresh{number}")
    finally:
        for connection in connections:
            connection.close()


def test_statements_run_over_several_ranges_on_several_leaseholders(cluster: ProcessCluster) -> None:
    with dsdb.connect(cluster.url, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE spread (id INT PRIMARY KEY, grp INT, v TEXT)")
        cursor.execute("ALTER TABLE spread SPLIT AT VALUES (100), (200), (300)")
        for start in range(0, 400, 100):
            values = ", ".join(f"({number}, {number % 7}, 'v{number}')" for number in range(start, start + 100))
            cursor.execute(f"INSERT INTO spread VALUES {values}")
        cursor.execute("SELECT count(*), sum(id), min(v) FROM spread")
        assert cursor.fetchall() == [(400, 79800, "v0")]
        cursor.execute("SELECT id FROM spread WHERE id BETWEEN 95 AND 105 ORDER BY id")
        assert cursor.fetchall() == [(number,) for number in range(95, 106)]
        cursor.execute("UPDATE spread SET v = 'x' WHERE id IN (1, 399)")
        assert cursor.rowcount == 2
        cursor.execute("SELECT count(*) FROM spread WHERE v = 'x'")
        assert cursor.fetchall() == [(2,)]
        with connection.transaction():
            cursor.execute("UPDATE spread SET v = 'y' WHERE id = 1")
            cursor.execute("UPDATE spread SET v = 'y' WHERE id = 399")
            # Query fragments on other nodes see writes that only the gateway has buffered.
            cursor.execute("SELECT count(*) FROM spread WHERE v = 'y'")
            assert cursor.fetchall() == [(2,)]
        with dsdb.connect(cluster.url) as elsewhere:
            assert elsewhere.execute("SELECT count(*) FROM spread WHERE v = 'y'").fetchall() == [(2,)]
        cursor.execute("DELETE FROM spread WHERE id BETWEEN 100 AND 150")
        cursor.execute("SELECT count(*) FROM spread")
        assert cursor.fetchall() == [(349,)]


@pytest.mark.long
@pytest.mark.parametrize("position", [0, 1, 2])
def test_nothing_acknowledged_is_lost_when_a_node_is_killed(cluster: ProcessCluster, position: int) -> None:
    table = f"kill{position}"
    with dsdb.connect(cluster.url, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute(f"CREATE TABLE {table} (n INT PRIMARY KEY)")
    victim = cluster.nodes[position]
    others = ",".join(node.address for node in cluster.nodes if node is not victim)
    writer = Writer(f"dsdb://{others}", table)
    writer.start()
    writer.wait_acknowledged(30)
    victim.kill()
    writer.wait_acknowledged(100)
    victim.start()
    writer.wait_acknowledged(30)
    writer.stop()
    writer.check(f"dsdb://{victim.address}")
    assert writer.longest_pause_s < 10


def test_health_and_metrics(cluster: ProcessCluster) -> None:
    for node in cluster.nodes:
        health = wait_healthy(f"http://{node.http_address}")
        assert health["status"] == "ok"
        assert health["node"] == node.node_id
        with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=PATIENCE_S) as response:
            text = response.read().decode()
        assert "dsdb_loop_lag_p99_seconds" in text
        assert "dsdb_store_leases" in text
        assert "dsdb_store_leases_lost_total" in text
        assert "dsdb_gc_pause_worst_seconds" in text


def test_a_client_fails_over_to_another_host_of_its_url(cluster: ProcessCluster) -> None:
    with dsdb.connect(f"dsdb://127.0.0.1:1,{cluster.nodes[0].address}", autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT 1")
        assert cursor.fetchall() == [(1,)]


@pytest.mark.long
def test_a_restarted_node_has_its_data(store: Path) -> None:
    with mock.patch.object(subprocess, "Popen", forked.Popen.__base__):  # one start without the test's fork server, as users start it
        node = NodeProcess(store).start()
    try:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
            cursor.execute("INSERT INTO t VALUES (1, 'kept')")
        for end in (node.terminate, node.kill):
            end()
            node.start()
            with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection, connection.cursor() as cursor:
                cursor.execute("SELECT v FROM t WHERE id = 1")
                assert cursor.fetchall() == [("kept",)]
    finally:
        node.terminate()


def test_a_start_that_cannot_succeed_explains_why(cluster: ProcessCluster, store: Path) -> None:
    taken = cluster.nodes[0].address
    expected = (
        (("--store", str(store), "--listen", taken), 1, f"cannot listen at {taken}"),
        (("--store", str(cluster.nodes[0].store), "--listen", "127.0.0.1:0"), 1, "in use by another process"),
        (("--store", str(store.with_name("open")), "--listen", "0.0.0.0:0"), 2, "--insecure"),
        (("--store", str(store.with_name("bad")), "--listen", "127.0.0.1:x"), 2, "is not an address"),
    )
    running = cluster.nodes[0].store / "dsdb.log"
    before = running.read_text()
    with ThreadPoolExecutor(2) as pool:
        ends = list(pool.map(lambda case: run_start(*case[0]), expected))
    for (_, code, reason), (ended, said) in zip(expected, ends):
        assert (ended, reason in said) == (code, True), said
    assert "the process" not in running.read_text()[len(before) :], "the log of a running node tells of another process"


def test_a_store_of_another_cluster_is_refused(cluster: ProcessCluster, store: Path) -> None:
    node = NodeProcess(store).start()
    node.terminate()
    code, said = run_start("--store", str(store), "--listen", "127.0.0.1:0", "--join", cluster.nodes[0].address)
    assert code == 1
    assert "has a cluster of its own" in said


@pytest.mark.long
def test_an_empty_store_at_the_address_of_a_member_founds_no_cluster_for_its_clients(cluster: ProcessCluster, tmp_path: Path) -> None:
    member = cluster.nodes[0]
    member.kill()
    code, said = run_start("--store", str(tmp_path / "mistyped"), "--listen", member.address)
    assert (code, "this address is that of node 1" in said, "name its own directory by --store" in said) == (1, True, True), said


def test_monitoring_files_name_metrics_that_nodes_have(cluster: ProcessCluster) -> None:
    base = f"http://{cluster.nodes[0].http_address}"
    served = urllib.request.urlopen(f"{base}/metrics", timeout=10).read().decode()
    known = {"dsdb_certificate_expires_seconds", *re.findall(r"^(?:# TYPE )?(dsdb_\w+)", served, re.MULTILINE)}
    for name in ("alerts.yml", "grafana.json"):
        text = urllib.request.urlopen(f"{base}/console/{name}", timeout=10).read().decode()
        used = set(re.findall(r"\bdsdb_\w+", text))
        assert used
        assert used <= known, used - known
    json.loads(text)


def test_debug_zip_leaves_out_the_values_of_rows(cluster: ProcessCluster, tmp_path: Path) -> None:
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute("SELECT 'secret of a row', pg_sleep(0.2)")
    file = tmp_path / "problem.zip"
    command = [sys.executable, "-m", "dsdb.cli", "debug", "zip", str(file), "--url", cluster.url, "--store", str(cluster.nodes[0].store)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    with zipfile.ZipFile(file) as found:
        names = found.namelist()
        assert {"system/nodes.csv", "system/sessions.csv", "settings.csv", "versions.txt"} <= set(names)
        assert any(name.endswith("dsdb.log") for name in names)
        assert not any(b"secret of a row" in found.read(name) for name in names)
