"""Schema changes beside a running statement: they wait only if they concern it, and it commits nothing under an outdated table."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.session.context import catalog_moves
from dsdb.sql.table.table_rows import Row
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from tests.sql.conformance import telling
from tests.sql.ddl.two_gateways import CHANGES, PATIENCE_S, Client, run
from tests.sql.local_txn import LocalTransaction

LEASE_MS = 3_600_000
"""Of the nodes in these tests."""
LOOKS = 5
"""A change counts as waiting after the statement's node has looked so often whether the lease of one old edition has ended."""
FIRST_READ, LOCK, END, COMMIT = "read_timestamp", "get_locked", "wait_for_large", "commit"
"""Methods of a transaction, before which a statement can be paused."""
OTHER = "CREATE TABLE other (id INT PRIMARY KEY, a INT); CREATE INDEX other_a ON other (a); INSERT INTO other VALUES (1, 1)"
UNRELATED = "CREATE DATABASE d; CREATE TABLE new (id SERIAL); CREATE INDEX ON other (id, a); DROP DATABASE d"
UPDATE = "UPDATE t SET a = a + 10 WHERE id = 1"
READS_OTHER = (
    "CREATE FUNCTION f(n INT) RETURNS INT STABLE LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT max(id) FROM other WHERE a = n); END$$"
)


@pytest.fixture(autouse=True)
def long_grace(monkeypatch: pytest.MonkeyPatch) -> None:
    """A pause of the machine must not end the time for which a change waits for a statement."""
    monkeypatch.setattr(catalog_moves, "GRACE_S", PATIENCE_S)


