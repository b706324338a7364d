"""Writes a node's fail-overs, lost leases, stalls, crashes, lack of disk space and warnings about its settings to the event log.

    incidents of one kind   x x x x         x   x       x                     x
    events                       ▲ GATHER_S      ▲ PAUSE_MIN_S, then twice as long, …   after a quiet pause: GATHER_S again

Invariants:
- One event sums up all incidents of its kind since the last one, and has the time of the first.  So a node that loses 10,000 leases, or
  stalls all day, writes few events.
- Incidents that wait take a fixed amount of memory.
"""

import math
from collections.abc import Callable
from typing import NoReturn

import msgspec
import trio

from dsdb.coordinator.events import WARNING, EventLog
from dsdb.env import Clock
from dsdb.kv.ids import NodeId, RangeId
from dsdb.sql.text.plurals import counted

GATHER_S = 1.0
"""Time for which an event waits for further incidents, because the ranges of a node fail together."""
PAUSE_MIN_S, PAUSE_MAX_S = 5.0, 300.0
"""Bounds of the time between two events of a kind.  It doubles while incidents go on."""
STRICT_PAUSE_S = 3600.0
"""Least time between two warnings about strict mode."""
NAMED_MAX = 8
"""Ranges and nodes that an event names."""


class _Batch(msgspec.Struct):
    """The incidents of one event."""

    at_ms: int
    count: int = 0
    ranges: set[int] = set()
    nodes: set[int] = set()
    total_s: float = 0.0
    worst_s: float = 0.0
    place: str = ""
    """Of the longest stall."""


class _Kind:
    """Gathers the incidents of one kind."""

    def __init__(self, name: str, describe: Callable[[_Batch], str]) -> None:
        self.name, self.describe = name, describe
        self.batch: _Batch | None = None
        self.has_batch = trio.Event()


class Incidents:
    """One for each node."""

    def __init__(self, node_id: NodeId, events: EventLog, clock: Clock) -> None:
        self._node_id = node_id
        self._events = events
        self._clock = clock
        self._failovers = _Kind("failover", _failovers_text)
        self._lost_leases = _Kind("lease lost", _lost_leases_text)
        self._stalls = _Kind("stall", _stalls_text)
        self._strict_conflicts = 0
        """Since the last warning about them."""
        self._strict_warned_at = -math.inf
        self.on_unused_option: Callable[[str], None] = lambda _: None
        """Gets the warning about an option of the node, for the terminal."""

    def note_failover(self, range_id: RangeId, former: NodeId | None) -> None:
        """Note that this node has taken over a range from a leader that had not handed it over."""
        batch = self._add(self._failovers, range_id)
        if former is not None and len(batch.nodes) < NAMED_MAX:
            batch.nodes.add(former)

    def note_lost_lease(self, range_id: RangeId) -> None:
        """Note that this node has lost a lease without handing it over."""
        self._add(self._lost_leases, range_id)

    def note_stall(self, seconds: float, place: str) -> None:
        """Note that the event loop has stood still until now.  place: where, empty if that is unknown."""
        batch = self._add(self._stalls, None, seconds)
        batch.total_s += seconds
        if seconds > batch.worst_s:
            batch.worst_s, batch.place = seconds, place

    def note_crash(self) -> None:
        """Note that this node has restarted after a crash.  If all nodes crash together, no other event shows that."""
        causes = "a crash, a kill or a loss of power, or a stop that it could not record, as on a full disk"
        self._events.record("crash", RangeId(0), f"node {self._node_id} has restarted after {causes}")

    def note_reserve(self, is_reached: bool) -> None:
        """Note that this node's disk has only its reserve left, or has room again."""
        what = "has no room for new rows: its disk has only its reserve left" if is_reached else "has room for new rows again"
        self._events.record("disk", RangeId(0), f"node {self._node_id} {what}")

    def note_strict_conflict(self, database: str) -> None:
        """Note that a client of PostgreSQL's protocol has got 40001 in strict mode.  Many such applications ignore the error."""
        self._strict_conflicts += 1
        if self._clock.now() < self._strict_warned_at + STRICT_PAUSE_S:
            return
        what = (
            f"node {self._node_id} has failed {counted(self._strict_conflicts, 'transaction')} of PostgreSQL clients with 40001 in strict "
            f'mode, most recently in database "{database}". An application that does not repeat them loses their writes: '
            "set postgres_version = 18 or isolation_mode = 'postgres' for it"
        )
        self._strict_conflicts, self._strict_warned_at = 0, self._clock.now()
        self._events.record(WARNING, RangeId(0), what)

    def note_postgres_version(self, wanted: str | None, found: str) -> None:
        """Warn if the cluster has another version than --postgres names.  A refusal would keep all nodes down after a switch."""
        if wanted not in (None, found):
            what = (
                f"node {self._node_id} was started with --postgres {wanted}, but its cluster behaves as PostgreSQL {found}. "
                f"Only a new cluster takes the option: change it, or run SET CLUSTER SETTING postgres_version = {wanted}"
            )
            self._events.record(WARNING, RangeId(0), what)
            self.on_unused_option(what)

    def _add(self, kind: _Kind, range_id: RangeId | None, ago_s: float = 0.0) -> _Batch:
        batch = kind.batch = kind.batch or _Batch(self._clock.wall_ms() - int(ago_s * 1000))
        batch.count += 1
        if range_id is not None and len(batch.ranges) < NAMED_MAX:
            batch.ranges.add(range_id)
        kind.has_batch.set()
        return batch

    async def run(self) -> None:
        """Write events, until cancelled."""
        async with trio.open_nursery() as nursery:
            for kind in (self._failovers, self._lost_leases, self._stalls):
                nursery.start_soon(self._write, kind)

    async def _write(self, kind: _Kind) -> NoReturn:
        while True:
            await kind.has_batch.wait()
            await trio.sleep(GATHER_S)
            pause_s = PAUSE_MIN_S
            while (batch := kind.batch) is not None:
                kind.batch = None
                range_id = RangeId(min(batch.ranges) if len(batch.ranges) == 1 else 0)
                self._events.record(kind.name, range_id, f"node {self._node_id} {kind.describe(batch)}", at_ms=batch.at_ms)
                await trio.sleep(pause_s)
                pause_s = min(2 * pause_s, PAUSE_MAX_S)
            kind.has_batch = trio.Event()


def _failovers_text(batch: _Batch) -> str:
    former = f" from {_named('node', batch.nodes)}" if batch.nodes else ""
    return f"took over {counted(batch.count, 'lease')}{former} without a handover: {_named('range', batch.ranges)}"


def _lost_leases_text(batch: _Batch) -> str:
    return f"lost {counted(batch.count, 'lease')}, as it was slow, cut off or unable to write: {_named('range', batch.ranges)}"


def _stalls_text(batch: _Batch) -> str:
    others = f"; it stalled {batch.count} times, for {batch.total_s:.1f} s in all" if batch.count > 1 else ""
    return f"served nothing for {batch.worst_s:.1f} s{f', {batch.place}' if batch.place else ''}{others}"


def _named(noun: str, numbers: set[int]) -> str:
    return f"{noun}{'s' if len(numbers) > 1 else ''} {', '.join(map(str, sorted(numbers)))}{', …' if len(numbers) >= NAMED_MAX else ''}"
