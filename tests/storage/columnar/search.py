"""`python -m tests.storage.columnar.search`: runs the seeded tests of columnar blocks with further seeds.

Whatever was folded, merged or collected, every way to read must return what a plain list of versions does.
"""

import sys
import time
import traceback

import click
import pytest

from tests.storage.columnar.twin_merges import compare_cut_merges, compare_reads_of_block_intents
from tests.storage.columnar.version_model import KINDS, compare_reads_of_large_values, compare_reads_over_runs, small_limits
from tests.txn.changed_blocks import compare_random_transactions


def run_seed(seed: int) -> None:
    """Raises the error of the first comparison that fails."""
    with small_limits(), pytest.MonkeyPatch.context() as patch:
        for kind in KINDS:
            compare_reads_over_runs(seed, kind, detaches=False)
        compare_reads_of_large_values(seed, patch)
    for compare in (compare_cut_merges, compare_reads_of_block_intents):
        with pytest.MonkeyPatch.context() as patch:
            compare(seed, patch)
    compare_random_transactions(seed)


@click.command(help=__doc__)
@click.option("--minutes", type=float, default=5, show_default=True, help="With 0, only the first seed runs.")
@click.option("--seed", "first", type=int, default=0, show_default=True)
def main(minutes: float, first: int) -> None:
    end, seed, findings = time.monotonic() + 60 * minutes, first, 0
    while seed == first or time.monotonic() < end:
        try:
            run_seed(seed)
        except Exception, pytest.fail.Exception:
            findings += 1
            click.echo(f"{traceback.format_exc()}    python -m tests.storage.columnar.search --minutes 0 --seed {seed}")
        seed += 1
    click.echo(f"{seed - first} seeds, {findings} findings")
    sys.exit(1 if findings else 0)


if __name__ == "__main__":
    main()
