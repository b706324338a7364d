"""The event log: what was done to the cluster, and why.  Its rows are in the system range.

    03 "event" number ─▶ Event        numbers ascend; the newest EVENTS_MAX are kept

Invariants:
- An event is written after the action that it describes.  It may be missing if writing keeps failing or has an unknown outcome.  The
  node's own log always has it.
- A `node` event is left out if it repeats the last one about its node, and that is recent.  Two coordinators may both see a change.
- The event log never has more than EVENTS_MAX rows plus one batch.
"""

import logging
from collections import deque
from typing import Protocol

import msgspec
import trio

from dsdb.env import Clock
from dsdb.kv.ids import RangeId
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import AmbiguousCommitError, PortError
from dsdb.storage.keys import decode_id, prefix_span, system_key
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.coordinator")

EVENTS_MAX = 10_000
"""Events that are kept, about 2 MB."""
WAITING_MAX = 1_000
"""Events that may wait to be written.  Beyond it the oldest are dropped."""
BATCH_MAX = 100
"""Events in one transaction."""
TRIES = 20
"""Tries to write a batch before it is dropped."""
RECENT_EVENTS, RECENT_MS = 200, 60_000
"""How far back an event is compared with earlier ones."""
PAUSE_S = 0.5
"""Pause between two batches, so that many events need few commits."""


class Event(msgspec.Struct, frozen=True, array_like=True):
    """A change of the cluster.  kind: such as `replicas`, `lease`, `node`, `split` or `stall`; range_id: 0 if it concerns no range."""

    at_ms: int
    kind: str
    range_id: RangeId
    what: str
    """The change and its reason, in words."""
    is_done: bool = True
    """False if the change failed."""


class EventSink(Protocol):
    """Accepts events."""

    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True) -> None:
        """Record a change of the cluster, or one that failed."""


WARNING = "warning"
"""The kind of the events that the console shows on its first page."""
_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(Event).decode
_PREFIX = system_key("event")


class EventLog:
    """An EventSink that writes to the system range."""

    def __init__(self, transactions: TransactionFactory, clock: Clock) -> None:
        self._transactions = transactions
        self._clock = clock
        self._waiting: deque[Event] = deque(maxlen=WAITING_MAX)
        self._wakeup = trio.Event()

    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True, at_ms: int | None = None) -> None:
        """Record a change of the cluster, or one that failed.  at_ms: by the wall clock, if it was earlier."""
        (log.info if is_done and kind != WARNING else log.warning)("%s%s", what, "" if is_done else " (failed)")
        self._waiting.append(Event(at_ms or self._clock.wall_ms(), kind, range_id, what, is_done))
        self._wakeup.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Write recorded events until cancelled."""
        task_status.started()
        while True:
            await self._wakeup.wait()
            self._wakeup = trio.Event()
            while self._waiting:
                batch = [self._waiting.popleft() for _ in range(min(BATCH_MAX, len(self._waiting)))]
                await self._write_with_retries(batch)
                await trio.sleep(PAUSE_S)

    async def _write_with_retries(self, batch: list[Event]) -> None:
        """Write a batch, and retry if that fails, because many events are recorded while leases move."""
        for attempt in range(TRIES):
            try:
                await self._write(batch)
                return
            except AmbiguousCommitError as error:
                log.info("%d events may not have been written: %s", len(batch), error)
                return
            except (PortError, SqlError) as error:
                if not attempt:
                    log.info("events were not written yet (%d): %s", len(batch), error)
                await trio.sleep(PAUSE_S)

    async def _write(self, batch: list[Event]) -> None:
        txn = self._transactions.begin()
        span = prefix_span(_PREFIX)
        newest = await txn.scan(span, limit=RECENT_EVENTS if any(event.kind == "node" for event in batch) else 1, reverse=True)
        if not (batch := _without_repeats(batch, [_DECODE(value) for _, value in reversed(newest)])):
            return
        number = _number(newest[0][0]) + 1 if newest else 1
        for at, event in enumerate(batch):
            txn.put(system_key("event", number + at), _ENCODE(event))
        for key, _ in await txn.scan(span, limit=len(batch)):
            if _number(key) <= number + len(batch) - 1 - EVENTS_MAX:
                txn.delete(key)
        await txn.commit()


async def read_events(transactions: TransactionFactory, *, limit: int = EVENTS_MAX) -> list[tuple[int, Event]]:
    """Return the newest events with their numbers, oldest first.  Raises PortError."""
    rows = await transactions.begin().scan(prefix_span(_PREFIX), limit=limit, reverse=True)
    return [(_number(key), _DECODE(value)) for key, value in reversed(rows)]


def _without_repeats(batch: list[Event], written: list[Event]) -> list[Event]:
    """Return the events of a batch that are news.  written: the oldest first."""
    last = {_node_of(event): event for event in written if event.kind == "node"}
    kept = []
    for event in batch:
        if event.kind == "node":
            before, last[_node_of(event)] = last.get(_node_of(event)), event
            if before is not None and before.what == event.what and abs(event.at_ms - before.at_ms) < RECENT_MS:
                continue
        kept.append(event)
    return kept


def _node_of(event: Event) -> str:
    """Return the number of the node with which the text of a `node` event begins."""
    return event.what.removeprefix("node ").partition(" ")[0]


def _number(key: bytes) -> int:
    return decode_id(key, len(_PREFIX))[0]
