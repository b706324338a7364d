"""Rows cannot fill a disk so far that an operator could not free it by SQL."""

import shutil
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from tests.storage.engine.small_disks import small_disk

ROWS = "INSERT INTO big SELECT g, (SELECT string_agg(md5((g * 100 + h)::text), '') FROM generate_series(1, 30) h) FROM generate_series"


def test_a_delete_near_the_reserve_copies_no_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def stored_bytes() -> int:
        return sum(path.stat().st_size for path in (tmp_path / "db").glob("*.sst"))

    with dsdb.connect(str(tmp_path), autocommit=True) as connection:
        connection.execute("CREATE TABLE big (id INT PRIMARY KEY, v TEXT)")
        connection.execute(f"{ROWS}(1, 10000) g")
    before = stored_bytes()
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=1 << 40, used=(1 << 40) - (300 << 20), free=300 << 20))
    with dsdb.connect(str(tmp_path), autocommit=True) as connection:
        connection.execute("DELETE FROM big WHERE id > 1")
        # This write waits until the rows of the DELETE are merged.
        connection.execute("INSERT INTO big VALUES (2, ''), (10000, '')")
        assert connection.execute("SELECT id FROM big ORDER BY id").fetchall() == [(1,), (2,), (10000,)]
    assert stored_bytes() - before < 2 << 20


@pytest.mark.long
def test_drop_and_truncate_free_a_disk_that_rows_have_filled(tmp_path: Path) -> None:
    with small_disk(tmp_path, 64) as disk:
        node = NodeProcess(disk / "store").start()
        try:
            with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
                connection.execute("CREATE TABLE big (id INT PRIMARY KEY, v TEXT); CREATE TABLE small AS SELECT 1 AS id")
                with pytest.raises(dsdb.OperationalError, match="reserve") as caught:  # noqa: PT012 (writes before the error succeed)
                    for first in range(0, 200_000, 1000):
                        connection.execute(f"{ROWS}({first}, {first + 999}) g")
                assert caught.value.sqlstate == "53100"
                assert connection.execute("SELECT count(*) FROM big").fetchall() == [(first,)]
            node.kill()
            with dsdb.connect(f"dsdb://{node.start().address}", autocommit=True) as connection:
                for statement in ("TRUNCATE small", "DROP TABLE big", "SET CLUSTER SETTING version_age = '10s'"):
                    connection.execute(statement)
                deadline = time.monotonic() + 120
                while shutil.disk_usage(disk).free < 40 << 20:
                    assert time.monotonic() < deadline, (node.store / "dsdb.log").read_text()
                    time.sleep(1)
                connection.execute("INSERT INTO small VALUES (2)")
        finally:
            node.kill()
