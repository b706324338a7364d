"""The same seed gives the same trace in every simulator, whatever Python's hash seed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent.parent
SCRIPT = """
import logging
from tests.sim import node_sim, protocol_sim, raft_sim

logging.disable(logging.CRITICAL)  # hide the log lines of nodes that die
run = raft_sim.simulate(3, 3)
print("raft", run.trace, run.events)
run = protocol_sim.simulate(3, 3)
print("protocol", run.trace, run.heap.events, run.heap.now, sorted(run.events.items()))
model = node_sim.simulate(2, 0.5)
print("nodes", model.trace, sorted(model.events.items()))
"""


@pytest.mark.long
def test_same_seed_same_trace_whatever_the_hash_seed() -> None:
    traces = {
        subprocess.run(
            [sys.executable, "-c", SCRIPT],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            cwd=ROOT,
            check=True,
            stdout=subprocess.PIPE,
            text=True,
        ).stdout
        for hash_seed in ("0", "77")
    }
    assert len(traces) == 1, traces
