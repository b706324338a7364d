"""The memory available to this process: the machine's, or less if a control group (a container) limits it.  Also its use."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path

GROUP_FILES = (Path("/sys/fs/cgroup/memory.max"), Path("/sys/fs/cgroup/memory/memory.limit_in_bytes"))
"""The limit's file in control groups of version 2 and version 1."""
PAGES_FILE = Path("/proc/self/statm")


def memory_bytes(group_files: Sequence[Path] = GROUP_FILES) -> int:
    """Return the bytes of memory that this process may use."""
    found = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for path in group_files:
        try:
            found = min(found, int(path.read_text()))
        except (OSError, ValueError):
            continue  # no such file, or the word "max"
    return found


def resident_bytes() -> int | None:
    """Return the memory that this process uses now; on macOS, the most that it has used.  None if the system does not tell."""
    if sys.platform == "darwin":
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    try:
        return int(PAGES_FILE.read_bytes().split()[1]) * os.sysconf("SC_PAGE_SIZE") if sys.platform == "linux" else None
    except OSError:
        return None  # /proc is not mounted, or the process has too many open files
