"""`make figures`: measure all figures of docs/benchmarks.md on one commit, and rewrite that page, its plots and the README's figures.

    each step ─▶ its figures, if they are complete ─▶ bench/figures.json ─▶ pages and plots

A figure names the last commit that changed the product, and a run leaves out the steps whose stored figures name the present one.  So you
can interrupt it, commit the pages, and go on in any checkout.  A benchmark that misses a goal still gives its figures.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import click
from msgspec.structs import replace

from bench.sides.port import end_servers_on_sigterm
from bench.table import FIGURES, FIGURES_VARIABLE, PAGE, PRODUCT, ROOT, Figure, current_commit, read_figures, write_figures, write_pages

LIBRARIES = ("matplotlib", "datafusion")
PROGRAMS = ("pgbench", "sysbench", "cc")
LOAD_MAX = 0.5


class Step(NamedTuple):
    """One run of a benchmark."""

    name: str
    command: str
    """What follows `python -m`."""
    figures: int
    """How many it keeps at least, if it runs to its end."""
    has_goals: bool = False
    """Whether the exit code 1 after all figures means no more than a missed goal."""


STEPS = (
    Step("everyday", "bench.everyday", 12),
    Step("contention", "bench.contention", 4),
    Step("tpcc", "bench.tpcc", 1),
    Step("overload", "bench.overload", 2, has_goals=True),
    Step("latency", "bench.latency", 12),
    Step("partitions", "bench.partitions", 2, has_goals=True),
    Step("large-values", "bench.large_values", 2, has_goals=True),
    Step("slow-disk", "bench.slow_disk --sides dsdb", 9, has_goals=True),
    Step("beyond-memory", "bench.beyond_memory", 8, has_goals=True),
    Step("large-files", "bench.large_files", 1, has_goals=True),
    Step("tpch", "bench.tpch", 1),
    Step("tpcds", "bench.tpcds --nodes 1", 1),
    Step("tpcds-nodes", "bench.tpcds --scale 3", 3),
    Step("tpcds-clock", "bench.tpcds --scale 3 --nodes 1 --nodes 2 --pin", 2),
    Step("events", "bench.tpcds --suite events", 3),
    Step("large-joins", "bench.tpcds --suite joins --nodes 1 --nodes 3", 2),
    Step("averages", "bench.tpcds --suite averages --nodes 1", 11),
    Step("functions", "bench.functions", 3),
    Step("ingest", "bench.ingest --rounds 1", 1, has_goals=True),
    Step("frames", "bench.frames", 4),
    Step("dask", "bench.dask_partitions", 1),
    Step("bulk", "bench.bulk", 2),
    Step("bulk-wide", "bench.bulk --table orders --table documents", 2),
    Step("grown", "bench.grown", 4, has_goals=True),
    Step("grown-large", "bench.grown --rows 200000 --turns 1", 1, has_goals=True),
    Step("migrations", "bench.migrations --tables 100", 8),
    Step("large-schema", "bench.large_schema", 2),
    Step("background", "bench.background", 15, has_goals=True),
    Step("background-text", "bench.background --schema text", 4, has_goals=True),
    Step("background-wide", "bench.background --schema wide", 5, has_goals=True),
    Step("failover", "bench.failover --kills 10", 2, has_goals=True),
    Step("slow-node", "bench.slow_node", 2, has_goals=True),
    Step("dialect", "bench.dialect", 1, has_goals=True),
    Step("subscriptions", "bench.subscriptions", 3, has_goals=True),
    Step("moving-site", "tests.migrate.moving_site", 1, has_goals=True),
    Step("processes", "bench.processes", 2),
    Step("tenants", "bench.scale_out --load a --routed", 4),
    Step("schemas", "bench.scale_out --load b --routed --nodes 1 --nodes 6", 2),
    Step("django", "bench.scale_out --load c", 2),
    Step("tpcc-nodes", "bench.scale_out --load d --routed", 4),
    Step("no-tenants", "bench.scale_out --load e", 2),
    Step("thirty", "bench.scale_out --load e --nodes 1 --nodes 30 --warm-up 20 --transactions 4000", 1),
    Step("gateway", "bench.scale_out --load f --nodes 1 --nodes 3", 1),
    Step("by-hand", "bench.scale_out --load d --load e --by-hand", 4),
    Step("layouts", "bench.scale_out --layouts", 2, has_goals=True),
    Step("slowed", "bench.scale_out --load e --by-hand --real", 2),
    Step("slowed-0.5", "bench.scale_out --load e --by-hand --real --nodes 6 --against bc673a44", 1),
    Step("regions", "bench.scale_out --regions", 1, has_goals=True),
    Step("shortcuts", "bench.shortcuts", 14, has_goals=True),
)


def run_step(step: Step, log: Path, commit: str) -> dict[str, Figure] | None:
    """Run a step and return its figures, or None if they are incomplete.  Raises ClickException if they are of another commit."""
    kept = log.with_suffix(".json")
    write_figures({}, kept)
    command, variables = [sys.executable, "-u", "-m", *step.command.split()], os.environ | {FIGURES_VARIABLE: str(kept)}
    with log.open("w") as file, subprocess.Popen(command, cwd=ROOT, env=variables, stdout=file, stderr=file) as process:
        try:
            code = process.wait()
        except SystemExit:
            process.terminate()  # Ctrl-C reaches it by itself
            raise
    figures = {name: replace(figure, step=step.name) for name, figure in read_figures(kept).items()}
    if any(figure.commit != commit for figure in figures.values()):
        raise click.ClickException(f"the product has changed during {step.name}; go back to {commit} to resume")
    if len(figures) < step.figures or code not in ((0, 1) if step.has_goals else (0,)):
        click.echo(f"FAILED, see {log}", nl=False)
        return None
    click.echo(f"missed a goal, see {log}" if code else "done", nl=False)
    return figures


def due_steps(steps: Sequence[Step], figures: Mapping[str, Figure], commit: str) -> list[Step]:
    """Return the steps that lack figures of a commit."""
    counts = Counter(figure.step for figure in figures.values() if figure.commit == commit)
    return [step for step in steps if counts[step.name] < step.figures]


def with_step(stored: Mapping[str, Figure], step: Step, measured: Mapping[str, Figure]) -> dict[str, Figure]:
    """Return all figures in the order of the steps, with new ones in place of a step's earlier ones."""
    places = {each.name: place for place, each in enumerate(STEPS)}
    others = [(name, figure) for name, figure in stored.items() if figure.step != step.name and name not in measured]
    return dict(sorted([*others, *measured.items()], key=lambda item: places.get(item[1].step, len(places))))


