"""Describes the nodes for administrators, and decides which changes of a node's state are refused."""

import heapq
import math
from collections.abc import Callable, Mapping, Sequence

import msgspec

from dsdb.coordinator.balance import fits
from dsdb.coordinator.placement import REPLICAS, Locality, replication_factor
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.repair_progress import bytes_left
from dsdb.coordinator.view import ClusterView, DiskUse, NodeState, RangeView, StoreState, StoreView, voters_of
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.sql.ports.placement_constraints import constraints_text
from dsdb.sql.text.plurals import counted

EXAMINED_MAX = 100
"""Ranges of a store that are examined for the reason why no move begins.  Usually all have the same."""


class NodeStatus(msgspec.Struct, frozen=True, array_like=True):
    """A node.

    silence_s: how long it has not answered, 0 if it does; leases: including the system range's; bytes: estimated size of its replicas.
    """

    node_id: NodeId
    locality: Locality
    state: NodeState
    liveness: StoreState
    silence_s: float
    replicas: int
    leases: int
    bytes: int
    requests_per_s: float
    store_id: StoreId = StoreId(0)
    capacity_bytes: int = 0
    """The size of the store plus the free space of its disk; 0 if unknown."""
    waits_for: str = ""
    """What delays the next range that the node gives up, or gets if it is active and has few, as a clause.  Empty if nothing is known."""
    behind: int | None = None
    """Replicas that still need data, or whose range has no leaseholder: another node must not stop now.  None if unknown."""
    refuses_writes: bool = False
    """Whether it takes no writes."""
    disk: DiskUse | None = None
    """None for a store in memory, and for a node of an earlier version."""
    is_slow: bool = False
    """It takes no writes although its disk has room: it is slow or overloaded."""
    detours: tuple[NodeId, ...] = ()
    """The nodes that it reaches only through a third."""
    bytes_left: int | None = None
    """Size of the replicas that others must get, if it is dead or leaves."""
    seconds_left: float | None = None
    why_slow: str = ""
    """As in `StoreView`."""


class MoveStatuses(msgspec.Struct, frozen=True):
    """The move under way of each range, and the reason of its last failed move, in words.

    unconfirmed: node that is being decommissioned → which range does not confirm that it can do without the node; may be empty.
    lease_targets: the store to which a move under way brings the lease.
    """

    underway: Mapping[RangeId, str] = {}
    failed: Mapping[RangeId, str] = {}
    unconfirmed: Mapping[NodeId, str] = {}
    lease_targets: Mapping[RangeId, StoreId] = {}


def node_statuses(
    view: ClusterView,
    silence_s: Callable[[StoreId], float],
    moves: MoveStatuses | None = None,
    behind: Callable[[StoreId], int | None] = lambda _: None,
    reliable_in_s: Callable[[StoreId], float] = lambda _: 0.0,
    newcomer_for_s: Callable[[StoreId], float] = lambda _: 0.0,
    disk: Callable[[StoreId], DiskUse | None] = lambda _: None,
    detours: Callable[[StoreId], tuple[NodeId, ...]] = lambda _: (),
    seconds_left: Callable[[StoreId], float | None] = lambda _: None,
) -> list[NodeStatus]:
    """Describe the nodes, by id."""
    found = []
    system = view.ranges.get(SYSTEM_RANGE)
    for store_id, store in sorted(view.stores.items(), key=lambda item: item[1].node_id):
        totals = view.totals[store_id]
        leads_system = system is not None and system.leaseholder == store_id
        if store.takes_replicas:
            delay = why_few_replicas(view, store, reliable_in_s, newcomer_for_s)
        else:
            delay = waits_for(view, store, moves or MoveStatuses(), reliable_in_s)
        found.append(
            NodeStatus(
                node_id=store.node_id,
                locality=store.locality,
                state=store.node_state,
                liveness=store.state,
                silence_s=silence_s(store_id),
                replicas=totals.replicas,
                leases=totals.leases + leads_system,
                bytes=totals.bytes,
                requests_per_s=totals.requests_per_s,
                store_id=store_id,
                capacity_bytes=store.capacity_bytes,
                waits_for=delay,
                behind=behind(store_id),
                refuses_writes=store.is_full,
                is_slow=store.is_slow,
                disk=disk(store_id),
                detours=detours(store_id),
                bytes_left=bytes_left(view, store_id),
                seconds_left=seconds_left(store_id),
                why_slow=store.why_slow,
            )
        )
    return found


