"""Changes of the view that make the next plan check ranges again."""

from dsdb.coordinator.moves import ChangeReplicas
from dsdb.coordinator.plan import plan
from dsdb.coordinator.view import ClusterView, RangeView, StoreState, StoreView
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId


def test_a_lost_replica_of_an_idle_range_is_replaced_once_a_disk_has_room_again() -> None:
    view = ClusterView()

    def put_store(number: int, capacity_bytes: int, state: StoreState = StoreState.LIVE) -> None:
        view.put_store(StoreView(store_id=StoreId(number), node_id=NodeId(number), capacity_bytes=capacity_bytes, state=state))

    for number, stores in ((2, (1, 2, 3)), (3, (2, 1, 4))):
        replicas = tuple(ReplicaDescriptor(ReplicaId(store), NodeId(store), StoreId(store)) for store in stores)
        desc = RangeDescriptor(RangeId(number), bytes([16, number]), bytes([16, number + 1]), 1, replicas, ReplicaId(5))
        view.put_range(RangeView(desc=desc, leaseholder=StoreId(stores[0]), size_bytes=95))
    put_store(1, 1000)
    put_store(2, 1000)
    put_store(3, 1000, StoreState.DEAD)
    put_store(4, 100)
    assert plan(view) == []
    put_store(4, 1000)
    assert [(move.range_id, move.remove) for move in plan(view) if isinstance(move, ChangeReplicas)] == [(2, (3,))]
