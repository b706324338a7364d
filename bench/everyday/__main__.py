"""`python -m bench.everyday`: the latency of an application's statements on three nodes, beside one PostgreSQL.

    Django, SQLAlchemy ─▶ a copy of the shop in PostgreSQL ─▶ recorded statements ─▶ one psycopg client ─▶ each database in turn

An operation is one call of an ORM: mostly one statement, else several or a transaction.  Each run has other values.  They are sent as
parameters, as SQLAlchemy does, and as literals in the text, as Django does.  Then pgbench and sysbench run.

Goals: a geometric mean of at most 6 times PostgreSQL's latency, none above 15, and with literals at most 1.3 times the time.
"""

import itertools
import shutil
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import click
import psycopg

from bench.everyday import report, shop, tools, with_django, with_sqlalchemy
from bench.everyday.replay import OURS, REFERENCE, WARM_UP, Run, Statement, measure
from bench.sides.dsdb_cluster import SYSTEM_RANGE, DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

RUNS, TURNS, SECONDS = 30, 3, 2
ORMS = {"django": with_django, "sqlalchemy": with_sqlalchemy}
NAMES = [*(f"{name}: {operation}" for name, orm in ORMS.items() for operation in orm.OPERATIONS), *tools.LOADS]


@click.command()
@click.option("--against", metavar="COMMIT", help="Also compare with the nodes of another commit.")
@click.option("--only", metavar="NAME", multiple=True, help="Only the operations and tools whose names contain this; may be repeated.")
@click.option("--no-tools", is_flag=True, help="Leave out pgbench and sysbench.")
@click.option("--scale", type=click.FloatRange(0.01, 10), default=1.0, show_default=True, help="Share of the shop's usual rows.")
@click.option("--runs", type=click.IntRange(min=1), default=RUNS, show_default=True, help="Timed runs of each operation in each form.")
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, show_default=True, help="Length of a tool's slice.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True, help="Slices of each database.")
@click.option("--clients", type=click.IntRange(min=1), default=1, show_default=True, help="Clients of the tools' read-only loads.")
@click.option("--elsewhere", is_flag=True, help="Connect to a node that does not issue the timestamps.")
@click.option("--show", is_flag=True, help="Print the statements of each operation, and dsdb's plans.")
def main(
    against: str | None,
    only: tuple[str, ...],
    no_tools: bool,
    scale: float,
    runs: int,
    seconds: int,
    turns: int,
    clients: int,
    elsewhere: bool,
    show: bool,
) -> None:
    """Measure everyday statements.  Fails if dsdb refuses one, or answers otherwise than PostgreSQL."""
    names = [name for name in NAMES if (not only or any(part in name for part in only)) and not (no_tools and name in tools.LOADS)]
    if not names:
        raise click.BadParameter(f"nothing has such a name; the names are: {'; '.join(NAMES)}", param_hint="--only")
    end_servers_on_sigterm()
    with ExitStack() as stack:
        databases = Databases(stack, against, is_elsewhere=elsewhere)
        figures = statements(databases, [name for name in names if name not in tools.LOADS], shop.sizes_of(scale), runs, turns, show=show)
        figures += loads(databases, [name for name in names if name in tools.LOADS], seconds, turns, clients)
    click.echo("".join(f"\n{name}: {value}; {compared}" for name, value, compared in figures))
    if databases.has_failed:
        raise click.ClickException("dsdb has failed, as printed above")
    if not only and not elsewhere and scale == 1 and runs >= RUNS and seconds >= SECONDS and turns >= TURNS:
        for figure in figures:
            keep(*figure)


class Databases:
    """PostgreSQL, dsdb, and perhaps another commit of it, until a stack is closed."""

    def __init__(self, stack: ExitStack, against: str | None, *, is_elsewhere: bool) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
        directory.chmod(0o755)  # PostgreSQL runs as another user
        self.postgres = PostgresSide(directory, kv_rows=0, wide_rows=0)
        self.clusters = [DsdbSide(directory, kv_rows=0, wide_rows=0, commit=commit) for commit in dict.fromkeys([None, against])]
        self._is_elsewhere = is_elsewhere
        self.has_failed = False
        for side in (self.postgres, *self.clusters):
            stack.callback(side.close)
            try:
                side.start()
            except SideMissing as error:
                raise click.ClickException(str(error)) from error

    def urls(self, tables: Sequence[str] = ()) -> dict[str, str]:
        """Wait until the leases have settled, and return the URL of each database, the reference first.  tables: print who leads them."""
        found = {REFERENCE: self.postgres.address}
        for cluster in self.clusters:
            cluster.wait_leases_settled()
            oracle = cluster.leaseholders().get(SYSTEM_RANGE)
            node = max(cluster.nodes, key=lambda node: (node.node_id == oracle) != self._is_elsewhere)
            found[cluster.name] = f"postgresql://root@{node.address}/defaultdb"
            if tables:
                near = [table for table in tables if set(cluster.leaseholders(table).values()) == {node.node_id}]
                click.echo(f"{cluster.name}: the client's node leads {', '.join(near) or 'none of the tables'}")
        return found

    def note_fault(self, side: str, text: str) -> None:
        """Print a fault.  Another commit may have some."""
        click.echo(f"  {side}: {text[:2_000]}")
        self.has_failed |= side in (OURS, REFERENCE)


