"""Simulation of the protocol: runs the production code of Raft, leases, the oracle and transactions, without RPC, SQL and threads.

    clients ─▶ TransactionFactory ▸ Router ▸ Store ▸ RaftNode      one event loop; one seed decides everything
    faults ──▶ processes, network, disks, clocks, leases, ranges

It is faster than the simulation of whole nodes, so it sees rare events more often.  Its parts are `simulated_time`, `protocol_network`,
`protocol_node`, `protocol_clients`, `protocol_faults`, and `protocol_search` (command line).

    python -m tests.sim.protocol.protocol_sim --seed N [--seconds S] [--verbose]
    python -m tests.sim.protocol.protocol_sim --search MINUTES [--seed N] [--seconds S] [--elastic] [--ingests] [--add FAULTS]

Invariants, during the run:
- The oracle issues increasing timestamps, each once.
- A range has at most one leaseholder.
- No Raft core finds a broken promise of a peer.
- Every transaction ends in time, and only deadlocks have victims (`lock_clients`).

Invariants, after the last fault:
- Within BACK_S every host serves every range.
- The histories of clients are strictly serializable, or keep the promises of their weaker levels (`tests.checkers`).
- Replicas of a range have the same contents.
- Transactions of dead gateways have left no records or intents.  Only some seeds check this.
"""

import itertools
import random
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path

import trio

from dsdb.coordinator import store_reports
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.sql.errors import DataCorruptedError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.columnar.caches import column_cache
from dsdb.storage.columnar.format import row_pages
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.store.concurrency.wait_graph import WaitGraph
from dsdb.txn.commit import delegated
from tests.checkers.history import Violation
from tests.checkers.large_values import check_large_values
from tests.sim.disks import SimDisk
from tests.sim.protocol.change_events import ChangeEvents
from tests.sim.protocol.change_faults import ChangeFaults
from tests.sim.protocol.detached_rows import LARGE
from tests.sim.protocol.ingest_aims import AimedIngests
from tests.sim.protocol.ingest_events import IngestEvents
from tests.sim.protocol.lock_clients import CALM
from tests.sim.protocol.protocol_aims import AIMED, HOT, WIDE, split_soon, splitting, widen_rows
from tests.sim.protocol.protocol_changes import ChangeClients
from tests.sim.protocol.protocol_clients import BOUNDARIES, GARBAGE_S, OTHER_KEYS, ROW, SPLIT_KEYS
from tests.sim.protocol.protocol_coordinated import NEWCOMER_S, RETIRING, VISITS, coordinate, wait_closed
from tests.sim.protocol.protocol_faults import Faults, Mix, draw
from tests.sim.protocol.protocol_ingest import IngestClients
from tests.sim.protocol.protocol_members import differing
from tests.sim.protocol.protocol_network import Network
from tests.sim.protocol.protocol_node import Host, HostClock, SimNode, elastic, folding, found, found_empty, store_config
from tests.sim.protocol.protocol_watch import Watch
from tests.sim.protocol.queue_clients import QueueClients
from tests.sim.rare_events import Hooks
from tests.sim.rotting_engine import RottingEngine
from tests.sim.simulated_time import EventHeap, run_simulation

ROW_PAGES = 0.25
"""Share of the seeds in which all blocks get row pages."""
HOSTS = 3
BACK_S = 6.0
"""Simulated time after the last fault in which every host must serve every range again."""
LATE_S = 3.0
"""Simulated time before the final checks, in which late messages still arrive."""
SETTLED_S = 80.0
"""Simulated time after which transactions of a dead gateway have left nothing.

Until then they hold back the resolved timestamp.  Their age is measured in the oracle's time, which runs at half speed for some time after
a clock was ahead."""
EQUAL_S = 10.0
"""Simulated time after which all replicas of a range have applied the same entries."""
ENDS_S = 300.0
"""A run must end within this simulated time in addition to the time of its faults."""
SPLITS_MAX = 6
"""Splits in one run, besides one for each merge.  Each range slows the run down."""
TELL_S = 5.0
"""Simulated time between two messages that tell a node where the system range is."""
BURSTS_S = (0.03, 0.1, 0.2, 0.3)
"""Lengths of the bursts in which clients work.  Between them clients rest."""
AIMED_BURSTS_S = (0.03, 0.1, 0.1, 0.2)
"""Shorter bursts for runs with faults of `protocol_aims`, which start bursts of their own."""


