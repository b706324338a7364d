"""Nodes of a release and of this version form one cluster until its schema needs this version."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess

RELEASE, RELEASE_0_3 = "25b3505", "b55d6884"
ROOT = Path(__file__).parents[2]


@pytest.fixture
def released(tmp_path: Path) -> tuple[str, ...]:
    """Unpack the first release.  Return its command."""
    if sys.version_info >= (3, 14):
        pytest.skip("nodes of the first release do not start on Python 3.14")
    return unpacked(RELEASE, tmp_path)


def unpacked(commit: str, tmp_path: Path) -> tuple[str, ...]:
    """Unpack a release.  Return its command."""
    source = tmp_path / "released"
    source.mkdir()
    packed = subprocess.run(["git", "-C", str(ROOT), "archive", commit, "dsdb", "sql", "storage"], capture_output=True)
    if packed.returncode:
        pytest.skip(f"this clone lacks commit {commit}")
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


FEATURES_OF_VERSION_4 = (
    "SELECT pg_create_logical_replication_slot('s', 'pgoutput')",
    "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1' PUBLICATION p WITH (connect = false)",
    "CREATE PUBLICATION p FOR ALL TABLES",
    "CREATE ROLE reader REPLICATION",
    "CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY RANGE (id)",
    "CREATE TABLE bookings (during INT4RANGE, EXCLUDE USING gist (during WITH &&))",
    "ALTER TABLE t ADD EXCLUDE USING gist (during WITH &&)",
    "CREATE DATABASE shop LOCALE 'en_US.UTF-8'",
    "SELECT lo_from_bytea(0, 'x')",
    "CREATE AGGREGATE total(INT) (SFUNC = plus, STYPE = INT, INITCOND = 0)",
    "CREATE OPERATOR ### (FUNCTION = plus, LEFTARG = INT, RIGHTARG = INT)",
)


@pytest.mark.long
def test_the_features_of_version_4_wait_for_the_last_node_of_version_3(tmp_path: Path) -> None:
    old = NodeProcess(tmp_path / "old", launcher=unpacked(RELEASE_0_3, tmp_path))
    with ExitStack() as nodes:
        nodes.callback(old.start().kill)
        run(old, "CREATE TABLE t (id INT PRIMARY KEY, during INT4RANGE)")
        run(old, "CREATE FUNCTION plus(INT, INT) RETURNS INT LANGUAGE sql IMMUTABLE AS 'SELECT $1 + $2'")
        new = NodeProcess(tmp_path / "new", join=[old.address]).start()
        nodes.callback(new.kill)
        for text in FEATURES_OF_VERSION_4:
            with pytest.raises(dsdb.NotSupportedError, match="while nodes run an older version of dsdb") as refused:
                run(new, text)
            assert "on node 1" in str(refused.value.detail), text
        run(old, "INSERT INTO t VALUES (1, '[1,2)')")
        old.terminate()

        upgraded = NodeProcess(old.store).start()
        nodes.callback(upgraded.kill)
        for text in FEATURES_OF_VERSION_4:
            run(upgraded, text)
        assert run(new, "SELECT total(id ### 1) FROM t") == [(2,)]
