"""`python -m bench.everyday`: the latency of an application's statements on three nodes, beside one PostgreSQL.

    Django, SQLAlchemy ─▶ a copy of the shop in PostgreSQL ─▶ recorded statements ─▶ one psycopg client ─▶ each database in turn

An operation is one call of an ORM: mostly one statement, else several or a transaction.  Each run has other values.  They are sent as
parameters, as SQLAlchemy does, and as literals in the text, as Django does.  Then pgbench and sysbench run, and at last the
ordinary statements on skewed tables (`--only skewed`), which need an optimiser that sees values, those on wide rows (`--only wide`),
and some that cost much processor time (`--only costly`).

Goals: a geometric mean of at most 2.5 times PostgreSQL's latency, none above 8, and with literals at most 1.3 times the time.
On wide rows, 3.5 and 10 times.  With `--only "pgbench -S" --clients 8 --nodes 1`, half of PostgreSQL's rate.
"""

import itertools
import shutil
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import click
import psycopg

from bench.everyday import costly, ordinary, recording, report, shop, tools, wide
from bench.everyday.replay import OURS, REFERENCE, WARM_UP, Measured, Run, measure
from bench.everyday.skewed import ROWS_MIN, Skewed
from bench.sides.dsdb_cluster import NODES, SYSTEM_RANGE, DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from bench.wide_schema import WideSchema

RUNS, TURNS, SECONDS = 30, 3, 2
SKEWED_ROWS = (300_000, 3_000_000)
"""The sizes whose figures are kept."""
WIDE_REST_S = 20
"""After a load, idle nodes write the row pages of wide tables."""
WIDE_USE_S = 60
"""The wide statements are measured again after so many seconds of small queries, which fill the caches and attract the leases."""
NAMES = [*recording.NAMES, *tools.LOADS, *ordinary.NAMES, *wide.NAMES, *costly.NAMES]


@click.command()
@click.option("--against", metavar="COMMIT", help="Also compare with the nodes of another commit.")
@click.option("--only", metavar="NAME", multiple=True, help="Only the operations and tools whose names contain this; may be repeated.")
@click.option("--no-tools", is_flag=True, help="Leave out pgbench and sysbench.")
@click.option("--scale", type=click.FloatRange(0.01, 10), default=1.0, show_default=True, help="Of the shop and the wide tables.")
@click.option("--rows", type=click.IntRange(min=ROWS_MIN), default=SKEWED_ROWS[0], show_default=True, help="Of the largest skewed table.")
@click.option("--no-analyze", is_flag=True, help="Do not run ANALYZE on dsdb's skewed tables.")
@click.option("--runs", type=click.IntRange(min=1), default=RUNS, show_default=True, help="Timed runs of each operation in each form.")
@click.option("--warm-up", type=click.IntRange(min=0), default=WARM_UP, show_default=True, help="Runs before the timed ones.")
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, show_default=True, help="Length of a tool's slice.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True, help="Slices of each database.")
@click.option("--clients", type=click.IntRange(min=1), default=1, show_default=True, help="Clients of the tools' read-only loads.")
@click.option("--nodes", type=click.IntRange(min=1), default=NODES, show_default=True)
@click.option("--elsewhere", is_flag=True, help="Connect to a node that does not issue the timestamps.")
@click.option("--show", is_flag=True, help="Print the statements of each operation, and dsdb's plans.")
def main(
    against: str | None,
    only: tuple[str, ...],
    no_tools: bool,
    scale: float,
    rows: int,
    no_analyze: bool,
    runs: int,
    warm_up: int,
    seconds: int,
    turns: int,
    clients: int,
    nodes: int,
    elsewhere: bool,
    show: bool,
) -> None:
    """Measure everyday statements.  Fails if dsdb refuses one, or answers otherwise than PostgreSQL."""
    names = [name for name in NAMES if (not only or any(part in name for part in only)) and not (no_tools and name in tools.LOADS)]
    if not names:
        raise click.BadParameter(f"nothing has such a name; the names are: {'; '.join(NAMES)}", param_hint="--only")
    end_servers_on_sigterm()
    with ExitStack() as stack:
        databases = Databases(stack, against, is_elsewhere=elsewhere, nodes=nodes)
        timing = Timing(runs, turns, show, warm_up)
        figures = orm_operations(databases, [name for name in names if name in recording.NAMES], shop.sizes_of(scale), timing)
        figures += loads(databases, [name for name in names if name in tools.LOADS], seconds, turns, clients)
        skewed = ordinary_statements(databases, [name for name in names if name in ordinary.NAMES], rows, timing, analyzes=not no_analyze)
        figures += wide_statements(databases, [name for name in names if name in wide.NAMES], scale, timing)
        costs = costly_statements(databases, [name for name in names if name in costly.NAMES], turns)
    click.echo("".join(f"\n{name}: {value}; {compared}" for name, value, compared in [*figures, *skewed, *costs]))
    if databases.has_failed:
        raise click.ClickException("dsdb has failed, as printed above")
    if not elsewhere and nodes == NODES and runs >= RUNS and turns >= TURNS and warm_up == WARM_UP:
        kept = figures if (not only or names == wide.NAMES) and scale == 1 and seconds >= SECONDS else []
        for figure in kept + (skewed if set(ordinary.NAMES) <= set(names) and rows in SKEWED_ROWS and not no_analyze else []):
            keep(*figure)


