"""The memory available to this process: the machine's, or less if a control group limits it.  Also its use."""

import os
import sys
from pathlib import Path

from dsdb.env.control_groups import ROOT, memory_limit_bytes

PAGES_FILE = Path("/proc/self/statm")


def memory_bytes(root: Path = ROOT) -> int:
    """Return the bytes of memory that this process may use.  root: the directory with `proc` and `sys`."""
    found = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return min(found, memory_limit_bytes(root) or found)


def resident_bytes() -> int | None:
    """Return the memory that this process uses now; on macOS, the most that it has used.  None if the system does not tell."""
    if sys.platform == "darwin":
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    try:
        return int(PAGES_FILE.read_bytes().split()[1]) * os.sysconf("SC_PAGE_SIZE") if sys.platform == "linux" else None
    except OSError:
        return None  # /proc is not mounted, or the process has too many open files


class LongLived:
    """A base for the parts of a node that cached values refer to.  Through one, `frozen_objects.thaw_parts` would reach the whole node."""
