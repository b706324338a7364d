"""The directory of nodes on a disk that takes no writes."""

from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.errors import DiskFullError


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
