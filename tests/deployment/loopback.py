"""Ports and processes on this machine, for tests of deployments."""

import time
from collections.abc import Callable

from tests.cluster import cut_cluster

PATIENCE_S = 60.0


def free_ports(count: int) -> list[int]:
    """Return different ports that neither the kernel nor another test hands out meanwhile."""
    first = cut_cluster.free_ports(count)
    return list(range(first, first + count))


def wait_until(condition: Callable[[], object]) -> None:
    """Wait until a condition holds."""
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        cut_cluster.pause(deadline - PATIENCE_S)
