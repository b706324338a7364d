"""The waits at one node, and the choice of victims among waits that form cycles (rule 30).

A *party* is an attempt, or a session with its advisory and table locks.  Each wait names its party and tells, whenever it is asked, which
parties block it.  A wait is *soft* if it can end without harm: a claim that only keeps its place in a queue passes those ahead of it.

    waiting(…) ─▶ a cycle among the waits here? ─ yes ─▶ interrupt the victim
                               └─ no ─▶ on_wait: the detector joins the waits of all nodes (`dsdb.txn.locking.deadlocks`)

Invariants:
- Every cycle loses one wait: a soft one if it has any, else that of its youngest party.  So the oldest transaction is never a victim.
- The choice depends on the waits alone, so nodes that see the same cycle choose the same victim.
- A wait's number is never used again, and an interrupted wait leaves the graph at once.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.env.pending import Pending
from dsdb.kv.ids import AttemptId
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import TIMELINE, LockWatch

Party: TypeAlias = bytes
"""An attempt id, or the result of `session_party`."""
_SESSION_BYTES = 8
"""Length of a session's party; attempt ids are longer."""


def session_party(pid: int) -> Party:
    """Return the party of the session with a process id."""
    return pid.to_bytes(_SESSION_BYTES, "big")


def pid_of(party: Party) -> int | None:
    """Return the process id of a session's party; None for an attempt."""
    return int.from_bytes(party, "big") if len(party) == _SESSION_BYTES else None


class Blockers(NamedTuple):
    """The parties that a wait depends on now."""

    parties: tuple[Party, ...]
    is_soft: bool = False


class WaitState(msgspec.Struct, frozen=True, array_like=True):
    """A wait at one moment."""

    number: int
    """Unique at its node."""
    waiter: Party
    start_ts: Timestamp
    """The age of the waiter."""
    blockers: tuple[Party, ...]
    is_soft: bool
    event: str
    """What it waits for, as `wait_event` of pg_stat_activity names it."""


class _Wait(NamedTuple):
    waiter: Party
    start_ts: Timestamp
    event: str
    look: Callable[[], Blockers]
    interrupt: Callable[[], None]
    refresh: Callable[[], Awaitable[None]] | None


