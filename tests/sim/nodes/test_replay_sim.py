"""Replayed transactions in the simulation of whole nodes, with crashes, moves of leases and splits."""

import pytest
import trio

from dsdb.sql.errors import SerializationError
from tests.sim.nodes.clients.node_clients import Model
from tests.sim.nodes.clients.replay_clients import TICKETS
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_runs import FAULTS, quiet, simulate_until
from tests.sim.nodes.node_sim import Simulation, simulate

__all__ = ["quiet"]


@pytest.mark.long
def test_replayed_transactions_are_what_their_clients_saw() -> None:
    simulate_until({"ticket drawn": 10, "replays: succeeded": 5, "replays: differed": 1}, 1, 2, FAULTS, (TICKETS,))


@pytest.mark.long
def test_a_conflict_names_the_statement_of_another_node() -> None:
    class Conflict(Simulation):
        async def run(self) -> Model:
            async with trio.open_nursery() as self.nursery:
                for _ in range(2):
                    await self.add_host()
                await self.patiently(0, "CREATE TABLE t (id INT PRIMARY KEY)")
                one, two = (Session(host.node) for host in self.hosts)
                for text in ("BEGIN", "SELECT * FROM t", "INSERT INTO t VALUES (1)"):
                    await one.run(text)
                undone = "SAVEPOINT s", "DELETE FROM t", "ROLLBACK TO s"
                for text in ("BEGIN", "INSERT INTO t SELECT count(*) + 2 FROM t", *undone, "COMMIT"):
                    await two.run(text)
                with pytest.raises(SerializationError) as caught:
                    await one.run("COMMIT")
                assert "wrote to the table with: INSERT INTO t SELECT count(*) + 2 FROM t" in str(caught.value.detail)
                self.nursery.cancel_scope.cancel()
            return self.model

    simulate(1, 1, ("transfer",), clients=("count",), kind=Conflict)
