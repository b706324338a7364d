"""`make links`: break each link between real nodes in turn, and print for how many seconds each node served nothing.

    python -m tests.faults.links [--nodes 3] [--network auto|namespaces|proxy] [--tls]

Each node leads the range of one table, and the first one the system range too.  A client at each node keeps opening a session and writing
to every table.  The figure is the longest time between two of its rounds.

Invariants:
- While a link is broken, every node finishes rounds again, runs a query of fragments, and changes a schema.
- No acknowledged write is lost or applied twice, and no node logs an error.
- After the healing, both ends use the link again.
"""

import argparse
import itertools
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import dsdb
from tests.faults import namespaces
from tests.faults.chaos_cluster import ChaosCluster
from tests.faults.namespaces import NamespaceNetwork
from tests.faults.proxy import ProxyNetwork

PATIENCE_S = 90.0
"""Time limit of every wait, for a busy machine."""
GOAL_S = 5.0
PAUSE_S = 0.05
"""Time between two rounds of a client."""


def wait_for(what: str, is_so: Callable[[], object]) -> None:
    """Wait until a condition holds.  An error of the cluster counts as false.  Raises TimeoutError."""
    end, last = time.monotonic() + PATIENCE_S, None
    while time.monotonic() < end:
        try:
            if is_so():
                return
        except dsdb.OperationalError as error:
            last = error
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain for {what}: {last}")


class Client(threading.Thread):
    """Increments its row in every table through one node."""

    def __init__(self, url: str, node_id: int, tables: list[str]) -> None:
        super().__init__(daemon=True)
        self.url, self.node_id, self._tables = url, node_id, tables
        self.rounds: list[tuple[float, float]] = []
        """When each round without an error began and ended."""
        self.acknowledged = self.unknown = self.errors = 0
        self.is_over = False

    def run(self) -> None:
        while not self.is_over:
            began = time.monotonic()
            try:
                with dsdb.connect(self.url) as connection:
                    for table in self._tables:
                        connection.execute(f"UPDATE {table} SET n = n + 1 WHERE id = {self.node_id}")
                        self.acknowledged += 1
                self.rounds.append((began, time.monotonic()))
            except dsdb.OperationalError as error:
                self.errors += 1
                self.unknown += error.sqlstate == "40003"
            time.sleep(PAUSE_S)

    def has_served_after(self, moment: float) -> bool:
        return bool(self.rounds) and self.rounds[-1][0] > moment

    def longest_pause_s(self, since: float) -> float:
        ends = [since, *[ended for _, ended in self.rounds if ended > since]]
        return max(later - earlier for earlier, later in itertools.pairwise(ends))


