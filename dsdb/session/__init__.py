"""A gateway's sessions: each connects one client to the statement executor.

Start with `accept`, which takes a client's connection, and `server`, which has the sessions of a node.  `session` is one of them without
its protocol, `connection` reads and writes its bytes, `native` and `postgres` speak the two protocols, and `limits` has all limits.
`admission` lets transactions wait in an overload, which `overload` detects.  `dsdb.load_control` chooses the number of slots.
"""

from dsdb.session.limits import SessionLimits
from dsdb.session.server import SessionServer
from dsdb.session.session import SessionStatistics

__all__ = ["SessionLimits", "SessionServer", "SessionStatistics"]
