"""The simulation of whole nodes on the real poller and scheduler, with the faults, invariants and options of `node_sim`.

    python -m tests.sim.nodes.poller_sim --search MINUTES [--seed N]

With a poller, as in production, messages and Raft turns are handled outside tasks, sends and timestamp requests wait for the end of the
loop iteration, and `turn()` seldom yields.  A seed also draws the size of reads, how soon work is long, and when nodes seem busy.
"""

import random
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import ClassVar

from dsdb import scheduler
from dsdb.env import disk, network, open_files, poller
from dsdb.env.traffic import ForegroundReport
from dsdb.node.foreground import Foreground
from tests.sim import node_search
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model
from tests.sim.nodes.simulated_poller import FULL_READ, PARTIAL_SEND, PolledNetwork, SimEpoll
from tests.sim.simulated_time import event_heap

DIRECT_STEP, WAITED, RESTED = "poller: direct step", "scheduler: long work waited", "scheduler: long work rested"
SYNC_WAITED, BUSY_SYNC = "sync waited for other work", "sync of a busy loop"
REPORTS = (ForegroundReport(), ForegroundReport(True, 100, is_alone=False), ForegroundReport(True, 100, 100, is_alone=False))
"""An idle node, a steady one and a full one.  Each second has one of them, because simulated clients bypass the count of statements."""


class PolledSimulation(node_sim.Simulation):
    """One run."""

    async def run(self) -> Model:
        chance, hooks, heap = random.Random(f"poller {self.seed}"), self.hooks, event_heap()
        self._count(poller.DirectRuns, "step", DIRECT_STEP)
        self._count(poller.Poller, "wait_idle", WAITED)
        self._count(scheduler.Scheduler, "rest_until", RESTED)
        hooks.wrap(open_files, "is_reserved", lambda _: lambda _: False)  # simulated sockets are no files
        hooks.wrap(scheduler, "time", lambda _: SimpleNamespace(thread_time=lambda: heap.now))
        hooks.wrap(scheduler, "FREE_SLICES", lambda usual: chance.choice((usual, 2)))
        if chance.random() < 0.5:
            for module, name in ((network, "RECEIVE_BYTES"), (poller, "RECEIVE_BYTES"), (poller, "RECEIVE_BYTES_MORE")):
                hooks.wrap(module, name, lambda usual: usual >> 8)
        hooks.wrap(Foreground, "_report", lambda _: lambda _: random.Random(f"{self.seed} {int(heap.now)}").choice(REPORTS))
        hooks.wrap(disk.SyncPacing, "should_wait", partial(self._with_other_clients, random.Random(f"syncs {self.seed}")))
        self.network = PolledNetwork(self.chance, delay_ms=self.mix.delay_ms)
        self.network.epoll = SimEpoll(chance, self.model.events)
        return await super().run()

    def _with_other_clients(self, chance: random.Random, should_wait: Callable[..., bool]) -> Callable[..., bool]:
        """Let further sockets have work at times, because simulated work takes too little time to keep a loop busy."""

        def wrapped(pacing: disk.SyncPacing, ready_sockets: int, logs: int, now: float) -> bool:
            if waits := should_wait(pacing, ready_sockets + chance.choice((0, 0, 2)), logs, now):
                event_heap().now += chance.choice((0.0, 0.0, disk.WAIT_MIN_S / 2))
            self.model.events[SYNC_WAITED if waits else BUSY_SYNC] += waits or pacing.is_busy
            return waits

        return wrapped

    def _count(self, owner: type, name: str, event: str) -> None:
        method = getattr(owner, name)

        def counted(*arguments: object) -> object:
            self.model.events[event] += 1
            return method(*arguments)

        self.hooks.wrap(owner, name, lambda _: counted)


class Run(node_search.Run, frozen=True):
    """One seed."""

    module: ClassVar[str] = "tests.sim.nodes.poller_sim"
    rare: ClassVar[tuple[str, ...]] = (DIRECT_STEP, PARTIAL_SEND, FULL_READ, WAITED, RESTED, SYNC_WAITED, BUSY_SYNC)

    def simulate(self, events: Counter[str], keep: Path | None = None) -> str:
        model = node_sim.simulate(self.seed, self.seconds, self.faults, keep, self.clients, events, kind=PolledSimulation)
        return f"trace {model.trace:08x}"


if __name__ == "__main__":
    node_search.main(Run)
