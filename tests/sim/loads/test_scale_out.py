"""The loads of `bench.scale_out` on simulated nodes."""

import pytest

from bench.scale_out import tenants
from bench.scale_out.counts import COMMANDS, MESSAGES, REQUESTS, kinds_of
from bench.scale_out.load import COMMITTED, Load
from bench.scale_out.tpcc import tpcc
from tests.sim.loads.scale_out import TRANSACTIONS, measure
from tests.sim.simulated_time import run_in_simulated_time


@pytest.mark.long
@pytest.mark.parametrize("load", [tenants.in_keys(6), tenants.in_schemas(3), tpcc(3, 0.003)], ids=lambda load: load.name)
def test_a_load_that_is_spread_over_three_nodes_stays_consistent(load: Load) -> None:
    found = run_in_simulated_time(measure, load, 3, 20, 2)
    assert found[COMMITTED] == 60
    assert all(kinds_of(found, what) for what in (MESSAGES, REQUESTS, COMMANDS))


@pytest.mark.long
def test_a_transaction_costs_about_the_same_on_thirty_nodes_as_on_six() -> None:
    load = tenants.in_keys()
    few, many = (run_in_simulated_time(measure, load, nodes, TRANSACTIONS // nodes, load.clients) for nodes in (6, 30))
    for what in (MESSAGES, COMMANDS):
        assert kinds_of(many, what).total() / many[COMMITTED] <= 1.2 * kinds_of(few, what).total() / few[COMMITTED], what
