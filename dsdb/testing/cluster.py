"""A cluster whose nodes a test can kill, restart, freeze and cut off.

Nodes reach each other through the proxies of `network`.  Clients connect directly, so they still reach a node that is cut off.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from dsdb.driver.connection import connect
from dsdb.errors import OperationalError
from dsdb.testing.database import url_of
from dsdb.testing.network import CutNetwork
from dsdb.testing.node import Node

REPLICAS = 3
WAIT_S = 120.0
"""Default limit of waits for the cluster.  They take seconds, but much longer on a busy machine."""
ASK_S = 2
"""Limit of one look at the cluster, through a node that may be frozen or cut off."""
POLL_S = 0.05


class Cluster:
    """Running nodes with their stores in one directory."""

    def __init__(
        self,
        directory: Path,
        *,
        nodes: int = 3,
        http: bool = False,
        options: Sequence[str] = (),
        settings: Mapping[str, str] | None = None,
        localities: Sequence[str] = (),
    ) -> None:
        """Start the nodes, and wait until all data is replicated.  Raises RuntimeError, TimeoutError, dsdb.Error.

        http: the nodes serve their consoles.  options: further ones of `dsdb start`.  settings: cluster settings.
        localities: one for each node, as `--locality` takes it.  Nodes get their ids in the order in which they join.
        """
        if nodes < 1:
            raise ValueError(f"nodes is {nodes}, expected at least 1")
        if localities and len(localities) != nodes:
            raise ValueError(f"localities has {len(localities)} items, expected one for each of the {nodes} nodes")
        self.network = CutNetwork()
        self.nodes: list[Node] = []
        """In the order of their ids."""
        try:
            doors = [self.network.open_door() for _ in range(nodes)]
            for number, door in enumerate(doors, 1):
                join = [doors[0].address] if self.nodes else []
                own = [*options, "--locality", localities[number - 1]] if localities else options
                self.nodes.append(Node(directory / f"node{number}", advertise=door.address, join=join, http=http, options=own))
                self.nodes[-1].launch()
            # All start at once: the first door holds back the others until its node has founded the cluster.
            for node, door in zip(self.nodes, doors):
                node.wait_serving()
                door.lead_to(node.node_id, node.address)
            self.nodes.sort(key=lambda node: node.node_id)
            # Through every node, because the others would notice a change only seconds later.
            for node in self.nodes:
                node.set_cluster_settings(settings or {})
            self.wait_healthy()
        except BaseException:
            self.close()
            raise

    @property
    def url(self) -> str:
        """A postgresql:// URL of the default database that names all nodes."""
        return url_of("postgresql", [node.database.port for node in self.nodes])

    @property
    def dsdb_url(self) -> str:
        """A dsdb:// URL of the default database that names all nodes, for dsdb's own driver."""
        return url_of("dsdb", [node.database.port for node in self.nodes])

    def isolate(self, *nodes: Node) -> None:
        """Cut these nodes off from all others, until `heal`.  They still reach each other."""
        for node in nodes:
            self.network.isolate(node.node_id, [other.node_id for other in self.nodes if other not in nodes])

    def heal(self) -> None:
        """End all cuts."""
        self.network.heal()

    def leaseholder(self, table: str, *, timeout_s: float = WAIT_S) -> Node:
        """Wait until a majority of the nodes agree on the running node that serves a table's first rows, and return it.

        table: its name in SQL, in the default database.  Raises TimeoutError, and dsdb.Error for an unknown table.
        """

        def agreed() -> Node | None:
            named = [ranges[0]["leaseholder"] for node in self.nodes if (ranges := _rows(node, f"SHOW RANGES FROM TABLE {table}"))]
            return next((node for node in self.nodes if node.is_running and named.count(node.node_id) > len(self.nodes) / 2), None)

        return _wait_for(agreed, f"the nodes agree on no leaseholder of {table}", timeout_s)

    def wait_healthy(self, *, timeout_s: float = WAIT_S) -> None:
        """Wait until every node serves, sees the others live, and knows a leaseholder and three replicas of every range.

        A cluster of one or two nodes needs only one replica.  Raises TimeoutError.
        """
        replicas = REPLICAS if len(self.nodes) >= REPLICAS else 1

        def is_healthy(node: Node) -> bool:
            node.check_running()
            ranges = _rows(node, "SHOW RANGES")
            return bool(ranges) and all(row["leaseholder"] and len(str(row["replicas"]).split(",")) >= replicas for row in ranges)

        def sees_all(node: Node) -> bool:
            rows = _rows(node, "SHOW NODES")
            seen = {row["node_id"] for row in rows if (row["is_live"] and row["address"]) or row["state"] == "decommissioned"}
            return all(other.node_id in seen for other in self.nodes)

        for node in self.nodes:
            _wait_for(partial(is_healthy, node), f"{node!r} does not answer, or a range lacks its leaseholder or a replica", timeout_s)
        for node in self.nodes:
            _wait_for(partial(sees_all, node), f"{node!r} does not see all nodes live", timeout_s)

    def close(self) -> None:
        """Kill all nodes, and close the network."""
        for node in self.nodes:
            node.kill()
        self.network.close()

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _rows(node: Node, statement: str) -> list[dict[str, Any]]:
    """Return the rows of a statement, or none if the node cannot answer now."""
    if not node.is_running:
        return []
    url = f"{node.database.dsdb_url}?sslmode=disable&connect_timeout={ASK_S}&statement_timeout={ASK_S}s"
    try:
        with connect(url, autocommit=True) as connection:
            cursor = connection.execute(statement)
            names = [column[0] for column in cursor.description or ()]
            return [dict(zip(names, row)) for row in cursor.fetchall()]
    except OperationalError:
        return []


def _wait_for[T](look: Callable[[], T | None], failure: str, timeout_s: float) -> T:
    deadline = time.monotonic() + timeout_s
    while not (found := look()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"after {timeout_s:g} s {failure}")
        time.sleep(POLL_S)
    return found
