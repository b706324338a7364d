"""The ways out.  Each runs a query, reads its output as a user's program would, and returns the rows."""

import csv
import io
import re
import shutil
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

import openpyxl
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
from openpyxl.utils.escape import unescape

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.cli.shell.runner import Shell
from dsdb.driver.target import parse_target
from dsdb.protocol.postgres.values import binary_decoder, sql_type
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import format_text
from tests.differential.ways_out.equality import arrow_value, read_json

Rows = Sequence[Sequence[Any]]
FILE_FORMATS = ("csv", "jsonl", "parquet", "arrow", "xlsx")
_CSV_FIELD = re.compile(r'(?:"((?:[^"]|"")*)"|([^",\r\n]*))([,\n])')
_TABLE = "SELECT id, v FROM own.t ORDER BY id"


class Clients:
    """The clients of one node.  folder: for their files."""

    def __init__(self, port: int, folder: Path) -> None:
        self.folder = folder
        self.shell = Shell(parse_target(f"dsdb://127.0.0.1:{port}"), output_format="csv", out=io.StringIO(), err=io.StringIO())
        self.own = self.shell.connection
        self.connect = partial(psycopg.connect, host="127.0.0.1", port=port, user="root", autocommit=True, prepare_threshold=None)
        self.postgres = self.connect(dbname="defaultdb")

    def close(self) -> None:
        self.shell.close()
        self.postgres.close()

    def types_of(self, query: str) -> list[SqlType]:
        return self.own.cursor().types_of(f"{query} LIMIT 0")


def _fields(connection: psycopg.Connection[Any], query: str, *, is_binary: bool) -> Rows:
    result = connection.execute(query.encode(), binary=is_binary).pgresult
    assert result is not None
    return [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)]


def texts_of(connection: psycopg.Connection[Any], query: str) -> Rows:
    """Return the texts that psycopg receives."""
    return [[None if data is None else data.decode() for data in row] for row in _fields(connection, query, is_binary=False)]


def _decoded(rows: Iterable[Sequence[bytes | None]], clients: Clients, query: str) -> Rows:
    # The driver describes an oid as a bigint, but only it describes the types of users.
    described = [sql_type(column.type_code) for column in clients.postgres.execute(f"{query} LIMIT 0".encode()).description or ()]
    types = [
        other if (own.element or own).is_integer and not other.is_unknown else own for own, other in zip(clients.types_of(query), described)
    ]
    return [[None if data is None else format_text(binary_decoder(t)(bytes(data)), t) for data, t in zip(row, types)] for row in rows]


def _binary(clients: Clients, query: str) -> Rows:
    return _decoded(_fields(clients.postgres, query, is_binary=True), clients, query)


def _copy(form: str, clients: Clients, query: str) -> Rows:
    with clients.postgres.cursor().copy(f"COPY ({query}) TO STDOUT (FORMAT {form})".encode()) as copy:
        rows = _csv_rows(b"".join(map(bytes, copy))) if form == "csv" else list(copy.rows())
    return _decoded(rows, clients, query) if form == "binary" else rows


def _csv_rows(data: bytes) -> Rows:
    """Unlike Python's reader, tell NULL from the empty text."""
    rows: list[list[str | None]] = [[]]
    for field in _CSV_FIELD.finditer(data.decode()):
        rows[-1].append(field[2] or None if field[1] is None else field[1].replace('""', '"'))
        rows += [[]] * (field[3] == "\n")
    return rows[:-1]


def _arrow_rows(table: pa.Table) -> Rows:
    return list(zip(*[map(arrow_value, column) for column in table.columns]))


def _sheet_rows(data: bytes) -> Rows:
    def value(cell: Any) -> Any:
        return unescape(cell) if isinstance(cell, str) else Decimal(str(cell)) if isinstance(cell, float) else cell

    return [list(map(value, row)) for row in openpyxl.load_workbook(io.BytesIO(data)).worksheets[0].values]


