"""RPC between nodes: framed msgspec messages over one control connection per peer, and separate connections for bulk data.

Start with `method` (the kinds of methods), then `peer` (the calling side) and `server` (the serving side).  `frames` defines the bytes,
`connection` is one open connection, and `routes` opens them, also through a third node.
"""

from dsdb.rpc.errors import CallFailed, Declined, NotSent, NotTrusted, Refused, ReplyLost, RpcError, UnknownMethod
from dsdb.rpc.method import Method, MethodKind, Registry
from dsdb.rpc.peer import Peers
from dsdb.rpc.server import RpcServer

__all__ = [
    "CallFailed",
    "Declined",
    "Method",
    "MethodKind",
    "NotSent",
    "NotTrusted",
    "Peers",
    "Refused",
    "Registry",
    "ReplyLost",
    "RpcError",
    "RpcServer",
    "UnknownMethod",
]
