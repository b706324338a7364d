"""`python -m bench.dask_partitions`: the processor time of a result that reaches pandas by four partitions of Dask, and by one fetch.

The node and Dask's threads run in this process, so the times include both, and also dividing the query and joining the frames.
"""

import statistics
import tempfile
import time

import click
import numpy as np
import pyarrow as pa

import dsdb
from bench.table import keep

ROWS = 2_000_000
QUERY = "SELECT * FROM large"


@click.command()
@click.option("--rows", default=ROWS, show_default=True)
def main(rows: int) -> None:
    """Print the figure."""
    ids = np.arange(rows)
    table = pa.table(
        {"id": ids, "customer": ids % 1000, "weight": ids / 2, "city": pa.array(ids % 100).cast("string"), "at": ids.astype("M8[s]")}
    )
    with tempfile.TemporaryDirectory() as folder, dsdb.connect(f"{folder}/store", autocommit=True) as connection:
        connection.cursor().adbc_ingest("large", table, primary_key=["id"])
        connection.execute("ANALYZE large")
        assert connection.scan_dask(QUERY, partitions=4).npartitions == 4
        ways = {"fetch": lambda: connection.execute(QUERY).fetch_df(), "dask": lambda: connection.scan_dask(QUERY, partitions=4).compute()}
        seconds: dict[str, list[float]] = {name: [] for name in ways}
        for name in [*ways] * 9:
            began = time.process_time()
            assert len(ways[name]()) == rows
            seconds[name].append(time.process_time() - began)
    fetch, dask = map(statistics.median, seconds.values())
    figure = f"frames, processor time of four Dask partitions for {rows:,} rows", f"{dask / fetch:.2f} × fetch_df()"
    click.echo(f"{'  '.join(figure)}  ({dask:.3f} s and {fetch:.3f} s)")
    if rows == ROWS:
        keep(*figure)


if __name__ == "__main__":
    main()
