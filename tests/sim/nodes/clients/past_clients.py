"""Clients of the simulated cluster that read past timestamps on any host during faults, and expect complete and stable results.

    mark   take a fresh timestamp; note which inserts were acknowledged before it, and which had started
    read   query ranges or one key AS OF SYSTEM TIME of a mark; any replica that has resolved this timestamp may answer;
           or the changes from one mark to the next
    end    after the faults, repeat every read on every host

Invariants:
- A read at a mark shows every insert that was acknowledged before the mark, and none that started after it.
- The accounts have the same total at every timestamp.
- All reads at one timestamp give the same rows, on every host and at any later time.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import msgspec
import trio

from dsdb.node.node import Node
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import Timestamp
from tests.checkers.history import Violation
from tests.sim.nodes.clients.sql_clients import ACCOUNTS, MONEY, Session

MARKS_MAX = 400
READ_AGAIN_MAX = 60
"""Number of reads to repeat on every host at the end."""
STATEMENT_S = 15.0
CHANGES_S = 2 * STATEMENT_S
"""`changes()` reads in steps, each with its own deadline.  One step may wait through an outage, and the next may meet another."""
READS = ("SELECT id FROM sets", "SELECT n FROM counters WHERE id = 2", "SELECT n FROM counters WHERE id = 1")
# Do not scan all of `counters`: other clients keep lists between its keys, which are not rows.
MONEY_READ = "SELECT id, balance FROM accounts"
CHANGES = "SELECT * FROM changes("


class Inserts(Protocol):
    """The inserts into the table `sets`, as clients know them."""

    inserted: dict[int, str]
    acknowledged_ids: list[int]
    events: Counter[str]


class Mark(msgspec.Struct, frozen=True):
    """A timestamp, and the inserts before it."""

    ts: Timestamp
    acknowledged: int
    """How many of `acknowledged_ids` were acknowledged before the timestamp."""
    below: int
    """Only inserts with lower numbers had started."""
    at: float


class PastClients:
    """All clients of this kind, and their results."""

    def __init__(
        self,
        chance: random.Random,
        model: Inserts,
        on_some_host: Callable[[Callable[[Node], Awaitable[Any]], float | None, str], Awaitable[Any]],
        *,
        has_accounts: bool,
    ) -> None:
        self._chance = chance
        self._model = model
        self._on_some_host = on_some_host
        self._reads = (*READS, MONEY_READ) if has_accounts else READS
        self._marks: list[Mark] = []
        self.seen: dict[tuple[Timestamp, str], list[tuple[Any, ...]]] = {}
        """Timestamp and query → rows, sorted."""

    async def act(self) -> str:
        """Take a mark or read at one.  Return a name for the trace.  Raises the host's errors."""
        if len(self._marks) < MARKS_MAX and (not self._marks or self._chance.random() < 0.3):
            await self._mark()
            return "marks of the past"
        # Prefer recent marks, which only some replicas have resolved.
        mark = self._marks[-min(len(self._marks), int(self._chance.expovariate(0.4)) + 1)]
        text = self._chance.choice((*self._reads, self._changes_until(mark)))
        limit_s = CHANGES_S if text.startswith(CHANGES) else STATEMENT_S
        rows = await self._on_some_host(lambda node: read_past(node, text, mark.ts), limit_s, text)
        self._check(mark, text, rows)
        return "reads of the past"

    def _changes_until(self, mark: Mark) -> str:
        """Return a query for what changed between two marks."""
        earlier = max((other.ts for other in self._marks if other.ts < mark.ts), default=None)
        table = self._chance.choice(("sets", "accounts") if MONEY_READ in self._reads else ("sets",))
        return f"{CHANGES}{table}, {earlier or 'NULL'}, {mark.ts})"

    async def _mark(self) -> None:
        acknowledged = len(self._model.acknowledged_ids)

        async def take(node: Node) -> Timestamp:
            assert node.parts is not None
            return await node.parts.transactions.begin().read_timestamp()

        ts = await self._on_some_host(take, STATEMENT_S, "a mark")
        self._marks.append(Mark(ts, acknowledged, max(self._model.inserted, default=0) + 1, trio.current_time()))

    def _check(self, mark: Mark, text: str, rows: list[tuple[Any, ...]]) -> None:
        rows = sorted(rows)
        if text == READS[0]:
            found = {number for (number,) in rows}
            missing = set(self._model.acknowledged_ids[: mark.acknowledged]) - found
            if missing:
                raise Violation(f"rows {sorted(missing)} were acknowledged before {mark.ts}, and a read there lacks them")
            if found and max(found) >= mark.below:
                raise Violation(f"row {max(found)} was inserted after {mark.ts}, and a read there shows it")
        if text == MONEY_READ and sum(balance for _, balance in rows) != ACCOUNTS * MONEY:
            raise Violation(f"the accounts at {mark.ts} hold {rows}, not {ACCOUNTS * MONEY} in all")
        before = self.seen.setdefault((mark.ts, text), rows)
        if before != rows:
            raise Violation(f"{text} at {mark.ts} gave {before}, and then {rows}")

    async def check_end(self, nodes: list[Node]) -> None:
        """Repeat the reads on every host, so that leaseholders and followers answer."""
        marks = {mark.ts: mark for mark in self._marks}
        seen = sorted(self.seen)
        for ts, text in self._chance.sample(seen, min(len(seen), READ_AGAIN_MAX)):
            for node in nodes:
                self._check(marks[ts], text, await _patiently(node, text, ts))


async def read_past(node: Node, text: str, ts: Timestamp) -> list[tuple[Any, ...]]:
    """Run a query at a past timestamp."""
    if text.startswith(CHANGES):
        return await Session(node).run(text)
    # The query has one table.  AS OF SYSTEM TIME follows its name.
    table, _, condition = text.partition(" WHERE")
    suffix = f" WHERE{condition}" if condition else ""
    return await Session(node).run(f"{table} AS OF SYSTEM TIME '{ts}'{suffix}")


async def _patiently(node: Node, text: str, ts: Timestamp) -> list[tuple[Any, ...]]:
    for _ in range(100):
        try:
            return await read_past(node, text, ts)
        except SqlError, PortError:
            await trio.sleep(0.1)
    raise Violation(f"{text} at {ts} still fails when the faults are over")
