"""Faults of the simulation of whole nodes, and the choice of faults, clients and settings for each seed.

| fault | what happens |
| --- | --- |
| crash, power | a host dies and loses unsynced writes; after a crash its peers see resets, after a power failure nothing |
| gateway | a host dies just after it has sent the first requests of a commit over several ranges |
| lost gateway | a host hears nothing from the moment at which it sends a commit, until it has given up learning the outcome |
| schema change | a host dies while it runs a schema change, or is cut off until another one has taken it over |
| old version | a host keeps its version of the catalogue for longer than schema changes wait for its answer; no seed draws it |
| strict blocks, strict unique | from now on schema changes are of one kind, in `strict` mode (`schema_clients`); no seed draws them |
| partition, one-way out, one-way in, link | a host, or one pair of hosts, is cut off; TCP holds the bytes until the network heals |
| delays | messages from one host to another, or in both directions, take up to 0.4 s |
| resets | connections between two hosts break ten times, so requests and replies are lost |
| chain | two hosts lose their link; soon after the third cannot reach the first either, and it may have restarted |
| quorum | two of three hosts are down for up to 25 s |
| slow disk, wall clock | syncs take up to 0.5 s; a wall clock jumps by an hour |
| slow disks | the syncs of all hosts are slow, so commands stay in the log for long before they are applied |
| cold | reads miss the caches, and wait for the disk (`cold_reads`); no seed draws it |
| transfer, split, join | a lease moves; a table in use is split; a fourth node joins |
| members | one of four nodes is decommissioned, or is down until its replicas are replaced; another may die; the first comes back |
| merges | from now on nodes merge ranges in use, or no longer do |
| storm, splits | leases move, or tables are split, many times while messages of one host are slow |

A seed also draws the delay of messages, the number of keys that a record may list and that a buffer holds before a flush, and the share
of requests on broken connections that still arrive late.
"""

import logging
import random
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from unittest import mock

import trio

from dsdb.kv.errors import KvError
from dsdb.kv.intent_requests import (
    BeginTxnRequest,
    EndTxnRequest,
    LayChangesRequest,
    PrewriteRequest,
    PushRequest,
    QueryIntentsRequest,
    RemoveRecordsRequest,
    ResolveRequest,
    ResolveSpansRequest,
    RollBackRequest,
    StageRequest,
)
from dsdb.kv.requests import CommitRequest, NodeCommitRequest, RefuseRequest, TransferLeaseRequest
from dsdb.rpc import Peers, ReplyLost
from dsdb.sql.catalog.leases import NOTIFY_SECONDS
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.errors import StorageError
from dsdb.txn.commit.committer import Route
from dsdb.txn.commit.delegated import NodeRoute, RangeRoute
from dsdb.txn.commit.staged import FlushedRoute, StagedRoute
from dsdb.txn.flushing import FlushedWrites
from tests.sim.cold_reads import COLD, ColdReads
from tests.sim.nodes.clients.bulk_clients import BULK, split_bins
from tests.sim.nodes.clients.column_clients import COLUMNS
from tests.sim.nodes.clients.node_clients import KINDS, PAST, execute
from tests.sim.nodes.clients.notify_clients import NOTIFY, split_tallies
from tests.sim.nodes.clients.recovery_clients import RECOVERED
from tests.sim.nodes.clients.replay_clients import TICKETS
from tests.sim.nodes.clients.schema_clients import SCHEMA, STRICT_BLOCKS, STRICT_UNIQUE, TABLE, split_schema_table
from tests.sim.nodes.clients.sequence_clients import NUMBERS
from tests.sim.nodes.clients.sql_clients import SPLIT_AT
from tests.sim.nodes.node_members import change_members
from tests.sim.nodes.node_merges import MERGES
from tests.sim.rare_events import counters_of

if TYPE_CHECKING:
    from tests.node.hosts import Host
    from tests.sim.nodes.node_sim import Simulation

FAILOVER_S = 4.0
"""Simulated time after the fault of one host within which the others must serve every range."""
NO_QUORUM_S = 25.0
"""The longest loss of a quorum: longer than the time limit of a statement."""
SPLITS_MAX = 24
"""Splits in one run.  Each range slows the run down."""
GATEWAY_S = 2.0
"""How long the `gateway` fault waits for a commit over several ranges."""

