"""The work of an online schema change outlasts short failures, and otherwise leaves its table as it was."""

import errno

import pytest
import trio

from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID
from dsdb.sql.ddl.tables.online import chunks, column_backfill, index_backfill, online_change, table_work, unicode_keys
from dsdb.sql.ddl.tables.online.chunks import ChangeGoneError, OnlineChunks
from dsdb.sql.errors import DiskFullError, SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.storage.errors import ValueRangeError
from tests.jobs.failing_calls import UNAVAILABLE, fail_calls
from tests.jobs.one_node import run
from tests.node.hosts import Host
from tests.node.small_clusters import on_one_node

TABLE = """CREATE TABLE t (id INT PRIMARY KEY, a INT); ALTER TABLE t SPLIT AT VALUES (1000), (2000);
    INSERT INTO t SELECT n, n FROM generate_series(0, 2999) n"""
INDEXES = "SELECT indexname FROM pg_indexes WHERE tablename = 't' AND indexname <> 't_pkey'"


async def refusal(host: Host, text: str) -> SqlError:
    with pytest.raises(SqlError) as caught:
        await run(host, text)
    return caught.value


def test_a_chunk_is_repeated_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        await run(host, TABLE)
        fail_calls(monkeypatch, OnlineChunks, "_attempt", errors := [UNAVAILABLE])
        await run(host, "CREATE INDEX i ON t (a)")
        assert errors == []
        for error in (UNAVAILABLE, TransactionRetryError("a conflict")):
            errors[:] = [error] * 1_000
            await refusal(host, "CREATE INDEX j ON t (a)")
            assert await run(host, INDEXES) == [("i",)]

    monkeypatch.setattr(chunks, "CONFLICTS_MAX", 2)
    for module in (chunks, online_change):
        monkeypatch.setattr(module, "UNAVAILABLE_S", 1.0)
    on_one_node(body)


def test_entries_are_sorted_in_files_unless_the_disk_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    def full_disk(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    async def body(host: Host) -> None:
        await run(host, TABLE)
        monkeypatch.setattr(bulk_limits, "GATHER_ROWS", 1)
        await run(host, "CREATE UNIQUE INDEX i ON t (a DESC)")
        assert await run(host, "SELECT id FROM t WHERE a IN (0, 1500, 2999) ORDER BY id") == [(0,), (1500,), (2999,)]
        monkeypatch.setattr(index_backfill, "add_run", full_disk)
        assert (await refusal(host, "CREATE INDEX j ON t (a)")).sqlstate == "53100"
        assert await run(host, INDEXES) == [("i",)]

    on_one_node(body)


def test_a_value_that_cannot_be_stored_undoes_a_new_column(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise ValueRangeError("it is too large")

    async def body(host: Host) -> None:
        await run(host, TABLE)
        monkeypatch.setattr(column_backfill, "datums_to_arrow", refuse)
        assert 'a value of table "t"' in (await refusal(host, "ALTER TABLE t ADD c FLOAT8 DEFAULT random()")).message
        assert await run(host, "SELECT * FROM t WHERE id = 1") == [(1, 1)]

    on_one_node(body)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("ALTER TABLE t ADD CONSTRAINT k EXCLUDE (a WITH =)", 'could not create exclusion constraint "k"'),
        ("ALTER TABLE t ALTER v SET NOT NULL", 'column "v" of relation "t" contains null values'),
        ("CREATE UNIQUE INDEX k ON t (a)", 'could not create unique index "k"'),
    ],
)
def test_a_constraint_is_added_only_once_the_old_rows_keep_it(change: str, message: str) -> None:
    async def body(host: Host) -> None:
        await run(host, "CREATE TABLE t (id INT PRIMARY KEY, a INT, v INT GENERATED ALWAYS AS (nullif(id, 2)) VIRTUAL)")
        await run(host, "INSERT INTO t VALUES (1, 1), (2, 1)")
        assert (await refusal(host, change)).message == message
        await run(host, f"DELETE FROM t WHERE id = 2; {change}")
        assert (await refusal(host, "INSERT INTO t VALUES (2, 1)")).sqlstate.startswith("23")

    on_one_node(body)


@pytest.mark.parametrize("how", ["statement", "job"])
def test_a_cancelled_change_is_undone_although_a_read_of_its_row_fails(monkeypatch: pytest.MonkeyPatch, how: str) -> None:
    is_loading = trio.Event()

    async def hang(*_: object) -> None:
        is_loading.set()
        await trio.sleep_forever()

    async def create(host: Host) -> None:
        assert (await refusal(host, "CREATE INDEX i ON t (a)")).sqlstate == "57014"

    async def body(host: Host) -> None:
        await run(host, TABLE)
        monkeypatch.setattr(table_work, "load_index", hang)
        fail_calls(monkeypatch, online_change, "schema_job", errors := list[Exception]())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(create, host)
            await is_loading.wait()
            if how == "job":
                [(job_id,)] = await run(host, "SELECT job_id FROM system.jobs WHERE kind = 'schema change'")
                await run(host, f"CANCEL JOB {job_id}")
            else:
                errors.append(UNAVAILABLE)
                nursery.cancel_scope.cancel()
        await run(host, "CREATE TABLE i ()")  # the name is free again
        assert (errors, await run(host, INDEXES)) == ([], [])

    on_one_node(body)


def test_the_correction_of_keys_tells_why_some_are_left(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        await run(host, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT); CREATE INDEX ON t (lower(v)); INSERT INTO t VALUES (1, 'Ä')")
        services, table_id = host.parts.services, host.parts.leases.newest.table(FIRST_DATABASE_ID, "t").table_id
        fail_calls(monkeypatch, unicode_keys, "correct_index", errors := [DiskFullError("the disk is full"), ChangeGoneError()])
        assert [await unicode_keys.correct_keys(each, services) for each in (table_id, table_id + 99)] == ["", ""]
        await run(host, "INSERT INTO t VALUES (2, '\ua7cb')")  # a capital of Unicode 16
        assert "the disk is full" in await unicode_keys.correct_keys(table_id, services)
        assert await unicode_keys.correct_keys(table_id, services) == "its schema is being changed"
        fail_calls(monkeypatch, unicode_keys._Correction, "_move_all", [DiskFullError("no room for rows")])
        assert [await unicode_keys.correct_keys(table_id, services) for _ in range(2)] == ["no room for rows", ""]
        assert errors == []

    on_one_node(body)
