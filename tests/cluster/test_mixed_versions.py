"""Nodes of the last release serve beside those of this version.  Older clusters upgrade with all nodes stopped."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.driver.connection import Connection
from dsdb.storage import formats
from tests.cluster.cut_cluster import wait_equal, wait_until
from tests.cluster.released_nodes import released_launcher, run
from tests.released.releases import RELEASES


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


REPARTITIONING = """
from dsdb.cli.main import main
from dsdb.flow.local_scan import LocalReader
from dsdb.sql.plan.runs import distributed_joins as joins
from dsdb.sql.ports.transactions import ExchangeBrokenError

ExchangeBrokenError.__init__ = lambda _, reason: print(reason, flush=True)
async def has_nothing(*_): return False
LocalReader.has = has_nothing
joins.DRIVER_ROWS_MIN, joins.EXCHANGED_BYTES_MIN, joins.EXCHANGE_MACHINES_MIN, joins.PARTITION_VALUES_MIN = 1, 0, 1, 0
joins.BROADCAST_BYTES_MAX = 0
main(prog_name="dsdb")
"""
"""Starts a node of 0.6 that repartitions whenever it can, and prints why that breaks off."""


@pytest.mark.long
def test_large_queries_run_at_gateways_of_both_versions(tmp_path: Path) -> None:
    answers = {
        "SELECT count(*), sum(b.n) FROM a JOIN b ON a.id = b.n": [(100, sum(range(0, 200, 2)))],
        "SELECT id, rank() OVER (PARTITION BY day ORDER BY id) FROM a ORDER BY 1": [(id_, id_ // 5 + 1) for id_ in range(200)],
    }
    with ExitStack() as stack:
        nodes = list[NodeProcess]()
        for zone, launcher in enumerate([(*released_launcher("75e770a5")[:-2], "-c", REPARTITIONING), LAUNCHER, LAUNCHER], start=1):
            join, options = [node.address for node in nodes], ("--locality", f"zone=z{zone}")
            nodes.append(NodeProcess(tmp_path / f"n{zone}", join=join, launcher=launcher, options=options))
            stack.callback(nodes[-1].start().kill)
        old, new, _ = nodes
        run(old, "CREATE TABLE a (id INT PRIMARY KEY, day INT); INSERT INTO a SELECT g, g % 5 FROM generate_series(0, 199) AS g")
        run(old, "CREATE TABLE b (id INT PRIMARY KEY, n INT); INSERT INTO b SELECT g, 2 * g FROM generate_series(0, 99) AS g")
        for table, zone in (("a", 2), ("b", 1)):
            run(old, f"ALTER TABLE {table} SPLIT AT VALUES (0)")
            run(old, f"ALTER TABLE {table} CONFIGURE PLACEMENT (lease_preference = 'zone=z{zone}')")
        run(old, "ANALYZE")
        leaders = "SELECT DISTINCT table_name, node_id FROM system.leases WHERE table_name IN ('a', 'b') ORDER BY 1"
        wait_equal(lambda: run(old, leaders), [("a", 2), ("b", 1)])

        def is_refused(connection: Connection, sql: str, expected: object) -> bool:
            assert connection.execute(sql).fetchall() == expected
            return any("returned rows instead of buffering them" in line for line in old.lines)

        with dsdb.connect(f"dsdb://{old.address}", autocommit=True) as connection:
            connection.execute("SET executor = engine")
            for sql, expected in answers.items():
                old.lines.clear()
                wait_until(partial(is_refused, connection, sql, expected))
        with dsdb.connect(f"dsdb://{new.address}", autocommit=True) as connection:
            connection.execute("SET executor = engine; SET distribute = always")
            for sql, expected in answers.items():
                assert connection.execute(sql).fetchall() == expected
        assert not [line for line in new.lines if "broke off" in line or "Traceback" in line]
