"""The harness of whole nodes in simulated time.  Each runs on a host whose address and disk survive a crash, or can pass to another host.

Tests call `simulate`.  These set-ups and simulators also get their nodes from `Hosts`:

    tests.txn.three_ranges     three nodes with rows in three ranges
    tests.sim.slow_cluster     nodes with a fixed round-trip time
    tests.sim.nodes.node_sim   nodes under random faults

Not here: stores without nodes (`tests.store.store_cluster`).
"""

import copy
import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from unittest import mock

import trio

from dsdb.coordinator import coordinator
from dsdb.coordinator.view import StoreState
from dsdb.env import Address, InlineDisk, Offload
from dsdb.env.processor import Processor
from dsdb.kv.descriptor import ReplicaKind
from dsdb.kv.errors import KvError
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.node.parts import NodeParts
from dsdb.rpc import RpcError
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.errors import StorageError
from tests.sim.disks import PromptDisk
from tests.sim.network import SimClock, SimNetwork
from tests.sim.rare_events import _in_the_loop as in_the_loop
from tests.sim.simulated_time import freezer, run_in_simulated_time

DEAD_AFTER_S = 5.0
"""In `simulate`, a node that is silent for so long counts as dead."""
START_S = 60.0
"""A node must serve within this time."""


@dataclass
class Host:
    """A machine, and the node that runs on it."""

    name: str
    address: Address
    engine: MemoryEngine = field(default_factory=MemoryEngine)
    clock: SimClock = field(default_factory=SimClock)
    disk: Offload = field(default_factory=PromptDisk)
    worker: Offload = field(default_factory=InlineDisk)
    """Runs the node's worker threads, such as folding."""
    processor: Processor | None = None
    locality: tuple[tuple[str, str], ...] = ()
    postgres_version: str | None = None

    node: Node | None = None
    """The node that runs, or that ran last."""
    task: trio.lowlevel.Task | None = None
    """The root of the node's tasks."""
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    """Cancels the node."""
    starts: int = 0
    """How many of the host's nodes have begun to serve."""
    is_up: bool = False
    """Whether the node has begun to serve, and has not been killed."""
    died: trio.Event = field(default_factory=trio.Event)
    """Set when the node is killed.  Each start makes a new event."""
    error: BaseException | None = None
    """In `simulate`, the error that ended the node."""

    async def throttle(self, stopped_s: float, running_s: float) -> None:
        """Stop and continue the node's process by turns, until cancelled."""
        while True:
            freezer().freeze(self.task)
            try:
                await trio.sleep(stopped_s)
            finally:
                freezer().thaw(self.task)
            await trio.sleep(running_s)

    @property
    def parts(self) -> NodeParts:
        """The parts of the running node."""
        assert self.node is not None
        assert self.node.parts is not None
        return self.node.parts


