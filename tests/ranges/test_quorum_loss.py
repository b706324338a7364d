"""Error messages about unavailable ranges are plain sentences without internal data."""

from typing import get_args

import msgspec
import pytest

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.errors import KvError, KvErrorDetail
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.ranges.quorum_loss import describe_quorum_loss


def _range(range_id: int, *kinds: ReplicaKind) -> RangeDescriptor:
    replicas = tuple(ReplicaDescriptor(ReplicaId(at), NodeId(at), StoreId(at), kind) for at, kind in enumerate(kinds, 1))
    return RangeDescriptor(RangeId(range_id), b"a", b"b", 1, replicas, ReplicaId(10))


V, NEW, OLD, LEARNER = ReplicaKind.VOTER, ReplicaKind.VOTER_INCOMING, ReplicaKind.VOTER_OUTGOING, ReplicaKind.LEARNER


@pytest.mark.parametrize(
    ("descriptor", "there", "said"),
    [
        (_range(1, V, V, V), {1, 2}, None),
        (_range(1, V, V, V), {1}, "2 of 3 replicas of the system range are unreachable: nodes 2, 3"),
        (_range(7, V, V, V, LEARNER), {1, 4}, "2 of 3 replicas of range 7 are unreachable: nodes 2, 3"),
        (_range(7, V), set(), "the only replica of range 7 is unreachable: node 1"),
        (_range(7, V, V), {2}, "1 of 2 replicas of range 7 are unreachable: node 1"),
        (_range(7, V, OLD, OLD, NEW, NEW), {1, 4, 5}, "2 of 5 replicas of range 7 are unreachable: nodes 2, 3"),
        (_range(7, V, OLD, OLD, NEW, NEW), {1, 2, 4}, None),
    ],
)
def test_the_message_of_a_lost_quorum_names_the_nodes_that_are_down(descriptor: RangeDescriptor, there: set[int], said: str | None) -> None:
    assert describe_quorum_loss(descriptor, there.__contains__) == said


def test_nodes_that_refuse_this_one_are_not_down() -> None:
    refusals = {3: "this node speaks TLS only"}
    said = describe_quorum_loss(_range(1, V, V, V), {1}.__contains__, refusals.get)
    assert said == 'node 3 runs, but it and this node refuse each other: "this node speaks TLS only"'


def test_a_node_whose_address_another_one_has_is_down() -> None:
    refusals = {3: "node 4 is at this address, not node 3"}
    said = describe_quorum_loss(_range(7, V, V, V), {1}.__contains__, refusals.get)
    assert said == "2 of 3 replicas of range 7 are unreachable: nodes 2, 3"


@pytest.mark.parametrize("kind", get_args(KvErrorDetail))
def test_every_range_error_is_a_plain_sentence(kind: type[msgspec.Struct]) -> None:
    values = {"range_id": 7, "key": b"\x10\xff", "ts": 5, "threshold": 5, "reason": "the disk is full", "descriptors": (_range(7, V),)}
    names = [field.name for field in msgspec.structs.fields(kind) if field.required]
    text = str(KvError(kind(*[values[name] for name in names])))
    assert text[0].islower()
    assert not set(text) & set("()=[]'\\"), text
