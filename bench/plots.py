"""The plots of docs/benchmarks.md, drawn from the figures in its tables."""

import re
from collections.abc import Mapping
from pathlib import Path

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure as Picture

from bench.table import CLUSTER_RATE, GROWN, LARGE_QUERIES, LATENCY, PLOTS, SCALE_OUT, Figure, number_in

STYLE = {"svg.fonttype": "none", "svg.hashsalt": "dsdb", "axes.spines.top": False, "axes.spines.right": False}
"""Text stays text, and the same figures give the same file."""
TIMES = (1, 2, 3, 5, 10, 20, 30)
"""The ticks of rates."""


def rate_against_nodes(axes: Axes, figures: Mapping[str, Figure]) -> None:
    loads: dict[str, dict[int, float]] = {}
    for name, figure in figures.items():
        if found := CLUSTER_RATE.fullmatch(name):
            loads.setdefault(found[2], {1: 1.0})[int(found[1])] = number_in(figure.value)
    sizes = sorted({nodes for rates in loads.values() for nodes in rates})
    axes.loglog(sizes, sizes, ":", color="black", label="in proportion to the nodes")
    for load, rates in loads.items():
        axes.plot(*zip(*sorted(rates.items())), "o--", markerfacecolor="white", label=load)
    axes.set(title="Rate with a virtual processor for each node", xticks=sizes, xticklabels=sizes, yticks=TIMES, yticklabels=TIMES)
    axes.minorticks_off()
    axes.set(xlabel="nodes", ylabel="rate ÷ that of one node")
    axes.figure.legend(frameon=False, loc="outside lower center", ncols=2, fontsize="small")


def latency_against_rows(axes: Axes, figures: Mapping[str, Figure]) -> None:
    statements: dict[str, list[tuple[float, float, float]]] = {}
    for name, figure in figures.items():
        if found := re.fullmatch(r"(.+), ([\d,]+) rows", name):
            statements.setdefault(found[1], []).append((number_in(found[2]), number_in(figure.value), number_in(figure.compared)))
    for number, (statement, points) in enumerate(statements.items()):
        rows, ours, theirs = zip(*sorted(points))
        axes.loglog(rows, ours, "o-", color=f"C{number}", label=f"{statement}, dsdb")
        axes.loglog(rows, theirs, "x:", color=f"C{number}", label=f"{statement}, PostgreSQL")
        axes.set_xticks(rows, [f"{count:,.0f}" for count in rows])
    axes.minorticks_off()
    axes.yaxis.set_major_formatter("{x:g}")
    axes.set(title="Latency on three nodes and on one PostgreSQL", xlabel="rows in the table", ylabel="median, ms")
    axes.figure.legend(frameon=False, loc="outside lower center", ncols=len(statements), fontsize="small")


def queries_against_nodes(axes: Axes, figures: Mapping[str, Figure]) -> None:
    suites: dict[str, list[tuple[float, float, float]]] = {}
    for name, figure in figures.items():
        found = re.fullmatch(r"(.+), (\d+) nodes", name)
        if found and (shares := re.match(r"([\d.]+)× one node; all nodes ([\d.]+)×", figure.compared)):
            suites.setdefault(found[1], [(1, 1, 1)]).append((int(found[2]), float(shares[1]), float(shares[2])))
    for number, (suite, points) in enumerate(suites.items()):
        nodes, busiest, together = zip(*sorted(points))
        axes.plot(nodes, busiest, "o-", color=f"C{number}", label=f"{suite},\nthe busiest node")
        axes.plot(nodes, together, "x:", color=f"C{number}", label=f"{suite},\nall nodes together")
    sizes = range(1, 7)
    axes.plot(sizes, [1 / nodes for nodes in sizes], "--", color="black", label="an equal share\nof one node's work")
    axes.set(title="Processor time of large queries", xlabel="nodes", ylabel="time ÷ that of one node", xticks=sizes, ylim=(0, None))
    axes.figure.legend(frameon=False, loc="outside lower center", ncols=len(suites) + 1, fontsize="small")


def changes_against_rows(axes: Axes, figures: Mapping[str, Figure]) -> None:
    points = [(number_in(name), number_in(one.compared), number_in(one.compared.partition("worst")[2])) for name, one in figures.items()]
    rows, means, worst = zip(*sorted(points))
    axes.semilogx(rows, means, "o-", label="geometric mean of ten statements")
    axes.semilogx(rows, worst, "x:", color="C0", label="the worst of them")
    axes.axhline(1, linestyle="--", color="black", label="PostgreSQL")
    axes.set_xticks(rows, [f"{count:,.0f}" for count in rows])
    axes.minorticks_off()
    axes.set(title="Changes of tables with triggers, cascades and partitions", ylim=(0, None))
    axes.set(xlabel="rows that a statement changes", ylabel="time ÷ PostgreSQL's")
    axes.figure.legend(frameon=False, loc="outside lower center", ncols=3, fontsize="small")


def draw(figures: Mapping[str, Figure], folder: Path) -> None:
    """Write all plots."""
    plots = {
        SCALE_OUT: rate_against_nodes,
        LATENCY: latency_against_rows,
        LARGE_QUERIES: queries_against_nodes,
        GROWN: changes_against_rows,
    }
    for module, plot in plots.items():
        with matplotlib.rc_context(STYLE):
            picture = Picture(figsize=(7.5, 4.5), layout="constrained")
            plot(picture.subplots(), {name: one for name, one in figures.items() if one.module == module})
            picture.savefig(folder / PLOTS[module][0], metadata={"Date": None, "Creator": None})
