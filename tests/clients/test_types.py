"""A type works on every way in and out: both protocols, bulk paths, Arrow, files, backups and dumps."""

import asyncio
import datetime
import ipaddress
from decimal import Decimal
from pathlib import Path

import asyncpg
import psycopg
import pyarrow as pa
import pytest
from psycopg.types.multirange import Multirange
from psycopg.types.range import Range

import dsdb
from dsdb.driver.connection import Connection
from tests.clients.connected_clients import MANY, clients, copies, port

__all__ = ["clients", "port"]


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


@pytest.mark.long
def test_networks_and_ranges(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:
    own, other = clients
    own.execute("CREATE TABLE leases (ip inet PRIMARY KEY, net cidr, during tstzrange, ports int4multirange, sizes numrange[])")
    own.execute("CREATE INDEX ON leases USING gist (during); CREATE TABLE texts (ip text)")
    ips, net = [ipaddress.ip_address(f"10.0.0.{n}") for n in range(6)], ipaddress.ip_network("2001:db8::/32")
    noon, insert = datetime.datetime(2020, 1, 1, 12, tzinfo=datetime.UTC), "INSERT INTO leases VALUES (?, ?, ?, ?, ?)"
    ours = (net, dsdb.Range(noon, None), dsdb.Multirange([dsdb.Range(1, 3), dsdb.Range(5, 6)]), [dsdb.Range(1, 2, "(]"), None])
    theirs = (net, Range(noon, None), Multirange([Range(1, 3), Range(5, 6)]), [Range(1, 2, "(]"), None])
    texts = ("2001:DB8:0::/32", "[2020-01-01 13:00+01,)", "{[5,5],(0,2]}", ["(1,2]", None])
    own.execute(insert, (ips[0], *ours))
    other.execute("INSERT INTO leases VALUES (%b, %b, %b, %s, %s::numrange[])", (ips[1], *theirs))
    own.cursor().adbc_ingest(
        "leases", pa.Table.from_pylist([dict(zip(("ip", "net", "during", "ports", "sizes"), ("10.0.0.2/32", *texts)))]), "append"
    )
    for ip, form in zip(ips[3:5], ("TEXT", "BINARY")):
        with other.cursor().copy(f"COPY leases FROM STDIN (FORMAT {form})") as copy:
            copy.set_types(["inet", "cidr", "tstzrange", "int4multirange", "numrange[]"])
            copy.write_row((ip, *theirs))
    own.cursor().executemany(insert, [(ips[5] + n, *ours) for n in range(MANY)])

    first = "SELECT * FROM leases ORDER BY ip LIMIT 6"
    assert own.execute(first).fetchall() == [(ip, *ours) for ip in ips]
    assert other.execute(first).fetchall() == other.execute(first, binary=True).fetchall() == [(ip, *theirs) for ip in ips]
    assert own.execute(first).fetch_arrow_table().schema.types == [*[pa.string()] * 4, pa.list_(pa.string())]
    ends = "SELECT inet_client_addr(), inet_server_addr(), inet_server_port()"
    assert other.execute(ends).fetchall() == [(*[ipaddress.ip_address("127.0.0.1")] * 2, other.info.port)]
    client = "SELECT client_addr, host(client_addr) FROM pg_stat_activity WHERE pid = pg_backend_pid() AND client_addr << '127.0.0.0/8'"
    assert other.execute(client).fetchall() == [("127.0.0.1", "127.0.0.1")]
    # Programs for released versions keep addresses as text.
    other.execute("INSERT INTO texts VALUES (%t)", ips[:1])
    assert other.execute("SELECT ip FROM texts WHERE ip = %t", ips[:1]).fetchall() == [("10.0.0.0",)]
    for copied in copies(own, tmp_path):
        found = copied.execute(
            "SELECT * FROM leases WHERE during @> ? AND ip << ? ORDER BY ip", (noon, ipaddress.ip_network("10.0.0.0/31"))
        )
        assert found.fetchall() == [(ip, *ours) for ip in ips[:2]]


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


@pytest.mark.long
def test_times_and_wide_decimals(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:
    own, other = clients
    own.execute("CREATE TABLE t (n numeric(60, 8) PRIMARY KEY, huge numeric(78), at timetz(1), span interval hour to minute)")
    noon, hour = datetime.time(12, tzinfo=datetime.timezone(datetime.timedelta(hours=-3.5))), datetime.timedelta(hours=1)
    late, more = noon.replace(microsecond=1), hour + datetime.timedelta(seconds=59)
    own.cursor().executemany("INSERT INTO t VALUES (?, ?, ?, ?)", [(10**50 + n, 2**256, late, more) for n in range(MANY)])
    given = {"n": pa.array([Decimal("1e-8")], pa.decimal256(60, 8)), "huge": [1], "at": ["12:00-03:30"], "span": [hour]}
    own.cursor().adbc_ingest("t", pa.table(given), "append")
    with other.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("".join([f"{-n}\t1.4\t12:00:00.01-03:30\t60\n" for n in range(2, 202)]))
    with other.cursor().copy("COPY t FROM STDIN (FORMAT BINARY)") as copy:
        copy.write_row((Decimal("2.000000001"), Decimal("0.5"), late, more))
    other.execute("INSERT INTO t VALUES (%b, %b, %b, %b)", (Decimal(3), Decimal("1.1"), late, more))
    (tmp_path / "in.csv").write_text("4,0.9,12:00-0330,01:00:30\n")
    own.execute(f"COPY t FROM '{tmp_path}/in.csv' (FORMAT csv, HEADER false)")

    groups = "SELECT huge, at, span, count(*), min(n)::text, max(n)::text FROM t GROUP BY 1, 2, 3 ORDER BY 1"
    rows = [
        (1, noon, hour, 204, "-201.00000000", "4.00000000"),
        (2**256, noon, hour, MANY, f"{10**50}.00000000", f"{10**50 + MANY - 1}.00000000"),
    ]
    assert own.execute(groups).fetchall() == other.execute(groups).fetchall() == other.execute(groups, binary=True).fetchall() == rows
    table = own.execute("SELECT n, huge, at FROM t WHERE n >= 0 ORDER BY n").fetch_arrow_table()
    assert (table.schema.types, table["n"][0].as_py()) == ([pa.decimal256(60, 8), pa.string(), pa.string()], Decimal("1e-8"))
    assert own.execute("SELECT sum(n) FROM t WHERE n = ?", [10**50]).fetch_arrow_table()[0].to_pylist() == [10**50]
    assert [(each.precision, each.scale) for each in other.execute("SELECT n, huge FROM t LIMIT 0").description] == [(60, 8), (78, 0)]
    for copied in copies(own, tmp_path):
        assert copied.execute(groups).fetchall() == rows
        assert copied.execute("SHOW COLUMNS FROM t").fetchall() == own.execute("SHOW COLUMNS FROM t").fetchall()


def test_styles_of_dates_and_intervals(clients: tuple[Connection, psycopg.Connection]) -> None:
    own, other = clients
    other.execute("CREATE TABLE t (d date PRIMARY KEY, i interval, many timestamp[])")
    query = b"SELECT *, ROW(d) FROM t WHERE d = $1"
    assert not other.pgconn.exec_params(query, [b"01/02/2003"]).ntuples
    other.execute("SET DateStyle = German; SET IntervalStyle = sql_standard")
    assert [other.info.parameter_status(name) for name in ("DateStyle", "IntervalStyle")] == ["German, DMY", "sql_standard"]
    with other.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("01/02/2003\t-1 2:00\t{01/02/2003}\n")
    shown = [b"01.02.2003", b"-1 2:00:00", b'{"01.02.2003 00:00:00"}', b"(01.02.2003)"]
    for types in (None, [1082]):
        found = other.pgconn.exec_params(query, [b"01/02/2003"], types)
        assert [found.get_value(0, place) for place in range(4)] == shown
    with other.cursor().copy("COPY t TO STDOUT") as copy:
        assert b"".join(copy) == b"\t".join(shown[:3]) + b"\n"
    assert own.execute("SELECT d::text, i::text FROM t").fetchall() == [("2003-02-01", "-1 days -02:00:00")]


def test_objects_travel_as_their_names(clients: tuple[Connection, psycopg.Connection]) -> None:
    own, other = clients
    own.execute("CREATE TABLE t (id int PRIMARY KEY, rel regclass, types regtype[], at timestamp(6))")
    own.cursor().executemany("INSERT INTO t VALUES (?, ?, ?, ?)", [(n, "t", ["int4"], datetime.datetime(2020, 1, 1)) for n in range(MANY)])
    other.execute("INSERT INTO t VALUES (-1, %s, %s), (-2, %s, NULL)", ["pg_class", ["bool"], 1_259])
    for form in ("text", "binary"):
        with other.cursor().copy(f"COPY t TO STDOUT (FORMAT {form})") as out:
            data = b"".join(out)
        other.execute("TRUNCATE t")
        with other.cursor().copy(f"COPY t FROM STDIN (FORMAT {form})") as into:
            into.write(data)
    expected = [("pg_class", None), ("pg_class", ["boolean"]), *[("t", ["integer"])] * MANY]
    for executor in ("rows", "engine"):
        for connection in clients:
            connection.execute(f"SET executor = {executor}")
            assert connection.execute("SELECT rel, types FROM t ORDER BY id").fetchall() == expected
    assert other.execute("SELECT rel FROM t WHERE rel = %s GROUP BY rel", ["t"], binary=True).fetchall() == [("t",)]
    assert own.execute("UPDATE t SET rel = ? WHERE rel = ? RETURNING rel", ["t_pkey", "t"]).fetchall() == [("t_pkey",)] * MANY


@pytest.mark.long
def test_money_xml_and_shapes(clients: tuple[Connection, psycopg.Connection], port: int, tmp_path: Path) -> None:
    own, other = clients
    values = {
        "money": "-$1,234.50", "xml": "<a>é</a>", "point": "(0.1,2)", "lseg": "[(0,0),(1,1)]", "line": "{1,2,3}", "path": "[(0,0),(1,1)]",
        "polygon": "((0,0),(1,1),(2,0))", "circle": "<(1,2),3>", "box[]": ["(1,1),(0,0)", "(3,3),(2,2)"],
    }  # fmt: skip
    row, names = tuple(values.values()), [f"c{at}" for at in range(len(values))]
    own.execute(f"CREATE TABLE plots ({', '.join(map('{} {}'.format, names, values))}); CREATE INDEX ON plots USING gist (c2, c6)")
    own.execute(f"INSERT INTO plots VALUES ({', '.join('?' * len(row))})", row)
    own.cursor().adbc_ingest("plots", pa.table({name: [value] for name, value in zip(names, row)}), "append")
    for form in ("text", "csv", "binary"):
        with other.cursor().copy(f"COPY (TABLE plots LIMIT 1) TO STDOUT (FORMAT {form})") as copy:
            data = b"".join(copy)
        with other.cursor().copy(f"COPY plots FROM STDIN (FORMAT {form})") as copy:
            copy.write(data)
    for form in ("csv", "json", "parquet"):
        own.execute(f"COPY (TABLE plots LIMIT 1) TO '{tmp_path}/plots.{form}'")
        own.execute(f"COPY plots FROM '{tmp_path}/plots.{form}'")

    async def copy_row() -> None:
        connection = await asyncpg.connect(host="127.0.0.1", port=port, user="root", database=other.info.dbname)
        found = await connection.fetchrow("TABLE plots")
        await connection.execute(f"INSERT INTO plots VALUES ({', '.join(f'${at + 1}' for at in range(len(row)))})", *found)
        await connection.close()
        assert found["c2"] == asyncpg.Point(0.1, 2)

    asyncio.run(copy_row())
    query = "SELECT * FROM plots WHERE c2 <@ box '0,0,1,3'"
    assert own.execute(query).fetchall() == other.execute(query).fetchall() == [row] * 9
    for copied in copies(own, tmp_path):
        assert copied.execute(query).fetchall() == [row] * 9
    own.execute(
        "CREATE TABLE prices (amount money PRIMARY KEY); INSERT INTO prices SELECT generate_series(-3000, 3001); SET executor = engine"
    )
    assert own.execute("SELECT sum(amount), min(amount), max(amount) FROM prices").fetchall() == [("$3,001.00", "-$3,000.00", "$3,001.00")]
    assert own.execute("SELECT count(*) FROM prices WHERE amount > '999'").fetchall() == [(2002,)]
