"""Databases and clusters for the tests of applications.  They run as child processes on the loopback address, and need no root.

    plugin                 pytest's fixtures
    server, cluster        one node in memory that makes databases; nodes that a test kills and cuts off
    database               the URLs of a database
    node, node_main        a node's process, from outside and from inside
    network                proxies that cut the links between nodes

pytest imports this package wherever dsdb is installed, so its names are loaded at their first use.
"""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dsdb.testing.cluster import Cluster
    from dsdb.testing.database import Database
    from dsdb.testing.node import Node
    from dsdb.testing.server import Server

__all__ = ["Cluster", "Database", "Node", "Server"]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"{__name__}.{name.lower()}"), name)
