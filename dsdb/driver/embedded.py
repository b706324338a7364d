"""The embedded node, for connections to a directory or to a database in memory.

Only this module imports the code of a node, and only when needed.  So clients of a cluster never load it.
"""

import importlib
import sys
from typing import Protocol

from dsdb.driver.errors import OperationalError

_CHECK_DIRECTORY = "Check that the directory is writable and that no other process uses it.  To share it, serve it with `dsdb start`."


class EmbeddedNode(Protocol):
    """A reference to the node in this process.  The node stops when the last reference is closed."""

    address: tuple[str, int]

    def share(self) -> "EmbeddedNode":
        """Return another reference to the node."""

    def close(self) -> None:
        """Close this reference."""


def open_node(directory: str | None) -> tuple[EmbeddedNode, tuple[str, int]]:
    """Start the node of a directory (None: one in memory), or share it if it runs.  Returns the node and its address.

    Raises OperationalError.
    """
    if sys.platform == "win32":
        hint = "Connect to a node on Linux or macOS, for instance in WSL."
        raise OperationalError("a node cannot run on Windows", sqlstate="08001", hint=hint)
    embedded = importlib.import_module("dsdb.node.embedded")
    start_error: type[Exception] = importlib.import_module("dsdb.node.node_config").StartError
    try:
        node: EmbeddedNode = embedded.open_embedded(directory)
    except start_error as error:
        hint = _CHECK_DIRECTORY if directory is not None else "Check that the machine has free memory, and allows listening at 127.0.0.1."
        raise OperationalError(f"the embedded node did not start: {error}", sqlstate="08001", hint=hint) from error
    host, port = node.address
    return node, (host, port)
