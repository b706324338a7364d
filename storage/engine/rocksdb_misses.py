"""Finds out what RocksDB's block cache lacks, and loads it without the GIL.

In rocksdict only `get([keys])` releases the GIL, only `key_may_exist` reads without I/O, and iterators can do neither.  But a get of a key
that does not exist visits the same blocks as a seek to it, if the Bloom filters let it through (`rocksdb_options`):

    a seek within a prefix     get a key with that prefix: the filters of DELTA hold only prefixes
    a seek across prefixes     also get a key that is shorter than a prefix: no filter applies to it
    the step after an entry    get the key just above it
    the step before an entry   get a key that lies a few mean distances between entries below it, which is a guess

A step over deleted entries has no such key, and may wait for the disk.
"""

import re
import time
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter

from rocksdict import Options, Rdict

from dsdb.storage.engine.cache_misses import DiskTimes, MissGuard, Place, ScanStart
from dsdb.storage.engine.port import SCAN_CHUNK_BYTES, Family
from dsdb.storage.engine.rocksdb_options import DELTA_PREFIX_BYTES
from dsdb.storage.engine.rocksdb_reads import skipping_few

KEYS_AT_ONCE = 4
"""Keys of one get.  Their values are in memory together, and may be large."""
GUESSED_STEPS = 3
"""A scan backwards looks so far ahead.  Less would often stay within the block, and more would pass over one."""
_UNKNOWN = ((True, None), (True, b""))
"""The answers of `key_may_exist` if the cache lacks a block of data, and of an index."""
_TIMES = re.compile(r"rocksdb\.(sst\.read|file\.read\.(?:flush|compaction|db\.open))\.micros .* COUNT : (\d+) SUM : (\d+)")
"""The first of these includes the others."""


def seek_keys(family: Family, start: bytes) -> tuple[bytes, ...]:
    """Return the keys whose gets visit the blocks of a seek across prefixes."""
    is_filtered = family is Family.DELTA and len(start) >= DELTA_PREFIX_BYTES
    return (start + b"\x00", start[: DELTA_PREFIX_BYTES - 1]) if is_filtered else (start,)


def _needs_disk(source: Rdict, key: bytes) -> bool:
    """Tell whether a get of a key would read a file."""
    # Ask for the value only if the key may exist.  Otherwise rocksdict 0.3.29 never frees the buffer for it.
    return bool(source.key_may_exist(key)) and source.key_may_exist(key, True) in _UNKNOWN


def _guess_below(first: bytes, key: bytes, steps: int) -> bytes:
    """Extrapolate the keys of a scan backwards, which has come from its first key to another in some steps."""
    size = max(len(first), len(key))
    high, low = int.from_bytes(first.ljust(size, b"\x00")), int.from_bytes(key.ljust(size, b"\x00"))
    return max(low - (high - low) * GUESSED_STEPS // steps, 0).to_bytes(size)


class RocksGuard(MissGuard):
    """The guard of a `RocksEngine`."""

    def __init__(self, families: dict[Family, Rdict], options: Options) -> None:
        """families: empty once the engine is closed.  options: those of the database, which have its statistics."""
        super().__init__()
        self._families, self._options, self.clock = families, options, time.monotonic
        self._measured: tuple[list[str | None], DiskTimes] = [], DiskTimes()
        """The last result of `disk_times`, after the histograms of that moment."""

    def is_cached(self, family: Family, target: bytes | ScanStart) -> bool:
        """Tell whether the memtables, the filters or the block cache answer a read."""
        try:
            source = self._families[family]
            if isinstance(target, bytes):
                return not _needs_disk(source, target)
            return not any(_needs_disk(source, key) for key in self._walk(family, target))
        except Exception:  # rocksdict raises bare Exception; the read itself reports it
            return True

    def load(self, places: Sequence[Place]) -> None:
        """Read blocks into the block cache."""
        try:
            for family, own in groupby(places, itemgetter(0)):
                source, keys = self._families[family], []
                for _, target in own:
                    if isinstance(target, bytes):
                        keys.append(target)
                        continue
                    for key in self._walk(family, target):
                        if _needs_disk(source, key):
                            source.get([key])
                for at in range(0, len(keys), KEYS_AT_ONCE):
                    source.get([*keys[at : at + KEYS_AT_ONCE]])
        except Exception:  # rocksdict raises bare Exception; the read itself reports it
            return

    def _walk(self, family: Family, scan: ScanStart) -> Iterator[bytes]:
        """Move an iterator over some entries.  Before each move, yield the keys that must be cached for it."""
        start, end, rows, reverse = scan
        yield from seek_keys(family, end if reverse else start)
        iterator, size_bytes, first = self._families[family].iter(skipping_few(end)), 0, b""
        (iterator.seek_for_prev if reverse else iterator.seek)(end if reverse else start)
        for steps in range(rows):
            if not iterator.valid() or size_bytes >= SCAN_CHUNK_BYTES or (key := iterator.key()) < start:
                return
            size_bytes, first = size_bytes + len(iterator.value()), first or key
            if reverse:
                yield from seek_keys(family, max(_guess_below(first, key, steps), start)) if steps else ()
                iterator.prev()
            else:
                yield key + b"\x00"
                iterator.next()

    def disk_times(self) -> DiskTimes:
        """Return RocksDB's own measure, which covers iterators, and no wait for the GIL."""
        # Printing the statistics takes half a millisecond.  The histograms are cheap, and show whether any file was read.
        histograms = [source.property_value("rocksdb.cf-file-histogram") for source in [*self._families.values()]]
        if histograms != self._measured[0]:
            reads = micros = 0
            for name, count, total in _TIMES.findall(self._options.get_statistics() or ""):
                sign = 1 if name == "sst.read" else -1
                reads, micros = reads + sign * int(count), micros + sign * int(total)
            # A running compaction can make the difference too small, and counters must not fall.
            before = self._measured[1]
            self._measured = histograms, DiskTimes(max(reads, before.reads), max(micros / 1e6, before.seconds))
        return self._measured[1]
