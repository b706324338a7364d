"""Checks that a listener hears every notification once and in commit order, or is disconnected (rule 45).

Notifiers, listeners and the remover are generators.  A seeded scheduler picks who takes the next step, and the oracle's time jumps
between steps, so that anybody may stall for longer than rows are kept.

    notifier   read ▸ COMMIT: take c ▸ lay the row's intent, stage ▸ answer ▸ may die ▸ announce ▸ resolve
    listener   LISTEN ▸ again and again: wait for an announcement or the timer ▸ read the changes ▸ check their age ▸ hear them
    remover    take a timestamp ▸ decide old intents ▸ clear old rows

Not here: lease moves and splits.  The core shows that they keep what this assumes of reads, intents and records.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.model.sql_rules.actors import Actor, Actors, Broken

COMMIT_TIME = 30
"""From the call of COMMIT to its deadline."""
KEPT_TIME = 120
"""Rows stay for so long after their deadline."""


@dataclass(eq=False)
class Notifier:
    """A transaction with a notification.  called, answered: real times; laid: timestamp of its intent; staged, pushed: of its record."""

    called: int = 0
    answered: int = 0
    deadline: int = 0
    laid: int = 0
    staged: int = 0
    pushed: int = 0
    committed: int = 0
    is_aborted: bool = False


@dataclass(eq=False)
class Listener:
    """A session that listens.  called, answered: real times of its LISTEN."""

    called: int = 0
    answered: int = 0
    announced: int = 0
    heard: list[Notifier] = field(default_factory=list)
    is_disconnected: bool = False


class Notifications(Actors):
    """The oracle, the span of notifications, and all actors."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        super().__init__(seed, off)
        self.now = 0
        self.rows: list[Notifier] = []
        self.reads: list[tuple[range, int]] = []
        """Spans of deadlines, with the timestamps at which they were read."""
        self.notifiers = [Notifier() for _ in range(6)]
        self.listeners = [Listener() for _ in range(2)]
        self.running = len(self.notifiers)
        self.jumps = self.rng.choice(((0,), (0,) * 10 + (10,), (0,) * 30 + (20, 200)))

    def fresh(self) -> int:
        self.now += 1
        return self.now

    def stall(self, steps_max: int) -> Actor:
        for _ in range(self.rng.randint(1, steps_max)):
            yield

    def decide(self, txn: Notifier, ts: int) -> None:
        """Push a transaction above a timestamp, or recover it (rules 16 and 19)."""
        if txn.committed or txn.is_aborted:
            return
        if not 0 < txn.staged <= ts:
            txn.pushed = max(txn.pushed, ts)
        elif txn in self.rows and txn.laid <= txn.staged:
            txn.committed = txn.staged
        else:
            txn.is_aborted = True

    def notify(self, txn: Notifier) -> Actor:
        yield from self.stall(20)
        c = self.fresh()
        yield from self.stall(8)
        txn.called = self.fresh()
        txn.deadline = self.now + self.rng.randint(COMMIT_TIME // 2, COMMIT_TIME)
        c = c if "notify_fresh_commit" in self.off else self.fresh()
        while not txn.is_aborted and (c < txn.deadline or "notify_deadline" in self.off):
            yield
            if not txn.laid:
                txn.laid = max([c, *[ts + 1 for span, ts in self.reads if txn.deadline in span]])
                self.rows.append(txn)
            yield
            if c > txn.pushed and not txn.is_aborted:
                txn.staged = c
                if txn.laid <= c:
                    yield from self.finish(txn)
                    break
            yield
            c = self.fresh()
        self.running -= 1

    def finish(self, txn: Notifier) -> Actor:
        txn.answered = self.fresh()
        if self.rng.random() < 0.3:
            return  # the gateway dies
        for listener in self.listeners:
            listener.announced = max(listener.announced, txn.staged)
        yield from self.stall(4)
        self.decide(txn, txn.staged)

    def changes(self, after: int, until: int) -> list[Notifier]:
        if "notify_read_recorded" not in self.off:
            self.reads.append((range(after + 1, 2**60), until))
        span = sorted((txn for txn in self.rows if txn.deadline > after), key=lambda txn: txn.deadline)
        for txn in span:
            if txn.laid <= until and "notify_intents_decided" not in self.off:
                self.decide(txn, until)
        found = [txn for txn in span if after < txn.committed <= until]
        return found if "notify_sorted" in self.off else sorted(found, key=lambda txn: txn.committed)

    def listen(self, listener: Listener) -> Actor:
        # The node may have read for other listeners before.
        position = self.fresh()
        yield from self.stall(15)
        listener.called, since, listener.answered = self.fresh(), self.fresh(), self.fresh()
        is_last = False
        while not is_last:
            yield from self.stall(4)
            is_last = not self.running
            is_timer = "notify_timer" not in self.off and (is_last or self.rng.random() < 0.2)
            until = self.fresh() if is_timer else listener.announced
            if until <= position:
                continue
            checked = self.fresh()
            yield from self.stall(12)
            found = self.changes(position, until)
            yield
            checked = checked if "notify_age_checked_after" in self.off else self.fresh()
            if checked - position >= KEPT_TIME and "notify_age_checked" not in self.off:
                listener.is_disconnected = True
                return
            listener.heard += [txn for txn in found if txn.committed > since or "notify_since" in self.off]
            position = until

    def remove(self) -> Actor:
        for _ in range(30):
            now = self.fresh()
            yield
            if "notify_clear_recorded" not in self.off:
                self.reads.append((range(now - KEPT_TIME), now))
            for txn in self.rows:
                if txn.deadline < now - KEPT_TIME and "notify_decided_before_clear" not in self.off:
                    self.decide(txn, now)
            yield
            self.rows = [txn for txn in self.rows if txn.deadline >= now - KEPT_TIME]

    def run(self) -> None:
        actors = [*map(self.notify, self.notifiers), *map(self.listen, self.listeners), self.remove()]
        while actors:
            self.now += self.rng.choice(self.jumps)
            actor = self.rng.choice(actors)
            if next(actor, True):
                actors.remove(actor)
        for txn in self.notifiers:
            self.decide(txn, self.fresh())
        for listener in self.listeners:
            self.seen.update(heard=len(listener.heard), disconnected=listener.is_disconnected)
        if fault := next(self.faults(), None):
            raise Broken(fault)

    def faults(self) -> Iterator[str]:
        """Yield the kind of each broken promise."""
        if any(txn.answered and not txn.committed for txn in self.notifiers):
            yield "lost"
        for listener in self.listeners:
            heard = listener.heard
            end = max((txn.committed for txn in heard), default=0) if listener.is_disconnected else self.now
            if any(txn.called > listener.answered and 0 < txn.committed <= end and txn not in heard for txn in self.notifiers):
                yield "missed"
            if len(set(heard)) < len(heard):
                yield "twice"
            if any(0 < txn.answered < listener.called for txn in heard):
                yield "early"
            if any(0 < later.answered < txn.called for at, txn in enumerate(heard) for later in heard[at + 1 :]):
                yield "order"
