"""`python -m bench.idle`: the processor time of idle nodes, in clusters of three and six, against that of a lone node.

All clusters run at the same time, with the same tables, whose leases are spread.  The exit code is 1 if any node takes more than
TIMES_MAX the time of the lone one.

Not here: the counts of wake-ups and messages (`tests/sim/loads/test_idle_cluster`).
"""

import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

import click

import dsdb
from bench.machine import precise_cpu_s
from bench.sides.dsdb_cluster import DsdbSide
from bench.sides.port import end_servers_on_sigterm

TIMES_MAX = 2.0
TABLES = 4


def set_up() -> Iterator[str]:
    """Yield the statements that create the tables, each with rows in three ranges."""
    for name in [f"t{number}" for number in range(TABLES)]:
        yield f"CREATE TABLE {name} (id INT PRIMARY KEY, v TEXT)"
        yield f"INSERT INTO {name} VALUES (1, 'a'), (11, 'b'), (21, 'c')"
        yield f"ALTER TABLE {name} SPLIT AT VALUES (0), (10), (20)"
        yield f"ALTER TABLE {name} SCATTER"


@click.command()
@click.option("--nodes", type=click.IntRange(min=2), multiple=True, default=(3, 6), show_default=True, help="May be repeated.")
@click.option("--rest", type=click.FloatRange(min=0), default=60.0, show_default=True, help="Seconds before the measurement.")
@click.option("--seconds", type=click.FloatRange(min=1), default=60.0, show_default=True)
@click.option("--commit", metavar="COMMIT", help="Measure the nodes of another commit.")
def main(nodes: Sequence[int], rest: float, seconds: float, commit: str | None) -> None:
    """Print the milliseconds of processor time that each node takes in a second."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
        sides = [
            DsdbSide(directory / str(size), kv_rows=0, wide_rows=0, http=True, commit=commit, nodes=size) for size in sorted({1, *nodes})
        ]
        for side in sides:
            stack.callback(side.close)
            side.start()
            with dsdb.connect(side.url, autocommit=True) as connection:
                # Without ANALYZE, the first statistics would be made a minute later, during the measurement.
                for statement in (*set_up(), "ANALYZE"):
                    connection.execute(statement)
        time.sleep(rest)
        before = {pid: precise_cpu_s(pid) for side in sides for pid in side.servers()}
        time.sleep(seconds)
        used_ms = [[(precise_cpu_s(pid) - before[pid]) / seconds * 1000 for pid in side.servers()] for side in sides]
    [lone_ms] = used_ms[0]
    click.echo("nodes   mean  busiest  ms a second, by node")
    for each in used_ms:
        times = f"{sum(each) / len(each) / lone_ms:6.2f}×{max(each) / lone_ms:8.2f}×"
        click.echo(f"{len(each):5}{times}  {' '.join(f'{ms:.2f}' for ms in each)}")
    sys.exit(0 if max(map(max, used_ms)) <= TIMES_MAX * lone_ms else 1)


if __name__ == "__main__":
    main()
