"""`python -m bench.scale_out`: how many lone nodes' work does a cluster do, if each node has a machine of its own?

Nodes run on virtual processors (`virtual`), or with --real as slowed processes (`slowed`).  The exit code is 1 if a statement fails or the
tables are inconsistent.
"""

import statistics
from collections import Counter
from pathlib import Path
from typing import Any

import click
from msgspec.structs import replace

from bench.scale_out.counts import describe, kinds_of
from bench.scale_out.experiment import BYTECODES, SYSTEM_CALLS, Experiment, Result
from bench.scale_out.load import COMMITTED
from bench.scale_out.loads import LOADS
from bench.scale_out.worker import measure, measure_both
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep

SIZES, REGION_NODES, PACKAGES_SHOWN = (1, 3, 6), 6, 10
GENERATED, BY_HAND_LEAST, UNSPLIT_LEAST = [str(seed) for seed in range(11, 21)], 0.9, 0.95
VERSION_0_5 = "bc673a44"
USUAL = Experiment(load="", nodes=0)


def per_transaction(result: Result, what: str) -> Counter[str]:
    return Counter({kind: count / result.outcomes[COMMITTED] for kind, count in kinds_of(result.used.counts, what).items()})


def print_result(title: str, result: Result) -> None:
    """Print the rate, and the costs of a mean transaction over all nodes."""
    used, committed = result.used, result.outcomes[COMMITTED]
    failed = "".join(f", {count} × {state}" for state, count in result.outcomes.items() if state != COMMITTED)
    click.echo(f"{title}: {result.rate:,.1f}/s ({committed:,} in {used.seconds:.6f} s{failed})")
    latencies = [
        f"{kind} {1000 * statistics.mean(times):.2f} ({1000 * times[len(times) * 99 // 100]:.1f})"
        for kind, times in sorted(result.latencies_s.items())
    ]
    click.echo(f"  latency       mean ms (99 %): {', '.join(latencies)}")
    cpu_us, blocked_us = 1e6 * (sum(used.busy_s) - used.blocked_s) / committed, 1e6 * used.blocked_s / committed
    shares = " ".join(f"{busy_s / used.seconds:.2f}" for busy_s in used.busy_s)
    click.echo(f"  processor     {cpu_us:,.0f} µs, and {blocked_us:,.0f} µs blocked in syncs; busy share of each node: {shares}")
    packages = Counter[str]()
    for function, count in per_transaction(result, BYTECODES).items():
        packages[function.split()[0].partition("/")[0]] += count
    for what, kinds, digits in ((BYTECODES, packages, 0), (SYSTEM_CALLS, per_transaction(result, SYSTEM_CALLS), 2)):
        if parts := [f"{kind} {count:,.{digits}f}" for kind, count in kinds.most_common(PACKAGES_SHOWN)]:
            click.echo(f"  {what:14}{kinds.total():,.{digits}f}: {', '.join(parts)}")
    click.echo(f"{describe(used.counts, committed)}\n  layout        {result.layout}")


def print_functions(result: Result, other: Result | None, count: int) -> None:
    """Print the functions with the most bytecodes, or with the largest differences from another result."""
    functions = per_transaction(result, BYTECODES)
    functions.subtract(per_transaction(other, BYTECODES) if other else {})
    for name in sorted(functions, key=lambda name: -abs(functions[name]))[:count]:
        click.echo(f"  {functions[name]:{'+' if other else ''}12,.1f}  {name}")


