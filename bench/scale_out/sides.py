"""The sides of a comparison: a cluster, one of a released version, and as many lone nodes, which each have all rows."""

import contextlib
import os
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psycopg

from bench.everyday.tools import execute
from bench.machine import precise_cpu_s
from bench.scale_out import by_hand
from bench.scale_out.clients import Clients
from bench.scale_out.load import COMMITTED, POSTGRES_MODE, Load
from bench.scale_out.node import launcher, lay_out, read_counts
from dsdb.cli.processes import LAUNCHER, NodeProcess, ProcessCluster
from tests.released.sources import source_of

CLEAN_UP_S = 0.15
"""After a slice, nodes finish the clean-ups of its transactions."""
MOVES = "SELECT count(*) FROM system.events WHERE kind IN ('split', 'merge', 'lease', 'replicas')"


def url_of(node: NodeProcess) -> str:
    """Return the URL for libpq."""
    return f"postgresql://root@{node.address}/defaultdb"


def _fill(load: Load, node: NodeProcess) -> None:
    execute(url_of(node), [f"ALTER DATABASE defaultdb {POSTGRES_MODE}", *load.set_up, "ANALYZE"])


def start_cluster(stack: contextlib.ExitStack, directory: Path, load: Load, count: int, *, is_by_hand: bool) -> list[NodeProcess]:
    """Start a cluster, and fill its tables."""
    cluster = ProcessCluster(directory / "cluster", nodes=count, launcher=launcher(count, load.tenants))
    stack.callback(cluster.kill)
    cluster.wait_replicated(3 if count >= 3 else 1)
    if is_by_hand:
        execute(url_of(cluster.nodes[0]), [by_hand.NO_SPLITS])
    _fill(load, cluster.nodes[0])
    if is_by_hand:
        lay_out(cluster.nodes[0])
    return cluster.nodes


def start_released(stack: contextlib.ExitStack, directory: Path, load: Load, count: int, commit: str) -> list[NodeProcess]:
    """Start a cluster of another commit, whose nodes count nothing, and fill its tables.  Raises CalledProcessError."""
    # -P keeps the current directory out of the path.
    command = "env", f"PYTHONPATH={source_of(commit)}", LAUNCHER[0], "-P", *LAUNCHER[1:]
    cluster = ProcessCluster(directory / "released", nodes=count, launcher=command)
    stack.callback(cluster.kill)
    cluster.wait_replicated(3 if count >= 3 else 1)
    _fill(load, cluster.nodes[0])
    return cluster.nodes


def start_lone_nodes(stack: contextlib.ExitStack, directory: Path, load: Load, count: int) -> list[NodeProcess]:
    """Fill one store, and start a node on each of some copies."""
    first, *nodes = [NodeProcess(directory / f"lone{number}", launcher=launcher()) for number in range(count + 1)]
    stack.callback(first.kill)
    _fill(load, first.start())
    first.terminate()
    for node in nodes:
        shutil.copytree(str(first.store), str(node.store))
        stack.callback(node.kill)
        node.launch()
    return [node.wait_serving() for node in nodes]


class Side:
    """Nodes with their clients, and the sums over their measured slices."""

    def __init__(
        self,
        stack: contextlib.ExitStack,
        load: Load,
        nodes: Sequence[NodeProcess],
        clients: int,
        *,
        is_routed: bool = False,
        is_counted: bool = True,
    ) -> None:
        """is_routed: each transaction goes to its tenant's node.  is_counted: the nodes were started by `launcher`."""
        self.nodes = nodes
        self._homes = load.homes if is_routed else ""
        self._read_counts = read_counts if is_counted else lambda _: Counter[str]()
        gateways = nodes[-1:] if load.has_one_gateway else nodes  # the last node begins without leases
        # Routed clients share their tables with others, so they must draw other new keys.
        self.clients = Clients(load, [url_of(gateways[number % len(gateways)]) for number in range(clients)], seed=1 + is_routed)
        stack.callback(self.clients.close)
        self._learn_routes()
        self.clients.run_count(load.warm_up * len(gateways))
        self.outcomes, self.counts = Counter[str](), Counter[str]()
        self.seconds = 0.0
        self._cpu_s = [0.0] * len(nodes)

    def query(self, text: str) -> list[tuple[Any, ...]]:
        """Run a query at the first node."""
        with psycopg.connect(url_of(self.nodes[0]), autocommit=True) as connection:
            return connection.execute(text).fetchall()

    def _learn_routes(self) -> None:
        if self._homes:
            urls = {node.node_id: url_of(node) for node in self.nodes}
            self.clients.routes = {tenant: urls[node_id] for tenant, node_id in self.query(self._homes) if node_id in urls}

    def moves(self) -> int:
        """Return the number of splits, merges and moves so far."""
        return int(self.query(MOVES)[0][0])

    def pin(self, core: int) -> None:
        """Run all threads of the nodes on one core."""
        for node in self.nodes:
            for thread in Path(f"/proc/{node.pid}/task").iterdir():
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), {core})

    def measure(self, seconds: float) -> float:
        """Run one slice, and return its transactions a second."""
        self._learn_routes()
        before = [(self._read_counts(node), precise_cpu_s(node.pid)) for node in self.nodes]
        began = time.monotonic()
        outcomes = self.clients.run_for(seconds)
        elapsed_s = time.monotonic() - began
        time.sleep(CLEAN_UP_S)
        for number, (node, (counts, cpu_s)) in enumerate(zip(self.nodes, before)):
            self._cpu_s[number] += precise_cpu_s(node.pid) - cpu_s
            self.counts += self._read_counts(node) - counts
        self.outcomes += outcomes
        self.seconds += elapsed_s
        return outcomes[COMMITTED] / elapsed_s

    def cpu_us(self) -> list[float]:
        """Return each node's processor time, divided by the transactions of all nodes."""
        return [cpu_s * 1e6 / self.outcomes[COMMITTED] for cpu_s in self._cpu_s]

    def projected_rate(self) -> float:
        """Return the transactions a second at which the busiest node would fill a core."""
        return 1e6 / max(self.cpu_us())

    def summary(self) -> str:
        """Return the processor times, the rate and the conflicts."""
        each = " + ".join(f"{cpu_us:,.0f}" for cpu_us in self.cpu_us())
        failed = "".join(f", {count} × {state}" for state, count in self.outcomes.items() if state != COMMITTED)
        return f"{sum(self.cpu_us()):,.0f} µs = {each}; {self.outcomes[COMMITTED] / self.seconds:,.0f}/s{failed}"

    def profile(self, target: Path, seconds: int) -> None:
        """Run one more slice, in which py-spy writes the collapsed stacks of the busiest node to a file."""
        busiest = self.nodes[self._cpu_s.index(max(self._cpu_s))]
        options = ["--format=raw", "--nonblocking", "--gil", "--function", "--rate=250", f"--duration={seconds}", f"--output={target}"]
        with subprocess.Popen(["py-spy", "record", f"--pid={busiest.pid}", *options], stdout=subprocess.DEVNULL):
            self.clients.run_for(seconds)
