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


@pytest.mark.long
def test_a_started_node_reports_evicted_and_dropped_values_to_its_collector(tmp_path: Path) -> None:
    script = """
import os
from dsdb.cli import main, start
from dsdb.sql.resources import sized_cache

def check(*_, **__):
    assert start.COLLECTOR.note_evicted in sized_cache.eviction_listeners
    assert start.COLLECTOR.note_dropped in sized_cache.drop_listeners
    assert start.COLLECTOR.skipped_classes
    os._exit(42)

start._announce = check
main.main(prog_name="dsdb")
"""
    options = ["--store", str(tmp_path / "store"), "--listen", "127.0.0.1:0", "--http", "off", "--processes", "1"]
    assert subprocess.run([sys.executable, "-c", script, "start", *options], check=False, timeout=120).returncode == 42
