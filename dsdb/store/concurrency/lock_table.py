"""The lock table of one range: which attempts hold which keys in which mode, and which claims wait for them (rules 30 and 41).

    claim ─▶ its keys in ascending order, one after the other
             a holder was silent for too long                          ─▶ take the lock from it
             no holder conflicts, and no claim ahead in the queue does ─▶ lock it
             else   WAIT: queue  ·  NOWAIT: refuse the claim  ·  SKIP: leave the key out
    release(attempt) ─▶ each of its keys to the claims in its queue that no longer conflict

Queues are ordered by the start of the *transactions* (start_ts, then attempt), not of the claims.  So a transaction keeps its place when it
restarts or claims again, and none starves as long as all transactions end.  Three kinds of claims heed only holders, and pass the queue:
those that strengthen a lock, those that do not wait, and those whose place in the queue would close a cycle of waits (`let_pass`).

Invariants:
- The holders of a key do not conflict, and a key has a queue only while it has a holder.
- A live holder loses a lock only if the table is full and no attempt has more locks than it, or to the writer of an intent on the key.
- Locks are advisory: correctness never depends on them.  A holder is not even notified when it loses one.
- A key in a pack (`PackedLocks`) gets an ordinary lock as well, before any other attempt is refused it or waits for it.
- Memory is bounded by `locks_max` and `packed_bytes_max`.  The caller limits the waiting claims (`waiting`).

Not here: deadlocks (`wait_graph`); reads under the locks, deadlines, the lease (`requests/locks`).  Time is an argument.
"""

import math
import sys
from bisect import bisect_left, bisect_right, insort
from collections import deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from enum import Enum
from heapq import nsmallest
from itertools import islice
from typing import NamedTuple

import msgspec

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Rank
from dsdb.kv.lock_requests import NO_SAVEPOINT, PASSED_KEYS_MAX, LockMode, LockWait, PassedLock, mode_of_write
from dsdb.kv.packed_keys import PackedKeys
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.wait_graph import Blockers

DROPPED_SHARE = 64
"""A full table drops one in so many of its locks at a time, because the search for the largest holder takes long."""
PASSED_BYTES_MAX = 256 * 1024
"""Keys of the locks that one range passes on."""
_EXCLUSIVE = LockMode.UPDATE
"""Two modes conflict if they add up to this one or more."""
SEARCHED_KEYS_MAX = 64
"""So many keys are searched one by one in a pack.  For more it is quicker to unpack it."""


class Pack(NamedTuple):
    """Locks of one attempt, in one mode.  savepoint: the attempt's latest when it took them."""

    keys: PackedKeys
    rank: Rank
    mode: LockMode
    savepoint: int
    taken_at: float


