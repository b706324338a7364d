"""`make concurrent-lives`: migrations beside writers, readers, dumps, backups and feeds.  docs/internals/testing.md says what is checked.

python -m tests.lives.concurrent --minutes 60 --seed 1               stop at the first life with a fault
python -m tests.lives.concurrent --release b55d6884 --keep-going     nodes of that commit; list all faults, grouped
python -m tests.lives.concurrent --on-postgres                       check the checker: PostgreSQL must pass
"""

import collections
import itertools
import random
import sys
import textwrap
import time
from typing import Any

import click

from tests import forked
from tests.differential.postgres import NoPostgresError
from tests.lives.concurrent.run import MIGRATIONS, ROWS, live
from tests.lives.servers import NODES, Servers, run_servers

MODES = ("postgres", "strict")


def search(servers: Servers, first: int, minutes: float, mode: str | None, *, keeps_going: bool, **options: Any) -> bool:
    """Run one life after another, and return whether all were free of faults."""
    counts: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
    seeds: dict[str, list[int]] = {}
    began = time.monotonic()
    for seed in itertools.count(first):
        life = live(servers, seed, mode or MODES[seed % 2], **options)
        for name, outcomes in life.counts.items():
            counts[f"{life.mode}: {name}"] += outcomes
        for finding in life.findings:
            title = f"{life.mode}: {finding.title}"
            if seed not in seeds.setdefault(title, []):
                seeds[title].append(seed)
                click.echo(f"FAULT with seed {seed} in {title}\n{textwrap.indent(finding.detail, '  ')}")
                click.echo(textwrap.indent(finding.migration, "    ") + "\n")
        if time.monotonic() - began >= minutes * 60 or (seeds and not keeps_going):
            break
    for name, outcomes in sorted(counts.items()):
        click.echo(f"{name:40}{outcomes.total():7}  " + "  ".join(f"{outcome} {count}" for outcome, count in outcomes.most_common()))
    for title, found in sorted(seeds.items()):
        click.echo(f"FAULT in {title}: seeds {', '.join(map(str, found))}")
    click.echo(f"{(time.monotonic() - began) / 60:.1f} minutes, {seed - first + 1} lives from seed {first}, {len(seeds)} kinds of faults")
    return not seeds


@click.command()
@click.option("--minutes", default=5.0, show_default=True, help="Begin new lives for so long; 0: one life.")
@click.option("--seed", type=int, help="Seed of the first life; the others count on.  Default: any.")
@click.option("--mode", type=click.Choice(MODES), help="The isolation mode.  Default: postgres for even seeds, strict for odd ones.")
@click.option("--nodes", type=click.IntRange(1), default=NODES, show_default=True)
@click.option("--release", help="Run the nodes from the code of this commit.")
@click.option(
    "--rows", type=click.IntRange(1), help=f"Rows of a large change, on nodes with real limits.  Default: {ROWS}, and tiny limits."
)
@click.option("--migrations", type=click.IntRange(1), default=MIGRATIONS, show_default=True, help="Migrations of a life.")
@click.option("--on-postgres", is_flag=True, help="Run the lives on PostgreSQL instead.")
@click.option("--keep-going", is_flag=True, help="Go on after a fault, and group the findings.")
def main(
    minutes: float,
    seed: int | None,
    mode: str | None,
    nodes: int,
    release: str | None,
    rows: int | None,
    migrations: int,
    on_postgres: bool,
    keep_going: bool,
) -> None:
    """Run migrations beside other clients, and check every acknowledged write.  Exit codes: 0, 1 faults found, 2 no PostgreSQL."""
    forked.install()
    first = random.randrange(1_000_000) if seed is None else seed
    options = {"is_on_postgres": on_postgres, "migrations": migrations, "rows": rows or ROWS}
    try:
        with run_servers(release, nodes=1 if on_postgres else nodes, has_small_sizes=rows is None) as servers:
            is_well = search(servers, first, minutes, "postgres" if on_postgres else mode, keeps_going=keep_going, **options)
    except NoPostgresError as error:
        click.echo(f"lives need PostgreSQL: {error}", err=True)
        sys.exit(2)
    sys.exit(0 if is_well else 1)


if __name__ == "__main__":
    main()
