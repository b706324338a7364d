"""Short runs of `make chain` and `make moving-site`."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.differential.postgres import NoPostgresError, find_programs
from tests.migrate.chain import run_chain
from tests.migrate.databases import PATIENCE_S

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def needs_postgres() -> None:
    try:
        find_programs()
    except NoPostgresError as error:
        pytest.skip(str(error))


def test_changes_flow_through_five_servers_while_each_is_killed(tmp_path: Path) -> None:
    assert run_chain(tmp_path, rounds=1, seed=1, accounts=200, rate=8, say=print) == []


def test_a_django_site_moves_in_and_back_without_losing_a_write() -> None:
    # Django's settings belong to a process.
    command = [sys.executable, "-m", "tests.migrate.moving_site", "--nodes=1", "--seconds=0", "--think=0.6", "--pause-limit=120"]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=3 * PATIENCE_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
