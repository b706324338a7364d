"""`python -m bench.links`: three nodes in network namespaces, first 2 ms and then 30 ms apart (round-trip times).

    statements   the latency of each kind of statement through psycopg, and its round trips between nodes
    leases       leases that move without load, and under load
    data         COPY, a bulk change, an index, a backup, and a node that replaces another
    failover     the pause after the oracle's node is killed

The number of round trips is the difference of the two latencies, divided by that of the links.  So the time for work and syncs drops out.
It needs what `tests.faults.namespaces` needs, and a TUN device.
"""

import os
import re
import sys
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path

import click

from bench.links import operations, round_trips
from bench.links.cluster import NODES, FarCluster
from bench.links.round_trips import CONNECT, Latencies
from bench.links.statements import KINDS, LAYOUTS, READ_COMMITTED, SERIALIZABLE, Kind
from tests.faults import namespaces
from tests.faults.delay_line import TUN

PARTS = ("statements", "leases", "data", "failover")
LINKS_MS = (2.0, 30.0)


def statement_table(links_ms: Sequence[float], short: Latencies, long: Latencies) -> str:
    """Return the round trips of each kind in each layout, and its latencies in the layout "gateway away"."""

    def trips(kind: Kind, at: int) -> str:
        return str(round((long[kind][at] - short[kind][at]) * 1000 / (links_ms[1] - links_ms[0])))

    weak = {kind.name: kind for kind in long if kind.level == READ_COMMITTED}
    rows = []
    for kind in [kind for kind in long if kind.level == SERIALIZABLE]:
        counts = [(trips(kind, at), trips(weak.get(kind.name, kind), at)) for at in range(len(LAYOUTS))]
        cells = [strict if strict == other else f"{strict} ({other})" for strict, other in counts]
        rows.append([kind.name, *cells, *[f"{found[kind][2] * 1000:.0f}" for found in (short, long)]])
    times = [f"{LAYOUTS[2].name}, ms at {link:g} ms" for link in links_ms]
    return _table(["statement", *[layout.name for layout in LAYOUTS], *times], rows)


def _table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join([f"| {' | '.join(header)} |", "|---" * len(header) + "|", *[f"| {' | '.join(row)} |" for row in rows]])


@click.command()
@click.option("--link", "links_ms", type=click.FloatRange(min=0), multiple=True, default=LINKS_MS, help="In ms; may be repeated.")
@click.option("--part", "parts", type=click.Choice(PARTS), multiple=True, help="Measure only this; may be repeated.")
@click.option("--only", default="", metavar="PATTERN", help="Time only the statements whose names match.")
@click.option("--runs", type=click.IntRange(1, 4), default=2, show_default=True, help="Of each statement in each layout.")
@click.option("--seconds", type=click.FloatRange(min=1), default=30.0, show_default=True, help="Of each watch of the leases.")
@click.option("--megabytes", type=click.IntRange(min=1), default=50, show_default=True, help="Of the table for bulk transfers.")
def main(links_ms: tuple[float, ...], parts: tuple[str, ...], only: str, runs: int, seconds: float, megabytes: int) -> None:
    """Measure a cluster whose nodes are far apart."""
    parts = parts or PARTS
    if "statements" in parts and (len(links_ms) != 2 or links_ms[0] >= links_ms[1]):
        raise click.UsageError("to count the round trips of statements, give --link twice: a shorter time, then a longer one")
    if not namespaces.is_inside():
        if refusal := namespaces.refusal() or (None if os.access(TUN, os.W_OK) else f"{TUN} cannot be opened"):
            raise click.ClickException(f"network namespaces with a delay cannot be used here: {refusal}")
        namespaces.enter("bench.links", sys.argv[1:])
    network = namespaces.NamespaceNetwork()
    sites = [network.add_node() for _ in range(NODES + 1)]
    kinds = [kind for kind in (CONNECT, *KINDS) if re.search(only, kind.name)]
    latencies: list[Latencies] = []
    figures: list[operations.Figures] = []
    for link_ms in links_ms:
        network.lengthen(link_ms / 1000)
        with tempfile.TemporaryDirectory(prefix="dsdb-links-") as directory:
            cluster = FarCluster(Path(directory), network, sites)
            try:
                found = _run(cluster, link_ms, parts, kinds, runs, seconds, megabytes)
            finally:
                cluster.close()
        latencies.append(found[0])
        figures.append(found[1])
    network.close()
    header = ["", *[f"at {link:g} ms" for link in links_ms]]
    tables = {"operations": _table(header, [[name, *[found[name] for found in figures]] for name in figures[0]])}
    if "statements" in parts:
        tables["statements"] = statement_table(links_ms, *latencies)
    for table in tables.values():
        click.echo(f"\n{table}")


def _run(
    cluster: FarCluster, link_ms: float, parts: Sequence[str], kinds: Sequence[Kind], runs: int, seconds: float, megabytes: int
) -> tuple[Latencies, operations.Figures]:
    latencies, figures = Latencies(), operations.Figures()

    def note(found: operations.Figures) -> None:
        figures.update(found)
        for name, value in found.items():
            click.echo(f"{link_ms:g} ms: {name}: {value}")

    note({"`dsdb init`, until all ranges have three replicas": f"{cluster.found():.1f} s"})
    if "leases" in parts:
        note(operations.watch_leases(cluster, seconds))
    if "statements" in parts:
        round_trips.place(cluster)
        latencies = round_trips.measure(cluster, kinds, runs, link_ms / 1000)
    if "data" in parts:
        note(operations.move_data(cluster, megabytes))
        note(operations.replace_node(cluster))
    if "failover" in parts:
        note(operations.fail_over(cluster))
    return latencies, figures


if __name__ == "__main__":
    main()
