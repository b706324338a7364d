"""Moves the read latches without a timestamp into the timestamp cache (rule 62).

    latched read ─▶ the open latch of its range ─▶ the node's next round to the oracle closes it ─▶ reply: recorded as a read, and lifted

Invariants:
- A read latch is recorded at or above every timestamp that was issued before its last read.  Until then writers of its keys wait.
- Read latches are bounded.  While the oracle does not answer, further reads get none.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NoReturn

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.storage.keys import INDEX_PREFIX_BYTES, Span
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.latches import ReadLatch
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

ROUND_PAUSE_S = 0.04
"""Least time between rounds that only read latches need.  Longer ones would let more writers meet a read latch."""
KEYS_MAX, SPANS_MAX, LATCHES_MAX = 4_096, 128, 256
"""Keys and spans of a read latch, and read latches of a range.  Each write examines all spans."""
CONTENDED_S = 0.5
"""If writers of an index keep waiting for read latches, its reads take timestamps for so long.  These delay writers less."""
WAITS_APART_ENTRIES, WAITS_APART_S = 16, 0.1
"""Two waits count as that if so few log entries or seconds lie between them.  Even under random keys a few writers in a thousand wait."""
WAITED_MAX = 4_096
"""Indexes whose last wait is remembered."""


class ReadLatches:
    """One for each store."""

    def __init__(self, context: StoreContext) -> None:
        self._context, self._timestamps = context, context.timestamps
        self._open: dict[Replica, ReadLatch] = {}
        """Read latches for which no round has been sent, so that further reads may join them."""
        self._rounds = 0
        """Rounds that were sent while read latches waited."""
        self._waiting: deque[tuple[int, Replica, ReadLatch]] = deque()
        """Unrecorded read latches, each with `_rounds` at its last read."""
        self._contended: dict[tuple[RangeId, bytes], float] = {}
        """Range and prefix of an index → until when it gets no read latches."""
        self._waited_at: dict[tuple[RangeId, bytes], tuple[int, float]] = {}
        """The same → the applied index and the time of the last wait of a writer."""
        self.is_oracle_far: Callable[[], bool] = bool
        """Tells whether the oracle is in another region.  Then timestamps would cost the readers more than latches cost the writers."""
        self._wake: Pending[None] = Pending()

    def add(self, replica: Replica, keys: Sequence[bytes], spans: Sequence[Span]) -> bool:
        """Latch keys or spans that a leaseholder has just read.  Return False if the read needs a timestamp."""
        latches = replica.latches
        if latches.has_writer(keys, spans):
            return False
        if (ts := self._timestamps.newest_nowait()) is not None:
            _note_read(replica, keys, spans, ts)
            return True
        if self._contended and (index := (replica.range_id, (keys[0] if keys else spans[0].start)[:INDEX_PREFIX_BYTES])) in self._contended:
            if (now := self._context.clock.now()) < self._contended[index]:
                return False
            del self._contended[index]
            self._waited_at[index] = replica.machine.applied.index, now  # so one early wait renews it
        if (read_latch := self._open.get(replica)) is None:
            if len(latches.read_latches) >= LATCHES_MAX:
                return False
            read_latch = self._open[replica] = ReadLatch(partial(self._hurry, self._rounds))
            latches.read_latches.append(read_latch)
            self._queue(replica, read_latch)
        elif len(read_latch.keys) >= KEYS_MAX or len(read_latch.spans) >= SPANS_MAX:
            return False
        read_latch.keys.update(keys)
        read_latch.spans.update(spans)
        return True

    def take_over(self, replica: Replica, read_latch: ReadLatch) -> None:
        """Record and lift a read latch under which nothing more is read."""
        if (ts := self._timestamps.newest_nowait()) is not None:
            self._lift(replica, read_latch, ts)
            return
        read_latch.on_wanted = partial(self._hurry, self._rounds)
        self._queue(replica, read_latch)
        if read_latch.blocks:
            read_latch.on_wanted()

    def _queue(self, replica: Replica, read_latch: ReadLatch) -> None:
        self._waiting.append((self._rounds, replica, read_latch))
        self._wake.settle(None)

    def _hurry(self, rounds: int) -> None:
        """Send a round for a read latch that a writer has met, unless one has been sent."""
        if rounds == self._rounds:
            self._timestamps.begin_fresh()

    def before_round(self) -> Callable[[Timestamp], None] | None:
        """Close the read latches, before a request to the oracle.  Call the result with the highest timestamp issued before its answer."""
        if not self._waiting:
            return None
        self._open, self._rounds = {}, self._rounds + 1
        return partial(self._record, self._rounds)

    def _record(self, rounds: int, ts: Timestamp) -> None:
        while self._waiting and self._waiting[0][0] < rounds:
            self._lift(*self._waiting.popleft()[1:], ts)

    def _lift(self, replica: Replica, read_latch: ReadLatch, ts: Timestamp) -> None:
        _note_read(replica, list(read_latch.keys), sorted(read_latch.spans), ts)
        if read_latch.blocks and not self.is_oracle_far():
            self._note_waits(replica, {key[:INDEX_PREFIX_BYTES] for latch in read_latch.blocks for key in latch.keys})
        replica.latches.lift(read_latch)

    def _note_waits(self, replica: Replica, prefixes: set[bytes]) -> None:
        if len(self._waited_at) >= WAITED_MAX:
            self._waited_at, self._contended = {}, {}
        applied, now = replica.machine.applied.index, self._context.clock.now()
        for prefix in sorted(prefixes):
            last = self._waited_at.get(index := (replica.range_id, prefix))
            if last is not None and (applied <= last[0] + WAITS_APART_ENTRIES or now <= last[1] + WAITS_APART_S):
                self._contended[index] = now + CONTENDED_S
            self._waited_at[index] = applied, now

    async def run(self) -> NoReturn:
        """Send rounds for the read latches that no other round of this node records."""
        while True:
            if not self._waiting:
                self._wake = Pending()
                await self._wake.wait()
            if (record := self.before_round()) is not None:
                with suppress(KvError):
                    record(await self._timestamps.fresh())
            rounds = -1
            while rounds != self._rounds and not (self._waiting and self._waiting[0][0] < rounds):
                rounds = self._rounds
                await beats.sleep(ROUND_PAUSE_S)


def _note_read(replica: Replica, keys: Sequence[bytes], spans: Sequence[Span], ts: Timestamp) -> None:
    replica.cache.note_keys(keys, ts, None)
    for span in spans:
        replica.cache.note_span(span, ts, None)
