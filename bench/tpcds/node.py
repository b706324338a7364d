"""`dsdb start` in a process that also counts the bytes that it sends to other nodes."""

from collections.abc import AsyncGenerator
from typing import Any
from unittest.mock import patch

from bench.scale_out import node
from dsdb.kv.ids import NodeId
from dsdb.rpc import Method, Peers, server
from dsdb.rpc.frames import FrameKind, encode_header
from dsdb.rpc.send_queue import SendQueue

SENT_BYTES = "sent bytes"


def main() -> None:
    """Run `dsdb`; `read_counts` then includes SENT_BYTES."""
    send, download, counts = SendQueue.send, Peers.download, {SENT_BYTES: 0.0}

    def counted(queue: SendQueue, data: bytes) -> None:
        counts[SENT_BYTES] += len(data)
        send(queue, data)

    def counted_download(peers: Peers, node_id: NodeId, method: Method[Any, None], request: object) -> AsyncGenerator[bytes]:
        counts[SENT_BYTES] += len(method.encode(request))
        return download(peers, node_id, method, request)

    def counted_chunk(kind: FrameKind, method: int, call_id: int, size: int) -> bytes:
        counts[SENT_BYTES] += size
        return encode_header(kind, method, call_id, size)

    # Downloads have connections of their own, without a queue.
    downloads = patch.object(Peers, "download", counted_download), patch.object(server, "encode_header", counted_chunk)
    with patch.object(SendQueue, "send", counted), downloads[0], downloads[1]:
        node.main(more_counts=counts.copy)


if __name__ == "__main__":
    main()