def waits_for(view: ClusterView, store: StoreView, moves: MoveStatuses, reliable_in_s: Callable[[StoreId], float]) -> str:
    """Say what delays draining or decommissioning a store.

    A range that does not confirm or has no leaseholder comes first, then a failed move, a move under way, and why no move begins.
    A store is drained once it has no lease and nothing delays it.
    """
    if store.node_state in (NodeState.ACTIVE, NodeState.DECOMMISSIONED):
        return ""
    if store.node_state is NodeState.DECOMMISSIONING and (delay := moves.unconfirmed.get(store.node_id)):
        return delay
    kept = _possible_leases(view, store, moves) if store.node_state is NodeState.DRAINING else view.replicas_on[store.store_id]
    reasons = []
    for range_id in sorted(kept):
        if view.ranges[range_id].leaseholder is None:
            reasons.append((0, f"range {range_id} has no leaseholder"))
        elif range_id in moves.failed:
            reasons.append((1, f"range {range_id}, the last try failed: {moves.failed[range_id]}"))
        elif range_id in moves.underway:
            reasons.append((2, moves.underway[range_id]))
    if reasons:
        return min(reasons, key=lambda reason: reason[0])[1]
    obstacles = (_obstacle(view, view.ranges[range_id], store, reliable_in_s) for range_id in sorted(kept)[:EXAMINED_MAX])
    return next(filter(None, obstacles), "")


def _possible_leases(view: ClusterView, store: StoreView, moves: MoveStatuses) -> set[RangeId]:
    """Return the ranges that a store leads, or may be about to lead.  No store reports a lease during a transfer or an election."""
    found = set(view.leases_on[store.store_id])
    if store.state is StoreState.LIVE:
        found.update(range_id for range_id, to in moves.lease_targets.items() if to == store.store_id and range_id in view.ranges)
        found.update(range_id for range_id in view.replicas_on[store.store_id] if view.ranges[range_id].leaseholder is None)
    return found


def _obstacle(view: ClusterView, range_view: RangeView, leaving: StoreView, reliable_in_s: Callable[[StoreId], float]) -> str:
    """Say why the lease or the replica of a range cannot leave a store now; empty if it can."""
    desc = range_view.desc
    members = {voter.store_id for voter in desc.voters}
    voters = [store for _, store in sorted(view.stores.items()) if store.store_id in members]
    unhealthy = [store for store in voters if store.state is not StoreState.LIVE]
    if 2 * (len(voters) - len(unhealthy)) <= len(members):
        return f"range {desc.range_id} has no quorum: {_hindrances(unhealthy, reliable_in_s)}"
    others = [store for store in voters if store is not leaving]
    if leaving.node_state is NodeState.DRAINING:
        return _lease_obstacle(desc, others, reliable_in_s)
    return _replica_obstacle(view, desc, leaving, others, reliable_in_s)


def _lease_obstacle(desc: RangeDescriptor, others: Sequence[StoreView], reliable_in_s: Callable[[StoreId], float]) -> str:
    """Say why none of the other voters of a range can take its lease; empty if one can."""
    if not others or any(store.takes_replicas for store in others):
        return ""
    return f"no node can take the lease of range {desc.range_id} now: {_hindrances(others, reliable_in_s)}"


