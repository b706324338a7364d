"""How long does planning take?  `python -m bench.planning [--rounds 20]` plans the 22 queries of TPC-H in one process, without a cluster.

Each text is parsed and planned once as new, and once with the planner's caches filled.

Goals: 5 ms on average for a new text, 0.3 ms for a cached one.
"""

import gc
import os
import statistics
import time
from collections.abc import Callable
from functools import partial

import click

from bench.table import keep
from bench.tpch_queries import TABLES, queries
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.create_table import CreateTable
from dsdb.sql.bind.statements.bound_statement import bind_statement
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE, FIRST_DATABASE_ID, DatabaseDescriptor
from dsdb.sql.execute.connection.session_state import SessionState
from dsdb.sql.execute.statements.planning import StatementPlanner
from dsdb.sql.parse.parser import parse_statements

NEW_GOAL_MS = 5.0
SEEN_GOAL_MS = 0.3
KEPT_ROUNDS_MIN = 20
"""Figures of fewer rounds do not go into the table."""


def catalog_of_tables() -> Catalog:
    """Return a catalogue with TPC-H's tables."""
    databases = [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name=DEFAULT_DATABASE)]
    binder = StatementBinder(Catalog(1, databases, (), ()), SessionState(), (), 0)
    tables = []
    for number, (name, columns) in enumerate(TABLES.items(), start=FIRST_DATABASE_ID + 1):
        [statement] = parse_statements(f"CREATE TABLE {name} ({columns})")
        bound = bind_statement(statement, binder)
        assert isinstance(bound, CreateTable)
        tables.append(bound.definition.descriptor(number, FIRST_DATABASE_ID, ()))
    return Catalog(1, databases, tables, ())


def _milliseconds(work: Callable[[], object], rounds: int) -> float:
    """Return the shortest of several runs: other load can only add time."""
    taken = []
    for _ in range(rounds):
        begun = time.perf_counter()
        work()
        taken.append(time.perf_counter() - begun)
    return min(taken) * 1_000


@click.command()
@click.option("--rounds", default=20, show_default=True)
def main(rounds: int) -> None:
    """Measure, and print a line per query."""
    catalog, session = catalog_of_tables(), SessionState()
    gc.freeze()  # as a node does after its start

    def plan(text: str, planner: StatementPlanner | None = None) -> None:
        planner = planner or StatementPlanner()
        [statement] = planner.prepare(text)
        planner.plan(session, statement, (), catalog)

    new, seen = [], []
    click.echo("query   parse    new   seen   (ms)")
    for number, text in queries(1.0).items():
        parse = _milliseconds(partial(parse_statements, text), rounds)
        new.append(_milliseconds(partial(plan, text), rounds))
        planner = StatementPlanner()
        plan(text, planner)
        seen.append(_milliseconds(partial(plan, text, planner), rounds))
        click.echo(f"{number:5} {parse:7.2f} {new[-1]:6.2f} {seen[-1]:6.3f}")
    mean, worst = statistics.mean(new), max(new)
    click.echo(f"new:  {mean:.1f} ms on average, {worst:.1f} at most (goal {NEW_GOAL_MS:g})")
    click.echo(f"seen: {max(seen):.3f} ms at most (goal {SEEN_GOAL_MS:g}), load {os.getloadavg()[0]:.1f}")
    if rounds >= KEPT_ROUNDS_MIN:
        keep("plan of a new query", f"{mean:.1f} ms", f"goal {NEW_GOAL_MS:g} ms")


if __name__ == "__main__":
    main()
