"""Vectors on every way in and out: NumPy, Arrow, data frames, files, PostgreSQL's binary form, functions in Python, backups and dumps."""

import struct
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pandas as pd
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import sqlalchemy
from sqlalchemy.types import UserDefinedType

import dsdb
from dsdb.driver.connection import Connection
from tests.clients.connected_clients import clients, copies, port

__all__ = ["clients", "port"]

POINTS = np.random.default_rng(5).standard_normal((1_200, 16), dtype=np.float32)
Clients = tuple[Connection, psycopg.Connection]


def lists(points: np.ndarray) -> pa.Array:
    return pa.FixedSizeListArray.from_arrays(points.reshape(-1), points.shape[1])


def binary_form(items: list[float]) -> bytes:
    return struct.pack(f">hh{len(items)}f", len(items), 0, *items)


def copy_binary(connection: psycopg.Connection, column: str, rows: list[tuple[int, bytes | None]]) -> None:
    with connection.cursor().copy(f"COPY notes (id, {column}) FROM STDIN (FORMAT BINARY)") as copy:
        copy.set_types(["int4", "bytea"])
        for row in rows:
            copy.write_row(row)


def test_numpy_in_and_out(clients: Clients) -> None:
    own, other = clients
    own.execute("CREATE TABLE notes (id int PRIMARY KEY, v vector(16))")
    cursor = own.cursor()
    cursor.adbc_ingest("notes", pa.table({"id": range(50), "v": lists(POINTS[:50])}), "append")
    cursor.adbc_ingest("notes", pd.DataFrame({"id": range(50, 100), "v": list(POINTS[50:100].astype(np.float64))}), "append")
    own.execute("INSERT INTO notes SELECT * FROM ?", [pa.table({"id": range(100, 150), "v": lists(POINTS[100:150])})])
    own.execute("INSERT INTO notes VALUES (150, ?)", [POINTS[150]])
    cursor.executemany("INSERT INTO notes VALUES (?, ?)", list(enumerate(POINTS))[151:])

    everything = "SELECT v FROM notes ORDER BY id"
    assert own.execute(everything).fetch_arrow_table().column(0).combine_chunks() == lists(POINTS)
    frame = own.execute(everything).fetch_df()
    assert np.array_equal(np.stack(list(frame.v)), POINTS)
    assert (frame.v[0].dtype, frame.v[0].flags.owndata) == (np.float32, False)
    assert own.execute("SELECT v FROM notes WHERE v = ?", [POINTS[7]]).fetchall() == [(POINTS[7].tolist(),)]
    texts = [text for (text,) in other.execute(everything)]
    assert np.array_equal(np.array([text[1:-1].split(",") for text in texts], np.float32), POINTS)

    nearest = np.argsort(((POINTS - POINTS[9]) ** 2).sum(axis=1))[:5].tolist()
    for executor in ("rows", "engine"):
        own.execute(f"SET executor = {executor}")
        assert [id_ for (id_,) in own.execute("SELECT id FROM notes ORDER BY v <-> ? LIMIT 5", [POINTS[9]])] == nearest
    for wrong, message in (([1.0], "expected 16 dimensions, not 1"), ([np.nan] * 16, "NaN not allowed"), ([None] * 16, "nulls")):
        with pytest.raises(dsdb.DataError, match=f"{message}.*\\n.*Row 2"):
            cursor.adbc_ingest("notes", pa.table({"id": [-1, -2], "v": [[0.0] * 16, wrong]}), "append")


@pytest.mark.long
def test_binary_form(clients: Clients) -> None:
    _, other = clients
    other.execute("CREATE TABLE notes (id int PRIMARY KEY, v vector(16), w vector)")
    forms = [binary_form(point) for point in POINTS.tolist()]
    copy_binary(other, "v", [*enumerate(forms), (-1, None)])
    copy_binary(other, "w", list(enumerate(forms, start=len(forms))))
    assert [form for (form,) in other.execute("SELECT coalesce(v, w) FROM notes ORDER BY id", binary=True)] == [None, *forms, *forms]
    for wrong, message in (([1.0], "expected 16 dimensions, not 1"), ([np.inf] * 16, "infinite value not allowed")):
        with pytest.raises(psycopg.DataError, match=message):
            copy_binary(other, "v", list(enumerate([*forms, binary_form(wrong)], start=-9_000)))


@pytest.mark.long
def test_files_backups_and_dumps(clients: Clients, tmp_path: Path) -> None:
    own, _ = clients
    own.execute("CREATE TYPE place AS (at vector(2))")
    own.execute("CREATE TABLE notes (id int PRIMARY KEY, v vector(2), w vector, h halfvec(2), many vector(1)[], p place)")
    own.execute("INSERT INTO notes (id) VALUES (2)")
    own.execute("""INSERT INTO notes VALUES (1, '[0.1,-0]', '[1]', '[0.1,3]', '{[1],NULL}', '("[1,2]")')""")
    own.execute("INSERT INTO notes VALUES (3, '[3e38,1e-45]', '[1,2]', NULL, '{}', NULL)")
    shown = "SELECT notes::text FROM notes ORDER BY id"
    rows = own.execute(shown).fetchall()
    for suffix in ("parquet", "arrow", "csv", "jsonl"):
        own.execute(f"COPY notes TO '{tmp_path}/notes.{suffix}'")
        own.execute("DELETE FROM notes")
        own.execute(f"COPY notes FROM '{tmp_path}/notes.{suffix}'")
        assert own.execute(shown).fetchall() == rows, suffix
    types = [pa.list_(pa.float32(), 2), pa.list_(pa.float32()), pa.list_(pa.float16(), 2)]
    assert pq.read_schema(tmp_path / "notes.parquet").types[1:4] == types
    for copied in copies(own, tmp_path):
        assert copied.execute(shown).fetchall() == rows


@pytest.mark.long
def test_function_in_python() -> None:
    with dsdb.connect(autocommit=True) as own:
        body = "import numpy; return numpy.stack(v.to_numpy(zero_copy_only=False)) * factor.to_numpy()[:, None]"
        own.execute(f"CREATE FUNCTION scaled(v vector, factor real) RETURNS vector LANGUAGE plpyarrow IMMUTABLE STRICT AS '{body}'")
        own.execute("CREATE TABLE notes (id int PRIMARY KEY, v vector(2)); INSERT INTO notes VALUES (1, '[1,2]'), (2, NULL)")
        for executor in ("rows", "engine"):
            own.execute(f"SET executor = {executor}")
            assert own.execute("SELECT scaled(v, 2) FROM notes ORDER BY id").fetchall() == [([2, 4],), (None,)]
            with pytest.raises(dsdb.DataError, match="NaN not allowed"):
                own.execute("SELECT scaled(v, 'NaN') FROM notes").fetchall()


def test_what_the_package_pgvector_needs(port: int) -> None:
    class Vector(UserDefinedType[str]):
        cache_ok = True

        def result_processor(self, dialect: object, coltype: object) -> Callable[[str | None], str | None]:
            return lambda text: text

    engine = sqlalchemy.create_engine(f"dsdb://root@127.0.0.1:{port}/defaultdb")
    with engine.connect() as connection:
        query = sqlalchemy.text("SELECT '[0.1,2]'::vector AS v, NULL::vector AS w").columns(v=Vector(), w=Vector())
        assert connection.execute(query).all() == [("[0.1,2]", None)]
        assert connection.exec_driver_sql("SELECT to_regtype('_vector'), to_regtype('_sparsevec')").all() == [("vector[]", None)]
    engine.dispose()