def report(experiment: Experiment, lone: Result | None, against: str | None, functions: int) -> Result:
    """Measure and print an experiment, and return its first result.  Keep the figures of one with the usual options."""
    name = experiment.chosen_load().name
    results, others = measure_both(experiment, against) if against else (measure(experiment), [])
    free = {field: getattr(experiment, field) for field in ("load", "nodes", "real", "by_hand", "routed")}
    free["warm_up"] = min(experiment.warm_up or USUAL.warm_up, USUAL.warm_up)  # a shorter one is named beside the figure
    if experiment.nodes > max(SIZES):  # the usual length would take too long
        free["transactions"] = experiment.transactions
    is_kept = experiment.load in LOADS and experiment == Experiment(**free)
    for result, other in zip(results, others or [None] * len(results)):
        nodes = f"{experiment.nodes} {'slowed' if experiment.real else 'virtual'} node{'s' * (experiment.nodes > 1)}"
        title = ", ".join(filter(None, (nodes, name, "laid out by hand" * experiment.by_hand, result.variant)))
        if other is not None:
            print_result(f"{title}, at {against}", other)
        print_result(title, result)
        for unit, base in (("one node", lone), (against, other), ("the first measurement", results[0])):
            if base is not None and base is not result:
                click.echo(f"  rate          {result.rate / base.rate:.3f}× {unit}")
        print_functions(result, other, functions)
        if is_kept and other is not None and experiment.real and against == VERSION_0_5:
            compared = f"{result.rate:,.0f}/s against {other.rate:,.0f}/s"
            keep(f"{title}, beside version 0.5", f"{result.rate / other.rate:.2f}× its rate", compared)
        if is_kept and lone is not None and not against:
            keep(title, f"{result.rate / lone.rate:.1f}× one node", f"{result.rate:,.0f}/s against {lone.rate:,.0f}/s{_after(experiment)}")
    return results[0]


def _after(experiment: Experiment) -> str:
    return f", after a warm-up of {experiment.warm_up} s" * (experiment.warm_up != USUAL.warm_up)


