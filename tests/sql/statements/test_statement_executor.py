"""The executor's handling of conflicts, leases, parameters and plans, and point statements that do not need DuckDB."""

from collections.abc import Awaitable, Callable

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st
from trio.abc import Clock
from trio.testing import MockClock

from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID
from dsdb.sql.errors import (
    CannotConnectNowError,
    InvalidTextError,
    SerializationError,
    SqlError,
    UndefinedParameterError,
    UndefinedTableError,
    UniqueViolationError,
    UnknownOutcomeError,
)
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    DeadlineExceededError,
    PortError,
    RangeUnavailableError,
    TransactionLateError,
    TransactionRetryError,
)
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import ATTEMPTS_MAX
from dsdb.sql.statements.transactions.replay import RETRY_SECONDS_MAX
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.types.sql_type import BIGINT, UNKNOWN
from dsdb.storage import mvcc
from tests.sql.conformance import LocalDatabase
from tests.sql.local_txn import LocalTransaction

Scenario = Callable[[LocalDatabase, SessionState], Awaitable[None]]


def with_table(scenario: Scenario, *, create: str = "CREATE TABLE t (id INT PRIMARY KEY, n INT)", clock: Clock | None = None) -> None:
    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, create)
        try:
            await scenario(database, session)
        finally:
            database.close()

    trio.run(main, clock=clock)


async def rows(database: LocalDatabase, session: SessionState, sql: str, *parameters: Parameter) -> list[Row]:
    [(_, found)] = await database.run(session, sql, parameters)
    return found


def refusing(database: LocalDatabase, errors: list[PortError]) -> None:
    def refuse(txn: LocalTransaction) -> None:
        if errors:
            raise errors.pop()

    database.store.before_commit = refuse


def test_a_statement_is_retried_after_a_conflict() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "INSERT INTO t VALUES (1, 1)")
        refusing(database, [TransactionRetryError("conflict")] * 3)
        [(result, _)] = await database.run(session, "UPDATE t SET n = n + 1 WHERE id = 1")
        assert result.row_count == 1
        assert await rows(database, session, "SELECT n FROM t WHERE id = 1") == [(2,)]

    with_table(scenario)


def test_a_statement_that_others_block_is_retried_for_some_seconds_only() -> None:
    """Each attempt may wait for long, so the number of attempts alone is no limit."""
    clock = MockClock(rate=1.0)

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        attempts: list[LocalTransaction] = []

        def block(txn: LocalTransaction) -> None:
            attempts.append(txn)
            clock.jump(RETRY_SECONDS_MAX / 2)
            raise TransactionLateError("blocked")

        database.store.before_commit = block
        with pytest.raises(SerializationError, match="written by another transaction that did not end"):
            await database.run(session, "INSERT INTO t VALUES (1, 1)")
        assert len(attempts) == 2

    with_table(scenario, clock=clock)


def test_a_row_that_changed_before_the_commit_is_read_again() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "INSERT INTO t VALUES (1, 1)")
        table = (await database.catalogs.acquire()).table(FIRST_DATABASE_ID, "t")
        assert table is not None
        others = [rows_of(table).value((1, 100))]

        def interlope(txn: LocalTransaction) -> None:
            if others:
                batch = database.store.engine.new_batch()
                mvcc.put(batch, next(iter(txn.writes)), database.store.timestamp(), others.pop())
                database.store.engine.write(batch)

        database.store.before_commit = interlope
        await database.run(session, "UPDATE t SET n = n + 1 WHERE id = 1")
        assert await rows(database, session, "SELECT n FROM t WHERE id = 1") == [(101,)]

    with_table(scenario)


@pytest.mark.parametrize("kind", ["TABLE", "MATERIALIZED VIEW"])
def test_steady_writes_do_not_disturb_the_query_of_a_new_table(kind: str) -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "INSERT INTO t VALUES (1, 1)")
        catalog = await database.catalogs.acquire()
        table = catalog.table(FIRST_DATABASE_ID, "t")
        assert table is not None
        codec, written = rows_of(table), 0
        database.catalogs.release(catalog.edition)

        def write(txn: LocalTransaction) -> None:
            nonlocal written
            written += 1
            batch = database.store.engine.new_batch()
            mvcc.put(batch, codec.key_of((1,)), database.store.timestamp(), codec.value((1, 100 + written)))
            database.store.engine.write(batch)

        database.store.before_commit = write
        await database.run(session, f"CREATE {kind} copy AS SELECT * FROM t")
        assert written > 0
        database.store.before_commit = None
        assert await rows(database, session, "SELECT * FROM copy") == [(1, 1)]

    with_table(scenario)


