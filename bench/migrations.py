"""`python -m bench.migrations`: what a team's tools do with a schema, on three nodes beside one PostgreSQL.

    create      each table with its keys, a foreign key and two indexes; each statement commits by itself
    migrate     for each table one transaction, as Django sends it: a column, a constraint, an index, and a row that records it
    reflect     SQLAlchemy reads all tables
    dump        pg_dump --schema-only
    types       asyncpg's query for the types of a result, on a new connection
    drop        each table by itself
    alter       one transaction on other tables, of two rows each: it adds a column, drops its default, widens a column and creates an index
    alter-each  the same with one transaction for each table

The client uses psycopg, at a node that does not issue the timestamps.  Each size has a database of its own.
The last two parts run in `postgres` mode, in which changes lock their tables; the others in `strict` mode.

Goals: each part in at most TIMES PostgreSQL's time, the type query in TYPES_TIMES; each table of a larger schema in at most GROWTH the
time of one of the smallest.
"""

import asyncio
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

import asyncpg  # type: ignore[import-untyped]
import click
import psycopg
import sqlalchemy

from bench.sides.dsdb_cluster import SYSTEM_RANGE, DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

SIZES = (100, 1_000)
TIMES, TYPES_TIMES, GROWTH = 8.0, 3.0, 1.5
CONNECTIONS = 21
"""Connections whose type queries give a median."""
OURS = "dsdb"
_POSTGRES_MODE = "SELECT set_config(name, 'postgres', false) FROM pg_settings WHERE name = 'isolation_mode'"
"""It has no effect in PostgreSQL."""


def _timed(url: str, statements: Iterable[str], set_up: Iterable[str] = ()) -> float:
    with psycopg.connect(url, autocommit=True) as connection:
        for statement in set_up:
            connection.execute(statement)
        begun = time.perf_counter()
        for statement in statements:
            connection.execute(statement)
        return time.perf_counter() - begun


def _creation(tables: int) -> Iterator[str]:
    yield "CREATE TYPE mood AS ENUM ('sad', 'glad')"
    yield "CREATE TABLE applied (id BIGSERIAL PRIMARY KEY, name TEXT NOT NULL)"
    for number in range(tables):
        # Ten tables in a row form a chain of foreign keys.
        parent = f"t{number - 1 if number % 10 else number}"
        yield (
            f"CREATE TABLE t{number} (id BIGSERIAL PRIMARY KEY, code VARCHAR(20) NOT NULL UNIQUE, name TEXT NOT NULL, "
            f"parent BIGINT REFERENCES {parent} (id), price NUMERIC(10, 2) CHECK (price > 0), created TIMESTAMPTZ DEFAULT now())"
        )
        yield f"CREATE INDEX t{number}_by_parent ON t{number} (parent)"
        yield f"CREATE INDEX t{number}_by_name ON t{number} (name, created)"


def _migration(tables: int) -> Iterator[str]:
    for number in range(tables):
        yield "BEGIN"
        yield f"ALTER TABLE t{number} ADD COLUMN state VARCHAR(10) NOT NULL DEFAULT 'new'"
        yield f"ALTER TABLE t{number} ALTER COLUMN state DROP DEFAULT"
        yield f"ALTER TABLE t{number} ADD CONSTRAINT t{number}_state UNIQUE (state, code)"
        yield f"CREATE INDEX t{number}_by_created ON t{number} (created)"
        yield f"INSERT INTO applied (name) VALUES ('{number}')"
        yield "COMMIT"


def small_tables(prefix: str, tables: int) -> Iterator[str]:
    """Yield the statements that create tables of two rows.  Each has a foreign key to the one before it."""
    for number in range(tables):
        yield (
            f"CREATE TABLE {prefix}{number} (id BIGINT PRIMARY KEY, name VARCHAR(20) NOT NULL, created TIMESTAMPTZ DEFAULT now(), "
            f"parent BIGINT REFERENCES {prefix}{max(number - 1, 0)} (id))"
        )
        yield f"INSERT INTO {prefix}{number} (id, name, parent) VALUES (1, 'a', 1), (2, 'b', 1)"


