"""Finds the indexes in use that have the same tenants, and the splits that keep their groups whole and small.

Two indexes have the same tenants if the catalogue relates their first columns, if they are cut at the same tenants already, or if the
transactions that use both nearly always use the same value in both.  The last needs neither equal names nor foreign keys.

Invariants:
- Only indexes in use are cut, so hundreds of idle tables cause no ranges.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import combinations, pairwise

from dsdb.coordinator.groups.grouping import DisjointSets, Steps
from dsdb.coordinator.groups.key_shapes import IndexShape
from dsdb.coordinator.load.layout import GROUP_BYTES_MAX, Layout
from dsdb.coordinator.load.usage import SampledTxn

AGREEING_PART = 0.8
AGREEING_LEAST = 5
"""Two indexes have the same tenants if at least this part and number of the transactions that use both agree, on several values."""
INDEXES_MAX = 24
"""Indexes of one transaction that are compared."""


class UsedIndexes:
    """The indexes that sampled transactions use."""

    def __init__(self) -> None:
        self.keys: dict[bytes, tuple[IndexShape, bytes | None]] = {}
        """Sampled key → its index and its tenant."""
        self.indexes: list[IndexShape] = []
        """Ascending."""
        self.families: list[list[IndexShape]] = []
        """The indexes that have tenants, divided into those with the same."""

    def borders(self, family: Sequence[IndexShape], layout: Layout) -> list[bytes]:
        """Return the bounds that separate the indexes of a family from each other, and from other indexes in use."""
        found = [index.prefix for index in family]
        for index, following in pairwise(self.indexes):
            if index in family and following not in family:
                key = following.prefix if following.table_prefix == index.table_prefix else following.table_prefix
                start = layout.starts[layout.span_of(following.prefix)]
                found.append(key if start < index.prefix or start.startswith(index.prefix) else start)
        return found


def find_used_indexes(txns: Sequence[SampledTxn], layout: Layout) -> Steps[UsedIndexes]:
    """Find the indexes and tenants of sampled keys, and the families of these indexes."""
    used = UsedIndexes()
    together: Counter[tuple[IndexShape, IndexShape]] = Counter()
    agreed: dict[tuple[IndexShape, IndexShape], list[bytes]] = {}
    for txn in txns:
        tenants = _tenants_of(txn, layout, used)
        for pair in combinations(sorted(tenants, key=lambda index: index.prefix)[:INDEXES_MAX], 2):
            together[pair] += 1
            if common := tenants[pair[0]] & tenants[pair[1]]:
                agreed.setdefault(pair, []).append(min(common))
        yield
    used.indexes = sorted({index for index, _ in used.keys.values()}, key=lambda index: index.prefix)
    sets: DisjointSets[IndexShape] = DisjointSets()
    for pair, values in agreed.items():
        if len(values) >= max(AGREEING_PART * together[pair], AGREEING_LEAST) and len(set(values)) > 1 and pair[0].domain == pair[1].domain:
            sets.join(pair)
    with_tenants = [index for index in used.indexes if index.tenant_codec is not None]
    first_with: dict[object, IndexShape] = {}
    for index in with_tenants:
        for name in (*index.tenant_names, layout.grouping.families.get(index, index)):
            sets.join((first_with.setdefault((index.domain, name), index), index))
    used.families = sets.sets(with_tenants)
    return used


def _tenants_of(txn: SampledTxn, layout: Layout, used: UsedIndexes) -> dict[IndexShape, set[bytes]]:
    """Return the tenants that a transaction uses in each index, and add its keys to `used`."""
    found: dict[IndexShape, set[bytes]] = {}
    for access in txn.accesses:
        for key in access.keys:
            known = used.keys.get(key)
            if known is None and (index := layout.shapes.index_of(key)) is not None:
                known = used.keys[key] = index, index.tenant_of(key)
            if known is not None and known[1] is not None:
                found.setdefault(known[0], set()).add(known[1])
    return found


def bounds_of_groups(used: UsedIndexes, layout: Layout) -> list[bytes]:
    """Return the bounds that the groups in use need.  Some are missing after CREATE INDEX, TRUNCATE, or SPLIT AT in only one index."""
    found: list[bytes] = []
    grouping = layout.grouping
    for family in used.families:
        cuts: set[bytes] = set()
        for index in family:
            # Where the tenant is the whole key, a bound in only this index may stem from a split by size.
            if len(index.codec.columns) > 1:
                cuts.update(grouping.tenant_bounds.get(index, ()))
            if index in grouping.families:
                cuts.update(grouping.families[index].cuts)
        if cuts and (len(family) > 1 or family[0] in grouping.families):
            found += used.borders(family, layout) + [index.prefix + tenant for tenant in sorted(cuts) for index in family]
    return found


def cuts_by_size(layout: Layout) -> list[bytes]:
    """Return the keys that cut each large group of tenants in two."""
    found: list[bytes] = []
    for members in layout.grouping.groups:
        if len(members) == 1 or 2 * layout.size_bytes(members) <= GROUP_BYTES_MAX:
            continue
        inner = []
        for at in members:
            index = layout.shapes.index_of(layout.starts[at])
            if index is not None and (family := layout.grouping.families.get(index)) is not None:
                tenant = index.tenant_of(layout.starts[at])
                if tenant is not None and tenant not in family.cuts:
                    inner.append((tenant, family))
        if inner:
            tenant, family = sorted(inner, key=lambda pair: pair[0])[len(inner) // 2]
            found += [index.prefix + tenant for index in family.indexes]
    return found
