"""The planner on generated loads, against layouts by hand and against no splits.

The cost model judges all three, on other samples than the planner's.  So this tests the search; `bench.scale_out` tests the model.
`python -m tests.coordinator.test_generated_loads NODES SEEDS` tries more loads.
"""

import statistics
import sys
from collections.abc import Mapping

import pytest

from bench.scale_out.by_hand import shares_at
from bench.scale_out.generated import JOINING, MOVING
from dsdb.coordinator.load.balancer import MARGIN, MARGIN_STEP, MEASURE_S, NOISE_S, SETTLE_S
from dsdb.coordinator.load.cost_model import workload_of
from dsdb.coordinator.load.spreading import present_sites
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.view import Site
from dsdb.kv.ids import StoreId
from tests.coordinator.made_up_loads import GeneratedLoad, World, finished

PLANS_MAX, JUDGED_SAMPLES = 5, 300


class Trial(GeneratedLoad):
    """The layouts of one load."""

    def __init__(self, seed: int, nodes: int) -> None:
        super().__init__(seed)
        self.nodes = nodes

    def planned(self, nodes: int, sites: Mapping[bytes, Site]) -> Mapping[bytes, Site]:
        """Carry out plans until none gains."""
        for number in range(PLANS_MAX):
            margin = MARGIN + MARGIN_STEP * number + NOISE_S / (MEASURE_S if number else SETTLE_S)
            if (plan := (world := World.with_sites(nodes, sites, self.tables)).plan(self.draw, margin=margin)) is None:
                return sites
            sites = world.sites_after(plan)
        raise AssertionError(f"load {self.application.seed} is still planned anew after {PLANS_MAX} plans")

    def ratios(self) -> tuple[float, float]:
        """Return the rate of the planner's layout, as a part of the better of two by hand, and of that without splits."""
        nodes, scenario = self.nodes, self.application.scenario
        sites = self.planned(3 if scenario == JOINING else nodes, {}) if scenario in (MOVING, JOINING) else {}
        self.application.move_hot_spot()
        sites = self.planned(nodes, sites)
        whole_tables = {self.prefixes[each.primary.name]: at % nodes for at, each in enumerate(self.tables)}
        by_hand = [
            {key: Site(at + 1, tuple(sorted((at + step) % nodes + 1 for step in range(3)))) for key, at in shares.items()}
            for shares in (shares_at(self.tables, self.application.by_hand(nodes)), whole_tables)
        ]
        drawn = [self.draw() for _ in range(JUDGED_SAMPLES * nodes)]
        txns = [SampledTxn(StoreId(at % nodes + 1), 1.0, False, one, timestamps=one[-1].is_write) for at, one in enumerate(drawn)]

        def busiest(sites: Mapping[bytes, Site]) -> float:
            workload = finished(workload_of(txns, layout := World.with_sites(nodes, sites, self.tables).layout))
            return max(finished(workload.costs(present_sites(workload, layout), StoreId(1))).values())

        return min(map(busiest, by_hand)) / (own := busiest(sites)), busiest({}) / own


@pytest.mark.parametrize(("nodes", "gain"), [(3, 1.1), pytest.param(6, 1.4, marks=pytest.mark.long)])
def test_plans_come_close_to_layouts_by_hand_and_never_lose_to_no_splits(nodes: int, gain: float) -> None:
    by_hand, unsplit = zip(*[Trial(seed, nodes).ratios() for seed in range(1, 11)])
    assert sorted(by_hand)[1] >= 0.9
    assert min(unsplit) >= 0.95
    assert statistics.mean(unsplit) >= gain


@pytest.mark.long
def test_a_hot_spot_that_keeps_moving_causes_a_bounded_number_of_ranges() -> None:
    trial, sites, counts = Trial(8, 4), {}, []
    for _ in range(10):
        trial.application.move_hot_spot()
        counts.append(len(sites := trial.planned(4, sites)))
    assert 1 < counts[0] < counts[-1] <= 40, counts


if __name__ == "__main__":
    for seed in range(1, int(sys.argv[2]) + 1):
        trial = Trial(seed, int(sys.argv[1]))
        print("{:.2f}× by hand, {:.2f}× no splits:".format(*trial.ratios()), trial.application.load().name)
