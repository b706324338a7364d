"""State of a range at its leaseholder, replicated and volatile, and checks that all requests share.

Invariants:
- Only applied Commands change replicated state.  Their keys are latched from evaluation to application.
- A lease move loses volatile state.  The low water of the new lease covers all of it.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from typing import TYPE_CHECKING, Any, NamedTuple, Self

from tests.model.caches import Caches

if TYPE_CHECKING:
    from tests.model.world import World

TIMEOUT, WAIT, MISMATCH = "timeout", "wait", ("mismatch",)
"""No reply in time; a latch is held, so deliver the request again later; the range lacks some of the request's keys."""

DECLINED = ("declined",)
"""An optimisation does not apply, and has had no effect."""

PARK = "park"
"""A task yields this to wait for the result of one of its `Proposals`."""

CLEAN, UNSTAGED, IN_DOUBT = "clean", "unstaged", "in doubt"
"""The states of a commit before its outcome, as in `dsdb/txn/commit/committer.py`."""

KEY_SHARE, SHARE, NO_KEY_UPDATE, UPDATE = range(4)
"""The modes of locks.  Two conflict if their sum is at least UPDATE."""

AttemptId = tuple[Any, int]
"""A client transaction, and the number of the attempt."""


class Intent(NamedTuple):
    """A provisional value."""

    attempt: AttemptId
    ts: int
    value: Any
    anchor: str
    """The key whose range holds the attempt's record."""
    first_ts: int
    seq: int = 0
    """Sequence of the write in its attempt."""
    kept: tuple[int, Any] | None = None
    """Sequence and value of the replaced write that stood at a reader's mark."""
    block: int = 0
    """Sequence of the block intent that has this row; 0 for a single intent."""


class Block(NamedTuple):
    """A block intent."""

    span: str
    empty_row: Intent
    """An intent of NOTHING, with what all its rows share."""
    rows: dict[str, Intent]
    """The live ones."""
    exclusive_rows: dict[str, Intent] | None
    """While it is exclusive, its commit adopts these rows as they were written."""


NOTHING = "nothing"
"""Value of an intent that replaces a rolled-back one.  Resolving it leaves no version."""


class Record(NamedTuple):
    """A transaction record, replicated."""

    status: str
    """PENDING, STAGING, COMMITTED or ABORTED."""
    ts: int
    keys: tuple[str, ...]
    """Keys of the promised writes at or below ts."""
    anchor: str
    keeps_outcome: bool = False
    """Whether its removal leaves an outcome, as a one-range commit does."""


class Step(NamedTuple):
    """A step of the clean-up after a commit, which a later command carries.  kind: end, resolve or remove."""

    kind: str
    attempt: AttemptId
    keys: tuple[str, ...]
    ts: int


class Proposals(NamedTuple):
    """Commands of several ranges, and a generator that gets their results and returns the reply."""

    commands: list[Command]
    conclude: Generator


