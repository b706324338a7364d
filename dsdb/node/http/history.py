"""Keeps the load of a node over the last hours, for `system.node_history` and the console's graphs.

    counters of /metrics ─ difference every STEP_S ─▶ recent samples, one hour ─ merged to OLD_STEP_S ─▶ old samples, eleven hours

Invariants:
- The samples follow each other without gaps or overlaps, and the last one ends now.  So their counts add up to those of the counters.
- There are at most RECENT_MAX + OLD_MAX + 1 samples.  They are in memory only, and end with the process.
- A statement costs nothing here.  An idle node reads its counters once in STEP_S, at a moment when it is awake anyway.
"""

import time
from collections import Counter, deque
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import msgspec

from dsdb.coordinator.view import DiskUse
from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.memory import resident_bytes
from dsdb.node.store_directory import measure_disk
from dsdb.session.statement_outcomes import BOUNDS_S, StatementOutcomes
from dsdb.sql.ports.cluster import LoadSample
from dsdb.storage.engine.port import Engine
from dsdb.txn import TxnCounters

STEP_S = 10.0
RECENT_MAX = 360
OLD_STEP_S = 120.0
OLD_MAX = 330
_BOUNDS_MS = [round(bound * 1000, 3) for bound in BOUNDS_S]
_BUCKETS = tuple(zip([0.0, *_BOUNDS_MS], [*_BOUNDS_MS, None]))


class Reading(NamedTuple):
    """The counters of a node since its start, and its present sizes.  latencies: statements in each bucket of BOUNDS_S."""

    latencies: tuple[int, ...]
    conflicts: int
    restarts: int
    processor_s: float
    memory_bytes: int | None
    disk: DiskUse | None


def read_node(outcomes: StatementOutcomes, txn: TxnCounters, directory: Path | None, engine: Engine) -> Reading:
    """Read the counters of a node.  directory: of its store; None for one in memory."""
    try:
        _, disk = measure_disk(directory, engine, 0)
    except OSError:
        disk = None  # the other figures matter most when the disk fails, or the process has too many open files
    return Reading(outcomes.latencies().counts, outcomes.conflicts, txn.restarts, time.process_time(), resident_bytes(), disk)


class LoadHistory:
    """The samples of one node."""

    def __init__(self, node_id: int, clock: Clock, read: Callable[[], Reading]) -> None:
        self._node_id = node_id
        self._clock = clock
        self._read = read
        self._recent: deque[LoadSample] = deque()
        self._old: deque[LoadSample] = deque(maxlen=OLD_MAX)
        self._last, self._last_at = read(), clock.now()
        """The reading at which the last sample has ended, and its time."""

    async def run(self) -> None:
        """Take samples until cancelled."""
        while True:
            await sleep_to_beat(STEP_S)
            self.take_sample()

    def take_sample(self) -> None:
        """End the present sample."""
        reading, now = self._read(), self._clock.now()
        self._recent.append(self._sample_until(reading, now))
        self._last, self._last_at = reading, now
        if len(self._recent) > RECENT_MAX:
            oldest = self._recent.popleft()
            has_room = bool(self._old) and self._old[-1].seconds + oldest.seconds < OLD_STEP_S + STEP_S / 2
            self._old.append(_merged(self._old.pop(), oldest) if has_room else oldest)

    def samples(self) -> tuple[LoadSample, ...]:
        """Return all samples, the oldest first."""
        return (*self._old, *self._recent, self._sample_until(self._read(), self._clock.now()))

    def _sample_until(self, reading: Reading, now: float) -> LoadSample:
        last, disk = self._last, reading.disk
        counts = zip(_BUCKETS, reading.latencies, last.latencies)
        return LoadSample(
            node_id=self._node_id,
            ended_us=self._clock.wall_ms() * 1000,
            seconds=now - self._last_at,
            latencies=tuple([(*bucket, count - before) for bucket, count, before in counts if count > before]),
            conflicts=reading.conflicts - last.conflicts,
            restarts=reading.restarts - last.restarts,
            processor_s=reading.processor_s - last.processor_s,
            memory_bytes=reading.memory_bytes,
            disk_bytes=None if disk is None else disk.used_bytes,
            free_bytes=None if disk is None else disk.free_bytes,
        )


def _merged(first: LoadSample, second: LoadSample) -> LoadSample:
    """Return one sample for two that follow each other."""
    counts = Counter[tuple[float, float | None]]()
    for low, high, count in (*first.latencies, *second.latencies):
        counts[low, high] += count
    return msgspec.structs.replace(
        second,
        seconds=first.seconds + second.seconds,
        latencies=tuple([(*bucket, counts[bucket]) for bucket in _BUCKETS if bucket in counts]),
        conflicts=first.conflicts + second.conflicts,
        restarts=first.restarts + second.restarts,
        processor_s=first.processor_s + second.processor_s,
        memory_bytes=max(first.memory_bytes or 0, second.memory_bytes or 0) or None,
    )
