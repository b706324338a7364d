"""Nodes of the last release serve beside those of this version.  Older clusters upgrade with all nodes stopped."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.storage import formats
from tests.cluster.cut_cluster import wait_equal
from tests.released.sources import source_of
from tests.released.test_released import RELEASES


def released_launcher(commit: str) -> tuple[str, ...]:
    """Return the command of a release."""
    try:
        source = source_of(commit)
    except subprocess.CalledProcessError:
        pytest.skip(f"this clone lacks commit {commit}")
    return ("env", "-C", str(source), sys.executable, "-m", "dsdb.cli")


def run(node: NodeProcess, text: str) -> list[tuple[object, ...]]:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else []


@pytest.mark.long
def test_an_older_cluster_refuses_new_nodes_and_upgrades_with_all_nodes_stopped(tmp_path: Path) -> None:
    old = released_launcher(RELEASES[-2])
    first = NodeProcess(tmp_path / "first", launcher=old).start()
    with ExitStack() as nodes:
        nodes.callback(first.kill)
        second, third = [NodeProcess(tmp_path / name, join=[first.address], launcher=old) for name in ("second", "third")]
        for node in (second, third):
            nodes.callback(node.start().kill)
        run(first, "CREATE TABLE t (id INT PRIMARY KEY)")
        run(first, "INSERT INTO t VALUES (1)")
        wait_equal(lambda: set(run(first, "SELECT replicas FROM system.ranges")), {("{1,2,3}",)}, timeout_s=90)

        with pytest.raises(RuntimeError, match=r"too old for this node to join.*Stop all nodes"):
            NodeProcess(tmp_path / "new", join=[first.address]).start()
        third.terminate()
        third.launcher = LAUNCHER
        with pytest.raises(
            RuntimeError, match=rf"this store has version {len(RELEASES) - 1}, and node \d runs an older version.*Stop all nodes"
        ):
            third.start()
        third.launcher = old
        run(third.start(), "INSERT INTO t VALUES (2)")

        for node in (first, second, third):
            node.terminate()
        first.launcher = second.launcher = LAUNCHER
        with ThreadPoolExecutor() as threads:
            list(threads.map(NodeProcess.start, (first, second)))
        run(second, "INSERT INTO t VALUES (3)")
        assert run(first, "SHOW CLUSTER SETTING version") == [(str(formats.CLUSTER),)]

        # A node that was forgotten takes no part, and its store stays fit for the upgrade.
        with suppress(RuntimeError, dsdb.Error):
            run(third.start(), "INSERT INTO t VALUES (4)")
        third.kill()
        third.launcher = LAUNCHER
        assert run(third.start(), "SELECT id FROM t ORDER BY id") == [(1,), (2,), (3,)]


@pytest.mark.long
def test_a_node_of_the_last_release_serves_until_the_version_is_raised(tmp_path: Path) -> None:
    released = released_launcher(RELEASES[-1])
    old = NodeProcess(tmp_path / "old", launcher=released)
    with ExitStack() as nodes:
        nodes.callback(old.start().kill)
        new = NodeProcess(tmp_path / "new", join=[old.address]).start()
        nodes.callback(new.kill)
        run(new, "CREATE TABLE t (id INT PRIMARY KEY) PARTITION BY RANGE (id)")
        run(new, "CREATE TABLE rest PARTITION OF t DEFAULT")
        run(old, "INSERT INTO t VALUES (1)")
        with pytest.raises(dsdb.NotSupportedError, match="while nodes run an older version of dsdb") as refused:
            run(new, f"SET CLUSTER SETTING version = {formats.CLUSTER}")
        assert "on node 1" in str(refused.value.detail)
        # What the last release added needs no newer version.
        run(new, "ALTER DATABASE defaultdb SET postgres_version = 18")
        run(new, "GRANT MAINTAIN ON t TO PUBLIC")
        run(new, "CREATE TABLE u (a int CONSTRAINT given NOT NULL)")
        assert run(old, "SELECT conname FROM pg_constraint WHERE conrelid = 'u'::regclass") == [("given",)]
        assert run(old, "SHOW CLUSTER SETTING version") == [(str(formats.CLUSTER_OF_LAST_RELEASE),)]
        old.terminate()

        old.launcher = LAUNCHER
        run(old.start(), f"SET CLUSTER SETTING version = {formats.CLUSTER}")
        assert run(old, "SELECT id FROM t") == run(new, "SELECT id FROM t") == [(1,)]
        old.terminate()
        old.launcher = released
        with pytest.raises(RuntimeError, match="a newer version of dsdb has changed the store"):
            old.start()
