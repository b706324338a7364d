"""A load that version 0.5 finishes within its timeouts gets no error from this code, and the search notices that it does from 0.6.

A load that no version finishes commits again soon after its first clients have given up.
"""

import shutil
import sys
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.released.loads.__main__ import Version
from tests.released.loads.load import CLIENT_TRANSACTION, Load
from tests.released.sources import ROOT

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="needs Linux and cc")]

LOAD = Load(slowdown=4, statements=40, write_part=0.1, seconds=4, timeouts_s={"statement_timeout": 1.0})


@pytest.mark.parametrize(("code", "has_errors"), [pytest.param(str(ROOT), False, id="this code"), ("75e770a5", True)])
def test_a_crowd_with_long_transactions_reaches_no_statement_timeout(code: str, has_errors: bool, tmp_path: Path) -> None:
    outcome = Version(code, tmp_path / "tree").run(LOAD)
    assert sum(outcome.commits) > 5
    assert bool(outcome.errors) == has_errors, outcome


def test_commits_resume_after_the_first_wave_of_clients_that_give_up(tmp_path: Path) -> None:
    """The node can finish about 50 a second.  The clients of the first transactions give up in the third second."""
    load = Load(slowdown=2.5, connections=200, write_part=0.5, start_s=1.3, seconds=5, timeouts_s={CLIENT_TRANSACTION: 2.0})
    outcome = Version(str(ROOT), tmp_path / "tree").run(load)
    assert outcome.errors[CLIENT_TRANSACTION] > 150
    assert sum(outcome.commits[3:]) > 50, outcome


def test_commits_resume_after_a_pause_if_transactions_time_out_between_their_statements(tmp_path: Path) -> None:
    """The node can finish about 50 a second, but none in time while all clients run together."""
    timeouts_s = {"statement_timeout": 0.237, "transaction_timeout": 0.705}
    load = Load(seed=26285, slowdown=4, connections=50, statements=10, shared_rows=25_000, rest_s=1, seconds=9, slow_s=1)
    outcome = Version(str(ROOT), tmp_path / "tree").run(replace(load, timeouts_s=timeouts_s))
    assert sum(outcome.commits[6:]) > 100, outcome
