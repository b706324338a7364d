"""Ports and processes on this machine, for tests of deployments."""

import contextlib
import random
import socket
import time
from collections.abc import Callable

from tests.cluster.cut_cluster import pause

PATIENCE_S = 60.0


def free_ports(count: int) -> list[int]:
    """Return different ports that nobody uses now.  They lie below those that the kernel may give to another socket meanwhile."""
    ports: set[int] = set()
    while len(ports) < count:
        port = random.SystemRandom().randrange(10_000, 20_000)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            ports.add(port)
    return sorted(ports)


def wait_until(condition: Callable[[], object]) -> None:
    """Wait until a condition holds."""
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        pause(deadline - PATIENCE_S)
