"""Faults of the protocol simulator, and the choice of faults, clients and settings for each seed.

| fault | what happens |
| --- | --- |
| crash, power | a host dies and loses unsynced writes; after a crash its peers see resets, after a power failure nothing |
| blackout | all hosts lose power at once |
| gateway | a process dies, stops or gets no answers just after it has sent the first requests of a commit over several ranges |
| partition, one-way, link | a host is cut off in both directions or in one, or a pair of hosts is |
| chain | two hosts lose their link; soon after the first does not hear the third either, which may have restarted |
| ghost | a process dies, and its last messages arrive seconds later, when the restarted process leads again |
| usurp | a host is cut off, and replicas on other hosts campaign at random times |
| delays | messages between two hosts take up to 0.4 s, so they arrive after later messages of others |
| loss, late, resets | messages are lost; requests arrive after their callers have given up; connections break many times |
| stop | a process is stopped for up to 4 s while its clock runs on, as with SIGSTOP or a suspended machine |
| clock | a wall clock jumps by an hour, or a monotonic clock runs a little faster or slower |
| slow disk | syncs take up to 0.5 s |
| transfer, storm, oracle | a lease moves; leases move many times while messages are slow; the lease of the system range moves |
| split, splits | a range is split; ranges are split while messages and syncs are slow |
| slow folds | a range is split while folds take up to a second; only with `--add "slow folds"` |
| gather | one host gets all leases of rows, and runs commits whose replies may be lost; then another fault strikes it |
| late refusals | as gather, but gateways can ask for the outcomes only after the clean-up; only with `--add "late refusals"` |
| lost locks | leaseholders drop all row locks again and again; only with `--add "lost locks"` |
| late clean-up | ranges split while requests that end records or resolve intents are held back; only with `--add "late clean-up"` |
| late retries | bumped commits pause until all leases have moved; only with `--add "late retries"` |
| resolve twice | as slow disk; in such a run commands also name intents that are already resolved; only with `--add "resolve twice"` |
| lag | the replicas of a host stand still while it serves clients, and their ranges split or merge; only with `--add lag` |
| cold | reads miss the caches, and wait for the disk (`cold_reads`); only with `--add cold` |
| large | values are stored apart from their rows, and garbage is collected (`detached_rows`); only with `--add large` |
| stall | engines refuse a batch of the Raft loop for up to 3 s (`protocol_stalls`); only with `--add stall` |

`protocol_aims` and `change_faults` have faults that strike at one step of a transaction.  `protocol_members` has faults of Raft snapshots,
membership and damaged replicas.  These need a fourth host, and only runs with `--elastic` draw them.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from unittest import mock

import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.intent_requests import EndTxnRequest, ResolveRequest, ResolveSpansRequest
from dsdb.kv.requests import NodeCommitRequest, RefuseRequest, SplitRequest, TransferLeaseRequest
from dsdb.sql.errors import DataCorruptedError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import SYSTEM_END
from dsdb.store.evaluation import intents
from dsdb.txn.commit.committer import Committer
from tests.sim.cold_reads import COLD, ColdReads
from tests.sim.protocol.change_faults import AIMED_AT_CHANGES, BUSY
from tests.sim.protocol.detached_rows import LARGE, DetachedRows
from tests.sim.protocol.level_clients import LEVEL_KINDS
from tests.sim.protocol.lock_clients import CALM
from tests.sim.protocol.protocol_aims import AIMED_AT_BLOCKS, AIMED_AT_FLUSHES, AIMED_AT_PARALLEL_COMMITS, WIDE, Aims
from tests.sim.protocol.protocol_clients import KINDS, LIST_KEYS, RANGES, SPECULATORS, SPLIT_KEYS
from tests.sim.protocol.protocol_coordinated import COORDINATED, RETIRING, SINGLE, Coordinated
from tests.sim.protocol.protocol_members import DEPARTURE, ELASTIC, Members
from tests.sim.protocol.protocol_merges import LATE_MERGE, MERGE, Merges
from tests.sim.protocol.protocol_retirement import Retirement
from tests.sim.protocol.protocol_stalls import STALL, Stalls
from tests.sim.protocol.queue_clients import QUEUE
from tests.sim.rare_events import counters_of

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host, SimNode
    from tests.sim.protocol.protocol_sim import Simulation

GATEWAY_S = 3.0
"""How long the `gateway` fault waits for a commit over several ranges."""
RATES = (0.997, 0.999, 1.0, 1.001, 1.003)
"""Rates of monotonic clocks.  They stay within the drift that leases allow for."""

FAULTS = (
    *("crash", "power", "blackout", "gateway", "stop", "partition", "one-way", "link", "chain", "delays", "loss", "late", "resets"),
    *("ghost", "usurp", "clock", "slow disk", "transfer", "storm", "oracle", "split", "splits"),
)


FOLDS = 0.3
"""Share of the seeds in which nodes fold rows into blocks."""
LEVEL_SEEDS = (3, 5)
"""Of every eight seeds, these also have clients at weaker isolation levels."""
LOCKER_SEED = 2
"""Of every eight seeds, this one also has clients that wait for each other's locks."""
BUSY_SEEDS = (0, 3)
"""Of every eight seeds with ingests, these pace their background work."""
GATHER_SEEDS = (5, 6)
"""Of every eight seeds, these also have the fault `gather`."""
QUEUE_SEED = 9
"""Of every sixteen seeds, this one also has clients that scan over deleted rows."""