def statements(
    databases: Databases, names: Sequence[str], sizes: dict[str, int], runs: int, turns: int, *, show: bool
) -> list[report.Figure]:
    """Fill the shop, and measure some operations."""
    if not names:
        return []
    begun, urls = time.monotonic(), databases.urls()
    with with_django.connected(urls[REFERENCE]):
        schema = with_django.schema()
    # Indexes and foreign keys follow the rows, which is quicker.
    tables = [sql for sql in schema if sql.startswith("CREATE TABLE")]
    script = [*tables, *shop.fill(sizes), *schema[len(tables) :], "VACUUM ANALYZE"]
    with ThreadPoolExecutor() as threads:
        list(threads.map(tools.execute, urls.values(), itertools.repeat(script)))
    recorded = dict(record(urls[REFERENCE], names, sizes, 2 * (WARM_UP + runs)))
    click.echo(f"{sum(sizes.values()):,} rows loaded and {len(names)} operations recorded in {time.monotonic() - begun:.0f} s\n")
    measured = []
    with ExitStack() as stack:
        urls = databases.urls([f"shop_{name}" for name in sizes])
        connections = {side: stack.enter_context(psycopg.connect(url, autocommit=True)) for side, url in urls.items()}
        click.echo(report.heading(list(connections)))
        for name, found in recorded.items():
            measured.append(measure(name, found, connections, turns))
            click.echo(report.line(measured[-1], list(connections)))
            for side, fault in measured[-1].faults.items():
                databases.note_fault(side, fault)
            for sql, parameters, _ in found[-1] if show else ():
                plan = connections[OURS].execute(f"EXPLAIN {sql}", parameters).fetchall()
                click.echo("\n    ".join(["", " ".join(sql.split()), *(line for (line,) in plan), ""]))
    return list(report.statement_figures(measured, [cluster.name for cluster in databases.clusters[1:]]))


def record(url: str, names: Sequence[str], sizes: dict[str, int], count: int) -> Iterator[tuple[str, list[Run]]]:
    """Run each operation some times on a copy of PostgreSQL's shop, and yield the statements of these runs."""
    tools.execute(url, ["CREATE DATABASE recorded TEMPLATE postgres"])
    numbers, sent = itertools.count(1), list[Statement]()
    for orm, module in ORMS.items():
        with module.recording(f"{url.rpartition('/')[0]}/recorded", lambda *parts: sent.append(Statement(*parts))) as operations:
            for name in [name for name in operations if f"{orm}: {name}" in names]:
                runs: list[Run] = []
                for _ in range(count):
                    sent.clear()
                    operations[name](shop.wanted(next(numbers), sizes))
                    runs.append(tuple(sent))
                yield f"{orm}: {name}", runs


def loads(databases: Databases, names: Sequence[str], seconds: int, turns: int, clients: int) -> list[report.Figure]:
    """Measure the loads of some tools."""
    figures = []
    for program, own in itertools.groupby(names, key=lambda name: tools.LOADS[name].program):
        if shutil.which(program) is None:
            click.echo(f"{program} is left out, as it is not installed: apt-get install postgresql sysbench")
            continue
        prepared = [side for side, url in databases.urls().items() if _prepares(databases, program, side, url)]
        main_table = [tools.MAIN_TABLES[program]] if len(prepared) > len(databases.clusters) else []
        urls = {side: url for side, url in databases.urls(main_table).items() if side in prepared}
        for name in own:
            rates, load = _rates(databases, tools.LOADS[name], urls, seconds, turns, clients), tools.LOADS[name]
            click.echo(f"{name}: " + "; ".join(f"{side} {' '.join(f'{rate:,.0f}' for rate in found)}" for side, found in rates.items()))
            who = f"{clients} clients" if load.takes_clients and clients > 1 else "1 client"
            figures += [report.tool_figure(f"{name}, {who}", rates)] if OURS in rates else []
    return figures


def _prepares(databases: Databases, program: str, side: str, url: str) -> bool:
    try:
        tools.prepare(program, url, is_other_commit=side not in (OURS, REFERENCE))
    except tools.ToolError as error:
        databases.note_fault(side, str(error))
        return False
    return True


def _rates(
    databases: Databases, load: tools.Load, urls: Mapping[str, str], seconds: int, turns: int, clients: int
) -> dict[str, list[float]]:
    rates: dict[str, list[float]] = {side: [] for side in urls}
    # The first, short turn warms up, and does not count.
    for length, side in itertools.product([1] + [seconds] * turns, urls):
        try:
            if side in rates:
                rates[side].append(tools.rate(load, urls[side], length, clients))
        except tools.ToolError as error:
            databases.note_fault(side, str(error))
            del rates[side]
    return {side: found[1:] for side, found in rates.items()}


if __name__ == "__main__":
    main()
