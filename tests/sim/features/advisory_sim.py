"""Advisory locks and LOCK TABLE in the simulation of whole nodes, with its faults, and with outages that outlast a lease on locks.

    python -m tests.sim.features.advisory_sim --seed N [--search MINUTES]

Invariants:
- No two sessions that are alive believe that they hold conflicting advisory locks, unless the clock of one's node stands still.
- Holders of an exclusive lock read the last number and insert the next one in separate transactions, yet no number is inserted twice.
- No row is added to a table while a transaction that later commits has locked it in SHARE mode.
- When the faults have ended and all sessions are gone, no lock is left.
"""

import itertools
from collections import Counter

import trio

from dsdb.node.node import Node
from dsdb.sql.errors import SqlError
from dsdb.sql.locks.lock_rows import read_leases, read_queues
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.features.advisory_sessions import LockSession, open_session
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model
from tests.sim.nodes.node_faults import Faults
from tests.sim.nodes.node_sim import Simulation

FAULTS = ("crash", "power", "partition", "one-way out", "link", "delays", "resets", "transfer", "storm", "wall clock")
OUTAGES = ("power", "partition", "fast oracle", "stopped clock")
OUTAGE_S = (9.0, 17.0)
"""Around the time after which sessions end and their locks are released."""
QUIET_S = 40.0
"""Time after the last fault within which all locks must be gone."""
EXPECTED = ("40001", "40003", "55P03", "57P01", "57P03")