@dataclass(frozen=True)
class Mix:
    """Faults, clients and settings of one seed."""

    faults: tuple[str, ...]
    clients: tuple[str, ...]
    delay_ms: tuple[int, int]
    staged_keys: int | None
    """Number of keys that a record may list as in flight.  None: the product's limit."""
    flush_keys: int | None
    """Number of keys that a transaction buffers before it flushes.  None: the product's limit."""
    closed_lag_s: float
    """Age at which stores close timestamps, so that followers can serve reads."""
    folds: bool
    """Whether nodes fold closed rows at once into very small columnar blocks, and collect old versions."""
    ingests: bool | tuple[str, ...] = False
    """Whether clients also load rows as blocks, or which acts of `ingest_aims` they do.

    These clients have their own random source, so they do not change the other choices of a seed."""

    @property
    def is_elastic(self) -> bool:
        """Return whether the mix has faults that need a fourth host."""
        return any(fault in (*ELASTIC, DEPARTURE, *COORDINATED) for fault in self.faults)

    @property
    def is_coordinated(self) -> bool:
        """Return whether nodes run the coordinator."""
        return any(fault in COORDINATED for fault in self.faults)

    @property
    def is_single(self) -> bool:
        """Return whether ranges have one replica."""
        return SINGLE in self.faults

    def __str__(self) -> str:
        keys = "" if self.staged_keys is None else f"; records of {self.staged_keys} keys"
        keys += "" if self.flush_keys is None else f"; buffers of {self.flush_keys} keys"
        return (
            f"faults {','.join(self.faults)}; clients {','.join(self.clients)}; {self.delay_ms[0]} to {self.delay_ms[1]} ms{keys}; "
            f"closed after {self.closed_lag_s:g} s{'; folds' if self.folds else ''}{'; ingests' if self.ingests else ''}"
        )


