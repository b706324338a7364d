"""Transactions that others have aborted show nothing but their own writes (rule 68).  `doomed_sim` is the search."""

from collections import Counter

import pytest

from tests.seeds import SCALE
from tests.sim.features import doomed_sim


@pytest.mark.long
def test_doomed_transactions_see_their_own_writes_or_a_conflict() -> None:
    events = Counter[str]()
    for seed in range(1, 1 + 3 * SCALE):
        doomed_sim.simulate(seed, events, ("transfer",))
    assert events["rare: a transaction learned that it had lost its intents"] > 0
    assert events["committed"] > 0
