"""A backup has exactly the rows of its moment while others write, ranges split, and a node dies."""

import contextlib
import json
import threading
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import ProcessCluster

ROWS = 5_000


@pytest.mark.long
def test_a_backup_equals_the_data_while_ranges_split_and_a_node_dies(cluster: ProcessCluster, tmp_path: Path) -> None:
    ended = threading.Event()
    counted = "SELECT count(*), sum(id), sum(a), sum(id * a) FROM saved"
    with dsdb.connect(f"dsdb://{cluster.nodes[0].address}", autocommit=True) as connection:
        connection.execute("CREATE TABLE saved (id INT PRIMARY KEY, a INT)")
        connection.execute(f"INSERT INTO saved SELECT n, 0 FROM generate_series(1, {ROWS}) s (n)")
        [leader] = {row[3] for row in connection.execute("SHOW RANGES FROM saved").fetchall()}
    gateway, killed = cluster.nodes[int(str(leader)) % 3], cluster.nodes[int(str(leader)) - 1]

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
