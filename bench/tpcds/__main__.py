"""`make bench-tpcds`: what do large queries cost on one node and on several, compared with DuckDB?

    a suite ─▶ Parquet ─┬▶ DuckDB ─▶ answers and processor times
                        └▶ for each number of nodes: load ─▶ ANALYZE ─▶ wait until the ranges have spread ─▶ passes over the queries

The nodes share this machine's cores, so the figures are processor times: the busiest node's is what a query would take if each node had
a machine.  `--pin` checks that by the clock.  A query's figures are those of its cheapest pass; the first pass fills the caches.
Every answer must equal DuckDB's, or the exit code is 1.

With `--keep DIR` the files, the answers and the loaded stores stay in DIR/SUITE-SCALE, and the next run restarts the stores.
"""

import signal
import tempfile
from collections.abc import Mapping
from contextlib import nullcontext
from pathlib import Path

import click
import psycopg

from bench.scale_out.node import url_of
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from bench.tpcds.answers import Answer, Reference
from bench.tpcds.averages import AVERAGES
from bench.tpcds.cluster import Cluster, Cost, copy_kept
from bench.tpcds.events import SKEWED_EVENTS
from bench.tpcds.large_joins import LARGE_JOINS
from bench.tpcds.standard import TPCDS
from bench.tpcds.suite import Suite

SUITES = {"tpcds": TPCDS, "events": SKEWED_EVENTS, "joins": LARGE_JOINS, "averages": AVERAGES}
HEADING = f"{'query':>9} {'all s':>8} {'busiest s':>9} {'sent MB':>8} {'wall s':>8} {'DuckDB s':>8} {'ratio':>6}"


