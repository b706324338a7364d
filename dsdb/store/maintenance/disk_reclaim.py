"""Gives the disk of deleted data back to the file system.  Each store does so for itself.

    Raft logs ─ entries that are no longer needed ─▶ truncated ─┐
    dropped rows, old versions, aborted loads, removed replicas ┴─▶ `FreedSpans` ─ deletions have ebbed ─▶ flush ─▶ compact in steps

The flush ends the write-ahead logs, which hold a copy of recent writes.  It frees the memtables too, so a store also flushes when its
writes have ceased.

Invariants:
- Nothing here changes the result of a read.
- The freed spans are saved at each look, so a restart goes on.  A store that starts far larger than its replicas is compacted as a whole.
- A busy store waits for larger amounts, because its writes cause compactions anyway.
"""

import logging
from contextlib import closing, suppress
from functools import partial
from typing import NoReturn

import msgspec

from dsdb.env.beats import sleep_to_beat
from dsdb.env.disk import DiskThread
from dsdb.kv.ids import RangeId
from dsdb.scheduler import turn
from dsdb.storage.engine.freed_spans import step_end
from dsdb.storage.engine.port import Family, Freed
from dsdb.storage.errors import DiskFullError, WriteStallError
from dsdb.storage.keys import KEY_MAX, KEY_MIN
from dsdb.store.raft_loop.log_truncation import aged_truncation_index
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.stored_state import FREED_KEY, META

log = logging.getLogger("dsdb.store")

LOOK_S = 5.0
"""Time between two looks."""
PUT_OFF_LOOKS_MAX = 12
LOG_AGE_S = 20.0
"""Least time for which applied entries stay in a log that is not long."""
IDLE_BYTES_MIN, BUSY_BYTES_MIN = 4 << 20, 64 << 20
"""Least freed bytes for a flush and compactions, without traffic of small statements and with it."""
RESTING_BYTES_MIN, RESTING_GROWTH_BYTES = 8 << 20, 128 << 10
"""Memtables of at least the first size are flushed if they have grown by at most the second since the last look."""
EBBED_PART = 8
"""Deletions have ebbed if at most one in so many freed bytes came since the last look."""
STEP_BYTES = 128 << 20
"""Table files that one step compacts: a second or two, for which a node that stops must wait."""

_decode = msgspec.msgpack.Decoder(list[Freed]).decode


