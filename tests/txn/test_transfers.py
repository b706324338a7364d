"""Transfers between accounts in several ranges keep the total on whole nodes during crashes and lease moves."""

import pytest

from tests.sim.simulated_time import run_in_simulated_time
from tests.txn.bank import Bank


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2])
def test_no_money_comes_or_goes(seed: int) -> None:
    bank = Bank(seed)
    run_in_simulated_time(bank.run)
    assert bank.transferred > 20
    assert bank.audited > 10
