"""A type works on every way in and out: both protocols, bulk paths, Arrow, files, backups and dumps."""

import re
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
    name = re.sub(r"\W", "_", request.node.name)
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


DOMAINS = """
CREATE SCHEMA app;
CREATE SEQUENCE numbers;
CREATE DOMAIN app.positive int CHECK (VALUE > 0);
CREATE DOMAIN number app.positive NOT NULL DEFAULT nextval('numbers');
CREATE DOMAIN tag text DEFAULT 'new';
CREATE FUNCTION is_word(text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN $1 <> ''; END $$;
ALTER DOMAIN tag ADD CHECK (is_word(VALUE));
CREATE TABLE items (id number PRIMARY KEY, amount app.positive, tags tag[], kind tag);
"""


@pytest.mark.long
def test_domains(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:
    own, other = clients
    own.execute(DOMAINS)

    def copy(amount: int) -> None:
        with other.cursor().copy("COPY items (amount) FROM STDIN") as rows:
            rows.write_row((amount,))

    insert = "INSERT INTO items (amount) VALUES (?)"
    for write in (
        copy,
        lambda amount: own.execute(insert, (amount,)),
        lambda amount: own.cursor().executemany(insert, [(1,), (amount,)]),
        lambda amount: own.cursor().executemany(insert, [(1,)] * MANY + [(amount,)]),
        lambda amount: own.cursor().adbc_ingest("items", pa.table({"amount": [amount]}), "append"),
        lambda amount: other.execute("UPDATE items SET amount = %b WHERE id = 1", (amount,)),
        lambda amount: other.execute("SELECT %s::app.positive", (amount,)),
    ):
        write(1)
        with pytest.raises((dsdb.IntegrityError, psycopg.IntegrityError), match="positive violates check"):
            write(0)
    with pytest.raises(psycopg.IntegrityError) as caught:
        other.execute("UPDATE items SET tags = %s", (["a", ""],))
    assert (caught.value.diag.schema_name, caught.value.diag.datatype_name, caught.value.diag.constraint_name) == (
        "public",
        "tag",
        "tag_check",
    )
    first = "SELECT * FROM items ORDER BY id LIMIT 1"
    assert own.execute(first).fetchall() == other.execute(first, binary=True).fetchall() == [(1, 1, None, "new")]

    own.execute("ALTER DOMAIN tag ADD CONSTRAINT known CHECK (VALUE <> 'new') NOT VALID; COMMENT ON CONSTRAINT known ON DOMAIN tag IS 'c'")
    shown = (
        "SELECT contypid::regtype::text, pg_get_constraintdef(oid), obj_description(oid) FROM pg_constraint WHERE contypid > 0 ORDER BY 2"
    )
    for copied in copies(own, tmp_path):
        assert copied.execute(shown).fetchall() == own.execute(shown).fetchall()
        assert copied.execute("INSERT INTO items (kind) VALUES ('old') RETURNING id > 1000").fetchall() == [(True,)]
        with pytest.raises(dsdb.IntegrityError, match="known"):
            copied.execute("INSERT INTO items DEFAULT VALUES")


@pytest.mark.parametrize(
    "write", ["INSERT INTO t VALUES (-1)", "CREATE TABLE u AS SELECT (-1)::amount AS n"], ids=["old_table", "new_table"]
)
@pytest.mark.parametrize("is_write_first", [True, False], ids=["1", "0"])
def test_domain_validation_beside_a_writer(clients: tuple[Connection, psycopg.Connection], write: str, is_write_first: bool) -> None:
    """A value and the constraint that forbids it are never both committed."""
    own, other = clients
    own.execute("CREATE DOMAIN amount int; CREATE TABLE t (n amount)")
    own.execute(f"BEGIN; {write}")
    other.execute("BEGIN; ALTER DOMAIN amount ADD CHECK (VALUE > 0)")
    first, second = (own, other) if is_write_first else (other, own)
    first.execute("COMMIT")
    with pytest.raises((dsdb.Error, psycopg.Error)) as caught:
        second.execute("COMMIT")
    assert caught.value.sqlstate in ("40001", "23514")
