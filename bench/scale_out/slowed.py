"""Real processes that are slowed equally, so that a few cores suffice for all.  They check the prices of the virtual processors.

    slowdown 10:   work for 1 ms ─▶ sleep until 10 ms have passed ─▶ send or poll          the node's clocks have advanced by 1 ms

A wait for a core shortens the sleep, so nodes do not delay each other while the machine has time to spare.  They still share its caches.
Links, clients and threads other than the event loop are not slowed, but the loop pays for the disk thread.
Run as a program, this is such a node.
"""

import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import dsdb.node.node
from bench.scale_out import node
from bench.scale_out.clients import Clients, Libpq
from bench.scale_out.experiment import Experiment, Reading
from bench.scale_out.orders import ORDERS
from dsdb.cli.processes import ProcessCluster
from dsdb.env import SystemClock, TcpStream, disk, watchdog
from dsdb.env.clock import LoopClock
from dsdb.env.poller import current_poller
from dsdb.env.processor import ProcessorTimes, system_processor
from dsdb.storage.engine.rocksdb import RocksEngine

SLEEP_MIN_S = 0.002
"""Shorter sleeps are put off, because each costs processor time."""
NOTICE_S = 0.5
"""All clocks change their speed at one moment, so far ahead.  Leases rely on equal speeds."""


class SlowClock:
    """A clock whose speed can change."""

    def __init__(self) -> None:
        self.slowdown = self._earlier_slowdown = 1
        self._changed_at = self._time_then = 0.0

    def change(self, slowdown: int, at: float) -> None:
        """Take a new speed from a moment of `time.monotonic` on."""
        self._time_then += (at - self._changed_at) / self.slowdown
        self._changed_at, self._earlier_slowdown, self.slowdown = at, self.slowdown, slowdown

    def now(self) -> float:
        since_s = time.monotonic() - self._changed_at
        return self._time_then + since_s / (self.slowdown if since_s > 0 else self._earlier_slowdown)


class SlowedCluster(Libpq):
    """Implements `procedure.Instrument`."""

    def __init__(self, stack: ExitStack, experiment: Experiment, directory: Path) -> None:
        super().__init__()
        cluster = self._cluster = ProcessCluster(directory, nodes=experiment.first_nodes, launcher=node.launcher(__name__))
        stack.callback(cluster.kill)
        self._nodes, self._experiment, self._clock = cluster.nodes, experiment, SlowClock()
        self.urls, self.now = [node.url_of(each) for each in cluster.nodes], self._clock.now

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds * self._clock.slowdown)

    def order(self, url: str, name: str, *arguments: object) -> None:
        node.give_order([self._nodes[self.urls.index(url)]], name, *arguments)

    def add_nodes(self, count: int) -> None:
        self.urls += map(node.url_of, self._cluster.add_nodes(count))

    def keep_busy(self, clients: Clients) -> bool:
        clients.run_for(2.0)
        return False

    def hold_layout(self) -> None:
        """Do nothing: the result counts the later moves."""

    def set_pace(self, pace: str) -> None:
        slowdown, at = self._experiment.slowdown if pace == "measurement" else 1, time.monotonic() + NOTICE_S
        self._clock.change(slowdown, at)
        node.give_order(self._nodes, "slow_down", slowdown, at, self._experiment.disk_ms / 1000)
        time.sleep(max(at - time.monotonic(), 0))

    def read(self) -> Reading:
        now, counts = self.now(), [node.read_counts(each) for each in self._nodes]
        busy_s, blocked_s = [each.pop("busy_s") for each in counts], sum(each.pop("blocked_s") for each in counts)
        return Reading(now, busy_s, blocked_s, sum(counts, Counter()))


class Brake:
    """Slows the event loop of this process.  It stands between the poller and its epoll object."""

    def __init__(self) -> None:
        self._clock = SlowClock()
        self._due = 0.0
        """When the work so far would have ended on the slow processor, by `time.monotonic`."""
        self._used_s = 0.0
        """The thread's processor time that is accounted for."""
        self._disk_s = 0.0
        self._waited_s = self._hidden_s = 0.0
        """The loop's waits for a core, and the part of them while it was slowed."""
        self.totals = {"busy_s": 0.0, "blocked_s": 0.0}

    def install(self) -> None:
        """Replace the clocks, sends and syncs.  Call it before the node starts."""
        clock, epoch_s = self._clock, time.time() - time.monotonic()
        send, sync, thread = TcpStream.send_nowait, RocksEngine.sync, threading.local()

        def send_late(stream: TcpStream, data: bytes) -> int:
            self._catch_up()
            return send(stream, data)

        def sync_slowly(engine: RocksEngine) -> None:
            ends_at = time.monotonic() + self._disk_s * clock.slowdown
            sync(engine)
            if threading.current_thread() is threading.main_thread():
                self._charge(self._disk_s)
                self.totals["blocked_s"] += self._disk_s
            else:
                before_s, thread.used_s = getattr(thread, "used_s", time.thread_time()), time.thread_time()
                self._charge(thread.used_s - before_s if clock.slowdown > 1 else 0.0)
            if clock.slowdown > 1:
                time.sleep(max(ends_at - time.monotonic(), 0))

        SystemClock.now = LoopClock.current_time = staticmethod(clock.now)
        SystemClock.wall_ms = lambda _: int((epoch_s + clock.now()) * 1000)
        LoopClock.deadline_to_sleep_time = lambda _, deadline: deadline - clock.now()
        TcpStream.send_nowait, RocksEngine.sync, dsdb.node.node.system_processor = send_late, sync_slowly, self._processor_times
        disk.time = SimpleNamespace(perf_counter=clock.now)
        watchdog.STALL_S = 3600.0  # it compares the loop's clock with the real one

    async def slow_down(self, _: object, slowdown: int, at: float, disk_s: float) -> None:
        """An order."""
        if (poller := current_poller())._epoll is not self:
            self._epoll, poller._epoll = poller._epoll, self
        self._clock.change(slowdown, at)
        self._due, self._used_s, self._disk_s = time.monotonic(), time.thread_time(), disk_s

    def poll(self, timeout: float, events_max: int) -> list[tuple[int, int]]:
        self._catch_up()
        events = self._epoll.poll(0, events_max)
        if not events and timeout > 0:
            events = self._epoll.poll(timeout * self._clock.slowdown, events_max)
            self._due, self._used_s = max(self._due, time.monotonic()), time.thread_time()
        return events

    def _processor_times(self) -> ProcessorTimes:
        """Return the load for the coordinator and the scheduler.  A slowed node seems never to wait for a core."""
        times = system_processor()
        before_s, self._waited_s = self._waited_s, times.busy_s - time.thread_time()
        if self._clock.slowdown > 1:
            self._hidden_s += self._waited_s - before_s
        return ProcessorTimes(times.used_s, times.busy_s - self._hidden_s)

    def _charge(self, seconds: float) -> None:
        self._due += seconds * self._clock.slowdown
        self.totals["busy_s"] += seconds

    def _catch_up(self) -> None:
        """Sleep until the slow processor would have done the work so far."""
        if self._clock.slowdown > 1:
            before_s, self._used_s = self._used_s, time.thread_time()
            self._charge(self._used_s - before_s)
            if (ahead_s := self._due - time.monotonic()) > SLEEP_MIN_S:
                time.sleep(ahead_s)
                self._used_s = time.thread_time()


if __name__ == "__main__":
    (brake := Brake()).install()
    node.main(ORDERS | {"slow_down": brake.slow_down}, lambda: brake.totals)
