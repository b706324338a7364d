"""Golden tests of the Raft core.  The name of each script in testdata states the rule that it shows.

`python -m tests.raft.test_scripts --rewrite` regenerates the outputs.  Review them before you commit.
"""

import sys
from functools import partial
from pathlib import Path

import pytest

from dsdb.raft.node import RaftNode
from tests.raft.script import SCRIPTS, replay
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(path: Path) -> None:
    script = path.read_text()
    assert replay(script) == script


def test_there_are_scripts() -> None:
    assert len(SCRIPTS) >= 14


@undoes_a_fix
def test_planted_a_follower_never_votes_after_a_snapshot_from_its_removed_leader() -> None:
    script = next(path for path in SCRIPTS if path.stem == "snapshot_without_the_leader_releases_a_follower")
    plant = undo(RaftNode.applied, "self._has_left(self.followed)", "False")
    check_guard(plant, partial(test_script, script))


if __name__ == "__main__":
    for script_path in SCRIPTS:
        text = replay(script_path.read_text())
        if "--rewrite" in sys.argv:
            script_path.write_text(text)
        elif text != script_path.read_text():
            print(f"{script_path.name} differs")
