"""The lock table of one range: which attempt holds which keys, and which claims wait for them.

    claim ─▶ its keys in ascending order, one after the other
             free, or held by the same attempt         ─▶ lock it
             the holder was silent for too long        ─▶ take the lock from it
             the holder is younger, and we hold locks  ─▶ *wound* the holder: the key goes to the first claim in the queue
             else   WAIT: queue  ·  NOWAIT: refuse the claim  ·  SKIP: leave the key out
    release(attempt) ─▶ each of its keys to the first claim in its queue

Queues are ordered by the start of the *transactions* (start_ts, then attempt), not of the claims.  So a transaction keeps its place when it
restarts or claims again, and none starves as long as all transactions end.

Invariants:
- A key has at most one holder, and a queue only while it has a holder.
- There is no deadlock.  A transaction that holds locks waits only for older ones, because it wounds younger holders.  A transaction without
  locks blocks no one.  Ages are totally ordered, so waits never form a cycle, even across ranges.
- Locks are advisory: correctness never depends on them.  A holder is not even notified when it is wounded.
- Memory is bounded: above the limit the oldest locks are dropped.  The caller limits the waiting claims (`waiting`).

Not here: reads under the locks, deadlines, the lease (`requests/lock_request_server`).  Time is an argument.
"""

from bisect import insort
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import NamedTuple

from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LockWait
from dsdb.storage.timestamp import Timestamp


class ClaimState(Enum):
    """State of a claim; only WAITING ever changes."""

    WAITING = "waiting"
    GRANTED = "granted"
    REFUSED = "refused"
    """Another attempt holds one of the keys (`LockClaim.refused`)."""
    DROPPED = "dropped"
    """The lease ended, the range was split, or the attempt gave up: check again."""


class LockEntry(NamedTuple):
    """A lock as shown to users."""

    key: bytes
    attempt: AttemptId
    since: float
    """When it was locked, by the store's clock."""
    waiting: tuple[AttemptId, ...]
    """The attempts that wait for it, in the order of its queue."""

    @property
    def waiters(self) -> int:
        """The number of waiting claims."""
        return len(self.waiting)


class _Held:
    """A lock that is held."""

    __slots__ = ("attempt", "rank", "taken_at")

    def __init__(self, rank: tuple[Timestamp, AttemptId], attempt: AttemptId, taken_at: float) -> None:
        self.rank = rank
        self.attempt = attempt
        self.taken_at = taken_at


class LockClaim:
    """A request for locks: the locks that it has, and the one that it waits for."""

    __slots__ = ("attempt", "holds_locks", "keys", "locked", "newly_locked", "on_settled", "position", "rank", "refused", "state", "wait")

    def __init__(self, attempt: AttemptId, start_ts: Timestamp, keys: Sequence[bytes], wait: LockWait, holds_locks: bool) -> None:
        self.attempt = attempt
        self.rank = (start_ts, attempt)
        """Orders transactions by age; the lowest is the oldest."""
        self.keys = keys
        self.wait = wait
        self.holds_locks = holds_locks
        """Whether the attempt holds locks in any range."""
        self.position = 0
        """Index of the key that it locks next or waits for."""
        self.locked: list[bool] = []
        """For each key before `position`, whether it is locked."""
        self.newly_locked: list[bytes] = []
        """Keys that the attempt did not hold before this claim."""
        self.state = ClaimState.WAITING
        self.refused: bytes | None = None
        self.on_settled: Callable[[], None] | None = None
        """Called when the state is no longer WAITING."""

    def __lt__(self, other: "LockClaim") -> bool:
        return self.rank < other.rank