class PackedLocks:
    """The locks that large statements have taken in one range, thousands at a time (rule 41).

    They have no queues.  When another attempt asks for one of the keys, the lock table first makes an ordinary lock of it.

    Invariant: the keys take at most `bytes_max`.  Beyond that the largest holder loses its oldest ones.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = 0
        self.of: dict[AttemptId, list[Pack]] = {}
        """Attempt → its packs, the oldest first.  Holds no empty lists."""
        self.count = 0
        """Keys in all packs."""
        self.dropped = 0
        """Keys dropped so far because of the limit."""

    def add(self, attempt: AttemptId, pack: Pack) -> None:
        """Add a pack, unless the attempt has one for the same keys that is at least as strong."""
        packs = self.of.setdefault(attempt, [])
        same_bounds = [each for each in packs if (each.keys.first, each.keys.last) == (pack.keys.first, pack.keys.last)]
        if any(each.mode >= pack.mode and each.keys.unpacked() == pack.keys.unpacked() for each in same_bounds):
            return
        packs.append(pack)
        self._bytes, self.count = self._bytes + pack.keys.size_bytes, self.count + len(pack.keys)
        while self._bytes > self._bytes_max:
            largest = max(self.of, key=lambda each: len(self.of[each]))
            self.dropped += len(self.of[largest][0].keys)
            self._keep(largest, self.of[largest][1:])

    def release_after(self, attempt: AttemptId, savepoint: int) -> None:
        """Release the packs that an attempt has taken after a savepoint; after 0, all."""
        if attempt in self.of:
            self._keep(attempt, [pack for pack in self.of[attempt] if pack.savepoint < savepoint])

    def clip(self, end: bytes) -> None:
        """Release the keys at and above `end`."""
        for attempt, packs in list(self.of.items()):
            kept = [pack for pack in packs if pack.keys.first < end]
            for place, pack in enumerate(kept):
                if pack.keys.last >= end:
                    kept[place] = pack._replace(keys=PackedKeys([key for key in pack.keys.unpacked() if key < end]))
            self._keep(attempt, kept)

    def _keep(self, attempt: AttemptId, packs: list[Pack]) -> None:
        for sign, some in ((-1, self.of.pop(attempt)), (1, packs)):
            self._bytes += sign * sum(pack.keys.size_bytes for pack in some)
            self.count += sign * sum(len(pack.keys) for pack in some)
        if packs:
            self.of[attempt] = packs

    def of_others_in(self, attempt: AttemptId | None, span: Span) -> Iterator[Pack]:
        """Yield the packs of other attempts whose bounds overlap a span."""
        start, end = span
        for other, packs in self.of.items():
            if other != attempt:
                yield from [pack for pack in packs if pack.keys.first < end and pack.keys.last >= start]


def held_among(pack: Pack, keys: Sequence[bytes]) -> list[bytes]:
    """Return those of some keys (ascending) that are in a pack."""
    near = keys[bisect_left(keys, pack.keys.first) : bisect_right(keys, pack.keys.last)]
    held = pack.keys if len(near) <= SEARCHED_KEYS_MAX else set(pack.keys.unpacked())
    return [key for key in near if key in held]


class ClaimState(Enum):
    """State of a claim; only WAITING ever changes."""

    WAITING = "waiting"
    GRANTED = "granted"
    REFUSED = "refused"
    """Another attempt holds one of the keys (`LockClaim.key`)."""
    DROPPED = "dropped"
    """The lease ended, the range was split, or the attempt gave up: check again."""


class LockEntry(NamedTuple):
    """A lock of one holder, as shown to users."""

    key: bytes
    attempt: AttemptId
    mode: LockMode
    since: float
    """When it was locked, by the store's clock."""
    waiting: tuple[tuple[AttemptId, LockMode], ...]
    """The claims that wait for the key, in the order of its queue."""

    @property
    def waiters(self) -> int:
        """The number of waiting claims."""
        return len(self.waiting)


class Hold(msgspec.Struct, frozen=True, gc=False):
    """The lock of one attempt on one key."""

    rank: Rank
    mode: LockMode
    savepoint: int
    """The attempt's latest savepoint when it took the lock in this mode."""
    taken_at: float
    weaker: "Hold | None"
    """The lock that this one has strengthened."""
    is_noted: bool = False
    """The gateway would find it on the right side of a split."""


class LockClaim:
    """A request for locks: the locks that it has, and the one that it waits for."""

    __slots__ = (
        "attempt",
        "heard_at",
        "is_noted",
        "keys",
        "locked",
        "may_pass",
        "modes",
        "on_change",
        "rank",
        "savepoint",
        "state",
        "taken",
        "wait",
        "watches_holders",
        "written",
    )

    def __init__(
        self,
        attempt: AttemptId,
        start_ts: Timestamp,
        keys: Sequence[bytes],
        modes: Sequence[LockMode],
        wait: LockWait = LockWait.WAIT,
        *,
        savepoint: int = 0,
    ) -> None:
        self.attempt = attempt
        self.rank = (start_ts, attempt)
        """Orders transactions by age; the lowest is the oldest."""
        self.keys = keys
        """Ascending."""
        self.modes = modes
        """One for each key."""
        self.wait = wait
        self.savepoint = savepoint
        self.heard_at = 0.0
        """When it began, or when its attempt last sent a heartbeat."""
        self.is_noted = False
        """Its gateway has noted the keys."""
        self.watches_holders = False
        """`on_change` is also called when the awaited key goes to another claim."""
        self.written: Container[bytes] = ()
        """Keys on which its attempt has intents."""
        self.may_pass = False
        """It passes the queue of the key that it waits for."""
        self.locked: list[bool] = []
        """For each key that it is done with, whether it is locked."""
        self.taken: dict[bytes, Hold] = {}
        """The locks that it has taken or strengthened."""
        self.state = ClaimState.WAITING
        self.on_change: Callable[[], None] | None = None
        """Called when the state is no longer WAITING, or the claim waits for another key or only for its turn."""

    @property
    def key(self) -> bytes:
        """The key that it locks next, waits for, or was refused."""
        return self.keys[len(self.locked)]

    @property
    def mode(self) -> LockMode:
        """The mode for `key`."""
        return self.modes[len(self.locked)]

    def __lt__(self, other: "LockClaim") -> bool:
        return self.rank < other.rank


