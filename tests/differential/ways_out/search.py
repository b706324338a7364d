"""Sends the result of a seed through every way out, and compares the values with the texts that psycopg receives."""

import contextlib
import re
import tempfile
import warnings
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import polars

import dsdb
from dsdb.driver import connection
from dsdb.session.native.answer import ArrowMessages
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import parse_text
from tests.differential.ways_out.cases import INLINE_ROWS_MAX, SCHEMA, Case
from tests.differential.ways_out.equality import is_same
from tests.differential.ways_out.ways import OF_QUERIES, ROUND_TRIPS, Clients, Rows, dumped, texts_of
from tests.node.threaded_cluster import Nodes

BATCH_BYTES = 60
REFUSALS = (
    ("fetchall", "Python"),
    ("fetch_|arrow|parquet", "has no type in Arrow"),
    ("fetch_(arrow|record|polars)|export", "Arrow's decimals do not hold"),
    ("fetch_record_batch", "type of its first rows"),
    ("fetch_df", "pandas"),
    ("fetch_polars", "Polars"),
)
"""Patterns of ways, and of the errors with which they may refuse a value.  A dump may refuse nothing."""


@contextlib.contextmanager
def started() -> Iterator[Clients]:
    """Start a node that sends a few rows in several batches."""
    encode = ArrowMessages.of
    with (
        mock.patch.object(connection, "INLINE_ROWS_MAX", INLINE_ROWS_MAX),
        mock.patch("dsdb.files.client_columns.READ_AHEAD_BYTES", 0),
        mock.patch.object(ArrowMessages, "of", lambda self, batch, _: encode(self, batch, max(BATCH_BYTES, batch.nbytes // 4))),
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(Nodes()) as nodes,
        contextlib.closing(Clients(nodes.nodes[0].address.port, Path(folder))) as clients,
    ):
        clients.postgres.execute(SCHEMA.encode())
        yield clients


def findings_of(clients: Clients, case: Case) -> Iterator[str]:
    """Yield a line for each way that changes a value, or fails without a clear error."""
    for statement in ("DROP SCHEMA IF EXISTS own CASCADE", "CREATE SCHEMA own", *case.setup):
        clients.postgres.execute(statement.encode())
    clients.own.execute(case.setup[0])
    texts, types = texts_of(clients.postgres, case.query), clients.types_of(case.query)
    ways = OF_QUERIES | (ROUND_TRIPS if case.is_table else {})
    if case.is_table and case.dump_format is not None:
        ways |= {f"dump {case.dump_format}": partial(dumped, case.dump_format)}
    for name, way in ways.items():
        try:
            with warnings.catch_warnings(action="error", category=UserWarning):
                rows = way(clients, case.query)
            if difference := _difference(name, rows, texts, types):
                yield f"{name}: {difference}"
        except (Exception, polars.exceptions.PanicException) as error:
            if isinstance(error, UserWarning) and re.search("is rounded to", str(error)) and not name.startswith(("dump", "fetch_df")):
                continue
            is_clear = any(re.search(names, name) and re.search(message, str(error)) for names, message in REFUSALS)
            if not isinstance(error, dsdb.DataError) or not is_clear or name.startswith("dump"):
                yield f"{name}: {type(error).__name__}: {error}"


def _difference(way: str, rows: Rows, texts: Rows, types: Sequence[SqlType]) -> str | None:
    if list(map(len, rows)) != list(map(len, texts)):
        return f"the rows have {list(map(len, rows))} values, expected {len(texts)} times {len(types)}"
    for values, column, type_ in zip(zip(*rows), zip(*texts), types):
        nan_is_null = way == "fetch_df" and (type_.is_text or not any("NaN" in (text or "") for text in column))
        for value, text in zip(values, column):
            if not _is_right(way, value, text, type_, nan_is_null=nan_is_null):
                return f"{value!r}, expected {text!r} of {type_}"
    return None


def _is_right(way: str, value: Any, text: str | None, type_: SqlType, *, nan_is_null: bool) -> bool:
    if way in ("shell csv", "shell markdown"):
        # As in psql, NULL looks like the empty text.  Markdown has one kind of line break.
        return bool(value == (re.sub(r"\r\n?", "\n", text or "") if way == "shell markdown" else text or ""))
    if way != "fetchall" and isinstance(value, str) and value == text:
        return True
    if way.endswith("xlsx") and text == "":
        return value is None  # an empty cell
    datum = None if text is None else parse_text(text, type_)
    if way.endswith("xlsx") and type_.is_numeric and None not in (value, datum):
        # A cell keeps neither zeros at the end, nor the sign of zero.
        return bool(parse_text(str(value), type_) == datum)
    if way == "fetchall":
        load = type_.definition.loader(type_)
        return repr(value) == repr(datum if datum is None or load is None else load(datum))
    return is_same(value, datum, type_, nan_is_null=nan_is_null)
