"""Ids: integers and bytes that the type checker tells apart."""

from typing import NewType

NodeId = NewType("NodeId", int)
"""A node, from 1; never reused in a cluster."""
StoreId = NewType("StoreId", int)
"""A store (one disk of a node), from 1; never reused in a cluster."""
RangeId = NewType("RangeId", int)
"""A range, from 1; never reused."""
AttemptId = NewType("AttemptId", bytes)
"""One attempt of a transaction: 16 bytes, never used again (node id, start time of the node, counter).  A restart takes a new one."""


def node_of_attempt(attempt: AttemptId) -> NodeId:
    """Return the node that began an attempt."""
    return NodeId(int.from_bytes(attempt[:3], "big"))


def start_of_attempt(attempt: AttemptId) -> int:
    """Return when the node that began an attempt was started, in milliseconds."""
    return int.from_bytes(attempt[3:10], "big")


SYSTEM_RANGE = RangeId(1)
"""The range that holds meta and system keys; see `dsdb.storage.keys`."""
FIRST_TABLE_RANGE = RangeId(2)
"""The range that holds all tables until it is split."""
