"""Runs the events of one history in random order, and simulates the network, the oracle, lease moves and splits.

All steps that can interleave in the product are single events: a request or reply is delivered, a command is applied, a gateway is
resumed.  Gateways are generators.  A `Task` is a running generator and the task that waits for its result.

    gateway (generator) ──request──▶ Range handler ──Command──▶ Range.log ──apply──▶ replicated state ──reply──▶ gateway

Not here: ranges (`tests/model/leaseholder.py`), gateways (`tests/model/gateway.py`), and followers (`tests/model/replicas.py`).
In a history without followers, a lease move keeps any prefix of the log.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Generator
from typing import Any

from tests.model import large_values
from tests.model.leaseholder import Range
from tests.model.node_commits import commit_node
from tests.model.profiles import Profile
from tests.model.read_leases import ReadLeases
from tests.model.replicas import Replica, replace_replica
from tests.model.state import IN_DOUBT, PARK, TIMEOUT, WAIT, AttemptId, Command, Future, Proposals, Step

STEPS_MAX = 40_000
"""A history with more events has a task that waits for ever."""

RESUME, DELIVER, ORACLE, APPLY, CALL = range(5)
"""Kinds of events: (RESUME, task, value), (DELIVER, task, range, handler, arguments), (ORACLE, task), (APPLY, range) and (CALL, function,
arguments)."""

POSITIONS = 4
"""The numbers that belong to each timestamp (rule 58): one for each key."""


class Task:
    """A running generator, its client (None for background work), and the task that waits for its result."""

    __slots__ = ("client", "gen", "missing", "parent", "results", "slot")

    def __init__(self, gen: Generator, client: Any, parent: Task | None = None, slot: int = 0) -> None:
        self.gen, self.client, self.parent, self.slot = gen, client, parent, slot
        self.results: list[Any] = []
        self.missing = 0


class World:
    """One history's events, ranges and oracle, and its mix of faults."""

    def __init__(self, seed: int, off: frozenset[str], profile: Profile, trace: bool = False) -> None:
        self.rng = random.Random(seed)
        self.rnd = self.rng.random
        self.off = off
        self.trace = trace
        self.profile = profile
        self.events: list[tuple] = []
        self.late: list[tuple] = []
        self.clock = 0
        self.draw_faults()
        pick = self.rng.choice
        # Oracle: next timestamp and replicated mark, and those of an old holder (rule oracle_exclusive removed).
        self.next, self.mark, self.mark_step = 10, 12, pick((2, 8))
        self.old_oracle: list[int] | None = None
        self.prefetched: list[int] = []
        self.issued = 10
        n = pick((2, 3, 3, 4))
        keys = "abcd"[:n]
        cuts = pick((0, 0, 1)) if self.p_split else pick((1, 2)) if n > 2 else 1
        at = sorted(self.rng.sample(range(1, n), cuts))
        self.set_ranges(*[keys[i:j] for i, j in zip([0, *at], [*at, n])])
        self.applied: list[tuple] = []
        """(key, ts, value, attempt) of every written version."""
        self.past: set[tuple] = set()
        """(key, ts, value) of reads outside transactions."""
        self.queries: list[tuple] = []
        """The oracle's newest timestamp at the beginning and the end of each latched query, and its rows."""
        self.attempts: dict[Any, Any] = {}
        self.aborted: list[AttemptId] = []
        """Attempts whose reads and writes a new attempt has taken over."""
        self.running: dict[int, Any] = {}
        """The clients that have begun and not ended, in a history with waits."""
        self.problem: str | None = None
        self.seen: Counter[str] = Counter()
        """Counts of events."""

    def set_ranges(self, *spans: str) -> None:
        self.keys, self.ranges = "".join(spans), [Range(self, keys) for keys in spans]
        self.at = {k: rg for rg in self.ranges for k in rg.keys}
        for rg in self.ranges if self.profile.has_followers else ():
            rg.group = ReadLeases(rg)

    def draw_faults(self) -> None:
        """Draw the frequency of each fault, so that histories have different mixes."""
        pick = self.rng.choice
        # Storm: all faults at once, impatient gateways and busy janitors.  Drill: slow gateways, whose records others recover and remove
        # while leases move.
        storm = self.chance(0.15)
        self.p_fault = 0.3 if storm else pick((0, 0, 0.04, 0.15))
        self.p_lease = 0.04 if storm else pick((0, 0, 0.01, 0.04))
        self.tries = 1 if storm else pick((2, 4))
        self.drill = storm and self.chance(0.5)
        self.janitors = 3 if self.drill else 1
        self.p_janitor = 0.9 if storm else 0.4
        self.p_slow = 0.8 if self.drill else 0.3 if storm else pick((0, 0, 0.2))
        self.p_oracle = pick((0, 0.02))
        self.p_crash = pick((0, 0, 0.25))
        self.p_closed = pick((0, 0, 0.03))
        self.p_past = pick((0, 0.03))
        self.p_split = pick((0, 0, 0.01, 0.03))
        self.split_way = pick(("fresh", "command", "copied"))
        self.p_full = pick((0, 0, 0.02))
        self.p_gc = pick((0, 0, 0.02))
        self.p_flush = pick((0, 0, 0.3, 0.6))
        self.flush_way = pick(("none", "pending"))
        # Rift: one range at first, which is split during commits and retries of lost messages.
        if self.chance(0.12):
            self.p_split, self.p_fault, self.tries, self.p_closed = 0.05, 0.3, pick((2, 4)), pick((0, 0.1))
            self.p_lease, self.p_slow = pick((0, 0, 0.02)), 0.6
        # Delay of applied commands and background work.
        self.p_lazy = pick((0.1, 0.6))
        self.p_shared = pick((0, 0.5)) if "oracle_unique" in self.off else 0
        self.p_append = self.p_restart = self.p_power_loss = self.p_replace = self.p_probe = 0.0
        if self.profile.has_followers:
            self.voters, self.grant_ticks = pick((1, 3, 3, 3, 3, 3, 5)), pick((40, 150))
            self.p_append, self.p_replace, self.p_lazy = pick((0.02, 0.08)), pick((0, 0, 0.02)), pick((0.1, 0.6, 0.85))
            self.p_restart, self.p_power_loss = pick(((0, 0), (0, 0), (0.005, 0), (0, 0.5)))
            self.p_lease, self.p_probe = self.p_lease or pick((0, 0.01)), 0.25 * self.profile.read_leases
        self.p_cache = 0.0
        if self.profile.storage:
            self.p_cache, self.p_gc = (0.01, self.p_gc) if self.profile.read_leases else (0.05, pick((0.02, 0.06)))
        self.is_calm = self.profile.waits and self.chance(0.5)
        """Whether there are no faults, so that no lock is lost."""
        if self.profile.waits:
            self.p_slow, self.p_timeout = 0, pick((0, 0.05))
        if self.is_calm:
            self.quiet()
            self.p_crash = self.p_janitor = self.p_timeout = 0

    def is_running(self, attempt: AttemptId) -> bool:
        """Return whether others must wait for an attempt.  Anyone takes what an ended one or a silent gateway holds (rule 30)."""
        client = self.running.get(attempt[0])
        return bool(client) and client.attempt.id == attempt and (client.steps < client.crash_at or "silent" in self.off)

    def quiet(self) -> None:
        """End all faults."""
        self.tries = 4
        self.p_fault = self.p_lease = self.p_oracle = self.p_closed = self.p_past = self.p_split = self.p_gc = self.p_full = 0
        self.p_append = self.p_restart = self.p_power_loss = self.p_replace = self.p_cache = 0

    def chance(self, p: float) -> bool:
        return self.rnd() < p

    def later(self, function: Callable, *args: Any) -> None:
        self.events.append((CALL, function, args))

    def post(self, function: Callable, *args: Any) -> None:
        """Send a message between stores, which may be lost, late or doubled."""
        queues = self.rng.choice(((), (self.late,), (self.events, self.late))) if self.chance(self.p_fault) else (self.events,)
        for queue in queues:
            queue.append((CALL, function, args))

    def reply(self, task: Task | None, value: Any) -> None:
        if task is not None:
            self.events.append((RESUME, task, value))

    # ---- Oracle ----

    def recent(self) -> int:
        """Return the highest issued timestamp that some node knows."""
        return self.issued - self.rng.randint(0, 3)

    def issue(self) -> int:
        """Issue a timestamp."""
        if self.old_oracle and self.chance(0.5):
            if self.old_oracle[0] < self.old_oracle[1]:
                self.old_oracle[0] += 1
                return self.old_oracle[0]
            self.old_oracle = None
        if self.profile.positions and "oracle_room" not in self.off:
            self.next, self.mark = self.next + POSITIONS - 1, self.mark + POSITIONS - 1
        if self.next + 1 >= self.mark:
            self.mark += self.mark_step  # one Raft command; the term refuses commands of an old holder
        self.next += 1
        if self.next > self.issued:
            self.issued = self.next
        return self.next

    def ask(self) -> int:
        """Return the timestamp for a request of one gateway."""
        if "oracle_fresh" in self.off:
            if not self.prefetched or self.chance(0.3):
                self.prefetched = [self.issue() for _ in range(3)]
            return self.prefetched.pop(0)
        return self.issue()

    def move_oracle(self) -> None:
        """Move the oracle's lease."""
        self.seen["oracle moved"] += 1
        if "oracle_exclusive" in self.off:
            self.old_oracle = [self.next, self.mark - 1]
        if "oracle_mark" in self.off:
            self.next = max(10, self.mark - 2 * self.mark_step)  # a mark below issued timestamps
        else:
            self.next = self.mark
        self.mark = max(self.mark, self.next) + self.mark_step
        self.issued = max(self.issued, self.next)

    # ---- Leases ----

    def move_lease(self, rg: Range, quorum: list[Replica] | None = None, crashes: bool = False) -> None:
        """Move the lease of a range.  A prefix of its log survives, and volatile state is lost."""
        off = self.off
        self.seen["lease moved"] += 1
        if self.trace:
            print(f"{self.clock:5d} {rg.keys} lease moves")
        if "lease_exclusive" in off and self.chance(0.7):
            rg.old = rg.replicated()
            rg.old.committed = dict(rg.committed)
        keep = rg.group.elect(quorum, crashes) if rg.group else self.rng.randint(0, len(rg.log))
        if rg.log and (rg.log[0].has_begun or self.has_right_begun(rg)):
            keep = max(keep, 1)  # a replica has begun to apply it, so it is committed
        log, rg.log = rg.log, []
        for steps in (rg.steps, *[command.steps for command in log]):
            self.events += [(RESUME, task, TIMEOUT) for _, task in steps if task]
            steps[:] = [(step, None) for step, _ in steps]
        for i, command in enumerate(log):
            if command.task:
                self.events.append((RESUME, command.task, TIMEOUT))
            if i < keep:
                if "lease_applied" in off:
                    self.later(self.apply, command)
                else:
                    self.apply(command)
        if rg.group:
            rg.group.begin_term()
        if rg.inherited and "split_first_lease" in off and self.chance(0.5):
            rg.inherited.give(rg)
            return
        if "lease_low_water" in off:
            low = 0
        elif "lease_low_water_fresh" in off:
            low = max(rg.lease_ts, self.issued - self.rng.randint(1, 4))
        else:
            low = self.issue()
        rg.lease_ts = low
        rg.reset(low)

    def apply(self, command: Command) -> tuple:
        """Apply a command at its leaseholder.  Returns its reply."""
        result, carried = command.apply.__self__.apply(command)  # type: ignore[attr-defined]
        for (_, task), done in zip(command.steps, carried):
            self.reply(task, done)
        return result

    # ---- Followers ----

    def append_somewhere(self) -> None:
        """Send a follower the log, or the announcement that another client's commit asks for."""
        group = self.rng.choice(self.ranges).group
        (group.announce if self.profile.speculation and self.chance(0.3) else group.send_append)(group.any_follower())

    def restart_somewhere(self) -> None:
        rg = self.rng.choice(self.ranges)
        if (replica := self.rng.choice(rg.members)) is rg.group.leader:
            self.move_lease(rg, crashes=True)
        else:
            rg.group.restart(replica)

    def replace_somewhere(self) -> None:
        rg = self.rng.choice(self.ranges)
        self.ask_range(rg, replace_replica, rg.group.any_follower())

    def probe_read_leases(self) -> None:
        """Read the present under every read lease.  That leaves no trace, so it hides no other fault."""
        for rg in self.ranges:
            for (_, k), lease in rg.group.leases.items():
                state = (lease.holder or lease.copy).state
                if rg.group.is_valid(lease) and (reply := state.read(("probe", 0), {}, [k], self.issued, None))[0] == "ok":
                    self.past.add((k, self.issued, reply[1][k]))

    def probe_caches(self) -> None:
        """Read through the caches of some replica, which may first get a Raft snapshot or evict a row."""
        rg = self.rng.choice(self.ranges)
        follower = rg.group.any_follower()
        if self.chance(0.2):
            rg.group.send_snapshot(follower)
        state = self.rng.choice((rg, follower.state))
        if self.chance(0.1):
            state.caches.rows.pop(self.rng.choice(state.keys), None)
        state.caches.read(state.keys, max(state.threshold, self.issued - self.rng.choice((0, 0, 4))))

    # ---- Splits, closed timestamps, collections ----

    def split_somewhere(self) -> None:
        """Request a split of a random range."""
        rg = self.rng.choice(self.ranges)
        if len(rg.keys) > 1:
            self.ask_range(rg, Range.split, self.rng.choice(rg.keys[1:]))

    def close_somewhere(self) -> None:
        """Close a timestamp in a random range, and maybe raise its floor of outcomes."""
        rg = self.rng.choice(self.ranges)
        rg.closing = max(rg.closing, self.issued - int(self.rnd() * 6))
        if "closed_issued" in self.off:
            rg.closing = self.issued + 3
        if not rg.log:
            rg.closed = rg.closing  # an empty command
        rg.told = (rg.closing, rg.log[-1] if rg.log else None)
        if "closed_lease" in self.off and rg.lease_ts:
            rg.told = (self.issued, None)  # sent by an old leaseholder; the new one does not know of it
        if self.rnd() < 0.3:
            floor = self.issued - int(self.rnd() * 10)
            if not rg.group:
                rg.forget(floor)
            elif not any(command.is_split for command in rg.log):
                self.propose(rg, Command((), rg.forget, floor), None)

    def collect_somewhere(self) -> None:
        """Request a garbage collection of a random range."""
        rg = self.rng.choice(self.ranges)
        self.ask_range(rg, Range.collect, self.issued - self.rng.randint(0, 8))

    def ask_range(self, rg: Range, handler: Callable, argument: Any) -> None:
        """Send a background request, unless one is still open, so that such requests do not pile up."""
        if not any(event[0] == DELIVER and event[3] is handler for event in self.events):
            self.events.append((DELIVER, None, rg, handler, (argument,)))

    def has_right_begun(self, rg: Range) -> bool:
        """Return whether the next command of a range is a split that another node has applied."""
        return rg.log[0].is_split and self.at[rg.log[0].args[0]] is not rg

    def add_right(self, left: Range, right: Range) -> None:
        """Route requests to the right side of a split."""
        self.seen["split"] += 1
        self.ranges.insert(self.ranges.index(left) + 1, right)
        self.at.update(dict.fromkeys(right.keys, right))
        right.group = left.group and ReadLeases(right)

    # ---- Reads outside transactions ----

    def read_past(self) -> None:
        """Read on a follower at or below the closed timestamp, or at the leaseholder at any issued timestamp."""
        rg = self.rng.choice(self.ranges)
        k = self.rng.choice(rg.keys)
        intent = rg.intent(k)
        if self.chance(0.6):
            ts = self.closed_at_follower(rg)
            is_open = intent and intent.ts <= ts and "resolved_intents" not in self.off  # resolved = min(closed, oldest intent − 1)
            if not ts or self.is_collected(rg, ts) or is_open:
                return
        else:
            ts = self.recent()
            if ts <= 10 or self.is_collected(rg, ts) or rg.latched((k,)) or (intent and intent.ts <= ts):
                return
            if "read_cache" not in self.off:
                rg.note(k, ts, None)
        self.past.add((k, ts, rg.visible(k, ts)))

    def closed_at_follower(self, rg: Range) -> int:
        """Return the closed timestamp of a follower that has applied the same commands as the leaseholder."""
        ts, behind = rg.told
        counts = "closed_index" in self.off or not any(command is behind for command in rg.log)
        return max(rg.closed, ts) if counts else rg.closed

    @staticmethod
    def is_collected(rg: Range, ts: int) -> bool:
        return ts < rg.threshold and "gc_reads" not in rg.off

    # ---- The scheduler ----

    def start(self, gen: Generator, client: Any = None, parent: Task | None = None, slot: int = 0) -> None:
        """Run a generator."""
        self.events.append((RESUME, Task(gen, client, parent, slot), None))

    def send(self, task: Task, request: tuple) -> None:
        """Send one request with the faults of this history."""
        rg, handler, args = request
        events = self.events
        if self.rnd() >= self.p_fault:
            events.append((DELIVER, task, rg, handler, args))
            return
        kind = self.rnd()
        if kind < 0.25:  # request lost
            events.append((RESUME, task, TIMEOUT))
        elif kind < 0.5:  # reply lost
            events.append((DELIVER, None, rg, handler, args))
            events.append((RESUME, task, TIMEOUT))
        elif kind < 0.75:  # slow: the sender gives up first
            self.late.append((DELIVER, None, rg, handler, args))
            events.append((RESUME, task, TIMEOUT))
        else:  # delivered twice, as the router repeats all requests but one
            self.note_unanswered(handler, args)
            events.append((DELIVER, task, rg, handler, args))
            self.late += [(DELIVER, None, rg, handler, args)] * (handler is not commit_node)

    def note_unanswered(self, handler: Callable, args: tuple) -> None:
        """Put an attempt in doubt if this copy of a request can commit it, as the router does."""
        if handler in (Range.commit_one, Range.stage, Range.commit_flushed):
            self.attempts[args[0]].state = IN_DOUBT

    def resume(self, task: Task, value: Any) -> None:
        """Resume a generator with its result, and start the next step that it yields."""
        client = task.client
        if client is not None:
            client.steps += 1
            if client.steps >= client.crash_at:
                return
        try:
            request = task.gen.send(value)
        except StopIteration as stop:
            parent = task.parent
            if parent is not None:
                parent.results[task.slot] = stop.value
                parent.missing -= 1
                if not parent.missing:
                    self.events.append((RESUME, parent, parent.results))
            return
        if request is None or request == []:
            self.events.append((RESUME, task, request))
        elif type(request) is list:  # run generators concurrently, and resume with all their results
            task.results, task.missing = [None] * len(request), len(request)
            for i, gen in enumerate(request):
                self.start(gen, client, task, i)
        elif request == "oracle":
            self.events.append((ORACLE, task))
        elif type(request) is Future:
            request.task = task
        elif request != PARK:
            self.send(task, request)

    def run(self) -> None:
        """Run random events until none is left."""
        events, rnd = self.events, self.rnd
        self.moves = (
            (self.p_lease, lambda: self.move_lease(self.rng.choice(self.ranges))),
            (self.p_oracle, self.move_oracle),
            (self.p_closed, self.close_somewhere),
            (self.p_split, self.split_somewhere),
            (self.p_gc, self.collect_somewhere),
            (self.p_full, lambda: self.rng.choice(self.ranges).forget_half()),
            (self.p_past, self.read_past),
            (self.p_append, self.append_somewhere),
            (self.p_restart, self.restart_somewhere),
            (self.p_replace, self.replace_somewhere),
            (self.p_probe, self.probe_read_leases),
            (self.p_cache, self.probe_caches),
        )
        moves = sum(p for p, _ in self.moves)
        while not self.problem:
            self.clock += 1
            if self.clock > STEPS_MAX:
                self.problem = "stuck"
                return
            if not events:
                if not self.late:
                    return
                events.append(self.late.pop())
                continue
            x = rnd()
            if x < moves:
                self.move(x)
            if self.late and rnd() < 0.02:
                i = int(rnd() * len(self.late))
                events.append(self.late[i])
                self.late[i] = self.late[-1]
                self.late.pop()
            i = int(rnd() * len(events))
            event = events[i]
            if event[0] == APPLY:
                if rnd() < self.p_lazy:
                    continue
            elif event[0] == RESUME and event[1].client is not None and event[1].client.slow and rnd() < 0.92:
                continue
            events[i] = events[-1]
            events.pop()
            self.step(event)

    def move(self, x: float) -> None:
        """Run one random background event, such as a lease move."""
        for p, happen in self.moves:
            if x < p:
                happen()
                return
            x -= p

    def step(self, event: tuple) -> None:
        """Run one event."""
        match event[0]:
            case 0:  # RESUME
                self.resume(event[1], event[2])
            case 1:  # DELIVER
                self.deliver(event)
            case 2:  # ORACLE
                self.answer_oracle(event[1])
            case 3:  # APPLY
                self.apply_next(event)
            case _:
                if self.trace:
                    print(f"{self.clock:5d} {event[1].__name__}{event[2]}")
                event[1](*event[2])

    def apply_next(self, event: tuple) -> None:
        """Apply a range's next command at its leaseholder."""
        rg = event[1]
        if not rg.log:
            return
        command = rg.log[0]
        if rg.group:
            rg.group.reach_quorum(rg.group.applied + 1)
        if command.is_split and self.split_way == "fresh" and not self.has_right_begun(rg) and self.chance(0.3):
            # Another node has applied the split first, and leads the right side.
            rg.begin_right(*command.args)
            self.events.append(event)
            return
        if rg.blocks and command.apply == rg.apply_resolve and self.chance(0.5):
            command.has_begun = True
            rg.merge_ahead(*command.args)
            self.events.append(event)
            return
        del rg.log[0]
        self.reply(command.task, self.apply(command))

    def deliver(self, event: tuple) -> None:
        """Deliver a request to its range."""
        _, task, rg, handler, args = event
        result = handler(rg, *args)
        if result is WAIT:
            self.events.append(event)
            return
        if self.trace:
            shown = f"propose {result.apply.__name__}{result.args}" if type(result) is Command else result
            print(f"{self.clock:5d} {rg.keys} {handler.__name__}{args} -> {shown}")
        if type(result) is Command:
            self.propose(rg, result, task)
        elif type(result) is Proposals:
            node = Task(self.answer(task, result.conclude), None)
            self.resume(node, None)
            for command in result.commands:
                self.propose(command.apply.__self__, command, node)  # type: ignore[attr-defined]
        elif type(result) is Step:
            rg.steps.append((result, task))
            self.late.append((DELIVER, None, rg, Range.flush_steps, ()))
        elif task is not None:
            self.events.append((RESUME, task, result))

    def propose(self, rg: Range, command: Command, task: Task | None) -> None:
        """Append a command to a range's log, with the steps that wait there."""
        command.task, command.closed = task, rg.closing
        if self.profile.storage:
            command.large = large_values.new(rg, command.rows)
        if not command.is_split:
            command.steps, rg.steps = rg.steps, []
        rg.log.append(command)
        if rg.group:
            rg.group.propose(command)
        self.events.append((APPLY, rg))

    def answer(self, task: Task | None, conclude: Generator) -> Generator:
        """Send the result of a generator to a task."""
        self.reply(task, (yield from conclude))

    def answer_oracle(self, task: Task) -> None:
        """Answer one request to the oracle.  Without the rule oracle_unique, others of the same batch get the same timestamp."""
        ts = self.ask()
        self.events.append((RESUME, task, ts))
        if self.p_shared and self.chance(self.p_shared):
            for i, other in enumerate(self.events):
                if other[0] == ORACLE:
                    self.events[i] = (RESUME, other[1], ts)
