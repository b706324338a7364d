"""Composite values reach each client in its own form, and come back whole from files, frames, backups and dumps."""

import asyncio
import datetime
import json
import time
import uuid
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import asyncpg
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from psycopg.types.composite import CompositeInfo, register_composite

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from dsdb.jobs.runner import JobRunner
from dsdb.node.embedded import open_embedded

SCHEMA = """
CREATE TYPE mood AS ENUM ('sad', 'well');
CREATE TYPE price AS (amount numeric(8,2), currency text);
CREATE TYPE item AS (name text, price price, older price[], mood mood, id uuid, at timestamptz, span interval, doc jsonb, data bytea);
CREATE TABLE t (n int PRIMARY KEY, item item, prices price[]);
INSERT INTO t VALUES
    (1, ('a "b", (c)', (1.5, 'EUR'), '{"(2,)",NULL}', 'well', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '2024-05-01 12:00Z',
     '1 day', '"x"', 'ab'), '{"(3,USD)"}'),
    (2, '("",,,,,,,"{""k"": [1.50]}",)', '{}'), (3, NULL, NULL)
"""
ID, AT = uuid.UUID("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"), datetime.datetime(2024, 5, 1, 12, tzinfo=datetime.UTC)
ITEM = ('a "b", (c)', (Decimal("1.50"), "EUR"), [(Decimal("2.00"), None), None], "well", ID, AT, datetime.timedelta(1), "x", b"ab")
TEXTS = "SELECT x::text FROM {} x ORDER BY n"


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    node = open_embedded(None)
    yield f"root@127.0.0.1:{node.address[1]}/defaultdb"
    node.close()


@pytest.fixture(scope="module")
def connection(url: str) -> Iterator[Connection]:
    with dsdb.connect(f"dsdb://{url}", autocommit=True) as opened:
        opened.execute(SCHEMA)
        yield opened


def rows(connection: Connection, text: str) -> list[tuple[Any, ...]]:
    return connection.execute(text).fetchall()


@pytest.mark.parametrize("executor", ["rows", pytest.param("engine", marks=pytest.mark.long)])
def test_the_driver_gives_tuples_and_structs(connection: Connection, executor: str) -> None:
    connection.execute(f"SET executor = {executor}")
    assert rows(connection, "SELECT item, ROW((item).*), (item).id FROM t WHERE n = 1") == [(ITEM, ITEM, ID)]
    assert rows(connection, "SELECT item FROM t, generate_series(1, 300) WHERE n = 1") == [(ITEM,)] * 300
    assert rows(connection, "SELECT ARRAY[ROW(1, 2.5), ROW('a')]") == [([(1, Decimal("2.5")), ("a",)],)]
    table = connection.execute("SELECT (item).price, prices FROM t ORDER BY n").fetch_arrow_table()
    price = pa.struct([("amount", pa.decimal128(8, 2)), ("currency", pa.string())])
    assert table.schema.types == [price, pa.list_(price)]
    assert table.to_pandas()["price"][0] == {"amount": Decimal("1.50"), "currency": "EUR"}
    connection.execute("RESET executor")


@pytest.mark.parametrize("name", ["t.csv", "t.jsonl", "t.parquet", "t.arrow"])
def test_files_keep_all_values(connection: Connection, tmp_path: Path, name: str) -> None:
    connection.execute("DROP TABLE IF EXISTS copied; CREATE TABLE copied (LIKE t)")
    connection.execute(f"COPY t TO '{tmp_path / name}'")
    connection.execute(f"COPY copied FROM '{tmp_path / name}'")
    assert rows(connection, TEXTS.format("copied")) == rows(connection, TEXTS.format("t"))


@pytest.mark.parametrize("binary", [False, True])
def test_psycopg_registers_composite_types(connection: Connection, url: str, binary: bool) -> None:
    with psycopg.connect(f"postgresql://{url}", autocommit=True) as client:
        info = CompositeInfo.fetch(client, "price")
        assert info is not None
        register_composite(info, client)
        assert info.python_type is not None
        given = [info.python_type(Decimal("7.25"), 'a,"b'), info.python_type(None, "")]
        mark = "%b" if binary else "%t"
        assert client.execute(f"SELECT * FROM unnest({mark}::price[])", [given], binary=binary).fetchall() == given
        assert client.execute(f"SELECT {mark}", [given[0]], binary=binary).fetchall() == [(given[0],)]
        assert client.execute("SELECT prices FROM t WHERE n = 1", binary=binary).fetchall() == [([(Decimal(3), "USD")],)]
        assert client.execute("SELECT ROW(1, NULL::text)", binary=binary).fetchall() == [((1 if binary else "1", None),)]


@pytest.mark.long
def test_asyncpg_learns_nested_types(connection: Connection, url: str) -> None:
    async def main() -> None:
        client = await asyncpg.connect(f"postgresql://{url}")
        row = await client.fetchval("SELECT t FROM t WHERE n = 1")
        assert (row["item"]["id"], row["item"]["older"][0]["amount"], row["item"]["mood"]) == (ID, 2, "well")
        assert await client.fetchval("SELECT n FROM t WHERE prices = $1", [(3, "USD")]) == 1
        await client.close()

    asyncio.run(main())


@pytest.mark.long
def test_backups_and_dumps_keep_types_and_values(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"BACKUP INTO '{tmp_path}/b'; RESTORE FROM '{tmp_path}/b' INTO restored; CREATE DATABASE loaded")
    list(dump(connection, f"{tmp_path}/d", "parquet"))
    with connection.clone("restored") as restored, connection.clone("loaded") as loaded:
        restored.autocommit = loaded.autocommit = True
        list(load(loaded, f"{tmp_path}/d"))
        for copy in (restored, loaded):
            copy.execute("ALTER TYPE mood RENAME VALUE 'well' TO 'fine'")
            assert rows(copy, TEXTS.format("t")) == [(text.replace("well", "fine"),) for (text,) in rows(connection, TEXTS.format("t"))]


@pytest.mark.long
def test_changefeeds_send_objects_and_texts(connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JobRunner, "poll_s", 0.05)
    for form in ("jsonl", "parquet"):
        connection.execute(f"CREATE CHANGEFEED {form} FOR TABLE t INTO '{tmp_path}/{form}' WITH (format '{form}')")
    until = time.monotonic() + 60
    while len(files := sorted([*tmp_path.glob("*/*.jsonl"), *tmp_path.glob("*/*.parquet")])) < 2:
        assert time.monotonic() < until
        time.sleep(0.02)
    assert json.loads(files[0].read_text().splitlines()[0])["prices"] == [{"amount": 3, "currency": "USD"}]
    assert pq.read_table(files[1])["prices"].to_pylist() == ['{"(3.00,USD)"}', "{}", None]


def test_an_index_stays_consistent_when_its_type_gets_an_attribute(connection: Connection) -> None:
    connection.execute("CREATE TYPE spot AS (x int); CREATE TABLE spots (at spot UNIQUE); INSERT INTO spots VALUES (ROW(1))")
    connection.execute("ALTER TYPE spot ADD ATTRIBUTE y int")
    assert rows(connection, "SELECT at FROM spots WHERE at = '(1,)'") == [((1, None),)]
    assert rows(connection, "SHOW CONSISTENCY FROM INDEXES") == []
