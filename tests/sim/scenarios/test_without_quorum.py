"""While two of three simulated hosts are down, every kind of statement soon ends with an error.  Once a quorum is back, all succeed."""

import logging
from collections.abc import Iterator

import pytest
import trio

from dsdb.sql.errors import SqlError
from tests.sim.nodes.clients.node_clients import Model, execute
from tests.sim.nodes.node_sim import BACK_S, HOSTS, Simulation, simulate


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


STATEMENTS = (
    "SELECT id FROM sets WHERE id = 1",
    "SELECT count(*) FROM counters",
    "SELECT n FROM counters WHERE id = 1 FOR UPDATE",
    "INSERT INTO sets VALUES (1000)",
    "INSERT INTO sets SELECT n + 2000 FROM counters",
    "UPDATE counters SET n = n + 1 WHERE id = 0",
    "UPDATE counters SET n = n + 1",
    "DELETE FROM sets WHERE id = 1",
    "CREATE TABLE made_alone (id INT PRIMARY KEY)",
    "ALTER TABLE sets SPLIT AT VALUES (500)",
    "SELECT count(*) FROM system.ranges",
)
"""One statement of each kind that needs a range."""
ENDED_S = 12.0
"""Deadline of a request, plus some time for the rest of the statement."""


@pytest.mark.long
def test_every_kind_of_statement_ends_in_time_without_a_quorum_and_is_served_after_it() -> None:
    """B22: statements hang while a range has no quorum."""
    told: list[tuple[str, str, float]] = []
    messages: set[str] = set()

    class Alone(Simulation):
        async def ask(self, text: str) -> None:
            node, began, what = self.hosts[0].node, trio.current_time(), "done"
            assert node is not None
            with trio.move_on_after(60) as patience:
                try:
                    await execute(node, text)
                except SqlError as error:
                    what = error.sqlstate
                    messages.add(error.message)
            told.append((text, "never" if patience.cancelled_caught else what, trio.current_time() - began))

        async def run(self) -> Model:
            async with trio.open_nursery() as self.nursery:
                for _ in range(HOSTS):
                    await self.add_host()
                await self.set_up()
                await execute(self.hosts[0].node, "INSERT INTO sets VALUES (1)")
                for host in self.hosts[1:]:
                    self.kill(host, is_silent=host is self.hosts[1])
                # Ask while the leases of the remaining host still hold, and after they have expired.
                for pause_s in (0.0, 20.0):
                    await trio.sleep(pause_s)
                    async with trio.open_nursery() as asking:
                        for text in STATEMENTS:
                            asking.start_soon(self.ask, text)
                for host in self.hosts[1:]:
                    await self.start(host)
                await self.try_all(0, BACK_S)
                self.nursery.cancel_scope.cancel()
            return self.model

    simulate(5, 0.0, ("quorum",), clients=("insert", "count"), kind=Alone)
    assert {what for _, what, _ in told} <= {"57P03", "40003", "done"}, told
    assert not [each for each in told if each[2] > ENDED_S]
    assert not [message for message in sorted(messages) if not message.endswith("are unreachable: nodes 2, 3")]
    # No write was acknowledged.  The host may serve reads while its leases hold, and later only lists the ranges that it remembers.
    early, late = told[: len(STATEMENTS)], told[len(STATEMENTS) :]
    assert all(text.startswith("SELECT") for text, what, _ in early if what == "done"), told
    assert {text for text, what, _ in late if what == "done"} <= {"SELECT count(*) FROM system.ranges"}, told
