"""Derives groups from the bounds of ranges and the catalogue.  Nothing about groups is stored, so every coordinator finds the same.

    orders        ┃ tenants … 79 ┃ 80 … 119 │ 120 … 159 ┃ 160 … ┃          ┃ a cut: several indexes have a bound at this tenant
    order lines   ┃ tenants … 79 ┃ 80 …             159 ┃ 160 … ┃          │ any other bound, such as that of a split by size
                     group 1             group 2         group 3

Indexes with common cuts are a *family*.  Its ranges between two cuts are a group.  Other ranges are a group if they hold tables of the
same schema, unless a bound divides that schema: it lies within one of its tables, or between two adjacent ones.

Invariants:
- A range is in at most one group.
- Splits by size make no cuts.  They split at whole keys, which count as tenants only if a range also starts at the index's prefix.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Generator, Hashable, Iterable, Iterator, Sequence
from typing import TypeAlias, TypeVar

import msgspec

from dsdb.coordinator.groups.key_shapes import IndexShape, KeyShapes
from dsdb.storage.keys import Span

T = TypeVar("T")
Steps: TypeAlias = Generator[None, None, T]
"""A computation that yields after at most some milliseconds of work, and returns its result."""

SLICE = 128
"""Items between two yields."""


class DisjointSets[H: Hashable]:
    """Union-find."""

    def __init__(self) -> None:
        self._parents: dict[H, H] = {}

    def find(self, item: H) -> H:
        """Return the item that stands for the set of an item."""
        parents = self._parents
        while (parent := parents.get(item, item)) != item:
            grandparent = parents[item] = parents.get(parent, parent)
            item = grandparent
        return item

    def join(self, items: Sequence[H]) -> None:
        """Unite the sets of some items."""
        for item in items[1:]:
            self._parents[self.find(item)] = self.find(items[0])

    def sets(self, items: Iterable[H]) -> list[list[H]]:
        """Divide items by their sets, and keep their order."""
        found: dict[H, list[H]] = {}
        for item in items:
            found.setdefault(self.find(item), []).append(item)
        return list(found.values())


class Family(msgspec.Struct, frozen=True, eq=False):
    """Indexes that are cut at the same tenants.  cuts: these tenants, ascending."""

    indexes: list[IndexShape]
    cuts: list[bytes]


class Grouping(msgspec.Struct, frozen=True):
    """The groups of some ranges."""

    groups: list[list[int]]
    """Positions of the ranges in each group, ascending.  A range that belongs to no others is a group of one."""
    families: dict[IndexShape, Family]
    tenant_bounds: dict[IndexShape, list[bytes]]
    """The tenants at which the ranges of an index start."""


def find_groups(spans: Sequence[Span], shapes: KeyShapes) -> Steps[Grouping]:
    """Group ranges.  spans: ascending; there may be gaps."""
    bounds = list(dict.fromkeys([key for span in spans for key in span]))
    tenant_bounds = yield from _tenant_bounds(bounds, shapes)
    families = _families(tenant_bounds)
    prefixes = [prefix for prefix, _ in shapes.tables]
    divided = yield from _divided_schemas(bounds, prefixes, shapes)
    sets: DisjointSets[int] = DisjointSets()
    first_with: dict[tuple[Family, int] | int, int] = {}
    for number, span in enumerate(spans):
        if families and (part := _part_of_family(span, shapes, families)) is not None:
            sets.join((first_with.setdefault(part, number), number))
        else:
            for _, schema_id in shapes.tables[bisect_left(prefixes, span.start) : bisect_left(prefixes, span.end)]:
                if schema_id not in divided:
                    sets.join((first_with.setdefault(schema_id, number), number))
        yield from pause(number)
    return Grouping(sets.sets(range(len(spans))), families, tenant_bounds)


def pause(number: int) -> Iterator[None]:
    """Yield once in SLICE items."""
    if number % SLICE == SLICE - 1:
        yield


def _tenant_bounds(bounds: Sequence[bytes], shapes: KeyShapes) -> Steps[dict[IndexShape, list[bytes]]]:
    found: dict[IndexShape, list[bytes]] = {}
    known = set(bounds)
    for number, key in enumerate(bounds):
        index = shapes.index_of(key)
        if index is not None and (len(index.codec.columns) > 1 or index.prefix in known):
            tenant = index.tenant_of(key)
            if tenant is not None and key == index.prefix + tenant:
                found.setdefault(index, []).append(tenant)
        yield from pause(number)
    return found


def _families(tenant_bounds: dict[IndexShape, list[bytes]]) -> dict[IndexShape, Family]:
    cut_at: dict[tuple[object, bytes], list[IndexShape]] = {}
    for index, tenants in tenant_bounds.items():
        for tenant in tenants:
            cut_at.setdefault((index.domain, tenant), []).append(index)
    sets: DisjointSets[IndexShape] = DisjointSets()
    for indexes in cut_at.values():
        sets.join(indexes)
    found: dict[IndexShape, Family] = {}
    for indexes in sets.sets(tenant_bounds):
        if len(indexes) > 1:
            cuts = {tenant for index in indexes for tenant in tenant_bounds[index] if len(cut_at[index.domain, tenant]) > 1}
            found |= dict.fromkeys(indexes, Family(indexes, sorted(cuts)))
    return found


def _part_of_family(span: Span, shapes: KeyShapes, families: dict[IndexShape, Family]) -> tuple[Family, int] | None:
    """Return the family of a range, and the number of cuts before it.  A range with keys of two indexes belongs to the first."""
    index = shapes.index_of(span.start)
    if index is not None and index in families:
        return families[index], bisect_right(families[index].cuts, span.start[len(index.prefix) :])
    index = shapes.index_of(span.end)
    if index is not None and index in families and span.end != index.prefix:
        return families[index], 0
    return None


def _divided_schemas(bounds: Sequence[bytes], prefixes: Sequence[bytes], shapes: KeyShapes) -> Steps[set[int]]:
    found = set()
    for number, key in enumerate(bounds):
        if at := bisect_left(prefixes, key):
            prefix, schema_id = shapes.tables[at - 1]
            if key.startswith(prefix) or (at < len(prefixes) and shapes.tables[at][1] == schema_id):
                found.add(schema_id)
        yield from pause(number)
    return found
