"""Settings and faults of the protocol simulator for block intents among other rows (rule 48).

| fault | what happens |
| --- | --- |
| stalls | the engine of a host refuses many of its writes |
| torn merge | a host dies between two steps of a merge, or loses its leases, or sends Raft snapshots to a host that was cut off |
| block echo | copies of blocks, later writes and rollbacks arrive while or after their transaction is resolved |
| busy | most hosts behave as beside small statements from now on: they resolve one block at a time, and compute merges ahead |

Limits are so small that a lookup or a merge of a few rows has several steps, and simulated time passes between them.
"""

import random
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

import trio

from dsdb.kv.intent_requests import LayChangesRequest, PrewriteRequest, RollBackRequest
from dsdb.storage.columnar.folding import merge_changes
from dsdb.storage.errors import WriteStallError
from dsdb.store.evaluation import block_changes, intents, validation
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.requests import commits, intent_request_server, reads
from dsdb.store.state import block_merging
from tests.sim.rare_events import Hooks
from tests.storage.small_pages import SMALL_LIMITS

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host
    from tests.sim.protocol.protocol_sim import Simulation

Strike = Callable[["Host"], Awaitable[None]]

BUSY = "busy"
AIMED_AT_CHANGES = ("stalls", "torn merge", "block echo") * 2
"""Seeds with ingests draw these faults in addition."""
WAIT_S = 2.0
"""How long a fault waits for a merge."""
ECHO_S = 2.0
"""Longest time for which copies are held back."""
PAUSES_S = ((0.0,), (0.0, 0.0, 0.002, 0.02), (0.002, 0.02, 0.1))
"""Each seed draws its pauses between steps from one of these."""


def lower_limits(hooks: Hooks, chance: random.Random) -> None:
    """Let a lookup or a merge of a few rows take several steps, and rewrite blocks or pass them by."""
    limits = merge_changes.BlockLimits(chance.choice((1, 1, 2, 3)), chance.choice((2, 3, 8)))
    hooks.wrap(block_merging, "BlockLimits", lambda _: lambda *given: limits)
    for module, name, value in SMALL_LIMITS:
        hooks.wrap(module, name, lambda _, value=value: value)
    hooks.wrap(merge_changes, "DENSE_PART", lambda usual: chance.choice((2, usual)))
    hooks.wrap(merge_changes, "VERSIONS_AT_ONCE", lambda _: chance.choice((1, 3)))
    hooks.wrap(block_changes, "LOOKED_UP_KEYS", lambda _: chance.choice((1, 3)))


