"""Ports and processes on this machine, for tests of deployments."""

import contextlib
import socket
import time
from collections.abc import Callable

PATIENCE_S = 60.0


def free_ports(count: int) -> list[int]:
    """Return different ports that nobody uses now."""
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def wait_until(condition: Callable[[], object]) -> None:
    """Wait until a condition holds."""
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)
