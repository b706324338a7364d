"""A cluster of node processes in three zones, which counts what its nodes spend."""

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import dsdb
from bench.machine import precise_cpu_s
from bench.ranges import until_it_works
from bench.scale_out.counts import MESSAGES, kinds_of
from bench.scale_out.node import launcher, read_counts
from dsdb.cli.processes import NodeProcess

ZONES = "abc"


class Spent(NamedTuple):
    """Time, and the CPU time and messages of all nodes in it."""

    seconds: float
    cpu_s: float
    messages: float

    def since(self, earlier: "Spent") -> "Spent":
        """Return the difference between two readings."""
        return Spent(self.seconds - earlier.seconds, self.cpu_s - earlier.cpu_s, self.messages - earlier.messages)

    def beyond(self, idle: "Spent") -> "Spent":
        """Leave out what idle nodes spend in the same time."""
        part = self.seconds / idle.seconds
        return Spent(self.seconds, self.cpu_s - idle.cpu_s * part, self.messages - idle.messages * part)


class ZonedCluster:
    """Nodes that are dealt out to the zones in turn."""

    def __init__(self, directory: Path) -> None:
        self.nodes: list[NodeProcess] = []
        self.zones: dict[NodeProcess, str] = {}
        """Of every node that was ever started."""
        self._directory = directory

    def add(self, count: int) -> None:
        """Start more nodes at the same time.  The first node of a cluster must start alone.  Raises RuntimeError."""
        join, added = [node.address for node in self.nodes], []
        for number in range(len(self.zones), len(self.zones) + count):
            zone = ZONES[number % len(ZONES)]
            node = NodeProcess(
                self._directory / f"node{number + 1}", join=join, launcher=launcher(), options=("--locality", f"zone={zone}")
            )
            self.zones[node] = zone
            added.append(node)
        self.start(added)
        self.nodes += added

    @staticmethod
    def start(nodes: Sequence[NodeProcess]) -> None:
        """Start nodes at the same time, and wait until they serve.  Raises RuntimeError."""
        for node in nodes:
            node.launch()
        for node in nodes:
            node.wait_serving()

    def url(self, first: int = 0) -> str:
        """Return a URL of the running nodes, which tries them in order from one of them on."""
        hosts = [node.address for node in self.nodes[first:] + self.nodes[:first] if node.is_running]
        return f"dsdb://{','.join(hosts or [self.nodes[0].address])}/?load_balance=first"

    def query(self, statement: str) -> list[Any]:
        """Run a statement that may be repeated, at any node.  Raises RuntimeError."""

        def run() -> list[Any]:
            with dsdb.connect(self.url(), autocommit=True) as connection:
                cursor = connection.execute(statement)
                return [] if cursor.description is None else list(cursor.fetchall())

        return until_it_works(run)

    def spent(self) -> Spent:
        """Read the clock, and the counters of all nodes."""
        messages = sum(kinds_of(read_counts(node), MESSAGES).total() for node in self.nodes)
        return Spent(time.monotonic(), sum(precise_cpu_s(node.pid) for node in self.nodes), messages)

    def close(self) -> None:
        """Kill all nodes, and write what each has printed beside its store."""
        for node in self.zones:
            node.kill()
            assert node.store is not None
            node.store.with_suffix(".log").write_text("".join(node.lines))
