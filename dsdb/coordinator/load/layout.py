"""A layout: ranges in their groups, as they are now or as they would be after some splits.

Invariants:
- A layout is a snapshot, so a long computation may use it while the view changes.
- The ranges of a group have the same placement.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Sequence
from itertools import pairwise

from dsdb.coordinator.groups.grouping import Grouping, Steps, find_groups, pause
from dsdb.coordinator.groups.key_shapes import KeyShapes
from dsdb.coordinator.placement import Placement, Placements
from dsdb.coordinator.view import ClusterView, RangeView
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.storage.keys import Span

GROUP_BYTES_MAX = 2 << 30
"""The ranges of a larger group are placed one by one, because one tenant must not fill a store.  Groups are cut at half this size."""


class Layout:
    """Spans, ascending, and their groups.  Both are named by their positions."""

    def __init__(self, spans: Sequence[Span], ranges: Sequence[RangeView], shapes: KeyShapes, grouping: Grouping) -> None:
        self.spans = spans
        self.ranges = ranges
        """For each span, the range that holds it now."""
        self.shapes = shapes
        self.grouping = grouping
        """The groups by bounds alone, whatever their sizes and placements."""
        self.starts = [span.start for span in spans]
        self.groups: list[list[int]] = []
        """The spans of each group, that of its head first."""
        self.group_at = [0] * len(spans)
        """The group of each span."""

    def span_of(self, key: bytes) -> int:
        """Return the span that holds a key, or else the nearest before it."""
        return max(bisect_right(self.starts, key) - 1, 0)

    def group_of(self, key: bytes) -> int:
        """Return the group that holds a key."""
        return self.group_at[self.span_of(key)]

    def head(self, group: int) -> RangeView:
        """Return the range whose site is that of a group."""
        return self.ranges[self.groups[group][0]]

    def is_bound(self, key: bytes) -> bool:
        """Say whether a span starts at a key."""
        return self.starts[self.span_of(key)] == key

    def size_bytes(self, members: Iterable[int]) -> int:
        """Return the size of some spans, as far as they are ranges already."""
        return sum([self.ranges[at].size_bytes for at in members if self.ranges[at].desc.span == self.spans[at]])

    def add_group(self, members: list[int]) -> None:
        """Make a group of some spans."""
        for at in members:
            self.group_at[at] = len(self.groups)
        self.groups.append(sorted(members, key=lambda at: self.ranges[at].desc.range_id))


def current_layout(view: ClusterView, shapes: KeyShapes) -> Steps[Layout]:
    """Return the layout of all ranges of tables."""
    ranges = sorted([found for range_id, found in view.ranges.items() if range_id != SYSTEM_RANGE], key=lambda found: found.desc.start_key)
    yield
    return (yield from _grouped([found.desc.span for found in ranges], ranges, shapes, view.placements, GROUP_BYTES_MAX))


def layout_after(layout: Layout, keys: Collection[bytes], placements: Placements) -> Steps[Layout]:
    """Return the layout after splits at some keys.  New groups may have any size, because they will be cut further."""
    ordered = sorted(keys)
    spans: list[Span] = []
    ranges: list[RangeView] = []
    for number, (span, found) in enumerate(zip(layout.spans, layout.ranges)):
        inner = ordered[bisect_right(ordered, span.start) : bisect_left(ordered, span.end)]
        spans += [Span(*pair) for pair in pairwise([span.start, *inner, span.end])]
        ranges += [found] * (len(inner) + 1)
        yield from pause(number)
    return (yield from _grouped(spans, ranges, layout.shapes, placements, None))


def _grouped(spans: list[Span], ranges: list[RangeView], shapes: KeyShapes, placements: Placements, bytes_max: int | None) -> Steps[Layout]:
    layout = Layout(spans, ranges, shapes, (yield from find_groups(spans, shapes)))
    for number, members in enumerate(layout.grouping.groups):
        is_loose = len(members) == 1 or (bytes_max is not None and layout.size_bytes(members) > bytes_max)
        parts: dict[Placement | int, list[int]] = {}
        for at in members:
            parts.setdefault(at if is_loose else placements.of(ranges[at].desc), []).append(at)
        for part in parts.values():
            layout.add_group(part)
        yield from pause(number)
    return layout
