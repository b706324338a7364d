"""Divides the work of a stage among nodes: the spans of its scans, and the buckets of its repartitions.

    each range to its leaseholder ─▶ move rows to other replicas until the loads are even ─▶ cut the ranges at sampled keys

Invariants:
- Each key of the spans goes to exactly one node.
- Equal ranges, samples and weights give equal shares.  So a node reads the same rows in each query, and finds them in its cache.
"""

import itertools
import statistics
import zlib
from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from dsdb.kv.ids import NodeId
from dsdb.sql.ports.stage_graph import BUCKETS, KeySample, ScanInput
from dsdb.storage.keys import EVERYTHING, Span

UNEVEN_SHARE = 0.06
"""Loads may differ by this part of a node's share.  Each further piece of a range costs a message, and copies two blocks."""
ROUNDS_MAX = 8
"""Passes over the ranges that even the loads out."""
SLOW_TIMES = (2.0, 4.0)
"""A node that takes so many times as long as the others gets half of their share, or a quarter."""
TIMED_STAGES = 9
"""A node's slowness is the median of so many stages.  Each change of the shares makes nodes read rows that they have not cached."""
TIMED_S = 0.05
"""The time of a shorter task says little about its node."""


class PlacedSpan(NamedTuple):
    """A span within one range.  holders: the nodes that may read it; first its leaseholder, which need not ask anybody for that."""

    span: Span
    holders: tuple[NodeId, ...]


def narrowed_scan(scan: ScanInput, sample: KeySample, least: int, most: int) -> ScanInput:
    """Return a scan without the keys that the sample shows to begin with less than one value, or more than another."""
    keys, spans = sample.keys, scan.scan.spans
    before, after = bisect_left(sample.first_values, least) - 1, bisect_right(sample.first_values, most)
    within = Span(keys[before] if before >= 0 else EVERYTHING.start, keys[after] if after < len(keys) else EVERYTHING.end)
    kept = tuple([part for span in spans if not (part := span.clipped(within)).is_empty])
    share = (_count_keys(keys, kept) + 1) / (_count_keys(keys, spans) + 1)
    return msgspec.structs.replace(scan, scan=msgspec.structs.replace(scan.scan, spans=kept), rows=scan.rows * share)


def _count_keys(keys: Sequence[bytes], spans: Sequence[Span]) -> int:
    return sum([bisect_left(keys, span.end) - bisect_left(keys, span.start) for span in spans])


def divide_spans(
    placed: Sequence[PlacedSpan], split_keys: Sequence[bytes], weights: Mapping[NodeId, float], nodes_max: int, gateway: NodeId
) -> dict[NodeId, list[Span]]:
    """Return the ascending spans of each node.

    split_keys: a sample of the table's keys; nodes_max: use more only for spans that none of them has; gateway: has other work.
    """
    holders = {node for each in placed for node in each.holders}
    # Different tables go to different nodes, and each to the same ones every time.
    turn = zlib.crc32(placed[0].span.start) if placed else 0
    chosen = sorted(holders, key=lambda node: (-weights[node], node == gateway, (node + turn) % (max(holders) + 1)))[:nodes_max]
    able = [[node for node in each.holders if node in chosen] or list(each.holders[:1]) for each in placed]
    keys = [split_keys[bisect_right(split_keys, each.span.start) : bisect_left(split_keys, each.span.end)] for each in placed]
    spans: dict[NodeId, list[Span]] = {}
    for each, inside, counts in zip(placed, keys, _even_counts([len(inside) + 1 for inside in keys], able, weights)):
        bounds, begin = [each.span.start, *inside, each.span.end], 0
        for node, count in counts.items():
            spans.setdefault(node, []).append(Span(bounds[begin], bounds[begin + count]))
            begin += count
    return {node: _joined(sorted(own)) for node, own in sorted(spans.items())}


def _even_counts(sizes: Sequence[int], able: Sequence[Sequence[NodeId]], weights: Mapping[NodeId, float]) -> list[dict[NodeId, int]]:
    """Divide the units of each span among the nodes that are able to read it."""
    counts = [{**dict.fromkeys(nodes, 0), nodes[0]: size} for size, nodes in zip(sizes, able)]
    loads: Counter[NodeId] = Counter()
    for own in counts:
        loads.update(own)
    tolerance = UNEVEN_SHARE * sum(sizes) / (sum(weights[node] for node in loads) or 1.0)

    def level(node: NodeId) -> float:
        return loads[node] / weights[node]

    for own in counts * ROUNDS_MAX:
        giver, taker = max([node for node in own if own[node]], key=level), min(own, key=level)
        if (excess := level(giver) - level(taker)) > tolerance:
            moved = min(round(excess / (1 / weights[giver] + 1 / weights[taker])), own[giver])
            own[giver], own[taker] = own[giver] - moved, own[taker] + moved
            loads.update({giver: -moved, taker: moved})
    return [{node: count for node, count in own.items() if count} for own in counts]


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
        self._slowness = defaultdict[NodeId, deque[float]](lambda: deque([1.0] * TIMED_STAGES, TIMED_STAGES))

    def note(self, tasks: Mapping[NodeId, tuple[int, float]]) -> None:
        """Note the rows that each task of a stage has read, and its seconds."""
        if len(tasks) < 2 or max(seconds for _, seconds in tasks.values()) < TIMED_S:
            return
        usual_rows = statistics.median(rows for rows, _ in tasks.values())
        # A task has a fixed cost too, so a node with a small share must not seem slow.
        times = {node: seconds / (rows + usual_rows + 1) for node, (rows, seconds) in tasks.items()}
        usual = statistics.median_low(times.values())
        for node, own in times.items():
            self._slowness[node].append(own / usual)

    def weight(self, node: NodeId, *, is_busy: bool) -> float:
        """Return the share of a node, compared with a usual one.  is_busy: its clients' statements wait for its event loop."""
        slowness = statistics.median(self._slowness[node])
        return 0.5 ** (is_busy + sum(slowness >= times for times in SLOW_TIMES))
