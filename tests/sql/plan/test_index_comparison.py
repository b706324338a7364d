"""Comparing indexes with their tables, after statements and after damage."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID, TableDescriptor
from dsdb.sql.ddl.tables.online import index_correction, table_work
from dsdb.sql.ddl.tables.online.chunks import OnlineChunks
from dsdb.sql.ddl.tables.online.index_comparison import PAGE_ROWS
from dsdb.sql.ddl.tables.online.index_correction import correct_index
from dsdb.sql.errors import UniqueViolationError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import Span
from tests.sql.conformance import LocalDatabase
from tests.sql.local_txn import LocalTransaction

CREATE = """
CREATE TABLE t (id INT PRIMARY KEY, a INT, "B c" CHAR(5), d DECIMAL);
CREATE INDEX plain ON t (a DESC) INCLUDE (d);
CREATE UNIQUE INDEX one ON t ("B c", a);
CREATE INDEX some ON t (lower("B c"), d) WHERE a > 3;
INSERT INTO t SELECT i, nullif(i % 7, 0), 'B' || i, i * 1.50 FROM generate_series(1, 300) s(i);
"""


async def problems(database: LocalDatabase, session: SessionState) -> list[str]:
    [(_, rows)] = await database.run(session, "SHOW CONSISTENCY FROM INDEXES")
    return [str(row[2]) for row in rows]


def run(scenario: Callable[[LocalDatabase, SessionState], Awaitable[None]]) -> None:
    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, CREATE)
        try:
            await scenario(database, session)
        finally:
            database.close()

    trio.run(main)


def test_indexes_are_equal_after_every_kind_of_statement() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        for text in (
            "UPDATE t SET a = a + 1, d = d + 1 WHERE id % 3 = 0",
            "DELETE FROM t WHERE id % 5 = 0",
            "INSERT INTO t VALUES (1, NULL, 'x', 1), (5, NULL, NULL, 1.0) ON CONFLICT (id) DO UPDATE SET d = excluded.d, a = NULL",
            "UPDATE t SET id = id + 1",
            "BEGIN; UPDATE t SET a = 4 WHERE id = 2; SHOW CONSISTENCY FROM INDEXES; ROLLBACK",
            "TRUNCATE t",
            "INSERT INTO t VALUES (1, 1, 'x', 1)",
        ):
            await database.run(session, text)
            assert await problems(database, session) == [], text

    run(scenario)


def test_damage_is_named() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await _damage(database)
        assert await problems(database, session) == [
            "index plain of table t has the entry (a, id, d)=(null, 42, null), and its row has (a, id, d)=(null, 42, 63.00)",
            "index plain of table t lacks the entry (a, id, d)=(null, 49, 73.50)",
            "index one of table t has the entry (B c, a, id)=(gone, 2, 1000), and no row has it",
        ]

    run(scenario)


def test_differences_are_corrected() -> None:
    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await _damage(database)
        services, table = database.services, await _table(database)
        parts = OnlineChunks(services, lambda catalog: True, lambda rows: None, 0)
        binder = StatementBinder(await load_catalog(services.begin()), session, never_run)
        target = WriteTarget(table, binder.database.name)
        for index in table.indexes:
            await correct_index(target, index.index_id, binder, services, parts)
        assert await problems(database, session) == []

        # Two rows with one key of a unique index, as they may come before it is enforced.
        txn = services.begin()
        txn.put(target.rows.key((1000, 1, "B1", None)), target.rows.value((1000, 1, "B1", None)))
        await txn.commit()
        with pytest.raises(UniqueViolationError, match='could not create unique index "one"') as caught:
            await correct_index(target, table.indexes[1].index_id, binder, services, parts)
        assert caught.value.detail == "Key (B c, a)=(B1   , 1) is duplicated."

    run(scenario)


@pytest.mark.parametrize("versions_max", [1_000, 0])
@pytest.mark.parametrize(
    "writes",
    [
        "UPDATE t SET a = 3 - a WHERE id IN (1, 2)",
        "UPDATE t SET d = 0 WHERE id < 9; UPDATE t SET a = 9 WHERE id = 5; DELETE FROM t WHERE id = 6; INSERT INTO t VALUES (0, 4, 'x', 1)",
    ],
)
@pytest.mark.parametrize("index", ["INDEX ON t (a)", 'UNIQUE INDEX ON t (a, "B c") INCLUDE (d)', "INDEX ON t ((d + a)) WHERE a > 1"])
def test_rows_that_change_during_a_load_are_corrected(index: str, writes: str, versions_max: int, monkeypatch: pytest.MonkeyPatch) -> None:
    load, sums, buckets = table_work.load_index, index_correction._Correction._sums, set()

    async def counted_sums(correction, txn, count, *, is_stored):
        buckets.add(count)
        return await sums(correction, txn, count, is_stored=is_stored)

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        async def load_and_write(*arguments):
            await load(*arguments)
            await database.run(SessionState(), writes)

        monkeypatch.setattr(table_work, "load_index", load_and_write)
        await database.run(session, f"CREATE {index.replace('INDEX', 'INDEX CONCURRENTLY')}")
        assert await problems(database, session) == []

    monkeypatch.setattr(index_correction._Correction, "_sums", counted_sums)
    monkeypatch.setattr(index_correction, "CHANGED_VERSIONS_MAX", versions_max)
    run(scenario)
    assert buckets == ({1} if versions_max else {1, index_correction.BUCKETS})


def test_wide_entries_are_corrected_in_rounds_of_bounded_size(monkeypatch: pytest.MonkeyPatch) -> None:
    load, correct, sizes = table_work.load_index, index_correction._Correction.correct, []

    async def weighed(correction, found, runner):
        sizes.append(sum(map(len, found)))
        await correct(correction, found, runner)

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        async def load_and_write(*arguments):
            await load(*arguments)
            await database.run(SessionState(), "UPDATE w SET a = -a")

        await database.run(session, "CREATE TABLE w AS SELECT id AS a, repeat('x', 3000) AS doc FROM t WHERE id <= 12")
        monkeypatch.setattr(table_work, "load_index", load_and_write)
        await database.run(session, "CREATE INDEX CONCURRENTLY ON w (a) INCLUDE (doc)")
        assert await problems(database, session) == []

    monkeypatch.setattr(index_correction._Correction, "correct", weighed)
    monkeypatch.setattr(index_correction, "LISTED_BYTES_MAX", 24_000)
    run(scenario)
    assert 0 < max(sizes) < 30_000


async def _damage(database: LocalDatabase) -> None:
    """Change an entry, remove one, and add one."""
    txn, table = database.services.begin(), await _table(database)
    plain, one = (rows_of(index_table(table, index)) for index in table.indexes[:2])
    wrong, missing = (await txn.scan(plain.span))[5:7]
    txn.put(wrong[0], plain.value((*plain.decode(wrong[1])[:2], None)))
    txn.delete(missing[0])
    txn.put(one.key(("gone", 2, 1000)), one.value(("gone", 2, 1000)))
    await txn.commit()


async def _table(database: LocalDatabase) -> TableDescriptor:
    catalog = await load_catalog(database.services.begin())
    table = catalog.table(FIRST_DATABASE_ID, "t")
    assert table is not None
    return table


def test_other_tasks_run_between_two_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the check of a large table would stop its node for seconds, and cost it all leases."""
    turns = 0
    turns_at_reads: list[int] = []
    scan = LocalTransaction.scan

    async def noted(txn: LocalTransaction, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        turns_at_reads.append(turns)
        return await scan(txn, span, limit=limit, reverse=reverse)

    class CountTurns(trio.abc.Instrument):
        """Counts the turns of the event loop.  A task could not, because trio shuffles the tasks of each turn."""

        def before_io_wait(self, timeout: float) -> None:
            nonlocal turns
            turns += 1

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "INSERT INTO t SELECT i, i, 'C' || i, i FROM generate_series(1001, 2500) s(i)")
        monkeypatch.setattr(LocalTransaction, "scan", noted)
        trio.lowlevel.add_instrument(CountTurns())
        assert await problems(database, session) == []
        assert len(turns_at_reads) >= 3 * 1800 // PAGE_ROWS
        assert len({*turns_at_reads}) == len(turns_at_reads)

    run(scenario)
