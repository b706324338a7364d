"""The embedded node, for connections to a directory or to a database in memory.

Only this module imports the code of a node, and only when needed.  So clients of a cluster never load it.
"""

import importlib
import sys
from typing import Protocol

import msgspec

from dsdb.driver.passwords import Password
from dsdb.driver.target import Target
from dsdb.errors import OperationalError

_CHECK_DIRECTORY = "Check that the directory is writable and that no other process uses it.  To share it, serve it with `dsdb start`."
_CHECK_MACHINE = "Check that the machine has free memory, and allows listening at 127.0.0.1."


class EmbeddedNode(Protocol):
    """A reference to the node in this process.  The node stops when the last reference is closed."""

    address: tuple[str, int]
    owner_token: str

    def share(self) -> "EmbeddedNode":
        """Return another reference to the node."""

    def close(self) -> None:
        """Close this reference."""


def open_node(target: Target) -> tuple[EmbeddedNode, Target]:
    """Start the node of an embedded target, or share it if it runs.  Returns the node, and the target that reaches it.

    Raises OperationalError.
    """
    if sys.platform == "win32":
        hint = "Connect to a node on Linux or macOS, for instance in WSL."
        raise OperationalError("a node cannot run on Windows", sqlstate="08001", hint=hint)
    embedded = importlib.import_module("dsdb.node.embedded")
    start_error: type[Exception] = importlib.import_module("dsdb.node.node_config").StartError
    try:
        node: EmbeddedNode = embedded.open_embedded(target.directory, target.options.get("postgres_version"))
    except start_error as error:
        hint = _CHECK_DIRECTORY if target.directory is not None else _CHECK_MACHINE
        raise OperationalError(f"the embedded node did not start: {error}", sqlstate="08001", hint=hint) from error
    host, port = node.address
    return node, msgspec.structs.replace(target, hosts=((host, port),), directory=None, owner_token=Password(node.owner_token))
