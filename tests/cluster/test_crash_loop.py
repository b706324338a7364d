"""A short run of the crash loop.  `make crash ARGS="--minutes 60"` runs it longer."""

from pathlib import Path

import pytest

from tests.faults.crash_loop import CrashLoop


@pytest.mark.long
def test_no_acknowledged_row_is_lost_when_nodes_are_killed_and_lose_unsynced_log_tails(tmp_path: Path) -> None:
    # The first round of this seed kills all three nodes.
    loop = CrashLoop(tmp_path, seed=6)
    loop.run(seconds=0, rounds_min=1)
    assert not loop.faults, loop.report()
    assert loop.kills == 3
    # The number of unsynced bytes at a kill is random and may be zero.  `make crash` counts them over many rounds.