class Simulation:
    """One run."""

    def __init__(self, seed: int, seconds: float, mix: Mix, hooks: Hooks, events: Counter[str], keep: Path | None) -> None:
        self.seed = seed
        self.seconds = seconds
        self.mix = mix
        self.hooks = hooks
        self.events = events
        self.keep = keep
        self.chance = random.Random(seed)
        self.bursts_s = AIMED_BURSTS_S if set(mix.faults) & set(AIMED) else BURSTS_S
        self.heap = EventHeap()
        self.network = Network(self.heap, random.Random(self.chance.getrandbits(64)), events, mix.delay_ms)
        self.config = store_config(self.chance)
        self.fold_chance = random.Random(f"folding {seed}")
        if mix.folds:
            self.config = folding(self.config, self.fold_chance)
        self.hosts = [self._host(number) for number in range(1, HOSTS + 1)]
        if mix.is_elastic:
            self.config = elastic(self.config, mix.faults)
            if mix.is_coordinated:
                # Nodes without replicas hear of no timestamps, so their oldest first timestamps must stay within the shorter outcome time.
                hooks.wrap(delegated, "FIRST_TS_AGE_MAX_S", lambda _: self.config.outcome_keep_ms / 3000)
            if VISITS in mix.faults:
                hooks.wrap(store_reports, "NEWCOMER_S", lambda _: NEWCOMER_S)
            elif RETIRING in mix.faults or mix.is_single:
                # Let the coordinator balance replicas soon after each restart.
                hooks.wrap(store_reports, "NEWCOMER_S", lambda _: 1.0)
            for host in self.hosts:
                host.founded = self.hosts[0].founded
            for number in range(HOSTS + 1, HOSTS + (3 if VISITS in mix.faults else 2)):
                spare = self._host(number)
                spare.founded = self.hosts[0].founded
                self.hosts.append(spare)
        clients_chance = random.Random(self.chance.getrandbits(64))
        self.clients = QueueClients(self.heap, self.hosts, clients_chance, events, mix.clients)
        self.clients.is_calm = mix.faults == (CALM,) and self.config.locks_max >= len(SPLIT_KEYS)
        self.clients.watch_victims(hooks)
        hooks.wrap(WaitGraph, "waiting", self.clients.note_holders)
        self.clients.flushes = mix.flush_keys is not None or "echo" in mix.faults
        self.watch = Watch(self.heap, hooks, self.hosts, events)
        self.ingest_chance = random.Random(f"ingests {seed}")
        self.ingests: IngestClients | None = None
        self.change_faults = ChangeFaults(self)
        if mix.ingests:
            self.change_faults.install()
            facts = IngestEvents(hooks, events)
            ChangeEvents(hooks, events, facts.committed)
            kind = AimedIngests if isinstance(mix.ingests, tuple) else ChangeClients
            self.ingests = kind(self.heap, self.hosts, self.ingest_chance, events, self.clients, facts)
            if isinstance(mix.ingests, tuple):
                self.ingests.aim(mix.ingests)
        self.muted: set[int] = set()
        """Nodes whose reports do not reach a coordinator on another node."""
        self.splits_left = SPLITS_MAX
        self._range_ids = itertools.count(101)
        self.trace = 0
        self.back_s = 0.0
        self._nursery: trio.Nursery

    def _host(self, number: int) -> Host:
        engine = RottingEngine() if "damage" in self.mix.faults else MemoryEngine()
        founded: tuple[RangeDescriptor, ...] = ()
        founders = 1 if self.mix.is_single else HOSTS
        if number <= founders:
            founded = found(engine, number, founders, BOUNDARIES)
        else:
            found_empty(engine, number)
        disk = SimDisk(random.Random(self.chance.getrandbits(64)))
        worker = SimDisk(random.Random(self.fold_chance.getrandbits(64)))
        # Slow folding lets a range change while its rows are folded.
        worker.slowness = self.fold_chance.choice((1, 50))
        return Host(number, engine, HostClock(self.heap, self.chance), disk, worker, founded=founded)

    async def run(self) -> None:
        with trio.fail_after(self.seconds + ENDS_S):
            await self._run()

    async def _run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            for host in self.hosts:
                await self.start(host)
            self.watch.look()
            await self.patiently(self.clients.set_up, 10.0)
            if "damage" in self.mix.faults:
                await self.patiently(self.write_everywhere, 10.0)
            async with trio.open_nursery() as working:
                working.start_soon(self.clients.run)
                if self.ingests is not None:
                    working.start_soon(self.ingests.run)
                if self.mix.folds:
                    working.start_soon(self._collect_garbage, self.heap.now + self.seconds)
                faults = Faults(self)
                await faults.run(self.seconds)
                self.clients.end()
            if faults.members is not None:
                await faults.members.settle()
                await wait_closed(self, SETTLED_S)
            await self._check_end()
            for host in self.hosts:
                self.kill(host, is_crash=False)
        ingests = [] if self.ingests is None else self.ingests.trace
        self.trace = zlib.crc32(repr(self.clients.trace + ingests).encode())

    async def _collect_garbage(self, until: float) -> None:
        """Collect old versions in random ranges until a time."""
        chance = self.fold_chance
        while self.heap.now < until:
            await trio.sleep(chance.choice((0.5, 3.0, 8.0)))
            nodes = [host.node for host in self.hosts if host.node is not None and not host.node.is_frozen]
            if nodes:
                gateway = chance.choice(nodes)
                gateway.nursery.start_soon(self._come_and_go, gateway)
                # Use the node's nursery, because the node may die before it answers.
                gateway.nursery.start_soon(gateway.collect_garbage, chance.choice(OTHER_KEYS), GARBAGE_S)

    async def _come_and_go(self, node: SimNode) -> None:
        """Write and delete rows that no client reads.  Only the comparison of replicas checks them."""
        txn = node.transactions.begin()
        for key in self.fold_chance.sample(SPLIT_KEYS, 4):
            txn.put(key[:-1] + b"\x02", self.fold_chance.choice((None, ROW)))
        try:
            await txn.commit()
        except (PortError, DataCorruptedError) as error:
            self.events[f"row: {type(error).__name__}"] += 1

    # ---- Hosts ----

    async def start(self, host: Host) -> None:
        host.starts += 1
        node = SimNode(host, self.network, self.config, random.Random(self.chance.getrandbits(64)))
        if HOT in self.mix.faults:
            node.split_by_itself(splitting(self, node))
        with trio.fail_after(60):
            await self._nursery.start(node.run)
        host.node = node
        self.network.joined(node)
        if self.mix.is_elastic:
            self._tell_of_system_range(node)
        if self.mix.is_coordinated:
            await coordinate(node, self)

    def _tell_of_system_range(self, node: SimNode) -> None:
        """Tell a node regularly where the system range is, as joining and the coordinator do in production."""
        if node.is_dead:
            return
        for host in self.hosts:
            entry = None if host.node is None else host.node.router.cache.by_id(SYSTEM_RANGE)
            if entry is not None and not node.is_frozen and not self.network.is_blocked(host.node_id, node.node_id):
                node.router.cache.update(entry.desc)
        self.heap.after(TELL_S, lambda: self._tell_of_system_range(node))

    def next_range_id(self) -> RangeId | None:
        """Return the ID for the right side of a split, or None after SPLITS_MAX splits."""
        if self.splits_left <= 0:
            return None
        self.splits_left -= 1
        return RangeId(next(self._range_ids))

    def kill(self, host: Host, *, is_silent: bool = False, is_crash: bool = True) -> None:
        """Kill a process.  is_crash: it loses unsynced writes.  is_silent: its peers get no resets."""
        node = host.node
        assert node is not None
        for name, _, count in node.counters.entries():
            self.events[f"txn: {name}"] += count
        told = node.store.statistics()
        self.events["store: follower reads"] += int(told["follower_reads"])
        self.events["store: dead spans"] += int(told["dead_spans"])
        self.events["rare: versions folded"] += int(told["versions_folded"])
        self.events["rare: versions collected in blocks"] += int(told["block_versions_collected"])
        if self.mix.is_elastic:
            self.events["rare: Raft snapshot part sent again"] += int(told["snapshot_parts_repeated"])
            self.events["rare: replica made anew"] += int(told["replicas_repaired"])
        if is_crash:
            self.events["rare: crash with writes not synced"] += bool(host.engine._unsynced)
            host.engine = host.engine.crash(self.chance)
        host.node = None
        node.kill()
        self.network.died(node, is_silent=is_silent)
        self.clients.died(node)
        if self.ingests is not None:
            self.ingests.died(node)

    # ---- The end ----

    async def _check_end(self) -> None:
        began = self.heap.now
        for host in self.hosts:
            await self.patiently(self.write_everywhere, BACK_S, host)
        self.back_s = self.heap.now - began
        await trio.sleep(LATE_S)
        await self.patiently(self.clients.read_all, 5.0)
        self.clients.check(f"seed {self.seed}", self.keep)
        if self.ingests is not None:
            await self._check_ingests(self.ingests)
        if self.chance.random() < 0.2:
            await self._check_settled()
        await self._check_equal()
        for host in self.hosts if LARGE in self.mix.faults else ():
            check_large_values(host.engine)

    async def _check_ingests(self, ingests: IngestClients) -> None:
        is_rest_checked, is_read_first = self.ingest_chance.random() < 0.6, self.ingest_chance.random() < 0.5
        if is_rest_checked and not is_read_first:
            # Check first, so that intents that no read has met must be resolved too.
            await ingests.check_rest()
        await self.patiently(ingests.read_all, 5.0)
        ingests.check(f"seed {self.seed}", self.keep)
        if is_rest_checked and is_read_first:
            await ingests.check_rest()

    async def patiently(self, act: Callable[[SimNode], Awaitable[None]], limit_s: float, host: Host | None = None) -> None:
        """Retry an action at a node until it succeeds.  Raises Violation after the limit."""
        end = self.heap.now + limit_s
        while True:
            node = (host or self.hosts[0]).node
            assert node is not None
            try:
                await act(node)
                return
            except (PortError, DataCorruptedError) as error:
                if self.heap.now > end:
                    raise Violation(f"node {node.node_id} still fails after {limit_s} s: {error}") from error
                await trio.sleep(0.05)

    async def write_everywhere(self, node: SimNode) -> None:
        """Write to every range, wherever ranges are split now."""
        txn = node.transactions.begin()
        for key in OTHER_KEYS:
            txn.put(key, b"")
        await txn.commit()

    async def try_to_write(self, node: SimNode) -> None:
        """Write to every range, and ignore errors."""
        try:
            await self.write_everywhere(node)
        except (PortError, DataCorruptedError) as error:
            self.events[f"write: {type(error).__name__}"] += 1

    async def _check_settled(self) -> None:
        """Wait until no record of a dead gateway's transaction is left.  Raises Violation."""
        node = self.hosts[0].node
        assert node is not None
        end = self.heap.now + SETTLED_S
        while any(host.node is not None and host.node.store.abandoned_txns.has_records() for host in self.hosts):
            if self.heap.now > end:
                raise Violation(f"records are left after {SETTLED_S} s")
            await trio.sleep(0.5)
        self.events["settled"] += 1

    async def _check_equal(self) -> None:
        """Wait until the replicas of each range have the same contents.  Raises Violation."""
        for host in self.hosts:
            if host.node is not None:
                # The fault `busy` stands for small statements.  They have ended, so followers merge at full speed, as real ones do.
                host.node.store._context.traffic.is_steady = False
        end = self.heap.now + EQUAL_S
        while difference := differing(self.hosts):
            if self.heap.now > end:
                raise Violation(f"replicas differ: {difference}")
            await trio.sleep(0.2)


