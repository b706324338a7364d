"""CPU time, memory and load of this machine's processes, read from /proc.

Invariants:
- CPU time counts once.  When a process ends, its time moves to the parent that waits for it, so the sum over a tree never decreases.

The kernel counts in ticks of 10 ms, so figures over less than a second are coarse.
"""

import contextlib
import multiprocessing
import os
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PROC = Path("/proc")
_NOTABLE_CORES = 0.05
"""Do not name processes that used less."""
_NAMED_MAX = 4


class ProcessTimes(msgspec.Struct, frozen=True, kw_only=True):
    """CPU time of one process up to one moment."""

    name: str
    parent: int
    cpu_s: float
    waited_cpu_s: float
    """Of its children that have ended."""


class MachineState(msgspec.Struct, frozen=True, kw_only=True):
    """All processes and all CPUs at one moment."""

    processes: dict[int, ProcessTimes]
    busy_s: float
    """CPU time of all processes since the machine started, over all cores."""
    steal_s: float
    """CPU time that the host gave to other machines."""

    def tree(self, roots: Iterable[int]) -> set[int]:
        """Return the given processes and all their descendants."""
        children: dict[int, list[int]] = {}
        for pid, process in self.processes.items():
            children.setdefault(process.parent, []).append(pid)
        found: set[int] = set()
        waiting = [pid for pid in roots if pid in self.processes]
        while waiting:
            pid = waiting.pop()
            if pid not in found:
                found.add(pid)
                waiting += children.get(pid, [])
        return found

    def tree_cpu_s(self, roots: Iterable[int]) -> float:
        """Return the CPU time of the given processes and all their descendants."""
        return sum(process.cpu_s + process.waited_cpu_s for process in map(self.processes.__getitem__, self.tree(roots)))


class OtherLoad(msgspec.Struct, frozen=True, kw_only=True):
    """Work that was not the benchmark's, during a measurement."""

    cores: float
    """CPU used by other processes."""
    steal_cores: float
    """CPU that the host gave to other machines."""
    names: str
    """The processes that used most, with their cores."""
    load_1m: float

    def __str__(self) -> str:
        names = f" ({self.names})" if self.names else ""
        return f"load {self.load_1m:.1f}; others used {self.cores:.2f} cores{names}; the host took {self.steal_cores:.2f}"


def read_machine() -> MachineState:
    """Read all processes and the machine's totals."""
    user, nice, system, _, _, irq, softirq, steal = (int(text) for text in _PROC.joinpath("stat").read_text().split(maxsplit=9)[1:9])
    processes = {}
    for entry in os.scandir(_PROC):
        if entry.name.isdecimal() and (found := _read_process(int(entry.name))) is not None:
            processes[int(entry.name)] = found
    return MachineState(
        processes=processes,
        busy_s=(user + nice + system + irq + softirq) / _TICKS_PER_S,
        steal_s=steal / _TICKS_PER_S,
    )


def _read_process(pid: int) -> ProcessTimes | None:
    try:
        text = (_PROC / str(pid) / "stat").read_text()
    except OSError:
        return None  # the process has ended
    # The name is in parentheses, and may itself contain parentheses and spaces.
    name, _, rest = text.partition("(")[2].rpartition(")")
    fields = rest.split()
    user, system, waited_user, waited_system = map(int, fields[11:15])
    return ProcessTimes(
        name=name,
        parent=int(fields[1]),
        cpu_s=(user + system) / _TICKS_PER_S,
        waited_cpu_s=(waited_user + waited_system) / _TICKS_PER_S,
    )


def precise_cpu_s(pid: int) -> float:
    """Return the CPU time of another process, with all its threads, in nanosecond precision."""
    return time.clock_gettime(~pid << 3 | 2)


def other_load(before: MachineState, after: MachineState, elapsed_s: float) -> OtherLoad:
    """Measure other work between two moments: of processes that are neither this one nor its descendants."""
    own = after.tree([os.getpid()]) | before.tree([os.getpid()])
    used = after.busy_s - before.busy_s
    ours = after.tree_cpu_s([os.getpid()]) - before.tree_cpu_s([os.getpid()])
    others = []
    for pid, process in after.processes.items():
        known = before.processes.get(pid)
        cores = (process.cpu_s - (known.cpu_s if known is not None else 0.0)) / elapsed_s
        if pid not in own and cores >= _NOTABLE_CORES:
            others.append((cores, process.name))
    others.sort(reverse=True)
    return OtherLoad(
        cores=round(max(0.0, used - ours) / elapsed_s, 2),
        steal_cores=round((after.steal_s - before.steal_s) / elapsed_s, 2),
        names=", ".join(f"{name} {cores:.2f}" for cores, name in others[:_NAMED_MAX]),
        load_1m=os.getloadavg()[0],
    )


def memory_mib(pids: Iterable[int]) -> tuple[float, float]:
    """Return resident and proportional memory.  The latter counts a page once that several processes share."""
    resident = proportional = 0
    for pid in pids:
        for line in (_PROC / str(pid) / "smaps_rollup").read_text().splitlines():
            if line.startswith("Rss:"):
                resident += int(line.split()[1])
            elif line.startswith("Pss:"):
                proportional += int(line.split()[1])
    return resident / 1024, proportional / 1024


def peak_mib(pid: int) -> float:
    """Return a process's peak resident memory.  (`getrusage` would include the peak of its parent.)"""
    [line] = [line for line in (_PROC / str(pid) / "status").read_text().splitlines() if line.startswith("VmHWM:")]
    return int(line.split()[1]) / 1024


def reset_peak(pid: int) -> None:
    """Let `peak_mib` of a child process begin again at its present memory."""
    (_PROC / str(pid) / "clear_refs").write_text("5")


def directory_bytes(directory: Path) -> int:
    """Return the size of all files below a directory."""
    size = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # removed by a compaction
                size += Path(folder, name).stat().st_size
    return size


def filesystem_of(path: Path) -> str:
    """Return the type of the file system that holds a path."""
    best, kind = "", "unknown"
    for line in _PROC.joinpath("mounts").read_text().splitlines():
        _, mount, found, *_ = line.split()
        if path.is_relative_to(mount) and len(mount) >= len(best):
            best, kind = mount, found
    return kind


def _spin() -> None:
    while True:
        pass


@contextlib.contextmanager
def busy_processes(count: int) -> Iterator[None]:
    """Run processes that each take a whole core."""
    context = multiprocessing.get_context("spawn")
    processes = [context.Process(target=_spin, daemon=True) for _ in range(count)]
    for process in processes:
        process.start()
    try:
        yield
    finally:
        for process in processes:
            process.kill()
            process.join()
