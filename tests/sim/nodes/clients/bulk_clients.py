"""Clients of the simulated cluster whose statements change many rows by blocks (rule 48), beside small ones on the same rows.

A transaction adds an amount to some neighbouring slots of a table, and notes that in a log.  Other statements move rows to other keys, or
delete the rows whose amount is 0.  Limits are so low that a few rows count as many.

Invariants:
- In every state that a transaction reads, even if it fails, each slot has the sum of the log.  A slot of `bins` has exactly one row.
- An acknowledged transaction is in the log, and a failed one is not.
- Rows of `bins` have two large values: one never changes, and the other follows the amount.
- Each slot has a row of `crates`, which follows its shelf to other keys, and has the sum of the log too.
- Indexes match their tables.
"""

import random
from collections import Counter

import trio

from dsdb.node.node import Node
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.storage.encoding import references
from tests.checkers.history import Violation
from tests.sim.nodes.clients.sql_clients import OnSomeHost, Session
from tests.sim.protocol.change_events import ChangeEvents
from tests.sim.protocol.change_faults import lower_limits
from tests.sim.rare_events import Hooks

BULK = "bulk"
"""Kind of client."""
SLOTS, SHELVES = 24, 4
_PADDING = "repeat('x', 60)"
_LABEL = f"slot || {_PADDING}"
_ADD = f"n = n + {{amount}}, spelled = {_PADDING} || (n + {{amount}})"
BULK_TABLES = {
    BULK: (
        "CREATE TABLE bins (id INT PRIMARY KEY, slot INT NOT NULL UNIQUE, n INT NOT NULL, label TEXT, spelled TEXT)",
        "CREATE INDEX ON bins (n)",
        f"INSERT INTO bins SELECT slot, slot, 0, {_LABEL}, {_PADDING} || 0 FROM generate_series(0, {SLOTS - 1}) AS slot",
        "CREATE TABLE sales (slot INT PRIMARY KEY, n INT NOT NULL)",
        "CREATE TABLE shelves (id INT PRIMARY KEY, number INT NOT NULL)",
        f"INSERT INTO shelves SELECT g, g FROM generate_series(0, {SHELVES - 1}) AS g",
        "CREATE TABLE crates (slot INT PRIMARY KEY, shelf INT NOT NULL REFERENCES shelves ON UPDATE CASCADE, n INT NOT NULL)",
        "CREATE INDEX ON crates (shelf)",
        f"INSERT INTO crates SELECT slot, slot % {SHELVES}, 0 FROM generate_series(0, {SLOTS - 1}) AS slot",
        "CREATE TABLE bulk_log (number INT PRIMARY KEY, name TEXT, low INT, high INT, amount INT)",
        f"ALTER TABLE bins SPLIT AT VALUES ({SLOTS // 2})",
    )
}
_SLOTS = "slot BETWEEN {low} AND {high}"
_SERIES = "SELECT slot, {amount} AS n FROM generate_series({low}, {high}) AS slot"
ADDING = (
    ("bins", f"UPDATE bins SET {_ADD} WHERE {_SLOTS}"),
    ("bins", f"UPDATE bins SET {_ADD}, id = (id + {SLOTS}) % {2 * SLOTS} WHERE {_SLOTS}"),
    ("sales", f"INSERT INTO sales {_SERIES} ON CONFLICT (slot) DO UPDATE SET n = sales.n + excluded.n"),
    ("crates", f"UPDATE crates SET n = n + {{amount}} WHERE {_SLOTS}"),
)
"""Tables, and statements that add an amount to their slots."""
NEUTRAL = (
    "DELETE FROM sales WHERE n = 0",
    f"UPDATE bins SET id = (id + {SLOTS}) % {2 * SLOTS} WHERE {_SLOTS}",
    f"WITH gone AS (DELETE FROM bins WHERE {_SLOTS} RETURNING *) INSERT INTO bins SELECT * FROM gone",
    f"UPDATE shelves SET id = id + {SHELVES} WHERE number IN ({{low}} % {SHELVES}, {{high}} % {SHELVES})",
)
"""Statements that change no amount."""
LEVELS = ("SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED")


def write_few_rows_as_blocks(hooks: Hooks, events: Counter[str], chance: random.Random) -> None:
    """Lower the limits of one run, and count its events."""
    limits = {"ROWS_ONE_BY_ONE_MAX": 2, "BLOCK_ROWS_MIN": chance.choice((1, 3)), "BLOCK_ROWS_MAX": chance.choice((4, 16))}
    for name, rows in (limits | {"ENTRIES_MIN": 3, "COMMITTED_KEYS_MAX": 3}).items():
        hooks.wrap(bulk_limits, name, lambda _, rows=rows: rows)
    hooks.wrap(references, "ROW_BYTES_MIN", lambda _: 100)
    lower_limits(hooks, chance)
    ChangeEvents(hooks, events, {})


