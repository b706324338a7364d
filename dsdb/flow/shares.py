"""Divides the work of a stage among nodes: the spans of its scans, and the buckets of its repartitions.

    ranges of a table ─ cut the heavy ones at sampled keys ─▶ pieces ─▶ each to a node with a replica, until that has its share

Invariants:
- Each key of the spans goes to exactly one node.
- Equal ranges, samples and weights give equal shares.  So a node reads the same rows in each query, and finds them in its cache.
"""

import itertools
import math
import statistics
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from dsdb.kv.ids import NodeId
from dsdb.sql.ports.stage_graph import BUCKETS
from dsdb.storage.keys import Span

PIECES_PER_NODE = 4
"""Ranges are cut until each node gets at least about so many pieces.  More would even the shares out, but each costs a message."""
LEASEHOLDER_EXCESS = 1.05
"""The leaseholder reads a piece without asking anybody, so it gets up to this much of its share before the others."""
SLOW_TIMES = (2.0, 4.0)
"""A node that takes so many times as long as the others gets half of their share, or a quarter."""
SMOOTHING = 0.2
"""The weight of the last stage in a node's slowness."""
TIMED_S = 0.05
"""The time of a shorter task says little about its node."""


class PlacedSpan(NamedTuple):
    """A span within one range.  holders: the nodes that may read it, the leaseholder first if it is among them."""

    span: Span
    holders: tuple[NodeId, ...]
    is_led: bool


def divide_spans(
    placed: Sequence[PlacedSpan], split_keys: Sequence[bytes], weights: Mapping[NodeId, float], nodes_max: int, gateway: NodeId
) -> dict[NodeId, list[Span]]:
    """Return the ascending spans of each node.

    split_keys: a sample of the table's keys; nodes_max: use more only for spans that none of them has; gateway: has other work..
    """
    holders = {node for each in placed for node in each.holders}
    count = min(nodes_max, len(holders))
    total = sum(_sampled(each.span, split_keys) for each in placed)
    pieces = [piece for each in placed for piece in _cut(each, split_keys, math.inf if count < 2 else total / count / PIECES_PER_NODE)]
    # Different tables go to different nodes, and each to the same ones every time.
    turn = zlib.crc32(placed[0].span.start) if placed else 0
    preferred = sorted(holders, key=lambda node: (-weights[node], node == gateway, (node + turn) % (max(holders) + 1)))
    loads = dict.fromkeys(preferred[:count], 0.0)
    share = total / (sum(weights[node] for node in loads) or 1.0)
    spans: dict[NodeId, list[Span]] = {}
    for piece, size in sorted(pieces, key=lambda each: -each[1]):
        able = [node for node in piece.holders if node in loads] or piece.holders
        node = min(able, key=lambda node: (loads.get(node, 0.0) + size) / weights[node])
        leader = piece.holders[0]
        if piece.is_led and leader in able and loads.get(leader, 0.0) + size <= share * weights[leader] * LEASEHOLDER_EXCESS:
            node = leader
        loads[node] = loads.get(node, 0.0) + size
        spans.setdefault(node, []).append(piece.span)
    return {node: _joined(sorted(own)) for node, own in sorted(spans.items())}


def _sampled(span: Span, split_keys: Sequence[bytes]) -> float:
    """Return the weight of a span.  One without sampled keys may have rows too."""
    return bisect_left(split_keys, span.end) - bisect_right(split_keys, span.start) + 0.5


def _cut(placed: PlacedSpan, split_keys: Sequence[bytes], size_max: float) -> list[tuple[PlacedSpan, float]]:
    """Cut a span into pieces of equal weight.  Return each with that."""
    span, size = placed.span, _sampled(placed.span, split_keys)
    inside = split_keys[bisect_right(split_keys, span.start) : bisect_left(split_keys, span.end)]
    count = max(min(math.ceil(size / size_max), len(inside) + 1), 1)
    bounds = [span.start, *[inside[at * len(inside) // count] for at in range(1, count)], span.end]
    return [(placed._replace(span=Span(start, end)), size / count) for start, end in itertools.pairwise(bounds)]


def _joined(spans: Sequence[Span]) -> list[Span]:
    joined: list[Span] = []
    for span in spans:
        if joined and joined[-1].end == span.start:
            joined[-1] = Span(joined[-1].start, span.end)
        else:
            joined.append(span)
    return joined


def divide_buckets(weights: Sequence[float]) -> list[tuple[int, int]]:
    """Return the start and the end of the buckets for each of some tasks."""
    ends = [round(BUCKETS * weight / sum(weights)) for weight in itertools.accumulate(weights)]
    return list(itertools.pairwise([0, *ends]))


class NodeSpeeds:
    """How long each node has lately taken for its rows, compared with the others.  One for each gateway."""

    def __init__(self) -> None:
        self._slowness: dict[NodeId, float] = {}

    def note(self, tasks: Mapping[NodeId, tuple[int, float]]) -> None:
        """Note the rows that each task of a stage has read, and its seconds."""
        if len(tasks) < 2 or max(seconds for _, seconds in tasks.values()) < TIMED_S:
            return
        usual_rows = statistics.median(rows for rows, _ in tasks.values())
        # A task has a fixed cost too, so a node with a small share must not seem slow.
        times = {node: seconds / (rows + usual_rows + 1) for node, (rows, seconds) in tasks.items()}
        usual = statistics.median_low(times.values())
        for node, own in times.items():
            before = self._slowness.get(node, 1.0)
            self._slowness[node] = before + SMOOTHING * (min(own / usual, 2 * SLOW_TIMES[-1]) - before)

    def weight(self, node: NodeId, *, is_busy: bool) -> float:
        """Return the share of a node, compared with a usual one.  is_busy: its clients' statements wait for its event loop."""
        return 0.5 ** (is_busy + sum(self._slowness.get(node, 1.0) >= times for times in SLOW_TIMES))
