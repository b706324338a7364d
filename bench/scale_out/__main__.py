"""`python -m bench.scale_out`: how many lone nodes' work would a cluster do, if each node had a machine of its own?

    projected rate = a lone node's processor time for a transaction ÷ that of the cluster's busiest node

Processes that share a core slow each other down.  So as many lone nodes run at once as the cluster has nodes, on the same core, in turns
with the cluster and with one of a released version.  The clients use the other cores.
The exit code is 1 if a goal is missed or the tables are inconsistent.
"""

import os
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import click

from bench.links.regions import measure_regions
from bench.scale_out import counts
from bench.scale_out.clients import check
from bench.scale_out.load import COMMITTED, Load, StatementError
from bench.scale_out.loads import LOADS
from bench.scale_out.sides import Side, start_cluster, start_lone_nodes, start_released, url_of
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep

RELEASED = "96ead508"
GOAL_NODES, GOAL, ROUTED_GOAL, RELEASED_GOAL = 6, 3.5, 4.5, 2.5
"""In lone nodes, and the last in clusters of the RELEASED version."""
GATEWAY_NODES, GATEWAY_GOAL = 3, 0.9
WARM_UP_S, SETTLED_S, POLL_S, SECONDS, TURNS, PROFILE_S = 120, 45, 5, 2, 3, 15
LONE, CLUSTER, ROUTED, OTHER = "lone nodes", "cluster", "routed", "other commit"
LEASES = "SELECT leaseholder, count(*) FROM system.ranges GROUP BY 1 ORDER BY 1"


class Options(NamedTuple):
    """The command's options that are the same for each load and size."""

    warm_up: int
    settled: int
    by_hand: bool
    against: str
    core: int | None
    clients: int | None
    seconds: int
    turns: int
    profile: Path | None
    show: bool


def warm_up(cluster: Side, options: Options) -> float:
    """Run the load until ranges have stopped splitting and moving.  Return the seconds until the last change."""
    began = changed = time.monotonic()
    moves = cluster.moves()
    while (left_s := min(began + options.warm_up, changed + options.settled) - time.monotonic()) > 0:
        cluster.clients.run_for(min(left_s, POLL_S))
        if moves != (moves := cluster.moves()):
            changed = time.monotonic()
    return changed - began


def start(stack: ExitStack, load: Load, nodes: int, options: Options) -> dict[str, Side]:
    """Start all sides at the same time."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-scale-out-")))
    gateways = 1 if load.has_one_gateway else nodes
    clients = gateways * (options.clients or load.clients)
    starts = {
        LONE: lambda: start_lone_nodes(stack, directory, load, gateways),
        CLUSTER: lambda: start_cluster(stack, directory, load, nodes, is_by_hand=options.by_hand),
    }
    if options.against and not (options.by_hand or load.has_one_gateway):
        starts[OTHER] = lambda: start_released(stack, directory, load, nodes, options.against)
    with ThreadPoolExecutor() as threads:
        return dict(zip(starts, threads.map(lambda name: Side(stack, load, starts[name](), clients, is_counted=name != OTHER), starts)))


def settle(stack: ExitStack, sides: dict[str, Side], options: Options) -> str:
    """Warm the clusters up at the same time, on a core each, and then pin all nodes to one core.  Return a word on the layout."""
    cores, layout = os.sched_getaffinity(0), "laid out by hand"
    core = max(cores) if options.core is None else options.core
    if not options.by_hand:
        clusters = [side for name, side in sides.items() if name != LONE]
        for side, own in zip(clusters, (core, min(cores - {core} or cores))):
            side.pin(own)
        with ThreadPoolExecutor() as threads:
            changes_s = list(threads.map(lambda side: warm_up(side, options), clusters))
        layout = f"last change after {changes_s[0]:.0f} s of warm-up"
    for side in sides.values():
        side.pin(core)
    os.sched_setaffinity(0, cores - {core} or cores)
    stack.callback(os.sched_setaffinity, 0, cores)
    return layout


def project(letter: str, nodes: int, options: Options) -> dict[str, float]:
    """Measure a load, print its costs, and return each side's projected transactions a second; for LONE, those of one node."""
    load = LOADS[letter]
    with ExitStack() as stack:
        sides = start(stack, load, nodes, options)
        layout, cluster = settle(stack, sides, options), sides[CLUSTER]
        moves = cluster.moves()
        if load.homes:
            sides[ROUTED] = Side(stack, load, cluster.nodes, nodes * (options.clients or load.clients), is_routed=True)
        for side in [*sides.values()] * options.turns:
            side.measure(options.seconds)
        click.echo(f"({letter}) {load.name}, {nodes} nodes")
        for name, side in sides.items():
            click.echo(f"  {name:14}{side.summary()}")
            if name in (CLUSTER, ROUTED):
                click.echo(counts.describe(side.counts, side.outcomes[COMMITTED]))
            if name in (CLUSTER, OTHER):
                click.echo(f"  ranges        by leaseholder {dict(side.query(LEASES))}")
        click.echo(f"  layout        {layout}; {cluster.moves() - moves} moves since")
        for query in ("SHOW RANGES", "SELECT happened_at, what FROM system.events ORDER BY event_id") if options.show else ():
            click.echo("\n".join("    " + " | ".join(map(str, row)) for row in cluster.query(query)))
        if options.profile is not None:
            options.profile.mkdir(parents=True, exist_ok=True)
            cluster.profile(options.profile / f"{letter}{nodes}.txt", PROFILE_S)
        check(load, url_of(cluster.nodes[0]))
    return {name: side.projected_rate() for name, side in sides.items()} | {LONE: 1e6 / sum(sides[LONE].cpu_us())}