def split_bins(chance: random.Random) -> str:
    """Return a random split of one of the tables."""
    return f"ALTER TABLE {chance.choice(('bins', 'sales'))} SPLIT AT VALUES ({chance.randrange(1, 2 * SLOTS)})"


class BulkClients:
    """Runs the workload and checks it."""

    def __init__(self, chance: random.Random, on_some_host: OnSomeHost) -> None:
        self._chance = chance
        self._on_some_host = on_some_host
        self._is_logged: list[bool | None] = []
        """For each transaction, whether it has committed; None if that is unknown."""

    async def act(self) -> str:
        """Run one transaction.  Return its name for the trace.  Raises the host's errors."""
        chance, number = self._chance, len(self._is_logged)
        if chance.random() < 0.15:
            await self._on_some_host(self._check_sums, None, "a check of the slots")
            return "bulk: checked"
        self._is_logged.append(None)
        level, pause_s, is_small = chance.choice(LEVELS), chance.choice((0, 0, 0.01, 0.2)), chance.random() < 0.3
        (name, adding), slots = chance.choice(ADDING), self._some_slots(is_small=is_small)
        texts = [adding.format(**slots)]
        for _ in range(0 if is_small else chance.choice((0, 1, 2))):
            neutral, undone = chance.choice(NEUTRAL), chance.choice((*NEUTRAL, *[text for _, text in ADDING]))
            more = chance.choice(([neutral], ["SAVEPOINT here", undone, "ROLLBACK TO here"]))
            more = [text.format(**self._some_slots(is_small=False)) for text in more]
            texts = chance.choice((texts + more, more + texts))
        texts.append("INSERT INTO bulk_log VALUES ({}, '{}', {low}, {high}, {amount})".format(number, name, **slots))
        reads_its_writes = level != "READ COMMITTED" and chance.random() < 0.2

        async def transact(node: Node) -> None:
            session = Session(node, statement_s=60)
            try:
                for text in (f"BEGIN ISOLATION LEVEL {level}", *texts):
                    await session.run(text)
                if reads_its_writes:
                    _check(*await _read(session))
                await trio.sleep(pause_s)
                await session.run("COMMIT")
            finally:
                await session.end()

        try:
            await self._on_some_host(transact, None, "; ".join(texts))
        except SqlError:
            self._is_logged[number] = False
            raise
        self._is_logged[number] = True
        return "bulk: small transaction" if is_small else "bulk: large transaction"

    def _some_slots(self, *, is_small: bool) -> dict[str, int]:
        low = self._chance.randrange(SLOTS - 3)
        return {"low": low, "high": low if is_small else self._chance.randrange(low + 3, SLOTS), "amount": self._chance.choice((1, 1, -1))}

    async def _check_sums(self, node: Node) -> None:
        known, session = list(self._is_logged), Session(node, statement_s=60)
        try:
            await session.run("BEGIN")
            bins, crates, sales, log = await _read(session)
        finally:
            await session.end()
        _check(bins, crates, sales, log)
        logged = {row[0] for row in log}
        if wrong := [number for number, is_logged in enumerate(known) if is_logged is not None and is_logged != (number in logged)]:
            raise Violation(f"the log differs from the outcomes of transactions: {wrong}")

    async def check(self, node: Node) -> None:
        """Check the tables and their indexes at the end.  Raises Violation."""
        await self._check_sums(node)
        if wrong := await Session(node, statement_s=60).run("SHOW CONSISTENCY FROM INDEXES"):
            raise Violation(f"indexes differ from their tables: {wrong}")


Rows = list[tuple]


async def _read(session: Session) -> tuple[Rows, Rows, Rows, Rows]:
    bins = await session.run(f"SELECT slot, CASE WHEN label = {_LABEL} AND spelled = {_PADDING} || n THEN n END FROM bins")
    sales = await session.run("SELECT slot, n FROM sales")
    crates = await session.run("SELECT slot, n FROM crates JOIN shelves ON id = shelf")
    return bins, crates, sales, await session.run("SELECT * FROM bulk_log")


def _check(bins: Rows, crates: Rows, sales: Rows, log: Rows) -> None:
    sums = Counter[tuple[str, int]]()
    for _, name, low, high, amount in log:
        sums.update({(name, slot): amount for slot in range(low, high + 1)})
    for name, rows in (("bins", bins), ("crates", crates)):
        if sorted(rows) != [(slot, sums[name, slot]) for slot in range(SLOTS)]:
            raise Violation(f"{name} differ from the sums of the log: {[sorted(rows), log]}")
    if sorted(row for row in sales if row[1]) != [(slot, sums["sales", slot]) for slot in range(SLOTS) if sums["sales", slot]]:
        raise Violation(f"sales differ from the sums of the log: {[sorted(sales), log]}")
