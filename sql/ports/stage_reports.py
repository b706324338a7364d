"""Measurements of the stages of a query, for EXPLAIN ANALYZE and the counters of tables."""

from collections.abc import Mapping

import msgspec


class FragmentCounts(msgspec.Struct, frozen=True, array_like=True):
    """Work of a node for a stage.

    moved_bytes: sent to the gateway from another node; seconds: in all; engine_s: in the query engine.
    """

    rows_read: int = 0
    rows_given: int = 0
    blocks_read: int = 0
    blocks_pruned: int = 0
    seconds: float = 0.0
    engine_s: float = 0.0
    moved_bytes: int = 0

    def plus(self, more: "FragmentCounts") -> "FragmentCounts":
        """Add the counts of another fragment."""
        return FragmentCounts(*(ours + theirs for ours, theirs in zip(msgspec.structs.astuple(self), msgspec.structs.astuple(more))))


class StageReport:
    """Measurements of a stage, for EXPLAIN ANALYZE."""

    def __init__(self) -> None:
        self.nodes: dict[int, FragmentCounts] = {}
        """Counts by node id."""
        self.fragments = 0
        """Fragments that ran.  They are more than the nodes if some were repeated, or if the stage ran in two steps."""
        self.is_late_materialised = False
        """Whether the stage first found the keys of its rows, and then read the rows."""

    @property
    def rows_read(self) -> int:
        """Rows that all finished fragments have read."""
        return sum([counts.rows_read for counts in self.nodes.values()])

    def add(self, node_id: int, counts: FragmentCounts) -> None:
        """Add the counts of a finished fragment."""
        self.add_more(node_id, counts)
        self.fragments += 1

    def add_more(self, node_id: int, counts: FragmentCounts) -> None:
        """Add counts of work besides the fragments."""
        self.nodes[node_id] = self.nodes.get(node_id, FragmentCounts()).plus(counts)


NO_REPORTS: Mapping[str, StageReport] = {}
