"""Serves a node until it ends.  Arguments: the descriptors of the socket and of the lifeline, and the limit of memory in bytes."""

import socket
import sys

from dsdb.sql.python.messages import ArrowCall, Call, Check, Failure, Returned
from dsdb.worker.calls import Interpreter
from dsdb.worker.channel import Channel
from dsdb.worker.confinement import end_with_node, limit_memory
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


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
