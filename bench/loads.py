"""`python -m bench.loads`: COPY in all its forms, and the schema changes that work on all rows, beside one PostgreSQL.

The table is that of `bench.bulk`.  The data for COPY is encoded before the timing starts.  Goals: COPY FROM at the rate of the native
ingest, which is measured too; no schema change above 8 times PostgreSQL's time.
"""

import io
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias

import click
import psycopg

import dsdb
from bench.bulk import COLUMNS, COPIED_BYTES, KINDS, ROWS, cpu_s, text_of
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from dsdb.cli.processes import ProcessCluster

Connection: TypeAlias = psycopg.Connection[Any]
Work: TypeAlias = Callable[[Connection], object]

NEW_TABLE = f"DROP TABLE IF EXISTS t; CREATE TABLE t ({COLUMNS})"
CHANGES = {
    "CREATE INDEX": "CREATE INDEX i ON t (name)",
    "REINDEX": "REINDEX INDEX i",
    "CREATE UNIQUE INDEX": "CREATE UNIQUE INDEX ON t (amount)",
    "index on an expression": "CREATE INDEX CONCURRENTLY ON t (upper(name))",
    "partial index": "CREATE INDEX ON t (seen) WHERE kind < 10",
    "index in a transaction": "BEGIN; CREATE INDEX ON t (kind); COMMIT",
    "UNIQUE DEFERRABLE": "ALTER TABLE t ADD UNIQUE (name) DEFERRABLE",
    "SET NOT NULL": "ALTER TABLE t ALTER name SET NOT NULL",
    "ADD CHECK": "ALTER TABLE t ADD CHECK (amount >= 0)",
    "ADD FOREIGN KEY": "ALTER TABLE t ADD FOREIGN KEY (kind) REFERENCES kinds",
}
REWRITES = {
    "ADD COLUMN, volatile": "ALTER TABLE t ADD luck FLOAT8 DEFAULT random()",
    "ADD COLUMN, generated": "ALTER TABLE t ADD twice FLOAT8 GENERATED ALWAYS AS (2 * amount) STORED",
    "ADD COLUMN, serial": "ALTER TABLE t ADD number SERIAL",
    "ALTER TYPE": "ALTER TABLE t ALTER kind TYPE TEXT",
    "ALTER TYPE of the key": "ALTER TABLE t ALTER id TYPE NUMERIC(12)",
    "another primary key": "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (name)",
}


def copy_in(pieces: Sequence[bytes], options: str, connection: Connection, before: str = "") -> None:
    """Send a message for each piece.  before: statements that begin a transaction."""
    if before:
        connection.execute(before.encode())
    with connection.cursor().copy(f"COPY t FROM STDIN {options}".encode()) as copy:
        for piece in pieces:
            copy.write(piece)
    connection.commit()


def copy_out(options: str, connection: Connection) -> bytes:
    """Return all rows."""
    found = io.BytesIO()
    with connection.cursor().copy(f"COPY t TO STDOUT {options}".encode()) as copy:
        found.writelines(copy)
    return found.getvalue()


def in_pieces(data: bytes) -> list[bytes]:
    """Cut data as psql does."""
    return [data[at : at + COPIED_BYTES] for at in range(0, len(data), COPIED_BYTES)]


def execute(statement: str, connection: Connection) -> None:
    """Run a statement."""
    connection.execute(statement.encode())


def works(rows: int, peer: Connection) -> Iterator[tuple[str, Work | None, Work]]:
    """Yield the name of each work, what prepares it, and the work."""
    text, empty = text_of(rows), partial(execute, NEW_TABLE)
    load = partial(copy_in, in_pieces(text), "")
    yield "COPY text", empty, load
    for form in ("csv", "binary"):
        yield f"COPY {form}", empty, partial(copy_in, in_pieces(copy_out(f"(FORMAT {form})", peer)), f"(FORMAT {form})")
    yield "COPY with escapes", empty, partial(copy_in, in_pieces(text.replace(b"name ", b"name\\n")), "")
    yield "COPY, a message a row", empty, partial(copy_in, text.splitlines(keepends=True), "")
    yield "COPY, READ COMMITTED", empty, partial(load, before="BEGIN ISOLATION LEVEL READ COMMITTED; SAVEPOINT s")
    yield "TRUNCATE and COPY", None, partial(load, before="BEGIN; TRUNCATE t")
    for form in ("text", "csv", "binary"):
        yield f"COPY TO, {form}", None, partial(copy_out, f"(FORMAT {form})")
    for name, statement in CHANGES.items():
        yield name, None, partial(execute, statement)
    for name, statement in REWRITES.items():
        yield name, lambda connection: (empty(connection), load(connection)), partial(execute, statement)


def timed(work: Callable[[], object], servers: Sequence[int]) -> tuple[float, float]:
    """Return the seconds that some work takes, and the processor time of servers meanwhile."""
    cpu_before, begun = cpu_s(servers), time.perf_counter()
    work()
    return time.perf_counter() - begun, cpu_s(servers) - cpu_before


@click.command()
@click.option("--rows", type=click.IntRange(min=2, max=1_000_000), default=ROWS, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
def main(rows: int, nodes: int) -> None:
    """Compare the statements."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name, closing(PostgresSide(Path(name), kv_rows=0, wide_rows=0)) as postgres:
        Path(name).chmod(0o755)  # PostgreSQL may run as another user
        postgres.start()
        with ProcessCluster(Path(name), nodes=nodes) as cluster, postgres.connect() as theirs:
            cluster.wait_replicated(min(nodes, 3))
            address, pids = cluster.nodes[0].address, [node.pid for node in cluster.nodes]
            with psycopg.connect(f"postgresql://root@{address}/defaultdb", autocommit=True) as ours:
                for connection in (ours, theirs):
                    connection.execute(KINDS)
                click.echo(f"{'seconds':26}{'dsdb':>8}{'its CPU':>9}{'PostgreSQL':>12}{'ratio':>8}")
                for label, prepare, work in works(rows, theirs):
                    if prepare is not None:
                        prepare(theirs)
                        prepare(ours)
                    (own_s, used_s), (peer_s, _) = timed(partial(work, ours), pids), timed(partial(work, theirs), ())
                    click.echo(f"{label:26}{own_s:8.2f}{used_s:9.2f}{peer_s:12.2f}{own_s / peer_s:8.2f}")
            with dsdb.connect(f"dsdb://root@{address}/defaultdb", autocommit=True) as native:
                table = native.execute("SELECT * FROM t ORDER BY id").fetch_arrow_table()
                native.execute(NEW_TABLE)
                own_s, used_s = timed(partial(native.cursor().adbc_ingest, "t", table, mode="append"), pids)
                click.echo(f"{'native ingest':26}{own_s:8.2f}{used_s:9.2f}")


if __name__ == "__main__":
    main()
