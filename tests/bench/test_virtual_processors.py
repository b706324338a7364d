"""`bench.scale_out` still fits the internals of nodes, and charges their waits."""

import shutil
import sys
import sysconfig
from pathlib import Path

import pytest

from bench.scale_out.counts import COMMANDS, kinds_of
from bench.scale_out.experiment import BYTECODES, Experiment
from bench.scale_out.worker import measure

HAS_COMPILER = shutil.which("cc") is not None and (Path(sysconfig.get_path("include")) / "Python.h").exists()
COUNTER = """
from bench.scale_out.load import Load

def add(chance):
    yield "UPDATE counter SET n = n + 1 WHERE id = $1", 1

LOAD = Load("counter", ["CREATE TABLE counter (id int PRIMARY KEY, n int)", "INSERT INTO counter VALUES (1, 0)"], {add: 1}, {}, 1, 6)
"""


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux" or not HAS_COMPILER, reason="needs Linux, cc and Python's headers")
def test_a_commit_takes_a_round_trip_and_a_sync_of_virtual_time(tmp_path: Path) -> None:
    (load := tmp_path / "counter.py").write_text(COUNTER)
    [result] = measure(Experiment(load=str(load), nodes=3, by_hand=True, gateways=(1,), transactions=20, round_trip_ms=30, disk_ms=10))
    assert 0.040 < min(result.latencies_s["add"]) < 0.050
    assert kinds_of(result.used.counts, COMMANDS).total() >= 20
    assert kinds_of(result.used.counts, BYTECODES)["env/poller.py Poller._run_turns"]
