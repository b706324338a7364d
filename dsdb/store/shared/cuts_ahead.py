"""Computes the cut of a block for a split in a worker thread, so that the Raft loop only has to write the result.

    leaseholder: `begin` ─▶ the thread ─▶ it latches the range, and proposes the split ─▶ `put`     the range serves meanwhile
    follower: hears of the cut, or meets the split ─▶ `begin` ─▶ the thread ─▶ `put`                commands after the split wait

A cut changes no result of a read, so it is written in a batch of its own, ahead of the split.

Invariants:
- A result is used only if the directory still has the entry from which it was computed.  The entry has the checksums of all chunks.
- If a replica has waited for a result and cannot use it, the split cuts the block itself.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import NoReturn
from weakref import WeakKeyDictionary

import trio

from dsdb.env.disk import Offload
from dsdb.kv.ids import RangeId
from dsdb.storage.columnar.blocks.block import Blocks, SnapshotBlocks
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Engine, EngineSnapshot, WriteBatch
from dsdb.storage.errors import StorageError
from dsdb.store.state.state_machine import StateMachine


class _Cut:
    """The cut of one block."""

    def __init__(self, range_id: RangeId, bound: bytes) -> None:
        self.range_id, self.bound = range_id, bound
        self.result: tuple[BlockEntry | None, RecordedBatch] | None = None
        """The block that was read, and the changes that replace it."""
        self.ended = trio.Event()
        self.is_awaited = False
        """Whether the Raft loop has waited for it."""


class CutsAhead:
    """One for each store."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._cuts: WeakKeyDictionary[StateMachine, _Cut] = WeakKeyDictionary()
        """The latest cut of each replica, until its split is applied."""
        self._send, self._receive = trio.open_memory_channel[_Cut](math.inf)
        self.waiting: dict[RangeId, _Cut] = {}
        """Ranges that apply nothing until a computation has ended."""

    def begin(self, machine: StateMachine, bound: bytes) -> _Cut:
        """Have the cut at a key computed."""
        cut = self._cuts[machine] = _Cut(machine.descriptor.range_id, bound)
        self._send.send_nowait(cut)
        return cut

    def put(self, machine: StateMachine, batch: WriteBatch, bound: bytes) -> bool:
        """Put the cut for a split into a batch, or make the replica wait for it.  Return False if the split can be applied now.

        The engine must hold everything that the replica has applied.  Raises CorruptionError.
        """
        entry, cut = maintenance.block_across(Blocks(self._engine), bound), self._cuts.pop(machine, None)
        if entry is None:
            return False
        if cut is not None and cut.bound == bound:
            if cut.result is not None and cut.result[0] == entry:
                cut.result[1].copy_to(batch)
                machine.fold_invalidations += 1
                return True
            if cut.is_awaited:
                return False
        if cut is None or cut.bound != bound or cut.ended.is_set():
            cut = self.begin(machine, bound)
        self._cuts[machine] = self.waiting[machine.descriptor.range_id] = cut
        cut.is_awaited = True
        return True

    async def run(self, worker: Offload, wake: Callable[[RangeId], None]) -> NoReturn:
        """Compute cuts, until cancelled.  wake: lets a range go on."""
        while True:
            cut = await self._receive.receive()
            try:
                snapshot = self._engine.snapshot()
                try:
                    cut.result = await worker.run(partial(_compute, snapshot, cut.bound))
                finally:
                    snapshot.release()
            except StorageError:
                pass  # the split finds the damage too, and reports it
            finally:
                cut.ended.set()
                if self.waiting.get(cut.range_id) is cut:
                    del self.waiting[cut.range_id]
                    wake(cut.range_id)


def _compute(snapshot: EngineSnapshot, bound: bytes) -> tuple[BlockEntry | None, RecordedBatch]:
    blocks, changes = SnapshotBlocks(snapshot), RecordedBatch()
    maintenance.cut(blocks, changes, bound)
    return maintenance.block_across(blocks, bound), changes
