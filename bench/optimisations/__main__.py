"""`python -m bench.optimisations [NAME ...]`: each switch of DSDB_DISABLE off and on.

    without  with │ with  without │ without  with │ …        both sides stay alive, and only one works at a time

The speed of a machine varies, so each round gives one ratio of two short batches, and the result is the median of these.  Its interval
covers the noise between rounds, but not lasting differences between two processes.  `--control` shows those.
"""

import math
import statistics
from collections.abc import Sequence
from contextlib import ExitStack

import click

from bench.optimisations.cases import CASES
from bench.sides.port import end_servers_on_sigterm

GAIN_MIN = 1.1
"""An optimisation must improve its figure by this factor."""
CONFIDENCE = 0.95


def interval_of_median(values: Sequence[float]) -> tuple[float, float]:
    """Return the confidence interval of the sign test.  For few values, that is their whole range."""
    ordered, count, outside = sorted(values), len(values), 0
    while 2 * sum(math.comb(count, below) for below in range(outside + 2)) / 2**count <= 1 - CONFIDENCE:
        outside += 1
    return ordered[outside], ordered[-1 - outside]


def measure_pairs(name: str, rounds: int, *, is_control: bool) -> list[tuple[float, float]]:
    """Return the figure of each round, without the optimisation and with it."""
    with ExitStack() as stack:
        without, with_it = (CASES[name].start(stack, disabled) for disabled in ("" if is_control else name, ""))
        pairs = []
        for number in range(rounds):
            figures = {side: side() for side in ((with_it, without) if number % 2 else (without, with_it))}
            pairs.append((figures[without], figures[with_it]))
        return pairs


def describe(name: str, pairs: Sequence[tuple[float, float]]) -> str:
    """Return the medians of both sides, their ratio with its spread, and the verdict."""
    ratios = [without / with_it for without, with_it in pairs]
    without, with_it = map(statistics.median, zip(*pairs))
    low, high = interval_of_median(ratios)
    verdict = "gains a tenth or more" if low >= GAIN_MIN else "gains less than a tenth" if high < GAIN_MIN else "inconclusive"
    return (
        f"{name}: {CASES[name].figure}: {without:.4g} without, {with_it:.4g} with\n"
        f"    {statistics.median(ratios):.2f}× ({low:.2f} to {high:.2f}): {verdict}; "
        f"{len(ratios)} rounds from {min(ratios):.2f} to {max(ratios):.2f}"
    )


@click.command()
@click.argument("names", nargs=-1, type=click.Choice(list(map(str, CASES))))
@click.option("--rounds", type=click.IntRange(min=1), help="Instead of each case's own number.")
@click.option("--control", "is_control", is_flag=True, help="Leave the optimisation on for both sides, so that the ratio should be 1.")
def main(names: tuple[str, ...], rounds: int | None, is_control: bool) -> None:
    """Measure one figure for each optimisation, without it and with it."""
    end_servers_on_sigterm()
    for name in names or CASES:
        click.echo(describe(name, measure_pairs(name, rounds or CASES[name].rounds, is_control=is_control)))


if __name__ == "__main__":
    main()
