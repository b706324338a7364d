"""A node with faults of its disk and clock that tests control.  It takes the arguments of `dsdb`.

After each sync it notes the durable size of its write-ahead log.  After killing it, a test can remove what a power failure may lose: any
suffix of the newest log after that size, or a page of it (`lose_unsynced`).  On SIGUSR1 the node reads the file `hurts` in its store's
directory, which can shift its wall clock or make its disk full (`hurt`).
All other code is that of the product.
"""

import os
import random
import signal
import threading
from pathlib import Path

import msgspec

import dsdb.node.node
import dsdb.node.store_directory
from dsdb.cli.main import main
from dsdb.env import SystemClock
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.engine.rocksdb_files import newest_wal
from dsdb.storage.errors import DiskFullError

NOTE = "synced"
HURTS = "hurts"
_NOTE_BYTES = 64
PAGE_BYTES = 4096
_SYNCING = threading.Lock()


class Hurts(msgspec.Struct):
    """Faults of a node's clock and disk."""

    wall_offset_ms: int = 0
    is_disk_full: bool = False


hurts = Hurts()
"""Faults of this process."""


class HurtClock(SystemClock):
    """The machine's clocks, with a shifted time of day."""

    def wall_ms(self) -> int:
        return super().wall_ms() + hurts.wall_offset_ms


class NotingEngine(RocksEngine):
    """RocksDB that notes the durable size of its log after each sync."""

    directory: Path
    note: int

    @classmethod
    def open(cls, directory: Path, *, create: bool, **sizes: int) -> "NotingEngine":
        engine = super().open(directory, create=create, **sizes)
        assert isinstance(engine, cls)
        engine.directory = directory
        engine.note = os.open(directory.parent / NOTE, os.O_WRONLY | os.O_CREAT)
        signal.signal(signal.SIGUSR1, lambda *_: engine.look())
        engine.look()
        return engine

    def look(self) -> None:
        """Read the current faults."""
        global hurts
        path = self.directory.parent / HURTS
        hurts = msgspec.json.decode(path.read_bytes(), type=Hurts) if path.exists() else Hurts()

    def write(self, batch: WriteBatch) -> None:
        if hurts.is_disk_full:
            raise DiskFullError("no space left on device")
        super().write(batch)

    def sync(self) -> None:
        # The store's own note must never be ahead of ours.  Else a test removes synced writes, and the store rightly reports damage.
        with _SYNCING:
            # Take these before the sync, because the sync does not cover later writes.
            covered, wal = self._open_database().latest_sequence_number(), newest_wal(self.directory)
            size, own_note, sequences = wal.stat().st_size, self._synced, []
            own_note.write = sequences.append
            try:
                super().sync()
            finally:
                del own_note.write
            # Write a single page, so that a kill leaves either the old note or the new one.
            os.pwrite(self.note, f"{wal.name} {size}".ljust(_NOTE_BYTES).encode(), 0)
            own_note.write(min(covered, *sequences))


def hurt(store: Path, wrong: Hurts) -> None:
    """Set the faults of a store's node.  It reads them at its start and on SIGUSR1."""
    written = store / f"{HURTS}.new"
    written.write_bytes(msgspec.json.encode(wrong))
    written.replace(store / HURTS)


def lose_unsynced(store: Path, chance: random.Random) -> int:
    """Remove unsynced data from the log of a killed node: a suffix or a page.  Return the number of lost bytes."""
    wal = newest_wal(store / "db")
    name, size = (store / NOTE).read_text().split()
    safe = int(size) if name == wal.name else 0
    now = wal.stat().st_size
    assert safe <= now, f"{wal}: {safe} bytes were synced, and {now} are there"
    kept = safe if chance.random() < 0.5 else chance.randint(safe, now)
    if chance.random() < 0.5 and kept < now:
        # Pages reach a disk in any order, so one may be missing while later ones exist.
        end = min(kept // PAGE_BYTES * PAGE_BYTES + PAGE_BYTES, now)
        with wal.open("r+b") as file:
            file.seek(kept)
            file.write(bytes(end - kept))
        return end - kept
    os.truncate(wal, kept)
    return now - kept


if __name__ == "__main__":
    dsdb.node.store_directory.RocksEngine = NotingEngine  # type: ignore[misc]
    dsdb.node.node.SystemClock = HurtClock  # type: ignore[misc]
    main(prog_name="dsdb")
