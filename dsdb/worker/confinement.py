"""Limits the memory of a worker, and ends it with its node."""

import fcntl
import os
import resource
import signal
import sys
import threading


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
