"""Rows of replication slots: how far each consumer has confirmed the changes of a database.

    system_key("replication slot", name)  ─▶  Slot

A *position* is what PostgreSQL calls an LSN.  It is a timestamp: the transactions that have committed below it lie before the position.
The changes of a transaction have positions just below its timestamp (`dsdb.publishing.positions`).

Invariants:
- The position of a slot never goes back.
- A slot keeps the old versions from its position on (`dsdb.jobs.version_holds`), until it is lost.

Not here: which session uses a slot (`dsdb.sql.replication.slots`).
"""

from typing import NamedTuple

import msgspec

from dsdb.sql.catalog.descriptors import IMPLICIT_DATABASE
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp, before, from_milliseconds

SLOTS_MAX = 100
"""Slots in the cluster."""
PLUGIN = "pgoutput"
REACH = from_milliseconds(64)
"""How far the changes of a transaction may lie below the end of an earlier one, unless there are millions."""


class Slot(msgspec.Struct, frozen=True, array_like=True):
    """A logical replication slot."""

    name: str
    database_id: int
    position: Timestamp
    """Its consumer has all transactions below this."""
    is_temporary: bool = False
    """Whether it exists only while the session that has created it holds its lock."""
    is_two_phase: bool = False
    """As the client has asked.  It has no effect, because no transaction is prepared."""
    snapshot: Timestamp | None = None
    """The snapshot that it has exported, until its position moves."""
    is_lost: bool = False
    """Whether versions that it needs may be gone."""
    user_pid: int = 0
    """The session that has begun to use it last, and stops if this changes."""

    @property
    def restart(self) -> Timestamp:
        """Its `restart_lsn`: no change that it will send lies below.  Debezium refuses to continue from a lower position."""
        return Timestamp(self.position - REACH)

    @property
    def kept_since(self) -> Timestamp:
        """The oldest timestamp whose versions it keeps."""
        return MAX_TIMESTAMP if self.is_lost else before(self.restart)


class Retention(NamedTuple):
    """How long old versions stay, at a moment.  age_s, hold_s: the cluster settings `version_age` and `version_hold`."""

    now: Timestamp
    age_s: float
    hold_s: float

    def left(self, slot: Slot) -> int:
        """Return the time until a slot is lost unless it advances, in timestamps; 0 if it is lost."""
        limit = from_milliseconds(int(max(self.age_s, self.hold_s) * 1000))
        return 0 if slot.is_lost else max(slot.kept_since + limit - self.now, 0)

    def status(self, slot: Slot) -> str:
        """Return the `wal_status` of a slot: `extended` if only it keeps its versions."""
        is_recent = self.now - slot.position < from_milliseconds(int(self.age_s * 1000))
        return "lost" if not self.left(slot) else "reserved" if is_recent else "extended"


_TAG = "replication slot"
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Slot).decode


async def all_slots(txn: Transaction) -> list[Slot]:
    """Return the rows of all slots, by name."""
    return [_decode(value) for _, value in await txn.scan(prefix_span(system_key(_TAG)))]


async def read_slot(txn: Transaction, name: str) -> Slot | None:
    """Return the row of a slot; None if there is none."""
    [value] = await txn.get([system_key(_TAG, name)])
    return None if value is None else _decode(value)


async def has_database(txn: Transaction, slot: Slot) -> bool:
    """Tell whether the database of a slot still exists.  The slot ends with it."""
    return slot.database_id == IMPLICIT_DATABASE.database_id or await txn.get([system_key("database", slot.database_id)]) != [None]


def put_slot(txn: Transaction, slot: Slot) -> None:
    """Write the row of a slot."""
    txn.put(system_key(_TAG, slot.name), _encode(slot))


def delete_slot(txn: Transaction, name: str) -> None:
    """Delete the row of a slot."""
    txn.delete(system_key(_TAG, name))
