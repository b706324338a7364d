"""Which delays make a store slow, and for how long."""

from typing import NamedTuple

import pytest

from dsdb.kv.ids import StoreId
from dsdb.store.shared.slowness import Slowness


class Second(NamedTuple):
    """share: of a processor that the process uses."""

    late_s: float = 0.001
    share: float = 0.02
    sync_s: float | None = 0.001


WELL, PAUSED, SLICED, SLOW_DISK = Second(), Second(0.35, 0.125), Second(0.015, 0.125), Second(sync_s=0.5)


class Stores:
    def __init__(self) -> None:
        self.all, self.used_s, self.now = [Slowness() for _ in range(3)], [0.0] * 3, 0

    def run(self, seconds: int, *states: Second, leaving: tuple[int, ...] = ()) -> list[str]:
        """Return the first store's cause after each second."""
        causes = []
        for _ in range(seconds):
            self.now += 1
            for number, (store, state) in enumerate(zip(self.all, (*states, WELL, WELL, WELL))):
                ticks = max(round(1 / (0.05 + state.late_s)), 1)
                for _ in range(ticks):
                    self.used_s[number] += state.share / ticks
                    store.note_tick(self.now, state.late_s, self.used_s[number])
                report = store.end_sample(self.now, state.sync_s, leaving)
                for other in set(self.all) - {store}:
                    other.hear(StoreId(number), report, self.now)
            causes.append(self.all[0].cause)
        return causes


@pytest.mark.parametrize(("state", "cause"), [(PAUSED, "standing still"), (SLICED, "processor time"), (SLOW_DISK, "syncs")])
def test_a_store_is_slow_after_five_bad_seconds_unless_its_peers_have_them_too(state: Second, cause: str) -> None:
    assert [cause in found for found in Stores().run(60, state)] == [False] * 4 + [True] * 56
    assert not any(Stores().run(60, state, state, state))


@pytest.mark.parametrize(
    "states",
    [
        pytest.param([Second(0.3, 1.0, 0.6)], id="overloaded"),
        pytest.param([Second(0.2, 0.3, 0.3)], id="busy on a shared machine"),
        pytest.param([SLOW_DISK, Second(sync_s=None), Second(sync_s=None)], id="the others write nothing"),
        pytest.param([Second(0.01), Second(0.01, 0.3), Second(0.01, 0.3)], id="the idlest on a crowded machine"),
        pytest.param([Second(0.002), Second(0.0), Second(0.0)], id="coarse timers"),
        pytest.param([Second(0.025, 0.12), Second(0.004, 0.08), Second(0.004, 0.08)], id="the busiest in equally short slices"),
        pytest.param([PAUSED, SLICED, SLICED], id="the busiest of equally slow nodes"),
        pytest.param([Second(0.01), Second(0.004), Second(0.004)], id="a little worse than the others"),
    ],
)
def test_a_store_is_not_slow(states: list[Second]) -> None:
    assert not any(Stores().run(60, *states))


@pytest.mark.parametrize("state", [PAUSED, SLOW_DISK])
def test_a_crowded_machine_hides_no_long_delays(state: Second) -> None:
    assert Stores().run(5, state, Second(0.01), Second(0.01))[-1]


def test_peers_that_were_busy_before_do_not_delay_the_verdict() -> None:
    stores = Stores()
    stores.run(20, *[Second(0.008, 0.6)] * 3)
    assert stores.run(6, SLICED)[-1]


def test_short_slices_show_although_two_threads_run_in_them() -> None:
    assert Stores().run(5, Second(0.004, 0.2))[-1]


def test_bursts_of_work_are_no_lag() -> None:
    store = Slowness()
    for second in range(5):
        for tick in range(20):
            store.note_tick(second, 0.03 if tick < 5 else 0.001, 0.15 * second + 0.03 * min(tick + 1, 5))
        report = store.end_sample(second, None)
    assert report.delays.lag_s == 0


def test_only_frequent_stalls_count() -> None:
    for calm_s, is_slow in ((4, False), (1, True)):
        stores = Stores()
        assert any(any(stores.run(1, Second(3.0)) + stores.run(calm_s)) for _ in range(20)) == is_slow


def test_each_relapse_keeps_a_store_slow_for_longer() -> None:
    stores, lasted = Stores(), []
    for _ in range(3):
        assert stores.run(5, SLICED)[-1]
        lasted.append(stores.run(340).index(""))
    assert lasted == [21, 81, 321]
    stores.run(5, SLICED)
    assert stores.run(40, leaving=(1,))[-1]
    assert not stores.all[0].is_stalling
    assert stores.run(1, leaving=(1, 2)) == [""]