TAKEN_OVER_S = (7.0, 9.0)
"""How long a host that runs a schema change is cut off: longer than `SchemaChanges.silent_s`."""
OLD_VERSION_S = (3 * NOTIFY_SECONDS, 5 * NOTIFY_SECONDS)
"""How long a host keeps its version of the catalogue: time for several steps of a schema change that would not wait for its lease."""

FAULTS = (
    "crash",
    "power",
    "gateway",
    "partition",
    "one-way out",
    "one-way in",
    "link",
    "delays",
    "resets",
    "chain",
    "quorum",
    "wall clock",
    "slow disk",
    "transfer",
    "split",
    "storm",
    "splits",
    "join",
)
MEMBERS = "members"
"""A third of the seeds have this fault in addition."""
SCHEMA_CHANGE = "schema change"
"""Seeds with schema changes have this fault in addition."""
SLOW_DISKS = "slow disks"
AIMED = 0.25
"""Share of the seeds that have SLOW_DISKS in addition, and of those that have each kind of aimed clients."""
_COPIED = (
    LayChangesRequest,
    BeginTxnRequest,
    RollBackRequest,
    ResolveSpansRequest,
    CommitRequest,
    NodeCommitRequest,
    RefuseRequest,
    PrewriteRequest,
    StageRequest,
    EndTxnRequest,
    ResolveRequest,
    QueryIntentsRequest,
    PushRequest,
    RemoveRecordsRequest,
)


@dataclass(frozen=True)
class Mix:
    """Faults, clients and settings of one seed."""

    faults: tuple[str, ...]
    clients: tuple[str, ...]
    delay_ms: tuple[int, int]
    late_copies: float
    """Share of the requests on broken connections that still arrive late."""
    staged_keys: int | None
    """Number of keys that a record may list.  None: the product's limit."""
    closed_lag_s: float
    """Age at which timestamps are closed."""
    flush_keys: int | None = None
    """Number of keys that a transaction buffers before it flushes.  None: the product's limit."""
    splits_soon: bool = False
    """Ranges split at a low load and a small size."""
    hosts: int = 3
    """Size of the cluster when the faults begin."""

    def __str__(self) -> str:
        keys = "" if self.staged_keys is None else f"; records of {self.staged_keys} keys"
        keys += "" if self.flush_keys is None else f"; buffers of {self.flush_keys} keys"
        keys += "; ranges split soon" if self.splits_soon else ""
        return (
            f"faults {','.join(self.faults)}; clients {','.join(self.clients)}; {self.delay_ms[0]} to {self.delay_ms[1]} ms; "
            f"late copies {self.late_copies:g}{keys}; closed after {self.closed_lag_s:g} s"
        )


def draw(
    seed: int, faults: tuple[str, ...] | None = None, clients: tuple[str, ...] | None = None, closed_lag_s: float | None = None
) -> Mix:
    """Draw the mix of a seed.  Arguments replace parts of it and leave the rest unchanged."""
    chance = random.Random(seed)
    own_faults = tuple(chance.sample(FAULTS, chance.randint(2, len(FAULTS))))
    own_clients = chance.sample(KINDS, chance.randint(2, 5))
    delay_ms = chance.choice(((0, 3), (0, 3), (0, 10), (1, 30)))
    late_copies = chance.choice((0.0, 0.3, 1.0))
    staged_keys = chance.choice((None, None, None, 2))
    # Draw these last, so that they do not change the earlier draws.
    flush_keys = chance.choice((None, None, 1, 2))
    own_past = (PAST,) if chance.random() < 0.4 else ()
    own_closed_lag_s = chance.choice((0.02, 0.3, 3.0))
    own_members = (MEMBERS,) if chance.random() < 0.33 else ()
    splits_soon = chance.random() < 0.4
    own_schema = (SCHEMA,) if chance.random() < 0.4 else ()
    own_merges = (MERGES, MERGES) if random.Random(f"merges {seed}").random() < 0.33 else ()
    own_disks = (SLOW_DISKS,) if random.Random(f"slow disks {seed}").random() < AIMED else ()
    own_aimed = [kind for kind in (RECOVERED, COLUMNS, NOTIFY, NUMBERS, TICKETS, BULK) if random.Random(f"{kind} {seed}").random() < AIMED]
    return Mix(
        faults=faults or own_faults + own_members + own_merges + own_disks + ((SCHEMA_CHANGE,) if own_schema else ()),
        clients=clients or (*(kind for kind in KINDS if kind in own_clients), *own_past, *own_schema, *own_aimed),
        delay_ms=delay_ms,
        late_copies=late_copies,
        staged_keys=staged_keys,
        flush_keys=flush_keys,
        closed_lag_s=closed_lag_s or own_closed_lag_s,
        splits_soon=splits_soon,
    )