def measure(steps: Sequence[Step], path: Path, logs: Path, commit: str) -> None:
    """Run steps, and store the figures of each in a file.  Raises ClickException, at the end, if one has failed."""
    logs.mkdir(parents=True, exist_ok=True)
    failed = []
    for step in steps:
        click.echo(f"{step.name:17}", nl=False)
        began = time.monotonic()
        if (figures := run_step(step, logs / f"{step.name}.log", commit)) is None:
            failed.append(step.name)
        else:
            write_figures(with_step(read_figures(path), step, figures), path)
        click.echo(f" ({time.monotonic() - began:.0f} s)")
    if failed:
        raise click.ClickException(f"these steps failed, and keep their earlier figures: {', '.join(failed)}")


@click.command()
@click.argument("names", metavar="[STEP]...", nargs=-1, type=click.Choice([step.name for step in STEPS]))
@click.option("--list", "only_lists", is_flag=True, help="Only list the steps that would run.")
def main(names: Sequence[str], only_lists: bool) -> None:
    """Measure the figures of the manual that are of older code, or those of the named steps.

    All steps take about four hours on two cores, which nothing else may use.
    """
    end_servers_on_sigterm()
    commit = current_commit(PRODUCT)
    steps = [step for step in STEPS if step.name in names] if names else due_steps(STEPS, read_figures(), commit)
    if only_lists:
        for step in steps:
            click.echo(f"{step.name:17}python -m {step.command}")
        return
    if commit.endswith("+"):
        raise click.ClickException("dsdb has uncommitted changes, and figures belong to a commit")
    if missing := [name for name in LIBRARIES if importlib.util.find_spec(name) is None]:
        raise click.ClickException(f"{missing[0]} is not installed: pip install '.[bench]'")
    if missing := [name for name in PROGRAMS if shutil.which(name) is None]:
        raise click.ClickException(f"{missing[0]} is not installed: apt-get install postgresql sysbench gcc")
    if (load := os.getloadavg()[0]) > LOAD_MAX:
        click.echo(f"The machine's load is {load:.1f}.  Other programs spoil the figures.")
    from bench.plots import draw

    try:
        measure(steps, FIGURES, ROOT / "build" / "figures", commit)
    finally:
        figures = read_figures()
        draw(figures, PAGE.parent)
        write_pages(figures)
    present = sum(figure.commit == commit for figure in figures.values())
    click.echo(f"{present} of the {len(figures)} figures of the pages and plots are of {commit}.")


if __name__ == "__main__":
    main()
