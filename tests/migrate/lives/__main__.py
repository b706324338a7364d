"""`make moves`: generated lives of a move from PostgreSQL to dsdb and back, driven through `dsdb migrate`.

    traits of a database (`kinds`) ▸ --check ▸ the first run ▸ steps ▸ --switch ▸ steps ▸ --switch-back ▸ … ▸ --finish or --give-up

An application writes all the time (`writer`).  The user does only what the command tells (`life`).  It is a fault if
- the first run fails although the check has passed, or the check has not named what later blocks the way back;
- a refusal names no next step, or the next steps lead to no switch;
- after a switch an acknowledged row is missing, or rows, sequences, roles or rights differ, or the way back does not deliver;
- the rows of a new partition do not arrive without any command, though its table has a primary key;
- a statement of the application fails, except for a lost or read-only session during a switch or a restart;
- writes pause for longer than --pause-limit.

A seed repeats the traits and the steps, but not how the processes interleave.
"""

import contextlib
import itertools
import random
import sys
import time
from pathlib import Path

import click

from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.migrate.command import PAUSE_LIMIT_S
from tests.clients.install import NEWER_VARIABLE, find_newer
from tests.differential.postgres import find_programs
from tests.migrate.lives.kinds import live, plan_of
from tests.migrate.lives.life import FaultError
from tests.migrate.lives.servers import Servers


@click.command()
@click.option("--minutes", type=click.FloatRange(min=0), default=10.0, show_default=True, help="No life begins later; 0 for one life.")
@click.option("--seed", type=int, help="Of the first life.  [default: a random one]")
@click.option(
    "--postgres",
    "folders",
    multiple=True,
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help=f"The folder of a version's initdb.  [default: the installed one, and 18 from {NEWER_VARIABLE} or conda-forge]",
)
@click.option("--plan", "plans", multiple=True, help="In place of generated lives: one with these traits and steps, separated by blanks.")
@click.option("--nodes", type=click.IntRange(min=1), default=1, show_default=True)
@click.option("--pause-limit", type=click.FloatRange(min=0), default=PAUSE_LIMIT_S, show_default=True)
@click.option("--verbose", is_flag=True, help="Print each step and each answer of the command.")
def main(
    minutes: float, seed: int | None, folders: tuple[Path, ...], plans: tuple[str, ...], nodes: int, pause_limit: float, verbose: bool
) -> None:
    """Search for faults of `dsdb migrate`."""
    end_servers_on_sigterm()
    folders = folders or tuple(filter(None, [find_programs(), find_newer(installs=True)]))
    first, end, faults = random.randrange(10**6) if seed is None else seed, time.monotonic() + 60 * minutes, 0
    with contextlib.closing(Servers(nodes)) as servers:
        for count in itertools.count(1):
            seed, began = first + count - 1, time.monotonic()
            folder, plan = folders[seed % len(folders)], plans[count - 1].split() if plans else plan_of(seed)
            click.echo(f"seed {seed}, {folder}: {' '.join(plan)}")
            try:
                live(servers, folder, seed, plan, pause_limit_s=pause_limit, say=click.echo if verbose else lambda _: None)
                click.echo(f"  passed in {time.monotonic() - began:.0f} s")
            except FaultError as error:
                click.echo(f"FAULT with --seed {seed} --minutes 0 --postgres {folder}: {error}")
                faults += 1
                servers.close()  # the life has left its databases
            if count == len(plans) if plans else time.monotonic() > end:
                break
    click.echo(f"{count} lives, {faults} with a fault")
    sys.exit(1 if faults else 0)


if __name__ == "__main__":
    main()
