"""Made-up ranges, placements and clusters, as input of the coordinator's planner."""

from dsdb.coordinator.view import ClusterView, RangeView, StoreView
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.sql.ports.placement_constraints import read_constraints
from dsdb.storage.keys import table_prefix
from dsdb.store.load.range_settings import StoredSettings


def placed(replicas: int | None = None, constraints: str | None = None, prefer: str | None = None) -> StoredSettings:
    return StoredSettings(
        database_id=1,
        replicas=replicas,
        constraints=None if constraints is None else read_constraints("constraints", constraints),
        lease_preference=None if prefer is None else read_constraints("lease_preference", prefer),
    )


def a_range(start: bytes, end: bytes) -> RangeDescriptor:
    return RangeDescriptor(RangeId(7), start, end, 1, (), ReplicaId(1))


def cluster(stores: int, ranges: int, *, zones: int = 0) -> ClusterView:
    """Return a cluster whose ranges are all on the first three stores, with all leases at the first."""
    view = ClusterView()
    for number in range(1, stores + 1):
        locality = (("zone", f"z{number % zones}"),) if zones else ()
        view.put_store(StoreView(store_id=StoreId(number), node_id=NodeId(number), locality=locality))
    for number in range(1, ranges + 1):
        view.put_range(range_on(number, [1, 2, 3], leaseholder=1))
    return view


def range_on(number: int, stores: list[int], *, leaseholder: int, generation: int = 1) -> RangeView:
    replicas = tuple(ReplicaDescriptor(ReplicaId(at), NodeId(store), StoreId(store)) for at, store in enumerate(stores, 1))
    key = table_prefix(1, 100) + b"%04d"
    desc = RangeDescriptor(RangeId(number), key % number, key % (number + 1), generation, replicas, ReplicaId(9))
    return RangeView(desc=desc, leaseholder=StoreId(leaseholder), lease_term=generation + 1)
