"""Each key goes to exactly one node that has it, and the shares follow the speeds of the nodes."""

import itertools
from collections.abc import Mapping, Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdb.flow.shares import NodeSpeeds, PlacedSpan, divide_buckets, divide_spans, narrowed_scan
from dsdb.kv.ids import NodeId
from dsdb.sql.ports.stage_graph import BUCKETS, KeySample, ScanInput
from dsdb.sql.ports.stages import TableScan
from dsdb.storage.keys import Span

NODES = ONE, TWO, THREE, *_ = [NodeId(number) for number in range(1, 7)]
WEIGHTS = st.sampled_from((1.0, 0.5, 0.25, 0.125))
EVERY_KEY = [bytes([key]) for key in range(240)]


def span(start: int, end: int) -> Span:
    return Span(bytes([start]), bytes([end]))


def keys_in(spans: Sequence[Span]) -> list[int]:
    return [key for each in spans for key in range(each.start[0], each.end[0])]


def shares_of_one_range(weights: Mapping[NodeId, float], nodes_max: int = 3) -> dict[NodeId, int]:
    divided = divide_spans([PlacedSpan(span(0, 240), (ONE, TWO, THREE))], EVERY_KEY, weights, nodes_max, TWO)
    return {node: len(keys_in(spans)) for node, spans in divided.items()}


@given(st.data(), st.sets(st.integers(0, 60)), st.lists(st.integers(0, 60)), st.integers(1, 6))
def test_each_key_goes_to_one_node_that_has_it(data: st.DataObject, bounds: set[int], sampled: list[int], nodes_max: int) -> None:
    holders = st.lists(st.sampled_from(NODES), min_size=1, max_size=3, unique=True).map(tuple)
    spans = [span(*pair) for pair in itertools.pairwise(sorted(bounds)) if data.draw(st.booleans())]
    placed = [PlacedSpan(each, data.draw(holders)) for each in spans]
    weights = {node: data.draw(WEIGHTS) for node in NODES}
    divided = divide_spans(placed, [bytes([key]) for key in sorted(sampled)], weights, nodes_max, ONE)
    assert sorted(key for own in divided.values() for key in keys_in(own)) == keys_in(spans)
    for node, own in divided.items():
        assert own == sorted(own)
        assert not any(each.is_empty for each in own)
        assert set(keys_in(own)) <= set(keys_in([each.span for each in placed if node in each.holders]))


def narrowed(spans: Sequence[Span], sampled: Sequence[int], least: int, most: int) -> ScanInput:
    """Narrow a scan of keys whose first value is a quarter of their number."""
    scan = TableScan(spans=tuple(spans), layouts=(), columns=(), names=())
    whole = ScanInput(name="t", table_name="t", leaf="t", scan=scan, is_divided=True, rows=2_400.0, is_restricted=False)
    sample = KeySample(tuple([bytes([key]) for key in sampled]), "day", tuple([key // 4 for key in sampled]))
    return narrowed_scan(whole, sample, least, most)


@given(st.sets(st.integers(0, 60)), st.sets(st.integers(0, 60)), st.integers(-1, 16), st.integers(0, 16))
def test_a_narrowed_scan_keeps_each_key_with_a_wanted_first_value(bounds: set[int], sampled: set[int], least: int, more: int) -> None:
    spans = [span(*pair) for pair in list(itertools.pairwise(sorted(bounds)))[::2]]
    kept = keys_in(narrowed(spans, sorted(sampled), least, least + more).scan.spans)
    assert {key for key in keys_in(spans) if least <= key // 4 <= least + more} <= set(kept) <= set(keys_in(spans))


def test_a_narrowed_scan_ends_at_the_next_sampled_keys_and_expects_fewer_rows() -> None:
    found = narrowed([span(0, 240)], range(0, 240, 10), 12, 15)
    assert (found.scan.spans, found.rows) == ((span(40, 70),), pytest.approx(300, abs=100))


def test_the_replicas_of_one_range_share_it_by_their_weights() -> None:
    assert list(shares_of_one_range(dict.fromkeys(NODES, 1.0)).values()) == pytest.approx([80, 80, 80], abs=20)
    shares = shares_of_one_range({ONE: 0.25, TWO: 1.0, THREE: 1.0})
    assert shares[ONE] <= 40 < 90 <= min(shares[TWO], shares[THREE])


def test_a_small_scan_goes_to_one_node_that_is_not_the_gateway() -> None:
    assert shares_of_one_range(dict.fromkeys(NODES, 1.0), nodes_max=1) in ({ONE: 240}, {THREE: 240})


@given(st.lists(WEIGHTS, min_size=1, max_size=100))
def test_each_task_gets_buckets_by_its_weight(weights: list[float]) -> None:
    intervals = divide_buckets(weights)
    assert [0, *[end for _, end in intervals]] == [*[start for start, _ in intervals], BUCKETS]
    assert [end - start for start, end in intervals] == pytest.approx([BUCKETS * each / sum(weights) for each in weights], abs=1)


def test_a_slow_node_gets_less_until_it_is_fast_again() -> None:
    speeds = NodeSpeeds()

    def weights_after(stages: int, rows: int, seconds: float) -> list[float]:
        for _ in range(stages):
            speeds.note({ONE: (1_000, 1.0), TWO: (1_000, 1.1), THREE: (rows, seconds)})
        return [speeds.weight(node, is_busy=False) for node in (ONE, TWO, THREE)]

    assert weights_after(3, 1_000, 30.0) == [1.0, 1.0, 1.0]
    assert weights_after(10, 1_000, 3.0) == [1.0, 1.0, 0.5]
    assert weights_after(10, 500, 10.0) == [1.0, 1.0, 0.25]
    assert weights_after(15, 250, 0.5) == [1.0, 1.0, 1.0]


def test_a_busy_node_gets_half() -> None:
    assert NodeSpeeds().weight(ONE, is_busy=True) == 0.5