def compare_layouts(experiments: list[Experiment]) -> None:
    """Measure each load in the coordinator's layout, in one by hand, and without splits.  Raises RuntimeError if a goal is missed."""
    ratios = []
    for experiment in experiments:
        own, by_hand, unsplit = measure(experiment)[0], *measure(replace(experiment, by_hand=True, unsplit=True, variants=(), routed=False))
        # An administrator would not make splits that lose.
        ratios.append((own.rate / max(by_hand.rate, unsplit.rate), own.rate / unsplit.rate))
        click.echo(f"{experiment.chosen_load().name}: {own.rate:,.0f}/s, {ratios[-1][0]:.2f}× by hand, {ratios[-1][1]:.2f}× no splits")
        click.echo(f"  layout        {own.layout}")
    of_by_hand, of_unsplit = (sorted(column) for column in zip(*ratios))
    first = experiments[0]
    if experiments == [Experiment(load=seed, nodes=first.nodes, warm_up=first.warm_up or USUAL.warm_up) for seed in GENERATED]:
        for other, found in (("a layout by hand", of_by_hand), ("no splits", of_unsplit)):
            name = f"ten generated loads on {first.nodes} virtual nodes, against {other}"
            ends = f"lowest {found[0]:.2f}× and {found[1]:.2f}×, highest {found[-1]:.2f}×"
            keep(name, f"{statistics.median(found):.2f}× in the median", ends + _after(first))
    if of_by_hand[len(ratios) // 10] < BY_HAND_LEAST or of_unsplit[0] < UNSPLIT_LEAST:
        raise RuntimeError(f"missed the goal: {BY_HAND_LEAST}× by hand on nine of ten loads, and {UNSPLIT_LEAST}× no splits on all")


def _loads(_: object, __: object, names: tuple[str, ...]) -> list[str]:
    for name in names:
        if name not in LOADS and not name.isdecimal() and not Path(name).is_file():
            raise click.BadParameter(f"{name} is neither one of {', '.join(LOADS)}, nor a number, nor a file")
    return [name if name in LOADS or name.isdecimal() else str(Path(name).resolve()) for name in names]


@click.command(context_settings={"show_default": True})
@click.option("--load", "loads", multiple=True, callback=_loads, help="* A letter, a seed, or a file with a LOAD.")
@click.option("--nodes", "sizes", type=click.IntRange(1, 100), multiple=True, help="* By default 1, 3 and 6.")
@click.option("--real", is_flag=True, help="Use slowed processes in place of virtual processors.")
@click.option("--against", help="Also measure another checkout, or a commit from version 0.5 on.")
@click.option("--by-hand", is_flag=True, help="Give each node an equal share of the tenants or tables, without a warm-up.")
@click.option("--warm-up", type=click.IntRange(min=0), default=USUAL.warm_up, help="The coordinator's seconds to spread the load, at most.")
@click.option("--steady", is_flag=True, help="Warm virtual nodes up under the full load, not bursts.  It takes up to 50 times as long.")
@click.option("--slowdown", type=click.IntRange(min=1), default=USUAL.slowdown, help="Of real nodes; --against doubles it.")
@click.option("--transactions", type=click.IntRange(min=1), help="To measure; by default about 4,000, and 800 for TPC-C.")
@click.option("--clients", type=click.IntRange(min=1), help="At each gateway; by default 16, and 4 for TPC-C.")
@click.option("--gateway", "gateways", type=click.IntRange(min=1), multiple=True, help="* A node that has clients; by default all.")
@click.option("--kind", "kinds", multiple=True, help="* Run only this kind of the load's transactions.")
@click.option("--set", "settings", multiple=True, help="* A statement to run after the tables are filled, such as ALTER CLUSTER.")
@click.option("--then", "variants", multiple=True, help="* Run this statement afterwards, and measure the same cluster again.")
@click.option("--routed", is_flag=True, help="Also measure clients that send each transaction to its tenant's leaseholder.")
@click.option("--round-trip-ms", type=click.FloatRange(min=0), default=0.0, help="Put virtual nodes in eu, us, ap, eu, …, so far apart.")
@click.option("--disk-ms", type=click.FloatRange(min=0), default=USUAL.disk_ms, help="The wait of a sync.")
@click.option("--seed", default=USUAL.seed, help="Of the clients and the virtual nodes.")
@click.option("--functions", type=click.IntRange(min=0), default=0, help="List so many by bytecodes; with --against, by their change.")
@click.option("--show", is_flag=True, help="Print the ranges and the cluster's events.")
@click.option("--regions", is_flag=True, help="In place of the loads: round trips between three regions, and the loss of each.")
@click.option("--layouts", is_flag=True, help="Compare with a layout by hand, and with no splits; by default seeds 11 to 20, 6 nodes.")
def main(
    loads: list[str], sizes: tuple[int, ...], against: str | None, functions: int, regions: bool, layouts: bool, **options: Any
) -> None:
    """Measure the rate of clusters.  Options with a * may be repeated.

    Loads: (a) tenants in keys, (b) a schema for each tenant, (c) Django, (d) TPC-C, (e) no tenants, (f) reads through one gateway,
    (g) TPC-C for thirty nodes.  A number is the seed of a generated load.
    """
    end_servers_on_sigterm()
    if regions:
        from bench.links.regions import measure_regions

        if missed := [goal for nodes in sizes or [REGION_NODES] for goal in measure_regions(nodes)]:
            raise click.ClickException(f"missed the goal of: {'; '.join(missed)}")
        return
    if options["real"] and (options["round_trip_ms"] or options["slowdown"] == 1):
        raise click.UsageError("--real needs a --slowdown of at least 2, and takes no --round-trip-ms")
    if layouts and (1 in sizes or against or options["by_hand"]):
        raise click.UsageError("--layouts needs several nodes, and takes neither --against nor --by-hand")
    if any(1 < nodes < gateway for nodes in sizes or SIZES for gateway in options["gateways"]):
        raise click.UsageError("--gateway names a node beyond --nodes")
    try:
        if layouts:
            for nodes in sizes or SIZES[-1:]:
                compare_layouts([Experiment(load=load, nodes=nodes, **options) for load in loads or GENERATED])
            return
        for load in loads or LOADS:
            lone = None
            for nodes in sorted(set(sizes or SIZES)):
                result = report(Experiment(load=load, nodes=nodes, **options), lone, against, functions)
                lone = result if nodes == 1 else lone
    except (RuntimeError, ValueError) as error:
        raise click.ClickException(str(error)) from error


if __name__ == "__main__":
    main()
