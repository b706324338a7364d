"""`python -m bench.scale_out`: how many lone nodes' work would a cluster do, if each node had a machine of its own?

    projected rate = a lone node's processor time for a transaction ÷ that of the cluster's busiest node

Processes that share a core slow each other down.  So as many lone nodes run at once as the cluster has nodes, on the same core, in turns
with the cluster.  The clients use the other cores.  The exit code is 1 if a goal is missed or the tables are inconsistent.
"""

import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import click

from bench.scale_out import counts
from bench.scale_out.clients import check
from bench.scale_out.load import COMMITTED, Load, StatementError
from bench.scale_out.loads import LOADS
from bench.scale_out.sides import Side, start_cluster, start_lone_nodes, url_of
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep

GOALS = {"a": {3: 2.2, 6: 4.0}, "b": {3: 2.2, 6: 4.0}, "c": {3: 1.8, 6: 3.0}, "d": {3: 2.2, 6: 4.0}}
WARM_UP_S, SETTLED_S, POLL_S, SECONDS, TURNS, PROFILE_S = 120, 45, 5, 3, 3, 15
LEASES = "SELECT leaseholder, count(*) FROM system.ranges GROUP BY 1 ORDER BY 1"


class Options(NamedTuple):
    """The command's options that are the same for each load and size."""

    warm_up: int
    settled: int
    by_hand: bool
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


def start(stack: ExitStack, load: Load, nodes: int, options: Options) -> tuple[Side, Side]:
    """Start and pin the lone nodes and the cluster."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-scale-out-")))
    clients, cores = nodes * (options.clients or load.clients), os.sched_getaffinity(0)
    with ThreadPoolExecutor() as threads:
        lone = threads.submit(lambda: Side(stack, load, start_lone_nodes(stack, directory, load, nodes), clients))
        members = start_cluster(stack, directory, load, nodes, is_by_hand=options.by_hand)
    sides = lone.result(), Side(stack, load, members, clients)
    core = max(cores) if options.core is None else options.core
    for side in sides:
        side.pin(core)
    os.sched_setaffinity(0, cores - {core} or cores)
    stack.callback(os.sched_setaffinity, 0, cores)
    return sides


def project(letter: str, nodes: int, options: Options) -> float:
    """Measure a load, print its figures, and return the projected rate."""
    load = LOADS[letter]
    with ExitStack() as stack:
        lone, cluster = start(stack, load, nodes, options)
        layout = "laid out by hand" if options.by_hand else f"last change after {warm_up(cluster, options):.0f} s of warm-up"
        moves = cluster.moves()
        for side in (cluster, lone) * options.turns:
            side.measure(options.seconds)
        rate = sum(lone.cpu_us()) / max(cluster.cpu_us())
        click.echo(f"({letter}) {load.name}, {nodes} nodes: projected rate {rate:.2f}")
        click.echo(f"  lone nodes    {lone.summary()}\n  cluster       {cluster.summary()}")
        click.echo(counts.describe(cluster.counts, cluster.outcomes[COMMITTED]))
        click.echo(f"  ranges        by leaseholder {dict(cluster.query(LEASES))}; {layout}; {cluster.moves() - moves} moves since")
        for query in ("SHOW RANGES", "SELECT happened_at, what FROM system.events ORDER BY event_id") if options.show else ():
            click.echo("\n".join("    " + " | ".join(map(str, row)) for row in cluster.query(query)))
        if options.profile is not None:
            options.profile.mkdir(parents=True, exist_ok=True)
            cluster.profile(options.profile / f"{letter}{nodes}.txt", PROFILE_S)
        check(load, url_of(cluster.nodes[0]))
    return rate


@click.command(context_settings={"show_default": True})
@click.option("--load", "letters", type=click.Choice(list(LOADS)), multiple=True, default=list(LOADS), help="May be repeated.")
@click.option("--nodes", "sizes", type=click.IntRange(1, 30), multiple=True, default=(3, 6), help="May be repeated.")
@click.option("--warm-up", type=click.IntRange(0, WARM_UP_S), default=WARM_UP_S, help="Seconds of load before measuring, at most.")
@click.option("--settled", type=click.IntRange(min=1), default=SETTLED_S, help="End the warm-up after so many seconds without a move.")
@click.option("--by-hand", is_flag=True, help="Give each node an equal share of the tenants or tables, without a warm-up.")
@click.option("--core", type=click.IntRange(min=0), help="The core of all nodes; by default the last.")
@click.option("--clients", type=click.IntRange(min=1), help="At each node; by default 16, and 4 for TPC-C.")
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, help="Slices of each side.")
@click.option("--profile", type=click.Path(file_okay=False, path_type=Path), help="A folder for py-spy's stacks of the busiest node.")
@click.option("--show", is_flag=True, help="Print the ranges and the cluster's events.")
def main(letters: tuple[str, ...], sizes: tuple[int, ...], **given: Any) -> None:
    """Project the rate of clusters.  Loads: (a) tenants in keys, (b) a schema for each tenant, (c) Django, (d) TPC-C."""
    end_servers_on_sigterm()
    options, missed = Options(**given), []
    is_usual = options.warm_up == WARM_UP_S and options.seconds * options.turns >= SECONDS * TURNS
    for letter in letters:
        for nodes in sizes:
            try:
                rate = project(letter, nodes, options)
            except (RuntimeError, TimeoutError, StatementError) as error:
                raise click.ClickException(str(error)) from error
            if is_usual and not (options.by_hand or options.clients) and (goal := GOALS[letter].get(nodes)):
                keep(f"projected rate of {nodes} nodes, {LOADS[letter].name}", f"{rate:.1f}× one node", f"goal {goal}×")
                missed += [f"({letter}) on {nodes} nodes"] * (rate < goal)
    if missed:
        raise click.ClickException(f"missed the goal of {', '.join(missed)}")


if __name__ == "__main__":
    main()
