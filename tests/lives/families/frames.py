"""Data frames, partitions of results, and files in queries.  PostgreSQL has none of them, so it answers a plain statement instead."""

import contextlib
from collections.abc import Iterator
from typing import Any, NamedTuple

import pandas as pd
import polars as pl
import pyarrow as pa

import dsdb
from tests.lives.clients import Answer, Row
from tests.lives.draw import RELATION_NAMES, Draw, kind, listed
from tests.lives.life import ALWAYS_WRONG, REFUSED, DifferenceError, Life, Session, command, expect_rows
from tests.lives.schema import Column, Relation, quoted
from tests.lives.script import Command, call
from tests.lives.servers import NODES

NO_ARROW_TYPE = "2202E"
LOSSES = ("22003", "22008")
CHANGES = r"^(ALTER|DROP|TRUNCATE|REFRESH|REVOKE|GRANT|REASSIGN|CREATE (OR REPLACE|POLICY|TABLE.*(INHERITS|PARTITION OF)))"
"""Statements after which an old partition may be refused, or have other rows."""
_SORTS_OF_FILES = ("int", "text", "bool", "date", "float", "timestamp", "timestamptz")


@contextlib.contextmanager
def _session(life: Life, role: str = "NONE", shift: int = 0) -> Iterator[tuple[Session, Any]]:
    """Open a session of the native driver, and yield it with its connection."""
    with contextlib.closing(Session(life.servers, "native", (len(life.script) + shift) % NODES + 1)) as session:
        for client in (session.ours, session.theirs):
            client.run(f"SET ROLE {role}")
            client.run("SET TIME ZONE 'Asia/Tokyo'")
        yield session, session.ours.connection


def _lasting(draw: Draw, kinds: str) -> Relation:
    """Return a relation that other sessions see too."""
    return draw.pick(relation for relation in draw.schema.of_kind(kinds) if relation.schema != "pg_temp")


def _texts(columns: list[Column]) -> str:
    return listed(f"{column}::text" for column in columns)


# Frames


@kind(3)
def ingest_frame(draw: Draw) -> Command:
    place = draw.pick(draw.schema.schemas), draw.pick(RELATION_NAMES[:3])
    return call("ingest", *place, draw.one("kept", "kept", "plain"), draw.one(0, 5, 40), *draw.some(("calm", "it's", "ß"), 3))


@command
def ingest(life: Life, schema: str, name: str, types: str, count: str, *labels: str) -> str | None:
    """Replace a table by a frame.  PostgreSQL gets the driver's schema changes and the same rows, so the table lives on in both."""
    if life.schema().others_temporary:
        return "skipped"  # only in PostgreSQL would they keep a table or a type from being dropped
    rows = [(n, n if n % 3 else None, labels[n % len(labels)], n / 4) for n in range(int(count))]
    dtypes = {"a": "int64", "Qty": "UInt8", "c": pd.CategoricalDtype(labels), "d": "float64"}
    frame, table = pd.DataFrame(rows, columns=list(dtypes)).astype(dtypes), f"{quoted(schema)}.{quoted(name)}"
    with _session(life) as (session, connection):
        sent, run = list[str](), connection.run_statement
        connection.run_statement = lambda sql, *others: (run(sql, *others), sent.append(sql))[0]
        try:
            connection.cursor().adbc_ingest(name, frame, "replace", db_schema_name=schema, primary_key="a", keep_types=types == "kept")
        except dsdb.Error as error:
            # Something needs the old table, or has its name.
            if error.sqlstate not in ("2BP01", "42809", "42710", "3F000"):
                raise
            return error.sqlstate
        answers = [session.theirs.run(sql) for sql in sent if sql.startswith(("CREATE", "DROP"))]
        answers += [session.theirs.run(f"INSERT INTO {table} VALUES ($1, $2, $3, $4)", row) for row in rows]
        life.note_change(f"DROP TABLE {table}")
        expect_rows("PostgreSQL refuses the ingest", table, [answer for answer in answers if answer.sqlstate], [], ends_life=True)
        if types == "kept":
            _expect_frame(connection.execute(f"TABLE {table} ORDER BY a").df(), frame)
    return None


@kind(5)
def fetch_and_ingest(draw: Draw) -> Command:
    relation = _lasting(draw, "rpvm")
    return call("round_trip", relation, draw.one("df", "pl", "arrow"), *draw.some(relation.columns, 8))


@command
def round_trip(life: Life, relation: str, method: str, *columns: str) -> str | None:
    """Fetch a frame.  Append it to an empty copy of its source, and store it in a new table that keeps its types."""
    query = f"SELECT {listed(columns)} FROM {relation}"
    with _session(life) as (session, connection):
        if refusal := session.theirs.run(query).sqlstate:
            return refusal
        cursor = connection.execute(query)
        # Frames do not keep the scale of a number, or whether an interval has a day or 24 hours.
        items = listed(
            name if each[1].name in ("DECIMAL", "INTERVAL") else f"{name}::text" for name, each in zip(columns, cursor.description)
        )
        try:
            frame = getattr(cursor, method)(exact=True)
        except dsdb.DataError as error:
            if error.sqlstate not in (NO_ARROW_TYPE, *LOSSES):
                raise
            return error.sqlstate
        connection.execute(f"BEGIN; CREATE TEMP TABLE appended AS {query} LIMIT 0")
        cursor.adbc_ingest("appended", frame, "append", temporary=True)
        copy, source = (f"SELECT {items} FROM {each}" for each in ("appended", relation))
        added, lost = (life.ask(" EXCEPT ALL ".join(pair), session.ours).rows for pair in ((copy, source), (source, copy)))
        expect_rows("the appended frame has other rows", query, added, lost)
        connection.execute("CREATE SCHEMA of_frames")
        cursor.adbc_ingest("kept", frame, db_schema_name="of_frames", keep_types=True)
        _expect_frame(getattr(connection.execute("TABLE of_frames.kept"), method)(), frame)
    return None


