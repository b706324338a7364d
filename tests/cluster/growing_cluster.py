"""A cluster of node processes that grows, and soon declares a silent node dead."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from dsdb.cli.processes import NodeProcess
from tests.cluster.cut_cluster import ask, wait_until

DEAD_AFTER_S = 3
"""One late report can make a node dead, until its next report."""
PATIENCE_S = 90.0


class Nodes:
    """A cluster that grows by `add`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.nodes: list[NodeProcess] = []

    def add(self, *options: str, http: bool = False) -> NodeProcess:
        return self._make(*options, http=http).start()

    def add_several(self, count: int) -> None:
        """Add several nodes at the same time to a running cluster.  The order of their ids is random."""
        made = [self._make() for _ in range(count)]
        with ThreadPoolExecutor(count) as pool:
            list(pool.map(NodeProcess.start, made))

    def _make(self, *options: str, http: bool = False) -> NodeProcess:
        join = [self.nodes[0].address] if self.nodes else []
        store = self.directory / f"node{len(self.nodes) + 1}"
        node = NodeProcess(store, join=join, http=http, options=("--dead-after", str(DEAD_AFTER_S), *options))
        self.nodes.append(node)
        return node

    @property
    def url(self) -> str:
        return f"dsdb://{','.join(node.address for node in self.nodes if node.is_running)}"

    def replicas(self) -> list[set[int]]:
        texts = ask(self.url, "SELECT replicas FROM system.ranges", column=0)
        return [{int(number) for number in str(text).strip("{}").split(",")} for (text,) in texts]

    def have(self, *nodes: int, count: int = 3) -> Callable[[], bool]:
        return lambda: all(len(found) == count and found <= set(nodes) for found in self.replicas())

    def states(self) -> dict[int, tuple[object, ...]]:
        """Return the first answer of a coordinator.  While there is none, the states are NULL."""
        query, rows = "SELECT node_id, state, ranges, leases FROM system.nodes WHERE state IS NOT NULL", []
        wait_until(lambda: rows.extend(ask(self.url, query)) or bool(rows), timeout_s=PATIENCE_S)
        return {row[0]: row[1:] for row in rows}
