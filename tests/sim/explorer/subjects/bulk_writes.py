"""Statements that write columnar blocks: loads, changes of many rows, and triggers that run in batches."""

import pytest

from dsdb.jobs import Imports
from dsdb.sql.execute.operators import bulk_limits
from tests.checkers.history import Violation
from tests.sim.explorer.cluster import Cluster
from tests.sim.explorer.subject import Subject, Toucher, check_indexes, expect_fault, expect_told

ROWS, LOADED = 24, 40
ITEMS = (
    "CREATE TABLE items (id int PRIMARY KEY, code int UNIQUE, touched int NOT NULL DEFAULT 0)",
    f"INSERT INTO items SELECT id, id FROM generate_series(1, {ROWS}) id",
    f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 2}), ({ROWS + LOADED // 2})",
)
LIMITS = {"ROWS_ONE_BY_ONE_MAX": 4, "BLOCK_ROWS_MIN": 3, "BLOCK_ROWS_MAX": 16, "ENTRIES_MIN": 4, "COMMITTED_KEYS_MAX": 4}


class BulkWrite(Subject):
    """One statement has all its effects or none."""

    prepared: tuple[str, ...] = ()
    statement: str
    copied = b""
    state: str
    """A query whose row is `before` or `after`."""
    before: tuple[str, ...]
    after: tuple[str, ...]

    def install(self, patch: pytest.MonkeyPatch) -> None:
        for name, rows in LIMITS.items():
            patch.setattr(bulk_limits, name, rows)

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS, *self.prepared)
        self.toucher = Toucher([2, ROWS - 1])

    async def operate(self, cluster: Cluster) -> None:
        self.answer = await cluster.operator.ask(self.statement, self.copied)

    async def rival(self, cluster: Cluster) -> None:
        await self.toucher.run(cluster)
        await self.read_state(cluster)

    async def read_state(self, cluster: Cluster) -> bool:
        """Return whether the statement has had its effects.  Raises Violation if it has had only some."""
        [found] = await cluster.run(self.state)
        if found not in (self.before, self.after):
            raise Violation(f"a reader sees {found}, which is neither {self.before} nor {self.after}")
        return found == self.after

    async def check(self, cluster: Cluster) -> None:
        expect_fault(self.answer)
        expect_told(self.answer, await self.read_state(cluster), "the write")
        await self.toucher.check(cluster)
        await check_indexes(cluster, "items")


class Load(BulkWrite):
    name = "load"
    jobs = (Imports,)
    statement = "COPY items (id, code) FROM STDIN"
    copied = "".join(f"{key}\t{-key}\n" for key in range(ROWS + 1, ROWS + LOADED + 1)).encode()
    state, before, after = (
        "SELECT count(*), count(*) FILTER (WHERE code = -id) FROM items",
        (str(ROWS), "0"),
        (str(ROWS + LOADED), str(LOADED)),
    )


class CreateTableAs(BulkWrite):
    name = "create table as"
    statement = "CREATE TABLE copied AS SELECT id, code FROM items"
    state = "SELECT count(*) FROM pg_class WHERE relname = 'copied'"
    before, after = ("0",), ("1",)
    faults = ("pause", "kill", "cut off", "cancel")
    skipped = ("sync",)

    async def read_state(self, cluster: Cluster) -> bool:
        is_there = await super().read_state(cluster)
        if is_there and (rows := await cluster.run("SELECT count(*) FROM copied WHERE code = id")) != [(str(ROWS),)]:
            raise Violation(f"the new table has {rows} rows")
        return is_there


class BatchedTriggers(BulkWrite):
    """An UPDATE by columns, with a cascade and two triggers that run in batches."""

    name = "batched triggers"
    faults, skipped = ("pause", "lost reply", "split", "move", "cancel"), ("sync", "TxnCleaner", "Unlock")
    prepared = (
        "CREATE TABLE parts (id int PRIMARY KEY, code int REFERENCES items (code) ON UPDATE CASCADE)",
        "INSERT INTO parts SELECT id, code FROM items",
        "CREATE TABLE log (number serial PRIMARY KEY, item int, code int)",
        "CREATE FUNCTION negate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.code := -NEW.code; RETURN NEW; END $$",
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS "
        "$$ BEGIN INSERT INTO log (item, code) VALUES (NEW.id, NEW.code); RETURN NULL; END $$",
        "CREATE TRIGGER negate BEFORE UPDATE OF code ON items FOR EACH ROW EXECUTE FUNCTION negate()",
        "CREATE TRIGGER audit AFTER UPDATE OF code ON items FOR EACH ROW EXECUTE FUNCTION audit()",
    )
    statement = "UPDATE items SET code = code + 100"
    state = "SELECT " + ", ".join(
        f"(SELECT count(*) FROM {rows})"
        for rows in ("items WHERE code = -id - 100", "parts WHERE code = -id - 100", "log WHERE code = -item - 100", "log")
    )
    before, after = ("0",) * 4, (str(ROWS),) * 4

    async def set_up(self, cluster: Cluster) -> None:
        await super().set_up(cluster)
        async with cluster.client() as client:
            plan = "\n".join(line for (line,) in await client.run(f"BEGIN; EXPLAIN ANALYZE {self.statement}; ROLLBACK"))
        assert plan.count("batch") >= 2, plan
        assert "one call at a time" not in plan, plan


SUBJECTS = (Load, CreateTableAs, BatchedTriggers)
