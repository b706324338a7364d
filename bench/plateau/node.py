"""`dsdb start` in a process that takes orders to measure its own memory, and appends the results to files beside its store."""

import ctypes
import gc
import json
import os
import sys
import traceback
from collections import Counter
from pathlib import Path

import pyarrow as pa

from bench.plateau.census import census
from bench.scale_out.node import main
from dsdb.node.parts import NodeParts
from dsdb.sql.resources.sized_cache import cached_bytes
from dsdb.storage.columnar.caches.write_tracker import Segment
from dsdb.storage.columnar.scans.merge import block_identity
from dsdb.storage.keys import KEY_MAX, KEY_MIN, Span

BLOCK_BYTES = 80
"""About the mean size of a block of Python's allocator."""


class _MallocInfo(ctypes.Structure):
    """`struct mallinfo2` of the GNU C library."""

    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in ("arena", "ordblks", "smblks", "hblks", "hblkhd", "usmblks", "fsmblks", "uordblks", "fordblks", "keepcost")
    )


async def measure(parts: NodeParts, path: str) -> None:
    """Write the bytes of each kind of memory to a file."""
    duckdb = await parts.duckdb.run("SELECT sum(memory_usage_bytes)::BIGINT FROM duckdb_memory()", {})
    _write_sizes(parts, duckdb[0][0].as_py(), path)


def _write_sizes(parts: NodeParts, duckdb_bytes: int, path: str) -> None:
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    mallinfo = ctypes.CDLL(None).mallinfo2
    mallinfo.restype = _MallocInfo
    malloc, rocksdb, context = mallinfo(), parts._opened.engine.statistics(), parts.store._context
    cached = _column_cache_sizes(parts)
    sizes = {
        "resident": int(status["VmRSS"].split()[0]) << 10,
        "files": int(status["RssFile"].split()[0]) << 10,
        "malloc used": malloc.uordblks + malloc.hblkhd,
        "malloc free": malloc.fordblks,
        "Python": sys.getallocatedblocks() * BLOCK_BYTES,
        "Arrow": pa.total_allocated_bytes(),
        "DuckDB": duckdb_bytes,
        "memtables": rocksdb["memtable_bytes"],
        "block cache": rocksdb["cache_bytes"],
        **{name: cached[name] for name in ("blocks", "old blocks", "merged", "old merged", "columns")},
        "rows": context.row_cache.size_bytes,
        "plans": cached_bytes(),
        "sessions": parts.sessions.memory.taken_bytes,
    }
    Path(path).write_text(json.dumps(sizes))


def _column_cache_sizes(parts: NodeParts) -> Counter[str]:
    """Return the bytes of the column cache by the kind of its values, and by whether any reader can still use them."""
    context, sizes = parts.store._context, Counter[str]()
    entries = context.blocks.entries(Span(KEY_MIN, KEY_MAX))
    live = {block_identity(run) for entry in entries for run in (entry, *entry.runs, *entry.past_runs)}
    for key, cached in context.column_cache._values._entries.items():
        match key:
            case Segment():
                name = "merged" if key.last_write <= cached.value.as_of else "old merged"
            case (bytes(), int(), int(), _):
                name = "blocks" if key[:3] in live else "old blocks"
            case ((bytes(), int(), int()) as identity, _):
                name = "blocks" if identity in live else "old blocks"
            case _:
                name = "columns"
        sizes[name] += cached.size_bytes
    return sizes


async def count_objects(_: NodeParts, path: str) -> None:
    """Write a census to a file."""
    _write_census(path)


def _write_census(path: str) -> None:
    """A child process takes it, because it would change the node's heap and collector."""
    if child := os.fork():
        os.waitpid(child, 0)
        return
    try:
        gc.disable()  # finalizers would act on the node's files
        gc.unfreeze()
        Path(path).write_text(json.dumps(census()))
    except Exception:  # the root of the child
        Path(path).write_text(json.dumps({traceback.format_exc(): 1}))
    finally:
        os._exit(0)


if __name__ == "__main__":
    main({order.__name__: order for order in (measure, count_objects)})
