"""Steps of transactions that meet foreign intents, and the clean-up after dead gateways.

Steps are generators.  They yield a request (range, handler, arguments), "oracle" to get a timestamp, a list of generators to run
concurrently, or None to let others continue.  They are resumed with the reply, or with TIMEOUT, after which the request may still arrive.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, NamedTuple

from tests.model.leaseholder import Ignored, Range
from tests.model.state import CLEAN, MISMATCH, TIMEOUT, AttemptId, Intent, Record
from tests.model.world import World

NEVER = 1 << 60

Steps = Generator[Any, Any, Any]
"""Steps of a gateway.  The generator's return value is the result."""

SWEEP_ROUNDS = 8


class Snapshot(NamedTuple):
    """A statement under READ COMMITTED, or a transaction under REPEATABLE READ."""

    invoked: int
    reads: list[tuple[str, Any]]
    written: list[tuple[int, str]]
    """(sequence, key) of its writes that were not rolled back."""
    is_newest: bool = False
    """A read without a timestamp.  The commit need only follow the earlier commits that wrote its keys."""


class Attempt:
    """One execution of a client transaction; a restart is a new attempt with a new id."""

    __slots__ = (
        *("anchor", "client", "commit_ts", "first_ts", "id", "ignored", "laid", "misread", "read_ts", "reads", "seq"),
        *("mark", "spans", "statements", "state", "writes", "blocks", "filtered", "inserts"),
        *("borrowed", "checked", "checks", "latest", "level", "lows", "present", "prewrite_lows", "savepoint", "since", "snapshots"),
    )

    def __init__(self, attempt: AttemptId, client: Any) -> None:
        self.id, self.client = attempt, client
        self.read_ts = self.first_ts = 0
        self.reads: list[tuple[str, Any]] = []
        """(key, value) of its reads, which `verdict` checks."""
        self.spans: dict[str, bool] = {}
        """key → whether it existed.  A refresh must cover these keys."""
        self.writes: dict[str, Any] = {}
        """Buffered writes."""
        self.statements: list[tuple[int, str, Any]] = []
        """(sequence, key, value) of every write that was not rolled back."""
        self.seq = 0
        """Sequence of the last write."""
        self.mark: int | None = None
        """Sequence up to which its open reader sees writes."""
        self.laid: dict[str, tuple[int, int]] = {}
        """key → (sequence, timestamp) of the last flushed intent.  Timestamp 0: not acknowledged."""
        self.misread = False
        """Whether a read missed its own flushed write."""
        self.anchor: str | None = None
        """The key whose range holds the record."""
        self.ignored: Ignored = {}
        self.commit_ts: int | None = None
        self.state = CLEAN
        self.inserts: list[tuple[int, str]] = []
        """(sequence, key) of the writes whose keys must be absent."""
        self.blocks: list[tuple[int, str, dict[str, tuple[int, int]]]] = []
        """Of each block intent: its sequence, its first key, and the earlier entries of its rows in `laid`."""
        self.filtered: list[str] = []
        """The keys of its filtered reads."""
        # The rest serves `levels`.
        self.level = "serializable"
        self.present: dict[str, tuple[int, int]] = {}
        """key → (low, sequence) of an existence check that found a row."""
        self.checks: dict[str, tuple[int, int]] = {}
        """key → (low, sequence) of a key that must stay unchanged, below SERIALIZABLE."""
        self.lows: dict[str, int] = {}
        """key → low of the checks of written keys that a one-range commit carries."""
        self.prewrite_lows: dict[str, int] = {}
        """The same for a parallel commit."""
        self.latest = self.savepoint = 0
        """The highest timestamp of its reads; the sequence at its savepoint."""
        self.borrowed = 0
        """The highest low of its reads without a timestamp."""
        self.since: int | None = None
        """A flush fails on a version above it."""
        self.checked: list[tuple[int, str, Any]] = []
        """(sequence, key, value) of the reads that must hold at its commit, which `verdict` checks."""
        self.snapshots: list[Snapshot] = []

    def write(self, key: str, value: Any) -> None:
        """Buffer a write."""
        self.seq += 1
        self.statements.append((self.seq, key, value if value is None else (*value, self.seq)))
        self.writes[key] = self.statements[-1][2]

    def rollback(self, savepoint: int) -> None:
        """Remove the writes after a savepoint."""
        self.statements = [statement for statement in self.statements if statement[0] <= savepoint]
        self.writes = {key: value for _, key, value in self.statements}
        self.inserts = [insert for insert in self.inserts if insert[0] <= savepoint]

    def sequences(self) -> dict[str, int]:
        """Return key → sequence of its current write."""
        return {key: seq for seq, key, _ in self.statements}

    def at_mark(self) -> dict[str, tuple[Any, int]]:
        """Return key → (value, sequence) of the write that stood at the mark."""
        return {key: (value, seq) for seq, key, value in self.statements if self.mark is not None and seq <= self.mark}

    def touched(self) -> list[str]:
        """Return all keys with intents or buffered writes."""
        return list(dict.fromkeys((*self.laid, *self.writes)))


