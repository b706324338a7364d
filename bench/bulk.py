"""`python -m bench.bulk`: statements that change many rows, on three nodes beside one PostgreSQL.

One psycopg client runs the statements one after another on a table of five columns: a plain one, and one with an index and a foreign key.
`--table orders` and `--table documents` take these tables of `bench.wide_schema` instead, with random keys and five indexes.
Each statement meets whatever the one before has left to clean up.  The goal is a geometric mean of at most 1.5 times PostgreSQL's time,
and no statement above 8 times.  The second figure is the processor time of the servers for all statements and their clean-up: until the
nodes are idle, and with a VACUUM in PostgreSQL.
"""

import statistics
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import click
import psycopg

from bench import wide_schema
from bench.machine import peak_mib, read_machine
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

ROWS = 200_000
WIDE_ROWS = {"orders": 50_000, "documents": 2_000}
TURNS = 3
MEAN_GOAL, WORST_GOAL = 1.5, 8.0
COPIED_BYTES = 1 << 17
IDLE_SHARE, IDLE_S, IDLE_WAIT_S = 0.15, 2.0, 120.0
"""The nodes are idle once they use less than this share of a processor for so long.  They get so much time for that."""

COLUMNS = "id BIGINT PRIMARY KEY, kind INT NOT NULL, name TEXT, amount DOUBLE PRECISION, seen TIMESTAMP"
TABLES = {
    "plain": f"CREATE TABLE t ({COLUMNS})",
    "indexed": f"CREATE TABLE t ({COLUMNS}, FOREIGN KEY (kind) REFERENCES kinds); CREATE INDEX ON t (amount)",
}
KINDS = "CREATE TABLE kinds (kind INT PRIMARY KEY); INSERT INTO kinds SELECT generate_series(0, 99)"
STATEMENTS = {
    "COPY": "COPY t FROM STDIN",
    "INSERT … SELECT of half": "INSERT INTO half SELECT * FROM t WHERE id % 2 = 0",
    "upsert, half of it new": """
        INSERT INTO t SELECT id + {rows} / 2, kind, name, amount + 1, seen FROM t
        ON CONFLICT (id) DO UPDATE SET amount = excluded.amount, name = excluded.name""",
    "UPDATE of all": "UPDATE t SET amount = amount + 1, kind = 99 - kind",
    "aggregate right afterwards": "SELECT kind, count(*), sum(amount) FROM t GROUP BY kind ORDER BY kind",
    "DELETE of half": "DELETE FROM t WHERE id % 2 = 1",
    "CREATE INDEX right afterwards": "CREATE INDEX ON t (name)",
}
CHECK = "SELECT count(*), sum(id), sum(kind), sum(amount), min(name), max(seen) FROM t"


class Work(NamedTuple):
    """The statements for one table, and the text that COPY reads."""

    create: str
    statements: dict[str, str]
    text: bytes
    check: str
    table: str


class Side(NamedTuple):
    """A database, its processes, and a function that returns when it has cleaned a table up."""

    connection: psycopg.Connection[Any]
    servers: Sequence[int]
    clean_up: Callable[[str], object]


class Turn(NamedTuple):
    """One run of all statements."""

    seconds: dict[str, float]
    cpu_s: float
    results: list[object]


def text_of(rows: int) -> bytes:
    """Return the table's rows in the text format of COPY."""
    lines = (
        f"{at}\t{at % 100}\tname {at * 7919 % rows}\t{at * 104729 % 1_000_003 / 4}\t2026-01-{at % 28 + 1:02} 12:00:00\n"
        for at in range(rows)
    )
    return "".join(lines).encode()


def narrow_work(table: str, rows: int) -> Work:
    """Return the work for one of TABLES."""
    statements = {name: statement.format(rows=rows) for name, statement in STATEMENTS.items()}
    return Work(f"{TABLES[table]}; CREATE TABLE half ({COLUMNS})", statements, text_of(rows), CHECK, "t")


def wide_work(table: str, rows: int) -> Work:
    """Return the same kinds of statements for a table of the wide schema."""
    half_new = {"id": f"CASE WHEN number < {rows // 2} THEN id ELSE md5(token)::uuid END", "views": "views + 1"}
    upserted = ", ".join(half_new.get(name, name) for name in wide_schema.TABLES[table])
    statements = (
        f"COPY {table} FROM STDIN (FORMAT csv)",
        f"INSERT INTO half SELECT * FROM {table} WHERE number % 2 = 0",
        f"INSERT INTO {table} SELECT {upserted} FROM {table} ON CONFLICT (id) DO UPDATE SET views = excluded.views, name = excluded.name",
        f"UPDATE {table} SET views = views + 1, token = md5(token)",
        f"SELECT agent, count(*), sum(amount) FROM {table} GROUP BY agent ORDER BY agent",
        f"DELETE FROM {table} WHERE number % 2 = 1",
        f"CREATE INDEX ON {table} (name)",
    )
    return Work(
        "; ".join([wide_schema.create_table(table), *wide_schema.indexes(table), f"CREATE TABLE half (LIKE {table}, PRIMARY KEY (id))"]),
        dict(zip(STATEMENTS, statements, strict=True)),
        b"".join(map(wide_schema.as_csv, wide_schema.WideSchema(orders=rows, documents=rows).batches(table))),
        f"SELECT count(*), sum(number), sum(views), sum(amount), min(token) FROM {table}",
        table,
    )


