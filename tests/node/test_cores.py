"""DuckDB's threads and concurrent queries follow the cores and the memory of a node."""

import pytest
import trio

from dsdb.env import Address
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits


@pytest.mark.parametrize(
    ("cores", "memory_mib", "threads", "queries"),
    [(1, 1024, 1, 4), (2, 64, 1, 4), (2, 65_536, 2, 4), (4, 1024, 4, 8), (64, 128, 2, 4), (64, 1024, 8, 8), (64, 65_536, 64, 128)],
)
def test_limits_follow_the_cores_as_far_as_the_memory_allows(cores: int, memory_mib: int, threads: int, queries: int) -> None:
    limits = DuckdbLimits.for_node(cores, memory_mib << 20)
    assert (limits.threads, limits.connections, limits.memory_bytes_max) == (threads, queries, memory_mib << 20)


def test_the_engine_of_a_node_runs_a_thread_for_each_of_its_cores() -> None:
    async def scenario() -> None:
        node = Node(NodeConfig(listen=Address("127.0.0.1", 0), cores=6))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            found = await node.parts.duckdb.run("SELECT current_setting('threads') AS threads", {})
            assert found.to_pylist() == [{"threads": 6}]
            nursery.cancel_scope.cancel()

    trio.run(scenario)
