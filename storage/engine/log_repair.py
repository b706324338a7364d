"""Repair of RocksDB's log after a power loss.

The pages of a file reach the disk in any order.  So after the last sync the log may have a hole, which reads as zeros, and intact records
behind it.  RocksDB refuses such a log, or skips the hole if it starts a block, and loses the writes that were there.

    records ──────────────┬─ synced ─┬─ not synced ──┬─ hole ─┬─ records ─
                          note       last sync       └ the log is cut here, so that it holds a prefix of all writes

The note (`SyncNote`) is a small file beside the log.  It holds the sequence number that the last sync covered.  It is written after each
sync, and synced itself about once a second.  So after a power loss the number may be too low, but never too high.

Invariants:
- The repair never cuts a write at or below the noted sequence number.  If the log is broken before it, the store does not open.
- An ingested file may take a sequence number that the log lacks.  The note never names such a number.  A second file lists the gap before
  any write follows it, so that it is not taken for lost writes.  In case that fails, the note is synced as soon as it has passed the gap.
- The remaining log is a prefix of all writes.
- Stores of the first release have no note.  Their log is left unchanged.

Not here: the format of the log (`log_fragments`).
"""

import errno
import logging
import os
import re
import struct
import sys
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from dsdb.storage.engine.crc32c import crc32c
from dsdb.storage.engine.log_fragments import BLOCK_BYTES, HEADER, KIND_AT, correct_fragments, masked
from dsdb.storage.engine.rocksdb_files import wal_files
from dsdb.storage.errors import DamagedFileError

if sys.platform != "win32":
    import fcntl

log = logging.getLogger("dsdb.storage")

NOTE_NAME = "SYNCED"
GAPS_NAME = "INGESTED"
"""Has a line "(before after)" for each ingestion that took sequence numbers."""
GAPS_BYTES_MAX = 4_096
"""A longer list is trimmed to the gaps that the log still reaches."""
NOTE_SYNC_S = 1.0
"""Time between two syncs of the note: each costs as much as one of the log."""
_sync_data = getattr(os, "fdatasync", os.fsync)
"""macOS has only fsync."""
_FULL_SYNC: int | None = None if sys.platform == "win32" else getattr(fcntl, "F_FULLFSYNC", None)
"""Only macOS has it, and the RocksDB of rocksdict's wheels does not call it."""
_NOTE = struct.Struct("<QI")
"""Sequence number and checksum."""

_BATCH = struct.Struct("<QI")
"""Header of a write batch: the sequence number of its first change, and the number of changes."""
_FULL, _FIRST, _MIDDLE, _LAST = 1, 2, 3, 4
_NOTICES = (9, 10)
"""Kinds of fragments about the log itself, which are not part of a batch."""
_IGNORED_FROM = 128
"""Fragments of this kind and above may be ignored."""


