"""`python -m tests.storage.columnar.search`: runs the seeded tests of columnar blocks with further seeds.

Whatever was folded, merged or collected, every way to read must return what a plain list of versions does.
"""

import sys
import time
import traceback

import click
import pytest

from tests.storage.columnar import test_columnar_model as reads
from tests.storage.columnar import test_merge_changes as merges
from tests.txn import test_block_changes as transactions


def run_seed(seed: int) -> None:
    """Raises the error of the first test that fails."""
    with reads.small_limits(), pytest.MonkeyPatch.context() as patch:
        for kind in reads.KINDS:
            reads.test_reads_over_runs_agree_with_a_plain_list_of_versions(seed, kind)
        reads.test_reads_of_large_values_agree_with_a_plain_list_of_versions(seed, patch)
    with pytest.MonkeyPatch.context() as patch:
        merges.test_a_merge_that_is_cut_and_repeated_writes_the_versions_of_single_puts(seed, patch)
    merges.test_the_rows_of_block_intents_are_read_as_single_intents(seed)
    transactions.test_transactions_and_reads_of_the_past_see_what_single_writes_would_give(seed)


@click.command(help=__doc__)
@click.option("--minutes", type=float, default=5, show_default=True, help="With 0, only the first seed runs.")
@click.option("--seed", "first", type=int, default=0, show_default=True)
def main(minutes: float, first: int) -> None:
    end, seed, findings = time.monotonic() + 60 * minutes, first, 0
    while seed == first or time.monotonic() < end:
        try:
            run_seed(seed)
        except (Exception, pytest.fail.Exception):
            findings += 1
            click.echo(f"{traceback.format_exc()}    python -m tests.storage.columnar.search --minutes 0 --seed {seed}")
        seed += 1
    click.echo(f"{seed - first} seeds, {findings} findings")
    sys.exit(1 if findings else 0)


if __name__ == "__main__":
    main()
