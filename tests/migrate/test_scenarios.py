"""Short runs of `make chain`, `make moving-site` and `make moves`."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.install import NEWER_VARIABLE, find_newer
from tests.differential.postgres import NoPostgresError, find_programs
from tests.migrate.chain import run_chain
from tests.migrate.databases import PATIENCE_S
from tests.migrate.lives.kinds import live
from tests.migrate.lives.servers import Servers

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


def test_a_move_goes_through_deploys_partitions_and_changed_roles() -> None:
    plan = "partitions inheritance odd_settings next_month loaded_month add_random_column change_roles replace_key switch"
    plan += " old_month replace_key"
    with contextlib.closing(Servers()) as servers:
        live(servers, find_programs(), 1, plan.split(), pause_limit_s=120, say=print)


def test_a_move_from_postgres_18_has_generated_columns_forced_policies_and_made_roles() -> None:
    if (programs := find_newer()) is None:
        pytest.skip(f"{NEWER_VARIABLE} names no PostgreSQL 18")
    plan = "generated forced_policy made_roles timeouts add_generated_column unlog_table virtual_column switch"
    with contextlib.closing(Servers()) as servers:
        live(servers, programs, 1, plan.split(), pause_limit_s=120, say=print)