class WaitGraph:
    """The waits at one node."""

    def __init__(self) -> None:
        self._waits: dict[int, _Wait] = {}
        """By number.  Callers limit the number of their waits."""
        self._numbers_of: dict[Party, list[int]] = {}
        self.begun = 0
        """Waits so far, and the number of the latest."""
        self.deadlocks = 0
        """Victims so far, without soft waits."""
        self.on_wait: Callable[[], None] = lambda: None
        """Called when a wait begins; set by the detector."""
        self.watches: dict[int, LockWatch] = {}
        """By number: the statements of the waits, which want to know their blockers (`dsdb.node.lock_blockers`)."""
        self.has_watch: Pending[None] = Pending()
        """Settled when one is added."""
        self.is_orphaned: Callable[[AttemptId], bool] = lambda _: False
        """Tells whether the gateway of an attempt has restarted, so that nobody waits for it; set by the node."""

    def __len__(self) -> int:
        return len(self._waits)

    def edges(self) -> set[tuple[Party, Party]]:
        """Return the parties that wait here, each with each of its blockers."""
        return {(wait.waiter, blocker) for wait in self._waits.values() for blocker in wait.look().parties}

    @contextmanager
    def waiting(
        self,
        waiter: Party,
        start_ts: Timestamp,
        event: str,
        look: Callable[[], Blockers],
        interrupt: Callable[[], None],
        refresh: Callable[[], Awaitable[None]] | None = None,
    ) -> Iterator[None]:
        """Keep a wait in the graph until the context ends.  Enter it anew for each lock.

        look: returns the blockers.  interrupt: must end the wait, because it is a victim; it may be called before the context is entered.
        refresh: for a `look` that may be out of date, brings it up to date before any victim is chosen.  It may raise PortError.
        """
        self.begun = number = self.begun + 1
        self._waits[number] = _Wait(waiter, start_ts, event, look, interrupt, refresh)
        self._numbers_of.setdefault(waiter, []).append(number)
        if (watch := TIMELINE.get().begin_lock_wait()) is not None:
            self.watches[number] = watch
            self.has_watch.settle(None)
        try:
            for victim in victims(self._reachable(waiter)):
                self.interrupt(victim)
            self.on_wait()
            yield
        finally:
            self._remove(number)
            if watch is not None:
                self.watches.pop(number).end()

    def _reachable(self, party: Party) -> list[WaitState]:
        """Return the waits here that a party depends on, as far as they are up to date."""
        found: list[WaitState] = []
        rest, seen = [party], {party}
        while rest:
            for number in self._numbers_of.get(rest.pop(), ()):
                if self._waits[number].refresh is None:
                    found.append(state := self._state(number))
                    rest += [blocker for blocker in state.blockers if blocker not in seen]
                    seen.update(state.blockers)
        return found

    def _state(self, number: int) -> WaitState:
        wait = self._waits[number]
        return WaitState(number, wait.waiter, wait.start_ts, *wait.look(), wait.event)

    def states(self, numbers: Iterable[int] | None = None) -> list[WaitState]:
        """Return all waits, or those of some numbers that have not ended."""
        return [self._state(number) for number in (self._waits if numbers is None else numbers) if number in self._waits]

    def refreshes(self, numbers: Iterable[int]) -> list[Callable[[], Awaitable[None]]]:
        """Return what must be called before the states of some waits are up to date."""
        return [wait.refresh for number in numbers if (wait := self._waits.get(number)) is not None and wait.refresh is not None]

    def interrupt(self, victim: WaitState) -> None:
        """End a wait, unless it has ended or changed its kind since it was chosen."""
        wait = self._waits.get(victim.number)
        if wait is None or wait.waiter != victim.waiter:
            return
        blockers = wait.look()
        if blockers.is_soft == victim.is_soft and not set(blockers.parties).isdisjoint(victim.blockers):
            self._remove(victim.number)
            self.deadlocks += not victim.is_soft
            wait.interrupt()

    def _remove(self, number: int) -> None:
        wait = self._waits.pop(number, None)
        if wait is not None:
            numbers = self._numbers_of[wait.waiter]
            numbers.remove(number)
            if not numbers:
                del self._numbers_of[wait.waiter]


def victims(waits: Collection[WaitState], sessions: Mapping[Party, Party] | None = None) -> list[WaitState]:
    """Return the waits to end so that no cycle is left.  sessions: attempt → the session that runs it, with which it is one party.

    The waits are added to an empty graph, the oldest first and the soft ones last.  One that would close a cycle is a victim.
    """
    if len(waits) < 2:
        return []
    name = (sessions or {}).get
    edges: dict[Party, list[Party]] = {}
    chosen: dict[Party, WaitState] = {}
    for wait in sorted(waits, key=lambda wait: (wait.is_soft, wait.start_ts, wait.waiter, wait.blockers)):
        waiter = name(wait.waiter, wait.waiter)
        blockers = [party for blocker in wait.blockers if (party := name(blocker, blocker)) != waiter]
        if waiter in chosen:
            continue
        if _reaches(edges, blockers, waiter):
            chosen[waiter] = wait
        else:
            edges.setdefault(waiter, []).extend(blockers)
    return list(chosen.values())


def _reaches(edges: Mapping[Party, list[Party]], starts: list[Party], goal: Party) -> bool:
    rest, seen = list(starts), set(starts)
    while rest:
        for party in edges.get(rest.pop(), ()):
            if party == goal:
                return True
            if party not in seen:
                seen.add(party)
                rest.append(party)
    return False
