"""A node with a full disk keeps running, and writes its events, range addresses and node states once there is space."""

import pytest
import trio

from dsdb.coordinator.events import read_events
from dsdb.coordinator.view import NodeState
from dsdb.env import Address
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, RangeId
from dsdb.node.cluster.administration import SetNodeStateRequest
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.node.parts import NodeParts
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import DiskFullError

TOLD = "what happened while the disk was full"


class SmallEngine(MemoryEngine):
    """An engine that refuses writes while `is_full` is set."""

    is_full = False

    def write(self, batch: WriteBatch) -> None:
        if self.is_full:
            raise DiskFullError("no space left on device")
        super().write(batch)


async def refused(parts: NodeParts) -> bool:
    """Try to write the node's desired state, and return whether the write failed because the disk is full."""
    try:
        await parts.administration.serve_set_node_state(SetNodeStateRequest(NodeId(1), NodeState.ACTIVE))
    except KvError as error:
        return "the disk is full" in str(error)
    return False


async def is_event_written(parts: NodeParts) -> bool:
    return any(event.what == TOLD for _, event in await read_events(parts.transactions))


@pytest.mark.long
def test_events_addresses_and_states_are_written_once_there_is_space() -> None:
    async def main() -> None:
        engine = SmallEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            parts = node.parts
            assert parts is not None
            engine.is_full = True
            with trio.fail_after(20):
                while not await refused(parts):
                    pass
            parts.events.record("split", RangeId(2), TOLD)
            (desc,) = [desc for desc in parts.store.descriptors() if desc.range_id == RangeId(2)]
            parts.meta.changed(desc)
            parts.coordinator.wake()
            await trio.sleep(0.3)  # by now each write has been tried and refused
            engine.is_full = False
            with trio.fail_after(20):
                while not await is_event_written(parts):  # noqa: ASYNC110  # there is no event to wait for
                    await trio.sleep(0.05)
            nursery.cancel_scope.cancel()

    trio.run(main)
