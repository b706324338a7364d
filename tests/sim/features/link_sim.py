"""Partial partitions in the simulation of whole nodes: one link at a time breaks, on three or five nodes, and all must go on.

    python -m tests.sim.features.link_sim --seed N [--minutes M] [--verbose]

    spread the leases ─▶ break a link ─▶ SERVES_S ─▶ all ranges at each host ─▶ DUTIES at both ends ─▶ heal ─▶ the next link

A seed draws the size of the cluster, the links and how they break (`network.BREAKS`), and whether clients run meanwhile.  Without clients
no request shows the nodes that the link is broken.  In some seeds no node relays.

Invariants:
- SERVES_S after a link has broken, each host takes sessions, is ready, and promptly writes to every range.
- Whatever else crosses the link works promptly (DUTIES), and a Raft snapshot that the break interrupts arrives soon.
- No lease is lost, and the coordinator takes no host for dead.
- Soon after the link has healed, no node relays for another.
- If no node relays, a host that cannot write to a range is not ready and takes no sessions, and those beside the link stay ready.
- The invariants of `node_sim` hold.
"""

import itertools
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from unittest import mock

import trio

from dsdb.flow.local_scan import LocalReader
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.kv.requests import ChangeReplicasRequest, TransferLeaseRequest
from dsdb.node.parts import NodeParts
from dsdb.sql.errors import CannotConnectNowError
from dsdb.storage.keys import INDEX_PREFIX_BYTES
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.features.advisory_sessions import open_session
from tests.sim.network import BREAKS
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import COUNTERS, LISTS, Clients, Model, execute
from tests.sim.nodes.node_sim import Simulation

SERVES_S = 5.0
"""Time after the break by which every host serves again, or is not ready."""
PROMPT_S = 0.75
"""Time limit of a duty: too short for a node to notice the break only now, or to wait for the end of a lease."""
RETURN_S = 40.0
"""Time after the healing within which nodes use the link again."""
DEAD_AFTER_S = 6.0
"""The coordinator replaces a host that is silent for so long.  Every break lasts longer."""
BROKEN_S = 9.0
CLIENTS = ("insert", "count", "append", "transfers")
RELAY_METHODS = ("reaches", "tunnel")


@dataclass(frozen=True)
class Plan:
    """What a seed does.  links: the numbers of two hosts, from 0, and how their link breaks."""

    hosts: int
    links: tuple[tuple[int, int, str], ...]
    has_clients: bool = False
    has_relays: bool = True


def draw(seed: int) -> Plan:
    """Draw the plan of a seed."""
    chance = random.Random(f"links {seed}")
    hosts = chance.choice((3, 5))
    links = [(*pair, chance.choice(BREAKS)) for pair in itertools.permutations(range(hosts), 2)]
    has_clients, has_relays = chance.random() < 0.3, chance.random() < 0.8
    return Plan(hosts, tuple(chance.sample(links, 1 if has_clients else 3)), has_clients and has_relays, has_relays)


def parts_of(host: Host) -> NodeParts:
    assert host.node is not None
    assert host.node.parts is not None
    return host.node.parts


