"""A node with a table to analyze, and the statistics that another gateway would have of it."""

from collections.abc import Awaitable, Callable

import trio

from dsdb.env import Address
from dsdb.jobs import table_statistics as keeping
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.engine.memory import MemoryEngine


async def execute(node: Node, text: str) -> list[tuple[object, ...]]:
    assert node.parts is not None
    (statement,) = node.parts.executor.prepare(text)
    result = await node.parts.executor.run(SessionState(), statement, [])
    rows = list(result.rows or [])
    if result.batches is not None:
        rows += [tuple(row.values()) async for batch in result.batches for row in batch.to_pylist()]
    return rows


def on_a_node(scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def main() -> None:
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=MemoryEngine())
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await execute(node, "CREATE TABLE t (id INT PRIMARY KEY, city TEXT)")
            for first in (1, 1501):
                # More rows in one statement would be stored as a block.
                rows = f"generate_series({first}, {first + 1499}) AS g(i)"
                await execute(node, f"INSERT INTO t SELECT i, 'city ' || (i % 7)::text FROM {rows}")
            await scenario(node)
            nursery.cancel_scope.cancel()

    trio.run(main)


def table(node: Node, name: str) -> TableDescriptor:
    assert node.parts is not None
    catalog = node.parts.leases.newest
    assert catalog is not None
    found = catalog.table(1, name)
    assert found is not None
    return found


def another_gateway(node: Node) -> keeping.Statistics:
    """Return the statistics cache that another gateway would have."""
    parts = node.parts
    assert parts is not None
    own = parts.statistics.source
    return keeping.Statistics(
        node_id=parts.identity.node_id,
        router=parts.router,
        transactions=parts.transactions,
        clock=node._clock,
        worker=node._worker,
        survey=own._survey,
        past=parts.store.follower_read_ts,
    )