class Timing(NamedTuple):
    """How to measure statements.  runs: the timed ones in each form.  turns: slices of each database."""

    runs: int
    turns: int
    shows_plans: bool
    warm_up: int = WARM_UP


class Databases:
    """PostgreSQL, dsdb, and perhaps another commit of it, until a stack is closed."""

    def __init__(self, stack: ExitStack, against: str | None, *, is_elsewhere: bool, nodes: int = NODES) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
        directory.chmod(0o755)  # PostgreSQL runs as another user
        self.postgres = PostgresSide(directory, kv_rows=0, wide_rows=0)
        self.clusters = [
            DsdbSide(directory, kv_rows=0, wide_rows=0, commit=commit, nodes=nodes) for commit in dict.fromkeys([None, against])
        ]
        self.peers = [cluster.name for cluster in self.clusters[1:]]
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

    def execute(self, script: Sequence[str]) -> None:
        """Run a script on all databases at once."""
        with ThreadPoolExecutor() as threads:
            list(threads.map(tools.execute, self.urls().values(), itertools.repeat(script)))

    def note_fault(self, side: str, text: str) -> None:
        """Print a fault.  Another commit may have some."""
        click.echo(f"  {side}: {text[:2_000]}")
        self.has_failed |= side in (OURS, REFERENCE)


def orm_operations(databases: Databases, names: Sequence[str], sizes: dict[str, int], timing: Timing) -> list[report.Figure]:
    """Fill the shop, and measure some operations."""
    if not names:
        return []
    begun, url = time.monotonic(), databases.postgres.address
    databases.execute(recording.shop_script(url, sizes))
    recorded = dict(recording.record(url, names, sizes, 2 * (timing.warm_up + timing.runs)))
    click.echo(f"{sum(sizes.values()):,} rows loaded and {len(names)} operations recorded in {time.monotonic() - begun:.0f} s\n")
    measured = _measured(databases, recorded, [f"shop_{name}" for name in sizes], timing)
    return list(report.statement_figures(measured, databases.peers))


def ordinary_statements(databases: Databases, names: Sequence[str], rows: int, timing: Timing, *, analyzes: bool) -> list[report.Figure]:
    """Fill the skewed tables, and measure some statements."""
    if not names:
        return []
    begun, data = time.monotonic(), Skewed(rows, end=datetime.now(UTC).replace(tzinfo=None, second=0, microsecond=0) - timedelta(hours=1))
    databases.execute(list(data.script(analyzes=analyzes)))
    tools.execute(databases.postgres.address, ["CHECKPOINT"] if analyzes else ["VACUUM ANALYZE", "CHECKPOINT"])
    click.echo(f"\n{rows:,} events, {sum(data.sizes.values()):,} rows in all, loaded in {time.monotonic() - begun:.0f} s\n")
    runs = {name: ordinary.runs(name, data, 2 * (timing.warm_up + timing.runs)) for name in names}
    measured = _measured(databases, runs, list(data.sizes), timing)
    return list(report.ratio_figures(f"statements on {rows:,} skewed rows", measured, databases.peers))