class DiskReclaim:
    """One for each store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop) -> None:
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self._freed = context.freed_spans
        self._saved_bytes = 0
        """Freed bytes at the last look."""
        self._left_bytes = 0
        """Freed bytes that the last round did not find worth a compaction."""
        self._put_off_looks = 0
        """Looks since a round became due."""
        self._unflushed_bytes = 0
        """Size of the memtables at the last look."""
        self._applied: dict[RangeId, int] = {}
        """Range with a large log → its applied index at `_applied_at`."""
        self._applied_at = context.clock.now()
        self.compactions = 0

    def statistics(self) -> dict[str, float]:
        """Return the values of the metrics."""
        return {"reclaimable_bytes": float(self._freed.size_bytes), "reclaim_compactions": float(self.compactions)}

    async def run(self) -> NoReturn:
        """Look and compact, until cancelled."""
        await sleep_to_beat(LOOK_S)
        self._load()
        while True:
            if self._context.clock.now() - self._applied_at >= LOG_AGE_S:
                await self._context.tasks.attempt("disk space", "logs", self._truncate_logs)
            await self._context.tasks.attempt("disk space", "files", self._look)
            await self._context.tasks.attempt("disk space", "memtables", self._flush_at_rest)
            await sleep_to_beat(LOOK_S)

    def _load(self) -> None:
        engine = self._context.engine
        self._freed.add(_decode(engine.get(META, FREED_KEY) or b"\x90"))
        # Earlier versions noted nothing, and a crash loses the last notes.
        stored = {family: sum(file.size_bytes for file in engine.table_files(family)) for family in Family}
        if sum(stored.values()) > 2 * sum(replica.machine.applied.size_bytes for replica in self._replicas.values()) + BUSY_BYTES_MIN:
            self._freed.add(Freed(family, KEY_MIN, KEY_MAX, size // 2) for family, size in stored.items() if size)

    async def _truncate_logs(self) -> None:
        """Delete the entries that were applied before the last call."""
        before, self._applied = self._applied, {}
        for range_id, replica in sorted(self._replicas.items()):
            if replica.is_destroyed or replica.is_installing or replica.is_halted or replica.damage is not None:
                continue
            if range_id in before and not self._loop.is_stalled:
                up_to = aged_truncation_index(replica, before[range_id], self._context)
                if up_to is not None:
                    self._loop.truncate(replica, up_to)
                    self._loop.turn_now()
                    await turn()
            elif replica.log.measure():
                await turn()
            if replica.log.bytes_up_to(replica.log.last_index()) >= self._context.config.log_aged_bytes_min:
                self._applied[range_id] = replica.machine.applied.index
        self._applied_at = self._context.clock.now()

    async def _look(self) -> None:
        size_bytes, least = self._freed.size_bytes, BUSY_BYTES_MIN if self._context.traffic.is_steady else IDLE_BYTES_MIN
        has_ebbed = (size_bytes - self._saved_bytes) * EBBED_PART <= size_bytes - self._left_bytes
        # A busy or full disk refuses writes for some time.  The next look tries again.
        with suppress(WriteStallError, DiskFullError):
            self._save()
        is_due = has_ebbed and size_bytes - self._left_bytes >= least
        if (is_due and not self._put_off()) or self._needs_room():
            self._put_off_looks = 0
            with suppress(WriteStallError, DiskFullError):
                await self._reclaim()
                self._save()

    def _put_off(self) -> bool:
        """Return whether to wait for the end of a long statement.  Compactions cannot pause when the short ones beside it fall behind."""
        self._put_off_looks += 1
        return self._context.traffic.has_long and self._context.traffic.has_company and self._put_off_looks <= PUT_OFF_LOOKS_MAX

    async def _flush_at_rest(self) -> None:
        before, self._unflushed_bytes = self._unflushed_bytes, self._memtable_bytes()
        has_ceased = self._unflushed_bytes - before <= RESTING_GROWTH_BYTES and not self._context.traffic.is_steady
        if has_ceased and self._unflushed_bytes >= RESTING_BYTES_MIN:
            with closing(DiskThread("dsdb-compact")) as thread, suppress(WriteStallError, DiskFullError):
                await thread.run(self._context.engine.flush)

    def _memtable_bytes(self) -> int:
        space = self._context.engine.disk_space()
        return 0 if space is None else space.unflushed_bytes

    def _needs_room(self) -> bool:
        """Say whether the disk has only its reserve left, and a flush or a compaction would give some room."""
        space = self._context.engine.disk_space() if self._context.disk_health.space else None
        return space is not None and max(space.unflushed_bytes, self._freed.size_bytes - self._left_bytes) >= IDLE_BYTES_MIN

    def _save(self) -> None:
        size_bytes, is_saved = self._freed.size_bytes, self._freed.size_bytes == self._saved_bytes
        self._saved_bytes = size_bytes
        if not is_saved and self._context.engine.disk_bytes():
            batch = self._context.engine.new_batch()
            batch.put(META, FREED_KEY, msgspec.msgpack.encode(self._freed.all()))
            self._context.engine.write(batch)

    async def _reclaim(self) -> None:
        """Flush, and compact where it pays.  Raises DiskFullError."""
        context = self._context
        before, left = context.engine.disk_bytes(), self._freed.size_bytes
        if not before:
            return
        # Statements wait for the store's other threads.
        thread = DiskThread("dsdb-compact")
        try:
            await thread.run(context.engine.flush)
            for family in Family:
                for run in self._freed.worth_compacting(family, context.engine.table_files(family)):
                    left -= await self._compact(run, thread)
        finally:
            thread.close()
        self._left_bytes = max(left, 0)
        log.info("deleted data has left the disk: the store had %d MiB, and has %d", before >> 20, context.engine.disk_bytes() >> 20)

    async def _compact(self, run: Freed, thread: DiskThread) -> int:
        """Compact a run, and return its freed bytes.  Raises DiskFullError."""
        context = self._context
        rest = run = self._freed.take(run)
        try:
            while rest.start < rest.end:
                end = step_end(rest, context.engine.table_files(run.family), STEP_BYTES)
                await thread.run(partial(context.engine.compact, run.family, rest.start, end))
                rest = rest._replace(start=end)
                self.compactions += 1
                await turn(is_long=True)
        finally:
            if rest.start < rest.end:
                self._freed.add([rest])
        return run.size_bytes
