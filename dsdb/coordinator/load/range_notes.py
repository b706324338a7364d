"""What administrators see of groups and load: the processor time of each range, and why a heavy one is not split."""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.cost_model import Workload
from dsdb.coordinator.load.families import UsedIndexes
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.spreading import present_sites
from dsdb.coordinator.load.usage import NodeLoad, SampledTxn
from dsdb.kv.ids import RangeId, StoreId

HOT_PART = 0.7
"""A row or tenant with this part of a group's accesses is named as the reason."""


def cpu_percents(workload: Workload, layout: Layout, loads: Mapping[StoreId, NodeLoad]) -> dict[RangeId, float]:
    """Estimate how much of a core each range in use takes: its leaseholder's processor time, divided by the costs of the model."""
    costs = workload.costs(present_sites(workload, layout), StoreId(0))
    found = {}
    for at, cost in workload.by_span.items():
        holder = layout.ranges[at].leaseholder
        if holder is not None and holder in loads and loads[holder].seconds:
            found[layout.ranges[at].desc.range_id] = round(100 * loads[holder].used * cost / max(costs[holder], cost), 1)
    return found


def obstacles(groups: Collection[int], txns: Sequence[SampledTxn], layout: Layout, used: UsedIndexes) -> Steps[dict[int, str]]:
    """Say for some groups what about their keys prevents a cut, if anything does."""
    accesses: Counter[int] = Counter()
    keys: defaultdict[tuple[int, bool], list[bytes]] = defaultdict(list)
    for txn in txns:
        for access in txn.accesses:
            places = [(layout.group_of(key), key) for key in access.keys if key in used.keys]
            accesses.update(dict.fromkeys([group for group, _ in places], 1))
            for group, key in places:
                keys[group, txn.is_recent].append(key)
        yield
    found = {}
    for group in groups:
        old, new = keys[group, False], keys[group, True]
        if not old or not new:
            continue
        tenants = Counter([used.keys[key][1] for key in old + new if used.keys[key][0] in layout.grouping.families])
        last_old = {used.keys[key][0]: key for key in sorted(old)}
        if max(Counter(old + new).values()) >= HOT_PART * accesses[group]:
            found[group] = "its load is on one row"
        elif max(tenants.values(), default=0) >= HOT_PART * len(old + new):
            found[group] = "its load is on one tenant"
        elif sum([key > last_old.get(used.keys[key][0], key) for key in new]) >= HOT_PART * len(new):
            found[group] = "its load is on the newest keys"
        yield
    return found
