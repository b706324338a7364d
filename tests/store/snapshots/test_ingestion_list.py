"""The file that lists the sequence numbers of ingestions does not grow without end."""

from pathlib import Path

import pytest

from dsdb.storage.engine import log_repair
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from tests.cluster.cut_cluster import wait_until
from tests.store.snapshots.transfers import key, put, stage


def test_the_list_of_ingestions_keeps_those_that_the_log_reaches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_repair, "GAPS_BYTES_MAX", 0)
    engine, listed = RocksEngine.open(tmp_path, create=True), tmp_path / log_repair.GAPS_NAME
    put(engine, Family.DELTA, key(1), b"old")
    engine.close()
    engine = RocksEngine.open(tmp_path, create=False)
    # RocksDB deletes the old log file in the background, and a trim gives up if a listed file is gone.
    wait_until(lambda: len(log_repair.wal_files(tmp_path)) == 1)
    listed.write_bytes(b"(0 0)\n" * 5)
    put(engine, Family.META, b"applied", b"old")
    for count in (1, 2):
        assert engine.ingest([stage(engine, key(1))])
        assert listed.read_bytes().splitlines() == [b"(2 3)", b"(3 4)"][:count]
    engine.close()
