"""`python -m tests.differential.cliffs`: search for statements that cost dsdb far more than PostgreSQL.

    the applications' statements, then one generated statement for each seed ─▶ both databases ─▶ answers, costs ─▶ shrink ─▶ kinds

A cliff takes over ten times PostgreSQL's processor time, and over 20 ms.  Another answer, an error and a timeout are faults too.
With `--measure rows` a cliff reads over ten times PostgreSQL's rows, and over 1,000.  Then only a timeout depends on the machine's speed.
"""

import itertools
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

import click

from bench.everyday import ordinary, recording, shop
from bench.everyday.replay import Statement
from bench.everyday.skewed import ROWS_MIN, Skewed
from bench.sides.port import end_servers_on_sigterm
from tests.differential.cliffs.databases import INVALID, Databases, Measure, Verdict, bound
from tests.differential.cliffs.findings import Finding, generated, shrunk, summary
from tests.differential.cliffs.relations import Schema
from tests.differential.postgres import NoPostgresError

APPLICATION_RUNS = 2
SHOP_ROWS = 200_000
"""With so many events, the shop has its usual size."""
COST_PER_EVENT = 0.5
"""Bounds the cost that PostgreSQL expects of a generated statement, to that of some scans."""


@click.command()
@click.option("--minutes", type=click.FloatRange(min=0), default=1.0, show_default=True, help="How long to generate statements.")
@click.option("--count", type=click.IntRange(min=0), help="Generate so many statements, however long they take.")
@click.option("--seed", type=int, help="Of the first statement; the next ones have the following seeds.  [default: random]")
@click.option("--rows", type=click.IntRange(min=ROWS_MIN), default=300_000, show_default=True, help="Of the largest table.")
@click.option(
    "--measure", type=click.Choice([each.value for each in Measure]), default="time", show_default=True, help="What a cliff costs."
)
@click.option("--store", type=click.Path(file_okay=False, path_type=Path), help="Keep dsdb's rows in this folder, for the next search.")
@click.option("--replay", type=int, multiple=True, metavar="SEED", help="Only the statement of this seed; may be repeated.")
@click.option("--sql", multiple=True, help="Only this statement, with parameters as ?{literal}; may be repeated.")
@click.option("--only", multiple=True, metavar="NAME", help="Only the applications' operations whose names contain this; may be repeated.")
@click.option("--no-applications", is_flag=True, help="Leave out the statements of bench.everyday.")
@click.option("--no-analyze", is_flag=True, help="Do not run ANALYZE on dsdb after the load.")
@click.option("--timeout", type=click.IntRange(min=1), default=5, show_default=True, help="Seconds that a statement may take.")
@click.option("--plans", is_flag=True, help="Print both plans of each finding, and of each statement that is asked for.")
def main(
    minutes: float,
    count: int | None,
    seed: int | None,
    rows: int,
    measure: str,
    store: Path | None,
    replay: tuple[int, ...],
    sql: tuple[str, ...],
    only: tuple[str, ...],
    no_applications: bool,
    no_analyze: bool,
    timeout: int,
    plans: bool,
) -> None:
    """Compare the answers of dsdb and PostgreSQL, and their costs.  Fails if it finds a fault."""
    is_chosen, names = bool(replay or sql or only), [*recording.NAMES, *ordinary.NAMES]
    names = [name for name in names if any(part in name for part in only)] if is_chosen or no_applications else names
    if only and not names:
        raise click.BadParameter("no operation has such a name", param_hint="--only")
    end_servers_on_sigterm()
    with ExitStack() as stack:
        try:
            databases = Databases(stack, Measure(measure), store and store / f"{rows}{'-not-analyzed' * no_analyze}")
            search = Search(databases, Skewed(rows), shows_all=is_chosen, shows_plans=plans)
        except NoPostgresError as error:
            raise click.ClickException(str(error)) from error
        for name, statement in search.load(names, timeout, analyzes=not no_analyze):
            search.check_given(f"--only '{name}'", name, f"{' '.join(statement.sql.split())}  -- {statement.parameters}", statement)
        for text in sql:
            search.check_given("--sql", "given", text, bound(text))
        for each in replay if is_chosen else _seeds(seed, count, minutes):
            search.check_seed(each)
    if search.findings and not is_chosen:
        click.echo("\n".join(["", "---- By kind ----", "", *summary(search.findings)]))
    click.echo(search.totals())
    raise SystemExit(bool(search.findings) or (is_chosen and search.outcomes[INVALID] > 0))


