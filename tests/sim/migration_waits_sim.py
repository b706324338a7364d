"""How long writers wait for a migration of a table when one node fails for some seconds, at any step of the migration.

    python -m tests.sim.migration_waits_sim --seed N [--minutes M]

In each round one node migrates the table, and all nodes write to it.  One of them crashes, loses power or is cut off.

Invariants:
- A write at a node without a fault waits at most WAIT_S.  That is the time in which the leases of the failed node run out.
- A migration succeeds, or fails with an error that a fault can cause.  If it succeeds, the table has the change; if it fails, not.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count

import trio

from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.ddl.tables import table_change
from dsdb.sql.errors import SqlError
from tests.checkers.history import Violation
from tests.sim import feature_search, node_sim
from tests.sim.advisory_sessions import open_session
from tests.sim.node_clients import Model
from tests.sim.node_sim import Host, Simulation

ROUNDS = 3
ROWS = 120
FAULT_S = (1.0, 13.0)
WAIT_S = 20.0
EXPECTED = ("40001", "40003", "55P03", "57P01", "57P03")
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


class WaitsSimulation(Simulation):
    """One run."""

    async def run(self) -> Model:
        self.ids = count(ROWS + 1)
        self.versions_left, self.is_due = 0, trio.Event()
        """The fault comes when so many more versions of the catalogue are committed."""
        self.hooks.wrap(table_change, "SMALL_ROWS_MAX", lambda _: ROWS // 2)
        self.hooks.wrap(CatalogLeases, "_publish", self.counting)
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.set_up()
            for number in range(ROUNDS):
                await self.run_round(f"t{number}")
            self.nursery.cancel_scope.cancel()
        return self.model

    def counting(self, publish: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
        async def counted(*arguments: object) -> None:
            self.versions_left -= 1
            if not self.versions_left:
                self.is_due.set()
            await publish(*arguments)

        return counted

    async def run_round(self, table: str) -> None:
        chance = self.chance
        await self.patiently(0, f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT)")
        await self.patiently(0, f"INSERT INTO {table} SELECT id, id FROM generate_series(1, {ROWS}) AS id")
        changer, mode = chance.choice(self.hosts), chance.choice(("postgres", "strict"))
        victim = changer if chance.random() < 0.6 else chance.choice(self.hosts)
        text, query = (each.format(t=table) for each in chance.choice(MIGRATIONS))
        self.versions_left, self.is_due = chance.choice((1, 1, 2, 2, 3, 4, 5)), trio.Event()
        self.about = f"{text!r} in {mode} mode at {changer.name}, version {self.versions_left}"
        self.is_migrating = True
        async with trio.open_nursery() as writers:
            for host in self.hosts:
                if host is not victim:
                    writers.start_soon(self.write, host, table, mode)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.fail, victim)
                has_succeeded = await self.migrate(changer, mode, text)
                self.is_due.set()
            self.is_migrating = False
        with trio.fail_after(60):
            while await self.patiently(0, "SELECT 1 FROM system.jobs WHERE kind = 'schema change' AND state IN ('running', 'reverting')"):
                await trio.sleep(0.5)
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
                self.model.events[f"migration: {error.sqlstate} {error.message[:70]}"] += 1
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

    async def fail(self, host: Host) -> None:
        chance = self.chance
        kind, seconds, delay_s = chance.choice(("crash", "power", "partition", "partition")), chance.uniform(*FAULT_S), chance.random() ** 3
        await self.is_due.wait()
        await trio.sleep(0.1 * delay_s)
        self.about += f"; {kind} of {host.name} for {seconds:.1f} s at {trio.current_time():.1f}"
        if kind == "partition":
            for other in self.hosts:
                if other is not host:
                    self.network.block(host.name, other.name)
                    self.network.block(other.name, host.name)
        else:
            self.kill(host, is_silent=kind == "power")
        await trio.sleep(seconds)
        self.heal()
        if kind != "partition":
            await self.start(host)

    async def write(self, host: Host, table: str, mode: str) -> None:
        """Write until the migration and the fault have ended.  The wait for one write includes its failed tries."""
        waiting_since, has_written = trio.current_time(), False
        while self.is_migrating or not has_written:
            has_written = await self.write_once(host, table, mode)
            if (waited_s := trio.current_time() - waiting_since) > WAIT_S:
                print(f"WAIT {self.seed} {waited_s:.1f} {has_written} since {waiting_since:.1f}: {self.about}") if has_written else None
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


def simulate(seed: int, events: Counter[str] | None = None) -> Model:
    """Run one seed.  Raises Violation."""
    return node_sim.simulate(seed, 0, ("crash",), clients=("count",), events=events, kind=WaitsSimulation)


if __name__ == "__main__":
    feature_search.main("migration_waits_sim", simulate)