_READERS: dict[str, Callable[[bytes], Rows]] = {
    "csv": _csv_rows,
    "jsonl": lambda data: [list(read_json(line.decode()).values()) for line in data.splitlines()],
    "json": lambda data: [list(row.values()) for row in read_json(data.decode())],
    "parquet": lambda data: _arrow_rows(pq.read_table(pa.BufferReader(data))),
    "arrow": lambda data: _arrow_rows(pa.ipc.open_stream(data).read_all()),
    "xlsx": _sheet_rows,
}


def _pandas(clients: Clients, query: str) -> Rows:
    columns = [column for _, column in clients.own.execute(query).fetch_df().items()]
    return list(zip(*[column.to_numpy(column.dtype.base) if column.dtype.kind == "M" else column for column in columns]))


def _export(form: str, clients: Clients, query: str) -> Rows:
    file = clients.folder / f"rows.{form}"
    if form == "xlsx":
        # openpyxl leaves out the last rows and columns if they are empty.
        query = query.replace(" FROM own.t", ", 0 FROM own.t")
    clients.own.execute(f"COPY ({query}) TO '{file}'")
    return [row[:-1] if form == "xlsx" else row for row in _READERS[form](file.read_bytes())]


def _shell(form: str, clients: Clients, query: str) -> Rows:
    data, err = io.BytesIO(), io.StringIO()
    shell = Shell(clients.shell.target, output_format=form, out=io.TextIOWrapper(data, "utf-8", newline=""), err=err)
    try:
        shell.rows(f"SELECT set_config('executor', '{clients.shell.column('SHOW executor', 'executor')[0]}', false)")
        if not shell.run(query):
            raise dsdb.DataError(err.getvalue())
    finally:
        shell.close()
    text = data.getvalue().decode(errors="replace")
    if form == "markdown":
        lines = [line[2:-2].split(" | ") for line in text.split("\n")[2:-1]]
        return [[re.sub(r"\\(.)|<br>", lambda found: found[1] or "\n", cell) for cell in line] for line in lines]
    return list(csv.reader(io.StringIO(text, newline="")))[1:] if form == "csv" else _READERS[form](data.getvalue())


def _round_trip(form: str, clients: Clients, query: str) -> Rows:
    file = clients.folder / f"table.{form}"
    options = "(HEADER)" * (form in ("csv", "xlsx"))
    clients.own.execute(f"COPY ({query}) TO '{file}' {options}")
    clients.own.execute("CREATE TABLE IF NOT EXISTS own.back (LIKE own.t); DELETE FROM own.back")
    clients.own.execute(f"COPY own.back FROM '{file}' {options}")
    return texts_of(clients.postgres, _TABLE.replace("own.t", "own.back"))


def dumped(form: str, clients: Clients, _: str) -> Rows:
    """Return the table of a case after a dump and its load."""
    shutil.rmtree(folder := str(clients.folder / "dump"), ignore_errors=True)
    list(dump(clients.own, folder, form))
    clients.own.execute("CREATE DATABASE loaded")
    try:
        with clients.own.clone("loaded") as own, clients.connect(dbname="loaded") as postgres:
            list(load(own, folder))
            return texts_of(postgres, _TABLE)
    finally:
        clients.own.execute("DROP DATABASE loaded WITH (FORCE)")


Way = Callable[[Clients, str], Rows]
OF_QUERIES: dict[str, Way] = {
    "psycopg binary": _binary,
    **{f"COPY {form}": partial(_copy, form) for form in ("text", "csv", "binary")},
    "fetchall": lambda clients, query: clients.own.execute(query).fetchall(),
    "fetch_arrow_table": lambda clients, query: _arrow_rows(clients.own.execute(query).fetch_arrow_table()),
    "fetch_record_batch": lambda clients, query: _arrow_rows(clients.own.execute(query).fetch_record_batch().read_all()),
    "fetch_df": _pandas,
    "fetch_polars": lambda clients, query: _arrow_rows(clients.own.execute(query).fetch_polars().to_arrow()),
    **{f"export {form}": partial(_export, form) for form in FILE_FORMATS},
    **{f"shell {form}": partial(_shell, form) for form in ("csv", "json", "markdown", "arrow", "parquet")},
}
ROUND_TRIPS: dict[str, Way] = {f"round trip {form}": partial(_round_trip, form) for form in FILE_FORMATS}
