"""Whole operations over slow links: leases with and without load, bulk transfers, a new node, and a fail-over.

Each function returns its figures by name.
"""

import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise

import psycopg

from bench.links.cluster import NODES, FarCluster, wait_until
from bench.links.round_trips import timed
from bench.links.statements import ORACLE

CLIENTS = 12
ACCOUNTS, RANGES = 6_000, 6
SETTLE_S = 10.0
"""For the balancing of new ranges."""
ROW_BYTES = 200
FAR = 3
"""The zone of a node that holds no lease, once the cluster prefers the oracle's zone."""

Figures = dict[str, str]


def watch_leases(cluster: FarCluster, seconds: float) -> Figures:
    """Count the leases that move without any placement: first without load, then while clients at all nodes transfer money."""
    cluster.ask("CREATE TABLE bank (id INT PRIMARY KEY, balance INT)")
    cluster.ask(f"INSERT INTO bank SELECT i, 0 FROM generate_series(0, {ACCOUNTS - 1}) AS g(i)")
    cluster.ask(f"ALTER TABLE bank SPLIT AT VALUES {', '.join(f'({key})' for key in range(0, ACCOUNTS, ACCOUNTS // RANGES))}")
    time.sleep(SETTLE_S)
    before = _lease_counts(cluster)
    time.sleep(seconds)
    idle = _lease_counts(cluster)
    with ThreadPoolExecutor(CLIENTS) as pool:
        outcomes = sum(pool.map(partial(_transfer, cluster, time.monotonic() + seconds), range(CLIENTS)), Counter[str]())
    loaded = _lease_counts(cluster)
    if (total := cluster.ask("SELECT sum(balance) FROM bank")[0][0]) != 0:
        raise RuntimeError(f"the balances add up to {total}")
    commits = outcomes.pop("committed", 0)
    return {
        f"leases begun or ended, of them lost, in {seconds:.0f} s without load": f"{idle[0] - before[0]:.0f}, {idle[1] - before[1]:.0f}",
        f"the same while {CLIENTS} clients transfer money": f"{loaded[0] - idle[0]:.0f}, {loaded[1] - idle[1]:.0f}",
        "transfers a second, and errors": f"{commits / seconds:.0f}, {dict(outcomes) or 0}",
    }


def _lease_counts(cluster: FarCluster) -> tuple[float, float]:
    return cluster.metric("store_lease_changes_total"), cluster.metric("store_leases_lost_total")


def _transfer(cluster: FarCluster, until: float, client: int) -> Counter[str]:
    chance, outcomes = random.Random(client), Counter[str]()
    with cluster.connect(client % NODES + 1) as connection:
        while time.monotonic() < until:
            try:
                with connection.transaction():
                    for account, amount in zip(sorted(chance.sample(range(ACCOUNTS), 2)), (1, -1)):
                        connection.execute("UPDATE bank SET balance = balance + %s WHERE id = %s", (amount, account))
                outcomes["committed"] += 1
            except psycopg.DatabaseError as error:
                outcomes[str(error.sqlstate)] += 1
    return outcomes


def move_data(cluster: FarCluster, megabytes: int) -> Figures:
    """Load, read, change, index and back up a table at a node without leases."""
    rows, chance = megabytes * 1_000_000 // ROW_BYTES, random.Random(1)
    data = "".join([f"{key}\t{chance.getrandbits(30)}\t{chance.randbytes(ROW_BYTES // 2 - 6).hex()}\n" for key in range(rows)]).encode()
    cluster.ask(f"ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone={ORACLE}')")
    cluster.ask("CREATE TABLE bulk (id BIGINT PRIMARY KEY, k INT, payload TEXT)")
    far = cluster.nodes[FAR].node_id
    wait_until(lambda: not cluster.ask(f"SELECT 1 FROM system.leases WHERE node_id = {far}"), "the leases to leave a node")

    def load() -> None:
        with cluster.connect(FAR) as connection, connection.cursor().copy("COPY bulk FROM STDIN") as copy:
            copy.write(data)

    def read() -> None:
        with cluster.connect(FAR) as connection, connection.cursor().copy("COPY bulk TO STDOUT") as copy:
            if (size := sum(map(len, copy))) != len(data):
                raise RuntimeError(f"COPY returned {size} bytes of {len(data)}")

    ask = partial(cluster.ask, zone=FAR)
    found = {
        f"`COPY` of {megabytes} MB into a table": timed(load),
        "`COPY` of it to the client": timed(read),
        "`UPDATE` of a tenth of its rows": timed(partial(ask, "UPDATE bulk SET k = k + 1 WHERE id % 10 = 0")),
        "`CREATE INDEX` on it": timed(partial(ask, "CREATE INDEX ON bulk (k)")),
        "`BACKUP` of its database": timed(partial(ask, f"BACKUP DATABASE defaultdb INTO '{cluster.directory / 'backup'}'")),
    }
    return {name: f"{seconds:.1f} s" for name, seconds in found.items()}


def replace_node(cluster: FarCluster) -> Figures:
    """Start a new node, and decommission another, whose replicas then go to the new one."""
    joined_s = timed(cluster.join)
    leaving = str(cluster.nodes[FAR].node_id)
    cluster.ask(f"ALTER NODE {leaving} SET STATE decommissioning")
    samples = [(time.monotonic(), cluster.metric("store_snapshot_bytes_received"))]

    def has_left() -> bool:
        samples.append((time.monotonic(), cluster.metric("store_snapshot_bytes_received")))
        return all(leaving not in replicas for replicas in cluster.replicas())

    # Most of this wait has nothing to do with the link: a new store gets replicas only after it has been healthy for a while.
    wait_until(has_left, "the replicas to move")
    moved = samples[-1][1] - samples[0][1]
    flowing_s = sum(end - begin for (begin, before), (end, after) in pairwise(samples) if after > before)
    cluster.nodes.pop(FAR).kill()
    return {
        "a fourth node starts and joins": f"{joined_s:.1f} s",
        "Raft snapshots to it": f"{moved / 1e6 / flowing_s:.0f} MB/s",
    }


def fail_over(cluster: FarCluster) -> Figures:
    """Kill the node of the oracle while a client at another node writes."""
    cluster.ask("CREATE TABLE beats (id INT PRIMARY KEY)")
    ((oracle,),) = cluster.ask("SELECT node_id FROM system.leases WHERE range_id = 1")
    victim = next(zone for zone, node in cluster.nodes.items() if node.node_id == oracle)
    with cluster.connect(next(zone for zone in cluster.nodes if zone != victim)) as connection:
        connection.execute("INSERT INTO beats VALUES (1)")
        cluster.nodes.pop(victim).kill()
        seconds = timed(partial(connection.execute, "INSERT INTO beats VALUES (2)"))
    return {"a write just after the oracle's node is killed": f"{seconds:.1f} s"}
