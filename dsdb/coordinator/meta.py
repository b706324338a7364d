"""Writes the addressing index: the descriptors of all ranges, by end key, in the system range.

Invariants:
- The applied descriptor of a range is authoritative.  The index follows, and an entry never returns to a lower generation, so late and
  repeated writes are harmless.
- The leaseholder of a range writes its entry after each change, and when it gets the lease.
  It then deletes the entries of ranges that were merged into it.
"""

import logging
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence

import msgspec
import trio

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import META_PREFIX, Span, key_after, meta_key, prefix_end
from dsdb.txn import KvTransaction, TransactionFactory

log = logging.getLogger("dsdb.coordinator")

RETRY_S = 0.2
"""Pause after a failed write."""
LINGER_S = 0.05
"""How long a change waits for others, to be written in one transaction."""
WRITTEN_AT_ONCE = 64
"""Entries in one transaction."""

_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(RangeDescriptor).decode


class MetaWriter:
    """Writes the addressing entries of the ranges that this node leads."""

    def __init__(self, transactions: TransactionFactory, *, is_leaseholder: Callable[[RangeId], bool]) -> None:
        self._transactions = transactions
        self._is_leaseholder = is_leaseholder
        self._waiting: dict[RangeId, RangeDescriptor] = {}
        self._wakeup = trio.Event()

    def changed(self, desc: RangeDescriptor) -> None:
        """Queue the entry of a range whose descriptor has changed, or whose lease has come to this node."""
        self._waiting[desc.range_id] = desc
        self._wakeup.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Write queued entries until cancelled."""
        task_status.started()
        while True:
            await self._wakeup.wait()
            self._wakeup = trio.Event()
            # Wait briefly, because changes come in bursts, and because the client of a split usually writes its entries itself.
            await trio.sleep(LINGER_S)
            while self._waiting:
                some = [self._waiting.pop(range_id) for range_id in sorted(self._waiting)[:WRITTEN_AT_ONCE]]
                try:
                    await self.write([desc for desc in some if self._is_leaseholder(desc.range_id)])
                except BaseException as error:
                    for desc in some:
                        self._waiting.setdefault(desc.range_id, desc)
                    self._wakeup.set()
                    if not isinstance(error, PortError | SqlError):
                        raise
                    log.info("%d addressing entries were not written yet: %s", len(some), error)
                    await trio.sleep(RETRY_S)

    async def write(self, descs: Sequence[RangeDescriptor]) -> None:
        """Write the entries that are missing or old, and leave newer ones.  After a restart nearly all are right.

        Raises PortError, SqlError.
        """
        if not descs:
            return
        txn = self._transactions.begin()
        stored = await txn.get([meta_key(desc.end_key) for desc in descs])
        known = [None if value is None else _DECODE(value) for value in stored]
        news = [desc for desc, old in zip(descs, known) if old is None or (old.generation <= desc.generation and old != desc)]
        for group in _adjacent(news):
            await _replace(txn, group)
        if news:
            await txn.commit()


def _adjacent(descs: Sequence[RangeDescriptor]) -> list[list[RangeDescriptor]]:
    """Group ranges that follow each other."""
    groups: list[list[RangeDescriptor]] = []
    for desc in sorted(descs, key=lambda desc: desc.start_key):
        if groups and groups[-1][-1].end_key == desc.start_key:
            groups[-1].append(desc)
        else:
            groups.append([desc])
    return groups


async def _replace(txn: KvTransaction, group: Sequence[RangeDescriptor]) -> None:
    """Write the entries of adjacent ranges, and delete those of ranges that were merged into them.  Raises PortError.

    For every key, the generation rises with each new range.  So a descriptor is old if a newer range has some of its keys.
    """
    inside = Span(meta_key(key_after(group[0].start_key)), meta_key(key_after(group[-1].end_key)))
    rows = await txn.scan(inside)
    rows += await txn.scan(Span(inside.end, prefix_end(META_PREFIX)), limit=1)
    entries = [_DECODE(value) for _, value in rows]
    ends = [entry.end_key for entry in entries]
    for desc in group:
        others = entries[bisect_right(ends, desc.start_key) : bisect_left(ends, desc.end_key) + 1]
        if any(other.generation > desc.generation and other.span.overlaps(desc.span) for other in others):
            continue
        for other in others:
            if other.end_key < desc.end_key:
                txn.delete(meta_key(other.end_key))
        txn.put(meta_key(desc.end_key), _ENCODE(desc))
