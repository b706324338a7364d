"""Queries without timestamps, and under read leases, in the simulation of whole nodes with its faults (rules 62 and 63).

    python -m tests.sim.features.read_sim --seed N [--search MINUTES]

Rows are counters.  One table is written all the time, and one so rarely that followers get read leases, which begin sooner than usual.
Some writers commit late, at the timestamp of their first read.  Some queries pause between their reads, and a follower lags.

Invariants:
- A query returns the rows as of one timestamp that was the oracle's newest at some moment of the query.
- After the faults, every host can write both tables.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from unittest import mock

import trio

from dsdb.oracle.issuer import Issuer
from dsdb.raft.messages import Append
from dsdb.sql.errors import SqlError
from dsdb.store.leases import read_leases
from dsdb.store.peer_inbox import Inbox
from dsdb.store.replica import read_latches
from dsdb.txn import KvTransaction
from dsdb.txn.speculation.attempt import SpeculativeTransaction
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_faults import Faults
from tests.sim.nodes.node_sim import Simulation

FAULTS = ("crash", "power", "partition", "one-way out", "one-way in", "link", "delays", "resets", "transfer", "storm", "slow disk", "join")
CALM = ("transfer",)
"""The faults of every fourth seed.  Only beside these do followers lag, so that the others are still a quorum."""
EXPECTED = ("40001", "40003", "40P01", "55P03", "57P03")
"""A gateway that was cut off loses its first locks, and then takes them again out of order.  That can be a deadlock (seed 9118)."""
ROWS = {"busy": (1, 2, 3), "rare": (4, 5, 6)}
QUERIES = (
    "SELECT id, n FROM busy WHERE id = $1",
    "SELECT id, n FROM rare WHERE id = $1 + 3",
    "SELECT id, n FROM rare WHERE id BETWEEN $1 + 3 AND 6",
    "SELECT id, n FROM busy WHERE id >= $1 ORDER BY id LIMIT 2",
    "SELECT b.id, b.n, r.id, r.n FROM busy b JOIN rare r ON r.id = b.other WHERE b.id = $1",
    "SELECT r.id, r.n, b.id, b.n FROM rare r JOIN busy b ON b.id = r.other WHERE r.id = $1 + 3",
    "SELECT a.id, a.n, b.id, b.n FROM busy a JOIN busy b ON b.id = 7 - a.other WHERE a.id = $1",
)
"""Each gives pairs of an id and its count."""
BEGINS = (None, None, None, "BEGIN ISOLATION LEVEL READ COMMITTED", "BEGIN ISOLATION LEVEL SERIALIZABLE")


class ReadSimulation(Simulation):
    """One run."""

    async def run(self) -> Model:
        self.issued = 0
        self.commits: dict[trio.lowlevel.Task, int] = {}
        self.versions: dict[tuple[int, int], int] = {}
        """Id and count → timestamp, of the acknowledged writes."""
        self.queries: list[tuple[int, int, list[tuple[int, int]], str]] = []
        self.hooks.wrap(Issuer, "issue_nowait", self.noting_issued)
        for kind in (KvTransaction, SpeculativeTransaction):
            self.hooks.wrap(kind, "commit", self.noting_commits)
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.set_up()
            if self.seed % 3 == 0:
                await self.add_host()  # so one host lacks the replicas of `rare`
            self.hooks.wrap(KvTransaction, "get", self.with_pauses)
            if self.mix.faults == CALM:
                self.hooks.wrap(Inbox, "_step", self.with_lag)
            async with trio.open_nursery() as clients:
                for host in self.hosts:
                    clients.start_soon(self.serve, host, self.query, 0.03)
                    clients.start_soon(self.serve, host, partial(self.write, "busy"), 0.4)
                    clients.start_soon(self.serve, host, partial(self.write, "rare"), 6)
                await Faults(self).run()
                clients.cancel_scope.cancel()
            await self.check_queries()
            self.nursery.cancel_scope.cancel()
        return self.model

    def noting_issued(self, issue):
        def wrapped(issuer, *count):
            first = issue(issuer, *count)
            self.issued = max(self.issued, issuer.latest)
            return first

        return wrapped

    def noting_commits(self, commit):
        async def wrapped(txn, **options):
            ts = self.commits[trio.lowlevel.current_task()] = await commit(txn, **options)
            return ts

        return wrapped

    def with_pauses(self, get):
        async def wrapped(txn, *given, **options):
            if txn.latched is not None and self.chance.random() < 0.3:
                await trio.sleep(0.15)
            return await get(txn, *given, **options)

        return wrapped

    def is_lagging(self, store_id: int, range_id: int) -> bool:
        return int(trio.current_time()) % 6 == store_id and range_id > 1

    def with_lag(self, step):
        def wrapped(inbox, sender, range_id, message):
            if not (self.is_lagging(inbox._context.store_id, range_id) and type(message) is Append):
                step(inbox, sender, range_id, message)

        return wrapped

    async def set_up(self) -> None:
        for table, ids in ROWS.items():
            await self.patiently(0, f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT, other INT)")
            await self.patiently(0, f"INSERT INTO {table} VALUES " + ", ".join(f"({id}, 0, {(id + 2) % 6 + 1})" for id in ids))
        await self.patiently(0, "ALTER TABLE busy SPLIT AT VALUES (3)")
        self.ranges += 1
        await super().set_up()

    # ---- Clients ----

    async def serve(self, host: Host, act: Callable[[Session], Awaitable[None]], pause_s: float) -> None:
        """Repeat an action on a host, in a session that ends with an error or with its node."""

        async def run_session(died: trio.Event, scope: trio.CancelScope) -> None:
            session = Session(host.node, statement_s=120)
            try:
                await session.run(f"SET isolation_mode = '{self.chance.choice(('postgres', 'strict'))}'")
                while True:
                    await trio.sleep(self.chance.uniform(0, pause_s))
                    await act(session)
            except SqlError as error:
                if error.sqlstate not in EXPECTED and not died.is_set():
                    raise Violation(f"{error.sqlstate} {error}") from error
            finally:
                if not died.is_set():
                    await host.node.parts.executor.end(session.state)
            scope.cancel()

        while True:
            await trio.sleep(0.05)
            if host.is_up:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(run_session, host.died, nursery.cancel_scope)
                    await host.died.wait()
                    nursery.cancel_scope.cancel()

    async def query(self, session: Session) -> None:
        text, begin, began = self.chance.choice(QUERIES), self.chance.choice(BEGINS), self.issued
        if begin:
            await session.run(begin)
        rows = await session.run(text, self.chance.choice(ROWS["busy"]))
        if not rows:
            raise Violation(f"{text} has found no row")
        self.queries.append((began, self.issued, [pair for row in rows for pair in zip(row[::2], row[1::2])], text))
        self.model.note(rows)
        if begin:
            await session.run("COMMIT")

    async def write(self, table: str, session: Session) -> None:
        first, last = sorted(self.chance.choices(ROWS[table], k=2))
        if table == "rare" and self.chance.random() < 0.1:
            await session.run(f"ALTER TABLE rare SPLIT AT VALUES ({first})")
        if is_late := self.chance.random() < 0.5:
            await session.run("BEGIN ISOLATION LEVEL SERIALIZABLE")
        rows = await session.run(f"UPDATE {table} SET n = n + 1 WHERE id IN ($1, $2) RETURNING id, n", first, last)
        if is_late:
            await trio.sleep(self.chance.choice((0.01, 0.05)))
            await session.run("COMMIT")
        self.versions |= dict.fromkeys(rows, self.commits[trio.lowlevel.current_task()])

    async def check_queries(self) -> None:
        for began, ended, pairs, text in self.queries:
            low = max(began, *[self.versions.get(pair, 0) for pair in pairs])
            high = min(ended, *[self.versions.get((id, n + 1), ended + 1) - 1 for id, n in pairs])
            if low > high:
                raise Violation(f"no timestamp of a query explains its rows: {pairs} of {text}, from {began} to {ended}")
        self.heal()
        for number, host in enumerate(self.founders):
            for table in ROWS:
                await self.patiently(number, f"UPDATE {table} SET n = n", limit_s=2 * node_sim.BACK_S)
            self.count(host)
            self.model.events["reads under a read lease"] += host.node.parts.store.read_leases.reads
            self.model.events["read leases revoked"] += host.node.parts.store.read_leases.revocations


class LostRevocations(ReadSimulation):
    """A calm run in which one holder at a time misses a revocation, and all notes and entries of its range for twice a grant."""

    async def set_up(self) -> None:
        await super().set_up()
        self.deaf, self.deaf_until = (0, 0), 0.0
        self.hooks.wrap(read_leases.ReadLeases, "_send", self.losing_revocations)

    def losing_revocations(self, send):
        def wrapped(leases, to, note):
            if note.step is read_leases.ReadLeaseStep.REVOKE and trio.current_time() >= self.deaf_until:
                self.deaf, self.deaf_until = (to, note.range_id), trio.current_time() + 1.5
            if not self.is_lagging(to, note.range_id):
                send(leases, to, note)

        return wrapped

    def is_lagging(self, store_id: int, range_id: int) -> bool:
        return (store_id, range_id) == self.deaf and trio.current_time() < self.deaf_until


def simulate(seed: int, events: Counter[str] | None = None, faults: tuple[str, ...] = (), kind: type | None = None) -> Model:
    """Run one seed.  Raises Violation."""
    kind = kind or (ReadSimulation if faults or seed % 8 else LostRevocations)
    faults = faults or (FAULTS if seed % 4 else CALM)
    eager = mock.patch.multiple(read_leases, READS_MIN=1, QUIET_S=0.0, ASK_AGAIN_S=0.1, PAUSE_MAX_S=0.5, UNUSED_S=2.0)
    with eager, mock.patch.object(read_latches, "CONTENDED_S", 0.05):
        return node_sim.simulate(seed, 8, faults, clients=("count",), events=events, kind=kind)


if __name__ == "__main__":
    feature_search.main("read_sim", simulate)
