"""Simulation of whole nodes: runs the production code on a simulated network, disk and clock.

Clients (`node_clients`) use the nodes while hosts crash and lose unsynced writes, networks break, disks stall, ranges split and leases
move. The seed decides everything, including the mix of faults.

    python -m tests.sim.nodes.node_sim --seed N [--seconds S] [--verbose]
    python -m tests.sim.nodes.node_sim --search MINUTES [--seed N] [--seconds S]

In most seeds nodes also fold rows into small columnar blocks as soon as they can, and collect old versions.

`node_faults` has the faults, `rare_events` counts rare events, and `node_search` reads the command line.

Invariants:
- An acknowledged insert is visible exactly once from then on.
- A counter reads at least the increments acknowledged before the read, at most those requested before its end, and never less than before.
- Transactions on lists, accounts and rows are strictly serializable (`tests.checkers`).
- Every statement ends in time.
- Within BACK_S after the last fault every host serves every range.
"""

import random
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import trio

from dsdb.env import Address
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.sql.errors import CannotConnectNowError, SerializationError, UnknownOutcomeError
from tests.checkers import listappend, timestamps
from tests.checkers.history import Violation, refuse
from tests.checkers.large_values import check_large_values, stored_names
from tests.node.hosts import Host, Hosts
from tests.sim.disks import SimDisk
from tests.sim.network import SimClock
from tests.sim.nodes.clients.bulk_clients import BULK, BULK_TABLES, write_few_rows_as_blocks
from tests.sim.nodes.clients.column_clients import COLUMN_TABLES, COLUMNS
from tests.sim.nodes.clients.ddl_clients import DDL_TABLES
from tests.sim.nodes.clients.node_clients import COUNTERS, LISTS, Clients, Model, check_counter, execute
from tests.sim.nodes.clients.notify_clients import NOTIFY, NOTIFY_TABLES, remove_rows_soon
from tests.sim.nodes.clients.recovery_clients import RECOVERED
from tests.sim.nodes.clients.replay_clients import TICKET_TABLES, TICKETS
from tests.sim.nodes.clients.schema_clients import SCHEMA, SCHEMA_SPLITS, SCHEMA_TABLES, SchemaClients
from tests.sim.nodes.clients.sequence_clients import NUMBER_TABLES
from tests.sim.nodes.clients.sql_clients import SPLITS, TABLES
from tests.sim.nodes.node_faults import Faults, Mix, draw
from tests.sim.nodes.node_members import check_members
from tests.sim.nodes.node_merges import MERGES, EagerMerges, check_structure
from tests.sim.rare_events import Hooks
from tests.sim.simulated_time import EventHeap, run_simulation

SET_UP = (TABLES, DDL_TABLES, SCHEMA_TABLES, COLUMN_TABLES, NOTIFY_TABLES, NUMBER_TABLES, TICKET_TABLES, BULK_TABLES)
"""Statements for each kind of client."""
HOSTS = 3
BACK_S = 4.0
"""Simulated time after the last fault in which every host must serve every range again."""
DEAD_AFTER_S = 3.0
"""A host that is silent for so long is replaced if there is a fourth one."""
LATE_S = 3.0
"""Simulated time before the final checks, in which late requests of dead hosts may still do harm."""
FOLDS = 0.6
"""Share of the seeds in which nodes fold a few rows at a time, and soon."""


