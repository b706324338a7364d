"""Divides the time of a statement by purpose: planning, computing, and waits for the node, locks, other nodes, the commit and the client.

    task 1   ──[ planning ]──────[ other nodes      ]────[ commit                    ]──
    task 2                            [ other nodes     ]      [ lock ]
    parts    co│ planning │ comp │ other nodes          ││ comm│ lock │ commit       │co

The tasks of a statement only append *marks*, the times at which a purpose begins and ends.  That takes no Python call, so all statements do
it.  The marks are summed only if a statement is slow, explained, watched or traced.  A large query also counts its `StageProgress` there.

Invariants:
- Each moment counts for exactly one purpose, so the parts add up to the whole.  Of those that overlap, the highest `Purpose` counts.
- Time without a mark is computing.
- After its statement has ended, a timeline drops all marks, because tasks that have inherited it may live on.
"""

import enum
import math
from collections import deque
from collections.abc import Callable, Iterator, MutableSequence
from contextlib import contextmanager
from contextvars import ContextVar
from operator import itemgetter
from typing import Protocol, TypeAlias

import msgspec

BLOCKERS_MAX = 8
"""Blockers that a statement keeps.  The one with the shortest wait makes room for a new one."""


class Purpose(enum.IntEnum):
    """What a statement spends time on."""

    COMPUTING = 0
    PLANNING = 1
    CLIENT_READ = 2
    CLIENT_WRITE = 3
    REMOTE = 4
    """It waits for another node, or for a range to have a leaseholder."""
    COMMIT = 5
    """It commits, or waits for a Raft log of this node."""
    NODE = 6
    """It could run, but this node does other work."""
    LOCK = 7
    ADMISSION = 8
    """Its transaction waits for a slot.  `Times` adds that to the waits for the node."""
    SLEEP = 9
    """It is in pg_sleep.  `Times` adds that to computing."""


# Plain names for frequent uses, because a look-up of an Enum member costs as much as a call.
REMOTE, COMMIT = Purpose.REMOTE, Purpose.COMMIT
BEGINS, ENDS = 0, 1
"""In this order marks of the same time are sorted."""
Mark: TypeAlias = tuple[float, Purpose, int]
"""A time, a purpose, and BEGINS or ENDS."""
NO_MARKS: MutableSequence[Mark] = deque(maxlen=0)
"""Drops what is appended to it."""


class Blocker(msgspec.Struct, frozen=True, array_like=True):
    """The holder of a lock.  lock_type: as `locktype` in pg_locks; pid: None for a job, or if its node did not answer."""

    lock_type: str
    node_id: int
    pid: int | None = None
    user: str = ""
    application: str = ""
    statement: str = ""
    """The one that it ran, or had run last, when the wait began."""


class Times(msgspec.Struct, frozen=True, array_like=True):
    """The time of a statement in seconds, by purpose."""

    planning_s: float = 0.0
    computing_s: float = 0.0
    node_wait_s: float = 0.0
    lock_wait_s: float = 0.0
    remote_wait_s: float = 0.0
    commit_s: float = 0.0
    client_wait_s: float = 0.0
    round_trips: int = 0
    """Requests to other nodes.  Parallel ones each count."""
    blockers: tuple[tuple[Blocker, float], ...] = ()
    """With the seconds of the wait for each, the longest first."""
    present: int = Purpose.COMPUTING
    """The `Purpose` at the end."""

    def parts(self) -> dict[str, float]:
        """Return the seconds by the names in PARTS."""
        return dict(zip(PARTS, msgspec.structs.astuple(self)))

    def since(self, earlier: "Times") -> "Times":
        """Return what was added after earlier times of the same statement."""
        seconds = [now - then for now, then in zip(self.parts().values(), earlier.parts().values())]
        before = dict(earlier.blockers)
        waits = [(blocker, more_s) for blocker, waited_s in self.blockers if (more_s := waited_s - before.get(blocker, 0.0)) > 0]
        added = {f"{name}_s": each for name, each in zip(PARTS, seconds)}
        return msgspec.structs.replace(self, **added, round_trips=self.round_trips - earlier.round_trips, blockers=tuple(waits))


