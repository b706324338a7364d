"""`python -m bench.scale_out --regions`: three regions that are 30 ms apart, with real processes and psycopg.

    latencies    of a read and an update by key of a region's own rows, at each of its nodes
    cuts         each region in turn is cut off silently while all write: the longest pause of the others, and the lost writes

Round trips are the difference of the latencies with and without the delay, divided by it.  So the time for work and syncs drops out.
"""

import contextlib
import itertools
import statistics
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click
import psycopg

from bench.links import region_load
from bench.links.cluster import Connection, wait_until
from bench.links.region_load import PAUSE_MAX_S, REGIONS, ROUND_TRIP_MS, ROWS
from bench.table import keep
from dsdb.testing.cluster import Cluster
from dsdb.testing.node import Node

TRIPS_MAX = {"read": 0, "update": 2}
LOAD_S, CUT_S, THINK_S = 2.0, 8.0, 0.05
"""Load before a cut, the length of the cut, and a client's rest after each transaction."""


def _connect(node: Node) -> Connection:
    return psycopg.connect(node.database.url, autocommit=True)


class RegionRun:
    """The measurements on one cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._regions = {
            int(str(number)): str(tier).removeprefix("region=") for number, tier in self._ask("SELECT node_id, locality FROM system.nodes")
        }
        self._numbers = itertools.count()
        self._acknowledged: set[object] = set()
        """The notes of all committed entries."""
        self.missed: list[str] = []
        """The goals that were missed."""
        for statement in region_load.SET_UP:
            self._ask(statement)
        self._wait_placed()

    def _ask(self, query: str) -> list[tuple[object, ...]]:
        with _connect(self._cluster.nodes[0]) as connection:
            cursor = connection.execute(query.encode())
            return cursor.fetchall() if cursor.description else []

    def _wait_placed(self) -> float:
        def is_placed() -> bool:
            return region_load.are_leases_home(self._ask(region_load.LEASES), self._regions) and not self._ask(region_load.UNSAFE)

        return wait_until(is_placed, "replicas in all regions, and leases in their own")

    def measure_latencies(self) -> None:
        """Print the latencies at each node, and leave the regions apart."""
        near, regions = self._latencies_ms(), self._regions
        far_links = [(one, other) for one in regions for other in regions if regions[one] != regions[other]]
        self._cluster.network.link_delays_s = dict.fromkeys(far_links, ROUND_TRIP_MS / 2000)
        for (kind, node_id), far_ms in self._latencies_ms().items():
            trips = (far_ms - near[kind, node_id]) / ROUND_TRIP_MS
            click.echo(f"{kind} at node {node_id} in {regions[node_id]}: {far_ms:.1f} ms, {trips:.1f} round trips between regions")
            self.missed += [f"{kind} at node {node_id}"] * (round(trips) > TRIPS_MAX[kind])

    def _latencies_ms(self) -> dict[tuple[str, int], float]:
        times: dict[tuple[str, int], list[float]] = {}
        for node in self._cluster.nodes:
            with _connect(node) as connection:
                region = self._regions[node.node_id]
                for number in range(ROWS):
                    for kind, text in (("read", region_load.read(region, number)), ("update", region_load.update(region, number))):
                        began = time.monotonic()
                        connection.execute(text.encode())
                        times.setdefault((kind, node.node_id), []).append(time.monotonic() - began)
        return {key: statistics.median(found) * 1000 for key, found in sorted(times.items())}

    def cut_off(self, region: str) -> float:
        """Cut a region off under load, let it return, and return the longest pause of the others."""
        nodes, stop = self._cluster.nodes, threading.Event()
        lost = [node for node in nodes if self._regions[node.node_id] == region]
        with ThreadPoolExecutor(len(nodes)) as threads:
            clients = [threads.submit(self._write, node, stop) for node in nodes]
            try:
                time.sleep(LOAD_S)
                self._cluster.isolate(*lost)
                began = time.monotonic()
                time.sleep(CUT_S)
            finally:
                stop.set()
                self._cluster.heal()
        commits = [[at - began for at in client.result()] for client, node in zip(clients, nodes) if node not in lost]
        pause_s = max(b - a for own in commits for a, b in itertools.pairwise([0.0, *[at for at in own if 0 < at < CUT_S], CUT_S]))
        self._wait_placed()
        back_s = time.monotonic() - began - CUT_S
        gone = self._acknowledged - {note for (note,) in self._ask("SELECT note FROM entries")}
        losses = f"{len(gone)} of {len(self._acknowledged)} acknowledged writes lost"
        click.echo(f"{region} cut off: longest pause {pause_s:.1f} s, {losses}; placed again {back_s:.0f} s after its return")
        self.missed += [f"the loss of {region}"] * (pause_s > PAUSE_MAX_S or bool(gone))
        return pause_s

    def _write(self, node: Node, stop: threading.Event) -> list[float]:
        """Update a row of each region in turn, with an entry, and return the times of the commits.  Each has a new connection."""
        commits: list[float] = []
        while not stop.wait(THINK_S):
            number = next(self._numbers)
            with contextlib.suppress(psycopg.OperationalError), _connect(node) as connection:
                with connection.transaction():
                    connection.execute(region_load.update(REGIONS[number % len(REGIONS)], number % 4).encode())
                    connection.execute(region_load.insert(str(number)).encode())
                self._acknowledged.add(str(number))
                commits.append(time.monotonic())
        return commits


def measure_regions(nodes: int) -> list[str]:
    """Print the figures of so many nodes in three regions, and return the goals that they miss.  Raises TimeoutError, RuntimeError."""
    if nodes < len(REGIONS):
        raise click.UsageError(f"--regions needs at least {len(REGIONS)} nodes, not {nodes}")
    localities = [f"region={REGIONS[number % len(REGIONS)]}" for number in range(nodes)]
    with (
        tempfile.TemporaryDirectory(prefix="dsdb-regions-") as directory,
        Cluster(Path(directory), nodes=nodes, localities=localities) as cluster,
    ):
        run = RegionRun(cluster)
        run.measure_latencies()
        pause_s = max([run.cut_off(region) for region in REGIONS])
    keep("longest pause of writes when one of three regions is cut off", f"{pause_s:.1f} s", f"goal {PAUSE_MAX_S:g} s")
    return run.missed
