"""Merges in the simulation of whole nodes: while they are on, nodes merge ranges that are in use, several times a second."""

import random
from typing import TYPE_CHECKING, Any

import trio

from dsdb.coordinator import merger
from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.store.range_changes.merge import CONTENTS_BYTES_MAX
from dsdb.store.reports.cold_ranges import ColdRange, ColdRanges
from tests.checkers.history import Violation
from tests.sim.rare_events import Hooks

if TYPE_CHECKING:
    from tests.sim.nodes.node_sim import Simulation

MERGES = "merges"
SOON = {"INTERVAL_S": 0.3, "BACKOFF_S": 0.2, "BACKOFF_MAX_S": 0.5, "LOAD_PART": 1e9}
"""Settings of `merger`."""
PART = 0.4
"""Share of the ranges that a search takes."""
SETTLED_S = 60.0
"""Simulated time after which merged ranges have left nothing behind."""


class EagerMerges:
    """Replaces the search for idle ranges in one run."""

    def __init__(self, hooks: Hooks, seed: int) -> None:
        self.is_on = False
        chance = random.Random(f"merges {seed}")

        async def find(cold: ColdRanges) -> list[ColdRange]:
            found = []
            for range_id, replica in sorted(cold._replicas.items()) if self.is_on else ():
                size_bytes = replica.machine.applied.size_bytes
                is_led = range_id != SYSTEM_RANGE and replica.holds_lease(cold._context.clock.now())
                if is_led and size_bytes <= CONTENTS_BYTES_MAX and chance.random() < PART:
                    found.append(ColdRange(replica.descriptor, size_bytes))
            return found

        def merge(original: Any) -> Any:
            async def wrapped(merges: RangeMerges, *pair: Any) -> Any:
                merged = await original(merges, *pair)
                hooks._count("ranges merged")
                return merged

            return wrapped

        hooks.wrap(ColdRanges, "find", lambda _: find)
        hooks.wrap(RangeMerges, "merge", merge)
        for name, value in SOON.items():
            hooks.wrap(merger, name, lambda _, value=value: value)


async def check_structure(simulation: "Simulation") -> None:
    """Check that the addressing index and all replicas fit together after the last merge.  Raises Violation."""
    node = simulation.hosts[0].node
    assert node is not None
    assert node.parts is not None
    end = trio.current_time() + SETTLED_S
    while problems := await node.parts.range_checks.structure():
        if trio.current_time() > end:
            raise Violation(f"merges have left {problems}")
        await trio.sleep(1.0)