def _replica_obstacle(
    view: ClusterView, desc: RangeDescriptor, leaving: StoreView, others: Sequence[StoreView], reliable_in_s: Callable[[StoreId], float]
) -> str:
    """Say why no store can replace the replica on a leaving one; empty if one can, or none must.  others: the range's other voters."""
    stores = [store for _, store in sorted(view.stores.items())]
    members = {voter.store_id for voter in desc.voters}
    placement = view.placements.of(desc)
    hosts = {store.host for store in others if store.keeps_replicas and placement.allows(store.locality)}
    allowed = [store for store in stores if store.node_state in (NodeState.ACTIVE, NodeState.DRAINING) and placement.allows(store.locality)]
    if len(hosts) >= max(replication_factor(placement, len({store.host for store in allowed})), min(placement.replicas, REPLICAS)):
        return ""  # the replica goes without a replacement
    free = [store for store in allowed if store.store_id not in members and store.host not in hosts]
    if not free:
        return f"no node is left to take a replica of range {desc.range_id}: add a node"
    needs_reliable = len(members) >= REPLICAS and leaving.state is not StoreState.DEAD
    found = []
    for store in free:
        if view.is_nearly_full(store):
            found.append(f"the disk of node {store.node_id} is nearly full")
        elif store.takes_replicas and (store.is_reliable or not needs_reliable):
            return ""
        else:
            found.append(_hindrances([store], reliable_in_s))
    return f"no node can take a replica of range {desc.range_id} now: {'; '.join(found)}"


def why_few_replicas(
    view: ClusterView, store: StoreView, reliable_in_s: Callable[[StoreId], float], newcomer_for_s: Callable[[StoreId], float]
) -> str:
    """Say why a store with less than half as many replicas as another gets none now.  Empty if it can, or if it has its share."""
    have = view.totals[store.store_id].replicas
    if 2 * have >= max(view.totals[store_id].replicas for store_id in view.stores):
        return ""
    if (too_few := too_few_machines(view)) is not None and not have:
        return too_few
    if view.is_nearly_full(store):
        return f"the disk of node {store.node_id} is nearly full"
    if not store.is_reliable and not have:
        return _hindrances([store], reliable_in_s)
    return _why_no_move(view, store, reliable_in_s, newcomer_for_s)


def _why_no_move(
    view: ClusterView, store: StoreView, reliable_in_s: Callable[[StoreId], float], newcomer_for_s: Callable[[StoreId], float]
) -> str:
    """Say why neither repair nor balance moves a replica to a store that could take one; empty if one of them does."""
    have = view.totals[store.store_id].replicas
    context, delay = PlanContext(view, (), Settings()), ""
    for range_id in heapq.nsmallest(EXAMINED_MAX, view.ranges.keys() - view.replicas_on[store.store_id] - {SYSTEM_RANGE}):
        range_view = view.ranges[range_id]
        voters = [view.stores[store_id] for store_id in voters_of(range_view.desc) if store_id in view.stores]
        for source in voters:
            if source.state is StoreState.DEAD and fits(context, range_view, source, store):
                return ""  # the repair brings it replicas
            is_fuller = source.takes_replicas and view.totals[source.store_id].replicas > have + 1
            if is_fuller and source.store_id != range_view.leaseholder and fits(context, range_view, source, store):
                if context.is_safe(range_view, add=(store,), remove=(source.store_id,)):
                    return ""
                delay = delay or _exchange_delay(range_id, [*voters, store], reliable_in_s, newcomer_for_s)
    return delay or ("" if have else "no range needs to move there: the ranges are too few, or their placement rules it out")


def _exchange_delay(
    range_id: RangeId, stores: Sequence[StoreView], reliable_in_s: Callable[[StoreId], float], newcomer_for_s: Callable[[StoreId], float]
) -> str:
    """Say for how long `safety` keeps a range from moving to a reliable store.  stores: its voters, and that one."""
    doubtful = [store for store in stores if not (store.takes_replicas and store.is_reliable)]
    if doubtful:
        is_lost = any(
            store.state is not StoreState.LIVE and store.node_state is NodeState.ACTIVE and not store.is_full for store in doubtful
        )
        step = " (start a node that does not answer, or decommission it if it is gone for good)" if is_lost else ""
        return f"range {range_id} stays where it is while {_hindrances(doubtful, reliable_in_s)}{step}"
    newcomers = [store for store in stores if store.is_newcomer]
    if not newcomers:
        return ""
    first = min(newcomers, key=lambda store: newcomer_for_s(store.store_id))
    return (
        f"most replicas of range {range_id} would be on nodes that started lately; "
        f"node {first.node_id} counts as one for about {max(math.ceil(newcomer_for_s(first.store_id)), 1)} s more"
    )


