"""`python -m bench.vectors FILE --postgres FOLDER`: the ten nearest rows by an index `hnsw`, and without it, beside pgvector.

FILE has real embeddings (`bench/embeddings.py`).  The last QUERIES of them are the queries, and the others the rows.  Both databases get
the same statements from psycopg, in turns, with default settings; pgvector gets a higher `hnsw.ef_search` if it needs that for the recall.

Goals: a recall of at least RECALL_MIN in at most RATIO_MAX times pgvector's time; else the exit code is 1.  A faster exact search.
"""

import statistics
import struct
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import click
import numpy as np
import numpy.typing as npt
import psycopg
from psycopg.adapt import Dumper

from bench.machine import other_load, read_machine
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from dsdb.cli.processes import ProcessCluster

RECALL_MIN, RATIO_MAX = 0.95, 5.0
USUAL_ROWS = 100_000
QUERIES, EXACT_QUERIES, TURN_QUERIES = 200, 20, 10
NEAREST = 10
GROUPS = 100
"""A filter keeps the rows of one."""
EF_SEARCH = (40, 60, 80, 120, 200, 400)
SETTLE_S = 10.0
"""Time for ranges to split and fold."""
SEARCH = f"SELECT id FROM items ORDER BY embedding <=> %b LIMIT {NEAREST}"
FILTERED = SEARCH.replace("ORDER BY", "WHERE part = 7 ORDER BY")

Matrix = npt.NDArray[np.float32]
Connection = psycopg.Connection[Any]


class Measured(NamedTuple):
    """The median time of some queries, and the share of their nearest rows that they found."""

    ms: float
    recall: float

    def __str__(self) -> str:
        return f"{self.ms:.1f} ms, recall {self.recall:.3f}"


def _prepare(connection: Connection) -> None:
    """Let a connection send arrays of NumPy as vectors."""
    connection.execute("CREATE EXTENSION IF NOT EXISTS vector")

    class VectorDumper(Dumper):
        format = psycopg.pq.Format.BINARY
        oid = connection.execute("SELECT 'vector'::regtype::oid").fetchall()[0][0]

        def dump(self, vector: Matrix) -> bytes:
            return struct.pack(">hh", len(vector), 0) + vector.astype(">f4").tobytes()

    connection.adapters.register_dumper(np.ndarray, VectorDumper)


def _load(name: str, connection: Connection, rows: Matrix) -> None:
    """Make the table and its index, unless an earlier run has."""
    is_indexed = connection.execute("SELECT FROM pg_class WHERE relname = 'items_embedding_idx'").rowcount
    if is_indexed and connection.execute("SELECT count(*) FROM items").fetchall() == [(len(rows),)]:
        return
    connection.execute("DROP TABLE IF EXISTS items")
    connection.execute(f"CREATE TABLE items (id INT PRIMARY KEY, part INT, embedding vector({rows.shape[1]}))")
    begun = time.perf_counter()
    with connection.cursor().copy("COPY items FROM STDIN (FORMAT BINARY)") as copy:
        copy.set_types(["int4", "int4", connection.adapters.get_dumper(np.ndarray, psycopg.adapt.PyFormat.BINARY).oid])
        for number, vector in enumerate(rows):
            copy.write_row((number, number % GROUPS, vector))
    loaded = time.perf_counter()
    connection.execute("SET maintenance_work_mem = '1GB'")
    connection.execute("CREATE INDEX ON items USING hnsw (embedding vector_cosine_ops)")
    click.echo(f"{name}: COPY {loaded - begun:.1f} s, CREATE INDEX {time.perf_counter() - loaded:.1f} s")
    connection.execute("ANALYZE items")


def _truth(rows: Matrix, queries: Matrix, ids: npt.NDArray[np.int64]) -> list[set[int]]:
    products = queries @ rows.T / np.linalg.norm(rows, axis=1)
    return [set(ids[np.argpartition(-each[ids], NEAREST)[:NEAREST]].tolist()) for each in products]


def _measure(sides: Sequence[Connection], sql: str, queries: Matrix, truth: Sequence[set[int]]) -> list[Measured]:
    """Run queries on each side, in turns."""
    seconds: list[list[float]] = [[] for _ in sides]
    hits = [0] * len(sides)
    for begin in range(0, len(queries), TURN_QUERIES):
        for side, connection in enumerate(sides):
            for query, nearest in zip(queries[begin : begin + TURN_QUERIES], truth[begin:]):
                begun = time.perf_counter()
                found = connection.execute(sql, [query], prepare=True).fetchall()
                seconds[side].append(time.perf_counter() - begun)
                hits[side] += len(nearest.intersection([number for (number,) in found]))
    return [Measured(statistics.median(taken) * 1e3, count / (NEAREST * len(queries))) for taken, count in zip(seconds, hits)]


