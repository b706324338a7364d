"""Row locks of this gateway's transactions: locking reads, heartbeats while a transaction is open, and the release at its end.

    get_locked ─▶ for each range, in key order: LockedReadRequest ─┬─ values: read, at read_ts
                                                                   ├─ NewerReply: fresh ts ▸ refresh the earlier reads ▸ ask again
                                                                   └─ LockNotAvailable: ask until the timeout, then RowLockedError;
                                                                      DeadlockError if the wait was a victim
    LockHeartbeats ─▶ KeepLocksRequest, at intervals, for open transactions  ─▶ UnlockRequest, in the background, for finished ones
                      and for the records of large transactions (rule 28): one request for each range

Invariants:
- A transaction waits in one range at a time, in key order, so `holds_locks` in its request stays true while it waits.
- It may ask several ranges at once, but only for free locks.  Before it waits, it releases those behind the key that it waits for.
- start_ts is the same for all attempts of a transaction, so the oldest goes first and none starves.  It is not older than the latest
  timestamp that this gateway knew at the start, or transactions of this gateway would go before those of others.
- A transaction ends only after its locks are released, except KEY SHARE locks of one that has written, and those that its outcome releases.
- A request that releases the locks of a range names the highest key that it means.  So it fails if a split has taken locks away.
- Losing a lock, or failing to release it, is harmless.  Commits are checked by refresh, and locks of silent gateways expire.
- A split passes on only locks whose keys the gateway has noted.
- Under REPEATABLE READ, a later statement stops waiting for a row as soon as that has a version above the snapshot.  It must fail anyway,
  and would only cause deadlocks.
"""

import logging
import math
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Collection, Container, Mapping, Sequence
from functools import partial
from itertools import filterfalse, islice, takewhile

import msgspec
import trio
from msgspec.structs import replace

from dsdb.env.beats import sleep_to_beat
from dsdb.env.pending import Pending
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, LockNotAvailable, RangeKeyMismatch
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.lock_requests import (
    FURTHER_KEYS_MAX,
    LOCKED_KEYS_MAX,
    NO_SAVEPOINT,
    PASSED_KEYS_MAX,
    EarlierReads,
    KeepLocksRequest,
    LockedReadReply,
    LockedReadRequest,
    LockMode,
    LockWait,
    NewerReply,
    UnlockRequest,
)
from dsdb.kv.requests import Reply, Request
from dsdb.oracle import OracleClient
from dsdb.ranges import CachedRange, FirstTry, Router
from dsdb.scheduler import turn
from dsdb.sql.ports.transactions import DeadlockError, RowLockedError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.timeline import Purpose, spending
from dsdb.txn.range_reads import LocalRanges
from dsdb.txn.sender import CUTS_MAX, Groups, Sender, abandon, run_all

log = logging.getLogger("dsdb.txn")

WAIT_S = 2.0
"""Longest wait of one request, well within the time limit of a call.  A repeated request keeps its place in the queue."""
HEARTBEAT_INTERVAL_S = 0.5
"""Leaseholders take a gateway for dead after seven missed heartbeats.  That outlasts the search for a detour around a broken link."""
IDLE_INTERVAL_S, YOUNG_S = 1.0, 0.75
"""The interval while no attempt holds anything, and the age up to which an attempt needs no heartbeat."""
SEND_TIMEOUT_S = 2.0
"""Time limit for a heartbeat or unlock.  If it fails, the leaseholder lets the locks expire."""
RANGES_AT_ONCE = 16
"""Ranges that a locking read asks in one round."""
AWAITED_KEYS = 32
"""Keys of a large statement for which one request may wait, if others hold many.  It locks the further ones only if they are free."""
GRANTED_KEYS_MAX = 512
"""Locks whose strengths an attempt remembers."""
RELEASE_WAIT_S = 0.5
"""Longest wait of an ended transaction for the release of its locks."""
UNLOCKING_MAX = 8
"""Concurrent background tasks that release locks.  More would only wait for leaseholders that do not answer."""
_KEY_SHARE, _UPDATE = LockMode.KEY_SHARE, LockMode.UPDATE


