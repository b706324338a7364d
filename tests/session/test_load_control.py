"""The state and the number of slots that follow from the measurements of one sweep."""

import pytest

from dsdb.session.load_control import Load, LoadState, Running, Usage, next_slots, state_of


def running(count: int, *, transaction_s: float = 0.01, statement_s: float = 0.01) -> list[Running]:
    return [Running(Usage.SHORT, transaction_s, statement_s)] * count


FULL = Load(slots=100, running=running(100), waiting=50)
IMPATIENT = FULL._replace(patience_s=2.0)
DEADLINES = IMPATIENT._replace(limits_transactions=True)
CASES = {
    "patient clients get slots quickly": (FULL, LoadState.OPEN, 400),
    "but no more than keep the lag safe": (FULL._replace(last_lag_s=0.25), LoadState.OPEN, 200),
    "a single stall takes none away": (FULL._replace(last_lag_s=3.0), LoadState.OPEN, 100),
    "a lasting lag does": (FULL._replace(last_lag_s=1.5, lasting_lag_s=1.5), LoadState.LAGGING, 50),
    "and leaves sixteen": (FULL._replace(last_lag_s=60.0, lasting_lag_s=60.0), LoadState.LAGGING, 16),
    "slow statements": (IMPATIENT._replace(running=running(100, statement_s=0.6)), LoadState.SLOW_STATEMENTS, 93),
    "long transactions of quick statements": (IMPATIENT._replace(running=running(100, transaction_s=1.9)), LoadState.SLOW_STATEMENTS, 110),
    "the same with deadlines": (DEADLINES._replace(running=running(100, transaction_s=1.9)), LoadState.SLOW_TRANSACTIONS, 93),
    "an earlier crowd proves nothing": (
        DEADLINES._replace(running=running(100, transaction_s=1.9), has_crowd=True),
        LoadState.SLOW_TRANSACTIONS,
        100,
    ),
    "four slots stay": (DEADLINES._replace(slots=4, running=running(4, transaction_s=1.9)), LoadState.SLOW_TRANSACTIONS, 4),
    "short transactions get slots slowly": (DEADLINES, LoadState.SLOW_TRANSACTIONS, 102),
}


@pytest.mark.parametrize("name", CASES)
def test_one_sweep(name: str) -> None:
    load, state, slots = CASES[name]
    assert (state_of(load), round(next_slots(load))) == (state, slots)
