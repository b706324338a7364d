"""Computes the merge of a committed block intent in a worker thread, so that the Raft loop only has to write the result.

    leaseholder: `begin` ─▶ the thread ─▶ it proposes the ResolveCommand ─▶ applied: `take`       other commands are applied meanwhile
    follower: meets the ResolveCommand ─▶ `begin` ─▶ the thread ─▶ `take`                         its later commands wait

This is used beside small statements, which a merge in the Raft loop would delay.  Nothing of it is replicated or stored.

Invariants:
- Nothing is written ahead of the command.
- A result is used only if the block intent is the same, and no block of the range was written, cut or removed since the engine snapshot.
  New versions and intents do not matter, because the block intent holds its keys.  Otherwise the Raft loop merges by itself.
- There is at most one computation for each command, so no replica waits for ever.
"""

import math
from collections.abc import Callable, Sequence
from typing import NoReturn
from weakref import WeakKeyDictionary

import trio

from dsdb.env.disk import Offload
from dsdb.env.traffic import Traffic
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import ResolveItem
from dsdb.load_control import Pacing
from dsdb.scheduler import STEP_MAX_S, in_turn
from dsdb.storage.engine.port import Engine
from dsdb.storage.errors import StorageError
from dsdb.store.state.block_merging import BlockMerging, to_merge
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.store_config import StoreConfig


class _Merge:
    """The merge of one block intent."""

    def __init__(
        self,
        engine: Engine,
        machine: StateMachine,
        items: Sequence[ResolveItem],
        config: StoreConfig,
        has_room: Callable[[int], bool],
    ) -> None:
        self.range_id = machine.descriptor.range_id
        self.inputs = _inputs(machine, items)
        intents = [(machine.provisional.rows_of(block), commit_ts) for block, commit_ts in to_merge(machine.provisional, items)]
        self.snapshot = engine.snapshot()
        self.merging = BlockMerging(self.snapshot, intents, machine.descriptor.end_key, config, has_room)
        self.is_computed = False
        self.ended = trio.Event()


def _inputs(machine: StateMachine, items: Sequence[ResolveItem]) -> object:
    """Return a value that changes whenever a computed merge becomes invalid."""
    return machine.fold_invalidations, machine.descriptor.generation, to_merge(machine.provisional, items)


class MergesAhead:
    """One for each store."""

    def __init__(self, engine: Engine, config: StoreConfig, traffic: Traffic, has_room: Callable[[int], bool]) -> None:
        self._has_room = has_room
        self._engine = engine
        self._config = config
        self._traffic = traffic
        self._merges: WeakKeyDictionary[StateMachine, _Merge] = WeakKeyDictionary()
        """The latest merge of each replica, until it is taken."""
        self._send, self._receive = trio.open_memory_channel[_Merge](math.inf)
        self.waiting: dict[RangeId, trio.Event] = {}
        """Ranges that apply nothing until a computation has ended."""
        self.taken = 0

    def begin(self, machine: StateMachine, items: Sequence[ResolveItem]) -> trio.Event | None:
        """Have a merge computed, and return the event of its end.  Return None if there is nothing to wait for.

        The engine must hold everything that the replica has applied.
        """
        # The steps for several block intents read what earlier steps have written.
        if not self._traffic.is_steady or len(to_merge(machine.provisional, items)) != 1:
            return None
        merge = self._merges.get(machine)
        if merge is None:
            try:
                merge = self._merges[machine] = _Merge(self._engine, machine, items, self._config, self._has_room)
            except StorageError:
                return None  # the Raft loop finds the damage too, and reports it
            self._send.send_nowait(merge)
        return None if merge.ended.is_set() else merge.ended

    def is_computing(self, machine: StateMachine) -> bool:
        """Tell whether a merge for a replica has begun and not ended."""
        merge = self._merges.get(machine)
        return merge is not None and not merge.ended.is_set()

    def take(self, machine: StateMachine, items: Sequence[ResolveItem]) -> BlockMerging | None:
        """Return the computed merge for a command, or None."""
        merge = self._merges.pop(machine, None)
        if merge is None or not merge.is_computed or merge.inputs != _inputs(machine, items):
            return None
        self.taken += 1
        return merge.merging

    async def run(self, worker: Offload, wake: Callable[[RangeId], None]) -> NoReturn:
        """Compute merges, until cancelled.  wake: lets a range go on."""
        try:
            while True:
                merge = await self._receive.receive()
                try:
                    await self._traffic.rest(Pacing(catch_up_s=STEP_MAX_S))
                    await in_turn(worker.run, merge.merging.compute, holds_gil=self._traffic.gates_writers)
                    merge.is_computed = True
                except StorageError:
                    pass  # as in `begin`
                finally:
                    self._end(merge, wake)
        finally:
            while self._receive.statistics().current_buffer_used:
                self._end(self._receive.receive_nowait(), wake)

    def _end(self, merge: _Merge, wake: Callable[[RangeId], None]) -> None:
        merge.snapshot.release()
        merge.ended.set()
        if self.waiting.get(merge.range_id) is merge.ended:
            del self.waiting[merge.range_id]
            wake(merge.range_id)
