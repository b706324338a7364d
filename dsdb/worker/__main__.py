"""Serves a node until it ends.  Arguments: the descriptors of the socket and of the lifeline, and the limit of memory in bytes."""

import fcntl
import os
import resource
import signal
import socket
import sys
import threading

from dsdb.sql.python.messages import ArrowCall, Call, Check, Failure, Returned
from dsdb.worker.calls import Interpreter
from dsdb.worker.channel import Channel
from dsdb.worker.sources import check

RECURSION_MAX = 8_000
"""Python's frames.  Each call of a function through plpy takes about ten, and the node allows 500 within each other."""


def main(socket_number: int, lifeline: int, memory_bytes: int) -> None:
    """Answer the node's messages."""
    end_with_node(lifeline)
    limit_memory(memory_bytes)
    sys.setrecursionlimit(RECURSION_MAX)

    def run(message: Check | Call | ArrowCall) -> Returned | Failure:
        if isinstance(message, ArrowCall):
            from dsdb.worker.arrays import call_on_arrays

            return call_on_arrays(message)
        return check(message.source) if isinstance(message, Check) else interpreter.call(message)

    channel = Channel(socket.socket(fileno=socket_number), run)
    interpreter = Interpreter(channel)
    channel.serve()


def end_with_node(lifeline: int) -> None:
    """Kill this process and its children when a pipe closes whose other end only the node has.  The process must lead its group."""
    os.set_inheritable(lifeline, False)

    def watch() -> None:
        os.read(lifeline, 1)
        os.killpg(os.getpid(), signal.SIGKILL)

    if sys.platform == "linux":
        # Let the kernel send the signal, because a library that keeps the GIL would stop the thread.
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    threading.Thread(target=watch, name="lifeline", daemon=True).start()


def limit_memory(size_bytes: int) -> None:
    """Let allocations beyond a size fail, and offer this process before the node if the machine runs out of memory.  Linux only."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "linux":
        inherited = resource.getrlimit(resource.RLIMIT_DATA)[1]
        size_bytes = size_bytes if inherited == resource.RLIM_INFINITY else min(size_bytes, inherited)
        resource.setrlimit(resource.RLIMIT_DATA, (size_bytes, size_bytes))
        try:
            with open("/proc/self/oom_score_adj", "w") as score:
                score.write("1000")
        except OSError:
            pass  # a container may forbid it


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
