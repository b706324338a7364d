"""A statement whose job another node has adopted reports what has happened to the table, and does not disturb that node."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest

from dsdb.sql.catalog import leases
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.catalog.jobs.schema_jobs import SchemaJob
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.errors import SerializationError, SqlError
from tests.sql.ddl.abandoned_jobs import REWRITE, job_of, table_of, take_over
from tests.sql.ddl.two_gateways import Client, run

CHANGES = [
    "CREATE INDEX new ON t (b)",
    "ALTER TABLE t ADD CHECK (id > -1)",
    "ALTER TABLE t ALTER id TYPE BIGINT",
    "ALTER TABLE t ALTER a TYPE NUMERIC",
    "ALTER TABLE t ADD c FLOAT8 DEFAULT random()",
    REWRITE,
]


def before_first_step(monkeypatch: pytest.MonkeyPatch, act: Callable[[], Awaitable[None]]) -> None:
    """Call a function once, while the statement's node is about to begin its job."""
    run_job = OnlineChange.run

    async def act_and_run(change: OnlineChange) -> None:
        monkeypatch.setattr(OnlineChange, "run", run_job)
        await act()
        await run_job(change)

    monkeypatch.setattr(OnlineChange, "run", act_and_run)


async def adopt(client: Client, **fields: object) -> SchemaJob:
    services = client.database.services
    claim = Claim(await job_of(client), services.catalogs.node_id, services.begin)
    assert await claim.take(lambda _: fields)
    return claim.row


async def end_and_forget(client: Client, *, is_cancelled: bool) -> None:
    """Adopt the last job, lead it to its end, and delete its row, as a hundred later jobs would."""
    job = await adopt(client, is_cancelled=is_cancelled)
    with suppress(SqlError):
        await take_over(client)
    txn = client.database.services.begin()
    txn.delete(job.key)
    await txn.commit()


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("is_undone", [True, False], ids=["undone", "completed"])
def test_the_table_tells_the_outcome_of_a_job_that_is_gone(change: str, is_undone: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        async def meanwhile() -> None:
            await end_and_forget(two, is_cancelled=is_undone)
            await two.run("ALTER TABLE t ADD later INT")

        before_first_step(monkeypatch, meanwhile)
        if is_undone:
            assert (await one.fail(change)).sqlstate == "40001"
        await one.run(change)

    run(scenario)


@pytest.mark.parametrize("later", ["DROP TABLE t", "ALTER TABLE t ALTER a TYPE FLOAT8"])
def test_the_outcome_is_unknown_if_later_changes_hide_it(later: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        async def meanwhile() -> None:
            await end_and_forget(two, is_cancelled=False)
            await two.run(later)

        before_first_step(monkeypatch, meanwhile)
        assert (await one.fail(REWRITE)).sqlstate == "40003"

    run(scenario)


def test_an_error_of_the_former_node_does_not_undo_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    do_all, advance = OnlineChange._do_all, OnlineChange._advance

    async def scenario(one: Client, two: Client) -> None:
        async def let_the_other_finish(change: OnlineChange) -> Any:
            monkeypatch.setattr(OnlineChange, "_advance", advance)
            position = await advance(change)
            await take_over(two)
            return position

        async def fail_after_adoption(*_: Any) -> None:
            monkeypatch.setattr(OnlineChange, "_do_all", do_all)
            monkeypatch.setattr(OnlineChange, "_advance", let_the_other_finish)
            await adopt(two)
            raise SerializationError("the other node has changed the table")

        monkeypatch.setattr(OnlineChange, "_do_all", fail_after_adoption)
        await one.run(REWRITE)
        assert await two.run("SELECT pg_typeof(a)::text FROM t LIMIT 1") == [("numeric",)]

    run(scenario)


def test_a_commit_whose_barrier_was_lifted_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    raise_barriers = leases.CatalogLeases.raise_barriers

    async def scenario(one: Client, two: Client) -> None:
        async def raise_and_lose(catalogs: leases.CatalogLeases, tables: Any, owner: bytes) -> Any:
            until = await raise_barriers(catalogs, tables, owner)
            await two.database.catalogs.lift_barriers(owner)
            return until

        monkeypatch.setattr(leases, "PROMISED_TABLES_MAX", 0)
        monkeypatch.setattr(leases.CatalogLeases, "raise_barriers", raise_and_lose)
        before = await table_of(one)
        assert (await one.fail(f"BEGIN; {REWRITE}; COMMIT")).sqlstate == "40001"
        assert await table_of(two) == before

    run(scenario)
