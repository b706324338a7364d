"""Runs Python code as if on another operating system: without the names and modules that it lacks.

    python -m tests.node.other_system darwin|win32 PROGRAM [ARGUMENT…]

This shows that dsdb does not use these names.  It cannot show how the other system's kernel behaves.
"""

import importlib
import sys

_NOT_ON_MACOS = {
    "os": "fdatasync eventfd eventfd_read eventfd_write EFD_NONBLOCK EFD_CLOEXEC posix_fadvise posix_fallocate sched_getaffinity O_DIRECT",
    "socket": "TCP_KEEPIDLE TCP_USER_TIMEOUT SO_PEERCRED",
    "time": "CLOCK_BOOTTIME",
}
_NOT_ON_WINDOWS = {
    "os": "pread pwrite fork register_at_fork geteuid getuid killpg sysconf statvfs O_CLOEXEC O_DIRECTORY",
    "socket": "MSG_DONTWAIT",
    "time": "clock_gettime CLOCK_MONOTONIC",
    "signal": "SIGHUP SIGKILL SIGUSR1 SIGUSR2 SIGALRM SIGPIPE SIGWINCH pthread_sigmask",
}
LIBRARIES = "anyio._backends._asyncio asyncio click duckdb numpy pyarrow.dataset prompt_toolkit rich.console ssl trio uuid zoneinfo"
"""They choose their own code by the system, so they are loaded first."""


def pretend(system: str) -> None:
    for name in LIBRARIES.split():
        importlib.import_module(name)
    assert not any(name.startswith("dsdb") for name in sys.modules)
    for lacking in (_NOT_ON_MACOS, _NOT_ON_WINDOWS if system == "win32" else {}):
        for module, names in lacking.items():
            for name in names.split():
                vars(importlib.import_module(module)).pop(name, None)
    if system == "win32":
        sys.modules.update(dict.fromkeys(("fcntl", "resource", "pwd", "grp"), None))
    sys.platform = system


if __name__ == "__main__":
    _, system, program, *arguments = sys.argv
    pretend(system)
    sys.argv[:] = ["dsdb", *arguments]
    exec(program, {"__name__": "__main__"})
