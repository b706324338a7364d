"""`make lives`: generated lives of a database, beside PostgreSQL.  docs/internals/testing.md says how to read and extend them.

python -m tests.lives --minutes 60 --seed 1                 stop at the first fault, and shorten its script
python -m tests.lives --release 86c58855 --keep-going       nodes of that commit; list all faults, grouped
python -m tests.lives --replay FILE                         run a script
"""

import collections
import itertools
import random
import sys
import time
from pathlib import Path

import click
from hypothesis.internal.conjecture import providers

from tests import forked
from tests.differential.postgres import NoPostgresError
from tests.lives.draw import KINDS
from tests.lives.life import Finding
from tests.lives.machine import Counts, live
from tests.lives.script import parse_script
from tests.lives.servers import Servers, run_servers
from tests.lives.shrink import replay, shrink


def print_finding(finding: Finding, heading: str, *, with_script: bool = True) -> None:
    """Print a finding so that the text is a script."""
    lines = [f"# FAULT {finding.title}", f"# {heading}", *(f"#   {line}" for line in finding.detail.splitlines())]
    click.echo("\n".join((*lines, *map(str, finding.script if with_script else finding.script[-1:]), "")))


def print_counts(counts: Counts) -> None:
    for name in sorted({*counts, *(kind.name for kind in KINDS.values())}):
        outcomes = "  ".join(f"{outcome} {count}" for outcome, count in counts[name].most_common())
        click.echo(f"{name:36}{counts[name].total():7}  {outcomes}{'' if counts[name]['ok'] else '  NEVER SUCCEEDED'}")


def search(servers: Servers, first: int, minutes: float, *, keeps_going: bool, shrink_s: float, scripts: Path | None) -> bool:
    """Run one life after another, and return whether all were free of faults."""
    counts: Counts = collections.defaultdict(collections.Counter)
    seeds: dict[str, list[int]] = {}
    began, lives, steps = time.monotonic(), 0, 0
    try:
        for seed in itertools.count(first):
            life = live(servers, seed, counts, stops_at_fault=not keeps_going)
            lives, steps = lives + 1, steps + len(life.script)
            for finding in life.findings:
                seeds.setdefault(finding.title, []).append(seed)
                if len(seeds[finding.title]) == 1:
                    short = shrink(servers, finding, life.outcomes, shrink_s)
                    print_finding(short, f"seed {seed}, step {len(finding.script)}", with_script=scripts is None)
                    if scripts is not None:
                        scripts.mkdir(parents=True, exist_ok=True)
                        (scripts / f"{seed}-{len(finding.script)}.life").write_text("".join(f"{step}\n" for step in short.script))
            if time.monotonic() - began >= minutes * 60 or (seeds and not keeps_going):
                break
    except KeyboardInterrupt:
        click.echo("interrupted")
    print_counts(counts)
    for title, found in sorted(seeds.items()):
        click.echo(f"FAULT {len(found):4} times, first with seed {found[0]}: {title}")
    click.echo(
        f"{(time.monotonic() - began) / 60:.1f} minutes, {lives} lives from seed {first}, {steps} steps, {len(seeds)} kinds of faults"
    )
    return not seeds


@click.command()
@click.option("--minutes", default=5.0, show_default=True, help="Begin new lives for so long; 0: one life.")
@click.option("--seed", type=int, help="Seed of the first life; the others count on.  Default: any.")
@click.option("--release", help="Run the nodes from the code of this commit.")
@click.option("--keep-going", is_flag=True, help="Go on after a fault, and group the findings.")
@click.option("--shrink", "shrink_s", type=float, help="Seconds for shortening each script.  Default: 180, or 0 with --keep-going.")
@click.option(
    "--scripts", type=click.Path(path_type=Path), help="Write the scripts of faults into this directory instead of printing them."
)
@click.option("--replay", "files", type=click.Path(exists=True, path_type=Path), multiple=True, help="Run this script instead.")
def main(
    minutes: float, seed: int | None, release: str | None, keep_going: bool, shrink_s: float | None, scripts: Path | None, files: list[Path]
) -> None:
    """Compare generated lives of a database with PostgreSQL.  Exit codes: 0, 1 faults found, 2 no PostgreSQL."""
    forked.install()
    # Hypothesis also draws constants from loaded modules.  Then a seed would mean another life after any change of dsdb.
    providers._get_local_constants = providers.Constants
    is_well = True
    try:
        with run_servers(release) as servers:
            for file in files:
                life = replay(servers, parse_script(file.read_text()))
                click.echo(f"{file}: {len(life.script)} steps, {len(life.findings)} faults")
                for finding in life.findings[-1:] if shrink_s else life.findings:
                    print_finding(shrink(servers, finding, life.outcomes, shrink_s or 0), str(file), with_script=bool(shrink_s))
                is_well &= not life.findings
            if not files:
                first = random.randrange(1_000_000) if seed is None else seed
                shrink_s = (0 if keep_going else 180) if shrink_s is None else shrink_s
                is_well = search(servers, first, minutes, keeps_going=keep_going, shrink_s=shrink_s, scripts=scripts)
    except NoPostgresError as error:
        click.echo(f"lives need PostgreSQL: {error}", err=True)
        sys.exit(2)
    sys.exit(0 if is_well else 1)


if __name__ == "__main__":
    main()
