"""`python -m bench.large_files`: queries over a Parquet file of 2 GB, on a node with `--cache 64 --query-memory 256`.

The exit code is 1 if the node exceeds the memory that the manual names, or a query with a LIMIT reads more than 64 MB of the file.
"""

import os
import tempfile
from contextlib import closing
from pathlib import Path

import click
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

import dsdb
from bench.beyond_memory import MEMORY_MIB_MAX, OPTIONS
from bench.large_servers import Nodes, expect
from bench.machine import peak_mib, reset_peak
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep

GIGABYTES = 2.0
GROUP_ROWS, TEXT_BYTES, ROW_BYTES = 500_000, 180, 200
LIMITED_BYTES_MAX = 64e6


def write_file(path: Path, groups: int) -> None:
    """Write row groups of 100 MB, without compression."""
    letters = np.random.default_rng(1).integers(ord("a"), ord("z"), GROUP_ROWS * TEXT_BYTES, np.uint8)
    offsets = np.arange(GROUP_ROWS + 1, dtype=np.int32) * TEXT_BYTES
    texts = pa.StringArray.from_buffers(GROUP_ROWS, pa.py_buffer(offsets), pa.py_buffer(letters))
    schema = pa.schema({"id": pa.int64(), "kind": pa.int64(), "body": pa.string()})
    with pq.ParquetWriter(path, schema, compression="none", use_dictionary=False, write_statistics=["id"]) as writer:
        for group in range(groups):
            ids = np.arange(GROUP_ROWS) + group * GROUP_ROWS
            writer.write_table(pa.table([ids, ids % 100, texts], schema=schema))
    pa.default_memory_pool().release_unused()


def read_bytes() -> int:
    """Return the bytes that this process has read from files."""
    return int(Path("/proc/self/io").read_text().split()[1])


@click.command()
@click.option("--gigabytes", type=click.FloatRange(min=0.1), default=GIGABYTES, show_default=True)
def main(gigabytes: float) -> None:
    """Run each query once."""
    end_servers_on_sigterm()
    groups = round(gigabytes * 1e9 / ROW_BYTES / GROUP_ROWS)
    rows, misses = groups * GROUP_ROWS, list[str]()
    queries = {
        "`LIMIT 5`": ("SELECT * FROM {} LIMIT 5", [0, 1, 2, 3, 4]),
        "a condition and `LIMIT 5`": ("SELECT id, upper(body) FROM {} WHERE id % 1000 = 0 LIMIT 5", [0, 1000, 2000, 3000, 4000]),
        "one column": ("SELECT max(id) FROM {}", [rows - 1]),
        "all columns, joined": ("SELECT sum(length(body)), max(id) FROM {} JOIN kinds USING (kind)", [rows * TEXT_BYTES]),
    }
    with tempfile.TemporaryDirectory(prefix="dsdb-files-") as folder, closing(Nodes(Path(folder), 1, OPTIONS)) as nodes:
        write_file(file := Path(folder, "rows.parquet"), groups)
        nodes.start()
        nodes.run("CREATE TABLE kinds AS SELECT kind FROM generate_series(0, 99) AS g (kind)")
        with dsdb.connect(f"dsdb://{nodes.nodes[0].address}", autocommit=True) as connection:
            connection.execute(f"SELECT * FROM '{file}' LIMIT 1")  # loads the modules
            for label, (query, expected) in queries.items():
                reset_peak(os.getpid())
                with nodes.measured(label):
                    before = read_bytes()
                    expect(label, [row[0] for row in connection.execute(query.format(f"'{file}'"))], expected)
                    read, peak = read_bytes() - before, peak_mib(nodes.pids()[0])
                memory = f"node {peak:,.0f} of the manual's {MEMORY_MIB_MAX:,} MiB; client {peak_mib(os.getpid()):,.0f} MiB"
                figure = f"{gigabytes:g} GB of Parquet: {label}", f"reads {100 * read / file.stat().st_size:.1f} %", memory
                click.echo(" | ".join(figure))
                if gigabytes == GIGABYTES:
                    keep(*figure)
                if peak > MEMORY_MIB_MAX or ("LIMIT" in query and read > LIMITED_BYTES_MAX):
                    misses.append(label)
    if misses:
        raise click.ClickException(f"missed: {'; '.join(misses)}")


if __name__ == "__main__":
    main()
