"""The clients of `bench.ingest`, one process each: they read files and load the rows into a new table.

The timing starts when a client opens the files, and ends when all rows are durable.
"""

import io
import os
import time
from collections.abc import Callable

import msgspec
import pyarrow as pa

from bench.machine import peak_mib
from bench.tpch_queries import TABLES
from dsdb.files.locations import files_of
from dsdb.files.row_files import options_of, reader_of


class IngestJob(msgspec.Struct, frozen=True, kw_only=True):
    """One ingest.  dsdb's table exists already, a peer's does not."""

    client: str
    address: str
    table: str
    files: tuple[str, ...]


class IngestResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of an ingest.  peak_mib: the client's peak resident memory."""

    rows: int
    seconds: float
    cpu_s: float
    peak_mib: float


def create_table(name: str) -> str:
    """Return the CREATE TABLE of a table like lineitem."""
    return f"CREATE TABLE {name} ({TABLES['lineitem']})"


def _timed(ingest: Callable[[], int]) -> IngestResult:
    begun, used = time.monotonic(), time.process_time()
    rows = ingest()
    seconds, cpu_s = time.monotonic() - begun, time.process_time() - used
    return IngestResult(rows=rows, seconds=seconds, cpu_s=cpu_s, peak_mib=peak_mib(os.getpid()))


def _reader(job: IngestJob) -> pa.RecordBatchReader:
    locations = [location for name in job.files for location in files_of(name)]
    return reader_of(locations, options_of(locations[0].name, {}))


def ingest_dsdb(job: IngestJob) -> IngestResult:
    """Ingest with the driver."""
    import dsdb

    with dsdb.connect(job.address, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT 1").fetchall()
        return _timed(lambda: cursor.adbc_ingest(job.table, _reader(job), mode="append"))


def ingest_resumable(job: IngestJob) -> IngestResult:
    """Ingest with IMPORT INTO."""
    import dsdb

    pattern = f"{os.path.dirname(job.files[0])}/part-*"
    with dsdb.connect(job.address, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT 1").fetchall()
        return _timed(lambda: cursor.execute(f"IMPORT INTO {job.table} FROM '{pattern}' (FORMAT {_format(job)})").rowcount)


def _format(job: IngestJob) -> str:
    return job.files[0].rpartition(".")[2]


def ingest_duckdb(job: IngestJob) -> IngestResult:
    """Ingest into a DuckDB file, checkpoint included."""
    import duckdb

    with duckdb.connect(job.address) as connection:
        connection.execute(create_table("line"))

        def ingest() -> int:
            if job.files[0].endswith(".parquet"):
                source = connection.read_parquet(list(job.files))
            else:
                source = connection.from_arrow(_reader(job))
            source.insert_into("line")
            connection.execute("CHECKPOINT")
            [(count,)] = connection.execute("SELECT count(*) FROM line").fetchall()
            return int(count)

        return _timed(ingest)


def ingest_postgres(job: IngestJob) -> IngestResult:
    """Ingest with COPY, as CSV."""
    import psycopg
    from pyarrow import csv

    with psycopg.connect(job.address, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute(create_table(job.table))

        def ingest() -> int:
            with cursor.copy(f"COPY {job.table} FROM STDIN (FORMAT csv)") as copy:
                for batch in _reader(job):
                    text = io.BytesIO()
                    csv.write_csv(batch, text, csv.WriteOptions(include_header=False))
                    copy.write(text.getbuffer())
            return int(cursor.rowcount)

        return _timed(ingest)


CLIENTS: dict[str, Callable[[IngestJob], IngestResult]] = {
    "dsdb": ingest_dsdb,
    "resumable": ingest_resumable,
    "duckdb": ingest_duckdb,
    "postgres": ingest_postgres,
}
