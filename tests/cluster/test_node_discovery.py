"""With discover_nodes, one host leads a client to the other nodes of its cluster, and to no other cluster."""

import contextlib
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver import hosts
from dsdb.driver.connection import connect_to
from dsdb.driver.embedded import open_node
from dsdb.driver.target import Target, parse_target
from tests.cluster.cut_cluster import wait_until


@pytest.mark.long
def test_a_client_outlives_the_only_host_of_its_url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hosts, "DISCOVER_SECONDS", 0.0)
    with contextlib.ExitStack() as stack:
        stack.callback((first := NodeProcess(tmp_path / "1").start()).kill)
        with dsdb.connect(first.address, autocommit=True) as root:
            root.execute("CREATE USER ann")
        target = parse_target(first.address, discover_nodes=True, autocommit=True)
        early = stack.enter_context(connect_to(target))
        # Of two nodes, the first has all replicas.
        stack.callback((second := NodeProcess(tmp_path / "2", join=[first.address]).start()).kill)
        wait_until(lambda: early.execute("SELECT 1") and len(target.known_nodes.addresses) == 2)

        pool = stack.enter_context(dsdb.Pool(second.address, discover_nodes=True, load_balance="round_robin"))
        assert {stack.enter_context(pool.connection()).node_id for _ in range(3)} == {1, 2}
        connection = stack.enter_context(dsdb.connect(second.address, user="ann", discover_nodes=True, autocommit=True))
        connection.execute("SET timezone = 'Asia/Tokyo'")
        second.kill()
        assert (connection.execute("SHOW timezone").fetchone(), connection.node_id) == (("Asia/Tokyo",), 1)


def test_an_address_that_leads_to_another_cluster_is_skipped() -> None:
    with contextlib.closing(open_node(Target())[0]) as ours, contextlib.closing(open_node(Target())[0]) as other:
        target = parse_target(None, host="127.0.0.1", port=ours.address[1], discover_nodes=True, load_balance="round_robin")
        with connect_to(target) as connection:
            connection.execute("CREATE TABLE ours (n INT)")
        assert target.known_nodes.addresses == (tuple(ours.address),)
        target.known_nodes.addresses = (tuple(other.address),)
        for _ in range(2):
            with connect_to(target) as connection:
                assert connection.execute("TABLE ours").fetchall() == []
