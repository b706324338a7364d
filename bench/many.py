"""Is `executemany` as fast as a data frame?  `python -m bench.many [--rows 10000] [--turns 3]`.

Three nodes update the same rows by key in three ways, in turns: with one UPDATE from a data frame, with `executemany` in a transaction, and
with `executemany` in autocommit.

Goal: `executemany` takes no longer than the frame.
"""

import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import click
import pyarrow as pa

import dsdb
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster
from dsdb.driver.connection import Connection

ROWS, TURNS = 10_000, 3
PAUSE_S = 1.0
"""Before each way, so that the work left by the previous one does not count."""
FRAME = "a frame"


def by_frame(connection: Connection, rows: int) -> None:
    """Add 1 to each row with one statement."""
    frame = pa.table({"id": range(rows), "step": [1] * rows})
    connection.execute("UPDATE t SET v = t.v + f.step FROM ? AS f WHERE t.id = f.id", [frame])


def by_runs(connection: Connection, rows: int) -> None:
    """Add 1 to each row with a run of its own."""
    connection.cursor().executemany("UPDATE t SET v = v + ? WHERE id = ?", [(1, key) for key in range(rows)])


WAYS: dict[str, tuple[Callable[[Connection, int], None], bool]] = {
    FRAME: (by_frame, False),
    "executemany in a transaction": (by_runs, False),
    "executemany in autocommit": (by_runs, True),
}
"""By name: the update, and whether it runs in autocommit."""


def measure(connection: Connection, rows: int, turns: int) -> dict[str, list[float]]:
    """Return the seconds of each way in each turn."""
    connection.execute("CREATE TABLE t (id BIGINT PRIMARY KEY, v BIGINT, note TEXT)")
    connection.execute("INSERT INTO t SELECT n, 0, 'row ' || n FROM generate_series(0, ?) AS g(n)", [rows - 1])
    connection.commit()
    seconds: dict[str, list[float]] = {name: [] for name in WAYS}
    for _ in range(turns):
        for name, (update, autocommit) in WAYS.items():
            connection.autocommit = autocommit
            time.sleep(PAUSE_S)
            began = time.monotonic()
            update(connection, rows)
            connection.commit()
            seconds[name].append(time.monotonic() - began)
    if connection.execute("SELECT count(*) FROM t WHERE v = ?", [turns * len(WAYS)]).fetchall() != [(rows,)]:
        raise click.ClickException("some rows were not updated once by each way")
    return seconds


@click.command()
@click.option("--rows", type=click.IntRange(min=1), default=ROWS, show_default=True)
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True)
def main(rows: int, turns: int) -> None:
    """Compare executemany of UPDATEs with an UPDATE from a data frame."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-many-") as scratch, ProcessCluster(Path(scratch), nodes=3) as cluster:
        cluster.wait_replicated(3)
        with dsdb.connect(cluster.url) as connection:
            seconds = measure(connection, rows, turns)
    for name, times in seconds.items():
        ratio = statistics.median(own / frame for own, frame in zip(times, seconds[FRAME], strict=True))
        click.echo(f"{rows:,} updates by {name}: {statistics.median(times):.2f} s, {ratio:.1f}× the frame's time")
        if name != FRAME and rows == ROWS and turns >= TURNS:
            keep(f"{rows:,} updates by {name}", f"{statistics.median(times):.2f} s", f"{ratio:.1f}× the time of a frame, goal 1×")


if __name__ == "__main__":
    main()
