"""The plots of docs/benchmarks.md, drawn from the figures in its tables."""

import re
from collections.abc import Mapping
from pathlib import Path

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure as Picture

from bench.table import CLUSTER_RATE, LATENCY, PLOTS, SCALE_OUT, Figure, number_in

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


def draw(figures: Mapping[str, Figure], folder: Path) -> None:
    """Write both plots."""
    for module, plot in ((SCALE_OUT, rate_against_nodes), (LATENCY, latency_against_rows)):
        with matplotlib.rc_context(STYLE):
            picture = Picture(figsize=(7.5, 4.5), layout="constrained")
            plot(picture.subplots(), {name: one for name, one in figures.items() if one.module == module})
            picture.savefig(folder / PLOTS[module][0], metadata={"Date": None, "Creator": None})
