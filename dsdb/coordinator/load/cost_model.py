"""Estimates what sampled transactions cost each node, for any sites of the groups.

    a read        gateway ── a hop, unless it leads the range ─▶ each leaseholder; any replica serves the past and rarely written indexes
    a commit      the same ─▶ a command for each range, at its leaseholder and its followers; more if it has several ranges or nodes
    a timestamp   a hop to the oracle, unless it is the gateway or a leaseholder

A hop costs processor time at both ends, which `spreading` weighs, and it lets a client wait, which `homes` weighs.  The gateway of a routed
client is the leaseholder of its tenant, so its work moves with the lease.

Costs are rough microseconds.  Only their ratios matter: they are scaled to the measured processor time, and a plan adds only the
*difference* between two layouts to what each node has measured.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple, TypeAlias

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.view import Site
from dsdb.kv.ids import StoreId
from dsdb.storage.keys import INDEX_PREFIX_BYTES

GATEWAY_TXN, GATEWAY_READ, GATEWAY_WRITE, GATEWAY_KEY = 100.0, 45.0, 260.0, 5.0
"""The gateway's work for a transaction, for each read and commit, and for each of their keys."""
ASKING, SERVING = 100.0, 45.0
"""A hop at the gateway, and at the leaseholder."""
READ, READ_KEY = 40.0, 12.0
"""A read at the leaseholder of a range, and each of its keys."""
COMMAND, WRITTEN_KEY = 210.0, 25.0
"""The same for a commit."""
FOLLOWER_PART = 0.28
"""The part of a commit's cost at the leaseholder that each follower has too."""
FURTHER_RANGE = 0.9
"""Each further range of a commit adds this part of COMMAND."""
SEVERAL_NODES = 1.8
"""Factor for a commit whose ranges have several leaseholders."""
TIMESTAMP = 50.0
"""A transaction's timestamp, at each end, unless it begins at the oracle's node.  Nodes ask for several in one message."""
NEAR_WAIT, FAR_WAIT = 500.0, 30_000.0
"""A client's wait for a hop within a region, and between two."""
WRITTEN_PER_S = 0.3
"""An index with more writes keeps no read leases."""
SHARED_PART = 0.2
"""A read that a follower serves counts with this part towards the weight of its range."""

Costs: TypeAlias = defaultdict[StoreId, float]


class Flow:
    """All reads, or all commits, that use the same groups in the same way."""

    __slots__ = ("by_gateway", "by_group", "is_shared", "is_write", "per_s", "routed_by", "timestamps")

    def __init__(self, is_write: bool, is_shared: bool = False, routed_by: int | None = None) -> None:
        self.is_write = is_write
        self.is_shared = is_shared
        """Any replica serves these reads."""
        self.routed_by = routed_by
        """The group whose leaseholder is their gateway."""
        self.per_s = 0.0
        self.timestamps: Costs = defaultdict(float)
        """The rate of timestamps of the transactions that they end, at each gateway."""
        self.by_gateway: Costs = defaultdict(float)
        """Their rate at each gateway."""
        self.by_group: defaultdict[int, float] = defaultdict(float)
        """Their cost at the leaseholder of each group."""