class LinkSimulation(Simulation):
    """One run."""

    plan: Plan

    async def run(self) -> Model:
        self.mix = replace(self.mix, hosts=self.plan.hosts)
        self.numbers = itertools.count(1)
        self.broken = ""
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.set_up()
            keys = await self.list_keys()
            await self.patiently(0, "CREATE SEQUENCE numbers")
            while len(self.hosts) < self.plan.hosts:
                await self.add_host()
            for host in self.hosts:
                self.nursery.start_soon(parts_of(host).readiness.run)
                handlers = parts_of(host).rpc.registry.handlers
                for number, handler in sorted(handlers.items()):
                    if handler.method.name in RELAY_METHODS and not self.plan.has_relays:
                        del handlers[number]
            clients = Clients(self.hosts, self.model, self.chance, self.nursery, keys, self.mix.clients, self.seed)
            if self.plan.has_clients:
                await clients.run(self.break_links)
            else:
                await self.break_links()
            await self.check_end(clients)
            self.nursery.cancel_scope.cancel()
        return self.model

    async def list_keys(self) -> list[bytes]:
        """Put the lists before and behind all counters.  They are no rows, so the scans of `a_query_of_fragments` must not meet them."""
        prefix = self.descriptors()[-1].start_key[:INDEX_PREFIX_BYTES]
        return [prefix + side + bytes([number]) for number in range(LISTS // 2) for side in (b"\x00", b"\xff")]

    async def break_links(self) -> None:
        for first, second, how in self.plan.links:
            one, other = self.hosts[first], self.hosts[second]
            self.broken = f"the link from {one.name} to {other.name} is {how}"
            self.model.events[f"link: {how}"] += 1
            await self.spread_leases(one, other)
            await trio.sleep(self.chance.uniform(0, 1))
            if self.plan.has_relays:
                await self.check_service(one, other, how)
            else:
                await self.check_readiness(one, other, how)

    # ---- Where ranges are ----

    def ranges_now(self) -> list[RangeDescriptor]:
        """Return the newest descriptor of each range, by key."""
        found = sorted([desc for host in self.hosts for desc in parts_of(host).store.descriptors()], key=lambda desc: desc.generation)
        return sorted({desc.range_id: desc for desc in found}.values(), key=lambda desc: desc.start_key)

    def newest(self, desc: RangeDescriptor) -> RangeDescriptor:
        return next(each for each in self.ranges_now() if each.range_id == desc.range_id)

    async def spread_leases(self, one: Host, other: Host) -> None:
        """Let each end of a link lead a range of `counters`, and let any host be the oracle, mostly one of the two."""
        ranges = self.ranges_now()
        oracle = self.chance.choice((one, other, self.chance.choice(self.hosts)))
        assert ranges[0].range_id == SYSTEM_RANGE
        for desc, host in ((ranges[0], oracle), (ranges[-1], one), (ranges[-2], other)):
            parts = parts_of(host)
            with trio.fail_after(60):
                while not parts.store.holds_lease(desc.range_id):
                    await self.give_replica(desc, host)
                    with suppress(KvError):
                        await parts.router.send(desc.start_key, lambda now: TransferLeaseRequest(now.range_id, parts.identity.store_id))  # noqa: B023
                    # The coordinator may soon move the lease on, for the balance.
                    with trio.move_on_after(0.3):
                        while not parts.store.holds_lease(desc.range_id):  # noqa: ASYNC110 (no event to wait for)
                            await trio.sleep(0.01)

    async def give_replica(self, desc: RangeDescriptor, host: Host) -> None:
        """Move a replica of a range to a host, unless it has one.  Its leaseholder sends the Raft snapshot."""
        identity = parts_of(host).identity
        while True:
            desc = self.newest(desc)
            if any(voter.store_id == identity.store_id for voter in desc.voters):
                return
            leaders = [parts_of(each) for each in self.hosts if parts_of(each).store.holds_lease(desc.range_id)]
            if leaders:
                followers = [voter.store_id for voter in desc.voters if voter.store_id != leaders[0].identity.store_id]
                added = desc.replica_on(identity.store_id) or ReplicaDescriptor(desc.next_replica_id, identity.node_id, identity.store_id)
                with suppress(KvError):
                    await leaders[0].store.serve(ChangeReplicasRequest(desc.range_id, desc.generation, (added,), (followers[0],)))
            await trio.sleep(0.1)

    def leases_lost(self) -> list[int]:
        """Return how often each host has lost a lease without handing it over."""
        return [parts_of(host).store.leases_lost for host in self.hosts]

    # ---- With relays ----

    async def check_service(self, one: Host, other: Host, how: str) -> None:
        was_sending = await self.begin_snapshot(one, other)
        before, broken_at = self.leases_lost(), trio.current_time()
        self.network.break_link(one.name, other.name, how)
        if self.plan.has_clients or self.chance.random() < 0.5:
            async with self.within(SERVES_S + self.slack_s, "serving all ranges"), trio.open_nursery() as nursery:
                for number in range(len(self.hosts)):
                    nursery.start_soon(self.try_all, number, SERVES_S)
            self.model.events[f"served again within {int(trio.current_time() - broken_at) + 1} s"] += 1
        await trio.sleep_until(broken_at + SERVES_S)
        for number, host in enumerate(self.hosts):
            if (problem := await self.problem_of(host)) is not None:
                raise Violation(f"{host.name} is not ready while {self.broken}: {problem}")
            async with self.within(PROMPT_S + self.slack_s, f"serving all ranges at {host.name}"):
                await self.try_all(number, PROMPT_S + self.slack_s)
        for duty, (here, there) in itertools.product(DUTIES, ((one, other), (other, one))):
            async with self.within(PROMPT_S + self.slack_s, f"{duty.__name__.replace('_', ' ')} at {here.name}"):
                await duty(self, here, there)
        await trio.sleep_until(broken_at + BROKEN_S)
        if was_sending is not None and not was_sending.is_set():
            raise Violation(f"a Raft snapshot does not arrive while {self.broken}")
        if self.leases_lost() != before:
            raise Violation(f"leases are lost while {self.broken}: {before}, then {self.leases_lost()}")
        if dead := await execute(one.node, "SELECT what FROM system.events WHERE what LIKE '%taken for lost%'"):
            raise Violation(f"the coordinator gives a host up while {self.broken}: {dead}")
        for host, far in ((one, other), (other, one)):
            own, wanted = parts_of(host).identity.node_id, parts_of(far).identity.node_id
            listed = await execute(host.node, "SELECT broken_links FROM system.stores WHERE node_id = $1", own)
            if wanted in parts_of(host).peers.detours() and listed != [(str(wanted),)]:
                raise Violation(f"system.stores lists {listed} as the broken links of {host.name} while {self.broken}")
        self.heal()
        async with self.within(RETURN_S, "the return to the healed link"):
            while any(parts_of(host).rpc.tunnels for host in self.hosts):  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.25)

    async def begin_snapshot(self, one: Host, other: Host) -> trio.Event | None:
        """Return amid a Raft snapshot between two hosts, with an event for its end.  Return None if `other` has the range already."""
        desc, arrived = self.ranges_now()[-1], trio.Event()
        if desc.replica_on(parts_of(other).identity.store_id) is not None:
            return None

        async def move() -> None:
            await self.give_replica(desc, other)
            arrived.set()

        self.nursery.start_soon(move)
        partials = parts_of(other).store._receiver._partials
        while not arrived.is_set() and not any(partial.is_active for partial in partials.values()):  # noqa: ASYNC110 (no event to wait for)
            await trio.sleep(0.0005)
        self.model.events["Raft snapshots interrupted"] += not arrived.is_set()
        return arrived

    @property
    def slack_s(self) -> float:
        """Return the time that a check may lose to the transactions of clients, and to slow messages."""
        return 2.0 * self.plan.has_clients + 0.1 * (self.mix.delay_ms[1] - 3)

    @asynccontextmanager
    async def within(self, limit_s: float, what: str) -> AsyncIterator[None]:
        with trio.move_on_after(limit_s) as scope:
            yield
        if scope.cancelled_caught:
            raise Violation(f"{what} takes more than {limit_s:g} s: {self.broken}")

    async def a_query_of_fragments(self, here: Host, there: Host) -> None:
        session = await open_session(here.node)
        await session.run("SET executor = 'engine'")
        # Otherwise a node with replicas of all ranges would read these, and send no fragment.
        with mock.patch.object(LocalReader, "has", mock.AsyncMock(return_value=False)):
            assert await session.value(f"SELECT count(*) FROM counters WHERE id IN {tuple(range(COUNTERS))}") == COUNTERS
        await session.end()

    async def a_schema_change(self, here: Host, there: Host) -> None:
        table = f"made{next(self.numbers)}"
        await execute(here.node, f"CREATE TABLE {table} (id INT PRIMARY KEY)")
        await execute(there.node, f"SELECT * FROM {table}")
        await execute(here.node, f"ALTER TABLE {table} ADD n INT")
        await execute(there.node, f"SELECT n FROM {table}")

    async def handing_over_a_lock(self, here: Host, there: Host) -> None:
        holder, waiter = await open_session(here.node), await open_session(there.node)
        await holder.run("SELECT pg_advisory_lock(1)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(waiter.run, "SELECT pg_advisory_lock(1)")
            await trio.sleep(0.1)
            await holder.run("SELECT pg_advisory_unlock(1)")
        for session in (holder, waiter):
            await session.end()

    async def a_notification(self, here: Host, there: Host) -> None:
        listener = await open_session(there.node)
        listener.state.listener.disconnect = self.model.note
        await listener.run("LISTEN news")
        await execute(here.node, "NOTIFY news")
        while not listener.state.listener.take(1 << 20):  # noqa: ASYNC110 (no event to wait for)
            await trio.sleep(0.01)
        await listener.end()

    async def a_sequence(self, here: Host, there: Host) -> None:
        await execute(here.node, "SELECT nextval('numbers')")

    async def listing_sessions(self, here: Host, there: Host) -> None:
        session = await open_session(there.node)
        if (session.state.pid,) not in await execute(here.node, "SELECT pid FROM pg_stat_activity"):
            raise Violation(f"{here.name} does not see a session of {there.name} while {self.broken}")
        await session.end()

    # ---- Without relays ----

    async def problem_of(self, host: Host) -> str | None:
        """Return why a host is not ready, by its /health and by a log-in.  Raises Violation if the two differ."""
        parts, refusal = parts_of(host), None
        await parts.readiness._check()
        # `problem()` itself is for another thread: after a slow check it would wait for this event loop.
        problem = parts.readiness._cut_off() or parts.readiness._problem
        try:
            await parts.sessions.check_quorum(True)
        except CannotConnectNowError as error:
            refusal = error.message
        if (problem is None) != (refusal is None):
            raise Violation(f"/health of {host.name} says {problem}, and a log-in {refusal}, while {self.broken}")
        return problem

    async def check_readiness(self, one: Host, other: Host, how: str) -> None:
        self.network.break_link(one.name, other.name, how)
        await trio.sleep(SERVES_S)

        async def check(host: Host) -> None:
            if (problem := await self.problem_of(host)) is not None:
                self.model.events["hosts not ready"] += 1
                if host not in (one, other):
                    raise Violation(f"{host.name} is not ready while {self.broken}: {problem}")
            elif host in (one, other):
                async with self.within(PROMPT_S + self.slack_s, f"serving all ranges at {host.name}, which is ready,"):
                    await self.try_all(self.hosts.index(host), PROMPT_S)

        async with trio.open_nursery() as nursery:
            for host in self.hosts:
                nursery.start_soon(check, host)
        self.heal()
        async with self.within(SERVES_S, "getting ready after the healing"):
            for host in self.hosts:
                while await self.problem_of(host) is not None:  # noqa: ASYNC110 (no event to wait for)
                    await trio.sleep(0.1)


DUTIES: tuple[Callable[[LinkSimulation, Host, Host], Awaitable[None]], ...] = (
    LinkSimulation.a_query_of_fragments,
    LinkSimulation.a_schema_change,
    LinkSimulation.handing_over_a_lock,
    LinkSimulation.a_notification,
    LinkSimulation.a_sequence,
    LinkSimulation.listing_sessions,
)


def simulate(seed: int, events: Counter[str] | None = None, plan: Plan | None = None) -> Model:
    """Run one seed.  plan: replaces that of the seed.  Raises Violation."""
    plan = plan or draw(seed)
    kind = type("Planned", (LinkSimulation,), {"plan": plan})
    with mock.patch.object(node_sim, "DEAD_AFTER_S", DEAD_AFTER_S):
        return node_sim.simulate(seed, 0, ("link",), clients=CLIENTS if plan.has_clients else ("count",), events=events, kind=kind)


if __name__ == "__main__":
    feature_search.main("link_sim", simulate)