class ChangeFaults:
    """Installs the settings of one run, and injects these faults."""

    def __init__(self, simulation: "Simulation") -> None:
        self._simulation = simulation
        self._chance = random.Random(f"changes {simulation.seed}")
        self._pauses_s = self._chance.choice(PAUSES_S)
        self._resume_at: dict[Any, float] = {}
        """Merge → time of its next step."""
        self._on_step: Callable[[Host], float] | None = None
        """Is told of a host whose merge has written something, and returns the pause."""
        self._copied: set[tuple[Any, ...]] = set()

    def install(self) -> None:
        """Lower the limits, and slow lookups and merges down."""
        hooks, chance = self._simulation.hooks, self._chance
        lower_limits(hooks, chance)
        hooks.wrap(validation, "SLICE_SPANS", lambda _: 1)
        hooks.wrap(intent_request_server, "SPANS_S", lambda usual: chance.choice((0.005, usual)))
        slice_keys = chance.choice((2, intents.SLICE_KEYS))
        hooks.wrap(intent_request_server, "SLICE_KEYS", lambda _: slice_keys)
        for module in (intent_request_server, reads, commits):
            hooks.wrap(module, "turn", lambda _: self._pause)
        hooks.wrap(RaftLoop, "_apply", self._apply_slowly)

    async def _pause(self, **_: bool) -> None:
        await trio.sleep(self._chance.choice(self._pauses_s))

    def faults(self, crash: Strike, storm: Strike) -> dict[str, Strike]:
        """Return the faults by name.  crash: restarts a host.  storm: moves leases."""
        return {
            "stalls": self._stall,
            "torn merge": lambda _: self._tear_merges(crash, storm),
            "block echo": self._echo,
            BUSY: self._make_busy,
        }

    # ---- Merges ----

    async def _make_busy(self, struck: "Host") -> None:
        for host in self._simulation.hosts:
            if host.node is not None:
                host.node.store._context.traffic.is_steady = self._chance.random() < 0.8
        self._simulation.clients.burst(0.1)
        await trio.sleep(0.1)

    def _apply_slowly(self, original: Any) -> Any:
        heap = self._simulation.heap

        def wrapped(loop: RaftLoop, replica: Any, queue: Any) -> None:
            if heap.now < self._resume_at.get(replica.machine.merging, 0.0):
                return
            self._resume_at.pop(replica.machine.merging, None)
            original(loop, replica, queue)
            host = self._simulation.hosts[replica.context.store_id - 1]
            if (merging := replica.machine.merging) is not None and (node := host.node) is not None:
                pause_s = self._chance.choice(self._pauses_s) if self._on_step is None or not merging.grown_bytes else self._on_step(host)
                if pause_s:
                    self._resume_at[merging] = heap.now + pause_s
                    node.nursery.start_soon(_resume, loop, replica, pause_s)

        return wrapped

    async def _tear_merges(self, crash: Strike, storm: Strike) -> None:
        for how in self._chance.sample(("crash", "crash", "leases", "snapshot"), 3):
            if (host := await self._catch_merge(how)) is not None and how != "snapshot":
                await (crash if how == "crash" else storm)(host)

    async def _catch_merge(self, how: str) -> "Host | None":
        """Wait for a host in the middle of a merge, and let that pause.  For a snapshot, cut a host off until then."""
        simulation, chance = self._simulation, self._chance
        behind = chance.choice(simulation.hosts[:3])
        caught, found = trio.Event(), list["Host"]()

        def on_step(host: "Host") -> float:
            if not found and chance.random() < 0.8:
                if chance.random() < 0.7:
                    host.engine.sync()
                found.append(host)
                caught.set()
                return 1.0 if how != "snapshot" else 1.5
            return 0.5 if found and how == "snapshot" else 0.0

        if how == "snapshot":
            for other in simulation.hosts:
                if other is not behind:
                    simulation.network.block(other.node_id, behind.node_id)
        self._on_step = on_step
        with trio.move_on_after(WAIT_S * (2 if how == "snapshot" else 1)):
            while not caught.is_set():
                simulation.clients.burst(0.05)
                with trio.move_on_after(0.1):
                    await caught.wait()
        await trio.sleep(chance.choice((0.001, 0.05)))
        if how == "snapshot":
            for other in simulation.hosts:
                if other is not behind:
                    simulation.network.reset(other.node_id, behind.node_id)
            simulation.network.heal()
            await trio.sleep(1.0)
        self._on_step = None
        return found[0] if found else None

    # ---- Write stalls ----

    async def _stall(self, host: "Host") -> None:
        engine, share = host.engine, self._chance.choice((0.1, 0.3, 0.6))
        write = engine.write

        def write_or_refuse(batch: Any) -> None:
            if self._chance.random() < share:
                raise WriteStallError("the simulated engine is busy")
            write(batch)

        engine.write = write_or_refuse  # type: ignore[method-assign]  # this engine only
        self._simulation.clients.burst(0.3)
        await trio.sleep(1.0)
        del engine.write

    # ---- Late copies ----

    async def _echo(self, _: "Host") -> None:
        hooks, network = self._simulation.hooks, self._simulation.network

        def release_some(attempt: bytes) -> None:
            network.release(lambda request: _identity(request)[0] == attempt and self._chance.random() < 0.5)

        hooks.on_replaced = hooks.on_resolved = release_some
        network.keeps_back = self._is_kept_back
        self._simulation.clients.burst(0.2)
        await trio.sleep(ECHO_S)
        network.keeps_back = None
        hooks.on_replaced = hooks.on_resolved = lambda attempt: None
        network.release()
        self._copied.clear()
        self._simulation.clients.burst(0.05)

    def _is_kept_back(self, request: Any) -> bool:
        if not (identity := _identity(request)) or identity in self._copied:
            return False
        self._copied.add(identity)
        return self._chance.random() < 0.7


async def _resume(loop: RaftLoop, replica: Any, pause_s: float) -> None:
    await trio.sleep(pause_s * 1.01)
    loop.mark(replica.range_id)


def _identity(request: Any) -> tuple[Any, ...]:
    """Return what the copies of a flushed write have in common, beginning with the attempt; nothing for other requests."""
    if isinstance(request, LayChangesRequest):
        return request.block.meta.attempt, request.block.sequence, request.block.first_key
    if isinstance(request, (PrewriteRequest, RollBackRequest)) and request.sequence:
        return request.meta.attempt, request.sequence, request.range_id
    return ()
