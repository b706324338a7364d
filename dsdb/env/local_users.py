"""Tells whether a connection over the loopback interface comes from this process's user.  Only Linux says so, by sock_diag(7)."""

import os
import socket
import struct
import sys
from functools import cache

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _REQUEST = 4, 20, 1
_ANY = 0xFFFF_FFFF
_LISTENING = 10
_ANSWER = struct.Struct("=4xH10x xB62xII")
"""The kind of the message; the socket's state, owner and inode."""

_Endpoint = tuple[str, int]


def is_other_user(own: _Endpoint, peer: _Endpoint) -> bool:
    """Tell whether the peer of an IPv4 connection is neither this user nor root, or has gone.  False if the system does not say."""
    if not _is_told():
        return False
    found = _socket_at(peer, own)
    # A closed socket has no inode, and seems to be root's.
    return found is None or found[0] == _LISTENING or not found[2] or found[1] not in (0, os.getuid(), os.geteuid())


@cache
def _is_told() -> bool:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return _socket_at(probe.getsockname(), ("0.0.0.0", 0)) is not None


def _socket_at(source: _Endpoint, target: _Endpoint) -> tuple[int, int, int] | None:
    """Return the state, the owner and the inode of a socket."""
    if sys.platform != "linux":
        return None
    identity = struct.pack("!HH16s16s", source[1], target[1], socket.inet_aton(source[0]), socket.inet_aton(target[0]))
    body = struct.pack("=BBxxI", socket.AF_INET, socket.IPPROTO_TCP, _ANY) + identity + struct.pack("=3I", 0, _ANY, _ANY)
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
            kernel.send(struct.pack("=IHHII", 16 + len(body), _SOCK_DIAG_BY_FAMILY, _REQUEST, 1, 0) + body)
            kind, state, owner, inode = _ANSWER.unpack_from(kernel.recv(4096, socket.MSG_DONTWAIT).ljust(_ANSWER.size))
    except OSError:
        return None
    return (state, owner, inode) if kind == _SOCK_DIAG_BY_FAMILY else None
