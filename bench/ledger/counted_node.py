"""`dsdb start` in a process that counts its own work: the bench sends SIGUSR1, and the node writes its counters to a file.

Invariants:
- The product does not know that it is counted: this module wraps a few of its methods, and listens to trio.
- It imports nothing else of the benchmarks, so that it can also run nodes of another commit.
"""

import ctypes
import functools
import json
import os
import resource
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import trio

from dsdb.rpc.send_queue import SendQueue
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.store.replica.replica import Replica

COUNTS_DIR = "DSDB_COUNTS_DIR"
"""Environment variable: the directory to which counted nodes write their counters."""
COUNTED = (
    (SendQueue, "send", "messages"),
    (Replica, "propose", "commands"),
    (MemoryEngine, "sync", "syncs"),
    (RocksEngine, "sync", "syncs"),
    (MemoryEngine, "write", "writes"),
    (RocksEngine, "write", "writes"),
)
"""Methods whose calls are counted, and the name of the count.  Messages are those to other nodes."""

_ALLOCATIONS = r"""
#include <stddef.h>
typedef struct { void *ctx; void *(*malloc)(void *, size_t); void *(*calloc)(void *, size_t, size_t);
                 void *(*realloc)(void *, void *, size_t); void (*free)(void *, void *); } Allocator;
void PyMem_GetAllocator(int, Allocator *);
void PyMem_SetAllocator(int, Allocator *);
static Allocator below;
unsigned long long allocations;
static void *count_malloc(void *ctx, size_t size) { allocations++; return below.malloc(ctx, size); }
static void *count_calloc(void *ctx, size_t n, size_t size) { allocations++; return below.calloc(ctx, n, size); }
void install(void) {
    PyMem_GetAllocator(2, &below);
    Allocator counting = below;
    counting.malloc = count_malloc;
    counting.calloc = count_calloc;
    PyMem_SetAllocator(2, &counting);
}
"""
"""Counts the allocations of Python objects (PYMEM_DOMAIN_OBJ).  The interpreter's free lists serve small tuples, floats and frames."""


class Counters(trio.abc.Instrument):
    """Counts of one event loop: by host, if several nodes run in it, and by name."""

    def __init__(self, host_of: Callable[[trio.lowlevel.Task], str] = lambda _: "") -> None:
        self.counts: Counter[tuple[str, str]] = Counter()
        self._host_of = host_of
        self._wrapped: list[tuple[type, str, Any]] = []

    def __enter__(self) -> "Counters":
        for kind, name, count in COUNTED:
            self._wrap(kind, name, count)
        return self

    def __exit__(self, *_: object) -> None:
        for kind, name, method in self._wrapped:
            setattr(kind, name, method)

    def _wrap(self, kind: type, name: str, count: str) -> None:
        method = getattr(kind, name)

        @functools.wraps(method)
        def counting(*args: Any, **options: Any) -> Any:
            try:
                host = self._host_of(trio.lowlevel.current_task())
            except RuntimeError:
                host = ""  # in another thread
            self.counts[host, count] += 1
            return method(*args, **options)

        self._wrapped.append((kind, name, method))
        setattr(kind, name, counting)

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        """Count the switch to a task."""
        self.counts[self._host_of(task), "switches"] += 1


def count_allocations() -> Callable[[], int]:
    """Return a function that returns the number of allocations so far; always 0 without a C compiler."""
    with tempfile.TemporaryDirectory() as directory:
        source, library = Path(directory) / "allocations.c", Path(directory) / "allocations.so"
        source.write_text(_ALLOCATIONS)
        try:
            subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-o", library, source], check=True, capture_output=True)
        except OSError, subprocess.CalledProcessError:
            return lambda: 0
        loaded = ctypes.PyDLL(str(library))
    loaded.install()
    allocations = ctypes.c_ulonglong.in_dll(loaded, "allocations")
    return lambda: allocations.value


def main() -> None:
    """Run `dsdb` with counters."""
    from dsdb.cli.main import main as dsdb_main

    target = Path(os.environ[COUNTS_DIR]) / f"{os.getpid()}.json"
    allocations = count_allocations()
    with Counters() as counters:

        def write(*_: object) -> None:
            counts = {name: count for (_, name), count in counters.counts.items()} | {"allocations": allocations()}
            # Trio does not see the sleeps of the poller, so ask the kernel.  A signal handler runs in the thread of the event loop.
            counts["wake-ups"] = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
            new = target.with_suffix(".new")
            new.write_text(json.dumps(counts))
            new.rename(target)

        signal.signal(signal.SIGUSR1, write)
        setattr(trio, "run", functools.partial(trio.run, instruments=[counters]))  # noqa: B010 (mypy forbids the assignment)
        dsdb_main(prog_name="dsdb", args=sys.argv[1:])


if __name__ == "__main__":
    main()
