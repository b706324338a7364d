"""A user's program, which runs unchanged on each version: it starts a node, and answers requests with that version's driver and shell.

    stdin    [way, text]                                                         one line of JSON each
    stdout   {"columns": [[name, type], …], "rows": [[text, …], …]}  or  {"error": its SQLSTATE or class, "message": …}

It imports nothing of the tests, and of dsdb only what programs may use.
"""

import contextlib
import csv
import io
import json
import sys
import warnings
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import openpyxl
import pandas
import polars
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq

import dsdb
from dsdb.cli.main import main as command
from dsdb.testing import Node

Answer = dict[str, Any]


def answer(columns: Iterable[Sequence[object]], rows: Iterable[Iterable[object]], spell: Callable[[Any], str] = repr) -> Answer:
    spelled = [[None if value is None else spell(value) for value in row] for row in rows]
    return {"columns": [list(map(str, each)) for each in columns], "rows": spelled}


def of_arrow(table: pa.Table) -> Answer:
    # Arrow prints the dates that Python lacks.
    rows = zip(*[[" ".join(column.slice(at, 1).to_string(window=99).split()) for at in range(len(column))] for column in table.columns])
    return answer([(field.name, field.type) for field in table.schema], rows, str)


def of_pandas(frame: pandas.DataFrame) -> Answer:
    columns = [column.to_numpy(column.dtype.base) if column.dtype.kind == "M" else column for _, column in frame.items()]
    return answer(zip(frame.columns, frame.dtypes), zip(*columns))


def of_polars(frame: polars.DataFrame) -> Answer:
    return of_arrow(frame.to_arrow()) | {"columns": [[name, str(dtype)] for name, dtype in frame.schema.items()]}


def of_file(form: str, data: bytes) -> Answer:
    if form in ("parquet", "arrow"):
        return of_arrow(pq.read_table(pa.BufferReader(data)) if form == "parquet" else pa.ipc.open_stream(data).read_all())
    if form == "xlsx":
        return answer([], openpyxl.load_workbook(io.BytesIO(data)).worksheets[0].values)
    text = data.decode(errors="replace")
    return answer([], csv.reader(io.StringIO(text, newline="")) if form == "csv" else [[line] for line in text.split("\n")], str)


class Program:
    """The clients of one node, with a method for each way."""

    def __init__(self, node: Node) -> None:
        self.url = f"{node.database.dsdb_url}?sslmode=disable"
        self.own = node.database.connect()
        self.postgres = psycopg.connect(node.database.url, autocommit=True, prepare_threshold=None, sslmode="disable")

    def both(self, sql: str) -> Answer:
        """Run a statement in both sessions, as for a setting."""
        self.own.execute(sql)
        return self.psycopg("text", sql)

    def psycopg(self, form: str, sql: str) -> Answer:
        result = self.postgres.execute(sql.encode(), binary=form == "binary").pgresult
        places = range(result.nfields)
        # The oids of users' types depend on how the node numbers its objects.
        types = [f"{oid if (oid := result.ftype(at)) < 10_000 else 0}({result.fmod(at)})" for at in places]
        rows = [[result.get_value(row, at) for at in places] for row in range(result.ntuples)]
        return answer(zip([result.fname(at).decode() for at in places], types), rows, bytes.hex if form == "binary" else bytes.decode)

    def copy(self, form: str, sql: str) -> Answer:
        with self.postgres.cursor().copy(f"COPY ({sql}) TO STDOUT (FORMAT {form})".encode()) as copy:
            return of_file(form, b"".join(map(bytes, copy)))

    def driver(self, method: str, sql: str) -> Answer:
        cursor = self.own.execute(sql)
        if method == "fetchall":
            return answer(cursor.description or (), cursor.fetchall() if cursor.description else ())
        if method == "stream":
            return of_polars(polars.DataFrame(cursor))
        found = getattr(cursor, method)()
        if isinstance(found, pandas.DataFrame | polars.DataFrame):
            return of_pandas(found) if isinstance(found, pandas.DataFrame) else of_polars(found)
        return of_arrow(found if isinstance(found, pa.Table) else found.read_all())

    def read_sql(self, kind: str, sql: str) -> Answer:
        return of_pandas(pandas.read_sql(sql, getattr(self.own, kind)))

    def export(self, form: str, sql: str) -> Answer:
        self.own.execute(f"COPY ({sql}) TO 'rows.{form}'")
        return of_file(form, Path(f"rows.{form}").read_bytes())

    def shell(self, form: str, sql: str) -> Answer:
        out, err = io.TextIOWrapper(data := io.BytesIO(), "utf-8", newline=""), io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            try:
                status = command(["sql", self.url, "--format", form, "-e", sql], standalone_mode=False)
            except SystemExit as end:
                status = end.code
        out.flush()
        return {"error": f"status {status}", "message": err.getvalue()} if status else of_file(form, data.getvalue())

    def reconnected(self, kind: str, texts: str) -> Answer:
        """Run all lines but the last in a session, end that session, and run the last line."""
        *setup, query = texts.split("\n")
        with dsdb.Pool(self.url, size_max=1, autocommit=True) as pool:
            with pool.connection() as connection:
                for text in setup:
                    connection.execute(text)
                [(pid,)] = connection.execute("SELECT pg_backend_pid()").fetchall()
            self.own.execute(f"SELECT pg_terminate_backend({pid})")
            while self.own.execute(f"SELECT 1 FROM pg_stat_activity WHERE pid = {pid}").fetchall():
                self.own.execute("SELECT pg_sleep(0.02)")
            if kind == "run":
                return answer([], pool.run(lambda connection: connection.execute(query).fetchall()))
            with pool.connection() as connection:
                return answer([], connection.execute(query).fetchall())

    def run(self, way: str, sql: str) -> Answer:
        name, *arguments = way.split()
        try:
            return partial(getattr(self, name), *arguments)(sql)
        except (Exception, polars.exceptions.PanicException) as error:
            return {"error": getattr(error, "sqlstate", None) or type(error).__name__, "message": str(error)}


def main() -> None:
    assert Path(dsdb.__file__).parents[1] == Path(sys.argv[1]), dsdb.__file__
    node = Node(None)
    try:
        node.start()
        program = Program(node)
        warnings.simplefilter("ignore")
        for line in sys.stdin:
            print(json.dumps(program.run(*json.loads(line))), flush=True)
    finally:
        node.kill()


if __name__ == "__main__":
    main()
