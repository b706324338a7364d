"""A short run of `make upgrade`."""

import subprocess
import sys

import pytest

from tests.released.releases import RELEASES
from tests.released.sources import ROOT


@pytest.mark.long
def test_nodes_of_the_last_release_are_replaced_under_load() -> None:
    if subprocess.run(["git", "-C", str(ROOT), "cat-file", "-e", RELEASES[-1]], capture_output=True).returncode:
        pytest.skip(f"this clone lacks commit {RELEASES[-1]}")
    done = subprocess.run([sys.executable, "-m", "tests.released.rolling_upgrade", "--load", "1"], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