@pytest.mark.parametrize(
    ("below", "above"),
    [
        (AmbiguousCommitError("?"), UnknownOutcomeError),
        (RangeUnavailableError("r7"), CannotConnectNowError),
    ],
)
def test_errors_of_lower_layers_become_sql_errors(below: PortError, above: type[SqlError]) -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        refusing(database, [below])
        with pytest.raises(above):
            await database.run(session, "INSERT INTO t VALUES (1, 1)")
        # The executor never repeats an ambiguous commit.
        assert await rows(database, session, "SELECT * FROM t") == []

    with_table(scenario)


def test_a_statement_that_always_conflicts_fails_in_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.sql.statements.executor._PAUSE_SECONDS_MAX", 0)

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        refusing(database, [TransactionRetryError("conflict")] * (ATTEMPTS_MAX + 1))
        with pytest.raises(SerializationError, match='rows of "t"'):
            await database.run(session, "INSERT INTO t VALUES (1, 1)")

    with_table(scenario)


def test_an_expired_lease_is_renewed() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "INSERT INTO t VALUES (1, 1)")
        store = database.store
        store.clock = type(store.clock)(store.clock + (4_000_000 << 18))
        await database.run(session, "INSERT INTO t VALUES (2, 2)")
        store.clock = type(store.clock)(store.clock + (4_000_000 << 18))
        assert await rows(database, session, "SELECT n FROM t WHERE id = 2") == [(2,)]
        refusing(database, [DeadlineExceededError("late")])
        await database.run(session, "INSERT INTO t VALUES (3, 3)")

    with_table(scenario)


def test_a_cached_plan_is_not_used_after_a_catalogue_change() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        select = "SELECT * FROM t WHERE id = 1"
        await database.run(session, "INSERT INTO t VALUES (1, 1)")
        assert await rows(database, session, select) == [(1, 1)]
        await database.run(session, "TRUNCATE t")
        assert await rows(database, session, select) == []
        await database.run(session, "DROP TABLE t")
        with pytest.raises(UndefinedTableError):
            await database.run(session, select)
        await database.run(session, "CREATE TABLE t (id TEXT PRIMARY KEY)")
        with pytest.raises(SqlError):
            await database.run(session, select)

    with_table(scenario)


def test_parameters_take_their_type_from_their_context() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        text = "INSERT INTO t VALUES ($1, $2)"
        await database.run(session, text, [Parameter(BIGINT, 1), Parameter(UNKNOWN, "7")])
        await database.run(session, text, [Parameter(BIGINT, 2), Parameter(UNKNOWN, None)])
        assert await rows(database, session, "SELECT n FROM t WHERE id = $1", Parameter(UNKNOWN, "1")) == [(7,)]
        assert await rows(database, session, "SELECT n FROM t WHERE id = ?", Parameter(BIGINT, 2)) == [(None,)]
        with pytest.raises(InvalidTextError):
            await database.run(session, text, [Parameter(BIGINT, 3), Parameter(UNKNOWN, "x")])
        with pytest.raises(UndefinedParameterError):
            await database.run(session, text, [Parameter(BIGINT, 3)])
        with pytest.raises(UniqueViolationError, match="t_pkey") as caught:
            await database.run(session, text, [Parameter(BIGINT, 1), Parameter(BIGINT, 1)])
        assert caught.value.detail == "Key (id)=(1) already exists."

    with_table(scenario)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT n + 1 FROM t WHERE id = 1",
        "SELECT * FROM t AS x WHERE x.id IN (1, 2) AND x.n > 0",
        "INSERT INTO t VALUES (5, 5) RETURNING id",
        "INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = excluded.n",
        "UPDATE t SET n = n * 2 WHERE id = 1",
        "DELETE FROM t WHERE id = 1",
    ],
)
def test_statements_by_key_do_not_use_duckdb(sql: str) -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "INSERT INTO t VALUES (1, 1), (2, 2)")
        await database.run(session, sql)
        assert database.runner.stages == []
        await database.run(session, "SET executor = engine; SELECT * FROM t")
        assert len(database.runner.stages) == 1

    with_table(scenario)


