"""Runs a case at two sizes on nodes with small budgets, and compares how far their resident memory rises.  Only for Linux."""

import re
import shutil
import signal
import sys
from pathlib import Path
from typing import NamedTuple

import psycopg

import dsdb
from dsdb.cli.processes import ProcessCluster
from tests.peaks.cases import CASES, TIDY, Case, Scene

ROOT = Path(__file__).parents[2]
TIMES = 4
ENGINE_MIB = 64
GROWTH_SHARE_MAX = 0.5
"""Of the added rows' size.  Memtables and allocators vary, but a buffer that keeps the rows grows by all of it."""
_ALLOCATORS = ("ARROW_DEFAULT_MEMORY_POOL=system", "MALLOC_ARENA_MAX=1", "MALLOC_MMAP_THRESHOLD_=131072")
"""Arrow's own allocator keeps freed memory, which would hide growth.  The C library's heap reuses aligned buffers poorly."""


class Outcome(NamedTuple):
    is_fault: bool
    text: str


def _peak_mib(process: Path) -> int:
    return int(re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text())[0]) >> 10


class Peaks:
    """Nodes, and their databases.  mebibytes: of the smaller table.  source: the tree whose code the nodes run."""

    def __init__(self, directory: Path, mebibytes: int, nodes: int = 1, source: Path = ROOT) -> None:
        launcher = (
            "env",
            *_ALLOCATORS,
            f"PYTHONPATH={source}",
            sys.executable,
            str(Path(__file__).with_name("small_budgets.py")),
        )
        self._cluster = ProcessCluster(directory, nodes=nodes, launcher=launcher, options=("--cache=2", f"--query-memory={ENGINE_MIB}"))
        self._replicas = 3 if nodes >= 3 else 1
        self._directory, self._mebibytes = directory, mebibytes
        self._scenes: dict[tuple[str, int], Scene] = {}

    def check(self, name: str, shape: str) -> Outcome:
        """Run a case, on as few tables as decide it."""
        case, allowed = CASES[name], GROWTH_SHARE_MAX * (TIMES - 1) * self._mebibytes
        try:
            large = self._rise(case, shape, TIMES)
            if large <= allowed:
                return Outcome(False, f"{large} MiB")
            small = self._rise(case, shape, 1)
            if large - small > allowed:
                # The first run also loads code and fills caches.
                large = self._rise(case, shape, TIMES)
            if large - small > allowed and case.fills_duckdb:
                largest = self._rise(case, shape, TIMES * TIMES)
                return Outcome(largest - large > TIMES * allowed, f"{small}, {large} and {largest} MiB")
        except (dsdb.Error, psycopg.Error, TimeoutError) as error:
            return Outcome(True, str(error).splitlines()[0])
        return Outcome(large - small > allowed, f"{small} and {large} MiB")

    def _rise(self, case: Case, shape: str, times: int) -> int:
        """Return the most MiB by which a node's memory rises during a case."""
        if (shape, times) not in self._scenes:
            self._cluster.wait_replicated(self._replicas)
            address, size = self._cluster.nodes[-1].address, times * self._mebibytes << 20
            self._scenes[shape, times] = Scene(address, self._directory, shape, size, self._replicas)
        scene = self._scenes[shape, times]
        processes = [Path(f"/proc/{node.pid}") for node in self._cluster.nodes]
        try:
            scene.run(case.before)
            for node in self._cluster.nodes:
                node.send_signal(signal.SIGUSR1)
            scene.run("SELECT 1")
            for process in processes:
                (process / "clear_refs").write_text("5")  # resets the peak
            before = [*map(_peak_mib, processes)]
            scene.run(case.measured)
            return max(_peak_mib(process) - first for process, first in zip(processes, before))
        finally:
            scene.native.close()
            scene.native = scene.connect(scene.name)
            scene.run(TIDY)
            shutil.rmtree(scene.folder, ignore_errors=True)

    def close(self) -> None:
        for scene in self._scenes.values():
            scene.native.close()
        self._cluster.kill()
