"""Transactions that write more than their buffer holds, and so lay intents while they run."""

import pytest

from dsdb.txn.state import TxnState
from tests.checkers.history import Violation
from tests.sim.explorer.cluster import Cluster
from tests.sim.explorer.subject import Subject, Toucher, check_indexes, expect_fault, expect_told

ROWS = 24
FLUSH_KEYS = 12
ITEMS = (
    "CREATE TABLE items (id int PRIMARY KEY, round int NOT NULL, touched int NOT NULL DEFAULT 0)",
    "CREATE INDEX ON items (round)",
    f"INSERT INTO items SELECT id, 0 FROM generate_series(1, {ROWS}) id",
    f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 2})",
)
STATE = "SELECT coalesce(string_agg(id || ':' || round, ' ' ORDER BY id), '') FROM items"
BEFORE = " ".join(f"{key}:0" for key in range(1, ROWS + 1))


class LargeTransaction(Subject):
    """A transaction block rewrites a table, and reads its own writes in several ways."""

    name = "large transaction"
    modules = ("dsdb.txn.cleanup.after_commit",)
    begin = "BEGIN ISOLATION LEVEL SERIALIZABLE"
    writes = (
        "UPDATE items SET round = 1",
        "DELETE FROM items WHERE id BETWEEN 5 AND 16",
        f"INSERT INTO items SELECT id, 1 FROM generate_series(9, 16) id UNION ALL SELECT {ROWS + 1}, 1",
    )
    keys = (*range(1, 5), *range(9, ROWS + 2))
    """Those of the rows afterwards."""
    is_given_up = False

    def install(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(TxnState, "is_full", property(lambda txn: len(txn.buffer) >= FLUSH_KEYS))

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS)
        self.toucher = Toucher([2, ROWS - 1])
        self.after = " ".join(f"{key}:1" for key in self.keys)
        self.reads = {"SELECT count(*) FROM items WHERE round = 1": str(len(self.keys)), STATE: self.after}

    async def operate(self, cluster: Cluster) -> None:
        for text in (self.begin, *self.writes, *self.reads, "COMMIT"):
            self.answer = await cluster.operator.ask(text)
            if self.answer.sqlstate:
                # Only the COMMIT can have an unknown outcome.
                self.is_given_up = text != "COMMIT"
                await cluster.operator.ask("ROLLBACK")
                return
            if text in self.reads:
                self.check_read(text, self.answer.rows[0][0])

    def check_read(self, text: str, found: str | None) -> None:
        if found != self.reads[text]:
            raise Violation(f"a transaction has missed its own writes: {text!r} gave {found}")

    async def rival(self, cluster: Cluster) -> None:
        await self.toucher.run(cluster)

    async def check(self, cluster: Cluster) -> None:
        expect_fault(self.answer)
        [(state,)] = await cluster.run(STATE)
        if state not in (BEFORE, self.after) or (self.is_given_up and state != BEFORE):
            raise Violation(f"after {self.answer} the table has {state}")
        expect_told(self.answer, state == self.after, "the commit")
        await self.toucher.check(cluster)
        await check_indexes(cluster, "items")


class ReadCommitted(LargeTransaction):
    """The same at the default level, at which each statement has a new snapshot and locks its rows."""

    name = "large transaction, read committed"
    begin = "BEGIN"
    faults, skipped = ("pause", "cut off", "move"), ("sync",)


class LargeBlock(LargeTransaction):
    """The same in one DO, which tells what it has read in notices."""

    name = "large DO"
    faults, skipped = ("pause", "cut off", "lost reply", "cancel"), ("sync",)

    async def operate(self, cluster: Cluster) -> None:
        notices = [f"RAISE NOTICE '%', ({text})" for text in self.reads]
        self.answer = await cluster.operator.ask(f"DO $$ BEGIN {'; '.join([*self.writes, *notices])}; END $$")
        for text, found in zip([*self.reads] * len(self.answer.notices), self.answer.notices):
            self.check_read(text, found)


SUBJECTS = (LargeTransaction, ReadCommitted, LargeBlock)
