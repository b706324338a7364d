"""A gateway's sessions: each connects one client to the statement executor.

Start with `server`, which accepts the sessions of a node, then `session`, which is one of them without its protocol.  `connection` reads
and writes a client's connection, `native` and `postgres` speak the two protocols, and `limits` has all limits.
"""

from dsdb.session.limits import SessionLimits
from dsdb.session.server import SessionServer
from dsdb.session.session import SessionStatistics

__all__ = ["SessionLimits", "SessionServer", "SessionStatistics"]