class Trial:
    """A cluster with its clients."""

    def __init__(self, cluster: ChaosCluster, nodes: int) -> None:
        self.cluster = cluster
        for number in range(1, nodes + 1):
            cluster.add("--locality", f"zone={number}")
        self.tables = [f"led_by_{node.node_id}" for node in cluster.nodes]
        options = "autocommit=true" + ("" if cluster.certs_dir is None else f"&certs_dir={cluster.certs_dir}")
        self.clients = [Client(f"dsdb://{node.address}/?{options}", node.node_id, self.tables) for node in cluster.nodes]

    def set_up(self) -> None:
        with dsdb.connect(self.clients[0].url) as connection:
            connection.execute("ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=1')")
            for number, table in enumerate(self.tables, 1):
                connection.execute(f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT)")
                connection.execute(f"INSERT INTO {table} SELECT generate_series(1, 2000), 0")
                connection.execute(f"ALTER TABLE {table} CONFIGURE PLACEMENT (lease_preference = 'zone={number}')")
        wait_for("three replicas", self.cluster.is_replicated)
        for number, table in enumerate(self.tables, 1):
            wait_for(f"the lease of {table}", lambda: self._leaseholders(table) == {number})  # noqa: B023 (called at once)
        for client in self.clients:
            client.start()

    def _leaseholders(self, table: str) -> set[object]:
        with dsdb.connect(self.clients[0].url) as connection:
            cursor = connection.execute(f"SHOW RANGES FROM TABLE {table}")
            at = [column[0] for column in cursor.description].index("leaseholder")
            return {row[at] for row in cursor.fetchall()}

    def _wait_served(self) -> None:
        now = time.monotonic()
        wait_for("a round at every node", lambda: all(client.has_served_after(now) for client in self.clients))

    def _logged(self, node_id: int, words: str) -> int:
        return (self.cluster.nodes[node_id - 1].store / "dsdb.log").read_text().count(words)

    def break_link(self, one: int, other: int, *, is_one_way: bool) -> list[float]:
        """Break a link and heal it.  Return the longest pause of each node."""
        ends = ((one, other), (other, one))
        self._wait_served()
        began = time.monotonic()
        self.cluster.network.cut(ends[: 2 - is_one_way])
        for here, there in ends:
            broken, healed = f"link to node {there} is broken", f"link to node {there} works again"
            wait_for(f"a detour from node {here}", lambda: self._logged(here, broken) > self._logged(here, healed))  # noqa: B023
        self._wait_served()
        pauses = [client.longest_pause_s(began) for client in self.clients]
        for here, there in ends:
            wait_for("a query and a schema change", lambda: self._use(here, there))  # noqa: B023
        self.cluster.network.heal()
        for here, there in ends:
            broken, healed = f"link to node {there} is broken", f"link to node {there} works again"
            wait_for(f"the return of node {here}", lambda: self._logged(here, broken) == self._logged(here, healed))  # noqa: B023
        return pauses

    def _use(self, here: int, there: int) -> bool:
        with dsdb.connect(self.clients[here - 1].url) as connection:
            connection.execute("SET executor = 'engine'")
            assert len(connection.execute(f"SELECT * FROM led_by_{there}").fetchall()) == 2000
            connection.execute("CREATE TABLE IF NOT EXISTS passing (id INT PRIMARY KEY)")
            connection.execute("DROP TABLE passing")
        return True

    def finish(self) -> None:
        """Stop the clients, and check their writes and the logs."""
        for client in self.clients:
            client.is_over = True
        for client in self.clients:
            client.join()
            counts = [self.cluster.ask(f"SELECT n FROM {table} WHERE id = {client.node_id}", timeout_s=60) for table in self.tables]
            assert 0 <= sum(n for [(n,)] in counts) - client.acknowledged <= client.unknown, (counts, client.acknowledged, client.unknown)
        logs = [(node.store / "dsdb.log").read_text() for node in self.cluster.nodes]
        assert not [line for log in logs for line in log.splitlines() if " ERROR " in line], logs


def links_of(nodes: int) -> Iterator[tuple[int, int, bool]]:
    """List each link broken both ways, and each of its directions alone."""
    yield from [(*link, False) for link in itertools.combinations(range(1, nodes + 1), 2)]
    yield from [(*link, True) for link in itertools.permutations(range(1, nodes + 1), 2)]


def main() -> int:
    """Run the command.  Return 1 if a pause is longer than the goal."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, choices=(3, 5), default=3)
    parser.add_argument("--network", choices=("auto", "namespaces", "proxy"), default="auto")
    parser.add_argument("--tls", action="store_true", help="with certificates; only in namespaces")
    arguments = parser.parse_args()
    if arguments.network != "proxy" and not namespaces.is_inside():
        if (refusal := namespaces.refusal()) is None:
            namespaces.enter("tests.faults.links", sys.argv[1:])
        print(f"network namespaces cannot be used here: {refusal}", flush=True)
    if not namespaces.is_inside() and (arguments.tls or arguments.network == "namespaces"):
        parser.error("these options need network namespaces")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    with tempfile.TemporaryDirectory(prefix="dsdb-links-") as directory:
        cluster = ChaosCluster(Path(directory), NamespaceNetwork() if namespaces.is_inside() else ProxyNetwork(), has_tls=arguments.tls)
        try:
            trial, longest_s = Trial(cluster, arguments.nodes), 0.0
            trial.set_up()
            print("link     seconds without service at each node")
            for one, other, is_one_way in links_of(arguments.nodes):
                pauses = trial.break_link(one, other, is_one_way=is_one_way)
                print(f"{one} {' ->' if is_one_way else '<->'} {other} ", *[f"{pause:5.1f}" for pause in pauses], flush=True)
                longest_s = max(longest_s, *pauses)
            trial.finish()
        finally:
            cluster.close()
    print(f"longest: {longest_s:.1f} s; clients got {sum(client.errors for client in trial.clients)} errors")
    return int(longest_s > GOAL_S)


if __name__ == "__main__":
    sys.exit(main())