def wide_statements(databases: Databases, names: Sequence[str], scale: float, timing: Timing) -> list[report.Figure]:
    """Fill the wide tables, and measure some statements: at their first use, and from the full size on also in steady use."""
    if not names:
        return []
    begun, orders = time.monotonic(), round(WideSchema().orders * scale)
    data = WideSchema(orders, orders // wide.ORDERS_PER_DOCUMENT)
    with ThreadPoolExecutor() as threads:
        list(threads.map(data.install, databases.urls().values()))
    databases.execute(wide.AUDIT)
    tools.execute(databases.postgres.address, ["CHECKPOINT"])
    click.echo(f"\n{sum(data.sizes.values()):,} wide rows loaded in {time.monotonic() - begun:.0f} s\n")
    time.sleep(WIDE_REST_S * scale)

    def figures(title: str) -> list[report.Figure]:
        runs = {name: wide.runs(name, data, 2 * (timing.warm_up + timing.runs), title) for name in names}
        return list(report.ratio_figures(title, _measured(databases, runs, list(data.sizes), timing), databases.peers, report.WIDE_GOALS))

    first = figures("first statements on wide rows")
    if scale < 1:
        return first
    _use_wide_tables(databases, data)
    click.echo(f"\nafter {WIDE_USE_S} s of small queries\n")
    return first + figures("statements on wide rows after a minute of use,")


def _use_wide_tables(databases: Databases, data: WideSchema) -> None:
    """Send the same small queries to all databases."""
    with ExitStack() as stack:
        connections = [stack.enter_context(psycopg.connect(url, autocommit=True)) for url in databases.urls().values()]
        until = time.monotonic() + WIDE_USE_S
        for seed, name in enumerate(itertools.cycle(wide.USED)):
            [[statement]] = wide.runs(name, data, 1, str(seed))
            for connection in connections:
                connection.execute(statement.sql, statement.parameters)
            if time.monotonic() > until:
                return


def costly_statements(databases: Databases, names: Sequence[str], turns: int) -> list[report.Figure]:
    """Measure the processor time of some statements."""
    if not names:
        return []
    figures = []
    with ExitStack() as stack:
        connections = {side: stack.enter_context(psycopg.connect(url, autocommit=True)) for side, url in databases.urls().items()}
        pids = {cluster.name: cluster.servers() for cluster in databases.clusters} | {REFERENCE: [connections[REFERENCE].info.backend_pid]}
        for line, figure in costly.measure(names, {side: costly.Server(each, pids[side]) for side, each in connections.items()}, turns):
            click.echo(line)
            if figure is None:
                databases.note_fault(OURS, "the answers differ")
            else:
                figures.append(figure)
    return figures


def _measured(databases: Databases, runs: Mapping[str, Sequence[Run]], tables: Sequence[str], timing: Timing) -> list[Measured]:
    measured = []
    with ExitStack() as stack:
        connections = {side: stack.enter_context(psycopg.connect(url, autocommit=True)) for side, url in databases.urls(tables).items()}
        for connection in connections.values():
            connection.execute("SET TimeZone = 'UTC'")
        click.echo(report.heading(list(connections)))
        for name, found in runs.items():
            measured.append(measure(name, found, connections, timing.turns, timing.warm_up))
            click.echo(report.line(measured[-1], list(connections)))
            for side, fault in measured[-1].faults.items():
                databases.note_fault(side, fault)
            for sql, parameters, _ in found[-1] if timing.shows_plans else ():
                plan = connections[OURS].execute(f"EXPLAIN {sql}", parameters).fetchall()
                click.echo("\n    ".join(["", " ".join(sql.split()), *(line for (line,) in plan), ""]))
    return measured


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
