"""`make explore`: inject each fault at each step of each long operation.

\b
    python -m tests.sim.explorer                                 a whole pass
    python -m tests.sim.explorer 'create index' --list           the cases of an operation
    python -m tests.sim.explorer 'create index / sync / pause'   the cases whose operation, step and fault contain these texts
"""

import gc
import logging
import random
import re
import time
import traceback
from collections import Counter
from collections.abc import Sequence

import click
import trio

from tests.sim.explorer.cases import Case, StepNotReached, run_case
from tests.sim.explorer.choice import chosen_cases

CASES_PER_COLLECTION = 8
"""Garbage is collected only between cases, because it would take a tenth of the time."""


class _TimedFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return f"{trio.current_time() if trio.lowlevel.in_trio_run() else 0:8.3f} {super().format(record)}"


@click.command(help=__doc__)
@click.argument("patterns", nargs=-1)
@click.option("--list", "lists", is_flag=True, help="Print the cases, and run none.")
@click.option("--all-steps", is_flag=True, help="Do not sample the steps that repeat.")
@click.option("--share", default="1/1", metavar="K/N", help="Run the Kth of each N cases, so that several processes make a pass.")
@click.option("--minutes", type=float, help="Run cases in a random order, for so long.")
@click.option("--seed", type=int, help="Of that order.")
@click.option("--verbose", is_flag=True, help="Print the nodes' logs and the tracebacks.")
def main(
    patterns: tuple[str, ...], lists: bool, all_steps: bool, share: str, minutes: float | None, seed: int | None, verbose: bool
) -> None:
    log = logging.getLogger("dsdb")
    log.propagate = False
    cases = list(chosen_cases(patterns, samples=not all_steps))
    if (found := re.fullmatch(r"(\d+)/(\d+)", share)) is None or not cases:
        raise click.UsageError("--share must have the form K/N" if cases else "no case has such a name; see --list")
    cases = cases[int(found[1]) - 1 :: int(found[2])]
    if lists:
        click.echo("\n".join(map(str, cases)))
        return
    if verbose:
        log.addHandler(handler := logging.StreamHandler())
        handler.setFormatter(_TimedFormatter())
        log.setLevel(logging.INFO)
    if minutes is not None:
        random.Random(seed).shuffle(cases)
    raise SystemExit(_explore(cases, time.monotonic() + 60 * (minutes or float("inf")), verbose))


def _explore(cases: Sequence[Case], deadline: float, verbose: bool) -> bool:
    """Run cases, and print those that fail.  Return whether any has."""
    outcomes: Counter[str] = Counter()
    slowest = (0.0, "")
    gc.collect()
    gc.freeze()
    gc.disable()
    for number, case in enumerate(cases):
        if time.monotonic() > deadline:
            break
        try:
            slowest = max(slowest, (run_case(case), str(case)))
            outcomes["passed"] += 1
        except StepNotReached:
            outcomes["did not reach their step"] += 1
            click.echo(f"not reached: '{case}'")
        except Exception as error:
            outcomes["failed"] += 1
            click.echo(f"failed: '{case}'\n    {traceback.format_exc() if verbose else repr(error)}")
        if number % CASES_PER_COLLECTION == 0:
            gc.collect()
    click.echo(f"{outcomes.total()} cases: {', '.join(f'{count} {name}' for name, count in outcomes.most_common())}")
    click.echo(f"All nodes served again within {slowest[0]:.1f} s; the slowest case was '{slowest[1]}'")
    return outcomes["passed"] < outcomes.total()


if __name__ == "__main__":
    main()
