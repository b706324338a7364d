"""The fault `stall` of the protocol simulator: engines refuse a batch of the Raft loop for up to 3 s, so that memory is ahead of them.

Stalls begin while another fault strikes, mostly at batches with a command or an event that has been rare in the run.  In half of them the
engine accepts other batches, as it does between the end of a real stall and the loop's next try.  Only runs with `--add stall` have it.
"""

import random
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Engine, WriteBatch
from dsdb.storage.errors import WriteStallError
from dsdb.store.raft_loop import loop
from dsdb.store.replica.replica import Replica
from dsdb.store.store import Store
from tests.sim.protocol.change_faults import Strike
from tests.sim.protocol.protocol_merges import MERGE

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host
    from tests.sim.protocol.protocol_sim import Simulation

STALL = "stall"
STALLS_S = (0.01, 0.03, 0.1, 0.1, 0.3, 0.6, 1.5, 3.0)
FAVOURED = ("SplitCommand", "MergeCommand", "removal", "Raft snapshot")
"""These change the keys that a store has, so they begin stalls most often."""
STALLS_MAX = 4
"""Stalls in one strike.  More would keep transactions from ending in time."""


class _Stall(NamedTuple):
    until: float
    only: WriteBatch | None
    """The batch that is refused; None: all."""


class Stalls:
    """Stalls engines in one run."""

    def __init__(self, simulation: "Simulation", faults: Mapping[str, Strike]) -> None:
        self._simulation = simulation
        self._faults = faults
        self._chance = random.Random(f"stalls {simulation.seed}")
        self._stalls: dict[Engine, _Stall] = {}
        """The latest stall of each engine.  A host has a new engine after a crash."""
        self._seen: Counter[str] = Counter()
        """How often each kind of command or event went into a batch."""
        self._left = 0
        """Stalls that the current strike may still begin."""
        hooks = simulation.hooks
        hooks.wrap(MemoryEngine, "write", self._refuse)
        hooks.wrap(loop, "apply_part", partial(self._watch, lambda replica, batch, _, command: (replica, batch, type(command).__name__)))
        hooks.wrap(loop, "apply_config_entry", partial(self._watch, lambda replica, batch, _: (replica, batch, "change of replicas")))
        hooks.wrap(Store, "on_removed", partial(self._watch, lambda _, replica, batch: (replica, batch, "removal")))
        hooks.wrap(Store, "on_snapshot_switched", partial(self._watch, lambda _, replica, batch, __: (replica, batch, "Raft snapshot")))

    async def strike(self, host: "Host") -> None:
        """Let stalls begin during a split, a merge or another fault of the run, and wait for their end."""
        simulation, chance = self._simulation, self._chance
        others = [kind for kind in simulation.mix.faults if kind != STALL] or ["transfer"]
        self._left = STALLS_MAX
        await self._faults[chance.choice(chance.choice((["split", MERGE], others)))](host)
        await trio.sleep(0.2)
        self._left = 0
        await trio.sleep(max([0.0, *(stall.until - simulation.heap.now for stall in self._stalls.values())]))

    def _watch(self, describe: Callable[..., tuple[Replica, WriteBatch, str]], original: Any) -> Any:
        def wrapped(*args: Any) -> Any:
            self._consider(*describe(*args))
            return original(*args)

        return wrapped

    def _consider(self, replica: Replica, batch: WriteBatch, kind: str) -> None:
        simulation, chance = self._simulation, self._chance
        self._seen[kind] += 1
        if not self._left or chance.random() > (0.4 if kind in FAVOURED else min(0.1, 4 / self._seen[kind])):
            return
        self._left -= 1
        self._stalls[replica.context.engine] = _Stall(simulation.heap.now + chance.choice(STALLS_S), chance.choice((batch, None)))
        simulation.events[f"stalled: {kind}"] += 1
        # A range that takes part in transactions is not merged.
        if kind != "MergeStepCommand":
            simulation.clients.burst(0.1)

    def _refuse(self, original: Any) -> Any:
        def write(engine: MemoryEngine, batch: WriteBatch) -> None:
            stall = self._stalls.get(engine)
            if stall is not None and self._simulation.heap.now < stall.until and (stall.only is None or stall.only is batch):
                self._simulation.events["batch refused"] += 1
                raise WriteStallError("the simulated engine refuses the batch")
            original(engine, batch)

        return write
