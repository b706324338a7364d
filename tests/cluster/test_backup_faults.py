"""A backup has exactly the rows of its moment while others write, ranges split, and a node dies."""

import contextlib
import json
import threading
import time
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.tls.authority import Authority, Validity
from tests.cluster.cut_cluster import wait_leaseholder

ROWS = 5_000
DATABASES = 6
PATIENCE_S = 120


@pytest.mark.long
def test_a_backup_equals_the_data_while_ranges_split_and_a_node_dies(cluster: ProcessCluster, tmp_path: Path) -> None:
    ended = threading.Event()
    counted = "SELECT count(*), sum(id), sum(a), sum(id * a) FROM saved"
    with dsdb.connect(f"dsdb://{cluster.nodes[0].address}", autocommit=True) as connection:
        connection.execute("CREATE TABLE saved (id INT PRIMARY KEY, a INT)")
        connection.execute(f"INSERT INTO saved SELECT n, 0 FROM generate_series(1, {ROWS}) s (n)")
    killed = wait_leaseholder(cluster.nodes, "saved")
    gateway = cluster.nodes[killed.node_id % 3]

    def disturb() -> None:
        with dsdb.connect(f"dsdb://{gateway.address}", autocommit=True) as other:
            for number in range(1, ROWS):
                if ended.is_set():
                    return
                with contextlib.suppress(dsdb.OperationalError):  # whether a write took effect when its node died may be unknown
                    if number % 5 == 1:
                        other.execute(f"ALTER TABLE saved SPLIT AT VALUES ({number * 37 % ROWS})")
                    other.execute("UPDATE saved SET a = a + 1 WHERE id = ?", (number,))
                    other.execute("INSERT INTO saved VALUES (?, 1)", (ROWS + number,))

    with dsdb.connect(f"dsdb://{gateway.address}", autocommit=True) as connection:
        disturbing = threading.Thread(target=disturb)
        disturbing.start()
        try:
            # The backup must wait for the next leaseholder.
            killed.kill()
            connection.execute(f"BACKUP TABLE saved INTO '{tmp_path}/b'")
            connection.execute(f"BACKUP INTO '{tmp_path}/b' INCREMENTAL")
        finally:
            ended.set()
            disturbing.join()
        assert not any(file.stat().st_mode & 0o077 for file in (tmp_path / "b", *(tmp_path / "b").rglob("*"))), "others may read it"
        moments = [json.loads((tmp_path / place / "backup.json").read_text())["timestamp"] for place in ("b", "b/0001")]
        wanted = [connection.execute(f"{counted} AS OF SYSTEM TIME {moment}").fetchall() for moment in moments]
    # Schema changes of the cluster would wait until the lease of the dead node ends.
    with dsdb.connect(autocommit=True) as other:
        for moment, rows in zip(moments, wanted):
            other.execute(f"RESTORE FROM '{tmp_path}/b' AS OF SYSTEM TIME {moment}")
            assert other.execute(counted).fetchall() == rows
            assert rows[0][0] >= ROWS
            other.execute("DROP TABLE saved")


def kill_during(cluster: ProcessCluster, node: NodeProcess, statement: str, has_begun: Callable[[], bool]) -> None:
    """Kill the node that runs a statement, once a condition holds."""

    def run() -> None:
        with contextlib.suppress(dsdb.OperationalError), dsdb.connect(cluster.url_of([node]), autocommit=True) as connection:
            connection.execute(statement)

    running, deadline = threading.Thread(target=run), time.monotonic() + PATIENCE_S
    running.start()
    while running.is_alive() and not has_begun() and time.monotonic() < deadline:
        time.sleep(0.002)
    node.kill()
    running.join()


@pytest.mark.long
def test_another_node_completes_the_backup_and_the_restore_of_a_cluster(tmp_path: Path) -> None:
    certs, place, names = tmp_path / "certs", tmp_path / "backups/b", [f"d{number}" for number in range(DATABASES)]
    authority = Authority.create(tmp_path / "ca", Validity(30))
    authority.create_node(certs, ["127.0.0.1"], Validity(30))
    authority.create_client(certs, "root", Validity(30))
    backup, restore = f"BACKUP CLUSTER INTO '{place}'", f"RESTORE CLUSTER FROM LATEST IN '{place.parent}'"
    with ProcessCluster(tmp_path / "old", certs_dir=certs) as old:
        old.wait_replicated(3)
        with dsdb.connect(old.url_of(old.nodes[:1]), autocommit=True) as connection:
            connection.execute("CREATE ROLE ann LOGIN PASSWORD 'correct horse'; SET CLUSTER SETTING statement_timeout = '1h'")
            for name in names:
                connection.execute(f"CREATE DATABASE {name}")
                with connection.clone(name) as other:
                    other.autocommit = True
                    other.execute(f"CREATE TABLE t AS SELECT n FROM generate_series(1, {ROWS}) s (n); ALTER TABLE t OWNER TO ann")
            kill_during(old, old.nodes[2], backup, lambda: any(place.glob("database-*/backup.json")))
            with connection.clone(names[-1]) as other:
                other.autocommit = True
                other.execute("DELETE FROM t WHERE n = 1")
            # On a busy machine the node may have finished before it was killed.
            if not (place / "backup.json").exists():
                connection.execute(backup)
    with ProcessCluster(tmp_path / "new", certs_dir=certs) as new:
        new.wait_replicated(3)
        with dsdb.connect(new.url_of(new.nodes[:1]), autocommit=True) as connection:

            def has(text: str) -> bool:
                return bool(connection.execute(text).fetchall())

            kill_during(new, new.nodes[2], restore, lambda: has("SELECT 1 FROM pg_database WHERE datname = 'd2 (restoring)'"))
            if not has("SELECT 1 FROM pg_roles WHERE rolname = 'ann'"):
                assert not has("SELECT 1 FROM pg_database WHERE datname = 'd0'")
                connection.execute(restore)
            assert not has("SELECT 1 FROM pg_database WHERE datname LIKE '%restoring%'")
            assert connection.execute("SHOW CLUSTER SETTING statement_timeout").fetchall() == [("3600s",)]
        url = f"postgresql://ann@{new.nodes[1].address}/{{}}?sslmode=verify-ca&sslrootcert={certs}/ca.crt"
        for name in names:
            with psycopg.connect(url.format(name), password="correct horse") as hers:
                assert hers.execute("SELECT count(*) FROM t").fetchall() == [(ROWS,)]
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            psycopg.connect(url.format(names[0]), password="wrong horse")
