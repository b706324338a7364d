"""Does the time of long statements grow with their length alone?  `python -m bench.long_statements [FORM…]`, one node in this process.

For each form that ORMs and loaders send, the bench prints the processor time with some rows and with four times as many.

Goals: rows with `now()` and `DEFAULT` take at most twice the time of plain literals; four times the rows take at most six times as long.
"""

import gc
import sys
import time
from collections.abc import Callable, Mapping

import click
import trio

from bench.heavy import run
from dsdb.cli.start import SWITCH_INTERVAL_S
from dsdb.env import Address
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.execute.statements.executor import StatementExecutor

EXPRESSIONS_TIMES_MAX = 2.0
GROWTH = 4
GROWN_TIMES_MAX = 6.0
PLAIN, EXPRESSIONS = "plain literals", "now() and DEFAULT"
TABLE = "CREATE TABLE t (id INT PRIMARY KEY, name TEXT, price NUMERIC(10, 2), at TIMESTAMPTZ, n INT DEFAULT 7); CREATE SEQUENCE s"


def _listed(count: int, *shapes: str, separator: str = ", ") -> str:
    return separator.join([shapes[number % len(shapes)].replace("#", str(number)) for number in range(count)])


def _insert(*shapes: str) -> Callable[[int], str]:
    return lambda count: f"INSERT INTO t VALUES {_listed(count, *shapes)}"


def _bulk_update(count: int) -> str:
    branches = _listed(count, "WHEN (t.id = #) THEN 'other #'", separator=" ")
    return f"UPDATE t SET name = (CASE {branches} ELSE NULL END)::text WHERE t.id IN ({_listed(count, '#')})"


FORMS: Mapping[str, Callable[[int], str]] = {
    PLAIN: _insert("(#, 'name #', #.25, '2024-05-01 10:00:00+00', 7)"),
    EXPRESSIONS: _insert("(#, 'name #', #.25, now(), DEFAULT)"),
    "casts and calls": _insert("(#, upper('name #'), '#.25'::numeric, '2024-05-01'::date + #, # % 7)"),
    "nextval": _insert("(nextval('s'), 'name #', #.25, now(), DEFAULT)"),
    "mixed shapes": _insert("(#, NULL, -#.25, now(), DEFAULT)", "(#, 'a' || #, NULL, DEFAULT, #)", "(#, E'\\\\#', #, 'now', NULL)"),
    "script of INSERTs": lambda count: (
        "BEGIN;" + _listed(count, "INSERT INTO t VALUES (#, 'name #', #.25, now());", separator="\n") + "END"
    ),
    "IN list": lambda count: f"SELECT count(*) FROM t WHERE id IN ({_listed(count, '#')})",
    "bulk_update": _bulk_update,
    "UPDATE FROM VALUES": lambda count: f"UPDATE t SET n = v.n FROM (VALUES {_listed(count, '(#, # + 1)')}) v (id, n) WHERE t.id = v.id",
}


async def _seconds(executor: StatementExecutor, text: str, rows: int, repeats: int) -> float:
    """Return the least processor time of a text.  The table is empty for one that inserts, and has so many rows for any other."""
    times = []
    filling = "" if "INSERT" in text[:20] else f"INSERT INTO t (id) SELECT generate_series(0, {rows - 1})"
    for repeat in range(repeats):
        error = await run(executor, f"DROP TABLE IF EXISTS t; DROP SEQUENCE IF EXISTS s; {TABLE}; {filling}")
        gc.collect()
        began = time.process_time()
        # The comment keeps the text out of the caches.
        error = error or await run(executor, f"{text} -- {repeat}")
        times.append(time.process_time() - began)
        if error:
            raise click.ClickException(error)
    return min(times)


async def measure(names: list[str], rows: int, repeats: int) -> dict[str, tuple[float, float]]:
    """Start a node, and return the seconds of each form for some rows and for GROWTH times as many."""
    node, found = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0))), {}
    async with trio.open_nursery() as nursery:
        await nursery.start(node.run)
        assert node.parts is not None
        for name in names:
            few, many = [await _seconds(node.parts.executor, FORMS[name](count), count, repeats) for count in (rows, GROWTH * rows)]
            found[name] = (few, many)
            click.echo(f"{name:20} {rows:,} rows {few * 1e3:7.0f} ms, {GROWTH * rows:,} rows {many * 1e3:7.0f} ms, {many / few:.1f} times")
        nursery.cancel_scope.cancel()
    return found


@click.command()
@click.argument("names", nargs=-1)
@click.option("--rows", default=5_000, show_default=True, help="Rows of the shorter statement.")
@click.option("--repeats", default=3, show_default=True, help="Runs of each statement, of which the quickest counts.")
def main(names: tuple[str, ...], rows: int, repeats: int) -> None:
    """Measure, and print a line per form."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.disable()  # `dsdb start` also controls when the garbage collector runs
    found = trio.run(measure, [name for name in FORMS if not names or any(part in name for part in names)], rows, repeats)
    missed = [f"{name} grows faster than its text" for name, (few, many) in found.items() if many > GROWN_TIMES_MAX * few]
    if PLAIN in found and EXPRESSIONS in found:
        ratio = found[EXPRESSIONS][0] / found[PLAIN][0]
        click.echo(f"{EXPRESSIONS} take {ratio:.2f} times the time of {PLAIN}")
        missed += [f"{EXPRESSIONS} are slow"] if ratio > EXPRESSIONS_TIMES_MAX else []
    for line in missed:
        click.echo(f"missed: {line}")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
