"""A first start that is killed at any step, or fails, does not prevent the next start."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.env.network import parse_address
from dsdb.node.embedded import open_embedded
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig, StartError
from tests.node.killed_starts import STEPS, open_at

HERE = Address("127.0.0.1", 0)


def test_the_next_start_succeeds_after_a_killed_first_start(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-m", "tests.node.killed_starts", str(tmp_path)], check=True, timeout=120)
    for step in range(len(STEPS)):
        opened = open_at(tmp_path / str(step))
        assert (opened.identity.cluster_id, opened.identity.node_id) == ("c1", 1), step
        opened.engine.close()
        assert not (tmp_path / str(step) / "new").exists()


def test_a_half_made_store_of_an_earlier_version_is_replaced_unless_it_has_data(tmp_path: Path) -> None:
    engine = tmp_path / "db"
    engine.mkdir()
    (engine / "LOCK").touch()
    (engine / "000004.log").touch()
    opened = open_at(tmp_path)
    assert opened.is_founder
    opened.engine.close()
    (engine / "CURRENT").unlink()
    with pytest.raises(StartError, match="holds no store"):
        open_at(tmp_path)
    assert any(engine.glob("*.log"))


def _start(config: NodeConfig) -> None:
    """Start a node, and stop it as soon as it serves.  Raises the error that ends it."""

    async def main() -> None:
        node = Node(config)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            nursery.cancel_scope.cancel()

    try:
        trio.run(main)
    except BaseExceptionGroup as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        raise error from None


def test_a_failed_start_creates_no_cluster(tmp_path: Path, closed_port: str) -> None:
    store = tmp_path / "store"
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = Address(*taken.getsockname())
        for config in (NodeConfig(store=store, listen=address), NodeConfig(store=store, listen=HERE, http=address)):
            with pytest.raises(StartError, match=f"cannot listen at {address}: Address already in use") as refused:
                _start(config)
            assert ("--http" in str(refused.value)) == (config.http == address)
    with pytest.raises(StartError, match="no node to join answered"):
        _start(NodeConfig(store=store, listen=HERE, join=(parse_address(closed_port, default_port=0),), join_timeout_s=0.1))
    assert not store.exists()


def test_a_store_that_became_its_own_cluster_by_mistake_explains_the_remedy(tmp_path: Path) -> None:
    store = tmp_path / "store"
    _start(NodeConfig(store=store, listen=HERE))
    other = open_embedded(None)
    try:
        join = (Address(*other.address),)
        with pytest.raises(StartError, match=rf"holds no table: remove {store} and start again to join"):
            _start(NodeConfig(store=store, listen=HERE, join=join))
        with dsdb.connect(store) as mine:
            mine.execute("CREATE TABLE t (id INT PRIMARY KEY)")
            mine.commit()
        with pytest.raises(StartError, match="To join it, start with another directory"):
            _start(NodeConfig(store=store, listen=HERE, join=join))
    finally:
        other.close()


@pytest.mark.parametrize("has_table", [False, True])
def test_a_node_of_another_cluster_stops_only_a_new_node_without_tables(has_table: bool) -> None:
    async def main() -> None:
        node = Node(NodeConfig(store=None, listen=HERE))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            if has_table:
                await trio.to_thread.run_sync(_create_table, node.address)
            node.parts.rpc.on_misplaced("this address is that of node 1 of cluster other")
            node.stop()

    if has_table:
        trio.run(main)
    else:
        with pytest.raises(BaseExceptionGroup) as caught:
            trio.run(main)
        assert caught.group_contains(StartError, match="was new and has founded another cluster")


def _create_table(address: Address) -> None:
    with dsdb.connect(f"dsdb://root@{address}/defaultdb", autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY)")


@pytest.mark.parametrize("inner", ["db", "db/data", "spill", "new"])
def test_a_store_among_the_files_of_another_is_refused(tmp_path: Path, inner: str) -> None:
    open_at(tmp_path).engine.close()
    with pytest.raises(StartError, match="lies among the files of the store"):
        open_at(tmp_path / inner)
    assert not (tmp_path / inner / "db").exists()
    open_at(tmp_path / "second").engine.close()


def test_a_foreign_log_among_the_files_of_the_engine_is_ignored(tmp_path: Path) -> None:
    open_at(tmp_path).engine.close()
    (tmp_path / "db" / "dsdb.log").write_text("a line\n")
    opened = open_at(tmp_path)
    assert opened.identity.cluster_id == "c1"
    opened.engine.close()
