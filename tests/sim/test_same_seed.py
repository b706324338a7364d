"""The same seed gives the same trace in every simulator, whatever Python's hash seed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from tests.sim.simulated_time import run_in_simulated_time

ROOT = Path(__file__).parent.parent.parent
SCRIPT = """
import logging
from tests.sim.nodes import node_sim
from tests.sim.protocol import protocol_sim
from tests.sim.raft import raft_sim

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


def test_a_scope_cancels_its_tasks_in_a_fixed_order() -> None:
    aborted: list[int] = []

    async def wait(number: int) -> None:
        await trio.lowlevel.wait_task_rescheduled(lambda _: aborted.append(number) or trio.lowlevel.Abort.SUCCEEDED)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            for number in range(50):
                nursery.start_soon(wait, number)
            await trio.sleep(1)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
    assert aborted == list(range(50))
