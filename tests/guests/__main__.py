"""`python -m tests.guests`: uses dsdb before, after and beside other libraries and settings, in generated orders.

Each seed runs in a new process, and again without dsdb's steps; odd seeds have the compiled sqlglot.  dsdb must give its usual results.
The libraries must give the same results in both processes, and their modules and the settings of the process must be the same.
"""

import sys
import tempfile
import time
from pathlib import Path

import click

from dsdb.cli.processes import NodeProcess
from tests.clients.install import find_compiled_sqlglot
from tests.guests.comparison import faults, steps_of
from tests.released.sources import source_of

SHOWN_MAX = 4
"""Faults that are printed for one seed."""


@click.command(help=__doc__)
@click.option("--minutes", type=float, default=5, show_default=True, help="With 0, only the first seed runs.")
@click.option("--seed", "first", type=int, default=0, show_default=True)
@click.option("--release", help="The commit of a release that is the guest, instead of this tree.")
def main(minutes: float, first: int, release: str | None) -> None:
    if (compiled := find_compiled_sqlglot(installs=True)) is None:
        click.echo("pip cannot install sqlglotc")
        sys.exit(2)
    path = [source_of(release)] if release else []
    end, seed, findings = time.monotonic() + 60 * minutes, first, 0
    with tempfile.TemporaryDirectory() as folder:
        node = NodeProcess(Path(folder) / "store").start()
        try:
            while seed == first or time.monotonic() < end:
                steps = steps_of(seed)
                if found := faults(steps, f"dsdb://{node.address}", [*path, compiled] if seed % 2 else path):
                    findings += 1
                    click.echo("\n    ".join([str(steps), *found[:SHOWN_MAX], f"python -m tests.guests --minutes 0 --seed {seed}"]))
                seed += 1
        finally:
            node.terminate()
    click.echo(f"{seed - first} seeds, {findings} findings")
    sys.exit(1 if findings else 0)


if __name__ == "__main__":
    main()
