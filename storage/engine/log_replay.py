"""Replays a long write-ahead log in a child process: this module is its program.

After a crash, opening an engine takes seconds, and rocksdict holds the GIL all that time.  So no thread of a node could answer a probe for
liveness.  The child opens and closes the engine, which moves the log into table files.  The node's own open is then short.

Invariants:
- The child does what any open does, so it may be killed at any time.  On Linux it ends with its parent.
- It reports no failure: the node's own open meets the same one.
"""

import contextlib
import ctypes
import os
import signal
import sys
from pathlib import Path

from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.errors import StorageError

LONG_LOG_BYTES = 8 << 20
"""A shorter log takes less time to replay than the child takes to start."""
_PR_SET_PDEATHSIG = 1


def replay_command(directory: Path, open_files_max: int) -> list[str] | None:
    """Return the command of the child, which prints warnings to standard error; None if the engine's log is short."""
    with contextlib.suppress(OSError):
        if sum(path.stat().st_size for path in directory.glob("*.log")) >= LONG_LOG_BYTES:
            return [sys.executable, "-P", "-m", "dsdb.storage.engine.log_replay", str(directory), str(open_files_max)]
    return None


if __name__ == "__main__":
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))
    with contextlib.suppress(StorageError, OSError):
        RocksEngine.open(Path(sys.argv[1]), create=False, open_files_max=int(sys.argv[2])).close()
    os._exit(0)  # as a node does, because the bindings would report every object that is left
