"""Online changes of a table: at every version, statements run at a node that has it and at one that still has the version before."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from typing import Any

import pytest
import trio

from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.catalog.jobs.schema_jobs import schema_jobs
from dsdb.sql.catalog.leases import BARRIER_MS
from dsdb.sql.ddl.tables.online import index_backfill, online_change
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.errors import SerializationError, SqlError, UnknownOutcomeError
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.sql.statements.transactions.schema_barriers import barring_tables
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from tests.sql.conformance import telling
from tests.sql.ddl.two_gateways import CHANGES, Client, at_each_version, run


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let changes be undone whole also on a busy machine."""
    monkeypatch.setattr(online_change, "FINISH_S", 60.0)


class Writers:
    """Sessions at both nodes that change rows.  rows: what the table must contain."""

    def __init__(self, one: Client, two: Client) -> None:
        self.clients = [Client(one.database), Client(two.database)]
        self.rows = {i: (i % 5, f"b{i}") for i in range(1, 101)}
        self.next_id = 101
        self.versions = 0

    async def write(self, _: int) -> None:
        """Insert, update and delete rows at both nodes, also rows that the other node has written."""
        self.versions += 1
        for client in self.clients:
            new, changed, deleted = self.next_id, sorted(self.rows)[3], sorted(self.rows)[1]
            self.next_id += 1
            await client.run(f"INSERT INTO t (id, a, b) VALUES ({new}, {new % 7}, 'n{new}')")
            self.rows[new] = (new % 7, f"n{new}")
            for key, old in ((changed, "b"), (new - 1, "m")):
                if key in self.rows:
                    self.rows[key] = (self.rows[key][0] + 1, f"{old}{key} {self.versions}")
                    await client.run(f"UPDATE t SET a = a + 1, b = '{old}{key} {self.versions}' WHERE id = {key}")
            del self.rows[deleted]
            await client.run(f"DELETE FROM t WHERE id = {deleted}")

    async def check(self) -> None:
        """Check that the table has the rows, and that all indexes agree with it."""
        for client in self.clients:
            assert await client.run("SELECT id, a, b FROM t ORDER BY id") == [(key, *values) for key, values in sorted(self.rows.items())]
            assert await client.run("SHOW CONSISTENCY FROM INDEXES") == []


@pytest.mark.long
@pytest.mark.parametrize("change", CHANGES)
def test_statements_of_two_versions_leave_right_rows_and_entries(change: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        writers = Writers(one, two)
        at_each_version(one, two, writers.write)
        await one.run(change)
        assert writers.versions, "the change had versions"
        await writers.check()
        assert (await one.database.catalogs.acquire()).table(1, "t").pending == ()  # type: ignore[union-attr]

    run(scenario)


@pytest.mark.parametrize("version", [1, 4])
@pytest.mark.parametrize("change", [CHANGES[3], CHANGES[7], CHANGES[8], "ALTER TABLE t ALTER gone TYPE TEXT"])
def test_a_change_that_is_cancelled_at_any_version_is_undone_or_complete(change: str, version: int) -> None:
    async def scenario(one: Client, two: Client) -> None:
        writers = Writers(one, two)
        columns = await one.run("SHOW COLUMNS FROM t")
        indexes = await one.run("SHOW INDEXES FROM t")

        async def write_or_cancel(number: int) -> None:
            await writers.write(number)
            if writers.versions == version:
                scope.cancel()

        at_each_version(one, two, write_or_cancel)
        with trio.CancelScope() as scope:
            await one.run(change)
        await writers.check()
        assert (await one.database.catalogs.acquire()).table(1, "t").pending == ()  # type: ignore[union-attr]
        if scope.cancelled_caught and not one.state.has_committed:
            assert await two.run("SHOW COLUMNS FROM t") == columns
            assert await two.run("SHOW INDEXES FROM t") == indexes
            assert [row[1] for row in await two.run("SHOW SEQUENCES")] == []
            one.database.catalogs._notify = telling(two.database.catalogs)
            await one.run(change)
            await writers.check()

    run(scenario)


def test_a_change_is_not_undone_because_its_rows_cannot_be_reached_for_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index_backfill, "LOADED_ROWS_MIN", 10)

    async def scenario(one: Client, two: Client) -> None:
        run, failures = one.database.runner.run, 2

        def run_or_fail(*arguments: Any, **options: Any) -> Any:
            nonlocal failures
            if failures:
                failures -= 1
                raise RangeUnavailableError("range 2 has no leader now")
            return run(*arguments, **options)

        one.database.runner.run = run_or_fail  # type: ignore[method-assign]
        await one.run("CREATE INDEX i ON t (a)")
        assert failures == 0
        assert await two.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


