"""The simulator's check of decommissioning begins when the node is declared decommissioned, and no sooner."""

from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest
import trio

from dsdb.coordinator.view import NodeState
from dsdb.storage.keys import system_key
from tests.sim.protocol.protocol_retirement import Retirement


@pytest.mark.parametrize("left_before", [1, 2])
def test_a_replica_that_applies_an_earlier_declaration_late_declares_nothing(left_before: int) -> None:
    """Node 2 was decommissioned, by this fault or another one, and is active again.  So it may have voters."""
    hosts = [Mock(node_id=1), Mock(node_id=2)]
    retirement = Retirement(Mock(hosts=hosts, seed=1))
    apply_commit = retirement._on_commit(lambda *_: (None, 1))

    def declare(attempt: bytes) -> None:
        state = msgspec.msgpack.encode(NodeState.DECOMMISSIONED)
        apply_commit(None, None, 1, SimpleNamespace(attempt=attempt, keys=(system_key("node", 2),), values=(state,)), 0)

    retirement._leaving = hosts[left_before - 1]
    declare(b"earlier")
    assert retirement._declared.is_set() == (left_before == 2)

    retirement._leaving, retirement._declared = hosts[1], trio.Event()
    declare(b"earlier")
    assert not retirement._declared.is_set()
    declare(b"new")
    assert retirement._declared.is_set()
