"""`make figures`: measure all figures of docs/benchmarks.md on one commit, and rewrite that page, its plots and the README's figures.

    each step ─▶ build/figures/COMMIT/STEP.json ── when all are there ──▶ bench/figures.json ─▶ pages and plots

Another run on the same commit does only the steps that are missing; delete a step's file to repeat it.  Nothing outside build/ changes
before all steps are done.  A benchmark that misses a goal still gives its figures.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import click

from bench.sides.port import end_servers_on_sigterm
from bench.table import FIGURES, FIGURES_VARIABLE, PAGE, ROOT, Figure, current_commit, read_figures, write_figures, write_pages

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
    Step("functions", "bench.functions", 3),
    Step("ingest", "bench.ingest --rounds 1", 1, has_goals=True),
    Step("frames", "bench.frames", 4),
    Step("dask", "bench.dask_partitions", 1),
    Step("bulk", "bench.bulk", 2),
    Step("grown", "bench.grown", 3, has_goals=True),
    Step("migrations", "bench.migrations --tables 100", 8),
    Step("large-schema", "bench.large_schema", 2),
    Step("background", "bench.background", 15, has_goals=True),
    Step("background-text", "bench.background --schema text", 4, has_goals=True),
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
)


def run_step(step: Step, folder: Path, commit: str) -> str:
    """Run a step, store its figures if they are complete, and return a word on how it went."""
    partial, log = folder / f"{step.name}.partial", folder / f"{step.name}.log"
    write_figures({}, partial)
    command, variables = [sys.executable, "-u", "-m", *step.command.split()], os.environ | {FIGURES_VARIABLE: str(partial)}
    with log.open("w") as file, subprocess.Popen(command, cwd=ROOT, env=variables, stdout=file, stderr=file) as process:
        try:
            code = process.wait()
        except SystemExit:
            process.terminate()  # Ctrl-C reaches it by itself
            raise
    commits = [figure.commit for figure in read_figures(partial).values()]
    if set(commits) - {commit}:
        raise click.ClickException(f"the checkout has changed during {step.name}; go back to {commit} to resume")
    if len(commits) < step.figures or code not in ((0, 1) if step.has_goals else (0,)):
        return f"FAILED, see {log}"
    partial.rename(folder / f"{step.name}.json")
    return f"missed a goal, see {log}" if code else "done"


def measure(steps: Sequence[Step], folder: Path, commit: str) -> dict[str, Figure]:
    """Run the steps that are not done, and return the figures of all.  Raises ClickException, at the end, if one has failed."""
    folder.mkdir(parents=True, exist_ok=True)
    files = {step: folder / f"{step.name}.json" for step in steps}
    for step, file in files.items():
        click.echo(f"{step.name:15}", nl=False)
        began = time.monotonic()
        click.echo("done earlier" if file.exists() else f"{run_step(step, folder, commit)} ({time.monotonic() - began:.0f} s)")
    if failed := [step.name for step, file in files.items() if not file.exists()]:
        raise click.ClickException(f"no page has changed, as these steps failed: {', '.join(failed)}.  Another run repeats only them.")
    return {name: figure for file in files.values() for name, figure in read_figures(file).items()}


@click.command()
def main() -> None:
    """Measure the figures of the manual.  It takes over two hours on two cores, which nothing else may use."""
    end_servers_on_sigterm()
    if (commit := current_commit()).endswith("+"):
        raise click.ClickException("dsdb has uncommitted changes, and figures belong to a commit")
    if missing := [name for name in LIBRARIES if importlib.util.find_spec(name) is None]:
        raise click.ClickException(f"{missing[0]} is not installed: pip install '.[bench]'")
    if missing := [name for name in PROGRAMS if shutil.which(name) is None]:
        raise click.ClickException(f"{missing[0]} is not installed: apt-get install postgresql sysbench gcc")
    if (load := os.getloadavg()[0]) > LOAD_MAX:
        click.echo(f"The machine's load is {load:.1f}.  Other programs spoil the figures.")
    from bench.plots import draw

    figures = measure(STEPS, ROOT / "build" / "figures" / commit, commit)
    draw(figures, PAGE.parent)
    write_figures(figures, FIGURES)
    write_pages(figures)
    click.echo(f"The pages and plots have {len(figures)} figures of {commit}.")


if __name__ == "__main__":
    main()
