"""Keeps a manual flush from waiting for ever.

A flush chooses its memtables, syncs the logs, and then clears the family's request for a flush.  So RocksDB loses a request that comes
during that sync, and its caller waits until MEMTABLES_MERGED memtables are full.  A manual compaction begins with such a request too.
"""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from rocksdict import Rdict

FIRST_PAUSE_S = 0.1
"""Time until a request is repeated.  It doubles, so a long compaction causes few early flushes."""


@contextmanager
def repeating_flushes(families: Sequence[Rdict]) -> Iterator[None]:
    """Ask again for the flush of closed memtables while the body waits."""
    has_ended = threading.Event()
    thread = threading.Thread(target=_repeat, args=(families, has_ended), name="dsdb-flush", daemon=True)
    with suppress(RuntimeError):  # the system, or an interpreter that exits, allows no more threads
        thread.start()
    try:
        yield
    finally:
        has_ended.set()
        if thread.is_alive():
            thread.join()


def _repeat(families: Sequence[Rdict], has_ended: threading.Event) -> None:
    pause_s = FIRST_PAUSE_S
    while not has_ended.wait(pause_s):
        pause_s *= 2
        for family in families:
            with suppress(Exception):  # rocksdict raises bare Exception; the waiting call reports it
                if family.property_int_value("rocksdb.num-immutable-mem-table"):
                    family.flush(False)