def simulate(
    seed: int,
    seconds: float,
    faults: tuple[str, ...] | None = None,
    keep: Path | None = None,
    clients: tuple[str, ...] | None = None,
    events: Counter[str] | None = None,
    *,
    elastic: bool = False,
    ingests: bool | tuple[str, ...] = False,
) -> Simulation:
    """Run one seed.  Raises Violation if an invariant breaks, or another error of the run.

    faults, clients: replace the choice of the seed.
    keep: file for the history of a failed run.
    events: receives the counts of events, also when the run fails.
    elastic: add faults of `protocol_members`.
    ingests: add clients of `protocol_ingest` and `protocol_changes`, or those of `ingest_aims` with the given acts.
    """
    mix = draw(seed, faults, clients, elastic=elastic, ingests=ingests)
    counts = Counter[str]() if events is None else events
    hooks = Hooks(counts)
    hooks.install(mix.staged_keys, mix.closed_lag_s, mix.flush_keys)
    if HOT in mix.faults:
        split_soon(hooks)
    if WIDE in mix.faults:
        widen_rows(hooks)
    if faults is None and random.Random(f"row pages {seed}").random() < ROW_PAGES:
        hooks.wrap(column_cache, "WIDE_COLUMNS", lambda _: 1)
        hooks.wrap(row_pages, "ROW_PAGE_BYTES", lambda _: 100)
    try:
        simulation = Simulation(seed, seconds, mix, hooks, counts, keep)
        run_simulation(simulation.heap, simulation.run, seed)
    except BaseExceptionGroup as group:
        raise _first(group) from group
    finally:
        hooks.undo()
    counts["simulated seconds"] += int(simulation.heap.now)
    return simulation


def _first(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first Violation of a group, or else its first error."""
    leaves: list[BaseException] = []
    waiting: list[BaseException] = [group]
    while waiting:
        error = waiting.pop(0)
        if isinstance(error, BaseExceptionGroup):
            waiting += error.exceptions
        else:
            leaves.append(error)
    return next((error for error in leaves if isinstance(error, Violation)), leaves[0])


if __name__ == "__main__":
    from tests.sim.protocol.protocol_search import main

    main()
