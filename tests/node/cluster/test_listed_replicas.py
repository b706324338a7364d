"""`system.ranges` lists only the replicas that operators can rely on."""

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.node.cluster.cluster_view import _range_info


def test_a_range_that_still_needs_its_first_replica_lists_only_that() -> None:
    incoming = [ReplicaDescriptor(number, number, number, ReplicaKind.VOTER_INCOMING) for number in (2, 3)]
    desc = RangeDescriptor(2, b"a", b"b", 1, (ReplicaDescriptor(1, 1, 1), *incoming), 4)
    assert _range_info(desc, None).replicas == (1,)
