"""Guesses which transactions come from *routed* clients, which go to wherever their leases are.

While its leases stay, such a client looks like one that always uses this node.  Only two things tell them apart: routed clients ask where
leases are, and they follow a move.  So the balancer guesses only while clients ask, and takes back a move that they do not follow.
"""

from collections.abc import Collection, Sequence

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.cost_model import written_indexes
from dsdb.coordinator.load.homes import Homes
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.storage.keys import INDEX_PREFIX_BYTES

LOCAL_PART = 0.8
"""The clients of a group may be routed if this part of its transactions begins at its leaseholder."""


def local_groups(homes: Homes, layout: Layout) -> set[int]:
    """Return the groups whose clients are at their leaseholder."""
    holders = {group: holder for group in homes.uses if (holder := layout.head(group).leaseholder) is not None}
    return {group for group, holder in holders.items() if (use := homes.uses[group]).of([holder]).per_s >= LOCAL_PART * use.of(use).per_s}


def as_routed(txns: Sequence[SampledTxn], layout: Layout, groups: Collection[int]) -> Steps[list[SampledTxn]]:
    """Mark transactions as routed if they use one of some groups at its leaseholder."""
    written, found = written_indexes(txns), []
    for txn in txns:
        keys = [key for access in reversed(txn.accesses) for key in access.keys]
        # A table that nobody writes is more likely shared than a tenant's.
        keys.sort(key=lambda key: key[:INDEX_PREFIX_BYTES] not in written)
        local = (key for key in keys if (group := layout.group_of(key)) in groups and layout.head(group).leaseholder == txn.gateway)
        found.append(msgspec.structs.replace(txn, routed_by=next(local, None)))
        yield
    return found
