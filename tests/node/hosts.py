"""Complete nodes in simulated time.  Each runs on a host whose address and disk survive a crash, or can pass to another host."""

import copy
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import TypeVar

import pytest
import trio

from dsdb.coordinator.view import StoreState
from dsdb.env import Address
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
from tests.sim.network import SimClock, SimNetwork
from tests.sim.rare_events import _in_the_loop as in_the_loop
from tests.sim.simulated_time import freezer, run_in_simulated_time

T = TypeVar("T")
DEAD_AFTER_S = 5.0


class PromptDisk:
    """A disk thread that runs each call in the event loop, at once or after `delay_s`."""

    delay_s = 0.0

    async def run(self, call: Callable[[], T]) -> T:
        await trio.sleep(self.delay_s)
        return call()

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        return False

    def close(self) -> None:
        """There is nothing to close."""


@dataclass
class Host:
    """A machine, and the node that runs on it."""

    name: str
    address: Address
    engine: MemoryEngine = field(default_factory=MemoryEngine)
    node: Node | None = None
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    error: BaseException | None = None
    """The error that ended the node."""
    processor: Processor | None = None
    locality: tuple[tuple[str, str], ...] = ()
    disk: PromptDisk = field(default_factory=PromptDisk)
    task: trio.lowlevel.Task | None = None
    """The root of the node's tasks."""
    postgres_version: str | None = None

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
    """Hosts in one simulated network."""

    def __init__(self, nursery: trio.Nursery, seed: int = 1) -> None:
        self._nursery = nursery
        self.chance = random.Random(seed)
        self.network = SimNetwork(self.chance)

    async def start(self, host: Host, *join: Host) -> Host:
        """Start a node and wait until it serves.  Raises the error that ends it."""
        host.error = None
        with trio.fail_after(60):
            await self._nursery.start(self._live, host, tuple(other.address for other in join))
        if host.error is not None:
            raise host.error
        return host

    def kill(self, host: Host) -> None:
        """Crash a node.  Its disk keeps all synced writes."""
        host.engine = host.engine.crash(self.chance)
        host.scope.cancel()
        self.network.cut(host.name)

    async def _live(self, host: Host, join: tuple[Address, ...], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        host.node = Node(
            NodeConfig(
                store=None,
                listen=host.address,
                http=None,
                join=join,
                dead_after_s=DEAD_AFTER_S,
                locality=host.locality,
                postgres_version=host.postgres_version,
            ),
            clock=SimClock(),
            processor=host.processor,
            network=self.network.host(host.name),
            disk=host.disk,
            chance=random.Random(self.chance.getrandbits(64)),
            engine=host.engine,
        )
        is_started, host.task = False, trio.lowlevel.current_task()
        with trio.CancelScope() as host.scope:
            try:
                async with trio.open_nursery() as nursery:
                    await nursery.start(host.node.run)
                    is_started = True
                    task_status.started()
                    await host.node.ended.wait()
            except* StorageError:
                pass  # `kill` crashed its disk
            except* Exception as errors:
                host.error = errors.exceptions[0]
                while isinstance(host.error, BaseExceptionGroup):
                    host.error = host.error.exceptions[0]
        if not is_started:
            self.network.cut(host.name)
            host.engine = copied(host.engine)  # the next process needs an open engine, and this one was closed
            task_status.started()


async def until(condition: Callable[[], Awaitable[bool]], *, timeout_s: float = 120.0) -> None:
    """Wait, in simulated time, until a condition holds.  An error of an unavailable cluster counts as false."""
    with trio.fail_after(timeout_s):
        while True:
            try:
                if await condition():
                    return
            except (KvError, RpcError, SqlError, PortError):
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
    """Run a test body with hosts in simulated time."""

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await body(Hosts(nursery, seed))
            nursery.cancel_scope.cancel()

    with pytest.MonkeyPatch.context() as patch:
        # Simulated time would jump while a thread of DuckDB works.
        patch.setattr(DuckdbRunner, "_on_thread", in_the_loop)
        run_in_simulated_time(main)