def alterations(prefix: str, numbers: Iterable[int]) -> Iterator[str]:
    """Yield one transaction that changes some of the `small_tables`."""
    yield "BEGIN"
    for number in numbers:
        yield f"ALTER TABLE {prefix}{number} ADD COLUMN state VARCHAR(10) NOT NULL DEFAULT 'new'"
        yield f"ALTER TABLE {prefix}{number} ALTER COLUMN state DROP DEFAULT"
        yield f"ALTER TABLE {prefix}{number} ALTER COLUMN name TYPE VARCHAR(40)"
        yield f"CREATE INDEX {prefix}{number}_by_state ON {prefix}{number} (state)"
    yield "COMMIT"


def _alter(url: str, tables: int, *, is_together: bool) -> float:
    prefix, groups = ("together", [range(tables)]) if is_together else ("each", [range(at, at + 1) for at in range(tables)])
    statements = [statement for group in groups for statement in alterations(prefix, group)]
    return _timed(url, statements, [*small_tables(prefix, tables), _POSTGRES_MODE])


def _reflect(url: str, tables: int) -> float:
    engine, metadata = sqlalchemy.create_engine(url.replace("postgresql:", "postgresql+psycopg:")), sqlalchemy.MetaData()
    with engine.connect() as connection:
        begun = time.perf_counter()
        metadata.reflect(connection)
        taken = time.perf_counter() - begun
    engine.dispose()
    assert len(metadata.tables) == tables + 1, len(metadata.tables)
    return taken


def _dump(url: str, tables: int) -> float:
    begun = time.perf_counter()
    script = subprocess.run(["pg_dump", "--schema-only", url], check=True, stdout=subprocess.PIPE, text=True).stdout
    assert script.count("CREATE TABLE ") == tables + 1, script[:2_000]
    return time.perf_counter() - begun


async def _type_query(url: str) -> float:
    """Return how much longer a connection's first result of an unknown type takes than its second."""
    connection, taken = await asyncpg.connect(url, statement_cache_size=0), []
    for _ in range(2):
        begun = time.perf_counter()
        await connection.fetchval("SELECT ARRAY['sad']::mood[]")
        taken.append(time.perf_counter() - begun)
    await connection.close()
    return taken[0] - taken[1]


PARTS: dict[str, Callable[[str, int], float]] = {
    "create": lambda url, tables: _timed(url, _creation(tables)),
    "migrate": lambda url, tables: _timed(url, _migration(tables)),
    "reflect": _reflect,
    "dump": _dump,
    "types": lambda url, _: statistics.median([asyncio.run(_type_query(url)) for _ in range(CONNECTIONS)]),
    "drop": lambda url, tables: _timed(url, [f"DROP TABLE t{number}" for number in reversed(range(tables))]),
    "alter": partial(_alter, is_together=True),
    "alter-each": partial(_alter, is_together=False),
}
"""In their order.  Each takes the URL and the number of tables, and returns seconds."""


class Measured(NamedTuple):
    """One part at one size.  seconds: by database; processor_s: what all nodes of dsdb took meanwhile, with the part's set-up."""

    part: str
    tables: int
    seconds: Mapping[str, float]
    processor_s: float

    def figure(self, smallest: "Measured") -> tuple[str, str, str]:
        """Return its name, value and comparisons.  smallest: the same part at the first size."""
        ours, is_types = self.seconds[OURS], self.part == "types"
        compared = [f"{ours / other:.1f}× {side} ({other * 1e3:,.1f} ms)" for side, other in self.seconds.items() if side != OURS]
        if self.tables == smallest.tables or is_types:
            compared.append(f"goal {TYPES_TIMES if is_types else TIMES:g}×")
        else:
            growth = ours / self.tables / (smallest.seconds[OURS] / smallest.tables)
            compared += [f"{growth:.2f}× the time for each of {smallest.tables:,} tables", f"goal {GROWTH:g}×"]
        name = f"asyncpg's type query beside {self.tables:,} tables" if is_types else f"{self.part} {self.tables:,} tables"
        return name, f"{ours * 1e3:,.1f} ms", ", ".join(compared)


