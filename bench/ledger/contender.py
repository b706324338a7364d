"""A cluster of one commit and its client: three counted nodes, of which the first leads all ranges.

client ─▶ gateway (node 2) ─▶ leaseholder (node 1) ─▶ followers (nodes 2 and 3)
client ─▶ leaseholder ─▶ followers                                                  near=True
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import msgspec

import dsdb
from bench.ledger import client, counted_node
from bench.machine import precise_cpu_s
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection

NODES = 3
PLACED_S = 60.0
"""Time for all leases to move to the first node."""
COUNTS_S = 10.0
"""Time for a node to write its counters."""
STATIONS = ("client", "gateway", "leaseholder", "follower")


class Slice(msgspec.Struct, frozen=True, kw_only=True):
    """The results of one slice, each by station and per statement: counts by name, and µs of processor time."""

    rate: float
    counts: dict[str, dict[str, float]]
    cpu_us: dict[str, float]


class Contender:
    """A running cluster with one client."""

    def __init__(self, label: str, tree: Path, directory: Path, *, is_near: bool) -> None:
        """tree: the checkout whose code runs."""
        self.label = label
        self._directory = directory
        self._counts = directory / "counts"
        self._is_near = is_near
        self._environment = {**os.environ, "PYTHONPATH": str(tree), counted_node.COUNTS_DIR: str(self._counts)}
        self._nodes: list[NodeProcess] = []
        self._stack = contextlib.ExitStack()
        self._client: subprocess.Popen[str] | None = None

    def __enter__(self) -> "Contender":
        self._counts.mkdir(parents=True)
        try:
            self._start()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _start(self) -> None:
        # `env` sets the path of the sources; -P keeps this folder out of it.
        launcher = ("env", *[f"{name}={self._environment[name]}" for name in ("PYTHONPATH", counted_node.COUNTS_DIR)])
        launcher = (*launcher, sys.executable, "-P", counted_node.__file__)
        for number in range(1, NODES + 1):
            node = NodeProcess(
                self._directory / f"node{number}",
                join=[node.address for node in self._nodes],
                launcher=launcher,
                options=("--locality", f"zone={number}"),
            )
            self._stack.callback(node.terminate)
            self._nodes.append(node.start())
        self._fill()
        gateway = self._nodes[0 if self._is_near else 1]
        self._client = subprocess.Popen(
            [sys.executable, "-P", client.__file__, f"dsdb://{gateway.address}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=self._environment,
        )
        self._stack.callback(self._end_client)

    def _end_client(self) -> None:
        assert self._client is not None
        assert self._client.stdin is not None
        self._client.stdin.close()
        self._client.wait()

    def _fill(self) -> None:
        """Create the tables, and wait until all replicas exist and the first node leads them."""
        with dsdb.connect(f"dsdb://{self._nodes[0].address}", autocommit=True) as connection:
            connection.execute("ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=1')")
            connection.execute("ALTER CLUSTER CONFIGURE RANGES (load_requests = 0, load_bytes = 0)")
            connection.execute("CREATE TABLE ledger (id BIGINT PRIMARY KEY, v VARCHAR(100))")
            connection.execute("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT)")
            connection.execute(f"ALTER TABLE accounts SPLIT AT VALUES ({client.ROWS // 2})")
            connection.execute("INSERT INTO ledger VALUES " + ",".join(f"({key},'{client.VALUE}')" for key in range(client.ROWS)))
            connection.execute("INSERT INTO accounts VALUES " + ",".join(f"({key},1000)" for key in range(client.ROWS)))
            deadline = time.monotonic() + PLACED_S
            while not self._is_placed(connection):
                if time.monotonic() > deadline:
                    raise TimeoutError(f"after {PLACED_S:.0f} s not all ranges have {NODES} replicas, led by node 1")
                time.sleep(0.2)

    def _is_placed(self, connection: Connection) -> bool:
        found = connection.execute("SELECT leaseholder, replicas FROM system.ranges").fetchall()
        first = self._nodes[0].node_id
        return all(leaseholder == first and len(str(replicas).split(",")) == NODES for leaseholder, replicas in found)

    def station_of(self, node: NodeProcess) -> str:
        """Return what a node does for the client."""
        number = self._nodes.index(node)
        return "leaseholder" if number == 0 else "gateway" if number == 1 and not self._is_near else "follower"

    def run(self, work: str, seconds: float, *, is_counted: bool) -> Slice:
        """Run one kind of statement for some time.  is_counted: count system calls, too, which costs some time."""
        assert self._client is not None
        watchers = {node.pid: _SystemCalls(node.pid) for node in self._nodes} if is_counted else {}
        counts = {node.pid: self._read_counts(node) for node in self._nodes}
        cpu = {node.pid: precise_cpu_s(node.pid) for node in self._nodes}
        report = self._order(work, seconds)
        each = 1 / report["statements"]
        found: dict[str, dict[str, float]] = {}
        cpu_us = {"client": report["cpu_s"] * 1e6 * each}
        spent = {node.pid: precise_cpu_s(node.pid) - cpu[node.pid] for node in self._nodes}
        for node in self._nodes:
            station = self.station_of(node)
            # Two followers count as one station: the sum of both.
            cpu_us[station] = cpu_us.get(station, 0.0) + spent[node.pid] * 1e6 * each
            sums = found.setdefault(station, {})
            for name, count in self._read_counts(node).items():
                sums[name] = sums.get(name, 0.0) + (count - counts[node.pid].get(name, 0)) * each
            if node.pid in watchers:
                sums["system calls"] = sums.get("system calls", 0.0) + watchers[node.pid].stop() * each
        return Slice(rate=report["statements"] / report["elapsed_s"], counts=found, cpu_us=cpu_us)

    def _order(self, work: str, seconds: float) -> dict[str, Any]:
        assert self._client is not None
        assert self._client.stdin is not None
        assert self._client.stdout is not None
        print(json.dumps({"work": work, "seconds": seconds}), file=self._client.stdin, flush=True)
        answer = self._client.stdout.readline()
        if not answer:
            raise RuntimeError(f"the client of {self.label} ended")
        report: dict[str, Any] = json.loads(answer)
        return report

    def _read_counts(self, node: NodeProcess) -> dict[str, int]:
        path = self._counts / f"{node.pid}.json"
        path.unlink(missing_ok=True)
        node.send_signal(signal.SIGUSR1)
        deadline = time.monotonic() + COUNTS_S
        while not path.exists():
            if time.monotonic() > deadline:
                raise TimeoutError(f"{self.label}: node {node.node_id} did not write its counters")
            time.sleep(0.001)
        counts: dict[str, int] = json.loads(path.read_text())
        return counts


class _SystemCalls:
    """Counts the system calls of a process with `perf`; 0 where it is missing or not allowed."""

    def __init__(self, pid: int) -> None:
        command = ["perf", "stat", "-x", ",", "-e", "raw_syscalls:sys_enter", "-p", str(pid)]
        self._perf: subprocess.Popen[str] | None = None
        with contextlib.suppress(OSError):
            self._perf = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        time.sleep(0.1)  # until it counts

    def stop(self) -> int:
        """Return the number of calls so far."""
        if self._perf is None:
            return 0
        self._perf.send_signal(signal.SIGINT)
        found = self._perf.communicate()[1].partition(",")[0]
        return int(found) if found.isdecimal() else 0