class LockTable:
    """The locks of one range at its leaseholder."""

    def __init__(
        self, *, silence_max_s: float, locks_max: int, packed_bytes_max: int = 0, is_orphaned: Callable[[AttemptId], bool] = lambda _: False
    ) -> None:
        """is_orphaned: tells whether the gateway of an attempt has restarted.  Such an attempt counts as silent at once."""
        self._is_orphaned = is_orphaned
        self._packed = PackedLocks(packed_bytes_max)
        self._silence_max_s = silence_max_s
        self._locks_max = locks_max
        self._holders: dict[bytes, tuple[AttemptId, ...]] = {}
        """Key → its holders.  Holds no empty tuples."""
        self._holds_of: dict[AttemptId, dict[bytes, Hold]] = {}
        """Attempt → its locks, in the order in which it took them."""
        self._count = 0
        """Locks of all attempts."""
        self._queues: dict[bytes, list[LockClaim]] = {}
        """Key → claims that wait for it, oldest transaction first.  Holds no empty lists."""
        self._claims_of: dict[AttemptId, list[LockClaim]] = {}
        """Attempt → its waiting claims."""
        self._heard_at: dict[AttemptId, float] = {}
        """Attempt with locks → when it last sent a request or a heartbeat."""
        self._sweep_at = 0.0
        """When to look next for silent attempts, even if no claim waits."""
        self._changed: deque[bytes] = deque()
        """Keys whose queues may have claims that can go on."""
        self.waiting = 0
        """Number of waiting claims."""
        self.abandoned = 0
        """Locks taken from silent holders so far."""
        self._dropped = 0

    def __len__(self) -> int:
        return self._count + self._packed.count

    @property
    def dropped(self) -> int:
        """Locks dropped so far because the table was full."""
        return self._dropped + self._packed.dropped

    # ---- Claiming ----

    def claim(self, claim: LockClaim, now: float) -> LockClaim:
        """Begin a new claim, and return it.  If its state is WAITING, set `on_change` to learn when that changes."""
        self.waiting += 1
        claim.heard_at = now
        self.heartbeat(claim.attempt, now)
        if now >= self._sweep_at:
            self._sweep(now)
        self._advance(claim, now)
        self._pass_on(now)
        return claim

    def lock_free(self, keys: Sequence[bytes], hold: Hold) -> None:
        """Lock keys that are free (`is_free_for`), and so need no claim."""
        now, attempt, holds = hold.taken_at, hold.rank[1], dict.fromkeys(keys, hold)
        if holds and (count := self._count + len(holds)) <= self._locks_max and self._holders.keys().isdisjoint(keys):
            self._holders |= dict.fromkeys(keys, (attempt,))
            self._holds_of.setdefault(attempt, {}).update(holds)
            self._count, self._heard_at[attempt] = count, now
        else:
            for key in keys:
                self._lock_key(key, hold)
        if now >= self._sweep_at:
            self._sweep(now)
        if self._changed:
            self._pass_on(now)

    def _sweep(self, now: float) -> None:
        self._sweep_at = now + self._silence_max_s
        self._take_from_silent(list(self._heard_at), now)

    def _advance(self, claim: LockClaim, now: float) -> None:
        """Lock the next keys of a claim, up to the first that it must wait for."""
        while len(claim.locked) < len(claim.keys):
            key = claim.key
            if self._packed.of:
                self._unpack(claim.attempt, key)
            if key in self._holders:
                self._take_from_silent(self._holders[key], now)
                if key in claim.written:
                    self._take_for_writer(claim.attempt, key)
            if (key not in self._holders and key not in self._queues) or not self.blockers(claim).parties:
                self._lock(claim, now)
            elif claim.wait is LockWait.WAIT:
                self._queue(claim)
                return
            elif claim.wait is LockWait.NOWAIT:
                self._end(claim, ClaimState.REFUSED)
                self._give_back(claim, list(claim.taken))
                return
            else:
                claim.locked.append(False)
        self._end(claim, ClaimState.GRANTED)

    def _take_for_writer(self, writer: AttemptId, key: bytes) -> None:
        """Take a key from those who have locked it behind an intent.  They only wait for its writer, unless they share the key."""
        for attempt in self._holders.get(key, ()):
            hold: Hold | None = self._holds_of[attempt][key]
            while attempt != writer and hold is not None and hold.mode > LockMode.KEY_SHARE:
                hold = hold.weaker
                self._weaken(attempt, key, hold)

    def _unpack(self, asker: AttemptId, key: bytes) -> None:
        """Give ordinary locks on a key to the other attempts that have it in packs, unless they have lost them there."""
        for pack in self._packed.of_others_in(asker, Span(key, key_after(key))):
            attempt = pack.rank[1]
            if key in pack.keys and not self._conflicting(attempt, key, pack.mode):
                self._hold(key, Hold(pack.rank, pack.mode, pack.savepoint, pack.taken_at, None))

    def lock_further(self, claim: LockClaim, keys: Sequence[bytes], mode: LockMode, now: float) -> None:
        """Add keys (ascending) to a granted claim, in little memory.  They must be free (`count_free`)."""
        self._packed.add(claim.attempt, Pack(PackedKeys(keys), claim.rank, mode, claim.savepoint, now))
        self._heard_at[claim.attempt] = now

    def count_free(self, attempt: AttemptId, keys: Sequence[bytes], mode: LockMode) -> int:
        """Return how many of the first keys (ascending) an attempt could lock without a wait."""
        taken = [key for key in self._holders.keys() & keys if not self._is_free(attempt, key, mode)]
        for pack in self._packed.of_others_in(attempt, Span(keys[0], key_after(keys[-1]))):
            taken += held_among(pack, keys)[:1] if pack.mode + mode >= _EXCLUSIVE else ()
        return bisect_left(keys, min(taken)) if taken else len(keys)

    def count_waiting(self, keys: Sequence[bytes]) -> int:
        """Return how many claims wait for one of these keys."""
        return sum(len(self._queues[key]) for key in self._queues.keys() & keys)

    def blockers(self, claim: LockClaim) -> Blockers:
        """Return the holders that conflict with a claim at its next key; without any, the conflicting claims ahead of it."""
        if claim.state is not ClaimState.WAITING:
            return Blockers(())
        key, mode = claim.key, claim.mode
        if holders := self._conflicting(claim.attempt, key, mode):
            return Blockers(tuple(holders))
        if self._passes_queue(claim):
            return Blockers(())
        ahead = [other for other in self._queues.get(key, ()) if other.rank < claim.rank and other.mode + mode >= _EXCLUSIVE]
        return Blockers(tuple([other.attempt for other in ahead]), is_soft=True)

    def _conflicting(self, attempt: AttemptId, key: bytes, mode: LockMode) -> list[AttemptId]:
        holds_of = self._holds_of
        return [other for other in self._holders.get(key, ()) if other != attempt and holds_of[other][key].mode + mode >= _EXCLUSIVE]

    def _passes_queue(self, claim: LockClaim) -> bool:
        holders = self._holders.get(claim.key, ())
        return bool(holders) and (claim.may_pass or claim.wait is not LockWait.WAIT or claim.attempt in holders)

    def _lock(self, claim: LockClaim, now: float) -> None:
        """Give a claim its next key, for which nothing conflicts."""
        key = claim.key
        if (hold := self._lock_key(key, Hold(claim.rank, claim.mode, claim.savepoint, now, None, claim.is_noted))) is not None:
            claim.taken[key] = hold
        # A grant is no sign of life: the gateway may have died while the claim waited.
        self._heard_at[claim.attempt] = claim.heard_at
        claim.may_pass = False
        claim.locked.append(True)

    def _lock_key(self, key: bytes, hold: Hold) -> Hold | None:
        """Do as `_hold` for an attempt that has just asked, and make room first."""
        attempt = hold.rank[1]
        if self._count >= self._locks_max and attempt not in self._holders.get(key, ()):
            self._drop_some()
        self._heard_at[attempt] = hold.taken_at
        return self._hold(key, hold)

    def _hold(self, key: bytes, hold: Hold) -> Hold | None:
        """Record a lock and return it, unless its attempt has one on the key that is at least as strong."""
        attempt = hold.rank[1]
        holds = self._holds_of.setdefault(attempt, {})
        own = holds.get(key)
        if own is None:
            self._holders[key] = (*self._holders.get(key, ()), attempt)
            self._count += 1
        elif own.mode >= hold.mode:
            return None
        holds[key] = hold = hold if own is None else msgspec.structs.replace(hold, weaker=own)
        return hold

    def _drop_some(self) -> None:
        """Make room at the cost of the attempt with the most locks.

        It loses its first ones that no claim waits for.  A large writer has flushed these rows by now, and their intents stand for locks.
        """
        attempt = max(self._holds_of, key=lambda each: len(self._holds_of[each]))
        holds = self._holds_of[attempt]
        unwanted = list(islice((key for key in holds if key not in self._queues), self._locks_max // DROPPED_SHARE + 1))
        for key in unwanted or [next(iter(holds))]:
            self._dropped += 1
            self._weaken(attempt, key, None)

    def _queue(self, claim: LockClaim) -> None:
        key = claim.key
        insort(self._queues.setdefault(key, []), claim)
        self._claims_of.setdefault(claim.attempt, []).append(claim)
        if claim.on_change is not None:
            claim.on_change()

    def let_pass(self, claim: LockClaim, now: float) -> None:
        """Let a waiting claim pass the claims ahead of it."""
        claim.may_pass = True
        self._changed.append(claim.key)
        self._pass_on(now)

    def _end(self, claim: LockClaim, state: ClaimState) -> None:
        assert claim.state is ClaimState.WAITING, f"a claim of {claim.attempt.hex()} that is {claim.state}"
        claim.state = state
        self.waiting -= 1
        if claim.on_change is not None:
            claim.on_change()

    def is_free_for(self, attempt: AttemptId, keys: Sequence[bytes], mode: LockMode) -> bool:
        """Return whether an attempt could lock all these keys at once, without passing a queue."""
        if self._packed.of:
            return self.count_free(attempt, keys, mode) == len(keys)
        return self._holders.keys().isdisjoint(keys) or all(self._is_free(attempt, key, mode) for key in keys if key in self._holders)

    def _is_free(self, attempt: AttemptId, key: bytes, mode: LockMode) -> bool:
        return not self._conflicting(attempt, key, mode) and (key not in self._queues or attempt in self._holders[key])

    def locked_keys(self, attempt: AttemptId, keys: Sequence[bytes], values: Iterable[bytes | None]) -> list[bytes]:
        """Return the keys that an attempt must not write, because of the locks of others."""
        packed: set[bytes] = set()
        if self._packed.of and (ordered := sorted(keys)):
            # No pack has the mode KEY SHARE, so each conflicts with every write.
            for pack in self._packed.of_others_in(attempt, Span(ordered[0], key_after(ordered[-1]))):
                packed.update(held_among(pack, ordered))
        if not packed and {None, (attempt,)}.issuperset(map(self._holders.get, keys)):
            return []
        return [
            key
            for key, value in zip(keys, values)
            if key in packed or (key in self._holders and self._conflicting(attempt, key, mode_of_write(value)))
        ]

    def has_all(self, attempt: AttemptId, keys: Sequence[bytes]) -> bool:
        """Return whether an attempt has locks on all these keys (ascending)."""
        packed = {key for pack in self._packed.of.get(attempt, ()) for key in held_among(pack, keys)}
        return all(key in packed or key in self._holds_of.get(attempt, ()) for key in keys)

    def has_others_in(self, attempt: AttemptId, span: Span) -> bool:
        """Return whether other attempts may have locks in a span."""
        if any(self._packed.of_others_in(attempt, span)):
            return True
        return any(span.contains(key) for other, holds in self._holds_of.items() if other != attempt for key in holds)

    def has_packs_in(self, span: Span) -> bool:
        """Return whether a large statement may have locks in a span."""
        return any(self._packed.of_others_in(None, span))

    # ---- Releasing ----

    def _weaken(self, attempt: AttemptId, key: bytes, hold: Hold | None) -> None:
        """Replace a lock by a weaker one, or by none.  Call `_pass_on` afterwards."""
        holds = self._holds_of[attempt]
        if hold is not None:
            holds[key] = hold
            if key in self._queues:
                self._changed.append(key)
            return
        del holds[key]
        self._free(attempt, (key,))
        if not holds:
            del self._holds_of[attempt]
            self._release_packs(attempt, NO_SAVEPOINT)

    def _free(self, attempt: AttemptId, keys: Collection[bytes]) -> None:
        """Remove an attempt from the holders of keys."""
        self._count -= len(keys)
        if self._queues:
            self._changed += [key for key in keys if key in self._queues]
        for key in keys:
            if len(holders := self._holders.pop(key)) > 1:
                self._holders[key] = tuple([other for other in holders if other != attempt])

    def _release_packs(self, attempt: AttemptId, savepoint: int) -> None:
        """Release the packs that an attempt has taken after a savepoint, and forget the attempt if it has no lock left."""
        self._packed.release_after(attempt, savepoint)
        if attempt not in self._holds_of and attempt not in self._packed.of:
            self._heard_at.pop(attempt, None)

    def _pass_on(self, now: float) -> None:
        """Let all claims go on that nothing blocks any more."""
        while self._changed:
            key = self._changed.popleft()
            ahead = -1  # the strongest mode that still waits; this one conflicts with none
            for claim in list(self._queues.get(key, ())):
                mode = claim.mode
                if self._conflicting(claim.attempt, key, mode):
                    ahead = max(ahead, mode)
                    if claim.watches_holders and claim.on_change is not None:
                        claim.on_change()
                elif ahead + mode < _EXCLUSIVE or self._passes_queue(claim):
                    self._leave_queue(claim)
                    self._lock(claim, now)
                    self._advance(claim, now)
                else:
                    ahead = max(ahead, mode)
                    if claim.on_change is not None:
                        claim.on_change()

    def release(self, attempt: AttemptId, now: float) -> None:
        """Release all locks of an attempt that has ended, and drop its waiting claims."""
        if attempt in self._packed.of:
            self._packed.release_after(attempt, 0)
        self._heard_at.pop(attempt, None)
        if attempt in self._holds_of:
            self._free(attempt, self._holds_of.pop(attempt))
        if attempt in self._claims_of:
            for claim in list(self._claims_of[attempt]):
                self._drop(claim)
        if self._changed:
            self._pass_on(now)

    def release_after(self, attempt: AttemptId, savepoint: int, now: float, keys: Sequence[bytes] = ()) -> None:
        """Return the locks of an attempt to what they were at a savepoint: those on some keys, or without keys all."""
        holds = self._holds_of.get(attempt, {})
        if not keys:
            self._release_packs(attempt, savepoint)
        for key in keys or list(holds):
            kept = hold = holds.get(key)
            while kept is not None and kept.savepoint >= savepoint:
                kept = kept.weaker
            if kept is not hold:
                self._weaken(attempt, key, kept)
        self._pass_on(now)

    def withdraw(self, claim: LockClaim, now: float) -> None:
        """Cancel a claim, and undo what it has locked."""
        if claim.state is ClaimState.WAITING:
            claim.on_change = None
            self._drop(claim)
        self._give_back(claim, list(claim.taken))
        self._pass_on(now)

    def leave_out(self, claim: LockClaim, keys: Iterable[bytes], now: float) -> None:
        """Undo what a granted claim has locked at some keys, as if it had skipped them."""
        skipped = dict.fromkeys(keys)
        claim.locked = [is_locked and key not in skipped for key, is_locked in zip(claim.keys, claim.locked)]
        self._give_back(claim, skipped)
        self._pass_on(now)

    def _give_back(self, claim: LockClaim, keys: Iterable[bytes]) -> None:
        for key in keys:
            hold = claim.taken.pop(key, None)
            if hold is not None and self._holds_of.get(claim.attempt, {}).get(key) is hold:
                self._weaken(claim.attempt, key, hold.weaker)

    def _drop(self, claim: LockClaim) -> None:
        # A holder that is as strong blocks all that the claim did.  Checking them anyway takes quadratic time when a crowd gives up.
        key = claim.key
        if all(self._holds_of[holder][key].mode < claim.mode for holder in self._holders.get(key, ())):
            self._changed.append(key)
        self._leave_queue(claim)
        self._end(claim, ClaimState.DROPPED)

    def _leave_queue(self, claim: LockClaim) -> None:
        queue, claims = self._queues[claim.key], self._claims_of[claim.attempt]
        queue.remove(claim)
        claims.remove(claim)
        if not queue:
            del self._queues[claim.key]
        if not claims:
            del self._claims_of[claim.attempt]

    # ---- Time, lease, splits ----

    def heartbeat(self, attempt: AttemptId, now: float) -> None:
        """Record a heartbeat of an attempt."""
        if attempt in self._heard_at:
            self._heard_at[attempt] = now
        for claim in self._claims_of.get(attempt, ()):
            claim.heard_at = now

    def expires_at(self, key: bytes) -> float:
        """Return when the first holder of a key will have been silent for too long."""
        return min([self._heard_at[holder] for holder in self._holders.get(key, ())], default=math.inf) + self._silence_max_s

    def expire(self, key: bytes, now: float) -> None:
        """Release the locks of those holders of a key that were silent for too long."""
        self._take_from_silent(self._holders.get(key, ()), now)
        self._pass_on(now)

    def expire_all(self, now: float) -> None:
        """Do the same for all keys, unless claims have done so lately."""
        if self._heard_at and now >= self._sweep_at:
            self._sweep(now)
            self._pass_on(now)

    def _take_from_silent(self, attempts: Iterable[AttemptId], now: float) -> None:
        for attempt in attempts:
            if now - self._heard_at[attempt] >= self._silence_max_s or self._is_orphaned(attempt):
                self._release_packs(attempt, 0)
                for key in list(self._holds_of.get(attempt, ())):
                    self.abandoned += 1
                    self._weaken(attempt, key, None)

    def clear(self) -> None:
        """Drop all locks and claims, because the lease has ended."""
        for claim in [claim for queue in self._queues.values() for claim in queue]:
            self._drop(claim)
        self._packed.clip(b"")
        self._holders.clear()
        self._holds_of.clear()
        self._heard_at.clear()
        self._changed.clear()
        self._count = 0

    def clip(self, end: bytes, now: float) -> None:
        """Drop keys at and above `end`, which now belong to another range."""
        self._packed.clip(end)
        for claim in [claim for queue in self._queues.values() for claim in queue if claim.keys[-1] >= end]:
            self._drop(claim)
        for key in [key for key in self._holders if key >= end]:
            for attempt in self._holders[key]:
                self._weaken(attempt, key, None)
        self._pass_on(now)

    def passed_on(self, start: bytes, ending: Container[AttemptId], now: float) -> tuple[PassedLock, ...]:
        """Return the locks at and above a key for the next leaseholder, each after those that it has strengthened.

        start: of the right side of a split; empty for the whole range.
        """
        found: list[PassedLock] = []
        size_bytes = 0
        hold: Hold | None
        for attempt, holds in self._holds_of.items():
            if attempt in ending:
                continue
            silent_s = now - self._heard_at[attempt]
            for key, hold in islice(holds.items(), PASSED_KEYS_MAX):
                while hold is not None and key >= start and size_bytes < PASSED_BYTES_MAX:
                    # Nobody would release a lock that a split takes away without the gateway's knowledge.
                    if hold.is_noted or not start:
                        found.append(PassedLock(key, attempt, hold.rank[0], hold.mode, hold.savepoint, silent_s, hold.is_noted))
                    hold, size_bytes = hold.weaker, size_bytes + len(key)
        return tuple(reversed(found))

    def take_over(self, locks: Iterable[PassedLock], now: float) -> None:
        """Add locks from the former leaseholder."""
        for lock in locks:
            if not self._conflicting(lock.attempt, lock.key, lock.mode):
                self._hold(lock.key, Hold((lock.start_ts, lock.attempt), lock.mode, lock.savepoint, now, None, lock.is_noted))
                self._heard_at[lock.attempt] = max(now - lock.silent_s, self._heard_at.get(lock.attempt, -math.inf))

    # ---- Views ----

    def entries(self, keys_max: int = sys.maxsize) -> list[LockEntry]:
        """Return the locks on the first `keys_max` keys, and all that claims wait for, in key order."""
        found = []
        for key in sorted({*nsmallest(keys_max, self._holders), *self._queues}):
            waiting = tuple([(claim.attempt, claim.mode) for claim in self._queues.get(key, ())])
            holds = [(attempt, self._holds_of[attempt][key]) for attempt in self._holders[key]]
            found += [LockEntry(key, attempt, hold.mode, hold.taken_at, waiting) for attempt, hold in holds]
        return found