def draw(
    seed: int,
    faults: tuple[str, ...] | None = None,
    clients: tuple[str, ...] | None = None,
    *,
    elastic: bool = False,
    ingests: bool | tuple[str, ...] = False,
) -> Mix:
    """Draw the mix of a seed.  Arguments replace its faults and clients and leave the rest unchanged.

    elastic: add some faults of ELASTIC.  ingests: see `Mix`.
    """
    chance = random.Random(seed)
    own_faults = tuple(chance.sample(FAULTS, chance.randint(3, len(FAULTS))))
    own_clients = chance.choice((KINDS, KINDS, ("lists",), ("lists", "bank"), ("lists", "registers")))
    if faults is None and seed % 8 in LEVEL_SEEDS:
        own_clients += LEVEL_KINDS
    if faults is None and seed % 8 == LOCKER_SEED:
        own_clients += ("lockers", "lockers")
    if faults is None and seed % 16 == QUEUE_SEED:
        own_clients += (QUEUE, QUEUE)
    if faults is None and seed % 8 in GATHER_SEEDS and set(own_clients) <= set(KINDS):
        own_clients += (SPECULATORS,)
    delay_ms = chance.choice(((0, 3), (0, 3), (0, 10), (1, 30)))
    staged_keys = chance.choice((None, None, None, 1))
    flush_keys = chance.choice((None, None, None, 1, 2))
    closed_lag_s = chance.choice((0.05, 0.3, 3.0))
    # Draw these last, so that they do not change the earlier draws.
    own_aimed = AIMED_AT_PARALLEL_COMMITS if staged_keys is None and flush_keys is None else AIMED_AT_FLUSHES
    own_faults += ("gather",) * 6 * (seed % 8 in GATHER_SEEDS)
    own_elastic = tuple(chance.sample(ELASTIC, chance.randint(1, len(ELASTIC)))) * 3 if elastic else ()
    own_blocks = (*AIMED_AT_BLOCKS, *AIMED_AT_CHANGES, *[BUSY] * 6 * (seed % 8 in BUSY_SEEDS))
    return Mix(
        faults=faults or own_faults + own_aimed + own_elastic + (own_blocks if ingests else ()),
        clients=clients or own_clients,
        delay_ms=delay_ms,
        staged_keys=staged_keys,
        flush_keys=flush_keys or (2 if WIDE in (faults or ()) else None),
        closed_lag_s=closed_lag_s,
        # A separate random source, so that folding does not change the other draws.
        folds=random.Random(f"folds {seed}").random() < FOLDS,
        ingests=ingests,
    )


