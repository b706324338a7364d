"""Bookings under EXCLUDE constraints, at all levels in both modes, under the faults and outages of `advisory_sim` (rule 56).

    python -m tests.sim.features.exclusion_sim --seed N [--search MINUTES]

One table checks at once, one at COMMIT, and one loses its constraint and gets it again beside its writers.  Rooms and hours are few, so
that open transactions often want the same.  Some rows are written as if they were many.

Invariants:
- No snapshot of a table with its constraint has two bookings that overlap.
- The invariants of `advisory_sim` hold.
"""

from collections import Counter
from itertools import combinations
from unittest import mock

import trio

from dsdb.sql.errors import ExclusionViolationError, SqlError
from dsdb.sql.execute.writes import exclusions
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.features.advisory_sessions import LockSession
from tests.sim.features.advisory_sim import FAULTS, OUTAGES, LockSimulation
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model

RULE = "EXCLUDE USING gist (room WITH =, int4range(since, until) WITH &&)"
TABLES = {"prompt": RULE, "deferred": f"{RULE} INITIALLY DEFERRED", "changing": RULE}
LEVELS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
PAUSES_S = (0, 0.1, 0.5)


class ExclusionSimulation(LockSimulation):
    """One run."""

    async def set_up(self) -> None:
        self.changes = 0
        """Counts the beginnings and the known ends of changes of `changing`.  It has its constraint while this is even."""
        for name, rule in TABLES.items():
            await self.patiently(0, f"CREATE TABLE {name} (id INT PRIMARY KEY, room INT, since INT, until INT, CONSTRAINT {name}_x {rule})")
        await super().set_up()

    async def use_table(self, host: Host, session: LockSession) -> None:
        await session.run(f"SET isolation_mode = '{self.chance.choice(('postgres', 'postgres', 'strict'))}'")
        if host is self.hosts[0] and self.chance.random() < 0.3:
            await self.replace_constraint(session)
        for _ in range(4):
            table = self.chance.choice(list(TABLES))
            try:
                await self.book(table, session)
            except ExclusionViolationError:
                self.model.events["bookings refused"] += 1
                await session.run("ROLLBACK")
            except SqlError as error:
                # Two transactions can each write a row that the other then overlaps.  PostgreSQL too ends one of them.
                if error.sqlstate != "40P01":
                    raise
                self.model.events["bookings in a deadlock"] += 1
                await session.run("ROLLBACK")
            changes = self.changes
            rows = await session.run(f"SELECT room, since, until FROM {table}")
            if table != "changing" or (changes == self.changes and not changes % 2):
                check_apart(table, rows)

    async def book(self, table: str, session: LockSession) -> None:
        chance = self.chance
        # All clients want the same room for a while.
        room = int(trio.current_time() / 2)

        def hours() -> str:
            since = chance.randrange(40)
            return f"{since}, {since + chance.choice((1, 4, 20))}"

        def rows(count: int) -> str:
            return ", ".join(f"({next(self.ids)}, {room}, {hours()})" for _ in range(count))

        await session.run(f"BEGIN ISOLATION LEVEL {chance.choice(LEVELS)}")
        for _ in range(chance.choice((1, 1, 2))):
            one = f"id = (SELECT min(id) FROM {table} WHERE room = {room})"
            statements = [f"INSERT INTO {table} VALUES {rows(count)}" for count in (1, 1, 1, 2)]
            statements += [f"UPDATE {table} SET (since, until) = ({hours()}) WHERE {one}", f"DELETE FROM {table} WHERE {one}"]
            statements += [f"INSERT INTO {table} VALUES {rows(2)} ON CONFLICT DO NOTHING"] * (table != "deferred")
            await session.run(chance.choice(statements))
            await trio.sleep(chance.choice(PAUSES_S))
        await session.run("COMMIT")
        self.model.events["bookings committed"] += 1

    async def replace_constraint(self, session: LockSession) -> None:
        self.changes |= 1
        await session.all("ALTER TABLE changing DROP CONSTRAINT IF EXISTS changing_x; DELETE FROM changing")
        await trio.sleep(self.chance.choice(PAUSES_S))
        try:
            await session.run(f"ALTER TABLE changing ADD CONSTRAINT changing_x {RULE}")
        except ExclusionViolationError:
            self.model.events["constraints refused"] += 1
        else:
            self.changes += 1
            self.model.events["constraints added"] += 1

    async def check_locks(self) -> None:
        await super().check_locks()
        for (table,) in await self.patiently(0, "SELECT conrelid::regclass::text FROM pg_constraint WHERE contype = 'x'"):
            check_apart(table, await self.patiently(0, f"SELECT room, since, until FROM {table}"))


def check_apart(table: str, rows: list[tuple[int, int, int]]) -> None:
    """Raise Violation if two bookings overlap."""
    for one, other in combinations(sorted(rows), 2):
        if one[0] == other[0] and other[1] < one[2]:
            raise Violation(f"{table} has the bookings {one} and {other}")


def simulate(seed: int, events: Counter[str] | None = None, faults: tuple[str, ...] = FAULTS, outages: tuple[str, ...] = OUTAGES) -> Model:
    """Run one seed.  Raises Violation."""
    kind = type("Chosen", (ExclusionSimulation,), {"outages": outages})
    with mock.patch.object(exclusions, "FEW_ROWS_MAX", 1):
        return node_sim.simulate(seed, 8, faults, clients=("count",), events=events, kind=kind)


if __name__ == "__main__":
    feature_search.main("exclusion_sim", simulate)
