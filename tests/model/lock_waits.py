"""Queues for locks at a leaseholder, and the search for deadlocks (rules 30 and 41).  Compare `dsdb/txn/locking/deadlocks.py`.

A waiting request is delivered again and again, as often as any other event runs, so its deliveries measure its wait.  A search asks one
range at a time, so its picture is never of one moment.

Not here: the gateway (`tests/model/waiting.py`), and writes that meet locks (`RangeState.is_locked`).
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from tests.model.anyone import Steps
from tests.model.leaseholder import Range
from tests.model.state import KEY_SHARE, MISMATCH, TIMEOUT, UPDATE, WAIT, AttemptId
from tests.model.world import World

DELIVERIES_MAX = 2_000
"""Several times the longest wait with all clauses."""


@dataclass(eq=False)
class Claim:
    """A request for a lock.  All its copies get one answer."""

    attempt: AttemptId
    rank: int
    """Older transactions have lower ones."""
    key: str
    mode: int
    answer: tuple | None = None
    may_pass: bool = False
    """A search has let it pass its queue."""
    is_searching: bool = False
    deliveries: int = 0
    overtaken: int = 0
    """Younger claims that were granted before it without a reason."""


class Wait(NamedTuple):
    """A wait, as a range reports it.  is_soft: only for a place in a queue."""

    number: int
    claim: Claim
    blockers: frozenset[AttemptId]
    is_soft: bool


def acquire(rg: Range, claim: Claim) -> object:
    """Grant a lock.  A claim waits for a running flushed transaction without a place in the queue."""
    world = rg.world
    if claim.answer or not world.is_running(claim.attempt):
        return claim.answer or ("ended",)
    if rg.lacks(claim.key):
        return MISMATCH
    is_queued, older = not _flushed_writer(rg, claim), _ahead(rg, claim)
    if claim not in rg.waits or rg.waits[claim][1] != is_queued:
        rg.waits[claim] = world.clock, is_queued
    is_next = is_queued and (not older or "queue_by_rank" in rg.off)
    if is_next and not rg.holders(claim.key, claim.attempt, claim.mode) and not rg.latched((claim.key,)):
        held = rg.locks.setdefault(claim.key, {})
        held[claim.attempt], claim.answer = max(claim.mode, held.get(claim.attempt, KEY_SHARE)), ("ok",)
        for other in older:
            other.overtaken += 1
    elif world.chance(world.p_timeout):
        claim.answer = ("lock timeout",)
    claim.deliveries += 1
    if claim.deliveries > DELIVERIES_MAX or claim.overtaken > 1:
        world.problem = "starved"
    if claim.deliveries % 16 == 2 and not claim.is_searching and "search" not in rg.off:
        world.start(_search(world, claim))
    return claim.answer or WAIT


def _flushed_writer(rg: Range, claim: Claim) -> list[AttemptId]:
    intent = rg.intent(claim.key)
    is_met = intent and intent.seq and intent.attempt != claim.attempt and claim.mode != KEY_SHARE
    return [intent.attempt] if is_met and rg.world.is_running(intent.attempt) else []


def _claims(rg: Range) -> list[Claim]:
    return [claim for claim in rg.waits if not claim.answer and rg.world.at[claim.key] is rg and rg.world.is_running(claim.attempt)]


def _ahead(rg: Range, claim: Claim) -> list[Claim]:
    """Return the claims that another one waits behind."""
    if claim.may_pass or claim.attempt in rg.locks.get(claim.key, ()):
        return []
    queued = [other for other in _claims(rg) if other.key == claim.key and rg.waits[other][1]]
    return [other for other in queued if other.rank < claim.rank and other.mode + claim.mode >= UPDATE]


def waits_at(rg: Range) -> list[Wait]:
    """Return a range's part of the wait graph."""
    found = []
    for claim in _claims(rg):
        number, is_queued = rg.waits[claim]
        if not is_queued:
            found += [Wait(number, claim, frozenset(_flushed_writer(rg, claim)), False)] * ("search_intents" not in rg.off)
        elif holders := rg.holders(claim.key, claim.attempt, claim.mode):
            found.append(Wait(number, claim, frozenset(holders), False))
        elif "search_queues" not in rg.off:
            found.append(Wait(number, claim, frozenset(other.attempt for other in _ahead(rg, claim)), True))
    return found


def _is_in_cycle(wait: Wait, waits: Iterable[Wait]) -> bool:
    edges = {other.claim.attempt: other.blockers for other in waits}
    reached, rest = set(wait.blockers), list(wait.blockers)
    while rest:
        news = edges.get(rest.pop(), frozenset()) - reached
        reached |= news
        rest += news
    return wait.claim.attempt in reached


def _deadlocked(world: World) -> list[int]:
    """Return the numbers of the waits that are in a cycle now, which no node can know."""
    waits = [wait for rg in world.ranges for wait in waits_at(rg)]
    return [wait.number for wait in waits if _is_in_cycle(wait, waits)]


def _victims(world: World, own: Claim, waits: list[Wait]) -> list[Wait]:
    if "search_youngest" in world.off:
        return [wait for wait in waits if wait.claim is own and _is_in_cycle(wait, waits)]
    kept, chosen = list[Wait](), list[Wait]()
    for wait in sorted(waits, key=lambda wait: (wait.is_soft, wait.claim.rank, wait.number)):
        (chosen if _is_in_cycle(wait, kept) else kept).append(wait)
    return chosen


def _ask_all(world: World) -> Steps:
    waits = []
    for rg in world.rng.sample(world.ranges, len(world.ranges)):
        waits += [] if (reply := (yield rg, waits_at, ())) is TIMEOUT else reply
    return waits


def _search(world: World, own: Claim) -> Steps:
    """Look for deadlocks, and end one wait in each."""
    own.is_searching = True
    if _victims(world, own, waits := (yield from _ask_all(world))):
        deadlocked, first = _deadlocked(world), {(wait.number, wait.is_soft): wait.blockers for wait in waits}
        if "search_twice" not in world.off:
            again = yield from _ask_all(world)
            waits = [wait._replace(blockers=wait.blockers & first.get((wait.number, wait.is_soft), set())) for wait in again]
        for victim in _victims(world, own, waits):
            _interrupt(world, victim, deadlocked)
    own.is_searching = False


def _interrupt(world: World, victim: Wait, deadlocked: list[int]) -> None:
    claim = victim.claim
    if claim.answer or world.at[claim.key].waits.get(claim, (0,))[0] != victim.number:
        return
    world.seen["passed a queue" if victim.is_soft else "victim"] += 1
    if victim.is_soft:
        claim.may_pass = True
        return
    if victim.number not in deadlocked:
        world.problem = "false"
    elif world.is_calm and not world.seen["shared lock"] and victim.number not in _deadlocked(world):
        world.problem = "second"
    claim.answer = ("victim",)
