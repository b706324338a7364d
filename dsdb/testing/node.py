"""A node that a test may kill, restart and freeze."""

import os
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from dsdb.cli.processes import NodeProcess
from dsdb.testing.database import Database

LAST_LINES = 20
"""Lines of a node's output that an error quotes."""


class Node(NodeProcess):
    """A child process that runs `dsdb start`.  It keeps its port and its store over restarts."""

    def __init__(
        self, store: Path | None, *, advertise: str | None = None, join: Sequence[str] = (), http: bool = False, options: Sequence[str] = ()
    ) -> None:
        # -P: a module of the tested project must not hide one of dsdb's libraries.
        launcher = (sys.executable, "-P", "-m", "dsdb.testing.node_main", str(os.getpid()))
        # Ctrl-C in a debugger must not stop the node.
        super().__init__(store, advertise=advertise, join=join, http=http, launcher=launcher, options=options, hears_terminal=False)

    def __repr__(self) -> str:
        return f"<node {self.node_id} at {self.address}>"

    @property
    def database(self) -> Database:
        """The default database, through this node."""
        return Database(port=int(self.address.rpartition(":")[2]))

    def restart(self) -> None:
        """Kill it if it runs, start it, and wait until it serves.  Raises RuntimeError."""
        self.kill()
        self.start()

    def freeze(self) -> None:
        """Stop the process until `thaw`.  Its connections stay open, and neither nodes nor clients get an answer."""
        self.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Let a frozen process continue."""
        self.send_signal(signal.SIGCONT)

    def check_running(self) -> None:
        """Raise RuntimeError with the node's last output if it has ended."""
        if not self.is_running:
            raise RuntimeError(f"dsdb's {self!r} has ended; its last output:\n{''.join(self.lines[-LAST_LINES:])}")

    def set_cluster_settings(self, settings: Mapping[str, str]) -> None:
        """Change settings of its cluster.  Raises dsdb.Error for a wrong name or value."""
        for name, value in settings.items():
            text = value.replace("'", "''")
            with self.database.connect() as connection:
                connection.execute(f"SET CLUSTER SETTING {name} = '{text}'")
