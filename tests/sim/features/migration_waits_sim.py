"""How long writers wait for a migration of a table when one node fails for some seconds, at any step of the migration.

    python -m tests.sim.features.migration_waits_sim --seed N [--minutes M]

In each round one node migrates the table, and all nodes write to it.  One of them crashes, loses power or is cut off.

Invariants:
- A write at a node without a fault waits at most WAIT_S.  That is the time in which the leases of the failed node run out.
- A node without a fault keeps its job, and a migration of one statement succeeds there.
- Otherwise a migration may fail with an error that a fault can cause.  If it succeeds, the table has the change; if it fails, not.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from itertools import count
from typing import NamedTuple
from unittest import mock

import trio

from dsdb.jobs.schema_changes import SchemaChanges
from dsdb.sql.catalog import leases
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.ddl.tables import table_change
from dsdb.sql.errors import SqlError
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.features.advisory_sessions import open_session
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model
from tests.sim.nodes.node_sim import Simulation

ROUNDS = 3
ROWS = 120
FAULT_S = (1.0, 13.0)
WAIT_S = 18.0
AT_BARRIER = -1
"""When a barrier is stored.  In such a round every commit stores its barriers, as a large one does."""
ADOPTED = "jobs adopted"
EXPECTED = ("40001", "40003", "55P03", "57P01", "57P03")
_JOBS = "SELECT 1 FROM system.jobs WHERE kind = 'schema change' AND state IN ('running', 'reverting')"
_TYPE = "SELECT count(*) FROM pg_attribute WHERE attrelid = '{t}'::regclass AND attname = '{column}' AND atttypid = 'numeric'::regtype"
_INDEX = "SELECT count(*) FROM pg_indexes WHERE indexname = '{t}_new'"
MIGRATIONS = (
    ("ALTER TABLE {t} ALTER n TYPE numeric", _TYPE.format(t="{t}", column="n")),
    ("ALTER TABLE {t} ALTER n TYPE numeric USING n + extract(year FROM now()) * 0", _TYPE.format(t="{t}", column="n")),
    ("ALTER TABLE {t} ALTER id TYPE numeric", _TYPE.format(t="{t}", column="id")),
    ("CREATE UNIQUE INDEX {t}_new ON {t} (n, id)", _INDEX),
    ("BEGIN; ALTER TABLE {t} ALTER n TYPE numeric; COMMIT", _TYPE.format(t="{t}", column="n")),
    ("BEGIN; UPDATE {t} SET n = n + 1; CREATE UNIQUE INDEX {t}_new ON {t} (n, id); COMMIT", _INDEX),
    (
        "BEGIN; ALTER TABLE {t} ADD m numeric; UPDATE {t} SET m = n; ALTER TABLE {t} DROP n; ALTER TABLE {t} RENAME m TO n; COMMIT",
        _TYPE.format(t="{t}", column="n"),
    ),
)
"""Statements, and a query that gives 1 if they have taken effect."""


class Round(NamedTuple):
    """A migration and a fault."""

    migration: int
    """Its place in MIGRATIONS."""
    mode: str
    hits_changer: bool
    """Whether the fault hits the node of the migration."""
    fault: str
    seconds: float
    versions: int
    """The fault begins `delay_s` after so many versions of the catalogue are committed, or AT_BARRIER."""
    delay_s: float = 0.0


def draw_round(chance: random.Random) -> Round:
    """Return a random round."""
    return Round(
        chance.randrange(len(MIGRATIONS)),
        chance.choice(("postgres", "strict")),
        chance.random() < 0.7,
        chance.choice(("crash", "power", "partition", "partition")),
        chance.uniform(*FAULT_S),
        chance.choice((AT_BARRIER, AT_BARRIER, 1, 1, 2, 2, 3, 4, 5)),
        0.1 * chance.random() ** 3,
    )


class WaitsSimulation(Simulation):
    """One run."""

    rounds: Sequence[Round] = ()

    async def run(self) -> Model:
        self.ids = count(ROWS + 1)
        self.versions_left, self.is_due, self.is_aimed_at_barrier = 0, trio.Event(), False
        self.hooks.wrap(table_change, "SMALL_ROWS_MAX", lambda _: ROWS // 2)
        self.hooks.wrap(CatalogLeases, "_publish", self.counting_versions)
        self.hooks.wrap(CatalogLeases, "raise_barriers", self.noting_barriers)
        self.hooks.wrap(SchemaChanges, "work", self.counting_adoptions)
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.set_up()
            for number, planned in enumerate(self.rounds or [draw_round(self.chance) for _ in range(ROUNDS)]):
                with mock.patch.object(leases, "PROMISED_TABLES_MAX", 0) if planned.versions == AT_BARRIER else nullcontext():
                    await self.run_round(f"t{number}", planned)
            self.nursery.cancel_scope.cancel()
        return self.model

    def counting_versions(self, publish: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
        async def counted(*arguments: object) -> None:
            self.versions_left -= 1
            if not self.versions_left:
                self.is_due.set()
            await publish(*arguments)

        return counted

    def noting_barriers(self, raise_barriers: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
        async def noted(*arguments: object, **options: object) -> object:
            until = await raise_barriers(*arguments, **options)
            if self.is_aimed_at_barrier and not self.is_due.is_set():
                self.model.events["faults at a barrier"] += 1
                self.is_due.set()
                await trio.sleep(0.001)
            return until

        return noted

    def counting_adoptions(self, work: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
        def counted(*arguments: object) -> Awaitable[None]:
            self.model.events[ADOPTED] += 1
            return work(*arguments)

        return counted

    async def run_round(self, table: str, planned: Round) -> None:
        await self.patiently(0, f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT)")
        await self.patiently(0, f"INSERT INTO {table} SELECT id, id FROM generate_series(1, {ROWS}) AS id")
        (changer, other), mode = self.chance.sample(self.hosts, 2), planned.mode
        victim = changer if planned.hits_changer else other
        text, query = (each.format(t=table) for each in MIGRATIONS[planned.migration])
        self.versions_left, self.is_due, self.is_aimed_at_barrier = planned.versions, trio.Event(), planned.versions == AT_BARRIER
        self.about = f"{text!r} at {changer.name}, {planned}"
        self.is_migrating, adopted = True, self.model.events[ADOPTED]
        async with trio.open_nursery() as writers:
            for host in self.hosts:
                if host is not victim:
                    writers.start_soon(self.write, host, table, mode)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.fail, victim, planned)
                has_succeeded = await self.migrate(changer, mode, text)
                self.is_due.set()
            self.is_migrating = False
        with trio.fail_after(60):
            while await self.patiently(0, _JOBS):  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.5)
        if victim is not changer and self.model.events[ADOPTED] > adopted:
            raise Violation(f"the job of a healthy node was adopted: {self.about}")
        if victim is not changer and ";" not in text and not has_succeeded:
            raise Violation(f"the statement of a healthy node has failed: {self.about}")
        if has_succeeded is not None and await self.patiently(0, query) != [(int(has_succeeded),)]:
            raise Violation(f"the table differs from the outcome, {'success' if has_succeeded else 'failure'}: {self.about}")

    async def migrate(self, host: Host, mode: str, text: str) -> bool | None:
        """Return whether the migration has succeeded; None if that is unknown."""
        outcome, died, session = None, host.died, await open_session(host.node)

        async def run() -> None:
            nonlocal outcome
            try:
                with session.served.new_scope():
                    await session.all(f"SET isolation_mode = '{mode}'; {text}")
                    outcome = True
            except SqlError as error:
                self.model.events[f"migration: {error.sqlstate}"] += 1
                if error.sqlstate not in EXPECTED and not died.is_set():
                    raise Violation(f"{error.sqlstate} {error}: {self.about}") from error
                outcome = None if error.sqlstate == "40003" or died.is_set() else False
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            await died.wait()
            nursery.cancel_scope.cancel()
        if not died.is_set():
            await session.end()
        self.model.events[f"migration has succeeded: {outcome}"] += 1
        return outcome

    async def fail(self, host: Host, planned: Round) -> None:
        kind = planned.fault
        await self.is_due.wait()
        await trio.sleep(planned.delay_s)
        if kind == "partition":
            for other in self.hosts:
                if other is not host:
                    self.network.block(host.name, other.name)
                    self.network.block(other.name, host.name)
        else:
            self.kill(host, is_silent=kind == "power")
        await trio.sleep(planned.seconds)
        self.heal()
        if kind != "partition":
            await self.start(host)

    async def write(self, host: Host, table: str, mode: str) -> None:
        """Write until the migration and the fault have ended.  The wait for one write includes its failed tries."""
        waiting_since, has_written = trio.current_time(), False
        while self.is_migrating or not has_written:
            has_written = await self.write_once(host, table, mode)
            if (waited_s := trio.current_time() - waiting_since) > WAIT_S:
                raise Violation(f"a write at {host.name} has waited for {waited_s:.1f} s: {self.about}")
            if has_written:
                self.model.events[f"writes that waited {int(waited_s) // 5 * 5:2} s or more"] += 1
                waiting_since = trio.current_time()
            await trio.sleep(self.chance.choice((0.01, 0.1, 0.5)))

    async def write_once(self, host: Host, table: str, mode: str) -> bool:
        try:
            session = await open_session(host.node)
        except SqlError:
            return False
        try:
            with session.served.new_scope():
                await session.all(f"SET isolation_mode = '{mode}'; INSERT INTO {table} (id, n) VALUES ({next(self.ids)}, 0)")
                return True
        except SqlError as error:
            self.model.events[f"writer: {error.sqlstate}"] += 1
            if error.sqlstate not in EXPECTED:
                raise Violation(f"a writer got {error.sqlstate} {error}: {self.about}") from error
        finally:
            await session.end()
        return False


def simulate(seed: int, events: Counter[str] | None = None, rounds: Sequence[Round] = ()) -> Model:
    """Run one seed.  rounds: instead of those that it draws.  Raises Violation."""
    kind = type("Chosen", (WaitsSimulation,), {"rounds": rounds})
    return node_sim.simulate(seed, 0, ("crash",), clients=("count",), events=events, kind=kind)


if __name__ == "__main__":
    feature_search.main("migration_waits_sim", simulate)
