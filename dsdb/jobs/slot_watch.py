"""Maintains the rows of replication slots: deletes obsolete ones, marks lost slots, and lists the others for metrics."""

import logging
from collections.abc import Callable, Sequence
from typing import NamedTuple

import msgspec

from dsdb.jobs.version_holds import VersionHolds
from dsdb.sql.catalog.jobs.replication_slots import Retention, Slot, delete_slot, put_slot
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.replication.slots import existing_slots

log = logging.getLogger("dsdb.jobs")


class WatchedSlot(NamedTuple):
    """A slot at the moment of a `Retention`.  is_active: a session uses it."""

    slot: Slot
    is_active: bool
    retention: Retention


class SlotWatch:
    """`cleanup` runs its steps, at the node that leads the system range."""

    def __init__(self, begin: Callable[[], Transaction], holds: VersionHolds, is_leader: Callable[[], bool]) -> None:
        self._begin, self._holds, self.is_leader = begin, holds, is_leader
        self._slots: Sequence[WatchedSlot] = ()

    @property
    def slots(self) -> Sequence[WatchedSlot]:
        """The slots as last read; none while another node leads the system range.  May be read from another thread."""
        return self._slots if self.is_leader() else ()

    async def step(self) -> None:
        """Look at all slots.  Raises PortError."""
        txn = self._begin()
        found, absent = await existing_slots(txn)
        retention = Retention(await txn.read_timestamp(), self._holds.age_s, self._holds.limit_s)
        self._slots = [WatchedSlot(slot, pid is not None, retention) for slot, pid in found]
        for slot in absent:
            delete_slot(txn, slot.name)
        # The mark stays if the limit is raised later.
        for slot in [slot for slot, _ in found if not slot.is_lost and not retention.left(slot)]:
            log.warning("replication slot %s is lost: it fell further behind than version_hold allows", slot.name)
            put_slot(txn, msgspec.structs.replace(slot, is_lost=True))
        await txn.commit()
