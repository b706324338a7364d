"""`python -m bench.calls.timing OTHER`: the real processor time of standard statements, beside that of another tree.

The nodes of both trees run at once, and get short rounds in turn.  So other load on the machine affects both alike.  It needs Linux.
"""

import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import click

from bench.calls.cases import CASES, PGBENCH, SHOP, STEP, TPCC, Case
from bench.calls.counting import connect, execute, run_transaction
from bench.scale_out.by_hand import NO_SPLITS
from bench.scale_out.load import POSTGRES_MODE, Rows, Statement
from bench.sides.port import end_servers_on_sigterm
from bench.table import ROOT, check_out
from dsdb.cli.processes import LAUNCHER, ProcessCluster

RUNS = {"read": 100, "join": 100, "function-row": 12, "insert": 30, "update": 30, "update-row": 15, "pgbench": 10, "new-order": 2}
"""The cases, and their runs in a round of some 20 ms.  A case for one more row runs with STEP rows."""
WARM_UP_ROUNDS = 5


class Client(NamedTuple):
    """A session, and the processes of its cluster."""

    send: Callable[[Statement], Rows]
    pids: tuple[int, ...]

    def time_us(self, case: Case, numbers: range) -> float:
        """Return the mean processor time of some runs, summed over the nodes."""
        clocks = [~pid << 3 | 2 for pid in self.pids]  # as from clock_getcpuclockid, which Python lacks
        began = sum(map(time.clock_gettime, clocks))
        for number in numbers:
            run_transaction(case.work(STEP if case.is_per_row else number), self.send)
        return 1e6 * (sum(map(time.clock_gettime, clocks)) - began) / len(numbers)


def start(stack: ExitStack, tree: Path, directory: Path, nodes: int) -> ProcessCluster:
    """Start a cluster with the code of a tree, and fill its tables."""
    directory.mkdir()
    launcher = ("env", f"PYTHONPATH={tree}", LAUNCHER[0], "-P", *LAUNCHER[1:])
    cluster = stack.enter_context(ProcessCluster(directory, nodes=nodes, launcher=launcher))
    node = cluster.nodes[0]
    execute(node.address, [f"ALTER DATABASE defaultdb {POSTGRES_MODE}", NO_SPLITS])
    execute(node.address, [*SHOP.set_up, *PGBENCH.set_up, *TPCC.set_up, "ANALYZE"])
    cluster.wait_replicated(nodes)
    return cluster


def open_client(stack: ExitStack, cluster: ProcessCluster, case: Case) -> Client:
    """Connect to the node with the fewest leases."""
    with connect(cluster.nodes[0].address, "driver") as send:
        holders = [holder for (holder,) in send(("SELECT leaseholder FROM system.ranges",))]
    gateway = min(cluster.nodes, key=lambda node: holders.count(str(node.node_id)))
    return Client(stack.enter_context(connect(gateway.address, case.client)), tuple(node.pid for node in cluster.nodes))


def compare(name: str, clusters: list[ProcessCluster], rounds: int) -> str:
    """Return the line of a case: the median times, and the median and the quartiles of their ratio."""
    case, runs = CASES[name], RUNS[name]
    with ExitStack() as stack:
        clients = [open_client(stack, cluster, case) for cluster in clusters]
        times: dict[Client, list[float]] = {client: [] for client in clients}
        for at in range(WARM_UP_ROUNDS + rounds):
            for client in clients[::-1] if at % 2 else clients:
                times[client].append(client.time_us(case, range(at * runs, (at + 1) * runs)))
    other, own = [each[WARM_UP_ROUNDS:] for each in times.values()]
    low, ratio, high = statistics.quantiles([new / old for old, new in zip(other, own)])
    return f"{name:14}{statistics.median(other):10,.0f}{statistics.median(own):10,.0f}{ratio:8.3f}  {low:.2f} to {high:.2f}"


@click.command()
@click.argument("other")
@click.option("--rounds", type=click.IntRange(min=2), default=80, show_default=True, help="Of each case with each tree.")
@click.option("--remote", is_flag=True, help="Use three nodes in place of one.  The gateway is the one with the fewest leases.")
def main(other: str, rounds: int, remote: bool) -> None:
    """Compare processor times with those of OTHER, a checkout or a commit."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-calls-")))
        tree = Path(other).resolve() if Path(other).is_dir() else check_out(other, directory / "tree")
        nodes = 3 if remote else 1
        clusters = [start(stack, tree, directory / "other", nodes), start(stack, ROOT, directory / "own", nodes)]
        time.sleep(SHOP.rest_s)
        click.echo(f"{'':14}{'other, µs':>10}{'this, µs':>10}{'ratio':>8}  quartiles")
        for name in RUNS:
            click.echo(compare(name, clusters, rounds))


if __name__ == "__main__":
    main()