class SyncNote:
    """The file that records up to which sequence number the log of an open store is synced."""

    def __init__(self, directory: Path) -> None:
        self._file = os.open(directory / NOTE_NAME, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o644)
        self._synced_at = time.monotonic()
        self._gaps_path = directory / GAPS_NAME
        self._gaps: list[tuple[int, int]] = []
        """Sequence numbers before and after each ingestion that no synced note has passed yet, ascending."""

    @contextmanager
    def bypassing_log(self, latest: Callable[[], int]) -> Iterator[None]:
        """Note that the sequence numbers which are taken meanwhile are not in the log.  latest: returns the last one."""
        before = latest()
        self._gaps.append((before, sys.maxsize))
        try:
            yield
        finally:
            after = latest()
            self._gaps[-1] = before, after
            if after > before:
                self._list_gap(before, after)

    def _list_gap(self, before: int, after: int) -> None:
        # A flush may put one family's part of a later batch into a table file.  Cutting the log at the gap would tear that batch.
        try:
            with self._gaps_path.open("ab", buffering=0) as file:
                file.write(b"(%d %d)\n" % (before, after))
                _sync_data(file.fileno())
            if self._gaps_path.stat().st_size > GAPS_BYTES_MAX:
                _trim_gaps(self._gaps_path.parent)
        except OSError as error:
            log.debug("the list of ingestions was not written: %s", error)

    def flush_drive(self) -> None:
        """Make the drive write its cache, which a sync does not on macOS.  Any file of the drive will do.  Raises OSError."""
        if sys.platform != "win32" and _FULL_SYNC is not None:
            try:
                fcntl.fcntl(self._file, _FULL_SYNC)
            except OSError as error:
                # Network file systems and some others lack the call.
                if error.errno not in (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY):
                    raise

    def write(self, sequence: int) -> None:
        """Record that all writes up to a sequence number are durable.  If this fails, the old number stays, which is safe."""
        passed = 0
        for before, after in self._gaps[::-1]:
            if sequence > after:
                passed += 1
            elif sequence > before:
                sequence = before
        text = sequence.to_bytes(8, "little")
        try:
            os.pwrite(self._file, text + zlib.crc32(text).to_bytes(4, "little"), 0)
            now = time.monotonic()
            if passed or now - self._synced_at >= NOTE_SYNC_S:
                self._synced_at = now
                _sync_data(self._file)
                if passed:
                    self.flush_drive()
                    del self._gaps[:passed]
        except OSError as error:
            log.debug("the note of what is synced was not written: %s", error)

    def close(self) -> None:
        """Close the file."""
        os.close(self._file)


def read_note(directory: Path) -> int | None:
    """Return the sequence number up to which the log was synced; None if there is no valid note."""
    try:
        content = (directory / NOTE_NAME).read_bytes()
    except FileNotFoundError:
        return None
    if len(content) != _NOTE.size:
        return None
    sequence, checksum = _NOTE.unpack(content)
    return int(sequence) if zlib.crc32(content[:8]) == checksum else None


def _read_gaps(directory: Path) -> list[tuple[int, int]]:
    path = directory / GAPS_NAME
    return [(int(before), int(after)) for before, after in re.findall(rb"\((\d+) (\d+)\)", path.read_bytes() if path.exists() else b"")]


def _trim_gaps(directory: Path) -> None:
    """Remove the gaps before the oldest log file, if they are the majority.  Raises OSError."""
    gaps, oldest = _read_gaps(directory), next(filter(None, map(_first_sequence, wal_files(directory))), 0)
    kept = [gap for gap in gaps if gap[1] >= oldest]
    if 2 * len(kept) < len(gaps):
        with (draft := directory / f"{GAPS_NAME}.new").open("wb") as file:
            file.writelines([b"(%d %d)\n" % gap for gap in kept])
            file.flush()
            _sync_data(file.fileno())
        _sync_directory(directory)  # deleted log files must not come back
        draft.replace(directory / GAPS_NAME)
        _sync_directory(directory)


def _follows(directory: Path, last: int, first: int) -> bool:
    """Tell whether only ingestions took the sequence numbers between two writes."""
    for before, after in _read_gaps(directory) if first > last + 1 else ():
        last = after if before == last else last
    return first == last + 1


class _Records(NamedTuple):
    """The intact records at the beginning of a log file."""

    first: int | None
    """The first sequence number; None if there is no record."""
    last: int | None
    end: int
    """Offset of their end: the end of the file, or the place where it is broken."""