class LockSimulation(Simulation):
    """One run."""

    outages: tuple[str, ...] = OUTAGES

    async def run(self) -> Model:
        self.believers: dict[LockSession, tuple[Host, trio.Event, bool]] = {}
        """The holders of the advisory lock: host, its death, and whether the lock is exclusive."""
        self.stopped: set[Node] = set()
        """Nodes whose keepers have had their clocks stopped."""
        self.ids = itertools.count(1)
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.patiently(0, "CREATE TABLE turns (id INT PRIMARY KEY, n INT)")
            await self.patiently(0, "CREATE TABLE guarded (id INT PRIMARY KEY)")
            await self.set_up()
            async with trio.open_nursery() as clients:
                for host in self.hosts:
                    clients.start_soon(self.serve, host, self.take_turn)
                    clients.start_soon(self.serve, host, self.use_table)
                await Faults(self).run()
                await self.outage()
                await trio.sleep(2)
                clients.cancel_scope.cancel()
            await self.check_locks()
            self.nursery.cancel_scope.cancel()
        return self.model

    async def outage(self) -> None:
        """Kill or cut off the node of a holder for long.  Perhaps its clock stands still, or the oracle's time runs fast."""
        while not self.believers:  # noqa: ASYNC110 (no event to wait for)
            await trio.sleep(0.01)
        host, kind = next(iter(self.believers.values()))[0], self.chance.choice(self.outages)
        self.model.events[f"outage: {kind}"] += 1
        assert host.node is not None
        assert host.node.parts is not None
        if kind == "power":
            self.kill(host, is_silent=True)
        elif kind == "stopped clock":
            self.stopped.add(host.node)
            host.node.parts.services.locks._clock = lambda now=host.clock.now(): now  # noqa: B008 (the present time is meant)
        for other in self.hosts:
            other.clock.wall_jump_ms += 3_600_000 * (kind == "fast oracle")
            if other is not host and kind != "power":
                self.network.block(host.name, other.name)
        await trio.sleep(OUTAGE_S[1] if kind == "stopped clock" else self.chance.uniform(*OUTAGE_S))
        self.heal()
        if kind == "power":
            await self.start(host)
        elif kind == "stopped clock":
            await trio.sleep(3)
            host.node.parts.services.locks._clock = host.clock.now

    # ---- Clients ----

    async def serve(self, host: Host, act) -> None:
        """Run one session after the other on a host.  Each ends at an error, at an interruption, or with its node."""
        while True:
            await trio.sleep(self.chance.uniform(0, 0.5))
            if host.is_up:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self.run_session, host, act, nursery.cancel_scope)
                    await host.died.wait()
                    nursery.cancel_scope.cancel()

    async def run_session(self, host: Host, act, scope: trio.CancelScope) -> None:
        session, died = None, host.died
        try:
            session = await open_session(host.node)
            with session.served.new_scope():
                await session.run(f"SET lock_timeout = {self.chance.choice((5, 200, 30_000))}")
                await act(host, session)
            self.model.events["session ended by its node"] += session.served.ending is not None
        except SqlError as error:
            self.model.events[f"error: {error.sqlstate}"] += 1
            if error.sqlstate not in EXPECTED and not died.is_set():
                raise Violation(f"{error.sqlstate} {error}") from error
        finally:
            if session is not None:
                self.believers.pop(session, None)
                if not died.is_set():
                    await session.end()
        scope.cancel()

    async def take_turn(self, host: Host, session: LockSession) -> None:
        chance, died = self.chance, host.died
        is_exclusive, is_in_txn_block = chance.random() < 0.8, chance.random() < 0.3
        name = f"advisory{'_xact' * is_in_txn_block}_lock{'_shared' * (not is_exclusive)}(1)"
        if is_in_txn_block:
            await session.run("BEGIN")
        if await session.value(f"SELECT pg_try_{name}" if chance.random() < 0.2 else f"SELECT pg_{name}") is False:
            return
        for other, (_, other_died, is_other_exclusive) in self.believers.items():
            is_alive = not other_died.is_set() and other.served.ending is None and other.node not in self.stopped
            if is_alive and (is_exclusive or is_other_exclusive) and session.node not in self.stopped:
                raise Violation(f"sessions {other.state.pid} and {session.state.pid} both hold the lock")
        self.believers[session] = host, died, is_exclusive
        last = await session.value("SELECT coalesce(max(n), 0) FROM turns")
        await trio.sleep(chance.choice((0.05, 0.3, 1.0)))
        # Keep the lock through a partition, so that the commit comes after it.
        while any(self.network.is_blocked(host.name, other.name) for other in self.hosts):  # noqa: ASYNC110 (no event to wait for)
            await trio.sleep(0.01)
        if is_exclusive:
            await session.run("INSERT INTO turns VALUES ($1, $2)", next(self.ids), last + 1)
        del self.believers[session]
        await session.run("COMMIT" if is_in_txn_block else "SELECT pg_advisory_unlock_all()")
        self.model.events["turns"] += 1

    async def use_table(self, host: Host, session: LockSession) -> None:
        chance = self.chance
        await trio.sleep(chance.choice((0, 1, 4)))
        if chance.random() < 0.8:
            await session.all(f"BEGIN; INSERT INTO guarded VALUES ({next(self.ids)})")
            await trio.sleep(chance.choice((0, 0.3, 1.0)))
            await session.run("COMMIT")
            return
        await session.all("BEGIN; LOCK guarded IN SHARE MODE")
        before = await self.count_guarded(host)
        await trio.sleep(chance.choice((0.3, 1.0)))
        after = await self.count_guarded(host)
        await session.all(f"INSERT INTO sets VALUES ({next(self.ids)}); COMMIT")
        if before != after:
            raise Violation(f"a locked table has grown from {before} to {after} rows")
        self.model.events["tables locked"] += 1

    async def count_guarded(self, host: Host) -> int:
        assert host.node is not None
        return (await node_sim.execute(host.node, "SELECT count(*) FROM guarded"))[0][0]

    async def check_locks(self) -> None:
        assert self.hosts[0].node is not None
        parts = self.hosts[0].node.parts
        assert parts is not None
        numbers = Counter(n for (n,) in await self.patiently(0, "SELECT n FROM turns"))
        if twice := [n for n, count in numbers.items() if count > 1]:
            raise Violation(f"numbers were inserted twice: {twice}")
        with trio.move_on_after(QUIET_S):
            while await read_queues(parts.transactions.begin()) or await read_leases(parts.transactions.begin()):  # noqa: ASYNC110
                await trio.sleep(0.5)
            return
        raise Violation(f"locks are left: {await read_queues(parts.transactions.begin())}")


def simulate(seed: int, events: Counter[str] | None = None, faults: tuple[str, ...] = FAULTS, outages: tuple[str, ...] = OUTAGES) -> Model:
    """Run one seed.  Raises Violation."""
    kind = type("Chosen", (LockSimulation,), {"outages": outages})
    return node_sim.simulate(seed, 8, faults, clients=("count",), events=events, kind=kind)


if __name__ == "__main__":
    feature_search.main("advisory_sim", simulate)
