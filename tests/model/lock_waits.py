"""A model of waits for unreplicated locks and intents (rules 30 and 41): all transactions end, and none restarts without need.

Clients run one transaction after another on few keys, each on a node of its own.  In each round every client and every node's search for
deadlocks takes one step, in random order, so the scheduler is fair.  A search asks one node in each step, so its picture is never of one
moment.  Reads only decide whether a transaction must restart.  The large model checks their correctness.

    step of a transaction:   lock a key and read it │ flush a write as an intent │ think │ stage, and lay an intent │ resolve

    fault        meaning
    starved      a transaction is older than AGE_ROUNDS_MAX
    false        a victim was in no deadlock at any time of the search
    second       without faults and shared locks, a deadlock had two victims
    overtaken    without faults, a row changed under its lock

"""

import random
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

ROUNDS = 700
AGE_ROUNDS_MAX = 400
"""Many more rounds than any transaction needs with all rules."""
SILENCE_ROUNDS_MAX = 12
"""A gateway without a step for so many rounds counts as dead."""
WRITE_WAIT_ROUNDS = 3
"""A commit waits so long for a lock.  Then it is aborted, and takes the locks for its writes before it commits again."""
KEY_SHARE, SHARE, NO_KEY_UPDATE, UPDATE = range(4)

RULES: dict[str, str] = {
    "search": "nodes search for cycles of waits, and end one wait in each",
    "search_twice": "a search asks all nodes again, and keeps only the waits that both answers have",
    "search_youngest": "the victim is the youngest of its cycle, whichever node finds it",
    "search_intents": "waits for the intents of running transactions count, like those for locks",
    "search_queues": "waits for a place in a queue count; in a cycle, they pass the queue",
    "silent": "what a dead gateway holds is taken by anyone",
    "queue_by_rank": "a claim waits behind the older claims that conflict with it",
    "writes_wait": "a write waits for the locks of others, though it needs none itself",
    "writes_lock": "a commit that has met a lock takes the locks for its writes before it tries again",
    "recover_younger": "a STAGING transaction is recovered by older ones only, as long as its gateway lives: others wait",
}
"""Rules of this model.  They decide whether transactions end, not whether they are correct."""

KINDS = (
    ("lock",),
    ("lock", "lock", "blind"),
    ("lock", "blind", "blind", "blind"),
    ("blind",),
    ("lock", "flush"),
    ("lock", "blind", "flush"),
    ("lock", "share", "share"),
    ("lock", "share", "key share", "update", "blind"),
)
"""Mixes of actions on keys.  A blind write is buffered without a lock; the two kinds of share write nothing."""
MODES = {"key share": KEY_SHARE, "share": SHARE, "update": NO_KEY_UPDATE, "claim": NO_KEY_UPDATE, "flush": NO_KEY_UPDATE, "lock": UPDATE}
"""The lock that an action needs.  `claim` locks a key for a blind write."""


class Attempt:
    """One attempt of a transaction."""

    def __init__(self, rank: int, steps: list[tuple[str, str]]) -> None:
        self.rank = rank
        self.steps = steps
        """(action, key) or (think, "")."""
        self.at = 0
        self.status = "PENDING"
        self.read: dict[str, int] = {}
        """key → the version that it read."""
        self.keys = sorted({k for op, k in steps if op not in ("think", "share", "key share")})
        """The keys that it writes."""
        self.wait = 0
        """The number of its wait for the key of its step; 0 if it does not wait."""
        self.may_pass = False
        self.blocked_rounds = 0
        self.stepped_at = 0


class Wait(NamedTuple):
    """A wait, as a node reports it."""

    number: int
    waiter: Attempt
    blockers: frozenset[Attempt]
    is_soft: bool


def is_in_cycle(wait: Wait, waits: Iterable[Wait]) -> bool:
    edges = {other.waiter: other.blockers for other in waits}
    reached, rest = set(wait.blockers), list(wait.blockers)
    while rest:
        news = edges.get(rest.pop(), frozenset()) - reached
        reached |= news
        rest += news
    return wait.waiter in reached