PARTS = ("planning", "computing", "node_wait", "lock_wait", "remote_wait", "commit", "client_wait")
"""The first fields of `Times`.  Columns and attributes of spans have these names."""


class LockWatch(Protocol):
    """Hears of one wait for a lock."""

    def blame(self, blocker: Blocker) -> None:
        """Name the holder.  The first one counts from the start of the wait."""

    def end(self) -> None:
        """End the wait."""


class _Sums:
    """The marks of a timeline that are summed already."""

    def __init__(self, began: float) -> None:
        self.until = began
        self.seconds = [0.0] * len(Purpose)
        self.depths = [0] * len(Purpose)
        """For each purpose, the marks that have begun and not ended."""
        self.present = Purpose.COMPUTING
        self.blockers: dict[tuple[str, int, int | None], tuple[Blocker, float]] = {}
        """By type of lock, node and process id."""
        self.blamed: dict[_LockWait, None] = {}
        """The waits that go on, and whose holder is known."""

    def advance(self, until: float, late_from: float) -> None:
        """Count the time up to a moment for the present purpose."""
        if until > self.until:
            # An answer that arrives while the event loop is held must wait for this node.
            late_s = max(until - max(late_from, self.until), 0.0) if self.present in (REMOTE, COMMIT) else 0.0
            self.seconds[Purpose.NODE] += late_s
            self.seconds[self.present] += until - self.until - late_s
            self.until = until

    def take(self, purpose: Purpose, edge: int) -> None:
        """Begin or end a purpose."""
        self.depths[purpose] += 1 if edge == BEGINS else -1
        if edge == BEGINS:
            self.present = max(self.present, purpose)
        elif purpose is self.present and not self.depths[purpose]:
            self.present = next((each for each in _HIGHEST_FIRST if self.depths[each] > 0), Purpose.COMPUTING)

    def charge(self, blocker: Blocker, seconds: float) -> None:
        """Add to the wait for a blocker."""
        key = blocker.lock_type, blocker.node_id, blocker.pid
        if key not in self.blockers and len(self.blockers) >= BLOCKERS_MAX:
            del self.blockers[min(self.blockers, key=lambda each: self.blockers[each][1])]
        first, before_s = self.blockers.get(key, (blocker, 0.0))
        self.blockers[key] = first, before_s + seconds


_HIGHEST_FIRST = sorted(Purpose, reverse=True)


class StageProgress(msgspec.Struct, array_like=True):
    """How far the queries of a statement in DuckDB have got.  The stages and tasks are those of the last one to begin."""

    stages: int = 0
    stages_done: int = 0
    tasks: int = 0
    """Parts of these stages that were started on some node."""
    tasks_done: int = 0
    rows_read: int = 0
    """From tables, by all queries.  The rows of another node count when its task ends."""

    def begin(self, stages: int) -> None:
        """Note that a query begins, or begins again in another way."""
        self.stages, self.stages_done, self.tasks, self.tasks_done = stages, 0, 0, 0

    def finish_stages(self, count: int = 1) -> None:
        """Note that stages have given all their rows."""
        self.stages_done = min(self.stages_done + count, self.stages)

    def finish_task(self, rows_read: int) -> None:
        """Note the end of a task.  rows_read: those that no scan of this node has counted."""
        self.tasks_done, self.rows_read = min(self.tasks_done + 1, self.tasks), self.rows_read + rows_read


class Lateness(msgspec.Struct, eq=False):
    """Tells the timelines of a node when its event loop is late."""

    since: float = math.inf
    """If this time has passed, the loop has been late from then on."""


