"""`python -m bench.disk`: how soon the disk of removed rows is free again, in a cluster that is idle otherwise.

Each case loads rows, removes them in its way, and watches the stores' directories.  The goal: 90 % of what the rows took is free within two
minutes after `version_age`.  An UPDATE of all rows leaves as much as the load did.
"""

import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import click
import numpy as np
import pyarrow as pa

import dsdb
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

MEBIBYTES = 256
AGE_S = 10
SHARE_GOAL, GOAL_S, WAIT_S = 0.9, 120.0, 180.0
VALUE_BYTES = 240
CASES = {
    "drop": "DROP TABLE t",
    "truncate": "TRUNCATE t",
    "delete": "DELETE FROM t",
    "update": "UPDATE t SET n = n + 1",
    "rewrite": "ALTER TABLE t ALTER id TYPE NUMERIC(18)",
    "rollback": "ROLLBACK",
    "move": "ALTER TABLE t CONFIGURE PLACEMENT (replicas = 1)",
}


def rows_of(size_bytes: int) -> pa.Table:
    """Return rows that cannot be compressed."""
    count = size_bytes // VALUE_BYTES
    values = pa.FixedSizeBinaryArray.from_buffers(pa.binary(VALUE_BYTES), count, [None, pa.py_buffer(np.random.bytes(count * VALUE_BYTES))])
    return pa.table({"id": np.arange(count), "n": np.zeros(count, np.int64), "value": values.cast(pa.binary())})


def disk_bytes(directory: Path) -> int:
    """Return the size of all files below a directory."""
    total = 0
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def run_case(case: str, directory: Path, size_bytes: int, nodes: int, *, restarts: bool) -> tuple[float, float]:
    """Return the share of the disk that became free, and the seconds after `version_age` until it reached the goal."""
    copies = min(nodes, 3)
    removed_bytes = size_bytes * (max(copies - 1, 1) if case == "move" else copies)
    with ProcessCluster(directory, nodes=nodes) as cluster:
        cluster.wait_replicated(copies)
        with dsdb.connect(cluster.url, autocommit=True) as connection:
            connection.execute(f"SET CLUSTER SETTING version_age = '{AGE_S}s'")
            connection.execute("CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT, value BYTEA)")
            least = disk_bytes(directory) + size_bytes * {"update": copies, "rewrite": copies, "move": 1}.get(case, 0)
            if case == "rollback":
                connection.execute("BEGIN")
            connection.cursor().adbc_ingest("t", rows_of(size_bytes), mode="append")
            connection.execute(CASES[case])
        aged_at, most = time.monotonic() + AGE_S, disk_bytes(directory)
        if restarts:
            cluster.kill()
            for node in cluster.nodes:
                node.launch()
            for node in cluster.nodes:
                node.wait_serving()
        # The share is of the rows alone.  Their copies in logs must go too, but do not count as freed.
        while (share := 1 - (disk_bytes(directory) - least) / removed_bytes) < SHARE_GOAL:
            if time.monotonic() > aged_at + WAIT_S:
                break
            time.sleep(1.0)
        after_s = max(time.monotonic() - aged_at, 0.0)
        with dsdb.connect(cluster.url, autocommit=True) as connection:
            [(reported,)] = connection.execute("SELECT sum(used_bytes) FROM system.stores").fetchall()
        sizes = f"{most >> 20} MiB, then {disk_bytes(directory) >> 20}; used_bytes says {int(reported) >> 20}"
        click.echo(f"{case:10}{share:5.0%} free {after_s:4.0f} s after version_age ({sizes})")
        return share, after_s


@click.command()
@click.option("--mib", type=click.IntRange(min=32), default=MEBIBYTES, show_default=True, help="Size of the rows.")
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--case", "cases", type=click.Choice(list(CASES)), multiple=True, help="Default: all.")
@click.option("--restart", is_flag=True, help="Kill and start all nodes after the rows are removed.")
def main(mib: int, nodes: int, cases: Sequence[str], restart: bool) -> None:
    """Measure each case in a new cluster."""
    end_servers_on_sigterm()
    found = []
    for case in cases or CASES:
        with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name:
            found.append(run_case(case, Path(name), mib << 20, nodes, restarts=restart))
    share, after_s = min(share for share, _ in found), max(after_s for _, after_s in found)
    click.echo(f"at least {share:.0%} within {after_s:.0f} s (goal: {SHARE_GOAL:.0%} within {GOAL_S:.0f} s)")
    if (mib, nodes, cases, restart) == (MEBIBYTES, 3, (), False):
        keep(f"disk of {MEBIBYTES} MiB of removed rows", f"{share:.0%} free within {after_s:.0f} s after `version_age`")


if __name__ == "__main__":
    main()