class Locks:
    """The clients, and the versions, locks and intents of the keys."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        self.rng = random.Random(seed)
        self.off = off
        self.keys = "abc"[: self.rng.choice((2, 2, 3))]
        self.versions = dict.fromkeys(self.keys, 0)
        self.locks: dict[str, dict[Attempt, int]] = {k: {} for k in self.keys}
        self.intents: dict[str, Attempt] = {}
        self.asking: dict[str, dict[Attempt, int]] = {k: {} for k in self.keys}
        self.running: list[Attempt] = []
        self.clock = self.ranks = self.waits = 0
        self.p_lease = self.rng.choice((0, 0, 0.05))
        self.p_crash = self.rng.choice((0, 0, 0.002))
        self.p_timeout = self.rng.choice((0, 0, 0.2))
        self.is_calm = not (self.p_lease or self.p_crash or self.p_timeout)
        self.kinds = self.rng.choice(KINDS)
        self.thinks = self.rng.choice(((0, 0, 1, 3), (0, 0, 0, 10)))
        self.seen: Counter[str] = Counter()
        self.fault: str | None = None

    # ---- Who is in the way ----

    def is_silent(self, other: Attempt) -> bool:
        return self.clock - other.stepped_at > SILENCE_ROUNDS_MAX and "silent" not in self.off

    def holders(self, attempt: Attempt, key: str, mode: int) -> list[Attempt]:
        return [other for other, held in self.locks[key].items() if other is not attempt and held + mode >= UPDATE]

    def ahead(self, attempt: Attempt, key: str, mode: int) -> list[Attempt]:
        """Return the claims that an attempt waits behind."""
        if self.locks[key] and (attempt.may_pass or attempt in self.locks[key]):
            return []
        older = [other for other, asked in self.asking[key].items() if other.rank < attempt.rank and asked + mode >= UPDATE]
        return [] if "queue_by_rank" in self.off else [other for other in older if not self.is_silent(other)]

    def pass_locks(self, attempt: Attempt, key: str, mode: int) -> bool:
        """Try to remove foreign locks.  Returns whether none conflicts."""
        for other in self.holders(attempt, key, mode):
            if self.is_silent(other):
                self.seen["took a lock"] += 1
                del self.locks[key][other]
        return not self.holders(attempt, key, mode)

    def pass_intent(self, attempt: Attempt, key: str) -> bool:
        """Try to remove a foreign intent.  Returns whether the key is free."""
        other = self.intents.get(key)
        if other is None or other is attempt:
            return True
        if other.status == "PENDING" and self.is_silent(other):
            self.seen["aborted"] += 1
            other.status = "ABORTED"
        if other.status == "STAGING" and (attempt.rank < other.rank or self.is_silent(other) or "recover_younger" in self.off):
            self.seen["recovered"] += 1
            other.status = "COMMITTED" if all(self.intents.get(k) is other for k in other.keys) else "ABORTED"
        if other.status in ("PENDING", "STAGING"):
            return False
        self.resolve(other, key)
        return True

    def resolve(self, attempt: Attempt, key: str) -> None:
        if self.intents.get(key) is attempt:
            del self.intents[key]
            if attempt.status in ("COMMITTED", "DONE"):
                self.versions[key] += 1

    # ---- Deadlocks ----

    def waits_at(self, key: str) -> list[Wait]:
        found = []
        for attempt, mode in self.asking[key].items():
            holders = self.holders(attempt, key, mode)
            ahead = [] if holders or "search_queues" in self.off else self.ahead(attempt, key, mode)
            found.append(Wait(attempt.wait, attempt, frozenset(holders or ahead), not holders))
        writer = self.intents.get(key)
        if writer is not None and writer.status == "PENDING" and "search_intents" not in self.off:
            waiting = [each for each in self.running if each.wait and each.steps[each.at][1] == key and each not in self.asking[key]]
            found += [Wait(attempt.wait, attempt, frozenset([writer]), False) for attempt in waiting]
        return found

    def deadlocked(self) -> set[int]:
        """Return the numbers of the waits that are in a cycle now."""
        waits = [wait for key in self.keys for wait in self.waits_at(key)]
        return {wait.number for wait in waits if is_in_cycle(wait, waits)}

    def victims(self, key: str, waits: list[Wait]) -> list[Wait]:
        if "search_youngest" in self.off:
            return [wait for wait in waits if wait.waiter in self.asking[key] and is_in_cycle(wait, waits)][:1]
        kept: list[Wait] = []
        chosen: list[Wait] = []
        for wait in sorted(waits, key=lambda wait: (wait.is_soft, wait.waiter.rank, wait.number)):
            (chosen if is_in_cycle(wait, kept) else kept).append(wait)
        return chosen

    def searches(self, key: str) -> Iterator[None]:
        """Search for deadlocks at the node of a key, one message at a time."""
        while True:
            yield
            if "search" in self.off or not self.waits_at(key):
                continue
            waits: list[Wait] = []
            for node in self.rng.sample(self.keys, len(self.keys)):
                waits += self.waits_at(node)
                yield
            if not self.victims(key, waits):
                continue
            deadlocked = self.deadlocked()
            if "search_twice" not in self.off:
                first, waits = {(wait.number, wait.is_soft): wait.blockers for wait in waits}, []
                for node in self.rng.sample(self.keys, len(self.keys)):
                    found = [wait for wait in self.waits_at(node) if (wait.number, wait.is_soft) in first]
                    waits += [wait._replace(blockers=wait.blockers & first[wait.number, wait.is_soft]) for wait in found]
                    yield
            for victim in self.victims(key, waits):
                self.interrupt(victim, deadlocked)

    def interrupt(self, victim: Wait, deadlocked: set[int]) -> None:
        attempt = victim.waiter
        if attempt.wait != victim.number:
            return
        if victim.is_soft:
            self.seen["passed a queue"] += 1
            attempt.may_pass = True
            return
        if victim.number not in deadlocked:
            self.fault = "false"
        elif self.is_calm and "share" not in self.kinds and victim.number not in self.deadlocked():
            self.fault = "second"
        self.seen["victim"] += 1
        self.stop_waiting(attempt)
        attempt.status = "ABORTED"

    # ---- A transaction ----

    def step(self, attempt: Attempt) -> str:
        """Take the next step of a transaction.  Returns going, blocked, restart or done."""
        attempt.stepped_at = self.clock
        if attempt.status == "ABORTED":
            return "restart"
        if attempt.status == "COMMITTED":
            return "done"
        if attempt.status == "STAGING":
            return self.lay(attempt)
        if attempt.at == len(attempt.steps):
            if self.has_stale_reads(attempt):
                return "restart"
            attempt.status = "STAGING"
            return self.lay(attempt)
        op, key = attempt.steps[attempt.at]
        if op in MODES and not self.lock(attempt, key, MODES[op]):
            if self.rng.random() < self.p_timeout:
                # It rolls back to a savepoint, and goes on without this key.
                self.seen["timeout"] += 1
                self.stop_waiting(attempt)
                attempt.keys = [k for k in attempt.keys if k != key or self.intents.get(k) is attempt]
                attempt.at += 1
            return "going"
        if op == "flush":
            self.intents[key] = attempt
            del self.locks[key][attempt]
        elif op in ("lock", "update", "share"):
            # The lock is granted at a fresh timestamp, so earlier reads must still be valid.
            if self.has_stale_reads(attempt):
                return "restart"
            attempt.read[key] = self.versions[key]
        attempt.at += 1
        return "going"

    def has_stale_reads(self, attempt: Attempt) -> bool:
        is_stale = any(self.versions[k] != version for k, version in attempt.read.items())
        if is_stale and self.is_calm:
            self.fault = "overtaken"
        return is_stale

    def lock(self, attempt: Attempt, key: str, mode: int) -> bool:
        """Lock a key.  While a running transaction has an intent there, the attempt waits for it without a lock or a place in the queue."""
        is_free = mode == KEY_SHARE or self.pass_intent(attempt, key)
        is_queued = is_free or self.intents[key].status != "PENDING"
        if not attempt.wait or is_queued != (attempt in self.asking[key]):
            self.stop_waiting(attempt)
            attempt.wait = self.waits = self.waits + 1
            if is_queued:
                self.asking[key][attempt] = mode
        if not (is_free and self.pass_locks(attempt, key, mode)) or self.ahead(attempt, key, mode):
            return False
        self.locks[key][attempt] = max(mode, self.locks[key].get(attempt, mode))
        self.stop_waiting(attempt)
        return True

    def stop_waiting(self, attempt: Attempt) -> None:
        attempt.wait, attempt.may_pass = 0, False
        for asking in self.asking.values():
            asking.pop(attempt, None)

    def lay(self, attempt: Attempt) -> str:
        """Lay one of the intents of a parallel commit.  They are sent together, so any may arrive next."""
        missing = [k for k in attempt.keys if self.intents.get(k) is not attempt]
        self.rng.shuffle(missing)
        is_blocked = False
        for k in missing:
            if not self.pass_intent(attempt, k):
                is_blocked = is_blocked or self.intents[k].status == "PENDING"
            elif "writes_wait" in self.off or self.pass_locks(attempt, k, NO_KEY_UPDATE):
                self.intents[k] = attempt
                missing.remove(k)
                break
            else:
                is_blocked = True
        if not missing:
            attempt.status = "COMMITTED"
        attempt.blocked_rounds += is_blocked
        return "blocked" if missing and attempt.blocked_rounds > WRITE_WAIT_ROUNDS else "going"

    def end(self, attempt: Attempt) -> None:
        """Release the locks and remove the intents."""
        attempt.status = "DONE" if attempt.status == "COMMITTED" else "ABORTED"
        self.stop_waiting(attempt)
        for k in self.keys:
            self.resolve(attempt, k)
            self.locks[k].pop(attempt, None)

    # ---- A client ----

    def program(self) -> list[tuple[str, str]]:
        kind = self.rng.choice(self.kinds)
        steps: list[tuple[str, str]] = []
        for k in self.rng.sample(self.keys, self.rng.randint(1, len(self.keys))):
            steps.append(("lock" if kind == "flush" and steps else kind, k))
            steps += [("think", "")] * self.rng.choice(self.thinks)
        if "share" in kind and self.rng.random() < 0.3:
            steps.append(("update", steps[0][1]))
        return steps

    def client(self) -> Iterator[None]:
        """Run one transaction after another, one step at a time."""
        while True:
            begun, self.ranks = self.clock, self.ranks + 1
            rank, steps = self.ranks, self.program()
            outcome = "restart"
            while outcome in ("restart", "blocked"):
                self.running.append(attempt := Attempt(rank, steps))
                outcome = "going"
                while outcome == "going":
                    yield
                    self.seen["oldest"] = max(self.seen["oldest"], self.clock - begun)
                    outcome = "crash" if self.rng.random() < self.p_crash else self.step(attempt)
                self.seen["ended" if outcome == "done" else outcome] += 1
                self.running.remove(attempt)
                if outcome == "crash":
                    self.stop_waiting(attempt)
                else:
                    self.end(attempt)
                if outcome == "blocked" and "writes_lock" not in self.off:
                    steps = [*steps, *[("claim", k) for k in attempt.keys]]

    def run(self) -> str | None:
        """Run all rounds.  Returns the first fault, or None."""
        tasks = [*[self.client() for _ in range(self.rng.choice((3, 4, 5)))], *map(self.searches, self.keys)]
        for _ in range(ROUNDS):
            self.clock += 1
            self.rng.shuffle(tasks)
            for task in tasks:
                next(task)
            if self.fault or self.seen["oldest"] > AGE_ROUNDS_MAX:
                return self.fault or "starved"
            if self.rng.random() < self.p_lease:
                # A lease move loses the locks of a range, and ends its waits.
                self.seen["lease moved"] += 1
                key = self.rng.choice(self.keys)
                self.locks[key].clear()
                for attempt in list(self.asking[key]):
                    self.stop_waiting(attempt)
        return None


def faults(off: frozenset[str], seeds: range, stop: int = 0) -> tuple[Counter[str], int | None, Counter[str]]:
    """Return the numbers of histories by their faults, the first seed with one, and counts of events."""
    bad, first, seen = Counter[str](), None, Counter[str]()
    for seed in seeds:
        locks = Locks(seed, off)
        fault = locks.run()
        oldest = max(seen["oldest"], locks.seen["oldest"])
        seen += locks.seen
        seen["oldest"] = oldest
        if fault is not None:
            bad[fault] += 1
            first = seed if first is None else first
            if bad.total() == stop:
                break
    return bad, first, seen


def show(histories: int) -> bool:
    """Print the numbers of histories with faults, with all rules and without each.  Returns whether all rules suffice."""
    is_sound = True
    for rule in ("", *RULES):
        bad, first, seen = faults(frozenset({rule} - {""}), range(histories))
        is_sound = is_sound and bool(rule or not bad)
        happened = ", ".join(f"{what} {n}" for what, n in sorted(seen.items()))
        print(f"{rule or 'all':16s} {dict(bad)} / {histories}  first seed {first}  {happened}", flush=True)
    return is_sound
