"""Migrations that copy rows, beside writers in both modes, under the faults and outages of `advisory_sim` (rules 49 and 50).

    python -m tests.sim.features.migration_sim --seed N [--search MINUTES]

Invariants:
- In the end, the table that is named `moved` has each acknowledged row, with its value in the column that is named `n`.
- The invariants of `advisory_sim` hold.
"""

from collections import Counter

import trio

from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.features.advisory_sessions import LockSession
from tests.sim.features.advisory_sim import FAULTS, OUTAGES, LockSimulation
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model

CREATE = "CREATE TABLE moved (id INT, n INT)"
MIGRATIONS = (
    f"ALTER TABLE moved RENAME TO old_{{0}}; {CREATE}; INSERT INTO moved SELECT id, n FROM old_{{0}}",
    "ALTER TABLE moved ADD m INT; UPDATE moved SET m = n; ALTER TABLE moved DROP n; ALTER TABLE moved RENAME m TO n",
)


class MigrationSimulation(LockSimulation):
    """One run."""

    async def set_up(self) -> None:
        self.acknowledged: set[int] = set()
        await self.patiently(0, CREATE)
        await super().set_up()

    async def use_table(self, host: Host, session: LockSession) -> None:
        chance, number = self.chance, next(self.ids)
        mode = chance.choice(("postgres", "postgres", "strict"))
        await session.run(f"SET isolation_mode = '{mode}'")
        if chance.random() < 0.3:
            await session.all(f"BEGIN; {chance.choice(MIGRATIONS).format(number)}")
            await trio.sleep(chance.choice((0, 0.3, 1.0)))
            await session.run("COMMIT")
            self.model.events[f"migrations in {mode} mode"] += 1
            return
        is_in_txn_block = chance.random() < 0.6
        await session.all(f"{'BEGIN;' * is_in_txn_block} INSERT INTO moved (id, n) VALUES ({number}, {number})")
        await trio.sleep(chance.choice((0, 0.3, 1.0)) * is_in_txn_block)
        await session.run("COMMIT")
        self.acknowledged.add(number)
        self.model.events["rows written beside migrations"] += 1

    async def check_locks(self) -> None:
        await super().check_locks()
        if lost := self.acknowledged - {key for key, n in await self.patiently(0, "SELECT id, n FROM moved") if key == n}:
            raise Violation(f"migrations have lost rows or values: {sorted(lost)}")


def simulate(seed: int, events: Counter[str] | None = None, faults: tuple[str, ...] = FAULTS, outages: tuple[str, ...] = OUTAGES) -> Model:
    """Run one seed.  Raises Violation."""
    kind = type("Chosen", (MigrationSimulation,), {"outages": outages})
    return node_sim.simulate(seed, 8, faults, clients=("count",), events=events, kind=kind)


if __name__ == "__main__":
    feature_search.main("migration_sim", simulate)
