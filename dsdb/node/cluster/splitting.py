"""Splits ranges at one or thousands of keys, for statements and for splits by size and load.

    keys ─▶ drop those that start a range ─▶ take an id for each ─▶ split at the middle key, then both halves in parallel
                                                                    └─ after every BATCH keys: write addressing entries in one transaction

Invariants:
- A key that already starts a range needs no split, even if another client has just split there.
- If a split fails, earlier splits remain.  Their leaseholders write the missing addressing entries.
"""

import logging
from collections.abc import Callable, Sequence

import trio

from dsdb.coordinator import MetaWriter
from dsdb.coordinator.events import EventSink
from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.coordinator.merger import Merger
from dsdb.coordinator.splitter import Splitter
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs import VersionHolds
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import InvalidRequest, KvError, RangeKeyMismatch, sentence
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitReply, SplitRequest
from dsdb.node.cluster.joining import take_ids
from dsdb.ranges import Router
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, RangeUnavailableError, TransactionRetryError
from dsdb.sql.text.plurals import counted
from dsdb.store.store import Store
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.node")

BATCH = 64
"""Keys that are split before their addressing entries are written.  That transaction has at most twice as many rows."""
AT_ONCE = 8
"""Parallel splits of one statement.  Each waits for a command of its range, and for the election of the new range."""
TRIES = 20
"""Tries for one key.  A split fails while the range changes its replicas or writes columnar blocks, or if it has just been split."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.01, 1.0
"""Bounds of the back-off between tries.  20 tries take 14 s."""
META_TRIES = 5
"""Tries to write addressing entries.  A concurrent writer of the same entries has usually finished by the second."""


class RangeSplits:
    """Splits ranges for this node's statements and for its `Splitter`.  One for each node."""

    def __init__(
        self, *, router: Router, transactions: TransactionFactory, meta: MetaWriter, wake_coordinator: Callable[[], None], events: EventSink
    ) -> None:
        self._events = events
        self._router = router
        self._transactions = transactions
        self._meta = meta
        self._wake_coordinator = wake_coordinator

    async def split(self, keys: Sequence[bytes]) -> None:
        """Split ranges so that each key starts one, and record one event for all keys.  Raises PortError, SqlError."""
        wanted = await self._keys_inside(keys)
        if wanted:
            await self.split_without_event(wanted)
            self._events.record("split", RangeId(0), f"ranges were split on request at {counted(len(wanted), 'key')}")

    async def _keys_inside(self, keys: Sequence[bytes]) -> list[bytes]:
        return [key for key in sorted(set(keys)) if await self._is_inside(key)]

    async def split_without_event(self, keys: Sequence[bytes]) -> None:
        """Do the same for a caller that records its own event."""
        wanted = await self._keys_inside(keys)
        try:
            for begin in range(0, len(wanted), BATCH):
                await self._split_some(wanted[begin : begin + BATCH])
        finally:
            self._wake_coordinator()

    async def _is_inside(self, key: bytes) -> bool:
        """Say whether a key lies inside a range, as far as the cache knows."""
        try:
            return (await self._router.lookup(key)).start_key != key
        except KvError as error:
            raise _unavailable(error) from error

    async def _split_some(self, keys: Sequence[bytes]) -> None:
        """Split at some keys in parallel, and write the addressing entries."""
        first_id = await take_ids(self._transactions, "range", len(keys), first=100)
        made: dict[RangeId, RangeDescriptor] = {}
        failures: list[PortError | SqlError] = []
        limiter = trio.CapacityLimiter(AT_ONCE)
        async with trio.open_nursery() as nursery:

            async def split_between(low: int, high: int) -> None:
                """Split at the middle key of a slice, then in parallel at the keys on both sides."""
                middle = (low + high) // 2
                try:
                    async with limiter:
                        for desc in await self._split_at(keys[middle], RangeId(first_id + middle)):
                            known = made.get(desc.range_id)
                            if known is None or known.generation < desc.generation:
                                made[desc.range_id] = desc
                except (PortError, SqlError) as error:
                    failures.append(error)
                    nursery.cancel_scope.cancel()
                    return
                for begin, end in ((low, middle), (middle + 1, high)):
                    if begin < end:
                        nursery.start_soon(split_between, begin, end)

            nursery.start_soon(split_between, 0, len(keys))
        if failures:
            raise failures[0]
        await self._write_meta([made[range_id] for range_id in sorted(made)])

    async def _split_at(self, key: bytes, right: RangeId) -> tuple[RangeDescriptor, ...]:
        """Split at a key, and return both new ranges; none if the key already starts a range.  Raises PortError, SqlError."""
        pause_s = PAUSE_MIN_S
        for _ in range(TRIES):
            try:
                if (await self._router.lookup(key)).start_key == key:
                    return ()
                reply = await self._router.send(key, lambda desc: SplitRequest(desc.range_id, key, right))
            except KvError as error:
                if isinstance(error.detail, InvalidRequest | RangeKeyMismatch):
                    await trio.sleep(pause_s)
                    pause_s = min(2 * pause_s, PAUSE_MAX_S)
                    continue  # another client has split the range, which the next look-up shows, or the range is being changed
                raise _unavailable(error) from error
            assert isinstance(reply, SplitReply)
            for desc in (reply.left, reply.right):
                self._router.cache.update(desc)
            return (reply.left, reply.right)
        raise RangeUnavailableError("the range changed too often while it was being split")

    async def _write_meta(self, descs: Sequence[RangeDescriptor]) -> None:
        """Write the addressing entries of ranges that were split.  Raises PortError, SqlError.

        Their leaseholders write them too.  If the two writers conflict, the next try finds the entries written.
        """
        for _ in range(META_TRIES):
            try:
                await self._meta.write(descs)
            except TransactionRetryError as error:
                log.info("another node is writing the addressing entries of %d ranges: %s", len(descs), error)
            else:
                return


def _unavailable(error: KvError) -> RangeUnavailableError:
    return RangeUnavailableError(sentence(error.detail))


class RangeBounds:
    """One for each node.  The node runs `splitter`, `merger` and `merges`."""

    def __init__(
        self,
        store: Store,
        router: Router,
        transactions: TransactionFactory,
        meta: MetaWriter,
        events: EventSink,
        tasks: BackgroundTasks,
        wake_coordinator: Callable[[], None],
        holds: VersionHolds,
    ) -> None:
        self.splits = RangeSplits(router=router, transactions=transactions, meta=meta, wake_coordinator=wake_coordinator, events=events)
        split = self.splits.split_without_event
        self.splitter = Splitter(loads=store.loads, split=split, router=router, clock=router.clock, events=events, tasks=tasks)
        self.merges = RangeMerges(
            router=router,
            unfinished=store.merges.unfinished,
            compare_descriptor=store.compare_descriptor,
        )
        self.merger = Merger(
            find_cold=store.loads.cold_ranges.find,
            are_held_alike=holds.are_held_alike,
            merges=self.merges,
            router=router,
            transactions=transactions,
            events=events,
        )