class Results:
    """The costs of the queries on one cluster, and the wrong answers."""

    def __init__(self, answers: Mapping[str, Answer]) -> None:
        self._answers = answers
        self.costs: dict[str, Cost] = {}
        """Of each query's cheapest pass."""
        self.wrong: dict[str, str] = {}

    def run_pass(self, cluster: Cluster, queries: Mapping[str, str], *, is_last: bool) -> None:
        """Run and check each query.  The last pass prints the figures."""
        used_s = 0.0
        for name, query in queries.items():
            try:
                rows, cost = cluster.measure(query)
            except psycopg.Error as error:
                self.wrong[name] = f"{error.sqlstate}: {error}"
                click.echo(f"{name:>9} FAILED with {self.wrong[name]}")
                continue
            used_s += sum(cost.cpu_s)
            self.costs[name] = min(self.costs.get(name, cost), cost, key=lambda each: sum(each.cpu_s))
            if difference := self._answers[name].difference(rows):
                self.wrong[name] = difference
            if is_last:
                click.echo(f"{self._line(name, [name])}  {'WRONG: ' + self.wrong[name] if name in self.wrong else 'equal'}")
        if not is_last:
            click.echo(f"{'a pass':>9} {used_s:8.3f}")
        elif self.costs:
            click.echo(f"{self._line('sum', list(self.costs))}  {len(queries) - len(self.wrong)} of {len(queries)} equal")
            by_node = zip(*(cost.cpu_s for cost in self.costs.values()))
            click.echo(f"{'by node':>9} {' '.join(f'{sum(times):8.3f}' for times in by_node)}")

    def _line(self, label: str, names: list[str]) -> str:
        costs = [self.costs[name] for name in names]
        total, busiest = sum(sum(cost.cpu_s) for cost in costs), sum(max(cost.cpu_s) for cost in costs)
        megabytes, wall_s = sum(cost.sent_bytes for cost in costs) / 1e6, sum(cost.wall_s for cost in costs)
        duckdb_s = sum(self._answers[name].cpu_s for name in names)
        return f"{label:>9} {total:8.3f} {busiest:9.3f} {megabytes:8.1f} {wall_s:8.3f} {duckdb_s:8.3f} {total / duckdb_s:6.2f}"

    @property
    def total_s(self) -> float:
        """The processor time of all nodes."""
        return sum(sum(cost.cpu_s) for cost in self.costs.values())

    @property
    def busiest_s(self) -> float:
        """The sum over each query's busiest node."""
        return sum(max(cost.cpu_s) for cost in self.costs.values())

    @property
    def wall_s(self) -> float:
        """The time by the clock."""
        return sum(cost.wall_s for cost in self.costs.values())

    def figure(self, alone: "Results | None", *, is_pinned: bool) -> tuple[str, str]:
        """Return the value and the comparison for the manual: with a lone node if there is one, or else with DuckDB."""
        if is_pinned:
            return f"{self.wall_s:.1f} s by the clock", f"{alone.wall_s / self.wall_s:.2f}× as fast as one node" if alone else ""
        if alone is None:
            ratio = self.total_s / sum(answer.cpu_s for answer in self._answers.values())
            worst = max(sum(cost.cpu_s) / self._answers[name].cpu_s for name, cost in self.costs.items())
            return f"{self.total_s:.1f} s of processor time", f"{ratio:.2f}× DuckDB's; the worst query {worst:.1f}×"
        megabytes = sum(cost.sent_bytes for cost in self.costs.values()) / 1e6
        shares = f"{self.busiest_s / alone.total_s:.2f}× one node; all nodes {self.total_s / alone.total_s:.2f}×"
        return f"{self.busiest_s:.1f} s at the busiest node", f"{shares}; {megabytes:,.0f} MB sent"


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
@click.option("--rounds", type=click.IntRange(0), default=2, show_default=True, help="Passes over the queries; 0 only loads.")
@click.option("--query-memory", type=int, metavar="MIB", help="Of each node; default: 128 for the joins, and else 1024.")
@click.option("--pin", "is_pinned", is_flag=True, help="Give each node one core, to compare times by the clock.")
@click.option("--explain", is_flag=True, help="Print EXPLAIN ANALYZE of each query after the passes.")
@click.option("--keep", "kept", type=click.Path(file_okay=False, path_type=Path), help="Keep data, answers and stores here.")
@click.option("--from", "original", type=click.Path(exists=True, path_type=Path), help="Copy what is missing from this kept folder.")
@click.option("--fresh-duckdb", "is_fresh", is_flag=True, help="Run DuckDB even if its answers and times are kept.")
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
    is_fresh: bool,
    serves: bool,
) -> None:
    """Measure large queries."""
    end_servers_on_sigterm()
    suite, results = SUITES[suite_name], dict[int, Results]()
    with nullcontext(kept) if kept else tempfile.TemporaryDirectory(prefix="dsdb-tpcds-") as parent:
        folder = Path(parent, f"{suite_name}-{scale:g}").resolve()
        if original:
            for part in ("data", *(f"nodes-{count}" for count in counts)):
                copy_kept(original / folder.name / part, folder / part)
        prepare_data(suite, scale, data := folder / "data")
        queries = choose_queries(suite.queries(data), chosen)
        with Reference(data, suite.keys) as reference:
            answers = {name: reference.answer(query, is_fresh=is_fresh) for name, query in queries.items() if rounds and not serves}
        for count in counts:
            memory_mib = query_memory or suite.query_memory_mib
            with Cluster(folder / f"nodes-{count}", count, query_memory_mib=memory_mib, is_pinned=is_pinned) as cluster:
                cluster.start()
                cluster.load(data, suite.keys, suite.plain_columns)
                click.echo(f"{suite.title} at scale {scale:g}: {cluster.describe()}")
                if serves:
                    serve(cluster)
                click.echo(HEADING)
                results[count] = Results(answers)
                for number in range(rounds):
                    results[count].run_pass(cluster, queries, is_last=number == rounds - 1)
                for name, query in queries.items() if explain else ():
                    click.echo("\n".join([f"query {name}:", *(line for (line,) in cluster.run(f"EXPLAIN ANALYZE {query}"))]))
    if wrong := sorted({name for result in results.values() for name in result.wrong}):
        raise click.ClickException(f"wrong answers: {', '.join(wrong)}")
    for count, result in results.items() if rounds else ():
        label = f"{suite.title} at scale {scale:g}, {count} {'node' if count == 1 else 'nodes'}{' with a core each' * is_pinned}"
        figure = (label, *result.figure(results.get(1) if count > 1 else None, is_pinned=is_pinned))
        click.echo(" | ".join(figure))
        if scale >= 1 and not (chosen or query_memory):
            keep(*figure)


if __name__ == "__main__":
    main()
