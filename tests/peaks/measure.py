"""Runs a case at two sizes on nodes with small budgets, and compares the peaks of their resident memory.  Only for Linux."""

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
        self._directory, self._mebibytes = directory, mebibytes
        self._scenes: dict[str, list[Scene]] = {}

    def check(self, name: str, shape: str) -> Outcome:
        """Run a case.  Growth counts only if it comes twice, because the first run also loads code and fills caches."""
        case, address = CASES[name], self._cluster.nodes[-1].address
        if shape not in self._scenes:
            self._scenes[shape] = [Scene(address, self._directory, shape, times * self._mebibytes << 20) for times in (1, TIMES)]
        allowed = GROWTH_SHARE_MAX * (TIMES - 1) * self._mebibytes + ENGINE_MIB * (case.fills_engine and shape == "narrow")
        for _ in range(2):
            try:
                peaks = zip(*[self._peaks(case, scene) for scene in self._scenes[shape]])
            except (dsdb.Error, psycopg.Error, TimeoutError) as error:
                return Outcome(True, str(error).splitlines()[0])
            small, large = max(peaks, key=lambda pair: pair[1] - pair[0])
            if large - small <= allowed:
                break
        return Outcome(large - small > allowed, f"{small} and {large} MiB")

    def _peaks(self, case: Case, scene: Scene) -> list[int]:
        processes = [Path(f"/proc/{node.pid}") for node in self._cluster.nodes]
        try:
            scene.run(case.before)
            for node in self._cluster.nodes:
                node.send_signal(signal.SIGUSR1)
            scene.run("SELECT 1")
            for process in processes:
                (process / "clear_refs").write_text("5")  # resets the peak
            if isinstance(case.measured, str):
                scene.run(case.measured)
            else:
                case.measured(scene)
            return [int(re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text())[0]) >> 10 for process in processes]
        finally:
            scene.native.close()
            scene.native = scene.connect(scene.name)
            scene.run(TIDY)
            shutil.rmtree(scene.folder, ignore_errors=True)

    def close(self) -> None:
        for scenes in self._scenes.values():
            for scene in scenes:
                scene.native.close()
        self._cluster.kill()
