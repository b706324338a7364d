"""Writes of wide rows count the memory that they take, and return what they no longer need."""

import gc

import pyarrow as pa
import pytest

import dsdb
from dsdb.sql.duckdb.runtime import query_runner
from dsdb.sql.duckdb.runtime.spool import SpoolPart
from dsdb.sql.errors import OutOfMemoryError
from dsdb.sql.execute.operators import bulk_limits, duckdb_operators, long_values
from dsdb.sql.execute.writes import foreign_keys
from dsdb.sql.resources.memory_budget import ACCOUNT
from dsdb.sql.table import kept_columns
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.store.state import provisional_blocks
from dsdb.txn import transaction
from tests.differential.small_sizes import small_bulk_limits
from tests.sql.resources.measured_calls import measured

INSERT = "INSERT INTO t SELECT g, repeat(md5(g::text), {}) FROM generate_series(1, 400) g"


@pytest.fixture
def client():
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id int PRIMARY KEY, doc text)")
        yield opened


def taken_bytes(*_):
    return ACCOUNT.get().budget.taken_bytes


def test_a_trial_that_fails_in_a_thread_returns_its_memory_before_duckdb_runs(client, monkeypatch):
    def refuse(*_):
        if taken_bytes() > 1 << 20:
            raise OutOfMemoryError("no more")

    batches = measured(monkeypatch, long_values, "_with_size", refuse)
    taken = measured(monkeypatch, duckdb_operators, "stages_of", taken_bytes)
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        client.execute(INSERT.format(200))
    finally:
        if was_enabled:
            gc.enable()
    assert batches
    assert taken == [0]


def test_batches_of_lengthened_values_are_limited_in_bytes(client, monkeypatch):
    monkeypatch.setattr(query_runner, "RESULT_BATCH_BYTES", 2 << 20)
    sizes = measured(monkeypatch, SpoolPart, "add_sync", lambda _, batch: batch.nbytes)
    client.execute(f"SET executor = engine; {INSERT.format(250)}")
    assert max(sizes) <= 2 << 20 < sum(sizes)


@pytest.mark.parametrize(("memory", "is_buffered"), [("2MB", False), ("16MB", True)])
def test_a_buffer_is_flushed_if_its_commit_would_exceed_the_memory(client, monkeypatch, memory, is_buffered):
    client.execute(f"SET session_memory = '{memory}'")
    sizes = measured(monkeypatch, transaction, "commit_writes", lambda txn, _: txn.buffer.size_bytes)
    client.execute("DO $$ BEGIN FOR i IN 1..400 LOOP INSERT INTO t VALUES (i, repeat('x', 2000)); END LOOP; END $$")
    assert (max(sizes, default=0) > 800_000) == is_buffered
    assert client.execute("SELECT sum(length(doc)) FROM t").fetchone() == (800_000,)


def test_kept_batches_share_their_nulls_and_leave_memory_beyond_a_limit(monkeypatch):
    monkeypatch.setattr(kept_columns, "MEMORY_BYTES", 2_000)
    keeper, written = kept_columns.KeptColumns(), measured(monkeypatch, kept_columns.KeptColumns, "_write", lambda _, rows: rows.nbytes)
    kept = [keeper.keep(pa.record_batch({"doc": ["x"] * 100, "id": [number] * 100}), [1]) for number in range(5)]
    batches = [each() for each in kept]
    assert written == [800] * 3
    assert [each.to_pydict() for each in batches] == [{"doc": [None] * 100, "id": [number] * 100} for number in range(5)]
    assert len({each["doc"].buffers()[1].address for each in batches}) == 1


def test_foreign_keys_check_and_cascade_from_keys_in_a_file(client, monkeypatch):
    monkeypatch.setattr(kept_columns, "MEMORY_BYTES", 1)
    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 10)
    reads = measured(monkeypatch, kept_columns.KeptColumns, "_read", lambda _, offset: offset)
    client.execute("SET executor = engine; INSERT INTO t SELECT generate_series(1, 200)")
    for child, parent in ("ct", "dc"):
        client.execute(f"CREATE TABLE {child} (doc text, id int PRIMARY KEY REFERENCES {parent} ON UPDATE CASCADE ON DELETE CASCADE)")
        with pytest.raises(dsdb.IntegrityError, match="foreign key"):
            client.execute(f"INSERT INTO {child} SELECT 'x', id + 1 FROM t")
        client.execute(f"INSERT INTO {child} SELECT 'x', id FROM t")
    assert len(reads) == 4
    client.execute("UPDATE t SET id = -id")
    reads.clear()
    client.execute("DELETE FROM t WHERE id < -50")
    assert len(reads) == 2
    assert client.execute("SELECT count(doc), min(id), max(id) FROM d").fetchone() == (50, -50, -1)


@pytest.mark.parametrize(
    ("remedy", "rows"),
    [
        ("SELECT 1", 0),
        ("ALTER TABLE c ADD more int", 0),
        ("UPDATE c SET id = -id WHERE parent = 201", 0),
        ("SAVEPOINT b; INSERT INTO t VALUES (201); SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO b", 0),
        ("INSERT INTO t VALUES (201)", 200),
        ("DELETE FROM c WHERE parent = 201", 199),
        ("ROLLBACK TO a; INSERT INTO c VALUES ('x', 1, 1)", 1),
    ],
)
def test_deferred_keys_wait_in_a_file_until_the_commit(client, monkeypatch, remedy, rows):
    monkeypatch.setattr(kept_columns, "MEMORY_BYTES", 1)
    monkeypatch.setattr(foreign_keys, "LATEST_KEYS_MAX", 10)
    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 10)
    noted = measured(monkeypatch, foreign_keys, "referred_keys", lambda _, rows: len(rows))
    client.execute("CREATE TABLE c (doc text, id int PRIMARY KEY, parent int REFERENCES t INITIALLY DEFERRED)")
    client.execute("SET executor = engine; INSERT INTO t SELECT generate_series(1, 200)")
    client.execute(f"BEGIN; SAVEPOINT a; INSERT INTO c SELECT 'x', id, id + 1 FROM t; {remedy}")
    if rows:
        client.execute("COMMIT")
    else:
        with pytest.raises(dsdb.IntegrityError, match="foreign key"):
            client.execute("COMMIT")
    assert client.execute("SELECT count(*) FROM c").fetchone() == (rows,)
    assert max(noted, default=0) <= 1


@pytest.mark.parametrize("is_evicted", [False, True])
def test_a_replica_leaves_the_keys_of_an_open_change_to_the_cache(client, monkeypatch, is_evicted):
    monkeypatch.setattr(provisional_blocks, "OWN_KEYS_BYTES_MAX", 0)
    if is_evicted:
        monkeypatch.setattr(ColumnCache, "intent_rows", lambda *_: None)
    cached = measured(monkeypatch, ColumnCache, "keep_intent_rows", lambda _, identity, *__: identity)
    client.execute("INSERT INTO t SELECT generate_series(1, 40), 'a'; SET executor = engine")
    with small_bulk_limits():
        client.execute("BEGIN; UPDATE t SET doc = doc || 'b'; UPDATE t SET doc = doc || 'c' WHERE id % 2 = 0; COMMIT")
    assert client.execute("SELECT doc, count(*) FROM t GROUP BY 1 ORDER BY 1").fetchall() == [("ab", 20), ("abc", 20)]
    assert cached