def _processor_s(pids: Sequence[int]) -> float:
    """Return the processor time of some processes so far; 0 where the system does not tell it."""
    files = [path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(path.read_text().split()[0]) for path in files) / 1e9


def _far_url(cluster: DsdbSide) -> str:
    cluster.wait_leases_settled()
    oracle = cluster.leaseholders().get(SYSTEM_RANGE)
    return f"postgresql://root@{[node for node in cluster.nodes if node.node_id != oracle][-1].address}/defaultdb"


def measure(urls: Mapping[str, str], pids: Sequence[int], tables: int, parts: Sequence[str]) -> Iterator[Measured]:
    """Run some parts in a new database of each server, in turns.  pids: of dsdb's nodes."""
    for url in urls.values():
        _timed(url, [f"CREATE DATABASE of{tables}"])
    needs_tables = not all(part.startswith("alter") for part in parts)
    for part in [part for part in PARTS if part in parts or (part == "create" and needs_tables)]:
        seconds, processor_s = {}, 0.0
        for side, url in urls.items():
            before = _processor_s(pids)
            seconds[side] = PARTS[part](f"{url.rpartition('/')[0]}/of{tables}", tables)
            processor_s += _processor_s(pids) - before if side == OURS else 0.0
        yield Measured(part, tables, seconds, processor_s)


@click.command()
@click.option("--tables", type=click.IntRange(min=1), multiple=True, default=SIZES, show_default=True, help="May be repeated.")
@click.option(
    "--only", type=click.Choice(list(PARTS)), multiple=True, help="Only this part, after `create` if it needs that; may be repeated."
)
@click.option("--against", metavar="COMMIT", help="Also compare with the nodes of another commit.")
@click.option("--postgres-18", "newer", type=click.Path(exists=True, path_type=Path), help="Run as 18, with the programs in this folder.")
@click.option("--no-postgres", is_flag=True, help="Leave out PostgreSQL.")
def main(tables: tuple[int, ...], only: tuple[str, ...], against: str | None, newer: Path | None, no_postgres: bool) -> None:
    """Measure migrations and the tools that read a schema.  A run with only `--tables 100` keeps its figures."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
        directory.chmod(0o755)  # PostgreSQL runs as another user
        clusters = [DsdbSide(directory, kv_rows=0, wide_rows=0, commit=commit) for commit in dict.fromkeys([None, against])]
        peers = [] if no_postgres else [PostgresSide(directory, kv_rows=0, wide_rows=0, programs=newer)]
        sides: list[DsdbSide | PostgresSide] = [*peers, *clusters]
        for side in sides:
            stack.callback(side.close)
            try:
                side.start()
            except SideMissing as error:
                raise click.ClickException(str(error)) from error
        urls = {peer.name: peer.address for peer in peers} | {cluster.name: _far_url(cluster) for cluster in clusters}
        if newer is not None:
            os.environ["PATH"] = f"{newer}{os.pathsep}{os.environ['PATH']}"
            _timed(urls[OURS], ["SET CLUSTER SETTING postgres_version = 18"])
        smallest: dict[str, Measured] = {}
        for count in sorted(set(tables)):
            for found in measure(urls, clusters[0].servers(), count, only or list(PARTS)):
                name, value, compared = found.figure(smallest.setdefault(found.part, found))
                click.echo(f"{name}: {value}; {compared}; the nodes' processor time: {found.processor_s:.2f} s")
                if tables == SIZES[:1] and not only and not no_postgres and newer is None:
                    keep(name, value, compared)


if __name__ == "__main__":
    main()
