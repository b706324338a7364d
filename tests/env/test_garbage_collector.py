"""Garbage collections of a node stay small, because long-lived objects are frozen, and dead cycles are freed all the same."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.env.heaps import CHECKS


@pytest.mark.long
@pytest.mark.parametrize("name", CHECKS)
def test_in_a_process_of_its_own(name: str) -> None:
    # The development mode overwrites freed memory, so that a use of it shows.
    command = [sys.executable, "-X", "dev", "-m", "tests.env.heaps", name]
    ended = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, ""), ended.stderr
