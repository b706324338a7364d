"""`make bench-tpcds`: what do large queries cost on one node and on several, compared with DuckDB?

    a suite ─▶ Parquet ─┬▶ DuckDB ─▶ answers
                        └▶ for each number of nodes: load ─▶ ANALYZE ─▶ wait until the ranges have spread ─▶ passes over the queries

The nodes share this machine's cores, so the figures are processor times: the busiest node's is what a query would take if each node had
a machine.  `--pin` checks that by the clock.  A query's figures are those of its cheapest pass; the first two fill the caches.
A machine's speed can change within minutes.  So each query runs right after the same query on a peer: a lone node, or else DuckDB.
Every answer must equal DuckDB's, or the exit code is 1.

With `--keep DIR` the files, the answers and the loaded stores stay in DIR/SUITE-SCALE, and the next run restarts the stores.
"""

import signal
import tempfile
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import click
import psycopg

from bench.scale_out.node import url_of
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from bench.tpcds.answers import Answer, Cost, Reference
from bench.tpcds.averages import AVERAGES
from bench.tpcds.cluster import Cluster, copy_kept
from bench.tpcds.events import SKEWED_EVENTS
from bench.tpcds.large_joins import LARGE_JOINS
from bench.tpcds.standard import TPCDS
from bench.tpcds.suite import Suite

SUITES = {"tpcds": TPCDS, "events": SKEWED_EVENTS, "joins": LARGE_JOINS, "averages": AVERAGES}
HEADING = f"{'query':>9} {'all s':>8} {'busiest s':>9} {'sent MB':>8} {'wall s':>8} {'peer s':>8} {'ratio':>6}"


class Totals(NamedTuple):
    """The costs of some queries together."""

    all_s: float
    """The processor time of all nodes."""
    busiest_s: float
    """The sum over each query's busiest node."""
    megabytes: float
    wall_s: float


def add_up(costs: Iterable[Cost]) -> Totals:
    """Return the totals of at least one query."""
    return Totals(*map(sum, zip(*[(sum(each.cpu_s), max(each.cpu_s), each.sent_bytes / 1e6, each.wall_s) for each in costs])))


class Results:
    """The costs of the queries on one cluster and on its peer, and the wrong answers."""

    def __init__(self, answers: Mapping[str, Answer], cluster: Cluster, peer: Cluster | Reference) -> None:
        self._answers = answers
        self._cluster = cluster
        self._peer = peer
        self.costs: dict[str, Cost] = {}
        """Of each query's cheapest pass."""
        self._peer_costs: dict[str, Cost] = {}
        self.wrong: dict[str, str] = {}

    def run_pass(self, queries: Mapping[str, str], *, is_last: bool) -> None:
        """Run and check each query.  The last pass prints the figures."""
        used_s = peer_s = 0.0
        for name, query in queries.items():
            try:
                _, peer_cost = self._peer.measure(query)
                rows, cost = self._cluster.measure(query)
            except psycopg.Error as error:
                self.wrong[name] = f"{error.sqlstate}: {error}"
                click.echo(f"{name:>9} FAILED with {self.wrong[name]}")
                continue
            used_s, peer_s = used_s + sum(cost.cpu_s), peer_s + sum(peer_cost.cpu_s)
            for cheapest, new in ((self.costs, cost), (self._peer_costs, peer_cost)):
                cheapest[name] = min(cheapest.get(name, new), new, key=lambda each: sum(each.cpu_s))
            if difference := self._answers[name].difference(rows):
                self.wrong[name] = difference
            if is_last:
                click.echo(f"{self._line(name, [name])}  {'WRONG: ' + self.wrong[name] if name in self.wrong else 'equal'}")
        click.echo(f"{'a pass':>9} {used_s:8.3f}, and the peer {peer_s:.3f}")
        if is_last and self.costs:
            click.echo(f"{self._line('sum', list(self.costs))}  {len(queries) - len(self.wrong)} of {len(queries)} equal")
            by_node = zip(*(cost.cpu_s for cost in self.costs.values()))
            click.echo(f"{'by node':>9} {' '.join(f'{sum(times):8.3f}' for times in by_node)}")

    def _line(self, label: str, names: list[str]) -> str:
        own, peer_s = add_up(self.costs[name] for name in names), add_up(self._peer_costs[name] for name in names).all_s
        times = f"{own.all_s:8.3f} {own.busiest_s:9.3f} {own.megabytes:8.1f} {own.wall_s:8.3f}"
        return f"{label:>9} {times} {peer_s:8.3f} {own.all_s / peer_s:6.2f}"

    def figure(self, *, is_pinned: bool) -> tuple[str, str]:
        """Return the value and the comparison for the manual."""
        own, peer = add_up(self.costs.values()), add_up(self._peer_costs.values())
        is_beside_node = isinstance(self._peer, Cluster)
        if is_pinned:
            return f"{own.wall_s:.1f} s by the clock", f"{peer.wall_s / own.wall_s:.2f}× as fast as one node" if is_beside_node else ""
        if is_beside_node:
            shares = f"{own.busiest_s / peer.all_s:.2f}× one node; all nodes {own.all_s / peer.all_s:.2f}×"
            return f"{own.busiest_s:.1f} s at the busiest node", f"{shares}; {own.megabytes:,.0f} MB sent"
        worst = max(sum(cost.cpu_s) / sum(self._peer_costs[name].cpu_s) for name, cost in self.costs.items())
        return f"{own.all_s:.1f} s of processor time", f"{own.all_s / peer.all_s:.2f}× DuckDB's; the worst query {worst:.1f}×"

    def figure_of(self, name: str) -> tuple[str, str]:
        """Return the value and the comparison of one query on one node."""
        own_s, peer_s = sum(self.costs[name].cpu_s), sum(self._peer_costs[name].cpu_s)
        return f"{own_s:.3f} s of processor time", f"{own_s / peer_s:.1f}× DuckDB's"


