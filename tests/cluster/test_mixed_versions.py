"""Nodes of the first release and of this version form one cluster until its schema needs this version."""

import subprocess
import sys
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess

RELEASE = "25b3505"
ROOT = Path(__file__).parents[2]


@pytest.fixture
def released(tmp_path: Path) -> tuple[str, ...]:
    """Unpack the first release.  Return its command."""
    if sys.version_info >= (3, 14):
        pytest.skip("nodes of the first release do not start on Python 3.14")
    source = tmp_path / "released"
    source.mkdir()
    packed = subprocess.run(["git", "-C", str(ROOT), "archive", RELEASE, "dsdb", "sql", "storage"], capture_output=True)
    if packed.returncode:
        pytest.skip(f"this clone lacks commit {RELEASE}")
    subprocess.run(["tar", "-x", "-C", str(source)], input=packed.stdout, check=True)
    return ("env", "-C", str(source), sys.executable, "-m", "dsdb.cli")


def run(node: NodeProcess, text: str) -> list[tuple[object, ...]]:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else []


@pytest.mark.long
def test_an_older_node_keeps_indexes_away_and_then_indexes_keep_it_away(released: tuple[str, ...], tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(ROOT / f"tests/released/{RELEASE}/stores/one/store.tar.xz"), "-C", str(tmp_path)], check=True)
    first = NodeProcess(tmp_path / "one").start()
    second = NodeProcess(tmp_path / "second", join=[first.address], launcher=released)
    try:
        second.start()
        for text in (
            "CREATE INDEX i ON hidden (x)",
            "CREATE TABLE bits (x BIT(3))",
            "CREATE ROLE ann",
            "LISTEN news",
            "NOTIFY news",
            "CREATE CHANGEFEED f FOR TABLE hidden INTO 'file:///none'",
        ):
            with pytest.raises(dsdb.NotSupportedError, match="while nodes run an older version of dsdb") as refused:
                run(first, text)
            assert refused.value.sqlstate == "0A000"
            assert "on node 2" in str(refused.value.detail)
        run(first, "CREATE TABLE t (id INT PRIMARY KEY, a INT DEFAULT 5)")
        run(second, "INSERT INTO t (id) VALUES (1)")
        second.terminate()

        upgraded = NodeProcess(second.store).start()
        run(first, "CREATE INDEX i ON t (a)")
        run(upgraded, "INSERT INTO t (id) VALUES (2)")
        assert run(first, "SELECT id FROM t WHERE a = 5 ORDER BY id") == [(1,), (2,)]
        upgraded.terminate()

        with pytest.raises(RuntimeError, match="the store has format 2; this version reads up to 1"):
            second.start()
    finally:
        second.kill()
        first.kill()
