"""The directory of nodes."""

from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.errors import DiskFullError
from dsdb.txn.factory import attempt_ids


def test_a_new_address_is_used_on_a_full_disk_and_written_later(monkeypatch):
    def refuse(_):
        raise DiskFullError("no space left on device")

    engine, entry = MemoryEngine(), NodeEntry(2, 2, "127.0.0.1", 7433, started_ms=1)
    directory = Directory(engine)
    with monkeypatch.context() as patch:
        patch.setattr(engine, "write", refuse)
        assert directory.merge([entry]) == [entry]
    assert directory.entries() == (entry,)
    assert directory.merge([entry]) == []
    assert Directory(engine).entries() == (entry,)


def test_only_the_attempts_of_earlier_starts_are_orphaned():
    directory = Directory(MemoryEngine())
    # Node 2 has raised its start because its clock went back, and node 3 runs an older version.
    directory.merge([NodeEntry(2, 2, "h", 1, started_ms=30, attempts_start_ms=20), NodeEntry(3, 3, "h", 2, started_ms=30)])
    starts = [(2, 10), (2, 20), (2, 40), (3, 10), (4, 10)]
    assert [directory.is_orphaned(next(attempt_ids(*start))) for start in starts] == [True, False, False, False, False]