def cpu_s(servers: Sequence[int]) -> float:
    """Return the processor time of some processes and their children."""
    return read_machine().tree_cpu_s(servers)


def wait_idle(servers: Sequence[int]) -> None:
    """Wait until processes do next to nothing."""
    until, used_s = time.monotonic() + IDLE_WAIT_S, IDLE_S
    while used_s > IDLE_SHARE * IDLE_S and time.monotonic() < until:
        before = cpu_s(servers)
        time.sleep(IDLE_S)
        used_s = cpu_s(servers) - before


def run_turn(side: Side, work: Work) -> Turn:
    """Run all statements on a new table."""
    cursor, seconds, results = side.connection.cursor(), dict[str, float](), list[object]()
    cursor.execute(work.create.encode())
    cpu_before = cpu_s(side.servers)
    for name, statement in work.statements.items():
        begun = time.perf_counter()
        if name == "COPY":
            with cursor.copy(statement.encode()) as copy:
                for at in range(0, len(work.text), COPIED_BYTES):
                    copy.write(work.text[at : at + COPIED_BYTES])
        else:
            cursor.execute(statement.encode())
        results.append(cursor.rowcount if cursor.description is None or name == "COPY" else cursor.fetchall())
        seconds[name] = time.perf_counter() - begun
    side.clean_up(work.table)
    used_s = cpu_s(side.servers) - cpu_before
    results.append(cursor.execute(work.check.encode()).fetchall())
    cursor.execute(f"DROP TABLE {work.table}, half".encode())
    return Turn(seconds, used_s, results)


def report(table: str, rows: int, own: Sequence[Turn], peer: Sequence[Turn], *, is_kept: bool) -> None:
    """Print the median times and ratios."""
    click.echo(f"{table:32}{'dsdb':>8}{'PostgreSQL':>12}{'ratio':>8}")
    ratios: dict[str, float] = {}
    for name in STATEMENTS:
        own_s, peer_s = (statistics.median(turn.seconds[name] for turn in turns) for turns in (own, peer))
        ratios[name] = statistics.median(one.seconds[name] / other.seconds[name] for one, other in zip(own, peer, strict=True))
        click.echo(f"  {name:30}{own_s:8.2f}{peer_s:12.2f}{ratios[name]:8.2f}")
    mean, worst = statistics.geometric_mean(ratios.values()), max(ratios, key=ratios.__getitem__)
    own_s, peer_s = (statistics.median(turn.cpu_s for turn in turns) for turns in (own, peer))
    click.echo(f"  {'processor, with the clean-up':30}{own_s:8.2f}{peer_s:12.2f}{own_s / peer_s:8.2f}")
    click.echo(f"  geometric mean {mean:.2f} (goal {MEAN_GOAL}); worst {ratios[worst]:.1f} (goal {WORST_GOAL:g})")
    if is_kept:
        total_s = statistics.median(sum(turn.seconds.values()) for turn in own)
        compared = f"{mean:.2f}× PostgreSQL's time (geometric mean; CPU {own_s / peer_s:.1f}); worst {ratios[worst]:.1f}×: {worst}"
        keep(f"bulk changes of {rows:,} rows, {table} table", f"{total_s:.1f} s", compared)


@click.command()
@click.option("--rows", type=click.IntRange(min=2), help=f"Default: {ROWS}, and fewer of the wide tables.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--table", "tables", type=click.Choice([*TABLES, *WIDE_ROWS]), multiple=True, help="Default: the two narrow ones.")
def main(rows: int | None, turns: int, nodes: int, tables: Sequence[str]) -> None:
    """Compare the statements."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name, closing(PostgresSide(Path(name), kv_rows=0, wide_rows=0)) as postgres:
        Path(name).chmod(0o755)  # PostgreSQL may run as another user
        postgres.start()
        with ProcessCluster(Path(name), nodes=nodes) as cluster, postgres.connect() as theirs:
            cluster.wait_replicated(min(nodes, 3))
            pids = [node.pid for node in cluster.nodes]
            with psycopg.connect(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", autocommit=True) as ours:
                sides = (
                    Side(ours, pids, lambda _: wait_idle(pids)),
                    Side(theirs, postgres.servers(), lambda table: theirs.execute(f"VACUUM {table}".encode())),
                )
                for side in sides:
                    side.connection.execute(KINDS)
                for table in tables or TABLES:
                    count = rows or WIDE_ROWS.get(table, ROWS)
                    work = narrow_work(table, count) if table in TABLES else wide_work(table, count)
                    own, peer = zip(*[[run_turn(side, work) for side in sides] for _ in range(turns)], strict=True)
                    if any(one.results != other.results for one, other in zip(own, peer, strict=True)):
                        raise click.ClickException("the results differ from PostgreSQL's")
                    report(table, count, own, peer, is_kept=rows is None and nodes == 3 and turns >= TURNS)
            click.echo(f"most memory of a node: {max(map(peak_mib, pids)):.0f} MiB")


if __name__ == "__main__":
    main()