class Workload:
    """The sampled transactions in one layout.  All costs are for a second."""

    def __init__(self) -> None:
        self.fixed: Costs = defaultdict(float)
        """The work of gateways, which no move changes.  That for routed clients is charged to their groups."""
        self.per_s = 0.0
        """The rate of transactions."""
        self.flows: list[Flow] = []
        self.flows_of: defaultdict[int, list[Flow]] = defaultdict(list)
        """The flows that use each group."""
        self.by_span: defaultdict[int, float] = defaultdict(float)
        """The cost at the leaseholder of each span in use, if all gateways are elsewhere."""
        self.by_group: defaultdict[int, float] = defaultdict(float)
        """The same for each group."""
        self.at_replicas: defaultdict[int, float] = defaultdict(float)
        """The part of `by_span` that does not move with the lease, because gateways read their own replicas."""

    def charge(self, group: int, cost: float) -> None:
        """Add a cost at the leaseholder of a group."""
        flow = Flow(is_write=False)
        flow.by_group[group] = cost
        self.flows.append(flow)
        self.flows_of[group].append(flow)
        self.by_group[group] += cost

    def crossing(self, sites: Mapping[int, Site]) -> float:
        """Return the part of the transactions that commit at several leaseholders."""
        commits = [flow for flow in self.flows if flow.is_write and len({sites[group].leaseholder for group in flow.by_group}) > 1]
        return sum([flow.per_s for flow in commits]) / self.per_s

    def costs(self, sites: Mapping[int, Site], oracle: StoreId) -> Steps[Costs]:
        """Return the whole cost of each store."""
        found = yield from costs_of(self.flows, sites, oracle)
        for store_id, cost in self.fixed.items():
            found[store_id] += cost
        return found


def written_indexes(txns: Sequence[SampledTxn]) -> set[bytes]:
    """Return the prefixes of the indexes that only their leaseholders can read."""
    rates: defaultdict[bytes, float] = defaultdict(float)
    for txn in txns:
        if txn.accesses[-1].is_write:
            for key in txn.accesses[-1].keys:
                rates[key[:INDEX_PREFIX_BYTES]] += txn.per_s
    return {prefix for prefix, per_s in rates.items() if per_s > WRITTEN_PER_S}


class _Kind(NamedTuple):
    """Accesses that cost the same but for their number of keys.  routed_by: a span."""

    gateway: StoreId
    routed_by: int | None
    is_write: bool
    is_shared: bool
    spans: frozenset[int]


def workload_of(txns: Sequence[SampledTxn], layout: Layout) -> Steps[Workload]:
    """Sum up transactions by the groups that they use."""
    found, written = Workload(), written_indexes(txns)
    span_of = partial(bisect_right, layout.starts[1:])
    sums: dict[_Kind, list[float]] = {}
    routed: defaultdict[int, float] = defaultdict(float)
    for txn in txns:
        per_s, routed_by = txn.per_s, None if txn.routed_by is None else span_of(txn.routed_by)
        found.per_s += per_s
        if routed_by is None:
            found.fixed[txn.gateway] += gateway_cost(txn)
        else:
            routed[routed_by] += gateway_cost(txn)
        for access in txn.accesses:
            parts: dict[bool, list[int]] = {}
            for key in access.keys:
                parts.setdefault(txn.is_past or not (access.is_write or key[:INDEX_PREFIX_BYTES] in written), []).append(span_of(key))
            for is_shared, spans in parts.items():
                rates = sums.setdefault(_Kind(txn.gateway, routed_by, access.is_write, is_shared, frozenset(spans)), [0.0, 0.0, 0.0])
                rates[0] += per_s
                rates[1] += per_s * access.count * len(spans) / len(access.keys)
        rates[2] += per_s * txn.timestamps
        yield
    yield from _add_flows(found, sums, layout)
    for at, cost in routed.items():
        found.by_span[at] += cost
        found.charge(layout.group_at[at], cost)
    return found


