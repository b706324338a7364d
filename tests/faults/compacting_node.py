"""A node that compacts all its files when a test asks for it.  It takes the arguments of `dsdb`.

The test creates the file `compact` in the store's directory.  The node removes it once it has compacted, and has written afterwards.
All other code is that of the product.
"""

import sys
import threading
import time
from pathlib import Path

from dsdb.cli.main import main
from dsdb.storage.engine import rocksdb
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.readable_rows import END
from dsdb.storage.errors import StorageError

REQUEST = "compact"


def compact_when_asked(store: Path) -> None:
    while True:
        time.sleep(0.05)
        engines = [engine for engine in list(rocksdb._open_engines.values()) if engine.is_open and engine._directory.name == "db"]
        # A salvage at the start opens the damaged engine too, in a thread of its own.
        if not (store / REQUEST).exists() or not engines or (store / "db" / "DAMAGED").exists():
            continue
        try:
            engines[0].flush()
            for family in Family:
                engines[0].compact(family, b"", END)
            batch = engines[0].new_batch()
            batch.delete(Family.META, END)
            engines[0].write(batch)
        except StorageError:
            time.sleep(1)  # the node's own next write fails too
        else:
            (store / REQUEST).unlink()


if __name__ == "__main__":
    threading.Thread(target=compact_when_asked, args=[Path(sys.argv[sys.argv.index("--store") + 1])], daemon=True).start()
    main(prog_name="dsdb")