def _processor_ms(pids: Sequence[int], connection: Connection, queries: Matrix) -> float:
    """Return the processor time of some servers for a search.  Other work on the machine changes it less than the latency."""
    before = read_machine().tree_cpu_s(pids)
    for query in queries:
        connection.execute(SEARCH, [query], prepare=True)
    return (read_machine().tree_cpu_s(pids) - before) * 1e3 / len(queries)


def _compare(ours: Connection, theirs: Connection, pids: Sequence[int], rows: Matrix, queries: Matrix) -> bool:
    """Print the figures, and return whether the index reaches its goal.  pids: of dsdb's nodes."""
    truth, sides = _truth(rows, queries, np.arange(len(rows))), (ours, theirs)
    click.echo(f"dsdb: the first search takes {_measure([ours], SEARCH, queries[:1], truth)[0].ms:.0f} ms")
    for ef_search in EF_SEARCH:
        theirs.execute(f"SET hnsw.ef_search = {ef_search}")
        if (tried := _measure([theirs], SEARCH, queries, truth)[0]).recall >= RECALL_MIN:
            break
        click.echo(f"pgvector with ef_search {ef_search}: {tried}")
    found = {"by the index": _measure(sides, SEARCH, queries, truth)}
    if sys.platform == "linux":
        own_ms, other_ms = _processor_ms(pids, ours, queries), _processor_ms([theirs.info.backend_pid], theirs, queries)
        click.echo(f"processor time by the index: {own_ms:.1f} ms; {own_ms / other_ms:.1f}× pgvector ({other_ms:.1f} ms)")
    for connection in sides:
        connection.execute("SET hnsw.iterative_scan = strict_order")
    found["with a filter of 1 %"] = _measure(
        sides, FILTERED, queries[:EXACT_QUERIES], _truth(rows, queries, np.arange(7, len(rows), GROUPS))
    )
    for connection in sides:
        connection.execute("SET enable_indexscan = off")
    # Another text, because PostgreSQL would keep its plan.
    found["exactly"] = _measure(sides, f"{SEARCH} OFFSET 0", queries[:EXACT_QUERIES], truth)
    for name, (own, other) in found.items():
        compared = f"{own.ms / other.ms:.1f}× pgvector ({other})"
        click.echo(f"{name}: {own}; {compared}")
    own, other = found["by the index"]
    return own.recall >= RECALL_MIN and own.ms <= RATIO_MAX * other.ms


@click.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option("--postgres", "programs", type=click.Path(exists=True, path_type=Path), help="The programs of a PostgreSQL with pgvector.")
@click.option("--postgres-data", type=click.Path(path_type=Path), help="Keep its data here for the next run: its index takes minutes.")
@click.option("--rows", "count", type=click.IntRange(min=2 * NEAREST * GROUPS), default=USUAL_ROWS, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
def main(file: Path, programs: Path | None, postgres_data: Path | None, count: int, nodes: int) -> None:
    """Measure searches for the nearest vectors."""
    end_servers_on_sigterm()
    embeddings = np.load(file)
    rows, queries = embeddings[:-QUERIES][:count], embeddings[-QUERIES:]
    click.echo(f"{len(rows):,} vectors of {rows.shape[1]} dimensions")
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-vectors-")))
        scratch.chmod(0o755)  # PostgreSQL may run as another user
        postgres = stack.enter_context(closing(PostgresSide(postgres_data or scratch, kv_rows=0, wide_rows=0, programs=programs)))
        postgres.start()
        _prepare(theirs := stack.enter_context(postgres.connect()))
        _load("pgvector", theirs, rows)
        cluster = stack.enter_context(ProcessCluster(scratch / "dsdb", nodes=nodes))
        cluster.wait_replicated(3 if nodes >= 3 else 1)
        _prepare(ours := stack.enter_context(psycopg.connect(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", autocommit=True)))
        _load("dsdb", ours, rows)
        time.sleep(SETTLE_S)
        before, begun = read_machine(), time.monotonic()
        pids = [node.pid for node in cluster.nodes]
        is_reached = _compare(ours, theirs, pids, rows, queries)
        click.echo(f"  {other_load(before, read_machine(), time.monotonic() - begun)}")
    sys.exit(0 if is_reached else 1)


if __name__ == "__main__":
    main()
