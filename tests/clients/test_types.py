"""A type works on every way in and out: both protocols, bulk paths, Arrow, files, backups and dumps."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pyarrow as pa
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from dsdb.node.embedded import open_embedded

MANY = 1_200
"""From 1,000 rows on, `executemany` sends an Arrow table."""


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    node = open_embedded(None)
    yield node.address[1]
    node.close()


def connect(port: int, database: str = "defaultdb") -> Connection:
    return dsdb.connect(f"dsdb://root@127.0.0.1:{port}/{database}", autocommit=True)


@pytest.fixture
def clients(port: int, request: pytest.FixtureRequest) -> Iterator[tuple[Connection, psycopg.Connection]]:
    name = request.node.name[:40]
    with connect(port) as first:
        first.execute(f"CREATE DATABASE {name}")
    with connect(port, name) as own, psycopg.connect(f"host=127.0.0.1 port={port} user=root dbname={name}", autocommit=True) as other:
        yield own, other


def copies(connection: Connection, place: Path) -> Iterator[Connection]:
    """Yield the database as a backup restores it, and as a dump does."""
    name = connection.execute("SELECT current_database()").fetchall()[0][0]
    connection.execute(f"BACKUP INTO '{place}/backup'; RESTORE FROM '{place}/backup' INTO {name}_b; CREATE DATABASE {name}_d")
    list(dump(connection, f"{place}/dump", "parquet"))
    for suffix in "bd":
        with connection.clone(f"{name}_{suffix}") as copy:
            copy.autocommit = True
            if suffix == "d":
                list(load(copy, f"{place}/dump"))
            yield copy


def test_mac_addresses(clients: tuple[Connection, psycopg.Connection], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own, other = clients
    own.execute("CREATE TABLE hosts (mac macaddr PRIMARY KEY, seen macaddr[])")
    own.cursor().executemany("INSERT INTO hosts VALUES (?, ?)", [(f"0A002B{n:06X}", ["1:2:3:4:5:6"]) for n in range(MANY)])
    own.cursor().adbc_ingest("hosts", pa.table({"mac": ["1-0-0-0-0-A"], "seen": [["0800.2B01.0203", None]]}), "append")
    with other.cursor().copy("COPY hosts FROM STDIN") as copy:
        copy.write_row(("2:0:0:0:0:B", "{}"))
    with other.cursor().copy("COPY hosts (mac) FROM STDIN (FORMAT BINARY)") as copy:
        copy.set_types(["bytea"])
        copy.write_row((b"\3\0\0\0\0\x0c",))
    (tmp_path / "in.csv").write_text("4:0:0:0:0:D,{a:b:c:d:e:f}\n")
    own.execute(f"COPY hosts FROM '{tmp_path}/in.csv' (FORMAT csv, HEADER false)")
    with pytest.raises(dsdb.DataError, match="invalid input syntax for type macaddr"):
        own.cursor().adbc_ingest("hosts", pa.table({"mac": ["no address"]}), "append")

    first = "SELECT * FROM hosts ORDER BY mac LIMIT 5"
    rows = [
        ("01:00:00:00:00:0a", ["08:00:2b:01:02:03", None]),
        ("02:00:00:00:00:0b", []),
        ("03:00:00:00:00:0c", None),
        ("04:00:00:00:00:0d", ["0a:0b:0c:0d:0e:0f"]),
        ("0a:00:2b:00:00:00", ["01:02:03:04:05:06"]),
    ]
    assert own.execute(first).fetchall() == other.execute(first).fetchall() == rows
    assert own.execute("TABLE hosts").fetch_arrow_table().schema.types == [pa.string(), pa.list_(pa.string())]
    found = other.execute("SELECT mac FROM hosts WHERE mac = %s", ("1:0:0:0:0:A",), binary=True)
    assert (found.description[0].type_code, found.fetchall()) == (829, [(b"\1\0\0\0\0\x0a",)])
    for copied in copies(own, tmp_path):
        assert copied.execute(first).fetchall() == rows
        assert copied.execute("SELECT count(*) FROM hosts WHERE mac > '9:0:0:0:0:0'").fetchall() == [(MANY,)]

    monkeypatch.setattr("dsdb.driver.wire.TypeName", [dsdb.driver.wire.TypeName.OIDVECTOR])
    with own.clone() as released:
        cursor = released.execute(first)
        assert (cursor.description[0][1], cursor.fetchall()) == (dsdb.STRING, rows)
