"""Each way in which a table changes: in steps, in the transaction of a job, in a transaction block, and in one commit."""

from typing import Any

import pytest
import trio

from dsdb.jobs import SchemaChanges
from dsdb.sql.catalog.jobs import schema_jobs
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.ddl.tables import table_change
from dsdb.sql.ddl.tables.online import chunks, index_backfill
from dsdb.sql.ddl.tables.online.job_states import Phase
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.execute.operators import bulk_limits
from tests.checkers.history import Violation
from tests.sim.explorer.cluster import Answer, Cluster
from tests.sim.explorer.subject import Subject, Toucher, check_indexes, expect_fault, expect_told

ROWS = 24
ITEMS = (
    "CREATE TABLE items (id int PRIMARY KEY, code int, touched int NOT NULL DEFAULT 0)",
    f"INSERT INTO items SELECT id, id FROM generate_series(1, {ROWS}) id",
    f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 2})",
)
HAS_INDEX = "SELECT count(*) = 1 FROM pg_indexes WHERE indexname = 'made'"
HAS_CONSTRAINT = "SELECT count(*) = 1 FROM pg_constraint WHERE conname = 'made' AND convalidated"
HAS_COLUMN = "SELECT count(*) = 1 FROM pg_attribute WHERE attrelid = 'items'::regclass AND attname = '{}' AND {}"
VIOLATIONS = ("23502", "23503", "23505", "23514", "23P01")
NEW_KEY = 100
OF_ALL_CHANGES = (
    "sync",
    "_take_together",
    "wait_for_holders",
    "LockKeeper",
    "Unlock",
    "NodeLease",
    "_read_version",
    "Gatherer",
    "_first_rows",
)
"""The steps with which changes lock and read their table."""