class LockTable:
    """The locks of one range at its leaseholder."""

    def __init__(self, *, silence_max_s: float, locks_max: int) -> None:
        self._silence_max_s = silence_max_s
        self._locks_max = locks_max
        self._held: dict[bytes, _Held] = {}
        """In the order in which they were locked."""
        self._queues: dict[bytes, list[LockClaim]] = {}
        """Key → claims that wait for it, oldest transaction first.  Holds no empty lists."""
        self._claims_of: dict[AttemptId, list[LockClaim]] = {}
        """Attempt → its waiting claims."""
        self._keys_of: dict[AttemptId, dict[bytes, None]] = {}
        """Attempt → its locked keys, in the order in which it locked them."""
        self._heard_at: dict[AttemptId, float] = {}
        """Attempt with locks → when it last sent a request or a heartbeat."""
        self._sweep_at = 0.0
        """When to look next for silent attempts, even if no claim waits."""
        self._free: deque[bytes] = deque()
        """Free keys that may have a queue."""
        self._is_passing_on = False
        self.waiting = 0
        """Number of waiting claims."""
        self.wounds = 0
        """Locks taken from younger holders so far."""
        self.abandoned = 0
        """Locks taken from silent holders so far."""

    def __len__(self) -> int:
        return len(self._held)

    # ---- Claiming ----

    def claim(
        self, attempt: AttemptId, start_ts: Timestamp, keys: Sequence[bytes], wait: LockWait, *, holds_locks: bool, now: float
    ) -> LockClaim:
        """Claim keys (ascending).  If the state is WAITING, set `on_settled` to learn when it changes."""
        claim = LockClaim(attempt, start_ts, keys, wait, holds_locks or attempt in self._keys_of)
        self.waiting += 1
        self.heartbeat(attempt, now)
        if now >= self._sweep_at:
            self._sweep_at = now + self._silence_max_s
            self._sweep(now)
        self._advance(claim, now)
        self._pass_on(now)
        return claim

    def _advance(self, claim: LockClaim, now: float) -> None:
        """Lock the next keys of a claim, up to the first that it must wait for."""
        keys = claim.keys
        while claim.position < len(keys):
            key = keys[claim.position]
            held = self._held.get(key)
            if held is not None and held.attempt != claim.attempt and self._is_silent(held, now):
                self._take_from_silent(key)
                held = None
            if (held is None and key not in self._queues) or (held is not None and held.attempt == claim.attempt):
                self._lock(key, claim, now)
            elif claim.wait is LockWait.WAIT:
                self._queue(key, claim)
                if held is not None and claim.holds_locks and claim.rank < held.rank:
                    self.wounds += 1
                    self._unlock(key)
                return
            elif claim.wait is LockWait.NOWAIT:
                claim.refused = key
                self._end(claim, ClaimState.REFUSED)
                self._give_back(claim)
                return
            else:
                claim.locked.append(False)
                claim.position += 1
        self._end(claim, ClaimState.GRANTED)

    def _is_silent(self, held: _Held, now: float) -> bool:
        return now - self._heard_at[held.attempt] >= self._silence_max_s

    def _lock(self, key: bytes, claim: LockClaim, now: float) -> None:
        """Lock a key that is free or already held by the same attempt."""
        if key not in self._held:
            if len(self._held) >= self._locks_max:
                self._unlock(next(iter(self._held)))
            attempt = claim.attempt
            self._held[key] = _Held(claim.rank, attempt, now)
            self._keys_of.setdefault(attempt, {})[key] = None
            self._heard_at[attempt] = now
            claim.newly_locked.append(key)
        claim.holds_locks = True
        claim.locked.append(True)
        claim.position += 1

    def _queue(self, key: bytes, claim: LockClaim) -> None:
        insort(self._queues.setdefault(key, []), claim)
        self._claims_of.setdefault(claim.attempt, []).append(claim)

    def _end(self, claim: LockClaim, state: ClaimState) -> None:
        assert claim.state is ClaimState.WAITING, f"a claim of {claim.attempt.hex()} that is {claim.state}"
        claim.state = state
        self.waiting -= 1
        if claim.on_settled is not None:
            claim.on_settled()

    def _give_back(self, claim: LockClaim) -> None:
        """Release the keys that a failed claim locked."""
        for key in claim.newly_locked:
            held = self._held.get(key)
            if held is not None and held.attempt == claim.attempt:
                self._unlock(key)

    def is_free_for(self, attempt: AttemptId, keys: Sequence[bytes]) -> bool:
        """Return whether an attempt could lock all these keys at once."""
        held = self._held
        for key in keys:
            found = held.get(key)
            if found is not None and found.attempt != attempt:
                return False
        return True

    def held_by_older(self, attempt: AttemptId, start_ts: Timestamp, keys: Iterable[bytes]) -> list[bytes]:
        """Return those of some keys, ascending, that are locked by transactions older than `start_ts`."""
        held, rank = self._held, (start_ts, attempt)
        return sorted([key for key in keys if (found := held.get(key)) is not None and found.attempt != attempt and found.rank < rank])

    # ---- Releasing ----

    def _forget(self, key: bytes) -> None:
        held = self._held.pop(key)
        keys = self._keys_of[held.attempt]
        del keys[key]
        if not keys:
            del self._keys_of[held.attempt]
            del self._heard_at[held.attempt]

    def _unlock(self, key: bytes) -> None:
        """Take a key from its holder; `_pass_on` gives it to the next claim."""
        self._forget(key)
        if key in self._queues:
            self._free.append(key)

    def _pass_on(self, now: float) -> None:
        """Pass every free key to the first claim in its queue, until no free key has a queue."""
        if self._is_passing_on:
            return
        self._is_passing_on = True
        try:
            while self._free:
                key = self._free.popleft()
                queue = self._queues.get(key)
                if queue is None or key in self._held:
                    continue
                claim = queue.pop(0)
                if not queue:
                    del self._queues[key]
                self._forget_claim(claim)
                self._lock(key, claim, now)
                self._advance(claim, now)
        finally:
            self._is_passing_on = False

    def release(self, attempt: AttemptId, now: float) -> None:
        """Release all locks of an attempt that has ended, and drop its waiting claims."""
        keys = self._keys_of.get(attempt)
        if keys is not None:
            for key in list(keys):
                self._unlock(key)
        for claim in list(self._claims_of.get(attempt, ())):
            self._leave_queue(claim)
            self._end(claim, ClaimState.DROPPED)
        self._pass_on(now)

    def withdraw(self, claim: LockClaim, now: float) -> None:
        """Cancel a claim, and release the keys that it locked."""
        if claim.state is ClaimState.WAITING:
            self._leave_queue(claim)
            claim.on_settled = None
            self._end(claim, ClaimState.DROPPED)
        self._give_back(claim)
        self._pass_on(now)

    def _leave_queue(self, claim: LockClaim) -> None:
        key = claim.keys[claim.position]
        queue = self._queues[key]
        queue.remove(claim)
        if not queue:
            del self._queues[key]
        self._forget_claim(claim)

    def _forget_claim(self, claim: LockClaim) -> None:
        claims = self._claims_of[claim.attempt]
        claims.remove(claim)
        if not claims:
            del self._claims_of[claim.attempt]

    # ---- Time, lease, splits ----

    def heartbeat(self, attempt: AttemptId, now: float) -> None:
        """Record a sign of life of an attempt."""
        if attempt in self._heard_at:
            self._heard_at[attempt] = now

    def expire(self, now: float) -> None:
        """Take keys that have a queue from holders that were silent for too long."""
        for key in list(self._queues):
            held = self._held.get(key)
            if held is not None and self._is_silent(held, now):
                self._take_from_silent(key)
        self._pass_on(now)

    def _sweep(self, now: float) -> None:
        for attempt in [attempt for attempt, heard_at in self._heard_at.items() if now - heard_at >= self._silence_max_s]:
            for key in list(self._keys_of[attempt]):
                self._take_from_silent(key)

    def _take_from_silent(self, key: bytes) -> None:
        self.abandoned += 1
        self._unlock(key)

    def clear(self) -> None:
        """Drop all locks and claims, because the lease has ended."""
        self._held.clear()
        self._keys_of.clear()
        self._heard_at.clear()
        self._free.clear()
        self._claims_of.clear()
        queues, self._queues = self._queues, {}
        for queue in queues.values():
            for claim in queue:
                self._end(claim, ClaimState.DROPPED)

    def clip(self, end: bytes, now: float) -> None:
        """Drop keys at and above `end`, which now belong to another range."""
        for claim in [claim for queue in self._queues.values() for claim in queue if claim.keys[-1] >= end]:
            self._leave_queue(claim)
            self._end(claim, ClaimState.DROPPED)
        for key in [key for key in self._held if key >= end]:
            self._unlock(key)
        self._pass_on(now)

    # ---- Views ----

    def holder(self, key: bytes) -> AttemptId | None:
        """Return the attempt that holds a key."""
        held = self._held.get(key)
        return None if held is None else held.attempt

    def entries(self) -> list[LockEntry]:
        """Return all locks, in key order."""
        return [
            LockEntry(key, held.attempt, held.taken_at, tuple([claim.attempt for claim in self._queues.get(key, ())]))
            for key, held in sorted(self._held.items())
        ]