class Hosts:
    """Starts and kills the nodes of one simulated network.  The error of a node that has not been killed ends the run."""

    nursery: trio.Nursery
    """Runs the nodes.  The owner opens it before the first `start`."""

    def __init__(self, seed: int = 1, *, delay_ms: tuple[int, int] = (0, 3), dead_after_s: float = coordinator.DEAD_AFTER_S) -> None:
        self.chance = random.Random(seed)
        self.network = SimNetwork(self.chance, delay_ms=delay_ms)
        self._dead_after_s = dead_after_s

    async def start(self, host: Host, *join: Host) -> Host:
        """Start a node and wait until it serves."""
        with trio.fail_after(START_S):
            await self.nursery.start(self.live, host, *join)
        return host

    def kill(self, host: Host, *, is_silent: bool = False) -> None:
        """Crash a node.  Its disk keeps all synced writes.  is_silent: the host loses power, so its peers get no resets."""
        host.engine = host.engine.crash(self.chance)  # first, so that later writes of the dying node are lost
        host.is_up = False
        host.died.set()
        host.scope.cancel()
        if is_silent:
            self.network.silence(host.name)
        else:
            self.network.cut(host.name)

    async def live(self, host: Host, *join: Host, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> bool:
        """Run a new node on a host until it ends.  Return whether it was killed."""
        host.node = node = self.new_node(host, [other.address for other in join], random.Random(self.chance.getrandbits(64)))
        host.task = trio.lowlevel.current_task()
        host.died = died = trio.Event()
        with trio.CancelScope() as host.scope:
            try:
                async with trio.open_nursery() as nursery:
                    await nursery.start(node.run)
                    host.starts += 1
                    host.is_up = True
                    task_status.started()
                    await node.ended.wait()
            except* StorageError:
                # A killed node loses its disk, so only a live one must not see errors.
                if not died.is_set():
                    raise
        return died.is_set()

    def new_node(self, host: Host, join: Sequence[Address], chance: random.Random) -> Node:
        """Return a node that uses the host's clock, disk and network.  It does not run yet."""
        config = NodeConfig(
            store=None,
            listen=host.address,
            http=None,
            join=tuple(join),
            dead_after_s=self._dead_after_s,
            locality=host.locality,
            postgres_version=host.postgres_version,
        )
        return Node(
            config,
            clock=host.clock,
            processor=host.processor,
            network=self.network.host(host.name),
            disk=host.disk,
            worker=host.worker,
            chance=chance,
            engine=host.engine,
        )


class _FallibleHosts(Hosts):
    """Hosts for tests that may let a node fail.  The run goes on, and the host keeps the error."""

    async def start(self, host: Host, *join: Host) -> Host:
        """Start a node and wait until it serves.  Raises the error that ends it before that."""
        host.error = None
        await super().start(host, *join)
        if host.error is not None:
            raise host.error
        return host

    async def live(self, host: Host, *join: Host, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> bool:
        starts, was_killed = host.starts, False
        try:
            was_killed = await super().live(host, *join, task_status=task_status)
        except* StorageError:
            pass  # the test has broken the disk
        except* Exception as errors:
            host.error = errors.exceptions[0]
            while isinstance(host.error, BaseExceptionGroup):
                host.error = host.error.exceptions[0]
        if host.starts == starts:
            self.network.cut(host.name)
            host.engine = copied(host.engine)  # the next process needs an open engine, and this one was closed
            task_status.started()
        return was_killed


async def until(condition: Callable[[], Awaitable[bool]], *, timeout_s: float = 120.0) -> None:
    """Wait, in simulated time, until a condition holds.  An error of an unavailable cluster counts as false."""
    with trio.fail_after(timeout_s):
        while True:
            try:
                if await condition():
                    return
            except KvError, RpcError, SqlError, PortError:
                pass
            await trio.sleep(0.2)


async def has_replicas(at: Host, stores: set[int]) -> bool:
    """Return whether every range of a node has replicas on exactly these stores, and no replica change in progress."""
    wanted = {(store_id, ReplicaKind.VOTER) for store_id in stores}
    return all({(replica.store_id, replica.kind) for replica in desc.replicas} == wanted for desc in at.parts.store.descriptors())


async def states(at: Host) -> dict[int, StoreState]:
    """Return the state of each node, as the cluster reports it."""
    return {status.node_id: status.liveness for status in await at.parts.administration.nodes()}


def copied(engine: MemoryEngine) -> MemoryEngine:
    """Return a copy of an engine."""
    other = MemoryEngine()
    other._families = copy.deepcopy(engine._families)
    return other


def simulate(body: Callable[[Hosts], Awaitable[None]], seed: int = 1) -> None:
    """Run a test body with hosts in simulated time.  The error of a node does not end the run: `start` raises it, or its host keeps it."""

    async def main() -> None:
        hosts = _FallibleHosts(seed, dead_after_s=DEAD_AFTER_S)
        async with trio.open_nursery() as hosts.nursery:
            await body(hosts)
            hosts.nursery.cancel_scope.cancel()

    # Simulated time would jump while a thread of DuckDB works.
    with mock.patch.object(DuckdbRunner, "_on_thread", in_the_loop):
        run_in_simulated_time(main)