class Faults:
    """Injects faults into one run, one after another."""

    def __init__(self, simulation: "Simulation") -> None:
        self._simulation = simulation
        self._chance = random.Random(simulation.chance.getrandbits(64))
        self._mix = simulation.mix
        self._network = simulation.network
        self._hosts = simulation.hosts
        self._events: Counter[str] = simulation.events
        self._watched: trio.Event | None = None
        self._gateway: Host | None = None
        simulation.hooks.on_commit = self._on_commit
        self._strike: dict[str, Callable[[Host], Awaitable[None]]] = {
            CALM: self._let_work,
            "crash": self._crash,
            "power": self._power,
            "blackout": self._blackout,
            "gateway": self._strike_gateway,
            "partition": self._partition,
            "one-way": self._cut_one_way,
            "link": self._cut_link,
            "chain": self._chain,
            "ghost": self._haunt,
            "usurp": self._usurp,
            "delays": self._delay,
            "loss": self._lose,
            "late": self._come_late,
            "resets": self._reset,
            "stop": self._stop,
            "clock": self._turn_clock,
            "slow disk": self._slow_disk,
            "transfer": self._transfer,
            "storm": self._storm,
            "oracle": self._move_oracle,
            "split": self._split,
            "splits": self._split_often,
            "slow folds": self._split_during_folds,
            "lag": self._lag,
            "gather": self._gather,
            "late refusals": self._delay_refusals,
            "lost locks": self._lose_locks,
            "late clean-up": self._delay_cleanup,
            "late retries": self._delay_retries,
        }
        self._strike |= Aims(simulation, self._crash).faults
        self._strike |= simulation.change_faults.faults(self._crash, self._storm)
        merges = Merges(simulation)
        self._strike |= {MERGE: merges.strike, LATE_MERGE: merges.strike_late}
        self.members: Members | None = None
        if self._mix.is_elastic:
            self.members = Members(simulation, self._ask)
            self._strike |= self.members.faults | Coordinated(simulation, self.members).faults
        if RETIRING in self._mix.faults or self._mix.is_single:
            self._strike |= Retirement(simulation).faults
        if "resolve twice" in self._mix.faults:
            simulation.hooks.wrap(intents, "_existing_intents", lambda _: lambda replica, item: item)
            self._strike["resolve twice"] = self._slow_disk
        if COLD in self._mix.faults:
            self._strike[COLD] = ColdReads(simulation.hooks, self._events, simulation.seed).strike
        if LARGE in self._mix.faults:
            self._strike[LARGE] = DetachedRows(simulation).strike
        if STALL in self._mix.faults:
            self._strike[STALL] = Stalls(simulation, self._strike).strike

    async def run(self, seconds: float) -> None:
        """Inject faults for some seconds of simulated time."""
        chance, simulation = self._chance, self._simulation
        until = simulation.heap.now + seconds
        while (left_s := until - simulation.heap.now) > 0:
            if chance.random() < 0.8:
                simulation.clients.burst(chance.choice(simulation.bursts_s))
            await trio.sleep(min(chance.choice((0.02, 0.1, 0.3)), left_s))
            kind, host = chance.choice(self._mix.faults), chance.choice(self._hosts)
            self._events[f"fault: {kind}"] += 1
            await self._strike[kind](host)
            if chance.random() < 0.7:
                # In other cases the next fault strikes while this one lasts.
                await self._heal()
            left_s = until - simulation.heap.now
            await trio.sleep(max(min(chance.choice((0.1, 1.0, 4.0, 10.0, 20.0)), left_s), 0.0))
        await self._heal()

    async def _heal(self) -> None:
        self._network.heal(is_patient=self._chance.random() < 0.5)
        for host in self._hosts:
            host.disk.slowness = 1
            if host.node is None:
                await self._simulation.start(host)

    def _others(self, host: "Host") -> list["Host"]:
        others = [other for other in self._hosts if other is not host]
        self._chance.shuffle(others)
        return others

    async def _let_work(self, _: "Host") -> None:
        self._simulation.clients.burst(1.0)
        await trio.sleep(0.5)

    # ---- Processes ----

    async def _crash(self, host: "Host", *, is_silent: bool = False) -> None:
        if host.node is None:
            return
        self._simulation.kill(host, is_silent=is_silent)
        await trio.sleep(self._chance.choice((0.02, 0.3, 1.0, 3.0)))
        await self._simulation.start(host)

    async def _power(self, host: "Host") -> None:
        await self._crash(host, is_silent=True)

    async def _blackout(self, _: "Host") -> None:
        hosts = self._hosts if self._chance.random() < 0.5 else self._hosts[1:]
        for host in hosts:
            if host.node is not None:
                self._simulation.kill(host)
        await trio.sleep(self._chance.choice((0.02, 0.5, 12.0)))
        for host in hosts:
            if host.node is None:
                await self._simulation.start(host)

    async def _stop(self, host: "Host") -> None:
        node = host.node
        if node is not None:
            node.freeze()
            await trio.sleep(self._chance.choice((0.1, 0.5, 1.0, 2.0, 4.0)))
            node.thaw()

    # ---- A gateway in the middle of a commit ----

    async def _strike_gateway(self, _: "Host") -> None:
        watched = self._watched = trio.Event()
        self._simulation.clients.burst(0.5)
        with trio.move_on_after(GATEWAY_S):
            await watched.wait()
        self._watched = None
        if not watched.is_set():
            return
        kind = self._chance.choice(("died", "stopped", "cut off", "cut off"))
        if kind != "cut off":
            # These pauses are about as long as the delay of a message, so only some of the requests arrive.
            await trio.sleep(self._chance.choice((0, 0.001, 0.002, 0.003, 0.005, 0.01, 0.03)))
        host, node = self._gateway, None if self._gateway is None else self._gateway.node
        if host is None or node is None:
            return
        self._events[f"rare: gateway {kind} in a commit"] += 1
        # Other transactions meet its intents.
        self._simulation.clients.burst(0.8 if kind == "cut off" else 0.4)
        if kind == "died":
            await self._crash(host, is_silent=self._chance.random() < 0.3)
        elif kind == "stopped":
            await self._stop(host)
        else:
            await self._keep_answers_from(host)

    async def _keep_answers_from(self, host: "Host") -> None:
        """Hold back all messages to a host for some time, then reset its connections, so that it repeats its requests."""
        others = self._others(host)
        for other in others:
            self._network.block(other.node_id, host.node_id)
        await trio.sleep(self._chance.choice((0.4, 0.8, 1.2)))
        for other in others:
            self._network.reset(host.node_id, other.node_id)
        self._network.heal()

    def _on_commit(self, commit: Any) -> None:
        if self._watched is None or self._watched.is_set() or self._chance.random() < 0.5:
            return
        for host in self._hosts:
            if host.node is not None and host.node.counters is counters_of(commit):
                self._gateway = host
                self._watched.set()

    # ---- Network, disk, clock ----

    async def _last(self) -> None:
        self._simulation.clients.burst(0.2)
        await trio.sleep(self._chance.choice((0.2, 0.7, 1.5, 2.0, 3.0, 8.0)))

    async def _partition(self, host: "Host") -> None:
        for other in self._others(host):
            self._network.block(host.node_id, other.node_id)
            self._network.block(other.node_id, host.node_id)
        await self._last()

    async def _cut_one_way(self, host: "Host") -> None:
        is_out = self._chance.random() < 0.5
        for other in self._others(host):
            pair = (host.node_id, other.node_id) if is_out else (other.node_id, host.node_id)
            self._network.block(*pair)
        await self._last()

    async def _cut_link(self, host: "Host") -> None:
        other = self._others(host)[0]
        self._network.block(host.node_id, other.node_id)
        if self._chance.random() < 0.6:
            self._network.block(other.node_id, host.node_id)
        await self._last()

    async def _chain(self, host: "Host") -> None:
        second, third, *_ = self._others(host)
        self._network.block(host.node_id, second.node_id)
        self._network.block(second.node_id, host.node_id)
        await trio.sleep(self._chance.choice((0.1, 0.5, 1.0)))
        if self._chance.random() < 0.5:
            await self._crash(third)
        self._network.block(third.node_id, host.node_id)
        await self._last()

    async def _haunt(self, host: "Host") -> None:
        if host.node is None:
            return
        for other in self._others(host):
            self._network.block(host.node_id, other.node_id)
        await trio.sleep(self._chance.choice((0.3, 0.5, 0.7)))
        self._simulation.kill(host)
        self._network.heal(late_s=self._chance.choice((3.0, 4.0, 6.0)))
        await self._simulation.start(host)
        await trio.sleep(self._chance.choice((2.0, 3.0)))
        await self._storm(host)
        await trio.sleep(1.0)

    async def _usurp(self, host: "Host") -> None:
        is_one_way = self._chance.random() < 0.5
        for other in self._others(host):
            self._network.block(host.node_id, other.node_id)
            if not is_one_way:
                self._network.block(other.node_id, host.node_id)
        for _ in range(6):
            await trio.sleep(self._chance.choice((0.01, 0.03, 0.1, 0.3)))
            node = self._others(host)[0].node
            if node is not None and not node.is_frozen:
                node.campaign()

    async def _delay(self, host: "Host") -> None:
        self._slow(host)
        await self._last()

    def _slow(self, host: "Host") -> None:
        other = self._others(host)[0]
        delay_ms = self._chance.choice(((10, 60), (50, 400)))
        self._network.slow(host.node_id, other.node_id, delay_ms)
        if self._chance.random() < 0.5:
            self._network.slow(other.node_id, host.node_id, delay_ms)

    async def _lose(self, _: "Host") -> None:
        self._network.loss = self._chance.choice((0.02, 0.1, 0.3))
        await self._last()
        self._network.loss = 0.0

    async def _come_late(self, host: "Host") -> None:
        self._network.lateness = self._chance.choice((0.1, 0.3))
        if self._chance.random() < 0.3:
            self._slow(host)
        self._simulation.clients.burst(0.4)
        await self._last()
        self._network.lateness = 0.0

    async def _reset(self, host: "Host") -> None:
        for _ in range(self._chance.randint(1, 12)):
            self._network.reset(host.node_id, self._others(host)[0].node_id)
            await trio.sleep(self._chance.choice((0.005, 0.02, 0.1, 0.3)))

    async def _turn_clock(self, host: "Host") -> None:
        if self._chance.random() < 0.5:
            host.clock.wall_jump_ms += self._chance.choice((-3_600_000, 3_600_000))
        else:
            host.clock.drift(self._chance.choice(RATES))

    async def _slow_disk(self, host: "Host") -> None:
        host.disk.slowness = self._chance.choice((10, 50))
        await self._last()

    # ---- Leases and ranges ----

    async def _transfer(self, host: "Host", range_id: RangeId | None = None) -> None:
        """Move the lease of the given or a random range to a host."""
        gateway = self._chance.choice(self._hosts).node
        if gateway is None or gateway.is_frozen:
            return
        descriptors = sorted(gateway.store.descriptors(), key=lambda desc: desc.start_key)
        known = [each for each in descriptors if range_id in (None, each.range_id)]
        if not known:
            return
        desc = self._chance.choice(known)
        await self._ask(gateway, desc.start_key, lambda desc: TransferLeaseRequest(desc.range_id, StoreId(host.node_id)), "transferred")

    async def _ask(self, gateway: Any, key: bytes, make: Callable[[Any], Any], name: str) -> None:
        """Send a request to a range through a node.  Only counts whether it succeeds."""
        done = trio.Event()

        async def ask() -> None:
            try:
                await gateway.router.send(key, make, deadline_s=2.0)
                self._events[name] += 1
            except KvError as error:
                self._events[f"not {name}: {type(error.detail).__name__}"] += 1
            done.set()

        gateway.nursery.start_soon(ask)
        with trio.move_on_after(3.0):
            await done.wait()

    async def _move_oracle(self, host: "Host") -> None:
        await self._transfer(host, SYSTEM_RANGE)

    async def _take_leases(self, host: "Host") -> None:
        for desc in [] if host.node is None else host.node.store.descriptors():
            if desc.range_id != SYSTEM_RANGE:
                await self._transfer(host, desc.range_id)

    async def _gather(self, host: "Host") -> None:
        await self._take_leases(host)
        self._simulation.clients.burst(0.8)
        self._network.loses_reply = lambda request: isinstance(request, NodeCommitRequest) and self._chance.random() < 0.2
        await trio.sleep(self._chance.uniform(0.3, 0.8))
        self._network.loses_reply = None
        if host.node is not None and not host.node.is_frozen:
            await self._strike[self._chance.choice(("power", "crash", "resets", "late", "link", "storm", "split"))](host)

    async def _delay_refusals(self, host: "Host") -> None:
        self._network.keeps_back = lambda request: isinstance(request, RefuseRequest)
        await self._gather(host)
        await trio.sleep(1.0)
        self._network.keeps_back = None
        self._network.release()

    async def _delay_cleanup(self, host: "Host") -> None:
        for _ in range(RANGES):
            await self._transfer(self._chance.choice(self._hosts))
        self._network.keeps_back = lambda request: isinstance(request, EndTxnRequest | ResolveRequest | ResolveSpansRequest)
        for _ in range(3):
            self._simulation.clients.burst(0.5)
            await trio.sleep(0.3)
            await self._split(host)
        self._network.keeps_back = None
        self._network.release()

    async def _delay_retries(self, host: "Host") -> None:
        retry, moved = Committer._retry, trio.Event()

        async def retry_later(committer: Committer, verdict: Any) -> Any:
            with trio.move_on_after(3.0):
                await moved.wait()
            return await retry(committer, verdict)

        for _ in range(RANGES):
            await self._transfer(self._chance.choice(self._hosts))
        self._slow(host)
        with mock.patch.object(Committer, "_retry", retry_later):
            self._simulation.clients.burst(1.5)
            await trio.sleep(1.5)
        self._network.heal()
        await self._take_leases(host)
        await trio.sleep(0.1)
        moved.set()

    async def _lose_locks(self, _: "Host") -> None:
        for _round in range(100):
            self._simulation.clients.burst(0.05)
            await trio.sleep(0.02)
            for node in [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]:
                for replica in list(node.store._replicas.values()):
                    replica.locks.clear()

    async def _storm(self, host: "Host") -> None:
        self._slow(host)
        for _ in range(self._chance.randint(3, 10)):
            await self._transfer(self._chance.choice(self._hosts))
            await trio.sleep(self._chance.choice((0.01, 0.05, 0.2)))
            self._simulation.clients.burst(0.1)

    async def _split(self, _: "Host", wanted: Sequence[bytes] = SPLIT_KEYS) -> None:
        """Split a range that clients write to."""
        gateway = self._chance.choice(self._hosts).node
        if gateway is None or gateway.is_frozen:
            return
        starts = {desc.start_key for desc in gateway.store.descriptors()}
        keys = [key for key in SPLIT_KEYS if key not in starts and key > SYSTEM_END]
        key = self._chance.choice([key for key in keys if key in wanted] or keys)
        right = self._simulation.next_range_id()
        if right is not None:
            await self._ask(gateway, key, lambda desc: SplitRequest(desc.range_id, key, right), "split")

    async def _lag(self, host: "Host") -> None:
        """Keep Raft messages from a host while ranges change.  Then another host may die, so that the quorum needs this one."""
        await self._heal()
        chance, others = self._chance, self._others(host)
        self._network.lagging = self._simulation.clients.lagging = host.node_id
        for _ in range(chance.randint(2, 8)):
            self._simulation.clients.burst(0.5)
            await trio.sleep(chance.choice((0.05, 0.5, 2.0)))
            if chance.random() < 0.5:
                await self._split(host, LIST_KEYS[:RANGES])
            else:
                await self._strike[chance.choice(("transfer", MERGE))](chance.choice(others))
        self._network.lagging = self._simulation.clients.lagging = None
        if chance.random() < 0.3:
            await self._crash(others[0])

    def _write_pairs(self) -> None:
        """Let every node write pairs of keys that a split may separate."""
        for host in self._hosts:
            if host.node is not None and not host.node.is_frozen:
                host.node.nursery.start_soon(self._write_some_pairs, host.node)

    async def _write_some_pairs(self, node: "SimNode") -> None:
        for _ in range(4):
            number = self._chance.randrange(RANGES, len(LIST_KEYS))
            txn = node.transactions.begin()
            for key in (LIST_KEYS[number - RANGES], LIST_KEYS[number]):
                txn.put(key[:-1] + b"\x01", b"")
            try:
                await txn.commit()
            except (PortError, DataCorruptedError) as error:
                self._events[f"pair: {type(error).__name__}"] += 1
            await trio.sleep(0.003)

    async def _split_during_folds(self, host: "Host") -> None:
        for each in self._hosts:
            each.worker.slowness = 100
        self._simulation.clients.burst(0.3)
        await trio.sleep(self._chance.choice((0.3, 0.6, 1.0)))
        await self._split(host, LIST_KEYS[RANGES:])
        for each in self._hosts:
            each.worker.slowness = 1

    async def _split_often(self, host: "Host") -> None:
        self._slow(host)
        if self._chance.random() < 0.5:
            # Slow disks lengthen the time between evaluation and application.
            for each in self._hosts:
                each.disk.slowness = 20
        self._simulation.clients.is_narrow = True
        for _ in range(self._chance.randint(1, 3)):
            self._simulation.clients.burst(0.2)
            await trio.sleep(self._chance.choice((0.01, 0.05, 0.1)))
            # Split between two lists that are written together.
            self._write_pairs()
            await self._split(host, LIST_KEYS[RANGES:])
        self._simulation.clients.is_narrow = False