class Timeline(msgspec.Struct, eq=False):
    """The marks of one statement."""

    now: Callable[[], float]
    began: float
    marks: MutableSequence[Mark]
    """Those that are not summed yet.  The session's sweep keeps them few."""
    lateness: Lateness = msgspec.field(default_factory=Lateness)
    round_trips: int = 0
    progress: StageProgress | None = None
    """None until a query runs in DuckDB."""
    _sums: _Sums | None = None

    def fold(self, until: float) -> None:
        """Sum the marks, and the time up to a moment."""
        sums, late_from = self.sums(), self.lateness.since
        # They are not in order, because another node tells of a wait after it has begun.
        marks, self.marks = self.marks, NO_MARKS if self.marks is NO_MARKS else []
        for at, purpose, edge in sorted(marks):
            sums.advance(min(at, until), late_from)
            sums.take(purpose, edge)
        sums.advance(until, late_from)

    def times(self, until: float | None = None) -> Times:
        """Return the division of the time up to a moment, by default the present."""
        self.fold(self.now() if until is None else until)
        sums = self.sums()
        for wait in sums.blamed:
            wait.charge()
        computing, planning, reading, writing, remote, commit, node, lock, admission, sleep = sums.seconds
        computing, node = computing + sleep, node + admission
        blockers = tuple(sorted(sums.blockers.values(), key=itemgetter(1), reverse=True))
        return Times(planning, computing, node, lock, remote, commit, reading + writing, self.round_trips, blockers, sums.present)

    def begin_lock_wait(self, ago_s: float = 0.0) -> LockWatch | None:
        """Note a wait for a lock.  Return None if no statement runs."""
        return None if self.marks is NO_MARKS else _LockWait(self, self.now() - ago_s)

    def sums(self) -> _Sums:
        """Return what is summed so far."""
        self._sums = self._sums or _Sums(self.began)
        return self._sums


class _LockWait:
    """A wait of a statement for a lock, at this node or another."""

    def __init__(self, timeline: Timeline, began: float) -> None:
        self._timeline = timeline
        self._blocker: Blocker | None = None
        self._charged_until = began
        timeline.marks.append((began, Purpose.LOCK, BEGINS))

    def blame(self, blocker: Blocker) -> None:
        self.charge()
        self._blocker, self._timeline.sums().blamed[self] = blocker, None

    def charge(self) -> None:
        if self._blocker is not None:
            now = self._timeline.now()
            self._timeline.sums().charge(self._blocker, now - self._charged_until)
            self._charged_until = now

    def end(self) -> None:
        self._timeline.marks.append((self._timeline.now(), Purpose.LOCK, ENDS))
        if self._blocker is not None:
            self.charge()
            del self._timeline.sums().blamed[self]


NO_TIMELINE = Timeline(float, 0.0, NO_MARKS)
TIMELINE: ContextVar[Timeline] = ContextVar("timeline of the statement", default=NO_TIMELINE)
"""Of the statement for which the task works."""


def statement_progress() -> StageProgress:
    """Return the progress of the task's statement.  A task without one gets counts that nobody reads."""
    timeline = TIMELINE.get()
    if timeline.marks is NO_MARKS:
        return StageProgress()
    timeline.progress = timeline.progress or StageProgress()
    return timeline.progress


class spending:
    """Count the time in the context for a purpose of the task's statement, if it has one."""

    __slots__ = ("_purpose", "_timeline")

    def __init__(self, purpose: Purpose) -> None:
        self._purpose, self._timeline = purpose, TIMELINE.get()

    def __enter__(self) -> None:
        self._timeline.marks.append((self._timeline.now(), self._purpose, BEGINS))

    def __exit__(self, *_: object) -> None:
        self._timeline.marks.append((self._timeline.now(), self._purpose, ENDS))


@contextmanager
def waiting_for_lock(blocker: Blocker | None = None) -> Iterator[None]:
    """Count the time in the context as a wait for a lock, also if the statement runs at another node."""
    watch = TIMELINE.get().begin_lock_wait()
    if watch is not None and blocker is not None:
        watch.blame(blocker)
    try:
        yield
    finally:
        if watch is not None:
            watch.end()
