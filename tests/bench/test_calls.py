"""The standard statements make no more Python calls than `call_budgets.txt` allows, on one node and through a remote gateway.

Budgets only go down.  DSDB_REWRITE=1 lowers them to a little above the counts, and raises none.  `python -m bench.calls NAME --tree`
shows the calls of a statement.
"""

import math
import os
import sys
from pathlib import Path

import pytest

from bench.calls.cases import CASES
from bench.calls.counting import count
from bench.calls.tracing import Tracer

BUDGETS = Path(__file__).with_name("call_budgets.txt")
HEADING = "case              one node    remote"
MARGIN, SLACK_MAX = 1.04, 1.15


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="counts the calls of nodes with a poller")
@pytest.mark.parametrize("column", [0, 1], ids=["one node", "remote"])
def test_statements_keep_their_budgets(column: int) -> None:
    table = {name: list(map(int, numbers)) for name, *numbers in map(str.split, BUDGETS.read_text().splitlines()[1:])}
    assert list(table) == list(CASES)
    counts = {name: sum(cost.counts.values()) for name, cost in count(list(CASES), Tracer(), is_remote=bool(column))}
    # Later versions of Python run comprehensions without a call.
    is_reference = sys.version_info[:2] == (3, 11)
    if os.environ.get("DSDB_REWRITE") and is_reference:
        for name, calls in counts.items():
            table[name][column] = min(table[name][column], math.ceil(MARGIN * calls))
        BUDGETS.write_text("\n".join([HEADING, *(f"{name:16}{alone:10}{remote:10}" for name, (alone, remote) in table.items()), ""]))
    faults = []
    for name, calls in counts.items():
        if calls > (budget := table[name][column]):
            faults.append(f"{name} makes {calls:g} calls, more than its budget of {budget}")
        elif is_reference and budget > math.ceil(SLACK_MAX * calls):
            faults.append(f"{name} makes only {calls:g} calls, so its budget of {budget} is too high: lower it with DSDB_REWRITE=1")
    assert not faults, "\n".join(faults)
