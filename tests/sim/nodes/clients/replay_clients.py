"""Clients whose transactions conflict all the time, and mostly see nothing that a conflict changes, so that gateways replay them.

A client draws a ticket at a till: it copies the till's counter into a new row, and then counts the till up.

Invariants:
- The tickets of a till have the places 0, 1, 2, …, and come after those that were acknowledged before they were asked for.
- An acknowledged transaction has one ticket, with the serial number, the token and the place that its client saw.  A failed one has none.
- A visit, which could run twice without a difference for its client, is stored once at most.
"""

import random
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import trio

from dsdb.node.node import Node
from dsdb.sql.errors import SqlError
from tests.checkers.history import Violation
from tests.sim.nodes.clients.sql_clients import OnSomeHost, Session, only_row

TICKETS = "tickets"
TILLS = 2
TICKET_TABLES = {
    TICKETS: (
        "CREATE TABLE tills (id INT PRIMARY KEY, n INT NOT NULL)",
        f"INSERT INTO tills VALUES {', '.join(f'({till}, 0)' for till in range(TILLS))}",
        "CREATE TABLE tickets (id SERIAL PRIMARY KEY, number INT, till INT, place INT, token TEXT DEFAULT gen_random_uuid()::text)",
        "CREATE TABLE visits (number INT, earlier BIGINT, PRIMARY KEY (number, earlier))",
        "ALTER TABLE tills SPLIT AT VALUES (1)",
    )
}
_DRAW = "INSERT INTO tickets (number, till, place) SELECT $1, id, n FROM tills WHERE id = $2"


@dataclass
class Order:
    """One transaction.  least: tickets of its till that were acknowledged before it; seen: values of its ticket, by column."""

    till: int
    least: int
    state: str = "unknown"
    seen: dict[str, Any] = field(default_factory=dict)


class TicketClients:
    """Draws tickets, and checks them at the end."""

    def __init__(self, chance: random.Random, on_some_host: OnSomeHost) -> None:
        self._chance = chance
        self._on_some_host = on_some_host
        self._orders: list[Order] = []
        self._visits = 0
        self._acknowledged: Counter[int] = Counter()

    async def act(self) -> str:
        """Run one transaction.  Return its name for the trace.  Raises the host's errors."""
        if self._chance.random() < 0.25:
            return await self._visit()
        chance, number, till = self._chance, len(self._orders), self._chance.randrange(TILLS)
        order = Order(till, self._acknowledged[till])
        self._orders.append(order)
        column, pause_s = chance.choice(("id", "id", "token", "place")), chance.choice((0, 0, 0.01, 0.1))
        undoes, locks = chance.random() < 0.3, chance.random() < 0.3

        async def transact(node: Node) -> None:
            session = Session(node, statement_s=60)
            try:
                await session.run("BEGIN")
                await session.run(_DRAW, number, till)
                (order.seen["id"],) = only_row(await session.run("SELECT lastval()"))
                if column != "id":
                    (order.seen[column],) = only_row(await session.run(f"SELECT {column} FROM tickets WHERE id = $1", order.seen["id"]))
                if undoes:
                    await session.run("SAVEPOINT here")
                    await session.run(_DRAW, number, till)
                    await session.run("ROLLBACK TO here")
                await trio.sleep(pause_s)
                if locks:
                    await session.run("SELECT id FROM tills WHERE id = $1 FOR UPDATE", till)
                await session.run("UPDATE tills SET n = n + 1 WHERE id = $1", till)
                await session.run("COMMIT")
            finally:
                await session.end()

        try:
            await self._on_some_host(transact, None, "drawing a ticket")
        except SqlError:
            order.state = "failed"
            raise
        order.state = "acknowledged"
        self._acknowledged[till] += 1
        return "ticket drawn"

    async def _visit(self) -> str:
        number = self._visits = self._visits + 1

        async def transact(node: Node) -> None:
            session = Session(node, statement_s=60)
            try:
                await session.run("BEGIN")
                await session.run("INSERT INTO visits SELECT $1, count(*) FROM visits WHERE number = $1", number)
                await session.run("UPDATE tills SET n = n WHERE id = 0")
                await session.run("COMMIT")
            finally:
                await session.end()

        await self._on_some_host(transact, None, "visiting a till")
        return "till visited"

    async def check(self, node: Node) -> None:
        """Compare the tables with what the clients have seen.  Raises Violation."""
        session = Session(node)
        await session.run("BEGIN")
        tickets, tills = await session.read("SELECT * FROM tickets"), await session.run("SELECT id, n FROM tills")
        repeated = await session.run("SELECT number FROM visits WHERE earlier > 0")
        await session.end()
        if repeated:
            raise Violation(f"visits were stored twice: {repeated}")
        for number, order in enumerate(self._orders):
            own = [ticket for ticket in tickets if ticket["number"] == number]
            if len(own) not in {"acknowledged": (1,), "failed": (0,), "unknown": (0, 1)}[order.state]:
                raise Violation(f"a transaction has the wrong number of tickets: {[order, own]}")
            if own and (not own[0].items() >= order.seen.items() or own[0]["place"] < order.least):
                raise Violation(f"a ticket is not the one that its client saw: {[order, own]}")
        for till, count in tills:
            if (places := sorted([ticket["place"] for ticket in tickets if ticket["till"] == till])) != list(range(count)):
                raise Violation(f"the places of a till are not those that it has counted: {[till, count, places]}")
