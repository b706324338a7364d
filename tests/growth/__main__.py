"""`python -m tests.growth`: nests functions, operators, casts and special forms 40 deep in each argument.

A seed nests one form directly, or through sub-queries, WITH, LATERAL, views or functions in SQL.  On both executors the SQL for DuckDB
and the generated code must grow linearly, the statement must end without an error of depth, and the answers must be equal.
"""

import random
import sys
import time
from contextlib import closing

import click

from tests.growth.forms import WAYS, Form, registered_forms, special_forms
from tests.growth.measure import Checker


def case_of(seed: int) -> tuple[Form, str]:
    """Return a form and a way.  Consecutive seeds go through all forms, and every fourth takes a special one."""
    forms, at = (registered_forms(), seed - seed // 4) if seed % 4 else (special_forms(), seed // 4)
    return forms[at % len(forms)], random.Random(seed).choice([*WAYS, *["output", "condition"] * 6])


@click.command(help=__doc__)
@click.option("--minutes", type=float, default=5, show_default=True, help="With 0, only the first seed runs.")
@click.option("--seed", "first", type=int, default=0, show_default=True)
def main(minutes: float, first: int) -> None:
    end, seed, findings = time.monotonic() + 60 * minutes, first, 0
    with closing(Checker()) as checker:
        while seed == first or time.monotonic() < end:
            form, way = case_of(seed)
            if (fault := checker.fault(form, way)) is not None:
                findings += 1
                click.echo(f"{form.sql} of {form.code}, {way}: {fault}\n    python -m tests.growth --minutes 0 --seed {seed}")
            seed += 1
    click.echo(f"{seed - first} seeds, {findings} findings")
    sys.exit(1 if findings else 0)


if __name__ == "__main__":
    main()
