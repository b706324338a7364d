"""Calculations of bench.paced, bench.failover and bench.join."""

import array

import pytest

from bench.failover import Round, judge, missed_goals
from bench.join import is_spread
from bench.paced import Failure, Tally, spread

KILLED = 100.0


def doubles(*values: float) -> bytes:
    return array.array("d", values).tobytes()


def test_keys_are_distinct_and_spread_over_all_of_bigint() -> None:
    found = [spread(number) for number in range(1000)]
    assert len(set(found)) == 1000
    assert -(1 << 63) <= min(found) < -(1 << 62)
    assert (1 << 62) < max(found) < 1 << 63


def test_latencies_are_selected_by_the_time_at_which_requests_were_due() -> None:
    tally = Tally(due=doubles(1, 2, 3), latencies=doubles(0.5, 0.001, 0.7), answers=doubles(0.1, 0.001, 0.2))
    assert tally.latency_ms(0.99, 2, 3) == 1.0
    assert tally.latency_ms(0.99, 4) == 0.0
    sent_at, took = tally.slowest()[0]
    assert (sent_at, took) == pytest.approx((3.5, 0.2))


@pytest.mark.parametrize(
    ("begun", "ended", "is_within"),
    [(99.9, 100.1, True), (100.9, 104.0, True), (101.1, 101.7, False), (99.0, 99.5, False)],
    ids=["in flight", "begun in time, ended late", "begun late", "over before the kill"],
)
def test_failures_that_begin_during_the_fail_over_belong_to_it(begun: float, ended: float, is_within: bool) -> None:
    tally = Tally(written_at=doubles(99.0, 100.8, 101.0, 101.1), failures=[Failure(begun, ended, "gone")])
    found = judge(tally, KILLED, healed_s=9.0)
    assert (found.within, len(found.outside)) == ((1, 0) if is_within else (0, 1))
    assert found.pause_s == pytest.approx(0.8)


def test_the_writes_of_other_clients_hide_no_pause() -> None:
    tally = Tally(written_at=doubles(100.4, 100.8, 101.3), due=doubles(100.1), latencies=doubles(1.2), answers=doubles(1.2))
    assert judge(tally, KILLED, healed_s=9.0).pause_s == pytest.approx(1.2)


def test_each_missed_goal_is_reported() -> None:
    good = Round(pause_s=0.8, within=3, last_s=0.2, outside=[], healed_s=9.0)
    assert missed_goals([good, good], 0) == []
    bad = Round(pause_s=1.1, within=0, last_s=0.0, outside=["late"], healed_s=9.0)
    assert len(missed_goals([good, good, bad], 1)) == 3


def test_replicas_within_a_tenth_of_the_mean_count_as_balanced() -> None:
    assert is_spread({1: 26, 2: 24, 3: 24, 4: 22}, 4)
    assert not is_spread({1: 27, 2: 25, 3: 25, 4: 20}, 4)
    assert not is_spread({1: 24, 2: 24, 3: 24}, 4)