def test_statements_succeed_during_a_catalogue_change() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        async def insert(base: int) -> None:
            for number in range(20):
                await database.run(SessionState(), f"INSERT INTO t VALUES ({base + number}, 0)")
                await trio.lowlevel.checkpoint()

        async def change() -> None:
            for number in range(3):
                await database.run(SessionState(), f"CREATE TABLE t{number} (a INT)")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(insert, 0)
            nursery.start_soon(insert, 100)
            nursery.start_soon(change)
        assert await rows(database, session, "SELECT count(*) FROM t") == [(40,)]

    with_table(scenario)


def test_a_cancelled_statement_has_no_effect_or_says_that_it_committed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def get_no_answer(*_):
        await trio.sleep_forever()

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        async def cancelled(sql: str, *, refused: bool) -> bool:
            """Cancel a statement during its commit.  Return whether it succeeded nevertheless."""
            session.has_committed = False
            with trio.CancelScope() as scope:

                def cancel(txn: LocalTransaction) -> None:
                    database.store.before_commit = None
                    scope.cancel()
                    if refused:
                        raise TransactionRetryError("conflict")

                database.store.before_commit = cancel
                await database.run(session, sql)
                return True
            return False

        assert not await cancelled("INSERT INTO t VALUES (1, 1)", refused=True)
        assert not session.has_committed
        assert await rows(database, session, "SELECT count(*) FROM t") == [(0,)]
        assert await cancelled("INSERT INTO t VALUES (1, 1)", refused=False)
        assert session.has_committed
        assert await rows(database, session, "SELECT count(*) FROM t") == [(1,)]

        assert not await cancelled("CREATE TABLE u (a INT)", refused=True)
        assert not session.has_committed
        assert (await load_catalog(database.store.begin())).table(FIRST_DATABASE_ID, "u") is None
        # The statement still waits for the other nodes, which takes only a moment.
        assert await cancelled("CREATE TABLE u (a INT)", refused=False)
        assert session.has_committed
        assert (await load_catalog(database.store.begin())).table(FIRST_DATABASE_ID, "u") is not None
        monkeypatch.setattr("dsdb.sql.catalog.leases.CatalogLeases._ask", get_no_answer)
        monkeypatch.setattr("dsdb.sql.catalog.leases.FINISH_S", 0)
        assert not await cancelled("CREATE TABLE v (a INT)", refused=False)
        assert session.has_committed

    with_table(scenario)


_OPERATIONS = st.lists(
    st.tuples(st.sampled_from(["insert", "upsert", "update", "move", "delete"]), st.integers(0, 5), st.integers(0, 5)), max_size=25
)


@settings(max_examples=25, deadline=None)
@given(_OPERATIONS)
def test_inserts_updates_and_deletes_agree_with_a_dictionary(operations: list[tuple[str, int, int]]) -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        model: dict[int, int] = {}
        for verb, key, value in operations:
            statement, wanted = _modelled(verb, key, value, model)
            try:
                [(result, _)] = await database.run(session, statement)
                assert (result.row_count, wanted is None) == (wanted, False), statement
            except UniqueViolationError:
                assert wanted is None, statement
        assert await rows(database, session, "SELECT id, n FROM t ORDER BY id") == sorted(model.items())

    with_table(scenario)


def _modelled(verb: str, key: int, value: int, model: dict[int, int]) -> tuple[str, int | None]:
    """Return a statement and the number of rows that it changes (None: a duplicate key), and change the model."""
    if verb == "insert":
        if key in model:
            return f"INSERT INTO t VALUES ({key}, {value})", None
        model[key] = value
        return f"INSERT INTO t VALUES ({key}, {value})", 1
    if verb == "upsert":
        model[key] = model[key] + value if key in model else value
        return f"INSERT INTO t VALUES ({key}, {value}) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n", 1
    if verb == "update":
        touched = [each for each in model if each >= key]
        model.update({each: model[each] + value for each in touched})
        return f"UPDATE t SET n = n + {value} WHERE id >= {key}", len(touched)
    if verb == "move":
        moved = {each: each + value if each >= key else each for each in model}
        if len(set(moved.values())) < len(moved):
            return f"UPDATE t SET id = id + {value} WHERE id >= {key}", None
        count = sum(each >= key for each in model)
        changed = {moved[each]: n for each, n in model.items()}
        model.clear()
        model.update(changed)
        return f"UPDATE t SET id = id + {value} WHERE id >= {key}", count
    touched = [each for each in model if each == key]
    for each in touched:
        del model[each]
    return f"DELETE FROM t WHERE id = {key}", len(touched)
