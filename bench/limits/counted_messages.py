"""`dsdb start` in a process that counts its messages to other nodes, at no other cost.  It prints the count at each SIGUSR1."""

import os
import re
import signal
import sys
import time

from dsdb.cli.processes import NodeProcess
from dsdb.rpc.send_queue import SendQueue

LAUNCHER = (sys.executable, "-P", __file__)
ANSWER_S = 30.0
_COUNT = re.compile(r"messages sent: (\d+)")


def read_messages(node: NodeProcess) -> int:
    """Return how many messages a node has sent since its start.  Raises TimeoutError."""
    said, deadline = len(node.lines), time.monotonic() + ANSWER_S
    node.send_signal(signal.SIGUSR1)
    while not (found := _COUNT.search("".join(node.lines[said:]))):
        if time.monotonic() > deadline:
            raise TimeoutError(f"node {node.node_id} did not print its count of messages")
        time.sleep(0.002)
    return int(found[1])


def main() -> None:
    """Run `dsdb` with the counter."""
    from dsdb.cli.main import main as dsdb_main

    count, send = 0, SendQueue.send

    def counting(queue: SendQueue, data: bytes) -> None:
        nonlocal count
        count += 1
        send(queue, data)

    setattr(SendQueue, "send", counting)  # noqa: B010 (mypy forbids the assignment)
    signal.signal(signal.SIGUSR1, lambda *_: os.write(sys.stdout.fileno(), f"messages sent: {count}\n".encode()))
    dsdb_main(prog_name="dsdb", args=sys.argv[1:])


if __name__ == "__main__":
    main()