class Anyone:
    """Steps of any transaction or task that meets an intent."""

    def __init__(self, world: World) -> None:
        self.world, self.off = world, world.off

    def ask(self, key: str, handler: Any, *args: Any) -> Steps:
        """Send a request to the range of a key, and repeat it after a timeout, so that it may arrive twice."""
        tries = 0
        while tries < self.world.tries:
            reply = yield self.world.at[key], handler, args
            if reply is not TIMEOUT and reply != MISMATCH:
                return reply
            # A mismatch does not count as a try: the range was split, and the next request goes to the right side.
            tries += self.is_lost(reply, handler, args)
        return TIMEOUT

    def call(self, rg: Range, handler: Any, *args: Any) -> Steps:
        """Send a request for several keys to one range, with retries.  Returns MISMATCH if a split has separated the keys."""
        for _ in range(self.world.tries):
            reply = yield rg, handler, args
            if not self.is_lost(reply, handler, args):
                return reply
        return TIMEOUT

    def is_lost(self, reply: Any, handler: Any, args: tuple) -> bool:
        if reply is TIMEOUT:
            self.world.note_unanswered(handler, args)
        return reply is TIMEOUT

    # ---- Meeting an intent ----

    def settle(self, intent: Intent, ts: int, abort: bool) -> Steps:
        """Push the intent's transaction.  Returns (status, commit timestamp).  Status: committed, aborted, pushed or timeout."""
        reply = yield from self.ask(intent.anchor, Range.push, intent.attempt, intent.anchor, intent.first_ts, ts, abort)
        if reply[0] == "staging":
            reply = yield from self.recover(intent.attempt, intent.first_ts, intent.anchor, reply)
        return reply if reply is not TIMEOUT else (TIMEOUT,)

    def recover(self, attempt: AttemptId, first_ts: int, anchor: str, reply: Any) -> Steps:
        """Find out whether a STAGING transaction is committed, and finish its record."""
        while reply is not TIMEOUT and reply[0] == "staging":
            _, ts, keys = reply
            found = yield [self.ask(k, Range.query, attempt, k, ts) for k in keys]
            if TIMEOUT in found:
                return TIMEOUT
            ok = all(answer[0] == "found" for answer in found)
            self.world.seen["recovery commits" if ok else "recovery aborts"] += 1
            commit_ts = ts
            if ok and "recover_staged_ts" in self.off:
                commit_ts = yield "oracle"
            status = "COMMITTED" if ok else "ABORTED"
            reply = yield from self.ask(anchor, Range.end, attempt, anchor, first_ts, status, commit_ts, ts)
            if reply is not TIMEOUT and reply[0] == "gone":
                # The record was removed, so all its intents are resolved.  The caller must read again.
                return ("aborted",)
        return reply

    def clear(self, attempt: Attempt, found: tuple, ts: int, abort: bool) -> Steps:
        """Push or resolve a foreign intent that an attempt met at ts.  The caller then retries."""
        _, key, intent, _ = found
        reply = yield from self.settle(intent, ts, abort)
        if reply[0] == "committed" and reply[1] > ts and not abort and self.world.chance(0.5):
            attempt.ignored[intent.attempt] = max(ts, attempt.ignored.get(intent.attempt, 0))
        elif reply[0] == "committed" and intent.block and not abort:
            self.world.seen["committed block read"] += 1
            yield from self.ask(key, Range.learn_commit, intent.attempt, reply[1])
        elif reply[0] in ("committed", "aborted"):
            commit_ts = reply[1] if reply[0] == "committed" else None
            yield from self.ask(key, Range.resolve, intent.attempt, key, commit_ts)
        elif reply[0] == "pushed":
            attempt.ignored[intent.attempt] = max(ts, attempt.ignored.get(intent.attempt, 0))

    # ---- Cleaning up behind the dead ----

    def janitor(self, rounds: int) -> Steps:
        """Finish the records of dead gateways in the background.  It may take a live gateway for dead."""
        world = self.world
        for _ in range(rounds):
            yield None
            todo = list(self.records().items())
            if not todo:
                continue
            x, record = world.rng.choice(todo)
            first_ts = world.attempts[x].first_ts
            if record.status == "PENDING":
                # The gateway has sent no heartbeat for long.
                reply = yield from self.ask(record.anchor, Range.push, x, record.anchor, first_ts, NEVER, True)
            else:
                found = (record.status.lower(), record.ts, record.keys)
                reply = yield from self.recover(x, first_ts, record.anchor, found)
            if reply is TIMEOUT or x not in self.records():
                continue
            if "pending_keys" not in self.off:
                # The gateway may have committed it during the push, and added its keys.
                record = self.records()[x]
            ts = reply[1] if reply[0] == "committed" else None
            done = yield [self.ask(k, Range.resolve, x, k, ts) for k in record.keys]
            if TIMEOUT not in done:
                yield from self.ask(record.anchor, Range.remove, x, record.anchor)

    def records(self) -> dict[AttemptId, Record]:
        """Return all records at their leaseholders."""
        at = self.world.at
        return {x: record for rg in self.world.ranges for x, record in rg.records.items() if at[record.anchor] is rg}

    def sweep(self) -> Steps:
        """Clean up at the end.  Normal requests must be able to resolve everything."""
        world = self.world
        for _ in range(SWEEP_ROUNDS):
            left = [(k, intent) for rg in world.ranges for k, intent in rg.intents.items()]
            left += [(block.span[0], block.empty_row) for rg in world.ranges for block in rg.blocks.values()]
            if not (left or world.events or world.late or self.records()):
                return
            for k, intent in left:
                yield from self.clear(Attempt(("sweep", 0), None), ("intent", k, intent, None), NEVER, True)
            yield from self.janitor(SWEEP_ROUNDS)
