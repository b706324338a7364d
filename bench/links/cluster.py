"""Nodes in network namespaces, with a round-trip time between them.  The clients run in the router, and reach each node without a delay."""

import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

import psycopg

from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.node.cluster.founding import WAITS
from tests.faults.namespaces import NamespaceNetwork
from tests.faults.proxy import Site

NODES = 3
PATIENCE_S = 180.0
POLL_S = 0.25
"""More queries would count as traffic, to which background work yields."""
HTTP_PORT = 5480

Connection = psycopg.Connection[tuple[object, ...]]


def wait_until(is_done: Callable[[], object], what: str) -> float:
    """Wait for a condition, and return the seconds that it took.  Raises TimeoutError."""
    began = time.monotonic()
    while not is_done():
        if time.monotonic() - began > PATIENCE_S:
            raise TimeoutError(f"waited {PATIENCE_S:.0f} s for {what}")
        time.sleep(POLL_S)
    return time.monotonic() - began


class FarCluster:
    """The nodes of one run.  The n-th has the locality zone=n; its node id may differ."""

    def __init__(self, directory: Path, network: NamespaceNetwork, sites: list[Site]) -> None:
        """sites: one more than NODES, for a node that joins later."""
        self.directory, self.network, self._sites = directory, network, sites
        self.nodes: dict[int, NodeProcess] = {}

    def found(self) -> float:
        """Start the nodes with the same options, and run `dsdb init`.  Return the seconds until all ranges have three replicas."""
        for zone in range(1, NODES + 1):
            self._launch(zone, "--wait-for-init")
        wait_until(lambda: all(WAITS in "".join(node.lines) for node in self.nodes.values()), "the nodes to start")
        began = time.monotonic()
        subprocess.run([*LAUNCHER, "init", f"dsdb://{self._sites[0].listen}"], check=True, capture_output=True)
        for zone in self.nodes:
            self._wait_serving(zone)
        wait_until(lambda: all(len(replicas) == NODES for replicas in self.replicas()), "three replicas of each range")
        return time.monotonic() - began

    def join(self) -> int:
        """Start one more node, and return its zone."""
        self._launch(NODES + 1)
        self._wait_serving(NODES + 1)
        return NODES + 1

    def _launch(self, zone: int, *options: str) -> None:
        site = self._sites[zone - 1]
        node = self.nodes[zone] = NodeProcess(
            self.directory / f"node{zone}",
            listen=site.listen,
            join=[other.listen for other in self._sites[:NODES]],
            launcher=(*site.launcher, *LAUNCHER),
            options=(*site.options, *options, "--locality", f"zone={zone}", "--http", self._http(zone)),
        )
        node.launch()

    def _wait_serving(self, zone: int) -> None:
        node = self.nodes[zone].wait_serving()
        self.network.name(zone, node.node_id, node.address)

    def _http(self, zone: int) -> str:
        return f"{self._sites[zone - 1].listen.partition(':')[0]}:{HTTP_PORT}"

    def close(self) -> None:
        """End all nodes."""
        for node in self.nodes.values():
            node.kill()

    def connect(self, zone: int) -> Connection:
        """Open a session of psycopg, in which each statement commits."""
        return psycopg.connect(f"postgresql://root@{self.nodes[zone].address}/defaultdb", autocommit=True)

    def ask(self, query: str, zone: int = 1) -> list[tuple[object, ...]]:
        """Run a statement in a new session, and return its rows."""
        with self.connect(zone) as connection:
            cursor = connection.execute(query.encode())
            return cursor.fetchall() if cursor.description else []

    def replicas(self) -> list[list[str]]:
        """Return the ids of the nodes that have each range."""
        return [str(row[0]).strip("{}[]").replace(" ", "").split(",") for row in self.ask("SELECT replicas FROM system.ranges")]

    def metric(self, name: str) -> float:
        """Return the sum of a metric over all nodes."""
        total, opener = 0.0, urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for zone in self.nodes:
            with opener.open(f"http://{self._http(zone)}/metrics", timeout=PATIENCE_S) as page:
                total += sum(float(line.split()[1]) for line in page.read().decode().splitlines() if line.startswith(f"dsdb_{name} "))
        return total