def _read_records(content: bytes, synced: int) -> _Records:
    """Find the intact records of a log file.

    Checksums are checked only after the sequence number `synced`.
    """
    at = end = 0
    first: int | None = None
    last: int | None = None
    head = b""
    is_within = False
    unchecked: list[tuple[int, int, int, int | None]] = []
    """Fragments to check: offset, length, and the end and last sequence number of the records before."""
    while at < len(content):
        left = BLOCK_BYTES - at % BLOCK_BYTES
        if left < HEADER.size:
            at += left
            continue
        if at + HEADER.size > len(content):
            break
        _, length, kind = HEADER.unpack_from(content, at)
        following = at + HEADER.size + length
        if following > len(content) or HEADER.size + length > left:
            break
        if kind in _NOTICES or kind >= _IGNORED_FROM:
            at = following
            end = end if is_within else at
            continue
        if kind not in (_FULL, _FIRST, _MIDDLE, _LAST) or (kind in (_FULL, _FIRST)) == is_within:
            break
        if len(head) < _BATCH.size or not is_within:
            head = (head if is_within else b"") + content[at + HEADER.size : min(following, at + HEADER.size + _BATCH.size)]
        if last is None or last >= synced or len(head) < _BATCH.size or sum(_BATCH.unpack_from(head)) > synced:
            unchecked.append((at, length, end, last))
        at = following
        is_within = kind in (_FIRST, _MIDDLE)
        if not is_within:
            if len(head) < _BATCH.size:
                break
            sequence, count = _BATCH.unpack_from(head)
            first = sequence if first is None else first
            last, end = sequence + max(count, 1) - 1, at
    return _before_damage(content, unchecked, _Records(first, last, end))


def _before_damage(content: bytes, fragments: list[tuple[int, int, int, int | None]], records: _Records) -> _Records:
    """Shorten records to those before the first fragment with a wrong checksum.  fragments: as `_read_records` lists them."""
    sums = crc32c([content[at + KIND_AT : at + HEADER.size + length] for at, length, _, _ in fragments])
    for (at, _, end_before, last_before), found in zip(fragments, sums):
        if masked(found) != HEADER.unpack_from(content, at)[0]:
            return _Records(records.first if last_before is not None else None, last_before, end_before)
    return records


def repair_log(directory: Path) -> int:
    """Cut the log of a closed store where it is broken.  Returns the sequence number up to which it was synced, 0 if unknown.

    Raises DamagedFileError if the log is broken before the last sync.
    """
    synced = read_note(directory)
    if synced is not None:
        _repair(directory, synced)
    return synced or 0


def _repair(directory: Path, synced: int) -> None:
    paths = wal_files(directory)
    found: list[tuple[Path, int, _Records]] = []
    for path in paths:
        content = path.read_bytes()
        found.append((path, len(content), _read_records(content, synced)))
    reached: int | None = None
    for number, (path, size, records) in enumerate(found):
        later = next((one.first for _, _, one in found[number + 1 :] if one.first is not None), None)
        first = records.first or 0
        if reached is not None and synced <= reached < first and not _follows(directory, reached, first):
            _cut(path, 0, [one for one, _, _ in found[number + 1 :]])
            return
        reached = records.last if records.last is not None else reached
        if records.end == size:
            continue
        if later is not None and reached is not None and _follows(directory, reached, later):
            # The broken end was abandoned by an earlier start or on a full disk.  The next file continues without a gap.
            _cut(path, records.end, [])
            continue
        is_synced = 0 < _first_sequence(path) <= synced if reached is None else reached < synced
        if is_synced or (later is not None and later <= synced):
            raise DamagedFileError(f"the log {path} is broken at byte {records.end}, which was synced: acknowledged writes are lost")
        _cut(path, records.end, [one for one, _, _ in found[number + 1 :]])
        return


def _first_sequence(path: Path) -> int:
    """Return the sequence number that the first record of a log file names, even a broken one; 0 if it has none."""
    with path.open("rb") as file:
        block = bytearray(file.read(BLOCK_BYTES))
    correct_fragments(block)
    return int(_BATCH.unpack_from(block, HEADER.size)[0]) if len(block) >= HEADER.size + _BATCH.size else 0


def _cut(path: Path, end: int, dropped: list[Path]) -> None:
    """Shorten a log file and delete the later ones, durably."""
    size = path.stat().st_size
    log.warning("the log %s is cut from %d to %d bytes: what followed was never synced, and is not whole", path, size, end)
    # Delete the last files first, so that the next start can finish the repair after a crash.
    for one in reversed(dropped):
        one.unlink()
    with path.open("r+b") as file:
        file.truncate(end)
        os.fsync(file.fileno())
    _sync_directory(path.parent)


def _sync_directory(path: Path) -> None:
    directory = os.open(path, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
