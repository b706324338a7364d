"""`python -m bench.overload`: does a cluster keep its best rate with ten times the clients that reach it?

Clients read and update random rows of a table whose ranges three nodes lead, each as fast as it gets answers.  First more and more of them
find the best rate.  Then ten times as many run for minutes.  A client that is refused (SQLSTATE 53xxx) tries again at once.

Goals, in the overload: RATE_SHARE_MIN of the best rate; refused clients wait REFUSED_S_MAX at most (p99); no statement fails otherwise; no
lease is lost.  The exit code is 1 if one is missed.  Other lease changes are only reported: the load makes nodes split ranges, which begins
a lease, and the coordinator balance them, which ends one and begins another.
"""

import multiprocessing
import random
import sys
import tempfile
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import click
import msgspec

import dsdb
from bench.machine import other_load, read_machine
from bench.results import quantile
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.driver.connection import Connection

RATE_SHARE_MIN = 0.8
REFUSED_S_MAX = 3.0
TIMES = 10
COUNTS = (4, 8, 16, 32)
"""Numbers of clients among which is the best rate."""
PROCESSES = 4
ROWS = 30_000
WRITE_PART = 0.25
SETTLE_S = 10.0
"""Time for the leases to spread, and for clients to connect."""
KEPT_SECONDS_MIN = 60
LEASE_CHANGES, LEASES_LOST = "dsdb_store_lease_changes_total", "dsdb_store_leases_lost_total"

_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(["dsdb.driver.connection"])


class Tally(msgspec.Struct, frozen=True, array_like=True):
    """Statements that succeeded with the seconds that each took, and those that failed, by SQLSTATE."""

    answered: list[float]
    failed: dict[str, list[float]]


def _statement(connection: Connection, chance: random.Random) -> None:
    key = chance.randrange(ROWS)
    if chance.random() < WRITE_PART:
        connection.execute("UPDATE loaded SET n = n + 1 WHERE id = ?", (key,))
    else:
        connection.execute("SELECT n FROM loaded WHERE id = ?", (key,)).fetchall()


def _client(url: str, begin: float, end: float, tally: Tally) -> None:
    """Run statements from one moment to another."""
    chance, connection = random.Random(), None
    while (begun := time.monotonic()) < end:
        try:
            if connection is None:
                connection = dsdb.connect(url, autocommit=True)
                time.sleep(max(0.0, begin - time.monotonic()))
                continue
            _statement(connection, chance)
        except dsdb.Error as error:
            sqlstate = getattr(error, "sqlstate", None) or type(error).__name__
            tally.failed.setdefault(sqlstate, []).append(time.monotonic() - begun)
            if not sqlstate.startswith("53"):
                connection = None
        else:
            tally.answered.append(time.monotonic() - begun)
    if connection is not None:
        connection.close()


def _process(urls: Sequence[str], begin: float, end: float, pipe: "multiprocessing.connection.Connection") -> None:
    tallies = [Tally([], {}) for _ in urls]
    threads = [threading.Thread(target=_client, args=(url, begin, end, tally)) for url, tally in zip(urls, tallies)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    pipe.send_bytes(msgspec.msgpack.encode(tallies))


def run_clients(nodes: Sequence[NodeProcess], count: int, seconds: float) -> Tally:
    """Run so many clients, spread over the nodes, for some seconds."""
    begin = time.monotonic() + (SETTLE_S if count > max(COUNTS) else 2.0)
    urls = [f"dsdb://{nodes[number % len(nodes)].address}" for number in range(count)]
    pipes = []
    for number in range(PROCESSES):
        ours, theirs = _CONTEXT.Pipe(duplex=False)
        _CONTEXT.Process(target=_process, args=(urls[number::PROCESSES], begin, begin + seconds, theirs), daemon=True).start()
        theirs.close()
        pipes.append(ours)
    whole = Tally([], {})
    for pipe in pipes:
        for tally in msgspec.msgpack.decode(pipe.recv_bytes(), type=list[Tally]):
            whole.answered.extend(tally.answered)
            for sqlstate, waits in tally.failed.items():
                whole.failed.setdefault(sqlstate, []).extend(waits)
    return whole


def lease_counts(nodes: Sequence[NodeProcess]) -> Counter[str]:
    """Return the metrics LEASE_CHANGES and LEASES_LOST, each summed over the nodes."""
    found: Counter[str] = Counter()
    for node in nodes:
        with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=30) as answer:
            lines = [line.split() for line in answer.read().decode().splitlines()]
        found.update({words[0]: round(float(words[1])) for words in lines if words[0] in (LEASE_CHANGES, LEASES_LOST)})
    return found


def _p99(seconds: Sequence[float]) -> float:
    return quantile(sorted(seconds), 0.99) if seconds else 0.0


@click.command()
@click.option("--seconds", type=click.FloatRange(min=1), default=300.0, show_default=True, help="Length of the overload.")
def main(seconds: float) -> None:
    """Measure what is left of the best rate in an overload."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-overload-") as scratch, ProcessCluster(Path(scratch), http=True) as cluster:
        cluster.wait_replicated(3)
        with dsdb.connect(cluster.url, autocommit=True) as connection:
            connection.execute("CREATE TABLE loaded (id INT PRIMARY KEY, n INT NOT NULL)")
            connection.execute(f"INSERT INTO loaded SELECT n, 0 FROM generate_series(0, {ROWS - 1}) s (n)")
            connection.execute(f"ALTER TABLE loaded SPLIT AT VALUES ({ROWS // 3}), ({ROWS // 3 * 2})")
            connection.execute("ALTER TABLE loaded SCATTER")
        time.sleep(SETTLE_S)
        slice_s = min(seconds, 10.0)
        rates = {count: len(run_clients(cluster.nodes, count, slice_s).answered) / slice_s for count in COUNTS}
        click.echo("  ".join(f"{count} clients: {rate:,.0f}/s" for count, rate in rates.items()))
        clients = max(rates, key=lambda count: rates[count])
        before, begun, leases = read_machine(), time.monotonic(), lease_counts(cluster.nodes)
        tally = run_clients(cluster.nodes, clients * TIMES, seconds)
        leases = lease_counts(cluster.nodes) - leases
        click.echo(f"  {other_load(before, read_machine(), time.monotonic() - begun)}")
    rate = len(tally.answered) / seconds
    refused = [wait for sqlstate, waits in tally.failed.items() if sqlstate.startswith("53") for wait in waits]
    failed = Counter({sqlstate: len(waits) for sqlstate, waits in tally.failed.items() if not sqlstate.startswith("53")})
    share = rate / rates[clients]
    beside = f"{len(refused):,} refused, {leases[LEASES_LOST]} leases lost, {leases[LEASE_CHANGES]} lease changes in all"
    click.echo(f"{clients * TIMES} clients: {rate:,.0f}/s, {share:.2f} of the best rate; answers within {_p99(tally.answered):.2f} s (p99)")
    click.echo(f"  {beside}; refused within {_p99(refused):.2f} s (p99); other failures: {dict(failed) or 'none'}")
    if seconds >= KEPT_SECONDS_MIN:
        keep(f"{TIMES} times the clients, rate left", f"{share:.2f}", f"goal {RATE_SHARE_MIN}; {beside}")
    sys.exit(1 if share < RATE_SHARE_MIN or _p99(refused) > REFUSED_S_MAX or failed or leases[LEASES_LOST] else 0)


if __name__ == "__main__":
    main()
