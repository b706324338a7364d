"""`dsdb start` in a process that also counts the bytes that it sends to other nodes."""

from unittest.mock import patch

from bench.scale_out import node
from dsdb.rpc.send_queue import SendQueue

SENT_BYTES = "sent bytes"


def main() -> None:
    """Run `dsdb`; `read_counts` then includes SENT_BYTES."""
    send, counts = SendQueue.send, {SENT_BYTES: 0.0}

    def counted(queue: SendQueue, data: bytes) -> None:
        counts[SENT_BYTES] += len(data)
        send(queue, data)

    with patch.object(SendQueue, "send", counted):
        node.main(more_counts=counts.copy)


if __name__ == "__main__":
    main()
