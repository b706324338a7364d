"""The HTTP port of a node outlives its store."""

from pathlib import Path

import trio

from dsdb.env import Address
from dsdb.node.http.metrics import families, metrics
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig


def test_a_node_has_metrics_after_it_has_closed_its_engine(tmp_path: Path) -> None:
    async def main() -> None:
        node = Node(NodeConfig(store=tmp_path, listen=Address("127.0.0.1", 0)))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            parts = node.parts
            assert "store_syncs" in metrics(parts)
            nursery.cancel_scope.cancel()
        assert "statements" in metrics(parts)
        assert "store_disk_bytes" not in metrics(parts)
        assert list(families(parts))

    trio.run(main)