def _seeds(first: int | None, count: int | None, minutes: float) -> Iterator[int]:
    first, deadline = random.randrange(10**9) if first is None else first, time.monotonic() + 60 * minutes
    click.echo(f"Generating statements from --seed {first}")
    if count is not None:
        return iter(range(first, first + count))
    return itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(first))


class Search:
    """Checks statements, and prints the first finding of each kind.  shows_all: print every statement."""

    def __init__(self, databases: Databases, data: Skewed, *, shows_all: bool, shows_plans: bool) -> None:
        self._databases, self._data, self._schema = databases, data, Schema(data)
        self._shows_all, self._shows_plans = shows_all, shows_plans
        self.findings: list[Finding] = []
        self.outcomes: Counter[str] = Counter()
        """Statements by their fault, or by the reason for leaving them out."""

    def load(self, names: Sequence[str], timeout_s: int, *, analyzes: bool) -> list[tuple[str, Statement]]:
        """Fill the tables, and return the statements of some operations."""
        begun, databases, runs = time.monotonic(), self._databases, {}
        if of_orms := [name for name in names if name in recording.NAMES]:
            sizes = shop.sizes_of(self._data.events / SHOP_ROWS)
            script = recording.shop_script(databases.postgres_url, sizes)
            databases.load(script if analyzes else script[:-1], only_postgres=() if analyzes else script[-1:])
            runs |= recording.record(databases.postgres_url, of_orms, sizes, APPLICATION_RUNS)
        runs |= {name: ordinary.runs(name, self._data, APPLICATION_RUNS) for name in names if name in ordinary.NAMES}
        databases.load(self._data.script(analyzes=analyzes), only_postgres=() if analyzes else ["VACUUM ANALYZE"])
        databases.connect(COST_PER_EVENT * self._data.events, timeout_s)
        click.echo(f"Loaded {self._data.events:,} events in {time.monotonic() - begun:.0f} s")
        return [(name, statement) for name, found in runs.items() for run in found for statement in run]

    def check_given(self, origin: str, name: str, text: str, statement: Statement) -> None:
        """Check a statement that cannot be shrunk."""
        verdict = self._databases.compare(statement, is_any_size=True)
        self._note(Finding(origin, text, statement, verdict, (name,)))

    def check_seed(self, seed: int) -> None:
        """Check a generated statement."""
        text = generated(self._schema, seed).text
        finding = Finding(f"--replay {seed}", text, bound(text), self._databases.compare(bound(text)), ("as generated",))
        if finding.verdict.fault:
            if self._shows_all:
                click.echo(finding)
            finding = shrunk(self._databases, self._schema, seed, finding.verdict)
        self._note(finding)

    def _note(self, finding: Finding) -> None:
        verdict = finding.verdict
        self.outcomes[verdict.fault or verdict.skipped or "good"] += 1
        is_new = verdict.fault and all(finding.kind != other.kind for other in self.findings)
        self.findings += [finding] if verdict.fault else []
        if is_new or self._shows_all or verdict.skipped == INVALID:
            click.echo(finding._replace(verdict=Verdict(verdict.fault or verdict.skipped or "good", verdict.detail)))
            for line in self._databases.plans(finding.statement) if self._shows_plans and not verdict.skipped else ():
                click.echo(f"    {line}")

    def totals(self) -> str:
        """Return the last line."""
        outcomes = ", ".join(f"{count} {outcome}" for outcome, count in self.outcomes.most_common())
        return f"{self.outcomes.total()} statements: {outcomes}; {len({finding.kind for finding in self.findings})} kinds of faults"


if __name__ == "__main__":
    main()
