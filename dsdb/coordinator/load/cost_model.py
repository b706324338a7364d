"""Estimates what sampled transactions cost each node, for any sites of the groups.

    a read      gateway ── a message, unless it leads the range ─▶ each leaseholder
    a commit    the same ─▶ a command for each range, at its leaseholder and its followers; more if it has several ranges or nodes

Costs are rough microseconds.  Only their ratios matter: they are scaled to the measured processor time, and a plan adds only the
*difference* between two layouts to what each node has measured.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import TypeAlias

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.view import Site
from dsdb.kv.ids import StoreId

GATEWAY_TXN, GATEWAY_READ, GATEWAY_WRITE, GATEWAY_KEY = 100.0, 60.0, 200.0, 5.0
"""The gateway's work for a transaction, for each read and commit, and for each of their keys."""
MESSAGE = 40.0
"""A request and its answer, at each end."""
READ, READ_KEY = 15.0, 15.0
"""A read at the leaseholder of a range, and each of its keys."""
COMMAND, WRITTEN_KEY = 200.0, 20.0
"""The same for a commit."""
FOLLOWER_PART = 0.35
"""The part of a commit's cost at the leaseholder that each follower has too."""
FURTHER_RANGE = 0.4
"""Each further range of a commit adds this part of COMMAND."""
SEVERAL_NODES = 2.2
"""Factor for a commit whose ranges have several leaseholders."""
TIMESTAMP = 18.0
"""A transaction's timestamp, at each end, unless it begins at the oracle's node.  Nodes ask for several in one message."""

Costs: TypeAlias = defaultdict[StoreId, float]


class Flow:
    """All reads, or all commits, that use the same groups."""

    __slots__ = ("by_gateway", "by_group", "firsts", "is_write", "per_s")

    def __init__(self, is_write: bool) -> None:
        self.is_write = is_write
        self.per_s = 0.0
        self.firsts: Costs = defaultdict(float)
        """The rate of those that begin a transaction, at each gateway."""
        self.by_gateway: Costs = defaultdict(float)
        """Their rate at each gateway."""
        self.by_group: defaultdict[int, float] = defaultdict(float)
        """Their cost at the leaseholder of each group."""


class Workload:
    """The sampled transactions in one layout.  All costs are for a second."""

    def __init__(self) -> None:
        self.fixed: Costs = defaultdict(float)
        """The work of gateways, which no move changes."""
        self.per_s = 0.0
        """The rate of transactions."""
        self.flows: list[Flow] = []
        self.flows_of: defaultdict[int, list[Flow]] = defaultdict(list)
        """The flows that use each group."""
        self.by_span: defaultdict[int, float] = defaultdict(float)
        """The cost at the leaseholder of each span in use, if all gateways are elsewhere."""
        self.by_group: defaultdict[int, float] = defaultdict(float)
        """The same for each group."""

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

    def costs(self, sites: Mapping[int, Site], oracle: StoreId, *, with_followers: bool = True) -> Costs:
        """Return the whole cost of each store."""
        found = costs_of(self.flows, sites, oracle, with_followers=with_followers)
        for store_id, cost in self.fixed.items():
            found[store_id] += cost
        return found


def workload_of(txns: Sequence[SampledTxn], layout: Layout) -> Steps[Workload]:
    """Sum up transactions by the groups that they use."""
    found = Workload()
    span_of = partial(bisect_right, layout.starts[1:])
    sums: dict[tuple[StoreId, bool, frozenset[int]], list[float]] = {}
    for txn in txns:
        gateway, per_s, first = txn.gateway, txn.per_s, txn.per_s
        found.per_s += per_s
        found.fixed[gateway] += per_s * GATEWAY_TXN
        for access in txn.accesses:
            rates = sums.setdefault((gateway, access.is_write, frozenset(map(span_of, access.keys))), [0.0, 0.0, 0.0])
            rates[0] += per_s
            rates[1] += per_s * access.count
            rates[2] += first
            first = 0.0
        yield
    flows: dict[tuple[bool, frozenset[int]], Flow] = {}
    for (gateway, is_write, spans), (per_s, keys_per_s, firsts_per_s) in sums.items():
        kind = is_write, frozenset([layout.group_at[at] for at in spans])
        flow = flows.get(kind) or flows.setdefault(kind, Flow(is_write))
        flow.per_s += per_s
        flow.firsts[gateway] += firsts_per_s
        flow.by_gateway[gateway] += per_s
        found.fixed[gateway] += per_s * (GATEWAY_WRITE if is_write else GATEWAY_READ) + keys_per_s * GATEWAY_KEY
        cost = per_s * cost_in_range(is_write, keys_per_s / per_s, len(spans))
        for at in sorted(spans):
            flow.by_group[layout.group_at[at]] += cost
            found.by_span[at] += cost + per_s * MESSAGE / len(spans)
        yield
    found.flows = list(flows.values())
    for flow in found.flows:
        for group in flow.by_group:
            found.flows_of[group].append(flow)
    for at, cost in found.by_span.items():
        found.by_group[layout.group_at[at]] += cost
    return found


def cost_in_range(is_write: bool, keys: float, ranges: int = 1) -> float:
    """Return the cost of an access at the leaseholder of each of its ranges."""
    if is_write:
        return (COMMAND * (1 + FURTHER_RANGE * (ranges - 1)) + WRITTEN_KEY * keys) / ranges
    return READ + READ_KEY * keys / ranges


def costs_of(flows: Iterable[Flow], sites: Mapping[int, Site], oracle: StoreId, *, with_followers: bool) -> Costs:
    """Return what some flows cost each store."""
    found: Costs = defaultdict(float)
    for flow in flows:
        leaseholders = {sites[group].leaseholder for group in flow.by_group}
        factor = SEVERAL_NODES if flow.is_write and len(leaseholders) > 1 else 1.0
        for group, cost in flow.by_group.items():
            leaseholder, voters = sites[group]
            for store_id in voters if flow.is_write and with_followers else (leaseholder,):
                found[store_id] += cost * factor * (1.0 if store_id == leaseholder else FOLLOWER_PART)
        for gateway, per_s in flow.by_gateway.items():
            found[gateway] += per_s * MESSAGE * factor * (len(leaseholders) - (gateway in leaseholders))
        timestamps = 0.0 if oracle in leaseholders else TIMESTAMP * (sum(flow.firsts.values()) - flow.firsts.get(oracle, 0.0))
        found[oracle] += timestamps
        for store_id in sorted(leaseholders):
            found[store_id] += timestamps / len(leaseholders)
            found[store_id] += (flow.per_s - flow.by_gateway.get(store_id, 0.0)) * MESSAGE * factor
    return found
