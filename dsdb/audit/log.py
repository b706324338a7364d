"""Writes the audit log of a node to `audit.log` in its store's directory, and keeps the newest events for `system.audit`.

    audit.log (full) ─▶ audit.1.log ─▶ audit.2.log ─▶ audit.3.log ─▶ removed

Invariants:
- While it is off, an event costs one comparison.
- An event is handed to the operating system before its statement's result leaves the node, so it outlives the process.  A power cut may
  take the last seconds.
- All files together keep within the size of the cluster setting `audit_bytes`.
"""

import logging
import os
from collections import deque
from collections.abc import Callable
from pathlib import Path

import msgspec

from dsdb.audit.chain import FIRST_HASH, chained
from dsdb.sql.ports.cluster import AuditEvent
from dsdb.sql.types.times.time_format import format_timestamp

FILES = 4
RECENT_MAX = 1_000
"""Events that `system.audit` shows of each node."""
_LOG = logging.getLogger(__name__)
_TAIL_BYTES = 1 << 20
"""More than the longest line."""


def files_in(directory: Path) -> list[Path]:
    """Return the files of a node's log, the oldest first."""
    names = [*(f"audit.{number}.log" for number in range(FILES - 1, 0, -1)), "audit.log"]
    return [directory / name for name in names if (directory / name).exists()]


class AuditLog:
    """One node's log.  directory: None for a node in memory, which only keeps the newest events."""

    def __init__(self, directory: Path | None, node_id: int, now_us: Callable[[], int]) -> None:
        self._path = None if directory is None else directory / "audit.log"
        self._node_id = node_id
        self._now_us = now_us
        self._recent: deque[AuditEvent] = deque(maxlen=RECENT_MAX)
        self._file = -1
        self._size = 0
        self._previous = FIRST_HASH
        self.bytes_max = 0
        # Until the cluster's settings are read, a node goes on as before.
        self.is_on = self._path is not None and self._path.exists()

    def use_size(self, bytes_max: int) -> None:
        """Apply the cluster setting; 0 switches the log off."""
        self.bytes_max, self.is_on = bytes_max, bytes_max > 0
        if not self.is_on:
            self.close()

    def note(self, *, user: str, database: str, host: str, kind: str, what: str, outcome: str) -> None:
        """Record an event.  outcome: `ok`, or an SQLSTATE."""
        if not self.is_on:
            return
        event = AuditEvent(self._node_id, self._now_us(), user, database, host, kind, what, outcome)
        self._recent.append(event)
        if self._path is not None:
            try:
                self._write(self._path, event)
            except OSError as error:
                _LOG.error("an audit event was not written: %s", error)

    def recent(self) -> tuple[AuditEvent, ...]:
        """Return the newest events, the oldest first."""
        return tuple(self._recent)

    def close(self) -> None:
        """Close the file."""
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def _write(self, path: Path, event: AuditEvent) -> None:
        if self._file < 0:
            self._open(path)
        if self.bytes_max and self._size > self.bytes_max // FILES:
            self.close()
            for number in range(FILES - 2, 0, -1):
                if (older := path.with_suffix(f".{number}.log")).exists():
                    older.rename(path.with_suffix(f".{number + 1}.log"))
            path.rename(path.with_suffix(".1.log"))
            self._open(path)
        fields = msgspec.structs.asdict(event)
        del fields["at_us"]
        self._append({"at": format_timestamp(event.at_us, with_zone=True)} | fields)

    def _open(self, path: Path) -> None:
        """Open the file, and go on behind its last whole line."""
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        self._size = os.lseek(self._file, 0, os.SEEK_END)
        tail = os.pread(self._file, _TAIL_BYTES, max(0, self._size - _TAIL_BYTES))
        if not tail.endswith(b"\n") and tail:
            # The process ended while it wrote the last line.
            self._size -= len(tail) - tail.rfind(b"\n") - 1
            os.ftruncate(self._file, self._size)
            tail = tail[: tail.rfind(b"\n") + 1]
        os.lseek(self._file, self._size, os.SEEK_SET)
        if tail:
            self._previous = tail[tail.rfind(b"\n", 0, -1) + 1 :].split(b" ", 1)[0].decode()
        else:
            self._append({"previous": self._previous, "kind": "begin", "node_id": self._node_id})

    def _append(self, record: dict[str, object]) -> None:
        self._previous, line = chained(self._previous, record)
        self._size += os.write(self._file, line)
