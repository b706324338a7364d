"""Find the intents of ranges whose replicas do not know them.  Their resolved timestamps depend on the oldest one.

A replica tracks its intents in memory as it applies commands.  A scan must find them only if it had some when it was loaded, or too
many to list.
"""

from typing import NoReturn

import trio

from dsdb.scheduler import turn
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import key_after
from dsdb.storage.mvcc import get_intent
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

SCAN_ROWS = 4_096
"""Versions in one step of a scan: a few milliseconds."""
_SUFFIX_BYTES = 8
_INTENT_SUFFIX = bytes(_SUFFIX_BYTES)
"""The suffix of intents in DELTA.  Every entry there has one of this length after its user key."""


class IntentScanner:
    """Scans one range of a store at a time."""

    def __init__(self, context: StoreContext) -> None:
        self._context = context
        self._wanted: list[Replica] = []
        """Replicas to scan; the first one is being scanned."""
        self._waiter: Waiter[None] | None = None
        context.on_intents_unknown = self._want

    def _want(self, replica: Replica) -> None:
        if replica not in self._wanted:
            self._wanted.append(replica)
            if self._waiter is not None:
                self._waiter.settle(None)
                self._waiter = None

    async def run(self) -> NoReturn:
        """Scan the ranges whose resolved timestamp was requested, until cancelled."""
        while True:
            if not self._wanted:
                self._waiter = Waiter()
                await self._waiter.wait()
            replica = self._wanted[0]
            try:
                await self._scan(replica)
            except CorruptionError as error:
                self._context.on_unreadable(replica.range_id, error)
            finally:
                # Remove it after any error, so that the next range does not wait.  It is added again at the next request.
                del self._wanted[0]

    async def _scan(self, replica: Replica) -> None:
        """Find the intents of a range in steps.  Intents written or resolved meanwhile are tracked as they are applied."""
        machine = replica.machine
        start: bytes | None = replica.descriptor.start_key
        while start is not None and not machine.intents.is_complete and not replica.is_destroyed and replica.machine is machine:
            if not replica.is_written:
                await trio.sleep(self._context.config.tick_interval_s)
                continue
            start = self._scan_some(replica, start)
            await turn(is_urgent=True)

    def _scan_some(self, replica: Replica, start: bytes) -> bytes | None:
        """Note the intents among the next versions.  Return the key to continue from, or None at the end of the range."""
        # Each step reads the current engine.  An older view would show intents that have been resolved since.
        engine, intents = self._context.engine, replica.machine.intents
        end = replica.descriptor.end_key
        keys: list[bytes] = next((keys for keys, _ in engine.scan(Family.DELTA, start, end, chunk_rows=SCAN_ROWS)), [])
        found: dict[Timestamp, list[bytes]] = {}
        for key in keys:
            if key[-_SUFFIX_BYTES:] == _INTENT_SUFFIX:
                intent = get_intent(engine, key[:-_SUFFIX_BYTES])
                assert intent is not None, key
                found.setdefault(intent.ts, []).append(key[:-_SUFFIX_BYTES])
        for ts, keys_at_ts in found.items():
            intents.add(keys_at_ts, ts)
        if not keys:
            intents.is_complete = True
            return None
        return key_after(keys[-1])
