"""A simulated power loss removes no write that the store knows to be synced."""

import os
import signal

from dsdb.storage.engine.log_repair import read_note
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from tests.faults.node_main import NotingEngine


def write(engine):
    batch = engine.new_batch()
    batch.put(next(iter(Family)), b"key", b"value")
    engine.write(batch)


def test_the_note_of_the_store_is_not_ahead_of_that_of_the_test(tmp_path, monkeypatch):
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    engine, sync = NotingEngine.open(tmp_path / "db", create=True), RocksEngine.sync
    write(engine)
    engine.sync()
    before = read_note(tmp_path / "db")

    def sync_beside_a_write(self):
        write(self)
        sync(self)
        assert read_note(tmp_path / "db") == before  # a kill may come here

    with monkeypatch.context() as patch:
        patch.setattr(RocksEngine, "sync", sync_beside_a_write)
        engine.sync()
    assert read_note(tmp_path / "db") == before
    engine.sync()
    assert read_note(tmp_path / "db") > before
    engine.close()
    os.close(engine.note)
