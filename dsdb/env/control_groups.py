"""Limits of memory and processors that Linux's control groups set for this process, as in a container or a unit of systemd.

The process's own group and all groups above it count.  A container may see only its own group, at the root.
"""

import os
import re
from pathlib import Path, PurePosixPath

ROOT = Path("/")
_MEMORY_FILES = ("memory.max", "memory.high", "memory.limit_in_bytes")
"""The first two are of version 2, where systemd writes MemoryMax= and MemoryHigh=."""
_INHERITED_LIMIT = re.compile(r"^hierarchical_memory_limit ([0-9]+)$", re.MULTILINE)
"""Version 1 reports the lowest limit of all groups above, also of those that a container cannot see."""


def memory_limit_bytes(root: Path = ROOT) -> int | None:
    """Return the lowest limit of memory; None if there is none.  root: the directory with `proc` and `sys`."""
    limits = []
    for group in _groups("memory", root):
        limits += [limit for name in _MEMORY_FILES for limit in _numbers(group / name)]
        limits += map(int, _INHERITED_LIMIT.findall(_text(group / "memory.stat")))
    return min(limits, default=None)


def usable_cores(root: Path = ROOT) -> int:
    """Return the number of cores that this process may keep busy."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for group in _groups("cpu", root):
        match _numbers(group / "cpu.max") or _numbers(group / "cpu.cfs_quota_us") + _numbers(group / "cpu.cfs_period_us"):
            case [quota, period] if quota > 0 and period > 0:
                cores = min(cores, quota // period)
    return max(cores, 1)


def _groups(controller: str, root: Path) -> list[Path]:
    """Return the directories of the groups that may limit this process by a controller.  Some may not exist."""
    mount = root / "sys/fs/cgroup"
    found = [mount, mount / controller]
    for line in _text(root / "proc/self/cgroup").splitlines():
        controllers, _, path = line.partition(":")[2].partition(":")
        group = PurePosixPath(path.lstrip("/"))
        # Version 2 names no controllers, and has a single tree.
        if not controllers or controller in controllers.split(","):
            tree = mount / controller if controllers else mount
            found += [tree / each for each in (group, *group.parents)]
    return found


def _numbers(path: Path) -> list[int]:
    """Return the numbers in a file; none if it is missing, or says "max"."""
    try:
        return [int(word) for word in _text(path).split()]
    except ValueError:
        return []


def _text(path: Path) -> str:
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:
        return ""