class Faults:
    """Injects faults into the hosts of a simulation, one after another."""

    def __init__(self, simulation: "Simulation") -> None:
        self._simulation = simulation
        self._chance = simulation.chance
        self._mix = simulation.mix
        self._events = simulation.model.events
        self._pace_s = self._chance.choice((0.5, 1.5, 3.0))
        self._next_split = 1
        self._splits = 0
        self._watched: trio.Event | None = None
        self._gateway: Host | None = None
        simulation.hooks.on_commit = self._on_commit
        if COLD in self._mix.faults:
            self._cold = ColdReads(simulation.hooks, self._events, simulation.seed)
        if self._mix.late_copies:
            simulation.hooks.wrap(Peers, "call", self._with_late_copies)

    async def run(self) -> None:
        """Inject faults until the time is over."""
        simulation, chance = self._simulation, self._chance
        end = trio.current_time() + simulation.seconds
        while trio.current_time() < end:
            await trio.sleep(chance.uniform(0.1, self._pace_s))
            kind = chance.choice(self._mix.faults)
            host = chance.choice(simulation.founders)
            self._events[f"fault: {kind}"] += 1
            simulation.model.note(kind, host.name)
            logging.getLogger("sim").info("%s %s", kind, host.name)
            await (self._cold.strike(host) if kind == COLD else self.strike(kind, host))
            simulation.heal()

    async def strike(self, kind: str, host: "Host") -> None:
        """Inject one fault.  The caller heals the network and the disks afterwards."""
        chance, simulation = self._chance, self._simulation
        match kind:
            case "crash" | "power":
                await self._die(host, is_silent=kind == "power")
            case "gateway":
                await self._kill_gateway()
            case "lost gateway":
                await self._lose_gateway(host)
            case _ if kind == MERGES:
                assert simulation.merges is not None
                simulation.merges.is_on = not simulation.merges.is_on
            case _ if kind == SCHEMA_CHANGE:
                await self._kill_changer()
            case "old version":
                await self._keep_version(host)
            case _ if kind in (STRICT_BLOCKS, STRICT_UNIQUE):
                simulation.schema.aim = kind
            case "quorum":
                down = [other for other in simulation.founders if other is not host]
                for other in down:
                    simulation.kill(other, is_silent=chance.random() < 0.5)
                await trio.sleep(chance.choice((1.0, 5.0, NO_QUORUM_S)))
                for other in down:
                    await simulation.start(other)
            case "chain":
                second, third = chance.sample([other for other in simulation.founders if other is not host], 2)
                simulation.network.block(host.name, second.name)
                simulation.network.block(second.name, host.name)
                is_restarted = chance.random() < 0.5
                await trio.sleep(chance.uniform(0.6, 0.75) if is_restarted else chance.uniform(0.3, 0.7))
                simulation.network.block(third.name, host.name)
                if is_restarted:
                    # The restarted host must keep its promise to the leader, although the leader cannot repeat the request for it.
                    simulation.network.block(host.name, third.name)
                    simulation.kill(third)
                    await simulation.start(third)
                await trio.sleep(chance.uniform(0.3, 1.5))
            case "partition" | "one-way out" | "one-way in" | "link":
                await self._cut_off(kind, host)
            case "delays":
                other = chance.choice(self._others(host))
                delay_ms = chance.choice(((50, 100), (0, 400)))
                simulation.network.slow(host.name, other.name, delay_ms)
                if chance.random() < 0.5:
                    simulation.network.slow(other.name, host.name, delay_ms)
                await trio.sleep(chance.uniform(0.2, 4))
            case "resets":
                for _ in range(10):
                    simulation.network.reset(host.name, chance.choice(self._others(host)).name)
                    await trio.sleep(chance.uniform(0, 0.1))
            case "wall clock":
                host.clock.wall_jump_ms = chance.choice((-3_600_000, 0, 3_600_000))
            case _ if kind in ("slow disk", SLOW_DISKS):
                for slow in [host] if kind == "slow disk" else simulation.hosts:
                    slow.disk.slowness = chance.choice((10, 50))
                await trio.sleep(chance.uniform(0.1, 4))
            case "transfer":
                await self._transfer(host)
            case "storm":
                self._be_slow(host)
                end = trio.current_time() + chance.uniform(0.5, 3)
                while trio.current_time() < end:
                    await self._transfer(chance.choice(simulation.founders))
                    await trio.sleep(chance.uniform(0, 0.15))
            case "split":
                await self._split(host)
            case "splits":
                self._be_slow(host)
                for _ in range(chance.randint(2, 5)):
                    await self._split(chance.choice(simulation.founders))
                    await trio.sleep(chance.uniform(0, 0.2))
            case "join":
                if len(simulation.hosts) == len(simulation.founders):
                    await simulation.add_host()
            case _ if kind == MEMBERS:
                await change_members(simulation, self._events)

    def _others(self, host: "Host") -> "list[Host]":
        return [other for other in self._simulation.hosts if other is not host]

    def _be_slow(self, host: "Host") -> None:
        """Perhaps slow down a host's messages, so that they arrive after a lease has moved or a range was split."""
        for other in self._others(host) if self._chance.random() < 0.7 else ():
            self._simulation.network.slow(host.name, other.name, self._chance.choice(((20, 60), (50, 150), (0, 400))))

    async def _die(self, host: "Host", *, is_silent: bool) -> None:
        self._simulation.kill(host, is_silent=is_silent)
        await self._last(self._chance.uniform(0.01, 8), host)
        await self._simulation.start(host)

    async def _cut_off(self, kind: str, host: "Host") -> None:
        network, others = self._simulation.network, self._others(host)
        for other in others[:1] if kind == "link" else others:
            if kind != "one-way in":
                network.block(host.name, other.name)
            if kind != "one-way out":
                network.block(other.name, host.name)
        if kind == "link":
            # Do not expect a failover: a leaseholder that cannot reach the oracle keeps its lease but cannot serve.
            await trio.sleep(self._chance.uniform(0.1, 4))
        else:
            await self._last(self._chance.uniform(0.1, 8), host)

    async def _last(self, seconds: float, *concerned: "Host") -> None:
        """Keep a fault for some time.  After FAILOVER_S a host without a fault must serve every range."""
        simulation = self._simulation
        await trio.sleep(min(seconds, FAILOVER_S))
        if seconds > FAILOVER_S:
            healthy = max(number for number, host in enumerate(simulation.founders) if host not in concerned)
            began = trio.current_time()
            await simulation.try_all(healthy, 2.0)
            self._events["failover seen"] += 1
            await trio.sleep(max(seconds - FAILOVER_S - trio.current_time() + began, 0))

    # ---- A gateway in the middle of a commit ----

    async def _lose_gateway(self, host: "Host") -> None:
        network, given_up = self._simulation.network, trio.Event()

        def cut_off(route: Route) -> None:
            if self._host_of(route.plan.sender.router.node_id) is host:
                for other in self._others(host):
                    network.block(other.name, host.name)

        with ExitStack() as patches, trio.move_on_after(NO_QUORUM_S):
            for kind in (RangeRoute, NodeRoute, StagedRoute):
                patches.enter_context(_before(kind, "send", cut_off))
            for kind in (Route, FlushedRoute):
                patches.enter_context(_before(kind, "abandon", lambda _: given_up.set()))
            await given_up.wait()
        network.heal()

    async def _kill_gateway(self) -> None:
        watched = self._watched = trio.Event()
        with trio.move_on_after(GATEWAY_S):
            await watched.wait()
        self._watched = None
        if not watched.is_set():
            return
        # These pauses are about as long as the delay of a message, so only some of the requests arrive.
        await trio.sleep(self._chance.choice((0, 0.0005, 0.001, 0.002, 0.003, 0.005, 0.01)))
        host = self._gateway
        if host is not None and host.is_up:
            self._events["rare: gateway died in a commit"] += 1
            await self._die(host, is_silent=self._chance.random() < 0.3)

    async def _kill_changer(self) -> None:
        """Kill the host that runs the next schema change, in any of its steps, or cut it off."""
        begun = trio.Event()
        schema = self._simulation.schema
        schema.on_change = begun.set
        with trio.move_on_after(GATEWAY_S):
            await begun.wait()
        await trio.sleep(self._chance.uniform(0, 0.15))
        host = next((host for host in self._simulation.founders if host.is_up and host.node is schema.changer), None)
        if host is None:
            return
        if self._chance.random() < 0.7:
            await self._die(host, is_silent=self._chance.random() < 0.3)
            return
        self._events["rare: node of a schema change was cut off"] += 1
        for other in self._others(host):
            self._simulation.network.block(host.name, other.name)
            self._simulation.network.block(other.name, host.name)
        await self._last(self._chance.uniform(*TAKEN_OVER_S), host)

    async def _keep_version(self, host: "Host") -> None:
        assert host.node is not None
        try:
            await self._simulation.schema.check_leased(host.node, TABLE, OLD_VERSION_S)
        except (SqlError, PortError) as error:
            self._events[f"old version not checked: {type(error).__name__}"] += 1

    def _on_commit(self, commit: StagedRoute | FlushedWrites) -> None:
        if self._watched is None or self._watched.is_set() or self._chance.random() < 0.5:
            return
        for host in self._simulation.founders:
            if host.is_up and host.node is not None and host.node.parts is not None and host.node.parts.txn_counters is counters_of(commit):
                self._gateway = host
                self._watched.set()

    # ---- Late requests of broken connections ----

    def _with_late_copies(self, original: Any) -> Any:
        async def call(peers: Any, node_id: Any, method: Any, request: Any, **options: Any) -> Any:
            target = self._host_of(node_id) if isinstance(request, _COPIED) else None
            if target is None:
                return await original(peers, node_id, method, request, **options)
            node, died = target.node, target.died
            try:
                return await original(peers, node_id, method, request, **options)
            except ReplyLost:
                if not died.is_set() and self._chance.random() < self._mix.late_copies:
                    self._simulation.nursery.start_soon(self._deliver_late, node, died, request)
                raise

        return call

    def _host_of(self, node_id: Any) -> "Host | None":
        for host in self._simulation.hosts:
            if host.is_up and host.node is not None and host.node.parts is not None and host.node.parts.identity.node_id == node_id:
                return host
        return None

    async def _deliver_late(self, node: Any, died: trio.Event, request: Any) -> None:
        """Serve a request late, as a slow node may after the connection of the request broke."""
        await trio.sleep(self._chance.choice((0, 0.01, 0.1, 0.5, 2.0)) * self._chance.random())
        if died.is_set():
            return
        self._events["rare: late copy"] += 1
        try:
            await node.parts.store.serve(request)
        except KvError as error:
            self._events[f"late copy: {type(error.detail).__name__}"] += 1
        except StorageError:
            if not died.is_set():
                raise

    # ---- Leases and ranges ----

    async def _transfer(self, host: "Host") -> None:
        """Move the lease of a random range to a host."""
        assert host.node is not None
        parts = host.node.parts
        assert parts is not None
        descriptors = sorted(parts.store.descriptors(), key=lambda desc: desc.start_key)
        if not descriptors:
            # The host has no replicas any more.
            return
        descriptor = self._chance.choice(descriptors)
        try:
            await parts.router.send(descriptor.start_key, lambda desc: TransferLeaseRequest(desc.range_id, parts.identity.store_id))
            self._events["transferred"] += 1
        except KvError as error:
            self._events[f"not transferred: {type(error.detail).__name__}"] += 1

    async def _split(self, host: "Host") -> None:
        """Split a table that clients write to."""
        assert host.node is not None
        if self._splits >= SPLITS_MAX:
            return
        split_at = {**SPLIT_AT, SCHEMA: split_schema_table, NOTIFY: split_tallies, BULK: split_bins}
        kinds = [kind for kind in self._mix.clients if kind in split_at]
        if not kinds or self._chance.random() < 0.2:
            at, self._next_split = self._next_split, self._next_split + self._chance.randint(1, 100)
            text = f"ALTER TABLE sets SPLIT AT VALUES ({at})"
        else:
            text = split_at[self._chance.choice(kinds)](self._chance)
        try:
            await execute(host.node, text)
            self._splits += 1
            self._events["split done"] += 1
        except (SqlError, PortError) as error:
            self._events[f"not split: {type(error).__name__}"] += 1


def _before(kind: type[Route], name: str, act: Callable[[Route], None]) -> AbstractContextManager[object]:
    """Call a function before each call of a route's method."""
    method = getattr(kind, name)

    def wrapped(route: Route) -> object:
        act(route)
        return method(route)

    return mock.patch.object(kind, name, wrapped)
