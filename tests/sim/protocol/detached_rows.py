"""Lets the clients of the protocol simulator store most of their values apart, as large ones are (rule 67).

Reads return whole rows, so the clients and their checkers stay the same.  Balances recur, so writes also take up orphans.  Each strike of
the fault collects garbage in all ranges, while transactions run.  The final comparison of replicas finds a lost value that nobody has read.
"""

import random
from typing import TYPE_CHECKING, Any

import trio

from dsdb.storage import large_values
from dsdb.storage.encoding import references
from dsdb.storage.encoding.reference_batches import detach_columns
from dsdb.storage.encoding.row_head import LAYOUT_ID_BYTES
from dsdb.storage.keys import TABLE_PREFIX
from dsdb.txn import KvTransaction
from dsdb.txn.block_writer import BlockWriter
from tests.sim.protocol.protocol_clients import GARBAGE_S, ROW
from tests.sim.protocol.protocol_node import LAYOUT, Host

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_sim import Simulation

LARGE = "large"
IN_ROWS, IN_BLOCKS, COLLECTED = "large values in rows", "large values in blocks", "large values collected"
SHARE = 0.8
"""Of the writes.  The others stay whole, as those of older releases do."""


class DetachedRows:
    """One for each run."""

    def __init__(self, simulation: "Simulation") -> None:
        self._simulation, self._events, self._chance = simulation, simulation.events, random.Random(f"large values {simulation.seed}")
        hooks = simulation.hooks
        hooks.wrap(references, "VALUE_BYTES_MIN", lambda _: 1)
        hooks.wrap(KvTransaction, "write", lambda write: lambda txn, writes, *rest: write(txn, map(self._detached, writes), *rest))
        hooks.wrap(BlockWriter, "change", self._detaching)
        hooks.wrap(large_values, "remove", self._counting)

    async def strike(self, _: Host) -> None:
        """Collect garbage a few times during a burst."""
        self._simulation.clients.burst(0.3)
        for pause_s in (0.05, 0.1, 0.1):
            await trio.sleep(pause_s)
            for node in [host.node for host in self._simulation.hosts if host.node is not None and not host.node.is_frozen]:
                for desc in node.store.descriptors():
                    if desc.end_key > TABLE_PREFIX:
                        node.nursery.start_soon(node.collect_garbage, desc.start_key, GARBAGE_S)

    def _detached(self, write: tuple[bytes, bytes | None]) -> tuple[bytes, bytes | None]:
        key, row = write
        if key < TABLE_PREFIX or not row or not row.startswith(ROW[:LAYOUT_ID_BYTES]) or self._chance.random() > SHARE:
            return write
        self._events[IN_ROWS] += 1
        return key, references.detach(LAYOUT, key, row, 0, inline=())

    def _detaching(self, change: Any) -> Any:
        def wrapped(writer: BlockWriter, keys: Any, columns: Any, actions: Any) -> Any:
            if columns and self._chance.random() < SHARE:
                columns = detach_columns(LAYOUT, keys, columns, 0, inline=())
                self._events[IN_BLOCKS] += len(keys)
            return change(writer, keys, columns, actions)

        return wrapped

    def _counting(self, remove: Any) -> Any:
        def wrapped(batch: Any, sizes: Any) -> None:
            self._events[COLLECTED] += len(sizes)
            remove(batch, sizes)

        return wrapped