class LockHeartbeats:
    """Sends heartbeats and unlocks for all transactions of one node."""

    def __init__(self, router: Router, oracle: OracleClient, tasks: BackgroundTasks | None = None) -> None:
        self._tasks = tasks or BackgroundTasks()
        self._router = router
        self._oracle = oracle
        self._open: dict[AttemptId, TxnLocks] = {}
        """Attempts that may hold locks."""
        self._records: dict[AttemptId, bytes] = {}
        """Attempts with flushed intents, and their anchors.  Heartbeats last until the clean-up has ended."""
        self._nursery: trio.Nursery | None = None
        self._ended: dict[bytes, list[AttemptId]] = {}
        """Key → attempts whose locks in its range are to be released."""
        self._released = trio.Event()
        """Set when those releases are done."""
        self.unlocking = 0
        """Background tasks that release locks."""
        self._under_way: dict[trio.Event, Container[bytes]] = {}
        """For each release that these tasks have begun, its keys."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send heartbeats, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            try:
                while True:
                    await sleep_to_beat(HEARTBEAT_INTERVAL_S if self._open or self._records else IDLE_INTERVAL_S)
                    await self._send_heartbeats()
            finally:
                self._nursery = None

    def start(self, locks: "TxnLocks") -> None:
        """Send heartbeats for the locks of an attempt from now on."""
        self._open[locks.attempt] = locks

    def start_record_heartbeats(self, attempt: AttemptId, anchor: bytes) -> None:
        """Send heartbeats for the record of an attempt from now on."""
        self._records[attempt] = anchor

    def stop_record_heartbeats(self, attempt: AttemptId) -> None:
        """Send no more heartbeats for a record."""
        self._records.pop(attempt, None)

    def end(self, locks: "TxnLocks", keys: Sequence[bytes]) -> dict[bytes, trio.Event]:
        """Stop heartbeats, and release the locks in the ranges of some keys: at once where this node leads, else in the background.

        Return, for the keys of the latter ranges, an event that is set at the end.
        """
        attempt, later = locks.attempt, {}
        self._open.pop(attempt, None)
        if keys and (rest := self._unlock_locally(attempt, keys)) and self._nursery is not None:
            for key in rest:
                self._ended.setdefault(key, []).append(attempt)
                later[key] = self._released
            if self.unlocking < UNLOCKING_MAX:
                self.unlocking += 1
                self._tasks.start_job(self._nursery, "row locks", self._unlock)
        return later

    async def unlock_keys(self, attempt: AttemptId, keys: Sequence[bytes], savepoint: int) -> None:
        """Release the locks that an attempt has taken on some keys (ascending) after a savepoint."""
        await self._send_by_range(
            keys, lambda desc, some: UnlockRequest(desc.range_id, (attempt,), NO_SAVEPOINT, some, savepoint, last_key=some[-1])
        )

    def unlock_after(self, attempt: AttemptId, keys: Sequence[bytes], savepoint: int | None) -> trio.Event:
        """Release the locks taken after a savepoint, or all, in the ranges of some keys.  Return an event that is set at the end."""
        is_done = trio.Event()
        rest = {key: [attempt] for key in self._unlock_locally(attempt, keys, savepoint)}

        async def unlock() -> None:
            try:
                await self._send(partial(UnlockRequest, after=savepoint), rest)
            finally:
                is_done.set()

        if rest and self._nursery is not None:
            self._tasks.start_job(self._nursery, "row locks", unlock)
        else:
            is_done.set()
        return is_done

    def _unlock_locally(self, attempt: AttemptId, keys: Sequence[bytes], after: int | None = None) -> Sequence[bytes]:
        """Release locks in the ranges of some keys (ascending), as far as this node leads them.  Return the other keys."""

        def is_served(some: Sequence[bytes]) -> bool:
            try:
                return bool(self._router.try_send(some[0], lambda desc: UnlockRequest(desc.range_id, (attempt,), after, last_key=some[-1])))
            except KvError:
                return False

        groups = self._router.cached_groups(keys)
        return keys if groups is None else [key for _, some in groups if not is_served(some) for key in some]

    async def _unlock(self) -> None:
        """Release locks of ended attempts, in as few requests as possible."""
        try:
            while self._ended:
                ended, released, self._ended, self._released = self._ended, self._released, {}, trio.Event()
                self._under_way[released] = ended
                try:
                    await self._send(UnlockRequest, ended)
                finally:
                    del self._under_way[released]
                    released.set()
        finally:
            self.unlocking -= 1

    async def wait_released(self, keys: Sequence[bytes]) -> None:
        """Wait until the ended attempts of this node have released some keys.  A write does not wait for that for its KEY SHARE locks."""
        for released, ended in [*self._under_way.items(), (self._released, self._ended)]:
            if any(key in ended for key in keys):
                await released.wait()

    async def _send_heartbeats(self) -> None:
        """Send a heartbeat to every range in which open attempts hold locks."""
        attempts: dict[bytes, list[AttemptId]] = {}
        # The requests of a young attempt are recent signs of life themselves.
        young_from = self._router.clock.now() - YOUNG_S
        for attempt, locks in self._open.items():
            for key in locks.noted_keys() if locks.began < young_from else ():
                attempts.setdefault(key, []).append(attempt)
        for attempt, anchor in self._records.items():
            attempts.setdefault(anchor, []).append(attempt)
        if attempts:
            await self._send(KeepLocksRequest, attempts)

    async def _send(self, kind: Callable[..., Request], attempts: dict[bytes, list[AttemptId]]) -> None:
        """Send the ranges of some keys a request about the attempts there."""

        def make(desc: RangeDescriptor, keys: tuple[bytes, ...]) -> Request:
            return kind(desc.range_id, tuple(dict.fromkeys(attempt for key in keys for attempt in attempts[key])), last_key=keys[-1])

        await self._send_by_range(sorted(attempts), make)

    async def _send_by_range(self, keys: Sequence[bytes], make: Callable[[RangeDescriptor, tuple[bytes, ...]], Request]) -> None:
        try:
            sender = Sender.of(self._router, self._oracle, budget_s=SEND_TIMEOUT_S)
            await sender.send_by_range(keys, self._router.group_keys_by_range, make, items_max=LOCKED_KEYS_MAX)
        except KvError as error:
            log.info("some leaseholders did not answer a heartbeat or unlock; locks there expire: %s", error)


class TxnLocks(msgspec.Struct, eq=False):
    """The row locks of one attempt."""

    _heartbeats: LockHeartbeats
    _sender: Sender
    attempt: AttemptId
    began: float
    """By this node's clock."""
    start_ts: Timestamp | None
    """Start of the transaction.  The first lock sets it, and later attempts inherit it."""
    _noted: dict[bytes, None] = {}
    """The first PASSED_KEYS_MAX keys or more that it has asked for in each range, in this order.  They lead to the locks after a split."""
    _counts_by_range: dict[RangeId, tuple[int, bytes]] = {}
    """For each range, the number of noted keys and the lowest key.  Empty until the attempt has asked for PASSED_KEYS_MAX keys."""
    is_large: bool = False
    """It has asked for more locks in a range than it has noted."""
    final_ts: Timestamp | None = None
    """Under REPEATABLE READ, the snapshot once the client has seen it.  A lock on a newer row ends the transaction then."""
    savepoint: int = 0
    """The latest savepoint after which a lock was requested."""
    has_weaker: bool = False
    """Some lock is weaker than UPDATE."""
    _unlocking: list[trio.Event] = []
    """Releases that may be under way.  One that arrived after a new lock would undo it."""
    _strong: set[bytes] = set()
    """The noted keys on which it may have a lock above KEY SHARE."""
    confirm_intents: Callable[[], Awaitable[None]] | None = None
    """Set once the attempt has written intents, for which others may wait as for locks (rule 30).  See `FlushedWrites`."""
    granted: dict[bytes, int] = {}
    """The strengths of some keys that it has locked, and not released since."""
    _is_contended: bool = False
    """A round over several ranges has failed, so the attempt asks one range at a time from now on."""

    @property
    def holds_any(self) -> bool:
        """Other transactions may be waiting for this one."""
        return bool(self._noted) or self.confirm_intents is not None

    def note_granted(self, keys: Sequence[bytes], strength: int) -> None:
        """Remember locks, so that another read of their rows needs no request."""
        if len(self.granted) > GRANTED_KEYS_MAX:
            self.granted.clear()
        self.granted |= dict.fromkeys(keys, strength)

    def read_free(
        self, local: LocalRanges, keys: Sequence[bytes], ts: Timestamp, mode: LockMode, savepoint: int, wanted: WantedColumns
    ) -> list[bytes | None] | None:
        """Lock and read keys (ascending) at this node's own store, if nothing is in their way.  None: they need `read`."""
        if self._unlocking or len(self._noted) + len(keys) > PASSED_KEYS_MAX:
            return None
        start_ts = self.start_ts or ts
        if (values := local.lock(keys, ts, self.attempt, start_ts, mode, savepoint, wanted)) is not None:
            self.start_ts = start_ts
            self._note(keys, mode, savepoint)
        return values

    async def read(
        self,
        keys: Sequence[bytes],
        ts: Timestamp | None,
        wait: LockWait,
        timeout_s: float | None,
        mode: LockMode = LockMode.UPDATE,
        savepoint: int = 0,
        may_borrow: bool = False,
        earlier: Sequence[bytes] | None = None,
        wanted: WantedColumns = NO_LARGE_VALUES,
    ) -> LockedReadReply | NewerReply:
        """Lock and read the first keys (ascending) at `ts`, or at a fresh timestamp if None.

        timeout_s: limits the wait for other holders in each request.  savepoint: the latest that is kept.
        may_borrow: a recent timestamp will do (rule 53).  earlier: as in LockedReadRequest.  Raises RowLockedError, DeadlockError, KvError.
        """
        if len(keys) >= LOCKED_KEYS_MAX:
            await turn()  # this node's own store answers without a wait
        if ts is not None and len(keys) > 1 and not self._is_contended and len(groups := self._groups_of_round(keys)) > 1:
            await self._before_locking(ts)
            if (reply := await self._lock_free(groups, ts, wait, mode, savepoint, wanted)).values:
                return reply
        return (await self._lock_first(keys, ts, wait, timeout_s, mode, savepoint, (), (), may_borrow, earlier, wanted))[1]

    def _groups_of_round(self, keys: Sequence[bytes]) -> Groups[bytes]:
        """Return the first keys by range, as far as one round may ask for them; none if this node serves them all.

        A release takes all locks of the attempt in a range, so the round ends before a further range in which it has some.
        """
        router = self._sender.router
        first = router.cache.lookup(keys[0])
        if first is None or keys[-1] < first.end_key:
            return []
        groups = (router.cached_groups(keys[:LOCKED_KEYS_MAX]) or [])[:RANGES_AT_ONCE]
        noted = self.noted_keys()
        groups[1:] = takewhile(lambda group: not any(map(group[0].desc.span.contains, noted)), groups[1:])
        return [] if all(self._sender.is_led_locally(entry) for entry, _ in groups) else groups

    async def _lock_free(
        self, groups: Groups[bytes], ts: Timestamp, wait: LockWait, mode: LockMode, savepoint: int, wanted: WantedColumns
    ) -> LockedReadReply:
        """Lock and read keys in several ranges at once, without a wait for other holders.  Return the first keys that this has read."""
        assert self.start_ts is not None
        wait = wait if wait is LockWait.SKIP else LockWait.NOWAIT
        if self._heartbeats.unlocking and mode is _UPDATE:
            await self._heartbeats.wait_released([key for _, group in groups for key in group])
        asks, firsts = [], []
        for entry, group in groups:
            request = LockedReadRequest(
                entry.desc.range_id, group, ts, self.attempt, self.start_ts, wait, True, WAIT_S, True, mode, savepoint, wanted=wanted
            )
            if not self._note_range(entry, group, mode, savepoint):
                request = replace(request, is_noted=False)
            firsts.append(self._sender.router.begin_at(entry, request, max(self._sender.budget_s, 2 * WAIT_S)))
            asks.append(partial(self._ask_unless_refused, entry, request, firsts[-1]))
        try:
            replies = await run_all(asks, are_begun=all(firsts[1:]))
        except trio.Cancelled:
            abandon(firsts)
            raise
        values: list[bytes | None] = []
        locked: list[bool] = []
        for number, ((_, group), reply) in enumerate(zip(groups, replies), 1):
            if isinstance(reply, KvError) and not isinstance(reply.detail, RangeKeyMismatch):
                raise reply
            if isinstance(reply, LockedReadReply):
                values += reply.values
                locked += reply.locked
            if not isinstance(reply, LockedReadReply) or len(reply.values) < len(group):
                self._is_contended = True
                behind = [key for _, later in groups[number:] for key in later]
                self._unlocking.append(self._heartbeats.unlock_after(self.attempt, behind, None))
                break
        return LockedReadReply(ts, tuple(values), tuple(locked))

    async def _ask_unless_refused(self, entry: CachedRange, request: LockedReadRequest, first: FirstTry | None) -> Reply | None:
        try:
            return await self._ask(entry, request, None, first)
        except RowLockedError:
            return None

    async def lock(self, modes: Mapping[bytes, LockMode], wait: LockWait, timeout_s: float | None, savepoint: int) -> set[bytes]:
        """Lock keys, each in its mode, without reading them.  Return the keys that were skipped.  Raises as `read` does."""
        keys, skipped = sorted(modes), set[bytes]()
        done = 0
        while done < len(keys):
            part = keys[done : done + LOCKED_KEYS_MAX]
            ts = self.start_ts or await self._sender.fresh()
            wanted = [modes[key] for key in part]
            count, reply = await self._lock_first(part, ts, wait, timeout_s, LockMode.UPDATE, savepoint, wanted, is_reading=False)
            if isinstance(reply, LockedReadReply):
                skipped.update(key for key, is_locked in zip(part, reply.locked) if not is_locked)
            done += count
        return skipped

    async def lock_many(
        self, keys: Sequence[bytes], ts: Timestamp, wait: LockWait, timeout_s: float | None, mode: LockMode, savepoint: int
    ) -> Timestamp | None:
        """Lock many keys (ascending) without reading them.  Raises as `read` does.

        Return their newest version, if it lies above `ts`, else some lower timestamp.  Return None if the caller must read them instead.
        """
        done, newest, size = 0, MIN_TIMESTAMP, 1
        while done < len(keys):
            awaited, further = keys[done : done + size], keys[done + size : done + size + FURTHER_KEYS_MAX]
            count, reply = await self._lock_first(awaited, ts, wait, timeout_s, mode, savepoint, (mode,) * len(awaited), further)
            if not isinstance(reply, LockedReadReply) or reply.newest is None:
                return None
            done, newest = done + count + reply.further, max(newest, reply.newest)
            # An awaited key costs as much as a hundred further ones.
            size = AWAITED_KEYS if reply.further < AWAITED_KEYS else 1
            if ts == self.final_ts and newest > ts:
                return None
            await turn()
        return newest

    async def _lock_first(
        self,
        keys: Sequence[bytes],
        ts: Timestamp | None,
        wait: LockWait,
        timeout_s: float | None,
        mode: LockMode,
        savepoint: int,
        write_modes: Sequence[LockMode],
        further: Sequence[bytes] = (),
        may_borrow: bool = False,
        earlier: Sequence[bytes] | None = None,
        wanted: WantedColumns = NO_LARGE_VALUES,
        *,
        is_reading: bool = True,
    ) -> tuple[int, LockedReadReply | NewerReply]:
        if self._unlocking or self.start_ts is None:
            await self._before_locking(ts)
        assert self.start_ts is not None
        router, oracle = self._sender.router, self._sender.oracle
        for _ in range(CUTS_MAX):
            entry = router.cache.lookup(keys[0]) or await router.lookup(keys[0])
            group = tuple(keys[: min(bisect_left(keys, entry.end_key), LOCKED_KEYS_MAX)])
            # Keys in more than two ranges take a timestamp, with which one round locks all further ranges.
            is_borrowing = may_borrow and (len(group) == len(keys) or len(router.cached_groups(keys[:LOCKED_KEYS_MAX]) or ()) == 2)
            is_borrowing = is_borrowing and (entry.leaseholder is None or entry.leaseholder != oracle.store_id)
            self.is_large = self.is_large or bool(further)
            request = LockedReadRequest(
                entry.desc.range_id,
                group,
                ts,
                self.attempt,
                self.start_ts,
                wait=LockWait.NOWAIT if wait is LockWait.IF_PRESENT else wait,
                holds_locks=self.holds_any,
                wait_s=WAIT_S,
                may_cut=True,
                mode=mode,
                savepoint=savepoint,
                write_modes=tuple(write_modes[: len(group)]),
                further=tuple(further[: bisect_left(further, entry.end_key)]) if further else (),
                known_ts=oracle.recent() if is_borrowing else None,
                waits_if_present=wait is LockWait.IF_PRESENT,
                earlier=None if earlier is None else self._at_node_of(entry, earlier),
                is_noted=self._note_range(entry, group, mode, savepoint),
                fails_if_newer=ts is not None and ts == self.final_ts and mode is not _KEY_SHARE and is_reading,
                wanted=wanted,
            )
            try:
                reply = await self._ask(entry, request, timeout_s)
            except KvError as error:
                if isinstance(error.detail, RangeKeyMismatch):
                    continue
                raise
            assert isinstance(reply, LockedReadReply | NewerReply)
            return len(reply.values if isinstance(reply, LockedReadReply) else group), reply
        raise RowLockedError("the range was split too often", keys[0], is_late=True)

    def _at_node_of(self, entry: CachedRange, keys: Sequence[bytes]) -> EarlierReads | None:
        """Return keys (ascending) by range, if the leaseholder of a range has them all."""
        groups = self._sender.router.cached_groups(keys)
        near = tuple([(other.desc.range_id, some) for other, some in groups or () if other.leaseholder == entry.leaseholder])
        return near if groups is not None and len(near) == len(groups) else None

    async def _before_locking(self, ts: Timestamp | None) -> None:
        if self._unlocking:
            for is_done in self._unlocking:
                await is_done.wait()
            self._unlocking = []
        if self.start_ts is None:
            latest = self._sender.oracle.latest
            self.start_ts = ts or (latest if latest > MIN_TIMESTAMP else await self._sender.fresh())

    def _note(self, keys: Sequence[bytes], mode: LockMode, savepoint: int) -> None:
        """Note that the attempt asks for locks on some keys."""
        if not self._noted:
            self._heartbeats.start(self)
        self._noted |= dict.fromkeys(keys)
        if mode is not _KEY_SHARE:
            self._strong.update(keys)
        if mode is not _UPDATE:
            self.has_weaker = True
        if savepoint > self.savepoint:
            self.savepoint = savepoint

    def _note_range(self, entry: CachedRange, keys: Sequence[bytes], mode: LockMode, savepoint: int) -> bool:
        """Do the same for keys (ascending) of a range, unless it has noted enough of them.  Return whether they are noted."""
        count = 0
        if len(self._noted) + len(keys) > PASSED_KEYS_MAX:
            range_id, first_keys = entry.desc.range_id, islice(self._noted, PASSED_KEYS_MAX)
            count, lowest = self._counts_by_range.get(range_id) or (len(entry.keys_among(sorted(first_keys))), keys[0])
            self._counts_by_range[range_id] = count + len(set(keys).difference(self._noted)), min(lowest, keys[0])
        is_noted = count < PASSED_KEYS_MAX or all(map(self._noted.__contains__, keys))
        self.is_large = self.is_large or not is_noted
        self._note(keys if is_noted else (), mode, savepoint)
        return is_noted

    def noted_keys(self) -> list[bytes]:
        """Return keys (ascending) of all ranges in which the attempt may hold locks, also if these were split."""
        return self.keys_besides(())

    def keys_besides(self, written: Container[bytes]) -> list[bytes]:
        """Return the noted keys (ascending) that are not written.  The outcome of a commit follows only written keys through a split."""
        keys = {*self._noted, *[lowest for _, lowest in self._counts_by_range.values()]} if self._counts_by_range else self._noted
        return sorted(filterfalse(written.__contains__, keys))

    async def _ask(self, entry: CachedRange, request: LockedReadRequest, timeout_s: float | None, first: FirstTry | None = None) -> Reply:
        router, key = self._sender.router, request.keys[0]
        # Only the time in the leaseholder's queue counts, and not that of messages or of the search for a leaseholder.
        left_s = math.inf if timeout_s is None else timeout_s
        if self._heartbeats.unlocking and not first and request.mode is _UPDATE and (timeout_s or request.wait is not LockWait.WAIT):
            await self._heartbeats.wait_released(request.keys)

        deadline_s = max(self._sender.budget_s, 2 * WAIT_S)
        first = first or router.begin_at(entry, request if left_s >= WAIT_S else replace(request, wait_s=left_s), deadline_s)

        def make(desc: RangeDescriptor) -> LockedReadRequest:
            if left_s >= WAIT_S and desc.range_id == request.range_id:
                return request
            return replace(request, range_id=desc.range_id, wait_s=min(WAIT_S, left_s))

        while True:
            try:
                # A wait for another transaction must not cost budget, which is for ranges that do not answer.  So only the rest counts.
                due = self._sender.now() + WAIT_S
                reply = await router.send(key, make, deadline_s=deadline_s, first=first)
                if self._sender.now() > due:
                    self._sender.count_wait(due)
                return reply
            except KvError as error:
                if not isinstance(error.detail, LockNotAvailable):
                    raise
                if self.confirm_intents is not None:
                    await self.confirm_intents()  # else the row may be one that the attempt has written, and lost (rule 68)
                if error.detail.is_deadlock:
                    raise DeadlockError("it waited for a lock of a transaction that waited for this one", error.detail.key) from error
                is_waiting, left_s, first = request.wait is LockWait.WAIT, left_s - WAIT_S, None
                if not is_waiting or left_s <= 0:
                    raise RowLockedError("locked by another transaction", error.detail.key, is_late=is_waiting) from error

    def unlock_after(self, savepoint: int) -> None:
        """Release the locks that were taken after a savepoint, in the background."""
        if self._noted and self.savepoint >= savepoint:
            self.granted.clear()
            self.savepoint = savepoint - 1
            self._unlocking.append(self._heartbeats.unlock_after(self.attempt, self.noted_keys(), savepoint))

    async def unlock_keys(self, keys: Sequence[bytes], savepoint: int) -> None:
        """Release the locks that were taken on some keys (ascending) after a savepoint."""
        for key in keys:
            self.granted.pop(key, None)
        await self._heartbeats.unlock_keys(self.attempt, keys, savepoint)

    def note_release(self, is_done: trio.Event) -> None:
        """Let `wait_released` also wait for an event."""
        self._unlocking.append(is_done)

    async def wait_released(self) -> None:
        """Wait for the releases under way, so that the client's next NOWAIT or SKIP LOCKED finds the rows free.  It is not cancelled."""
        if self._unlocking:
            with spending(Purpose.REMOTE):
                with trio.move_on_after(RELEASE_WAIT_S, shield=True):
                    for is_done in self._unlocking:
                        await is_done.wait()
                    self._unlocking = []

    def announce_commit(self, written: Collection[bytes], ts: Timestamp) -> None:
        """Tell the written ranges in which it has locks of its commit, so that they pass these on before the clean-up (rule 52)."""
        router, noted, unwritten = self._sender.router, self.noted_keys(), self.keys_besides(written)
        if (groups := router.cached_groups(sorted(written))) is None and unwritten:
            self._unlock_unless_answered(unwritten, None)
        for entry, _ in groups or ():
            keys = entry.keys_among(unwritten)
            if entry.keys_among(noted):
                request = UnlockRequest(entry.desc.range_id, (self.attempt,), commit_ts=ts, last_key=max(keys, default=b""))
                # Nobody waits for the reply.  If the request fails, the clean-up still reaches the ranges of the written keys.
                if not keys:
                    router.tell(entry, request)
                elif (first := router.begin_at(entry, request, SEND_TIMEOUT_S)) is None:
                    self._unlock_unless_answered(keys, None)
                elif isinstance(first.answer, Pending):
                    first.answer.when_settled(partial(self._unlock_unless_answered, keys))

    def _unlock_unless_answered(self, keys: Sequence[bytes], answer: Pending[Reply] | None) -> None:
        if answer is None or answer.peek() is None:
            self._heartbeats.unlock_after(self.attempt, keys, None)

    def keys_outside(self, written: Collection[bytes]) -> list[bytes]:
        """Return the noted keys (ascending) outside the ranges of some written keys."""
        if not (others := self.keys_besides(written)):
            return others
        lookup, ascending = self._sender.router.cache.lookup, sorted(written)
        return [key for key in others if (entry := lookup(key)) is None or not entry.keys_among(ascending)]

    def end(self, unreleased: Sequence[bytes] | None = None) -> None:
        """Release all locks.  unreleased: after a commit, the noted keys (ascending) whose locks its outcome does not release."""
        if not self._noted:
            return
        keys = self.noted_keys() if unreleased is None else unreleased
        self._noted, self._counts_by_range, self.granted = {}, {}, {}
        for key, released in self._heartbeats.end(self, keys).items():
            # A write shall not take longer because its foreign keys have locked parents.
            if released not in self._unlocking and (unreleased is None or self.is_large or key in self._strong):
                self._unlocking.append(released)
