"""Jobs of schema changes: rewrites are jobs too, and a job that cannot succeed is undone."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import msgspec
import pytest
import trio

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.catalog.jobs.schema_jobs import JobState, put_job
from dsdb.sql.ddl.core.locks import JobLocks
from dsdb.sql.ddl.tables import rewrite
from dsdb.sql.ddl.tables.online import job_versions, online_change
from dsdb.sql.ddl.tables.online.job_versions import begin_change
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.ddl.tables.online.statement_job import StatementJob
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.errors import ForeignKeyViolationError, SqlError
from dsdb.sql.ports.transactions import RangeUnavailableError
from tests.sql.ddl.abandoned_jobs import REWRITE, abandon, job_of, table_of, take_over
from tests.sql.ddl.two_gateways import Client, run

_replace = msgspec.structs.replace


def after_copying(monkeypatch: pytest.MonkeyPatch, act: Callable[[], Awaitable[None]]) -> None:
    """Call a function once, when a rewrite has written its rows."""
    fill = rewrite.Load.fill

    async def write_and_act(*arguments: Any, **options: Any) -> None:
        monkeypatch.setattr(rewrite.Load, "fill", fill)
        await fill(*arguments, **options)
        await act()

    monkeypatch.setattr(rewrite.Load, "fill", write_and_act)


def test_a_rewrite_goes_on_at_another_node_with_its_settings_and_behind_no_old_barrier() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run("SET app.step = '100'")
        await abandon("ALTER TABLE t ALTER a TYPE NUMERIC USING a + current_setting('app.step')::INT", one, two)
        await one.database.catalogs.raise_barriers([await table_of(one)], b"its transaction")
        await take_over(two)
        assert await two.run("SELECT id FROM t WHERE a = 103 AND id < 10 ORDER BY id") == [(3,), (8,)]
        assert (await job_of(two)).state is JobState.SUCCEEDED
        assert await two.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


def test_a_conversion_keeps_its_time_zone_at_another_node() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run("ALTER TABLE t ADD at TIMESTAMP DEFAULT '2020-03-01'; SET TIME ZONE 'Asia/Tokyo'")
        await abandon("ALTER TABLE t ALTER at TYPE TIMESTAMPTZ", one, two)
        await take_over(two)
        assert await two.run("SELECT DISTINCT at::text FROM t") == [("2020-02-29 15:00:00+00",)]

    run(scenario)


def test_a_rewrite_that_two_nodes_run_takes_effect_once() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await abandon("ALTER TABLE t ALTER a TYPE INT USING a + 100", one, two)
        job, [pending] = await job_of(one), (await table_of(one)).pending
        await take_over(two)
        assert pending.whole is not None
        with pytest.raises(SqlError, match="has ended"):
            await StatementJob(job, pending.whole, lambda: job, lambda _: None).run("defaultdb", one.database.services)
        assert await two.run("SELECT max(a) FROM t") == [(104,)]

    run(scenario)


@pytest.mark.parametrize("meanwhile", ["SELECT 1", "TRUNCATE t"])
def test_a_statement_fails_if_another_node_has_begun_to_undo_its_change(meanwhile: str, monkeypatch: pytest.MonkeyPatch) -> None:
    do_all, advance = OnlineChange._do_all, OnlineChange._advance

    async def scenario(one: Client, two: Client) -> None:
        async def after_the_other_node(change: OnlineChange, *arguments: Any) -> None:
            if not change.has_client:
                await do_all(change, *arguments)
                return
            with other_node:
                await take_over(two)
            await two.run(meanwhile)

        async def stop_when_reverting(change: OnlineChange) -> Any:
            position = await advance(change)
            if not change.has_client and position.table.pending[0].is_reverting:
                other_node.cancel()
                await trio.lowlevel.checkpoint()
            return position

        other_node = trio.CancelScope()
        monkeypatch.setattr(OnlineChange, "_do_all", after_the_other_node)
        monkeypatch.setattr(OnlineChange, "_advance", stop_when_reverting)
        assert (await one.fail("ALTER TABLE t ADD UNIQUE (a) DEFERRABLE")).sqlstate == "23505"
        assert other_node.cancelled_caught
        assert [index.name for index in (await table_of(one)).indexes] == ["old", "old_unique"]

    run(scenario)


def test_a_change_goes_on_after_an_outage_during_its_request_for_locks(monkeypatch: pytest.MonkeyPatch) -> None:
    take = JobLocks.take

    async def fail_once(_: JobLocks) -> None:
        monkeypatch.setattr(JobLocks, "take", take)
        raise RangeUnavailableError("no quorum")

    async def scenario(one: Client, two: Client) -> None:
        monkeypatch.setattr(JobLocks, "take", fail_once)
        await one.run("CREATE UNIQUE INDEX new ON t (b, id)")
        assert JobLocks.take is take
        assert "new" in [index.name for index in (await table_of(two)).indexes]

    run(scenario)


def test_the_outcome_of_an_adopted_change_is_unknown_during_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    do_all = OnlineChange._do_all

    async def unreachable(*_: Any) -> None:
        raise RangeUnavailableError("no quorum")

    async def scenario(one: Client, two: Client) -> None:
        async def leave_to_the_other_node(*_: Any) -> None:
            monkeypatch.setattr(OnlineChange, "_do_all", do_all)
            await take_over(two)
            monkeypatch.setattr(online_change, "schema_job", unreachable)

        monkeypatch.setattr(OnlineChange, "_do_all", leave_to_the_other_node)
        assert (await one.fail("CREATE INDEX new ON t (b)")).sqlstate == "40003"

    run(scenario)


def test_one_node_adopts_a_job_and_its_former_owner_stops() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await abandon(REWRITE, one, two)
        job, begin = await job_of(one), one.database.services.begin
        former, first, second = Claim(job, job.node_id, begin), Claim(job, 8, begin), Claim(job, 9, begin)
        assert not await first.take(lambda _: None)
        assert await first.take(lambda _: {})
        assert not await second.take(lambda _: {})
        await former.keep(0.001)
        await former.release()
        assert former.scope.cancel_called
        assert await job_of(one) == first.row

        late = Claim(first.row, 9, begin)
        await first.store()
        assert not await late.take(lambda _: {}), "the owner has written a heartbeat since"

    run(scenario)


def test_a_rewrite_is_listed_and_can_be_cancelled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(online_change, "BEAT_S", 0.01)

    async def scenario(one: Client, two: Client) -> None:
        async def cancel() -> None:
            while (job := await job_of(two)).rows < 100:  # noqa: ASYNC110  # a heartbeat writes the row
                await trio.sleep(0.01)
            assert (job.statement, job.state) == (REWRITE, JobState.RUNNING)
            txn = two.database.services.begin()
            put_job(txn, _replace(job, is_cancelled=True))
            await txn.commit()
            await trio.sleep_forever()

        before = await table_of(one)
        after_copying(monkeypatch, cancel)
        assert (await one.fail(REWRITE)).sqlstate == "57014"
        assert (await job_of(two)).state is JobState.CANCELLED
        assert _replace(await table_of(one), version=before.version) == before

    run(scenario)


def test_a_cancel_that_comes_during_the_last_commit_does_not_fail_the_statement(monkeypatch: pytest.MonkeyPatch) -> None:
    edit = OnlineChange._edit

    async def scenario(one: Client, two: Client) -> None:
        async def edit_and_cancel(change: OnlineChange, editor: CatalogEditor) -> Any:
            move = await edit(change, editor)
            if not move.table.pending:
                monkeypatch.setattr(OnlineChange, "_edit", edit)
                change._on_heartbeat(_replace(await job_of(two), is_cancelled=True))
            return move

        monkeypatch.setattr(OnlineChange, "_edit", edit_and_cancel)
        await one.run("CREATE INDEX CONCURRENTLY new ON t (b)")
        assert OnlineChange._edit is edit
        assert "new" in [index.name for index in (await table_of(two)).indexes]

    run(scenario)


def test_a_rewrite_goes_on_after_truncate() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await abandon(REWRITE, one, two)
        await two.run("TRUNCATE t; INSERT INTO t VALUES (1, 1, 'x')")
        await take_over(two)
        assert await two.run("SELECT a FROM t") == [(101,)]

    run(scenario)


def test_a_table_is_dropped_during_its_job_by_a_session_with_a_temporary_table() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await abandon("CREATE INDEX ON t (gone)", one, two)
        await two.run("CREATE TEMP TABLE scratch (a INT); SET lock_timeout = 100; DROP TABLE t")
        assert (await two.fail("SELECT * FROM t")).sqlstate == "42P01"

    run(scenario)


@pytest.mark.parametrize("broken", [(TableWork, "do"), (job_versions, "can_coexist")], ids=["in work", "between versions"])
def test_a_job_that_meets_a_bug_is_undone(broken: tuple[Any, str], monkeypatch: pytest.MonkeyPatch) -> None:
    working = getattr(*broken)

    def fail_with_index(*arguments: Any) -> Any:
        if broken[0] is TableWork or _rises(*arguments):
            raise ZeroDivisionError
        return working(*arguments)

    async def scenario(one: Client, two: Client) -> None:
        await abandon("CREATE INDEX i ON t (gone)", one, two)
        monkeypatch.setattr(*broken, fail_with_index)
        with pytest.raises(SqlError, match="internal error"):
            await take_over(two)
        assert (await job_of(two)).state is JobState.FAILED
        table = await table_of(two)
        assert (table.pending, [index.name for index in table.indexes]) == ((), ["old", "old_unique"])

    run(scenario)


def _rises(old: TableDescriptor, new: TableDescriptor) -> bool:
    return old.indexes[-1].name == new.indexes[-1].name == "i" and old.indexes[-1].state < new.indexes[-1].state


@pytest.mark.parametrize(("parent", "state"), [(1, JobState.SUCCEEDED), (999, JobState.FAILED)])
def test_a_job_that_86c58855_left_with_a_foreign_key_before_its_index_ends(parent: int, state: JobState) -> None:
    async def scenario(one: Client, two: Client) -> None:
        async def begin(editor: CatalogEditor) -> None:
            old = editor.catalog.tables(1)[0]
            index = IndexDescriptor(index_id=old.next_index_id, name="u", columns=(IndexColumn(2),), is_constraint=True)
            key = ForeignKeyDescriptor(name="f", columns=(4,), parent_id=old.table_id, parent_columns=(2,))
            new = _replace(old, indexes=(*old.indexes, index), foreign_keys=(key,), next_index_id=old.next_index_id + 1)
            begin_change(editor, old, new, "ALTER TABLE t ADD UNIQUE (a), ADD FOREIGN KEY …", one.database.services)
            _, first_step = editor.changes["table", old.table_id]
            editor.replace_table(old, _replace(first_step, foreign_keys=(_replace(key, is_valid=False),)))

        await one.run("UPDATE t SET a = id")
        await one.database.catalogs.change(begin, committed=lambda: None)
        await one.run(f"INSERT INTO t VALUES (101, 101, 'new', {parent})")
        with suppress(ForeignKeyViolationError):
            await take_over(one)
        table = await table_of(one)
        assert ((await job_of(one)).state, table.pending) == (state, ())
        assert [key.is_valid for key in table.foreign_keys] == ([True] if state is JobState.SUCCEEDED else [])
        await one.run("DELETE FROM t WHERE id = 101")

    run(scenario)
