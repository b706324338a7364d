"""How fast are selective searches by inverted indexes?  `python -m bench.inverted [--rows 1000000] [--only dsdb|postgres]`.

Three nodes, then PostgreSQL, each through psycopg with the same seeded rows:

    load ─▶ for each kind of search: some searches without an index ─▶ CREATE INDEX … USING gin ─▶ many searches, each for another value

Goals: a search takes at most PEER_TIMES_MAX times PostgreSQL's time, and is SPEEDUP_MIN times as fast as without the index.  The exit
code is 1 if one is missed, or if the results differ.
"""

import json
import random
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import click
import psycopg

from bench.sides.dsdb_cluster import DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

PEER_TIMES_MAX, SPEEDUP_MIN = 10, 20
FULL_ROWS = 1_000_000
ROWS_OF_VALUE = 10
"""About so many rows match a search."""
SEARCHES, SCANS = 200, 3
_LETTERS = "etaoinshrdlucmfwypvbgkqjxz"
"""The most frequent first."""

Connection = psycopg.Connection[tuple[Any, ...]]


class Search(NamedTuple):
    """A kind of search.  argument: makes it from the number of a value, and a word."""

    name: str
    key: str
    condition: str
    argument: Callable[[int, str], str]


KINDS = (
    Search("jsonb @>", "doc jsonb_path_ops", "doc @> %s::jsonb", lambda number, _: json.dumps({"kind": "post", "user": number})),
    Search("array @>", "tags", "tags @> %s::int[]", lambda number, _: f"{{-1,{number}}}"),
    Search("@@", "words", "words @@ to_tsquery('simple', %s)", lambda _, word: f"post & {word}"),
    Search("LIKE", "title gin_trgm_ops", "title LIKE %s", lambda _, word: f"%{word}%"),
)


class Timing(NamedTuple):
    """Medians of one kind of search on one side.  found: the rows of each search."""

    build_s: float
    scan_ms: float
    search_ms: float
    found: list[list[int]]


def vocabulary(rows: int) -> list[str]:
    """Return words of which each is in about ROWS_OF_VALUE titles."""
    chance = random.Random(1)
    weights = range(len(_LETTERS), 0, -1)
    return ["".join(chance.choices(_LETTERS, weights, k=chance.randint(6, 9))) for _ in range(2 * rows // ROWS_OF_VALUE)]


def _lines(rows: int, words: Sequence[str]) -> Iterator[str]:
    """Yield rows for COPY.  Each has a value that all have, and a rare one."""
    chance = random.Random(2)
    for number in range(rows):
        user, title = chance.randrange(rows // ROWS_OF_VALUE), " ".join(chance.choices(words, k=2))
        yield f'{number}\t{{"kind": "post", "user": {user}}}\t{{-1,{user}}}\tpost {title}\t{title}\n'


def _timed(connection: Connection, kind: Search, arguments: Sequence[str]) -> tuple[float, list[list[int]]]:
    times, found = [], []
    for argument in arguments:
        begun = time.perf_counter()
        rows = connection.execute(f"SELECT id FROM posts WHERE {kind.condition}", [argument]).fetchall()
        times.append((time.perf_counter() - begun) * 1000)
        found.append(sorted(number for (number,) in rows))
    return statistics.median(times), found


def measure(connection: Connection, rows: int) -> dict[str, Timing]:
    """Load the table, and time each kind of search.  Raises RuntimeError if an index changes a result."""
    words, chance, timings = vocabulary(rows), random.Random(3), {}
    connection.execute("CREATE EXTENSION IF NOT EXISTS pg_trgm")
    connection.execute("CREATE TABLE posts (id int PRIMARY KEY, doc jsonb, tags int[], words tsvector, title text)")
    with connection.cursor().copy("COPY posts FROM STDIN") as copy:
        copy.write("".join(_lines(rows, words)))
    connection.execute("ANALYZE posts")
    for kind in KINDS:
        arguments = [kind.argument(chance.randrange(rows // ROWS_OF_VALUE), chance.choice(words)) for _ in range(2 * SEARCHES)]
        scan_ms, scanned = _timed(connection, kind, arguments[:SCANS])
        begun = time.perf_counter()
        connection.execute(f"CREATE INDEX ON posts USING gin ({kind.key})")
        build_s = time.perf_counter() - begun
        _, first = _timed(connection, kind, arguments[:SEARCHES])  # fills the caches
        if first[:SCANS] != scanned:
            raise RuntimeError(f"{kind.name} finds other rows with the index than without")
        timing = timings[kind.name] = Timing(build_s, scan_ms, *_timed(connection, kind, arguments[SEARCHES:]))
        click.echo(f"  {kind.name:9} {timing.search_ms:6.2f} ms, without the index {scan_ms:7.1f} ms; built in {build_s:5.1f} s")
    return timings


def _of_side(side: DsdbSide | PostgresSide, rows: int) -> dict[str, Timing]:
    click.echo(side.name)
    with closing(side):
        side.start()
        url = side.address if isinstance(side, PostgresSide) else f"postgresql://root@{side.nodes[0].address}/defaultdb"
        with psycopg.connect(url, autocommit=True) as connection:
            return measure(connection, rows)


def _missed(name: str, own: Timing, peer: Timing | None) -> Iterator[str]:
    if own.scan_ms < SPEEDUP_MIN * own.search_ms:
        yield f"{name} is only {own.scan_ms / own.search_ms:.1f} times as fast as without the index"
    if peer is not None and own.search_ms > PEER_TIMES_MAX * peer.search_ms:
        yield f"{name} takes {own.search_ms / peer.search_ms:.1f} times PostgreSQL's time"
    if peer is not None and own.found != peer.found:
        yield f"{name} finds other rows than in PostgreSQL"


@click.command()
@click.option("--rows", type=click.IntRange(min=ROWS_OF_VALUE), default=FULL_ROWS, show_default=True)
@click.option("--only", type=click.Choice(("dsdb", "postgres")), default=None, help="Run one side.")
@click.option(
    "--directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=Path(tempfile.gettempdir()), show_default=True
)
def main(rows: int, only: str | None, directory: Path) -> None:
    """Measure inverted indexes."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-inverted-", dir=directory.resolve()))
    scratch.chmod(0o755)  # PostgreSQL may run as another user
    sides = [kind(scratch, kv_rows=0, wide_rows=0) for kind in (DsdbSide, PostgresSide)]
    try:
        found = {side.name: _of_side(side, rows) for side in sides if only in (None, side.name)}
    except (RuntimeError, TimeoutError, SideMissing, psycopg.Error) as error:
        raise click.ClickException(str(error)) from error
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    missed: list[str] = []
    for name, own in found.get("dsdb", {}).items():
        peer = found.get("postgres", {}).get(name)
        missed += _missed(name, own, peer)
        if rows == FULL_ROWS and peer is not None:
            value = f"{own.search_ms:.1f} ms, built in {own.build_s:.0f} s"
            compared = f"postgres {peer.search_ms:.2f} ms, {peer.build_s:.0f} s; without the index {own.scan_ms:,.0f} ms"
            keep(f"{name} by an inverted index, 10 of 1,000,000 rows", value, compared)
    for what in missed:
        click.echo(f"missed: {what}")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
