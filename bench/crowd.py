"""`python -m bench.crowd`: 100 connections to one node run transactions of 20 small updates, which the node can finish.

With `statement_timeout = '500ms'` they must get no error, and without it their slowest statement should be about as fast as with
version 0.5, which has no admission control.  The versions take turns, because a machine's speed drifts.  The exit code is 1 if dsdb gives
errors and the other version does not.
"""

import itertools
import math
import statistics
import tempfile
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import click

from bench.everyday import tools
from bench.impatient_clients import COMMITTED, Clients
from bench.overload import ROWS, SETUP
from bench.sides.dsdb_cluster import DsdbSide
from bench.sides.port import end_servers_on_sigterm

VERSION_0_5 = "bc673a44"
WAYS = ("statement_timeout", "never")


class Round(NamedTuple):
    """One turn of one version."""

    rate: float
    slowest_s: float
    errors: Counter[str]


def run_round(url: str, way: str, connections: int, updates: int, timeout_s: float, seconds: float) -> Round:
    """Connect, and run transactions without pauses.  No two of them that run together share a row."""
    rows = itertools.cycle(range(ROWS))

    def transaction() -> list[str]:
        return ["BEGIN", *[f"UPDATE accounts SET balance = balance + 1 WHERE id = {next(rows)}" for _ in range(updates)], "COMMIT"]

    with closing(Clients([url], connections, transaction, way, timeout_s)) as clients:
        clients.connect()
        clients.take_slowest_s()
        outcomes = Counter(attempt.outcome for attempt in clients.offer(math.inf, seconds))
        return Round(outcomes.pop(COMMITTED, 0) / seconds, clients.take_slowest_s(), outcomes)


@click.command(context_settings={"show_default": True})
@click.option("--against", default=VERSION_0_5, help="A commit.")
@click.option("--connections", default=100)
@click.option("--updates", default=20, help="Of a transaction.")
@click.option("--timeout", "timeout_s", default=0.5, help="Of a statement, in seconds.")
@click.option("--seconds", default=5.0, help="Of a round.")
@click.option("--rounds", default=2, help="Of each version, with the timeout and without.")
def main(against: str, connections: int, updates: int, timeout_s: float, seconds: float, rounds: int) -> None:
    """Compare the errors and the slowest statements of two versions."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        directory, urls = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-"))), {}
        for commit in (against, None):
            side = stack.enter_context(closing(DsdbSide(directory, kv_rows=0, wide_rows=0, commit=commit, nodes=1)))
            side.start()
            urls[side.name] = url = f"postgresql://root@{side.nodes[0].address}/defaultdb"
            tools.execute(url, SETUP)
            run_round(url, "never", 8, updates, timeout_s, 1.0)
        found: dict[tuple[str, str], list[Round]] = {(way, name): [] for way in WAYS for name in urls}
        for _, (way, name) in itertools.product(range(rounds), found):
            found[way, name].append(run_round(urls[name], way, connections, updates, timeout_s, seconds))
    errors = {key: sum([each.errors for each in own], Counter[str]()) for key, own in found.items()}
    for (way, name), own in found.items():
        title = "no timeout" if way == "never" else f"statement_timeout of {timeout_s} s"
        rate, slowest_s = statistics.mean(each.rate for each in own), max(each.slowest_s for each in own)
        click.echo(f"{title}, {name}: {rate:.0f}/s, slowest statement {slowest_s:.2f} s, errors {dict(errors[way, name])}")
    if any(errors[way, "dsdb"] and not errors[way, against] for way in WAYS):
        raise click.ClickException(f"dsdb gives errors that {against} does not")


if __name__ == "__main__":
    main()
