"""Writes of wide rows count the memory that they take, and return what they no longer need."""

import gc

import pytest

import dsdb
from dsdb.sql.duckdb.engine import query_engine
from dsdb.sql.duckdb.engine.spool import SpoolPart
from dsdb.sql.errors import OutOfMemoryError
from dsdb.sql.execute.operators import engine, long_values
from dsdb.sql.resources.memory_budget import ACCOUNT
from dsdb.txn.transaction import KvTransaction

INSERT = "INSERT INTO t SELECT g, repeat(md5(g::text), {}) FROM generate_series(1, 400) g"


@pytest.fixture
def client():
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id int PRIMARY KEY, doc text)")
        yield opened


def measured(monkeypatch, owner, name, measure):
    """Return a list that gets a measure of each call."""
    found, function = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *arguments: found.append(measure(*arguments)) or function(*arguments))
    return found


def taken_bytes(*_):
    return ACCOUNT.get().budget.taken_bytes


def test_a_trial_that_fails_in_a_thread_returns_its_memory_before_the_engine_runs(client, monkeypatch):
    def refuse(*_):
        if taken_bytes() > 1 << 20:
            raise OutOfMemoryError("no more")

    batches = measured(monkeypatch, long_values, "_with_size", refuse)
    taken = measured(monkeypatch, engine, "stages_of", taken_bytes)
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
    monkeypatch.setattr(query_engine, "RESULT_BATCH_BYTES", 2 << 20)
    sizes = measured(monkeypatch, SpoolPart, "add_sync", lambda _, batch: batch.nbytes)
    client.execute(f"SET executor = engine; {INSERT.format(250)}")
    assert max(sizes) <= 2 << 20 < sum(sizes)


@pytest.mark.parametrize(("memory", "is_buffered"), [("2MB", False), ("16MB", True)])
def test_a_buffer_is_flushed_if_its_commit_would_exceed_the_memory(client, monkeypatch, memory, is_buffered):
    client.execute(f"SET session_memory = '{memory}'")
    sizes = measured(monkeypatch, KvTransaction, "_commit_buffer", lambda txn, _: txn._buffer.size_bytes)
    client.execute("DO $$ BEGIN FOR i IN 1..400 LOOP INSERT INTO t VALUES (i, repeat('x', 2000)); END LOOP; END $$")
    assert (max(sizes, default=0) > 800_000) == is_buffered
    assert client.execute("SELECT sum(length(doc)) FROM t").fetchone() == (800_000,)
