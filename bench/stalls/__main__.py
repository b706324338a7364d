"""`python -m bench.stalls [CASE…]`: prints the stalls of each case.  The exit code is 1 if there is one, or if a case fails."""

import contextlib
import gc
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial

import click
import psycopg
import trio

import dsdb
from bench.disturbances import fill, schema
from bench.stalls.cases import CASES, CLUSTER_CASES
from bench.stalls.counted import LINES_PER_MS, CountedWatch
from bench.stalls.nodes import Nodes, Stall
from bench.stalls.timed import TimedWatch
from dsdb.env.garbage_collector import COLLECTOR
from dsdb.env.poller import Poller
from dsdb.sql.resources.sized_cache import cached_bytes, eviction_listeners
from dsdb.sql.statements.plan_cache import UNCOLLECTED_PARTS

AFTER_S = 0.3
"""Time for the clean-up of a case."""


def search(name: str, work: Callable[[], object], watch: TimedWatch | CountedWatch) -> bool:
    """Run a case, and print the longest stall of each place.  Return whether it is free of stalls and errors."""
    watch.stalls.clear()
    began_s, failure = time.process_time(), ""
    try:
        with watch.watching():
            work()
            time.sleep(AFTER_S)
    except (psycopg.Error, dsdb.Error, OSError) as error:
        failure = f"  failed: {error}"
    click.echo(f"{name}: {time.process_time() - began_s:.1f} s of processor time{failure}")
    places: dict[tuple[str, str], list[Stall]] = {}
    for stall in sorted(watch.stalls, reverse=True):
        places.setdefault((stall.unit, stall.place), []).append(stall)
    for (unit, place), stalls in places.items():
        click.echo(f"  {stalls[0].size:8,.0f} {unit} {len(stalls):4}×  {place}")
    return not places and not failure


@click.command()
@click.argument("names", nargs=-1, type=click.Choice([*CASES, *CLUSTER_CASES]))
@click.option("--rows", type=click.IntRange(min=2_000), default=200_000, show_default=True, help="All other sizes follow from it.")
@click.option("--limit", "limit_ms", default=5.0, show_default=True, help="Milliseconds from which work is a stall.")
@click.option("--counted", is_flag=True, help="Count lines in place of time, as the tests do.  That suits a busy machine.")
def main(names: Sequence[str], rows: int, limit_ms: float, counted: bool) -> None:
    """Search for work that holds the event loop or the interpreter's lock."""
    with contextlib.ExitStack() as stack:
        watch = CountedWatch(limit_ms * LINES_PER_MS) if counted else TimedWatch(limit_ms)

        def prepare(poller: Poller) -> None:
            watch.watch(poller)
            # As in `dsdb start`, once for the process.
            if not gc.isenabled():
                COLLECTOR.skipped_classes = UNCOLLECTED_PARTS
                eviction_listeners.append(COLLECTOR.note_evicted)
                trio.lowlevel.spawn_system_task(COLLECTOR.run, cached_bytes)

        gc.disable()
        nodes = Nodes(stack, prepare)
        database = nodes.database(rows)
        are_free = [search("load", partial(database.run, *schema(), *fill(rows)), watch)]
        for name in names or [*CASES, *CLUSTER_CASES]:
            if (case := CASES.get(name)) is None:
                are_free.append(search(name, partial(CLUSTER_CASES[name], nodes), watch))
                continue
            database.run(*case.before)
            are_free.append(search(name, partial(case.run, database), watch))
            database.run(*case.after, *(fill(rows) if case.spoils_table else ()))
    sys.exit(0 if all(are_free) else 1)


if __name__ == "__main__":
    main()