class Paused:
    """Statements that stop when their transaction first calls one of its methods."""

    def __init__(self, client: Client, method: str) -> None:
        self.client, self.method = client, method
        self.has_stopped, self.may_go, self.has_ended = trio.Event(), trio.Event(), trio.Event()
        self.attempts = 0
        self.outcome: list[Row] | SqlError = []

    async def run(self, text: str) -> None:
        services = self.client.database.services
        begin = services.begin

        def counted(**options: Any) -> LocalTransaction:
            txn = begin(**options)
            self.attempts += 1
            setattr(txn, self.method, self._stopping(getattr(txn, self.method)))
            return txn

        services.begin = counted
        try:
            self.outcome = await self.client.run(text)
        except SqlError as error:
            self.outcome = error
        finally:
            services.begin = begin
            self.has_ended.set()

    def _stopping(self, method: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        async def stop(*arguments: Any, **options: Any) -> Any:
            self.has_stopped.set()
            await self.may_go.wait()
            return await method(*arguments, **options)

        return stop

    async def delays(self, change: Callable[[], Awaitable[object]], meanwhile: Callable[[], Awaitable[None]] | None = None) -> bool:
        """Run a change, and tell whether it waits for the statement.  If so, call `meanwhile`, which by default lets the statement go."""
        catalogs, is_done = self.client.database.catalogs, trio.Event()

        async def run_change() -> None:
            await change()
            is_done.set()

        def look(now: Timestamp) -> None:
            type(catalogs)._forget_expired(catalogs, now)
            looks[catalogs._oldest_edition()] += 1

        looks, catalogs._forget_expired = Counter[int](), look
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_change)
            while not is_done.is_set() and looks[catalogs._oldest_edition()] < LOOKS:  # noqa: ASYNC110
                await trio.sleep(0.001)
            is_waiting = not is_done.is_set()
            if is_waiting:
                await meanwhile() if meanwhile else self.may_go.set()
        return is_waiting

    async def pass_lease(self) -> None:
        """Let more time pass than a lease lasts, while the statement's node keeps its own."""
        database = self.client.database
        for _ in range(3):
            database.store.clock = Timestamp(database.store.clock + from_milliseconds(LEASE_MS // 2))
            await database.catalogs.renew()


@asynccontextmanager
async def paused(client: Client, text: str, method: str) -> AsyncIterator[Paused]:
    """Keep statements paused while the body runs, and then let them end."""
    statement = Paused(client, method)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(statement.run, text)
        await statement.has_stopped.wait()
        yield statement
        statement.may_go.set()
    assert not client.database.catalogs._users
    assert not client.database.services.movable


def slow(*values: object) -> Any:
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.mark.parametrize(
    ("text", "method"),
    [
        (UPDATE, LOCK),
        slow(UPDATE, COMMIT),
        slow(UPDATE, END),
        slow("UPDATE t SET a = a + 10 WHERE b = 'b1'", FIRST_READ),
        slow(f"BEGIN; {UPDATE}; COMMIT", LOCK),
        slow("BEGIN; UPDATE t SET a = a + 10 WHERE b = 'b1'; COMMIT", FIRST_READ),
        slow(f"SET isolation_mode = postgres; BEGIN; SELECT a FROM t WHERE false; {UPDATE}; COMMIT", LOCK),
        slow(f"SET isolation_mode = postgres; BEGIN ISOLATION LEVEL REPEATABLE READ; {UPDATE}; COMMIT", LOCK),
    ],
)
def test_changes_of_other_objects_neither_wait_for_a_write_nor_repeat_it(text: str, method: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(OTHER)
        async with paused(two, text, method) as statement:
            before = statement.attempts
            assert not await statement.delays(lambda: one.run(UNRELATED))
            if method != COMMIT:
                await statement.pass_lease()
        assert (statement.outcome, statement.attempts) == ([], before)
        assert await one.run("SELECT a FROM t WHERE id = 1") == [(11,)]

    run(scenario)


CASCADE = (
    "CREATE TABLE child (id INT PRIMARY KEY REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1);"
    "CREATE TABLE last (id INT PRIMARY KEY REFERENCES child ON DELETE CASCADE, a INT); INSERT INTO last VALUES (1, 1)"
)
ENUM = "CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE u (m mood)"
TRIGGER = (
    "CREATE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NEW; END$$;"
    "CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION g()"
)


@pytest.mark.parametrize(
    ("before", "text", "change"),
    [
        (CASCADE, "DELETE FROM t WHERE id = 1", "CREATE INDEX ON last (a)"),
        slow(f"{OTHER}; {READS_OTHER}", "UPDATE t SET a = f(a) WHERE id = 1", "DROP INDEX other_a"),
        slow("CREATE VIEW v AS SELECT id, a FROM t", "UPDATE v SET a = 7 WHERE id = 1", "CREATE INDEX ON t (a)"),
        slow("CREATE VIEW v AS SELECT id, a FROM t", "UPDATE v SET a = 7 WHERE id = 1", "DROP VIEW v"),
        slow(OTHER, "UPDATE t SET a = 7 WHERE id IN (SELECT id FROM other)", "TRUNCATE other"),
        slow(OTHER, "DELETE FROM t WHERE id = 2", "CREATE TABLE child (id INT REFERENCES t)"),
        slow(OTHER, UPDATE, "BEGIN; SELECT count(*) FROM other; TRUNCATE t; COMMIT"),
        slow(OTHER, UPDATE, "BEGIN; LOCK TABLE t; COMMIT"),
        slow("CREATE TABLE u (id SERIAL)", "INSERT INTO u DEFAULT VALUES", "ALTER SEQUENCE u_id_seq INCREMENT 5"),
        slow(ENUM, "INSERT INTO u VALUES ('sad')", "ALTER TYPE mood ADD VALUE 'glad'"),
        slow("CREATE DOMAIN d AS INT; CREATE TABLE u (a d)", "INSERT INTO u VALUES (1)", "ALTER DOMAIN d ADD CHECK (VALUE < 5)"),
        slow(TRIGGER, UPDATE, "CREATE OR REPLACE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN OLD; END$$"),
    ],
)
def test_a_change_waits_for_a_write_that_reaches_its_object(before: str, text: str, change: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(before)
        async with paused(two, text, COMMIT) as statement:
            assert not await statement.delays(lambda: one.run("CREATE DATABASE d"))
            assert await statement.delays(lambda: one.run(change))
        assert statement.outcome == []
        assert await one.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


def test_a_change_waits_no_longer_than_a_lease_and_the_write_runs_again() -> None:
    async def scenario(one: Client, two: Client) -> None:
        async with paused(two, UPDATE, COMMIT) as statement:
            assert await statement.delays(lambda: one.run("CREATE INDEX ON t (a)"), statement.pass_lease)
        assert (statement.outcome, statement.attempts) == ([], 2)
        assert await one.run("SELECT id FROM t WHERE a = 11") == [(1,)]
        assert await one.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


@pytest.mark.parametrize("form", ["{}", slow("BEGIN; {}; COMMIT")])
def test_a_write_runs_again_if_its_function_finds_a_table_that_was_changed_meanwhile(form: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(f"{OTHER}; {READS_OTHER}")
        async with paused(two, form.format("UPDATE t SET a = f(a) WHERE id = 1"), FIRST_READ) as statement:
            assert not await statement.delays(lambda: one.run("TRUNCATE other; INSERT INTO other VALUES (7, 1)"))
        assert await one.run("SELECT a FROM t WHERE id = 1") == [(7,)]

    run(scenario)


@pytest.mark.long
def test_a_statement_that_runs_again_does_not_find_the_table_that_it_had_created() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run("CREATE FUNCTION f() RETURNS INT LANGUAGE sql AS 'UPDATE t SET a = 70 WHERE id = 1 RETURNING a'")
        await two.run("SET isolation_mode = postgres")
        async with paused(two, "CREATE TABLE made AS SELECT f()", LOCK) as statement:
            await statement.delays(lambda: one.run("CREATE INDEX ON t (id, a)"))
        assert not isinstance(statement.outcome, SqlError)
        assert await one.run("TABLE made") == [(70,)]

    run(scenario)


def test_a_write_takes_no_value_from_a_sequence_that_was_dropped_meanwhile() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run("CREATE SEQUENCE s")
        async with paused(two, "UPDATE t SET a = nextval('s') WHERE id = 1", FIRST_READ) as statement:
            assert not await statement.delays(lambda: one.run("DROP SEQUENCE s; CREATE SEQUENCE s START 50"))
        assert await one.run("SELECT a FROM t WHERE id = 1") == [(50,)]

    run(scenario)


def test_a_write_does_not_move_if_it_began_after_a_change_that_its_node_had_missed() -> None:
    async def scenario(one: Client, two: Client) -> None:
        function = "CREATE OR REPLACE FUNCTION {}() RETURNS INT STABLE LANGUAGE plpgsql AS $$BEGIN RETURN {}; END$$"
        await one.run(f"{function.format('inside', 1)}; {function.format('outside', 'inside()')}")
        store, one.database.catalogs._notify = one.database.store, telling()
        store.clock = Timestamp(store.clock + from_milliseconds(2 * LEASE_MS))
        await one.run(function.format("inside", 2))
        async with paused(two, "UPDATE t SET a = outside() WHERE id = 1", END):
            await two.database.catalogs.renew()
        assert await one.run("SELECT a FROM t WHERE id = 1") == [(2,)]

    run(scenario)


@pytest.mark.parametrize(
    ("first", "method", "found"),
    [
        slow("SELECT a FROM t WHERE id = 1", FIRST_READ, 7),
        slow("UPDATE t SET a = 2 WHERE b = 'b1'", LOCK, 1),
        slow("SAVEPOINT s; UPDATE t SET a = fails() WHERE id = 1", FIRST_READ, 7),
    ],
)
def test_a_transaction_uses_the_version_of_its_read_timestamp(first: str, method: str, found: int) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(f"{OTHER}; CREATE FUNCTION fails() RETURNS INT LANGUAGE plpgsql AS $$BEGIN PERFORM FROM t; RETURN 1 / 0; END$$")
        async with paused(two, f"BEGIN; {first}", method) as statement:
            assert not await statement.delays(lambda: one.run("TRUNCATE other; INSERT INTO other VALUES (7, 1); CREATE DATABASE d"))
        if isinstance(statement.outcome, SqlError):
            await two.run("ROLLBACK TO s")
        assert await two.run("SELECT id FROM other") == [(found,)]

    run(scenario)


@pytest.mark.long
@pytest.mark.parametrize("text", ["CREATE TABLE copy AS SELECT * FROM t", "REFRESH MATERIALIZED VIEW m", "INSERT INTO u SELECT id FROM t"])
def test_changes_of_other_objects_do_not_disturb_a_load(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(f"{OTHER}; CREATE MATERIALIZED VIEW m AS SELECT id FROM t; CREATE TABLE u (id INT PRIMARY KEY)")
        run_stage, statement = two.database.runner.run, Paused(two, END)

        async def stopping(*arguments: Any, **options: Any) -> AsyncIterator[Any]:
            assert not statement.may_go.is_set(), "the query runs once"
            statement.has_stopped.set()
            await statement.may_go.wait()
            async for batch in run_stage(*arguments, **options):
                yield batch

        monkeypatch.setattr(two.database.runner, "run", stopping)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(statement.run, f"SET executor = engine; {text}")
            await statement.has_stopped.wait()
            assert not await statement.delays(lambda: one.run(UNRELATED))
            await statement.pass_lease()
            statement.may_go.set()
        assert statement.outcome == []

    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 10)
    run(scenario)


@pytest.mark.long
@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("method", [FIRST_READ, END])
@pytest.mark.parametrize("change", CHANGES)
def test_a_write_that_has_moved_leaves_right_rows_and_entries(change: str, method: str, is_late: bool) -> None:
    async def scenario(one: Client, two: Client) -> None:
        async with paused(two, "UPDATE t SET a = a + 10, b = b || 'x' WHERE id < 50", method) as statement:
            assert not await statement.delays(lambda: one.run("CREATE DATABASE d; DROP DATABASE d"))
            assert await statement.delays(lambda: one.run(change), statement.pass_lease if is_late else None)
        assert statement.outcome == []
        rows = [(i, i % 5 + 10, f"b{i}x") if i < 50 else (i, i % 5, f"b{i}") for i in range(1, 101)]
        assert await one.run("SELECT id, a, b FROM t ORDER BY id") == rows
        assert await one.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


@pytest.mark.long
@pytest.mark.parametrize("change", CHANGES)
def test_a_write_whose_grace_ends_before_its_first_read_starts_again(change: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        async with paused(two, "UPDATE t SET a = a + 10 WHERE id < 50", FIRST_READ) as statement:
            await statement.delays(lambda: one.run(change))
        assert statement.outcome == []
        assert await one.run("SELECT id, a FROM t ORDER BY id") == [(i, i % 5 + 10 * (i < 50)) for i in range(1, 101)]
        assert await one.run("SHOW CONSISTENCY FROM INDEXES") == []

    monkeypatch.setattr(catalog_moves, "GRACE_S", 0.0)
    run(scenario)