def _add_flows(workload: Workload, sums: Mapping[_Kind, list[float]], layout: Layout) -> Steps[None]:
    """Fill a workload.  sums: the rates of accesses, of their keys, and of timestamps."""
    flows: dict[tuple[object, ...], Flow] = {}
    for (gateway, routed_by, is_write, is_shared, spans), (per_s, keys_per_s, timestamps_per_s) in sums.items():
        way = is_write, is_shared, None if routed_by is None else layout.group_at[routed_by]
        kind = *way, frozenset([layout.group_at[at] for at in spans])
        flow = flows.get(kind) or flows.setdefault(kind, Flow(*way))
        flow.per_s += per_s
        flow.timestamps[gateway] += timestamps_per_s
        flow.by_gateway[gateway] += per_s
        cost = per_s * cost_in_range(is_write, keys_per_s / per_s, len(spans))
        for at in sorted(spans):
            flow.by_group[layout.group_at[at]] += cost
            if is_shared and layout.ranges[at].desc.replica_on(gateway) is not None:
                part = 1.0 if gateway == layout.ranges[at].leaseholder else SHARED_PART
                workload.by_span[at] += part * cost
                workload.at_replicas[at] += part * cost
            else:
                workload.by_span[at] += cost + per_s * SERVING * (routed_by is None) / len(spans)
        yield
    workload.flows = list(flows.values())
    for flow in workload.flows:
        for group in flow.by_group if flow.routed_by is None else sorted({*flow.by_group, flow.routed_by}):
            workload.flows_of[group].append(flow)
    for at, cost in workload.by_span.items():
        workload.by_group[layout.group_at[at]] += cost


def gateway_cost(txn: SampledTxn) -> float:
    """Return the work of a sample's gateway without hops.  No layout changes it, so it also measures how much a cluster gets done."""
    accesses = [(GATEWAY_WRITE if access.is_write else GATEWAY_READ) + access.count * GATEWAY_KEY for access in txn.accesses]
    return txn.per_s * (GATEWAY_TXN + sum(accesses))


def cost_in_range(is_write: bool, keys: float, ranges: int = 1) -> float:
    """Return the cost of an access at the leaseholder of each of its ranges."""
    if is_write:
        return (COMMAND * (1 + FURTHER_RANGE * (ranges - 1)) + WRITTEN_KEY * keys) / ranges
    return READ + READ_KEY * keys / ranges


def costs_of(flows: Iterable[Flow], sites: Mapping[int, Site], oracle: StoreId) -> Steps[Costs]:
    """Return what some flows cost each store."""
    found: Costs = defaultdict(float)
    for number, flow in enumerate(flows):
        if number % 32 == 0:
            yield
        leaseholders = {sites[group].leaseholder for group in flow.by_group}
        gateways: Mapping[StoreId, float] = flow.by_gateway
        timestamps: Mapping[StoreId, float] = flow.timestamps
        if flow.routed_by is not None:
            gateway = sites[flow.routed_by].leaseholder
            gateways, timestamps = {gateway: flow.per_s}, {gateway: sum(timestamps.values())}
        for gateway, per_s in timestamps.items() if oracle not in leaseholders else ():
            if per_s and gateway != oracle:
                found[gateway] += per_s * TIMESTAMP
                found[oracle] += per_s * TIMESTAMP
        if flow.is_shared:
            _add_shared_reads(found, flow, gateways, sites)
            continue
        factor = SEVERAL_NODES if flow.is_write and len(leaseholders) > 1 else 1.0
        for group, cost in flow.by_group.items():
            leaseholder, voters = sites[group]
            for store_id in voters if flow.is_write else (leaseholder,):
                found[store_id] += cost * factor * (1.0 if store_id == leaseholder else FOLLOWER_PART)
        for gateway, per_s in gateways.items():
            found[gateway] += per_s * ASKING * factor * (len(leaseholders) - (gateway in leaseholders))
        for store_id in sorted(leaseholders):
            found[store_id] += (flow.per_s - gateways.get(store_id, 0.0)) * SERVING * factor
    return found


def _add_shared_reads(costs: Costs, flow: Flow, gateways: Mapping[StoreId, float], sites: Mapping[int, Site]) -> None:
    for group, cost in flow.by_group.items():
        leaseholder, voters = sites[group]
        for gateway, per_s in gateways.items():
            if gateway in voters:
                costs[gateway] += cost * per_s / flow.per_s
            else:
                costs[gateway] += per_s * ASKING / len(flow.by_group)
                costs[leaseholder] += cost * per_s / flow.per_s + per_s * SERVING / len(flow.by_group)