class Future:
    """A task yields this to wait for the first of several answers."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.task: Any = None

    def settle(self, answer: object) -> bool:
        """Resume the task.  Return False if an earlier answer has done so."""
        task, self.task = self.task, None
        self.world.reply(task, answer)
        return task is not None


class Command:
    """A Raft command in the log that is not applied yet.  Its keys are latched until then."""

    __slots__ = ("apply", "args", "closed", "has_begun", "home", "is_split", "keys", "large", "rows", "steps", "task", "term")

    def __init__(
        self, keys: Iterable[Any], apply: Callable[..., tuple], *args: Any, home: tuple[str, ...] | None = None, rows: dict | None = None
    ) -> None:
        self.keys, self.apply, self.args = tuple(keys), apply, args
        self.home: tuple[Any, ...] = self.keys if home is None else home
        """Keys that must still be in the range when it is applied."""
        self.rows = rows or {}
        """The values that it writes."""
        self.large: set[tuple] = set()
        """The large values that it carries."""
        self.has_begun = False
        """Whether rows were merged ahead of it, so that it is committed."""
        self.is_split = False
        """Whether this is a split, which latches the whole range."""
        self.task: Any = None
        """The task that waits for the reply of `apply`."""
        self.term = 0
        self.closed = 0
        """The closed timestamp that travels with it."""
        self.steps: list[tuple[Step, Any]] = []
        """The steps that it carries without latches, and the tasks that wait for them."""

    def __repr__(self) -> str:
        return self.apply.__name__


class RangeState:
    """State of a range, and checks that its requests share."""

    def __init__(self, world: World, keys: str) -> None:
        self.world, self.off, self.keys = world, world.off, keys
        # Replicated.
        self.versions: dict[str, list[tuple]] = {k: [] for k in keys}
        """key → (ts, value, attempt), ascending by ts."""
        self.intents: dict[str, Intent] = {}
        self.blocks: dict[tuple[AttemptId, int], Block] = {}
        """By attempt and sequence."""
        self.large: set[tuple] = set()
        """The large values to which rows refer."""
        self.records: dict[AttemptId, Record] = {}
        self.outcomes: dict[AttemptId, tuple] = {}
        """("committed", ts) or ("refused",), of one-range commits."""
        self.closed = 0
        self.threshold = 0
        """Versions that no read at or above this can see may be collected."""
        self.floor = 0
        """Outcomes of attempts with a first_ts at or below this are forgotten."""
        self.members: tuple[Any, ...] = ()
        self.generation = 0
        """Counts splits and changes of members."""
        # Not replicated.
        self.group: Any = None
        """Its `ReadLeases`, in a history with followers."""
        self.is_follower = False
        self.caches = Caches(self) if world.profile.storage else None
        self.log: list[Command] = []
        """Commands that are not applied yet."""
        self.old: RangeState | None = None
        """An old leaseholder that still serves (rule lease_exclusive removed)."""
        self.lease_ts = 0
        self.told: tuple[int, Command | None] = (0, None)
        """The last closed timestamp that was sent outside the log, and the command after which it counts."""
        self.inherited: Volatile | None = None
        """Volatile state that the first lease took over at a split, or None."""
        self.reset(0)

    def __repr__(self) -> str:
        return f"range {self.keys}"

    def replicated(self) -> Self:
        """Return a copy of the replicated state."""
        copy = type(self)(self.world, self.keys)
        copy.versions = {k: list(versions) for k, versions in self.versions.items()}
        copy.intents, copy.records, copy.outcomes = dict(self.intents), dict(self.records), dict(self.outcomes)
        copy.blocks, copy.large = dict(self.blocks), set(self.large)
        copy.closed, copy.threshold, copy.floor = self.closed, self.threshold, self.floor
        copy.members, copy.generation, copy.is_follower = self.members, self.generation, True
        return copy

    def visible_rows(self) -> Self:
        """Return a copy with only the newest rows, which serves no earlier timestamp."""
        copy = self.replicated()
        copy.versions, copy.intents, copy.blocks = {k: self.history(k)[-1:] for k in self.keys}, {}, {}
        if "copy_not_below" not in self.off:
            copy.threshold = max([self.threshold, *[ts for newest in copy.versions.values() for ts, _, _ in newest]])
        return copy

    def reset(self, low: int) -> None:
        """Begin a lease, without the volatile state of the old one."""
        self.cache: dict[str, tuple[int, AttemptId | None]] = {}
        """The timestamp cache: key → (ts, the attempt that read there, or None for several or none)."""
        self.read_latches: dict[object, list[str]] = {}
        """The keys of reads that are not in the timestamp cache yet, by the round to the oracle that will record them."""
        self.low = low
        """Every key counts as read at this timestamp."""
        self.newest = low if "lookup_low_water" not in self.off else 0
        """No version is newer."""
        self.record_low = low
        """Attempts with a first_ts at or below this may have had a record, tombstone or push that was lost."""
        self.push_low = low
        """Any attempt may have been pushed up to this timestamp."""
        self.pushes: dict[AttemptId, int] = {}
        """attempt → its record may not be staged at or below this."""
        self.tombs: dict[AttemptId, tuple] = {}
        """attempt → outcome.  Its record must not be created any more."""
        self.locks: dict[str, dict[AttemptId, int]] = {}
        """Unreplicated locks, with their modes."""
        self.waits: dict[Any, tuple[int, bool]] = {}
        """The claims that wait: the number of each wait, and whether it is in a queue, or else for a flushed transaction."""
        self.lookups: dict[tuple[AttemptId, int], tuple[str, Generator]] = {}
        """The block intents that are being evaluated, under latches over their spans."""
        self.committed: dict[AttemptId, int] = {}
        """attempt → its commit timestamp, which is certain.  Its intents count as versions."""
        self.steps: list[tuple[Step, Any]] = []
        """The steps for the next command, and the tasks that wait for them."""
        self.closing = self.closed
        """The closed timestamp for the next command."""

    def forget_half(self) -> None:
        """Forget the older half of the volatile state, as full tables do."""
        off = self.off
        for k in sorted(self.cache, key=lambda k: self.cache[k][0])[: (len(self.cache) + 1) // 2]:
            ts, _ = self.cache.pop(k)
            if "full_cache" not in off:
                self.low = max(self.low, ts)
        first_ts = {attempt: self.world.attempts[attempt].first_ts for attempt in (*self.pushes, *self.tombs)}
        old = sorted(first_ts, key=lambda attempt: first_ts[attempt])[: (len(first_ts) + 1) // 2]
        for attempt in old:
            if "full_verdicts" not in off:
                self.record_low = max(self.record_low, first_ts[attempt])
            if "full_pushes" not in off:
                self.push_low = max(self.push_low, self.pushes.get(attempt, 0))
            self.pushes.pop(attempt, None)
            self.tombs.pop(attempt, None)
        self.world.seen["forgotten verdicts"] += len(old)

    def latched(self, keys: Iterable[Any]) -> bool:
        """Return whether an unapplied command or a lookup has a latch on any of these keys."""
        if self.log and "read_waits" not in self.off:
            for command in self.log:
                if command.is_split and "split_latch" not in self.off:
                    return True
                for k in command.keys:
                    if k in keys:
                        return True
        return bool(self.lookups) and "block_latch" not in self.off and any(k in keys for span, _ in self.lookups.values() for k in span)

    def holders(self, key: str, attempt: AttemptId, mode: int) -> list[AttemptId]:
        """Return the running attempts whose locks conflict with a mode."""
        held = self.locks.get(key, {})
        return [other for other in held if other != attempt and held[other] + mode >= UPDATE and self.world.is_running(other)]

    def is_locked(self, key: str, attempt: AttemptId) -> bool:
        """Return whether a write must wait for a lock (rule 41).  Only a history with waits honours locks; the others must do without."""
        return self.world.profile.waits and "writes_wait" not in self.off and bool(self.holders(key, attempt, NO_KEY_UPDATE))

    def intent(self, key: str) -> Intent | None:
        """Return the intent of a key, single or in a block."""
        return self.intents.get(key) or (self.block_intent(key) if self.blocks else None)

    def block_intent(self, key: str) -> Intent | None:
        around = [block for block in self.blocks.values() if key in block.span]
        rows = [block.rows[key] for block in around if key in block.rows]
        rows += [block.empty_row for block in around if block.exclusive_rows or "block_rows_only" in self.off]
        return rows[0] if rows else None

    def set_intent(self, key: str, intent: Intent | None) -> None:
        """Write or remove a single intent."""
        if intent:
            self.intents[key] = intent
        else:
            del self.intents[key]
        if self.caches:
            self.caches.note_intent(key, intent is not None)

    def has_readers(self, keys: Iterable[str]) -> bool:
        """Return whether a write must wait for a read lease, which this revokes, or for a read latch (rules 62 and 63)."""
        if self.group and self.group.blocks(keys):
            return True
        if not self.read_latches or "latched_writes_wait" in self.off:
            return False
        return any(k in latched for latched in self.read_latches.values() for k in keys)

    def add_read_latch(self, keys: list[str]) -> None:
        """Keep writers from some keys until a round to the oracle has given their read a timestamp."""
        latches = self.read_latches
        if latches and "latched_later_round" in self.off:
            next(iter(latches.values())).extend(keys)
            return

        def record() -> Generator:
            ts = yield "oracle"
            for k in latches.pop(round_):
                if latches is self.read_latches and "latched_recorded" not in self.off:
                    self.note(k, ts - 1, None)

        round_ = record()
        latches[round_] = list(keys)
        self.world.start(round_)

    def lacks(self, keys: Iterable[str]) -> bool:
        """Return whether the range lacks any of these keys."""
        return not self.versions.keys() >= set(keys)

    def note(self, key: str, ts: int, owner: AttemptId | None) -> None:
        """Record a read in the timestamp cache."""
        entry = self.cache.get(key)
        if entry is None or ts > entry[0]:
            self.cache[key] = (ts, owner)
        elif ts == entry[0] and owner != entry[1]:
            self.cache[key] = (ts, None)

    def bump(self, key: str, ts: int, attempt: AttemptId, *, sees_versions: bool = True) -> int:
        """Return the timestamp that a write of this key must exceed, or 0 if it may be at ts."""
        bound = max(self.low, self.threshold) if "gc_bumps" not in self.off else self.low
        if "closed_bumps" not in self.off and self.closing > bound:
            bound = self.closing
        versions = self.looked_up(key, ts - 1)
        if sees_versions and versions and versions[-1][0] > bound and "write_newer" not in self.off:
            bound = versions[-1][0]
        if bound < ts:
            bound = 0
        entry = self.cache.get(key)
        # At an equal timestamp only the owner may write.
        is_foreign = entry and entry[1] != attempt and "read_cache_owner" not in self.off
        if entry and entry[0] > bound and (entry[0] > ts or (entry[0] == ts and is_foreign)):
            bound = entry[0]
        return bound

    def looked_up(self, key: str, low: int) -> list[tuple]:
        """Return the versions of a key for a write or a refresh, or none if none can lie above `low` (rule 69)."""
        return self.history(key) if self.newest > low or (self.intent(key) and "lookup_intents" not in self.off) else []

    def history(self, key: str) -> list[tuple]:
        """Return the versions of a key, with an intent that is known to be committed."""
        intent = self.committed and (self.intents.get(key) if "block_committed_read" in self.off else self.intent(key))
        if intent and intent.ts <= self.committed.get(intent.attempt, -1) and intent.value != NOTHING:
            return [*self.versions[key], (self.committed[intent.attempt], intent.value, intent.attempt)]
        return self.versions[key]

    def undecided(self, key: str) -> Intent | None:
        """Return the intent of a key, unless its attempt is known to be committed."""
        intent = self.intent(key)
        return None if intent and intent.attempt in self.committed else intent

    def may_overwrite(self, key: str) -> bool:
        """Return whether a key has no intent, or the next command resolves it first."""
        intent = self.intents.get(key) if "block_writer" in self.off else self.intent(key)
        if intent and intent.attempt in self.committed and "carried_after_record" in self.off:
            self.steps.append((Step("resolve", intent.attempt, (key,), self.committed[intent.attempt]), None))
        steps = [step for step, _ in self.steps if step.kind != "remove" and not self.lacks(step.keys)]
        return not intent or any(step.attempt == intent.attempt and key in step.keys for step in steps)

    def visible(self, key: str, ts: int) -> Any:
        """Return a key's value at ts, ignoring undecided intents."""
        found = None
        for version in self.history(key):
            if version[0] > ts:
                break
            found = version
        return found[1] if found else None

    def put(self, key: str, ts: int, value: Any, attempt: AttemptId, *, is_in_block: bool = False) -> None:
        """Insert a committed version in order."""
        if key not in self.versions:
            return  # without split_latch and split_fits_at_apply: the write is lost
        if not self.is_follower:
            self.world.applied.append((key, ts, value, attempt))
        if self.caches:
            self.caches.note_block(key) if is_in_block else self.caches.note_version(key, ts, value)
        if "lookup_commits" not in self.off:
            self.newest = max(self.newest, ts)
        versions = self.versions[key]
        versions.append((ts, value, attempt))
        if len(versions) > 1 and versions[-2][0] > ts:
            versions.sort(key=lambda version: version[0])


class Volatile(NamedTuple):
    """Volatile state of a leaseholder, without locks."""

    cache: dict[str, tuple[int, AttemptId | None]]
    low: int
    record_low: int
    push_low: int
    pushes: dict[AttemptId, int]
    tombs: dict[AttemptId, tuple]

    def give(self, state: RangeState) -> None:
        """Copy this into the state of a new lease."""
        state.reset(self.low)
        state.cache, state.pushes, state.tombs = dict(self.cache), dict(self.pushes), dict(self.tombs)
        state.record_low, state.push_low = self.record_low, self.push_low
        state.newest = max([state.newest, *[version[0] for versions in state.versions.values() for version in versions]])
