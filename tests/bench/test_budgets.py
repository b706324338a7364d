"""The standard statements keep to the bytecodes in `bench/calls/budgets.txt`, on one node and through a remote gateway.

DSDB_REWRITE=1 lowers the budgets to the counts, and raises none.  `python -m bench.calls NAME --tree` shows where a statement runs them.
"""

import os
import sys

import pytest

from bench.calls.budgets import breaches, read_budgets, write_budgets
from bench.calls.cases import CASES
from bench.calls.counting import count
from bench.calls.tracing import Tracer


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="counts the bytecodes of nodes with a poller")
@pytest.mark.parametrize("column", [0, pytest.param(1, marks=pytest.mark.long)], ids=["one node", "remote"])
def test_statements_keep_their_budgets(column: int) -> None:
    budgets = read_budgets()
    assert list(budgets) == list(CASES)
    counts = {name: cost.bytecodes.total() for name, cost in count(list(CASES), Tracer(), is_remote=bool(column))}
    if os.environ.get("DSDB_REWRITE"):
        for name, bytecodes in counts.items():
            budgets[name][column] = min(budgets[name][column], bytecodes)
        write_budgets(budgets)
    found = breaches(counts, {name: row[column] for name, row in budgets.items()})
    assert not found, "\n".join(found)
