"""Maps temporary files into memory, and keeps their pages from adding up there.

A page that was read stays in the process's resident memory, so a reader of a large file would seem to need its size.  DuckDB's threads
read wherever they like.  So a thread drops the pages of all mappings whenever enough have gathered.  They stay in the system's cache.

Invariants:
- The thread runs only while a mapping exists.
"""

import mmap
import threading
from contextlib import suppress
from pathlib import Path
from typing import IO
from weakref import WeakKeyDictionary

import pyarrow as pa

LOOK_S = 0.01
RESIDENT_BYTES_MAX = 16 << 20
"""Growth of the resident pages of files from which they are dropped.  A smaller file is left alone."""
_PAGES_FILE = Path("/proc/self/statm")

_changed = threading.Condition()
_mappings: WeakKeyDictionary[mmap.mmap, range] = WeakKeyDictionary()
"""The addresses of each large mapping."""
_watcher: threading.Thread | None = None
_least_bytes = 0
"""The least size of the resident pages of files since they were last dropped."""


def mapped(file: IO[bytes]) -> mmap.mmap:
    """Map a file that is not empty, for reading.  The mapping outlives the file's name and handle.  Raises OSError."""
    global _watcher, _least_bytes
    mapping = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ, trackfd=False)
    if len(mapping) > RESIDENT_BYTES_MAX and (resident := _resident_bytes()):
        address = pa.py_buffer(mapping).address
        with _changed:
            _mappings[mapping] = range(address, address + len(mapping))
            if _watcher is None or not _watcher.is_alive():
                _least_bytes = resident
                _watcher = threading.Thread(target=_watch, name="dsdb-mapped-files", daemon=True)
                _watcher.start()
    return mapping


def has_mappings() -> bool:
    """Tell whether any large file is mapped."""
    return bool(_mappings)


def is_mapped(address: int) -> bool:
    """Tell whether an address lies in a large file."""
    return any(address in addresses for addresses in _mappings.copy().values())


def limit_resident_pages() -> None:
    """Drop the pages of all mappings if enough have gathered.  A reader that calls this need not rely on the thread's speed."""
    global _least_bytes
    with _changed:
        if _mappings:
            _least_bytes = min(_least_bytes, resident := _resident_bytes())
            if resident - _least_bytes >= RESIDENT_BYTES_MAX:
                _drop_pages()
                _least_bytes = _resident_bytes()


def _watch() -> None:
    global _watcher
    with _changed:
        while _mappings:
            _changed.wait(LOOK_S)
            limit_resident_pages()
        _watcher = None


def _drop_pages() -> None:
    for mapping in _mappings:
        with suppress(OSError):  # the process has locked its memory
            mapping.madvise(mmap.MADV_DONTNEED)


def _resident_bytes() -> int:
    """Return the size of the resident pages of all files; 0 if the system does not tell."""
    try:
        return int(_PAGES_FILE.read_bytes().split()[2]) * mmap.PAGESIZE
    except OSError:
        return 0
