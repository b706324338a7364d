"""The limit of open files: raises it at the start, and reserves a part of it for the store.

    0 ──────────────── sockets ────────────────┼── reserved for the store ──┤ limit
                                    reserved_files_start()

The kernel gives each new file the lowest free number, so a socket with a high number means that nearly all are in use.  Such a socket is
refused.  The store must always be able to open its next file, because RocksDB stops permanently when it cannot.
"""

import socket
import sys

if sys.platform != "win32":
    import resource

LIMIT_WANTED = 65_536
"""The limit is not raised above this, because some programs loop over all numbers up to the limit when they start others."""
_MACOS_LIMIT = 10_240
"""macOS may refuse more, although it reports no hard limit."""
STORE_FILES_MAX = 512
"""Maximum number of files that the store's engine keeps open, if the limit allows it."""
NO_LIMIT = 1 << 20


def raise_limit() -> int:
    """Raise the limit of this process, up to LIMIT_WANTED if that is allowed, and return it."""
    if sys.platform == "win32":
        return NO_LIMIT
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = LIMIT_WANTED if hard == resource.RLIM_INFINITY else min(hard, LIMIT_WANTED)
    for tried in (wanted, min(wanted, _MACOS_LIMIT)):
        if soft == resource.RLIM_INFINITY or soft >= tried:
            break
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (tried, hard))
            break
        except OSError, ValueError:
            continue  # a sandbox may forbid it; the limit then stays, and the other functions here follow it
    return limit()


def limit() -> int:
    """Return the number of files that this process may open."""
    if sys.platform == "win32":
        return NO_LIMIT
    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return NO_LIMIT if soft == resource.RLIM_INFINITY else soft


def store_files_max() -> int:
    """Return the number of files that the store's engine may keep open."""
    return min(STORE_FILES_MAX, limit() // 4)


def reserved_files_start() -> int:
    """Return the file number from which on new connections are refused."""
    return limit() - store_files_max() - limit() // 8


def is_reserved(sock: socket.socket) -> bool:
    """Say whether an accepted connection uses a reserved file number.  It must then be closed before the next is accepted."""
    return sock.fileno() >= reserved_files_start()


def sessions_max(wanted: int) -> int:
    """Return the number of sessions that a node may serve, at most `wanted`, so that connections between nodes and files have room."""
    return max(min(wanted, reserved_files_start() - store_files_max()), 1)
