"""Stores on disk that are marked as damaged: sound ones serve again on their own, and `dsdb debug salvage` saves the rest of others."""

import os
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

import dsdb
from dsdb.cli.debug import debug_group
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.store.state.stored_state import ReplicaKeys, log_prefix, range_ids, read_applied

ROWS = 3000


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Path]:
    with dsdb.connect(str(tmp_path / "store"), autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
        # Small statements write rows, not blocks.
        for first in range(1, ROWS, 500):
            connection.execute("INSERT INTO t SELECT g, md5(g::text) FROM generate_series($1::int, $1::int + 499) g", [first])
    mask = os.umask(0o022)
    yield tmp_path / "store"
    os.umask(mask)


def run_salvage(store: Path, answer: str) -> Result:
    return CliRunner().invoke(debug_group, ["salvage", "--store", str(store)], input=answer, catch_exceptions=False)


def test_a_store_that_86c58855_quarantined_falsely_serves_again(store: Path) -> None:
    with closing(RocksEngine.open(store / "db", create=False)) as engine:
        batch = engine.new_batch()
        for range_id in range_ids(engine):
            mark = f"range {range_id} cannot be read on store 1: chunk 0 of the block at key 1089 is missing"
            batch.put(Family.META, ReplicaKeys(range_id).quarantined, mark.encode())
        engine.write(batch)
    with dsdb.connect(str(store), autocommit=True) as connection:
        connection.execute("UPDATE t SET v = 'new' WHERE id = 1")
        assert connection.execute("SELECT count(*), max(v) FROM t").fetchall() == [(ROWS, "new")]
        assert "is open in this process" in run_salvage(store, "y\n").output


def test_the_rows_beside_a_bad_checksum_are_served_and_saved(store: Path) -> None:
    assert "nothing to salvage" in run_salvage(store, "").output
    with closing(RocksEngine.open(store / "db", create=False)) as engine:
        engine.compact(Family.DELTA, b"", b"\xff")
    path = max((store / "db").glob("*.sst"), key=lambda path: path.stat().st_size * (b"namedelta" in path.read_bytes()))
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 0xFF
    path.write_bytes(content)
    with dsdb.connect(str(store), autocommit=True) as connection:
        with pytest.raises(dsdb.InternalError) as caught:
            connection.execute("SELECT count(*) FROM t")
        assert caught.value.sqlstate == "XX001"
        assert connection.execute(f"SELECT id FROM t WHERE id IN (1, {ROWS}) ORDER BY id").fetchall() == [(1,), (ROWS,)]

    assert run_salvage(store, "n\n").exit_code == 1
    assert not (store / "damaged-1").exists()
    done = run_salvage(store, "y\n")
    assert done.exit_code == 0, done.output
    first, last = map(int, re.search(r"rows from \((\d+)\) to \((\d+)\)", done.output).groups())
    assert 0 < last - first < ROWS // 4
    assert (store / "damaged-1" / path.name).read_bytes() == content
    # A crash between the last two steps leaves the new engine under another name.
    (store / "db").rename(store / "salvaged")
    with dsdb.connect(str(store), autocommit=True) as connection:
        kept = [number for (number,) in connection.execute("SELECT id FROM t WHERE v = md5(id::text) ORDER BY id")]
    assert kept == [*range(1, first + 1), *range(last, ROWS + 1)]


@pytest.mark.long
@pytest.mark.parametrize("is_applied", [True, False])
def test_a_damaged_raft_log_needs_consent_only_for_entries_that_are_not_applied(store: Path, is_applied: bool) -> None:
    with closing(RocksEngine.open(store / "db", create=False)) as engine:
        range_id = range_ids(engine)[0]
        index = read_applied(engine, ReplicaKeys(range_id)).index + (-1 if is_applied else 1)
        batch = engine.new_batch()
        batch.put(Family.RAFT, log_prefix(range_id) + index.to_bytes(8, "big"), os.urandom(3 << 20))
        engine.write(batch)
    path = max((store / "db").glob("*.sst"), key=lambda path: path.stat().st_size)
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 4
    path.write_bytes(content)
    done = run_salvage(store, "y\n")
    assert done.exit_code == 0, done.output
    assert ("No row is lost" if is_applied else "Go on without") in done.output
    with dsdb.connect(str(store), autocommit=True) as connection:
        connection.execute("INSERT INTO t VALUES (0, md5('0'))")
        assert connection.execute("SELECT count(*) FROM t WHERE v = md5(id::text)").fetchall() == [(ROWS + 1,)]