def report(load: Load, nodes: int, rates: dict[str, float], options: Options) -> list[str]:
    """Print the projected rates.  After a full run with default options, keep them and return the missed goals."""
    is_full = options.warm_up == WARM_UP_S and options.seconds * options.turns >= SECONDS * TURNS
    is_kept = is_full and not (options.by_hand or options.clients)
    name, missed = f"projected rate of {nodes} nodes, {load.name}", []
    figures = [
        (name, CLUSTER, LONE, {GOAL_NODES: GOAL}),
        (f"{name}, routed clients", ROUTED, LONE, {GOAL_NODES: ROUTED_GOAL}),
        (name, CLUSTER, OTHER, {GOAL_NODES: RELEASED_GOAL} if options.against == RELEASED else {}),
    ]
    if load.has_one_gateway:
        figures = [(f"{load.name} of {nodes} nodes, projected", CLUSTER, LONE, {GATEWAY_NODES: GATEWAY_GOAL})]
    for name, side, base, goals in figures:
        if side in rates and base in rates:
            ratio, unit = rates[side] / rates[base], "one node" if base == LONE else options.against
            goal = f"; goal {goals[nodes]}×" if nodes in goals else ""
            click.echo(f"{name}: {rates[side]:,.0f}/s, {ratio:.2f}× {unit}{goal}")
            if is_kept and base == LONE:
                keep(name, f"{ratio:.1f}× one node", f"{rates[side]:,.0f}/s against {rates[base]:,.0f}/s{goal}")
            if is_kept and ratio < goals.get(nodes, 0):
                missed.append(f"{name}, against {unit}")
    return missed


@click.command(context_settings={"show_default": True})
@click.option("--load", "letters", type=click.Choice(list(LOADS)), multiple=True, default=list(LOADS), help="May be repeated.")
@click.option("--nodes", "sizes", type=click.IntRange(1, 30), multiple=True, help="May be repeated; by default 6, and 3 for (f).")
@click.option("--against", default=RELEASED, help="The commit of a second cluster, or '' for none.  Not for (f) or with --by-hand.")
@click.option("--warm-up", type=click.IntRange(0, WARM_UP_S), default=WARM_UP_S, help="Seconds of load before measuring, at most.")
@click.option("--settled", type=click.IntRange(min=1), default=SETTLED_S, help="End the warm-up after so many seconds without a move.")
@click.option("--by-hand", is_flag=True, help="Give each node an equal share of the tenants or tables, without a warm-up.")
@click.option("--core", type=click.IntRange(min=0), help="The core of all nodes; by default the last.")
@click.option("--clients", type=click.IntRange(min=1), help="At each node; by default 16, and 4 for TPC-C.")
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, help="Slices of each side.")
@click.option("--profile", type=click.Path(file_okay=False, path_type=Path), help="A folder for py-spy's stacks of the busiest node.")
@click.option("--show", is_flag=True, help="Print the ranges and the cluster's events.")
@click.option("--regions", is_flag=True, help="In place of the loads: round trips between three regions, and the loss of each.")
def main(letters: tuple[str, ...], sizes: tuple[int, ...], regions: bool, **given: Any) -> None:
    """Project the rate of clusters.

    Loads: (a) tenants in keys, (b) a schema for each tenant, (c) Django, (d) TPC-C, (e) no tenants, (f) reads through one gateway.
    """
    end_servers_on_sigterm()
    options, missed = Options(**given), []
    for nodes in (sizes or [GOAL_NODES]) if regions else ():
        missed += measure_regions(nodes)
    for letter in () if regions else letters:
        for nodes in sizes or [GATEWAY_NODES if LOADS[letter].has_one_gateway else GOAL_NODES]:
            try:
                missed += report(LOADS[letter], nodes, project(letter, nodes, options), options)
            except (RuntimeError, TimeoutError, StatementError, subprocess.CalledProcessError) as error:
                raise click.ClickException(str(error)) from error
    if missed:
        raise click.ClickException(f"missed the goal of: {'; '.join(missed)}")


if __name__ == "__main__":
    main()
