"""Rows of schedules of backups: when they are due, who runs one, and how the last one ended.

    system_key("schedule", name)  ─▶  BackupSchedule

Invariants:
- Only the node that the row names makes the backup (`claims`).
- `due_ms` moves on only when the backup has ended, so another node can repeat it.
"""

import msgspec

from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.text.names import quoted_text
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds

SCHEDULES_MAX = 1_000
"""Most schedules that are read at a time."""
_PREFIX = system_key("schedule")


class BackupSchedule(msgspec.Struct, frozen=True, array_like=True):
    """A schedule.

    subject: what to back up, as SQL; database: the current one for that; place: URL or path, perhaps with keys; recurring, full: as in
    crontab, full is empty if every backup is a full one; due_ms, full_due_ms: UTC; folder: of the last full backup, for incremental ones;
    node_id: the node that makes a backup now, 0 if none does; beat: timestamp of its last heartbeat; last_ms: when the last one was due;
    why: why it failed; key_file: of the key that encrypts the backups, on each node.
    """

    name: str
    owner_id: int
    subject: str
    database: str
    place: str
    recurring: str
    full: str
    due_ms: int
    full_due_ms: int = 0
    is_paused: bool = False
    folder: str = ""
    node_id: int = 0
    beat: Timestamp = MIN_TIMESTAMP
    last_ms: int = 0
    why: str = ""
    key_file: str = ""
    needs_since: Timestamp = MIN_TIMESTAMP
    """At or before the timestamp of the backup that runs, or of the last one if the next may be incremental; otherwise MIN_TIMESTAMP."""
    succeeded_ms: int = 0
    """When the last complete backup was due.  Earlier versions do not store it."""

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return _key(self.name)

    @property
    def kept_since(self) -> Timestamp:
        """The oldest timestamp at which its backups will read; MIN_TIMESTAMP if they need no old versions."""
        # Version 0.1.0 stored only when the last backup was due.
        return self.needs_since or from_milliseconds(self.last_ms if self.full and self.folder else 0)

    @property
    def last_success_ms(self) -> int:
        """When the last complete backup was due; 0 if none is known."""
        return self.succeeded_ms or (0 if self.why else self.last_ms)

    @property
    def options(self) -> str:
        """The end of its statements."""
        return f" WITH (key_file = {quoted_text(self.key_file)})" if self.key_file else ""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(BackupSchedule).decode


def _key(name: str) -> bytes:
    return system_key("schedule", name)


async def backup_schedules(txn: Transaction) -> list[BackupSchedule]:
    """Return all schedules."""
    return [_decode(value) for _, value in await txn.scan(prefix_span(_PREFIX), limit=SCHEDULES_MAX)]


async def backup_schedule(txn: Transaction, name: str) -> BackupSchedule | None:
    """Return a schedule; None if it does not exist."""
    [value] = await txn.get([_key(name)])
    return None if value is None else _decode(value)


def put_schedule(txn: Transaction, schedule: BackupSchedule) -> None:
    """Write a schedule's row."""
    txn.put(_key(schedule.name), _encode(schedule))


def delete_schedule(txn: Transaction, name: str) -> None:
    """Delete a schedule's row."""
    txn.delete(_key(name))