def prepare_data(suite: Suite, scale: float, data: Path) -> None:
    """Generate the suite's files, unless they exist."""
    if not data.exists():
        (partial := data.with_name("generating")).mkdir(parents=True, exist_ok=True)
        for file in partial.iterdir():
            file.unlink()
        suite.generate(scale, partial)
        partial.rename(data)


def choose_queries(queries: Mapping[str, str], chosen: str) -> Mapping[str, str]:
    """Return the named queries, or all."""
    names = chosen.split(",") if chosen else list(queries)
    if unknown := [name for name in names if name not in queries]:
        raise click.BadParameter(f"there is no query {unknown[0]}; there are {', '.join(queries)}", param_hint="--queries")
    return {name: queries[name] for name in names}


def serve(cluster: Cluster) -> None:
    """Print the nodes' addresses, and wait for Ctrl-C or SIGTERM."""
    for node in cluster.nodes:
        click.echo(f"node {node.node_id}, process {node.pid}: {url_of(node)}  http://{node.http_address}/")
    while True:
        signal.pause()


@click.command()
@click.option("--suite", "suite_name", type=click.Choice(list(SUITES)), default="tpcds", show_default=True)
@click.option("--scale", default=1.0, show_default=True, help="1 is 20 million rows of TPC-DS, 2 million events, or joins of 10 million.")
@click.option("--nodes", "counts", type=click.IntRange(1, 250), multiple=True, default=(1, 3, 6), show_default=True, help="Repeatable.")
@click.option("--queries", "chosen", default="", help="Names or numbers, separated by commas; all if left out.")
@click.option("--rounds", type=click.IntRange(0), default=3, show_default=True, help="Passes over the queries; 0 only loads.")
@click.option("--query-memory", type=int, metavar="MIB", help="Of each node; default: 128 for the joins, and else 1024.")
@click.option("--pin", "is_pinned", is_flag=True, help="Give each node one core, to compare times by the clock.")
@click.option("--explain", is_flag=True, help="Print EXPLAIN ANALYZE of each query after the passes.")
@click.option("--keep", "kept", type=click.Path(file_okay=False, path_type=Path), help="Keep data, answers and stores here.")
@click.option("--from", "original", type=click.Path(exists=True, path_type=Path), help="Copy what is missing from this kept folder.")
@click.option("--serve", "serves", is_flag=True, help="Run no queries: print the addresses, and leave the nodes running.")
def main(
    *,
    suite_name: str,
    scale: float,
    counts: tuple[int, ...],
    chosen: str,
    rounds: int,
    query_memory: int | None,
    is_pinned: bool,
    explain: bool,
    kept: Path | None,
    original: Path | None,
    serves: bool,
) -> None:
    """Measure large queries."""
    end_servers_on_sigterm()
    suite, results = SUITES[suite_name], dict[int, Results]()
    with ExitStack() as stack:
        parent = kept or stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-tpcds-"))
        folder = Path(parent, f"{suite_name}-{scale:g}").resolve()
        if original:
            for part in ("data", *(f"nodes-{count}" for count in counts)):
                copy_kept(original / folder.name / part, folder / part)
        prepare_data(suite, scale, data := folder / "data")
        queries = choose_queries(suite.queries(data), chosen)
        reference = stack.enter_context(Reference(data, suite.keys))
        answers = {name: reference.answer(query) for name, query in queries.items() if rounds and not serves}
        peer: Cluster | Reference = reference
        for count in sorted(counts):
            memory_mib = query_memory or suite.query_memory_mib
            cluster = stack.enter_context(Cluster(folder / f"nodes-{count}", count, query_memory_mib=memory_mib, is_pinned=is_pinned))
            cluster.start()
            cluster.load(data, suite.keys, suite.plain_columns)
            beside = "DuckDB" if peer is reference else "one node"
            click.echo(f"{suite.title} at scale {scale:g}, beside {beside}: {cluster.describe()}")
            if serves:
                serve(cluster)
            click.echo(HEADING)
            results[count] = Results(answers, cluster, peer)
            for number in range(rounds):
                results[count].run_pass(queries, is_last=number == rounds - 1)
            for name, query in queries.items() if explain else ():
                click.echo("\n".join([f"query {name}:", *(line for (line,) in cluster.run(f"EXPLAIN ANALYZE {query}"))]))
            if count == 1:
                peer = cluster
                reference.close()
            else:
                cluster.close()
    if wrong := sorted({name for result in results.values() for name in result.wrong}):
        raise click.ClickException(f"wrong answers: {', '.join(wrong)}")
    for count, result in results.items() if rounds else ():
        label = f"{suite.title} at scale {scale:g}, {count} {'node' if count == 1 else 'nodes'}{' with a core each' * is_pinned}"
        figure = (label, *result.figure(is_pinned=is_pinned))
        click.echo(" | ".join(figure))
        if scale >= 1 and not (chosen or query_memory):
            keep(*figure)
            for name, description in suite.descriptions.items() if (scale, count, is_pinned) == (1, 1, False) else ():
                keep(f"{suite.title}: {description}", *result.figure_of(name))


if __name__ == "__main__":
    main()
