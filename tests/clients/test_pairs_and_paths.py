"""Clients read and write hstore and ltree, on every way in and out."""

import asyncio
from pathlib import Path

import asyncpg
import psycopg
import psycopg2.extras
import pyarrow as pa
import pytest
import sqlalchemy as sa
from psycopg.types import TypeInfo
from psycopg.types.hstore import register_hstore
from sqlalchemy.dialects.postgresql import HSTORE

import dsdb
from dsdb.driver.connection import Connection
from tests.clients.connected_clients import MANY, clients, copies, port

__all__ = ["clients", "port"]
pytestmark = pytest.mark.long

PAIRS = {"a": "1", 'q"\\': None, "é ": ""}
TABLE = "CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE TABLE t (p ltree PRIMARY KEY, h hstore, hs hstore[], q lquery)"


def test_our_driver_and_copies(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:
    own, other = clients
    own.execute(f"{TABLE}; CREATE INDEX ON t USING gin (h); CREATE INDEX ON t USING gist (p)")
    own.execute("INSERT INTO t VALUES (?, ?, ?, ?)", ("a", PAIRS, [{"k": "v"}, None], "*{0,}"))
    own.cursor().executemany("INSERT INTO t (p, h) VALUES (?, ?)", [(f"many.n{n}", {"n": str(n)}) for n in range(MANY)])
    own.cursor().adbc_ingest("t", pa.table({"p": ["a-b"], "h": ["bb=>1,c=>2"], "hs": [["x=>y"]]}), "append")
    with other.cursor().copy("COPY t (p, h) FROM STDIN") as copy:
        copy.write_row(("a.b", "z => NULL"))
    with pytest.raises(dsdb.DataError, match="only an object of strings"):
        own.execute("INSERT INTO t VALUES ('b', ?)", ({"n": 1},))
    with pytest.raises(dsdb.Error, match="ltree syntax error"):
        own.cursor().adbc_ingest("t", pa.table({"p": ["a b"]}), "append")

    first = "SELECT * FROM t ORDER BY p LIMIT 3"
    rows = [("a", PAIRS, [{"k": "v"}, None], "*"), ("a.b", {"z": None}, None, None), ("a-b", {"c": "2", "bb": "1"}, [{"x": "y"}], None)]
    assert own.execute(first).fetchall() == rows
    assert own.execute("SELECT p FROM t WHERE h = ? AND h @> ?", (PAIRS, {"a": "1"})).fetchall() == [("a",)]
    assert own.execute("SELECT p FROM t WHERE h ? ? AND p <@ ? AND p @ ?", ("z", "a", "b")).fetchall() == [("a.b",)]
    assert own.execute(first).fetch_arrow_table().to_pandas()["h"][2] == '"c"=>"2", "bb"=>"1"'
    for copied in copies(own, tmp_path):
        assert copied.execute(first).fetchall() == rows
        assert copied.execute("SELECT p FROM t WHERE h @> 'n=>7'").fetchall() == [("many.n7",)]
        assert copied.execute("SELECT count(*), sum((h -> 'n')::int) FROM t WHERE p ~ 'many.*'").fetchall() == [(MANY, sum(range(MANY)))]


def test_postgres_drivers(clients: tuple[Connection, psycopg.Connection], port: int) -> None:
    own, other = clients
    own.execute(TABLE)
    register_hstore(TypeInfo.fetch(other, "hstore"), other)
    other.execute("INSERT INTO t VALUES (%s, %b, %t, 'a|b')", ("a.b", PAIRS, [PAIRS]))
    for is_binary in (False, True):
        assert other.execute("SELECT h, hs FROM t WHERE h = %s", (PAIRS,), binary=is_binary).fetchall() == [(PAIRS, [PAIRS])]
    with other.cursor().copy("COPY t TO STDOUT (FORMAT binary)") as copy:
        data = b"".join(map(bytes, copy))
    assert b"\0\0\0\4\1a.b" in data
    own.execute("DELETE FROM t")
    with other.cursor().copy("COPY t FROM STDIN (FORMAT binary)") as copy:
        copy.write(data)
    for wrong in (b"\0\0\0\1", b"\0\0\0\0x", b"\0\0\0\1\0\0\0\x09a", b"\xff\xff\xff\xff"):
        with pytest.raises(psycopg.DataError), other.cursor().copy("COPY t (p, h) FROM STDIN (FORMAT binary)") as copy:  # noqa: PT012
            copy.set_types(["bytea", "bytea"])
            copy.write_row((b"\1z", wrong))

    older = psycopg2.connect(host="127.0.0.1", port=port, user="root", dbname=other.info.dbname)
    psycopg2.extras.register_hstore(older)
    with older.cursor() as cursor:
        cursor.execute("SELECT *, %s FROM t WHERE h = %s", ({}, PAIRS))
        assert cursor.fetchall() == [("a.b", PAIRS, [PAIRS], "a|b", {})]
    older.close()

    async def by_asyncpg() -> object:
        connection = await asyncpg.connect(host="127.0.0.1", port=port, user="root", database=other.info.dbname)
        await connection.set_builtin_type_codec("hstore", codec_name="pg_contrib.hstore")
        found = await connection.fetchrow("SELECT p, h FROM t WHERE h @> $1 AND p <@ $2 AND p ~ $3", {"a": "1"}, "a", "*.b")
        await connection.close()
        return tuple(found)

    assert asyncio.run(by_asyncpg()) == ("a.b", PAIRS)


@pytest.mark.parametrize("scheme", ["dsdb", "postgresql+psycopg", "postgresql+psycopg2"])
def test_sqlalchemy(clients: tuple[Connection, psycopg.Connection], port: int, scheme: str) -> None:
    clients[0].execute("CREATE EXTENSION hstore; CREATE TABLE t (h hstore)")
    engine = sa.create_engine(f"{scheme}://root@127.0.0.1:{port}/{clients[1].info.dbname}", poolclass=sa.NullPool)
    with engine.begin() as connection:
        table = sa.Table("t", sa.MetaData(), autoload_with=connection)
        pairs = table.c.h
        assert isinstance(pairs.type, HSTORE)
        connection.execute(table.insert(), [{"h": PAIRS}, {"h": {}}])
        query = sa.select(pairs, pairs["a"], pairs.delete("a") + {"b": "2"}).where(pairs.has_key("a"), pairs.contains({"a": "1"}))
        assert connection.execute(query).all() == [(PAIRS, "1", {"b": "2", 'q"\\': None, "é ": ""})]