def test_a_change_whose_node_stops_goes_on_at_another_one() -> None:
    async def scenario(one: Client, two: Client) -> None:
        async def stop(_: int) -> None:
            one.database.services.is_stopping = True
            scope.cancel()

        at_each_version(one, two, stop)
        with trio.CancelScope() as scope, pytest.raises(UnknownOutcomeError):
            await one.run("CREATE INDEX i ON t (a)")
        services = two.database.services
        await two.database.catalogs.renew()
        [job] = await schema_jobs(services.begin())
        await OnlineChange(Claim(job, 2, services.begin), services, client=None, committed=lambda: None).run()
        assert "i" in [row[1] for row in await two.run("SHOW INDEXES FROM t")]
        assert await two.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


@pytest.mark.parametrize(
    ("change", "sqlstate", "message"),
    [
        ("CREATE UNIQUE INDEX i ON t (a)", "23505", 'could not create unique index "i"'),
        ("ALTER TABLE t ADD c INT, ADD CHECK (id <> 50)", "23514", 'check constraint "t_id_check" of relation "t" is violated by some row'),
        ("ALTER TABLE t ALTER gone TYPE TEXT USING (gone / (id - 50))::TEXT", "22012", "division by zero"),
        ("ALTER TABLE t ALTER gone TYPE TEXT USING nullif(id, 50)::TEXT", "23502", 'column "gone" of relation "t" contains null values'),
        ("ALTER TABLE t ALTER a TYPE NUMERIC USING 1 / (id - 50)", "22012", "division by zero"),
        ("ALTER TABLE t DROP gone, ADD c INT NOT NULL", "23502", 'column "c" of relation "t" contains null values'),
    ],
)
def test_a_change_that_fails_is_undone(change: str, sqlstate: str, message: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        writers = Writers(one, two)
        columns = await one.run("SHOW COLUMNS FROM t")
        at_each_version(one, two, writers.write)
        error = await one.fail(change)
        assert (error.sqlstate, error.message) == (sqlstate, message)
        assert await two.run("SHOW COLUMNS FROM t") == columns
        await writers.check()

    run(scenario)


def test_the_log_names_the_statement_and_the_duplicate_key(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "dsdb.jobs")

    async def scenario(one: Client, two: Client) -> None:
        await one.run("UPDATE t SET a = 7")
        await one.fail("CREATE UNIQUE INDEX i\nON t (a)")
        begin, end = (message.partition(" ")[2].partition(" ")[2].partition(" ")[2] for message in caplog.messages[-2:])
        assert begin == "begins: CREATE UNIQUE INDEX i ON t (a)"
        assert end == 'has failed: could not create unique index "i": Key (a)=(7) is duplicated.'

    run(scenario)


def test_a_unique_index_refuses_duplicates_that_come_while_it_is_built_only_if_they_are_some() -> None:
    async def scenario(one: Client, two: Client) -> None:
        refused: list[str] = []

        async def write(_: int) -> None:
            # The value moves from row to row, and is never there twice.
            for client in (Client(one.database), Client(two.database)):
                try:
                    await client.run("BEGIN; DELETE FROM t WHERE a = 77; INSERT INTO t VALUES (1000, 77, 'x'); COMMIT")
                    await client.run("UPDATE t SET a = 78 WHERE id = 1000; UPDATE t SET a = 77, id = 1001 WHERE id = 1000")
                    await client.run("DELETE FROM t WHERE id = 1001")
                except SqlError as error:
                    refused.append(error.message)

        await one.run("UPDATE t SET a = id + 100")
        at_each_version(one, two, write)
        await one.run("CREATE UNIQUE INDEX i ON t (a)")
        assert refused == []
        assert (await two.fail("INSERT INTO t VALUES (1000, 150, 'y')")).sqlstate == "23505"

    run(scenario)


@pytest.mark.long
@pytest.mark.parametrize(
    ("new_type", "shown"),
    [
        ("TEXT", str),
        ("DECIMAL(6, 2)", lambda value: Decimal(value).quantize(Decimal("0.01"))),
        ("BIGINT USING gone * 100 + 1", lambda value: value * 100 + 1),
    ],
)
def test_a_column_loses_no_write_while_its_type_changes(new_type: str, shown: Callable[[int], object]) -> None:
    async def scenario(one: Client, two: Client) -> None:
        written = dict.fromkeys(range(1, 101), 1)
        opened: list[tuple[Client, int]] = []

        async def write(_: int) -> None:
            # When the change is complete, nothing is computed from the value any more.
            for client in (Client(one.database), Client(two.database)):
                if not any(column[:2] == ("gone", "integer") for column in await client.run("SHOW COLUMNS FROM t")):
                    continue
                new, value = len(written) + 1, len(written) % 7
                await client.run(f"INSERT INTO t VALUES ({new}, 1, 'n{new}', {value}); UPDATE t SET gone = {value} WHERE id = {new - 50}")
                written[new] = written[new - 50] = value
                late = 1000 + new
                opened.append((client, late))
                await client.run(f"BEGIN; INSERT INTO t VALUES ({late}, 1, 'n{late}', 5)")

        at_each_version(one, two, write)
        await one.run(f"ALTER TABLE t ALTER gone TYPE {new_type}")
        for client, late in opened:
            with suppress(SerializationError):
                await client.run("COMMIT")
                written[late] = 5
        assert len(opened) > 4, "others wrote beside the change"
        for client in (one, two):
            assert dict(await client.run("SELECT id, gone FROM t")) == {key: shown(value) for key, value in written.items()}
        [(_, _, is_nullable, default, _)] = [column for column in await two.run("SHOW COLUMNS FROM t") if column[0] == "gone"]
        assert (is_nullable, default) == (False, "1")

    run(scenario)


@pytest.mark.parametrize("change", ["ALTER TABLE t ALTER b TYPE VARCHAR(50)", "ALTER TABLE t DROP CONSTRAINT t_pkey"])
def test_a_table_is_written_again_although_others_never_stop_writing(change: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        writers, is_over = Writers(one, two), False

        async def write() -> None:
            while not is_over:
                await writers.write(0)
                await trio.lowlevel.checkpoint()  # the statements of a local database never wait

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await one.run(change)
            is_over = True
        assert writers.versions > 1, "they wrote meanwhile"
        await writers.check()
        assert (await one.database.catalogs.acquire()).barriers == {}

    run(scenario)


def test_a_table_stays_closed_longer_than_the_time_limit_of_its_barrier(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        catalogs, store = one.database.catalogs, one.database.store
        catalog = await catalogs.acquire()
        catalogs.release(catalog.edition)
        [table] = catalog.tables(1)

        async def use() -> None:
            async with barring_tables([table], b"owner", catalogs):
                for _ in range(3):
                    store.clock = Timestamp(store.clock + from_milliseconds(BARRIER_MS // 2))
                    limit = store.clock + from_milliseconds(BARRIER_MS)
                    while True:
                        if (await load_catalog(store.begin())).barriers[table.table_id].until >= limit:
                            break
                        await trio.sleep(0.001)
                await one.run("SELECT no_such_column")

        with pytest.raises(SqlError, match="no_such_column"):
            await use()
        assert (await load_catalog(store.begin())).barriers == {}

    monkeypatch.setattr("dsdb.sql.statements.transactions.schema_barriers.EXTEND_S", 0.001)
    run(scenario)


@pytest.mark.parametrize("option", ["", "CONCURRENTLY"])
def test_a_duplicate_key_names_the_functions_of_its_index_as_users_do(option: str) -> None:
    async def scenario(one: Client, _: Client) -> None:
        await one.run("CREATE FUNCTION half(int) RETURNS int IMMUTABLE RETURN $1 / 2")
        with pytest.raises(SqlError) as old_rows:
            await one.run(f"CREATE UNIQUE INDEX {option} ON t (half(id))")
        assert old_rows.value.detail.startswith("Key (public.half(id))=(")
        await one.run("DELETE FROM t WHERE id % 2 = 1")
        await one.run(f"CREATE UNIQUE INDEX {option} ON t (half(id))")
        with pytest.raises(SqlError) as new_row:
            await one.run("INSERT INTO t (id) VALUES (3)")
        assert new_row.value.detail == "Key (public.half(id))=(1) already exists."

    run(scenario)