class Simulation(Hosts):
    """One run."""

    def __init__(self, seed: int, seconds: float, mix: Mix, hooks: Hooks, model: Model, keep: Path | None = None) -> None:
        super().__init__(seed, delay_ms=mix.delay_ms, dead_after_s=DEAD_AFTER_S)
        self.seed = seed
        self.keep = keep
        self.fold_chance = random.Random(f"folding {seed}")
        """Separate, so that folding does not change the other random choices of a seed."""
        self.seconds = seconds
        self.mix = mix
        self.hooks = hooks
        self.model = model
        self.hosts: list[Host] = []
        self.ranges = 2 + COUNTERS + sum(SPLITS[kind] for kind in mix.clients if kind in SPLITS) + SCHEMA_SPLITS * (SCHEMA in mix.clients)
        """Number of ranges after the set-up: the system range, one for all tables, and one more for each split."""
        self.ranges += (TICKETS in mix.clients) + (BULK in mix.clients)
        self.merges = EagerMerges(hooks, seed) if MERGES in mix.faults else None
        self.schema: SchemaClients | None = None
        """The clients that change tables, once clients run."""

    async def run(self) -> Model:
        async with trio.open_nursery() as self.nursery:
            for _ in range(HOSTS):
                await self.add_host()
            await self.set_up()
            kinds, keys = self.mix.clients, await self.list_keys()
            while len(self.hosts) < self.mix.hosts:
                await self.add_host()
            clients = Clients(self.hosts, self.model, self.chance, self.nursery, keys, kinds, self.seed)
            self.schema = clients.schema
            if RECOVERED in kinds:
                clients.recoveries.hold_requests(self.hooks)
            await clients.run(Faults(self).run)
            await self.check_end(clients)
            self.nursery.cancel_scope.cancel()
        return self.model

    # ---- Hosts ----

    @property
    def founders(self) -> list[Host]:
        """Return the hosts of the initial cluster.  Faults hit only these."""
        return self.hosts[: self.mix.hosts]

    async def add_host(self) -> None:
        number = len(self.hosts) + 1
        clock = SimClock(drift=self.chance.choice((-0.002, 0, 0.002)), offset_s=self.chance.random() * 1000)
        disk, worker = SimDisk(self.chance), SimDisk(self.fold_chance)
        host = Host(f"h{number}", Address(f"10.0.0.{number}", 7432), clock=clock, disk=disk, worker=worker)
        self.hosts.append(host)
        await self.start(host)

    async def live(self, host: Host, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run a host's node until it is killed.  Raises Violation if it ends before that."""
        # A node that was a member can restart without `join`.
        is_told = host.node is None or self.chance.random() < 0.5
        join = self.hosts[:1] if is_told and host is not self.hosts[0] else []
        was_killed = await super().live(host, *join, task_status=task_status)
        if not was_killed and not self.nursery.cancel_scope.cancel_called:
            raise Violation(f"the node of {host.name} ended by itself")

    def kill(self, host: Host, *, is_silent: bool = False) -> None:
        """Count the events of a host, and kill it."""
        self.count(host)
        if self.schema is not None and (changer := self.schema.changer) is not None:
            self.model.events["rare: host died during a schema change"] += 1
            self.model.events["rare: node of a schema change died"] += changer is host.node
        super().kill(host, is_silent=is_silent)

    def count(self, host: Host) -> None:
        """Add a node's statistics to the events of the run."""
        if host.is_up and host.node is not None and host.node.parts is not None:
            self.model.events["store: follower reads"] += int(host.node.parts.store.statistics()["follower_reads"])
            for name, _, count in host.node.parts.txn_counters.entries():
                self.model.events[f"txn: {name}"] += count
            for name, _, count in host.node.parts.services.replays.entries():
                self.model.events[f"replays: {name}"] += count

    # ---- Before and after ----

    async def set_up(self) -> None:
        for kind in self.mix.clients:
            for text in [text for tables in SET_UP for text in tables.get(kind, ())]:
                await self.patiently(0, text)
        await self.patiently(0, "CREATE TABLE sets (id INT PRIMARY KEY)")
        await self.patiently(0, "CREATE TABLE counters (id INT PRIMARY KEY, n INT NOT NULL)")
        for counter in range(COUNTERS):
            await self.patiently(0, "INSERT INTO counters VALUES ($1, 0)", counter)
        await self.patiently(0, "ALTER TABLE counters SPLIT AT VALUES (0), (1), (2)")
        with trio.fail_after(120):
            while not self.is_replicated():  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.5)

    def is_replicated(self) -> bool:
        descriptors = self.descriptors()
        return len(descriptors) >= self.ranges and all(len(desc.voters) == HOSTS for desc in descriptors)

    def descriptors(self) -> list[RangeDescriptor]:
        """Return the descriptors of the first host's replicas, by key."""
        node = self.hosts[0].node
        assert node is not None
        assert node.parts is not None
        return sorted(node.parts.store.descriptors(), key=lambda desc: desc.start_key)

    async def list_keys(self) -> list[bytes]:
        """Return keys for the lists: two after each row of `counters`, whose ranges are the last ones.  The host may not have them all."""
        last = self.descriptors()[-1].start_key
        starts = [last[:-1] + bytes([number]) for number in range(COUNTERS)]
        return [start + b"\xff" + bytes([number]) for number in range(LISTS // COUNTERS) for start in starts]

    async def patiently(self, host: int, text: str, *values: int, limit_s: float = 60) -> list[tuple[Any, ...]]:
        """Retry a statement until it succeeds.  Raises Violation after the limit."""
        end = trio.current_time() + limit_s
        while True:
            node = self.hosts[host].node
            assert node is not None
            try:
                return await execute(node, text, *values)
            except (CannotConnectNowError, SerializationError, UnknownOutcomeError) as error:
                self.model.events[f"patience: {error.sqlstate}"] += 1
                if trio.current_time() > end:
                    raise Violation(f"{text!r} on host {host + 1} still fails after {limit_s} s: {error}") from error
                await trio.sleep(0.1)

    async def check_end(self, clients: Clients) -> None:
        """End all faults, then check that the cluster recovers in time and has every acknowledged write.  Raises Violation."""
        self.heal()
        if self.merges is not None:
            self.merges.is_on = False
        if len(self.hosts) > HOSTS:
            await check_members(self)
        began = trio.current_time()
        for host in range(len(self.hosts)):
            await self.try_all(host, BACK_S)
        self.model.slowest_back_s = trio.current_time() - began
        await trio.sleep(LATE_S)
        for number, state in sorted(self.model.inserted.items()):
            rows = await self.patiently(number % len(self.hosts), "SELECT id FROM sets WHERE id = $1", number)
            if state == "acknowledged" and rows != [(number,)]:
                raise Violation(f"row {number} was acknowledged, and is not there")
            if state == "failed" and rows:
                raise Violation(f"row {number} was said to have failed, and is there")
        for counter in range(COUNTERS):
            rows = await self.patiently(0, "SELECT n FROM counters WHERE id = $1", counter)
            check_counter(self.model, counter, self.model.acknowledged[counter], rows)
        node = self.hosts[0].node
        assert node is not None
        await clients.read_lists(node)
        await clients.past.check_end([host.node for host in self.hosts if host.node is not None])
        await clients.sql.check([kind for kind in self.mix.clients if kind in TABLES], node, self.keep)
        if SCHEMA in self.mix.clients:
            await clients.schema.check([host.node for host in self.hosts if host.node is not None])
        if "ddl" in self.mix.clients:
            await clients.ddl.check([host.node for host in self.hosts if host.node is not None])
        if NOTIFY in self.mix.clients:
            await clients.notify.check(node)
        if TICKETS in self.mix.clients:
            await clients.tickets.check(node)
        if BULK in self.mix.clients:
            await clients.bulk.check(node)
        if RECOVERED in self.mix.clients:
            await clients.recoveries.check(node)
        if self.merges is not None:
            await check_structure(self)
        for host in self.hosts:
            self.count(host)
            self.model.events["store: large values"] += len(stored_names(host.engine))
            check_large_values(host.engine)
        history = self.model.lists.history(f"lists of seed {self.seed}")
        refuse(listappend.check(history) + timestamps.check(history), history, self.keep)

    def heal(self) -> None:
        self.network.heal()
        for host in self.hosts:
            host.disk.slowness = 1

    async def try_all(self, host: int, limit_s: float) -> None:
        """Write to each range through one host.  Raises Violation after the limit."""
        for counter in range(COUNTERS):
            await self.patiently(host, "UPDATE counters SET n = n WHERE id = $1", counter, limit_s=limit_s)


def simulate(
    seed: int,
    seconds: float,
    faults: tuple[str, ...] | None = None,
    keep: Path | None = None,
    clients: tuple[str, ...] | None = None,
    events: Counter[str] | None = None,
    closed_lag_s: float | None = None,
    kind: type[Simulation] = Simulation,
    hosts: int = HOSTS,
) -> Model:
    """Run one seed.  Raises Violation if an invariant breaks, or another error of the run.

    faults, clients, closed_lag_s: replace the choice of the seed.
    keep: file for the history of a failed run.
    hosts: those beyond HOSTS join just before the faults begin.
    events: receives the counts of events, also when the run fails.
    """
    mix = replace(draw(seed, faults, clients, closed_lag_s), hosts=hosts)
    model = Model(events=Counter() if events is None else events)
    hooks = Hooks(model.events)
    if SCHEMA in mix.clients or COLUMNS in mix.clients:
        hooks.delay_versions(random.Random(f"versions {seed}"))
    if NOTIFY in mix.clients:
        remove_rows_soon(hooks)
    if BULK in mix.clients:
        write_few_rows_as_blocks(hooks, model.events, random.Random(f"bulk {seed}"))
    folds = random.Random(f"folds {seed}").random() < FOLDS
    hooks.install(mix.staged_keys, mix.closed_lag_s, mix.flush_keys, splits_soon=mix.splits_soon, folds=folds)
    try:
        simulation = kind(seed, seconds, mix, hooks, model, keep)
        return run_simulation(EventHeap(), simulation.run, seed)
    except BaseExceptionGroup as group:
        raise _first(group) from group
    finally:
        hooks.undo()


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
    from tests.sim.node_search import main

    main()