def why_scatter_waits(
    view: ClusterView,
    left: Mapping[RangeId, StoreView | None],
    moves: MoveStatuses,
    reliable_in_s: Callable[[StoreId], float],
    newcomer_for_s: Callable[[StoreId], float],
) -> str:
    """Say what delays the ranges that `scatter` has left.  Failures come first, because an operator may have to act."""
    reasons = []
    for range_id, taker in sorted(left.items())[:EXAMINED_MAX]:
        found = view.ranges[range_id]
        stores = [view.stores[voter.store_id] for voter in found.desc.voters if voter.store_id in view.stores]
        unhealthy = [store for store in stores if store.state is not StoreState.LIVE]
        if range_id in moves.underway:
            reasons.append((3, moves.underway[range_id]))
        elif taker is not None and not taker.is_reliable:
            reasons.append((2, _hindrances([taker], reliable_in_s)))
        elif taker is not None and taker.is_newcomer and not moves.underway:
            seconds = max(math.ceil(newcomer_for_s(taker.store_id)), 1)
            reasons.append((2, f"node {taker.node_id} started lately, and range {range_id} may depend on it in about {seconds} s"))
        elif taker is not None:
            reasons.append((4, f"range {range_id} goes to node {taker.node_id} when other moves have ended"))
        elif unhealthy:
            lack = "needs repair first" if 2 * len(unhealthy) < len(stores) else "has no quorum"
            reasons.append((0, f"range {range_id} {lack}: {_hindrances(unhealthy, reliable_in_s)}"))
        elif found.leaseholder is None:
            reasons.append((1, f"range {range_id} has no leaseholder"))
        elif range_id in moves.failed:
            reasons.append((1, f"range {range_id}, the last try failed: {moves.failed[range_id]}"))
        else:
            reasons.append((4, f"range {range_id} must first get the replicas and the lease that its placement asks for"))
    return min(reasons, key=lambda reason: reason[0], default=(0, ""))[1]


def _hindrances(stores: Sequence[StoreView], reliable_in_s: Callable[[StoreId], float]) -> str:
    """Say why each of some stores gets no replicas."""

    def hindrance(store: StoreView) -> str:
        if store.state is not StoreState.LIVE:
            return store.why_no_writes(f"node {store.node_id}") if store.is_full else f"node {store.node_id} does not answer"
        if store.node_state is not NodeState.ACTIVE:
            return f"node {store.node_id} is {store.node_state.value}"
        if store.why_slow:
            return f"node {store.node_id} is slow"
        seconds = max(math.ceil(reliable_in_s(store.store_id)), 1)
        return f"node {store.node_id} has just started or recovered, and gets replicas in about {seconds} s"

    return "; ".join(map(hindrance, stores))


def too_few_machines(view: ClusterView) -> str | None:
    """Say why each range keeps only one replica.  None for a single node, and for three machines or more, even if some are down."""
    members = [store for store in view.stores.values() if store.node_state in (NodeState.ACTIVE, NodeState.DRAINING)]
    machines = len({store.host for store in members})
    if len(members) < 2 or machines > 2:
        return None
    if machines == len(members):
        return "a cluster of two nodes keeps one replica of each range: add a third node, then all have three"
    return f"{len(members)} nodes on {counted(machines, 'machine')} keep one replica of each range: add a node on another machine"


def refusal_of(view: ClusterView, node_id: NodeId, state: NodeState) -> str | None:
    """Say why a node may not get a state; None if it may."""
    stores = [store for store in view.stores.values() if store.node_id == node_id]
    if not stores:
        return f"there is no node {node_id}: the nodes are {', '.join(map(str, sorted({store.node_id for store in view.stores.values()})))}"
    known = stores[0].node_state
    if state is NodeState.DECOMMISSIONED:
        return "a node becomes decommissioned when it has no replica left: decommission it, and wait"
    if state is NodeState.ACTIVE or state is known:
        return None
    if known is NodeState.DECOMMISSIONED and state is NodeState.DECOMMISSIONING:
        return None  # the node may have become decommissioned just now, and will be again at once
    if known is NodeState.DECOMMISSIONED:
        return f"node {node_id} is decommissioned already: recommission it first"
    others = [store for store in view.stores.values() if store.node_id != node_id]
    if not any(store.takes_replicas for store in others):
        return f"node {node_id} is the last one that accepts leases: no other node could serve its ranges"
    if state is NodeState.DRAINING and (stuck := _nobody_else_leads(view, node_id)) is not None:
        return stuck
    return _refusal_to_decommission(view, node_id, others) if state is NodeState.DECOMMISSIONING else None


