"""`python -m dsdb.testing.node_main PARENT start …`: the `dsdb` command for a node that belongs to a run of tests.

The node ends soon after the process PARENT, even if that was killed.
"""

import os
import sys
import threading
import time

from dsdb.cli.main import main

PARENT_POLL_S = 0.5


def _end_after(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(PARENT_POLL_S)
    os._exit(1)


if __name__ == "__main__":
    threading.Thread(target=_end_after, args=(int(sys.argv.pop(1)),), name="parent", daemon=True).start()
    main(prog_name="dsdb")