def _expect_frame(found: Any, expected: Any) -> None:
    expect_rows("the frame comes back changed", type(expected).__module__, _cells(found), _cells(expected))


def _cells(frame: Any) -> list[Row]:
    """Return the values of a frame that are not NULL, each with the name and type of its column."""
    if isinstance(frame, pd.DataFrame):
        return [(name, str(column.dtype), value) for name, column in frame.items() for value in column.dropna()]
    if isinstance(frame, pl.DataFrame):
        return [(column.name, column.dtype, value) for column in frame for value in column.drop_nulls().to_list()]
    return [(field.name, field.type, value) for field in frame.schema for value in frame[field.name].drop_null().to_pylist()]


# Partitions


class Division(NamedTuple):
    query: str
    role: str
    partitions: list[bytes]
    expected: Answer
    place: int
    """In the script."""


class Divisions(list[Division]):
    """The queries that were divided, and wait for a second read."""


@kind(4)
def divide_query(draw: Draw) -> Command:
    relation = _lasting(draw, "rpvm")
    query = f"SELECT {_texts(draw.some(relation.columns, 4))} FROM {relation}{draw.where(relation.columns)}"
    return call("divide", query, draw.role() if draw.chance(0.4) else "NONE", draw.one(0, 2, 5))


@command
def divide(life: Life, query: str, role: str, count: str) -> str | None:
    """Divide a query, and read its partitions at another node and by a lazy frame."""
    with _session(life, role) as (session, connection):
        expected = session.theirs.run(query)
        try:
            partitions, _ = connection.cursor().adbc_execute_partitions(query, partitions=int(count) or None)
            lazy = () if expected.sqlstate else connection.scan_polars(query).collect().rows()
        except dsdb.Error as error:
            if error.sqlstate not in (expected.sqlstate, REFUSED):
                raise
            return error.sqlstate
    expect_rows("the lazy frame has other rows", query, lazy, expected.rows)
    life.memory(Divisions).append(division := Division(query, role, partitions, expected, len(life.script)))
    return _read(life, division)


@kind(3)
def read_old_partitions(draw: Draw) -> list[Command]:
    return [call("old_partitions")] if draw.life.memory(Divisions) else []


@command
def old_partitions(life: Life) -> str | None:
    """Read the partitions of the last division again.  They have the rows of its moment."""
    divisions = life.memory(Divisions)
    return _read(life, divisions.pop()) if divisions else "skipped"


def _read(life: Life, division: Division) -> str | None:
    may_differ = life.has_run(CHANGES, division.place)
    with _session(life, division.role, shift=1) as (_, connection):
        try:
            table = pa.concat_tables(connection.cursor().adbc_read_partition(each).arrow() for each in division.partitions)
        except dsdb.Error as error:
            if error.sqlstate in ALWAYS_WRONG or not (may_differ or error.sqlstate == division.expected.sqlstate):
                raise
            return error.sqlstate
    if may_differ:
        return "changed"
    if division.expected.sqlstate:
        raise DifferenceError(f"success, not {division.expected.sqlstate}", division.query)
    expect_rows("other rows", division.query, list(zip(*table.to_pydict().values())), division.expected.rows)
    return None


# Files


@kind(4)
def query_file(draw: Draw) -> Command:
    relation = _lasting(draw, "rp")
    columns = draw.some((column for column in relation.columns if column.sort in _SORTS_OF_FILES), 5)
    key, items = draw.pick(columns), listed(f"f.{column}" for column in draw.some(columns))
    # A file does not keep the collation of a column.
    plain = listed(f'{column} COLLATE "default"' if column.sort == "text" else column for column in columns)
    query = draw.one(
        f"SELECT {items} FROM FILE AS f{draw.where(columns)}",
        f"SELECT count(*) FROM (SELECT {items} FROM FILE AS f{draw.where(columns)} LIMIT 3) AS s",
        f"SELECT {items} FROM FILE AS f WHERE f.{key} IN (SELECT {key} FROM {relation}{draw.where(columns)})",
        f"SELECT {key}, count(*) FROM FILE AS f{draw.where(columns)} GROUP BY 1",
    )
    return call("file", draw.one("parquet", "parquet", "arrow"), f"SELECT {plain} FROM {relation}", query)


@command
def file(life: Life, file_format: str, source: str, query: str) -> str | None:
    """Export the rows of `source`, and run a query in which FILE stands for them."""
    path = life.directory / f"rows{len(life.script)}.{file_format}"
    with _session(life) as (session, connection):
        expected = session.theirs.run(query.replace("FILE", f"({source})"))
        if not expected.sqlstate:
            connection.execute(f"COPY ({source}) TO '{path}' (FORMAT {file_format})")
            expect_rows("other rows", query, life.ask(query.replace("FILE", f"'{path}'"), session.ours).rows, expected.rows)
    return expected.sqlstate
