"""`python -m tests.peaks`: runs statements and jobs on a table, and on one of four times its size.  A node's peak memory must not grow.

A seed is a case on wide, skewed or narrow rows.  With NAMES, these cases run once.  A statement that fails is a finding too.
"""

import itertools
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

import click

from tests.peaks.cases import CASES, SHAPES
from tests.peaks.measure import ROOT, Peaks

CASES_PER_CLUSTER = 25
"""Dropped tables keep their disk, so new nodes take over after so many."""


@click.command(help=__doc__)
@click.argument("names", nargs=-1, type=click.Choice(list(CASES)), metavar="[NAMES]...")
@click.option("--minutes", type=float, default=5, show_default=True, help="With 0, only the first seed runs.")
@click.option("--seed", "first", type=int, default=0, show_default=True)
@click.option("--shape", "shapes", type=click.Choice(list(SHAPES)), multiple=True, help="By default all.")
@click.option("--mebibytes", type=int, default=8, show_default=True, help="Of the smaller table.")
@click.option("--nodes", type=int, default=1, show_default=True)
@click.option("--source", type=click.Path(exists=True, path_type=Path), default=ROOT, help="Another tree, whose code the nodes run.")
def main(names: tuple[str, ...], minutes: float, first: int, shapes: tuple[str, ...], mebibytes: int, nodes: int, source: Path) -> None:
    pairs, end = list(itertools.product(shapes or SHAPES, names or CASES)), time.monotonic() + 60 * minutes
    seeds = itertools.takewhile(lambda seed: names or seed == first or time.monotonic() < end, range(first, first + len(pairs)))
    count = findings = 0
    for next_seed in seeds:
        with tempfile.TemporaryDirectory(prefix="dsdb-peaks-") as folder, closing(Peaks(Path(folder), mebibytes, nodes, source)) as peaks:
            for seed in itertools.chain([next_seed], itertools.islice(seeds, CASES_PER_CLUSTER - 1)):
                shape, name = pairs[seed % len(pairs)]
                is_fault, text = peaks.check(name, shape)
                count, findings = count + 1, findings + is_fault
                click.echo(f"{name}, {shape}: {text}" + f"\n    FAULT: python -m tests.peaks '{name}' --shape {shape}" * is_fault)
    click.echo(f"{count} seeds, {findings} findings")
    sys.exit(1 if findings else 0)


if __name__ == "__main__":
    main()