def _refusal_to_decommission(view: ClusterView, node_id: NodeId, others: Sequence[StoreView]) -> str | None:
    """Say why the other stores cannot take the replicas of a node, and name the dead ones among them."""
    if (reason := _refusal_by_hosts(view, node_id)) is None:
        return None
    members = [store for store in others if store.node_state in (NodeState.ACTIVE, NodeState.DRAINING)]
    dead = ", ".join(map(str, sorted(store.node_id for store in members if store.state is StoreState.DEAD)))
    return f"{reason} (dead nodes do not count: {dead})" if dead else reason


def _refusal_by_hosts(view: ClusterView, node_id: NodeId) -> str | None:
    """Say why too few hosts would be left without a node."""
    keepers = [store for store in view.stores.values() if store.keeps_replicas]
    hosts = {store.host for store in keepers if store.node_id != node_id}
    left = f"without node {node_id} the cluster has {counted(len(hosts), 'node')}"
    if view.placements.replicas_max >= REPLICAS and len(hosts) < REPLICAS <= len({store.host for store in keepers}):
        return f"{left}, too few for {REPLICAS} replicas of each range: add a node first"
    needed = max((len(range_view.desc.voters) for range_view in view.ranges.values()), default=1)
    if len(hosts) < needed and len(hosts) < REPLICAS:
        return f"{left} for ranges of {needed} replicas: add a node first"
    return _refusal_by_placements(view, node_id, hosts)


def _refusal_by_placements(view: ClusterView, node_id: NodeId, hosts: set[Locality]) -> str | None:
    """Say which constraints could never release the replicas of a node, because too few other nodes meet them."""
    keepers = [store for store in view.stores.values() if store.keeps_replicas]
    for placement in view.placements.constrained:
        allowed = [store for store in keepers if placement.allows(store.locality)]
        before = len({store.host for store in allowed})
        after = len({store.host for store in allowed if store.node_id != node_id})
        factor = replication_factor(placement, len(hosts))
        if after < min(before, factor):
            return (
                f"without node {node_id} {counted(after, 'node')} would meet {constraints_text(placement.constraints)}, "
                f"too few for {counted(factor, 'replica')}: "
                "add a node there, or change the placement, first"
            )
        with_node = {store.host: store.locality for store in allowed}
        without = {store.host: store.locality for store in allowed if store.node_id != node_id}
        if placement.shortfall(list(without.values())) > placement.shortfall(list(with_node.values())):
            rule = constraints_text(placement.constraints)
            return f"without node {node_id} too few nodes would be left for {rule}: add a node there, or change the placement, first"
    return None


def _nobody_else_leads(view: ClusterView, node_id: NodeId) -> str | None:
    """Say which range could have no leaseholder if this node took no leases.  Draining moves leases, but no replicas."""
    for range_id, found in sorted(view.ranges.items()):
        on = [view.stores[voter.store_id] for voter in found.desc.voters if voter.store_id in view.stores]
        if any(store.node_id == node_id for store in on) and not any(store.takes_replicas for store in on if store.node_id != node_id):
            nodes = ", ".join(map(str, sorted(store.node_id for store in on if store.node_id != node_id)))
            if not nodes:
                return f"node {node_id} cannot be drained: range {range_id} has no other replica; decommission it instead"
            return (
                f"node {node_id} cannot be drained: range {range_id} has its other replicas on nodes that take no leases now ({nodes}): "
                "recommission one of them, wait until it is back, or decommission this one"
            )
    return None
