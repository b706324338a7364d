"""Batching windows stretch with the latency of commits, within bounds."""

import pytest

from dsdb.store.shared.context import STRETCH_MAX, USUAL_S, CommitLatency


def stretch_after(*latencies):
    latency = CommitLatency()
    for seconds in latencies:
        latency.note(seconds)
    return latency.stretch


@pytest.mark.parametrize(("seconds", "stretch"), [(USUAL_S / 4, 1.0), (USUAL_S * 3, 3.0), (10.0, STRETCH_MAX)])
def test_windows_follow_a_steady_latency(seconds, stretch):
    assert stretch_after(*[seconds] * 200) == pytest.approx(stretch, rel=0.01)


def test_one_slow_commit_stretches_nothing():
    assert stretch_after(*[USUAL_S / 4] * 200, 10.0) == 1.0


def test_windows_shrink_again_when_commits_are_fast():
    assert stretch_after(*[10.0] * 200, *[USUAL_S / 4] * 50) == 1.0
