"""Clients of the simulated cluster that use a new column as soon as any node accepts it, while other nodes still use the version before.

    change   one client: ADD COLUMN ─▶ check the values of the column ─▶ DROP COLUMN
    write    the others: INSERT a row with the newest column ─▶ UPDATE another column through any node, perhaps in an older transaction

`schema_clients` use a column only after its ADD COLUMN has ended.  By then every node knows it.

Invariants:
- An UPDATE keeps the acknowledged value of a column, also if its statement cannot see that column.
"""

import random
from collections import Counter
from collections.abc import Mapping
from functools import partial

import trio

from dsdb.node.node import Node
from dsdb.sql.errors import UndefinedColumnError
from tests.checkers.history import Violation
from tests.sim.nodes.clients.schema_clients import CHANGE_S
from tests.sim.nodes.clients.sql_clients import OnSomeHost, Session

COLUMNS = "columns"
"""Kind of client."""
TABLE = "widening"
COLUMN_TABLES: Mapping[str, tuple[str, ...]] = {COLUMNS: (f"CREATE TABLE {TABLE} (id INT PRIMARY KEY, n INT)",)}
"""Kind of client → statements that create its table."""
UPDATED_S = 0.3
"""Time after ADD COLUMN in which the updates that began before usually end."""


class ColumnClients:
    """Runs the workload and checks it."""

    def __init__(self, chance: random.Random, events: Counter[str], on_some_host: OnSomeHost) -> None:
        self._chance = chance
        self._events = events
        self._on_some_host = on_some_host
        self._inserted: list[list[int]] = []
        """For each column, in order: ids of the rows that were inserted with it and acknowledged.  The column's value is the id."""
        self._is_adding = False
        self._next_id = 0

    async def act(self, client: int) -> str:
        """Do one action.  Return its name for the trace.  Raises the host's errors."""
        if client == 0:
            return await self._change()
        if not self._is_adding:
            return "columns: none is being added"
        try:
            return await self._write(len(self._inserted) - 1)
        except UndefinedColumnError:
            return "columns: not known yet"

    async def _change(self) -> str:
        column = len(self._inserted)
        self._inserted.append([])
        self._is_adding = True
        try:
            await self._run(f"ALTER TABLE {TABLE} ADD COLUMN c{column} INT{self._chance.choice(('', ' NOT NULL DEFAULT 0'))}")
        finally:
            self._is_adding = False
        await trio.sleep(UPDATED_S)
        await self._on_some_host(partial(self._check, column), None, "a check of a new column")
        await self._run(f"ALTER TABLE {TABLE} DROP COLUMN c{column}")
        return "columns: added, checked and dropped"

    async def _write(self, column: int) -> str:
        number = self._next_id = self._next_id + 1
        update = f"UPDATE {TABLE} SET n = 1 WHERE id = {number}"

        async def insert() -> None:
            await self._run(f"INSERT INTO {TABLE} (id, n, c{column}) VALUES ({number}, 0, {number})")
            self._inserted[column].append(number)
            self._events["rare: column written before its change had ended"] += self._is_adding

        async def around_insert(node: Node) -> None:
            session = Session(node, statement_s=CHANGE_S)
            try:
                await session.run("BEGIN")
                await session.run(f"SELECT n FROM {TABLE} WHERE id = 0")
                await insert()
                await session.run(update)
                await session.run("COMMIT")
            finally:
                await session.end()

        if self._chance.random() < 0.25:
            await self._on_some_host(around_insert, None, update)
            return "columns: row updated in an older transaction"
        await insert()
        await self._run(update)
        return "columns: row updated"

    async def _check(self, column: int, node: Node) -> None:
        inserted = list(self._inserted[column])
        values = dict(await Session(node, statement_s=CHANGE_S).run(f"SELECT id, c{column} FROM {TABLE}"))
        for number in inserted:
            if values.get(number) != number:
                raise Violation(f"an acknowledged value of a new column is lost (c{column} of row {number} is {values.get(number)})")

    async def _run(self, text: str) -> None:
        async def run(node: Node) -> None:
            await Session(node, statement_s=CHANGE_S).run(text)

        await self._on_some_host(run, None, text)