class SchemaChange(Subject):
    """A statement changes the table, while the rival updates two rows and inserts one."""

    modules = ("dsdb.sql.ddl",)
    jobs = (SchemaChanges,)
    replaced_s = 16.0
    skipped = OF_ALL_CHANGES
    prepared: tuple[str, ...] = ()
    change: str
    is_applied: str
    """A query that tells whether the table has changed."""
    holds = "SELECT true"
    """A query that must give true if it has."""
    inserted = f"INSERT INTO items (id, code) VALUES ({NEW_KEY}, {NEW_KEY})"
    conflicts = False
    """Whether the rival's row violates the change, so that at most one of them succeeds."""
    errors: tuple[str, ...] = ()
    """The SQLSTATEs with which the change fails without any fault."""

    def install(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(table_change, "SMALL_ROWS_MAX", ROWS // 4)
        patch.setattr(table_change, "FEW_ROWS_MAX", ROWS // 4)
        patch.setattr(chunks, "CHUNK_ROWS_MIN", ROWS // 3)
        patch.setattr(index_backfill, "LOADED_ROWS_MIN", ROWS // 2)
        patch.setattr(bulk_limits, "PART_BLOCK_ROWS_MIN", ROWS // 3)

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS, *self.prepared)
        self.toucher = Toucher([2, ROWS - 1])
        self.rival_answer: Answer | None = None

    async def operate(self, cluster: Cluster) -> None:
        self.answer = await cluster.operator.ask(self.change)
        if self.answer.sqlstate:
            await cluster.operator.ask("ROLLBACK")

    async def rival(self, cluster: Cluster) -> None:
        async with cluster.client() as client:
            self.rival_answer = await client.ask(self.inserted)
        await self.toucher.run(cluster)

    async def check(self, cluster: Cluster) -> None:
        expected = VIOLATIONS if self.conflicts else ()
        expect_fault(self.answer, *expected, *self.errors)
        if self.answer.has_succeeded is None:
            await cluster.wait_for("SELECT count(*) = 0 FROM system.jobs WHERE kind = 'schema change' AND ended_at IS NULL")
        is_applied = await cluster.run(self.is_applied) == [("t",)]
        expect_told(self.answer, is_applied, "the change")
        if is_applied and await cluster.run(self.holds) != [("t",)]:
            raise Violation(f"after the change, this is not true: {self.holds}")
        [(old_rows, new_rows)] = await cluster.run(
            f"SELECT count(*) FILTER (WHERE id <= {ROWS}), count(*) FILTER (WHERE id > {ROWS}) FROM items"
        )
        if old_rows != str(ROWS):
            raise Violation(f"the table has {old_rows} of its {ROWS} rows")
        if self.rival_answer is not None:
            expect_fault(self.rival_answer, *expected)
            expect_told(self.rival_answer, new_rows == "1", "the rival's INSERT")
        if self.conflicts and is_applied and new_rows == "1":
            raise Violation("the table has a row that violates its new constraint")
        if self.answer.sqlstate in expected and new_rows == "0" and self.rival_answer.has_succeeded is False:
            raise Violation(f"the change has failed for a row that was never committed: {self.answer}")
        await self.toucher.check(cluster)
        await check_indexes(cluster, "items")


class CreateIndex(SchemaChange):
    name = "create index"
    change, is_applied = "CREATE INDEX CONCURRENTLY made ON items (touched, code)", HAS_INDEX
    faults = ("pause", "kill", "split")


class AddUnique(SchemaChange):
    name = "add unique"
    change, is_applied = "ALTER TABLE items ADD CONSTRAINT made UNIQUE (code)", HAS_CONSTRAINT
    inserted, conflicts = f"INSERT INTO items VALUES ({NEW_KEY}, 1)", True
    skipped = ()


class AddCheck(SchemaChange):
    name = "add check"
    change, is_applied = f"ALTER TABLE items ADD CONSTRAINT made CHECK (code < {NEW_KEY})", HAS_CONSTRAINT
    conflicts, faults = True, ("pause", "lost reply")


class FailingChange(SchemaChange):
    """A stored row violates the new index.  In `strict` mode the session has no table lock, whose loss would end it."""

    prepared = (f"UPDATE items SET code = 1 WHERE id = {ROWS}",)
    change, is_applied = "CREATE UNIQUE INDEX CONCURRENTLY made ON items (code)", HAS_INDEX
    holds, errors = "SELECT false", ("23505",)

    async def set_up(self, cluster: Cluster) -> None:
        await super().set_up(cluster)
        await cluster.operator.run("SET isolation_mode = 'strict'")


class Forgotten(FailingChange):
    """Others delete the job's row as soon as the job has ended, as they do after a hundred later ones."""

    name = "failing change, forgotten"
    faults, replaced_s = ("pause", "cut off"), 20.0

    def install(self, patch: pytest.MonkeyPatch) -> None:
        super().install(patch)
        patch.setattr(schema_jobs, "KEPT_MAX", 0)


class ResumedWhileUndone(FailingChange):
    """The former node goes on, and overtakes the next one, as soon as that has begun to undo the change."""

    name = "failing change, resumed"
    faults = ("pause", "cancel")

    def install(self, patch: pytest.MonkeyPatch) -> None:
        super().install(patch)
        self.is_undoing, self.is_overtaken = trio.Event(), trio.Event()
        advance, write = OnlineChange._advance, Claim._write

        async def advance_late(change: OnlineChange) -> Any:
            if not change.has_client and change.state.phase is Phase.REVERTING:
                self.is_undoing.set()
                await self.is_overtaken.wait()
            return await advance(change)

        async def write_late(claim: Claim, *arguments: Any, **options: Any) -> Any:
            """Delay the heartbeats, by which the former node would learn that it was replaced."""
            if self.is_undoing.is_set():
                await self.is_overtaken.wait()
            return await write(claim, *arguments, **options)

        patch.setattr(OnlineChange, "_advance", advance_late)
        patch.setattr(Claim, "_write", write_late)

    async def operate(self, cluster: Cluster) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.release_soon)
            await super().operate(cluster)
            self.is_overtaken.set()
            nursery.cancel_scope.cancel()

    async def release_soon(self) -> None:
        await self.is_undoing.wait()
        await trio.sleep(2 * schema_jobs.BEAT_S)
        self.is_overtaken.set()

    async def wait_replaced(self, cluster: Cluster) -> None:
        with trio.move_on_after(self.replaced_s):
            await self.is_undoing.wait()


class AddForeignKey(SchemaChange):
    name = "add foreign key"
    prepared = ("CREATE TABLE codes (code int PRIMARY KEY)", "INSERT INTO codes SELECT code FROM items")
    change, is_applied = "ALTER TABLE items ADD CONSTRAINT made FOREIGN KEY (code) REFERENCES codes", HAS_CONSTRAINT
    conflicts, faults = True, ("pause", "kill", "cancel")


class AddColumn(SchemaChange):
    name = "add column"
    change = "ALTER TABLE items ADD number serial"
    is_applied = HAS_COLUMN.format("number", "attnotnull")
    holds = "SELECT count(DISTINCT number) = count(*) FROM items"
    skipped = (*OF_ALL_CHANGES, "commit_change", "catalog renew", "Scan")

    async def check(self, cluster: Cluster) -> None:
        await super().check(cluster)
        if await cluster.run("SELECT count(*) = 1 FROM pg_sequences") != await cluster.run(self.is_applied):
            raise Violation("the column and its sequence do not exist together")


class DropColumn(SchemaChange):
    name = "drop column"
    prepared = ("ALTER TABLE items ADD spare int DEFAULT 1", "CREATE INDEX ON items (spare)")
    change, is_applied = "ALTER TABLE items DROP spare", HAS_COLUMN.format("spare", "true").replace("= 1", "= 0")
    holds = "SELECT count(*) = 1 FROM pg_indexes WHERE tablename = 'items'"
    faults = ("pause", "kill", "cancel")


class AlterType(SchemaChange):
    """A job runs the statement in one transaction."""

    name = "alter type"
    prepared = ("CREATE INDEX ON items (code)",)
    change = "ALTER TABLE items ALTER code TYPE numeric USING code + 0.5"
    is_applied = HAS_COLUMN.format("code", "atttypid = 'numeric'::regtype")
    holds = f"SELECT bool_and(code = id + 0.5) FROM items WHERE id <= {ROWS}"


class ChangeInBlock(SchemaChange):
    name = "changes in a block"
    change = "BEGIN; ALTER TABLE items ADD twice int; UPDATE items SET twice = 2 * id; CREATE INDEX made ON items (twice); COMMIT"
    is_applied = HAS_INDEX
    holds = f"SELECT bool_and(twice IS NOT DISTINCT FROM 2 * id) FROM items WHERE id <= {ROWS}"


class ChangeInOneCommit(AddUnique):
    name = "change in one commit"

    def install(self, patch: pytest.MonkeyPatch) -> None:
        """With the product's limits, the table is small."""


SUBJECTS = (
    CreateIndex,
    AddUnique,
    AddCheck,
    Forgotten,
    ResumedWhileUndone,
    AddForeignKey,
    AddColumn,
    DropColumn,
    AlterType,
    ChangeInBlock,
    ChangeInOneCommit,
)
