"""PostgreSQL's clients against one node, each with what it does in its own way.

`tests.clients.install` installs those that are no Python packages.
"""

import asyncio
import datetime as dt
import io
import json
import shutil
import subprocess
import uuid
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import asyncpg
import pandas
import pg8000.dbapi
import psycopg
import psycopg2.errors
import psycopg2.extras
import pytest
import sqlalchemy

import dsdb
from dsdb.node.embedded import open_embedded
from tests.clients.install import JDBC, NODE_MODULES
from tests.differential.postgres import NoPostgresError, run_postgres

HERE = Path(__file__).parent
CLIENT_S = 60
"""Time limit of a client, on a busy machine."""
ROW = (
    *(1, "héllo", Decimal("-12345.6789"), 1.5, True, b"\0\xff", dt.date(1999, 1, 2), dt.time(1, 2, 3)),
    *(dt.datetime(1960, 1, 1, 2, 3, 4, 5), dt.datetime(2024, 1, 1, tzinfo=dt.UTC), dt.timedelta(days=3, seconds=5), uuid.UUID(int=5)),
)
TYPES = "id INT PRIMARY KEY, a TEXT, b NUMERIC, c FLOAT8, d BOOL, e BYTEA, f DATE, g TIME, h TIMESTAMP, i TIMESTAMPTZ, j INTERVAL, k UUID"


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    node = open_embedded(None)
    yield node.address[1]
    node.close()


def ran(program: str, *arguments: str, missing: str = "", text: str | None = None, **options: object) -> str:
    """Run a client's program, and return what it prints.  missing: why it cannot run."""
    if missing or shutil.which(program) is None:
        pytest.skip(missing or f"{program} is not installed")
    found = subprocess.run([program, *arguments], input=text, capture_output=True, text=True, timeout=CLIENT_S, check=False, **options)  # type: ignore[call-overload]
    assert not found.returncode, found.stderr
    return str(found.stdout + found.stderr)


def test_clients_are_told_of_a_missing_database_when_they_connect(port: int) -> None:
    with pytest.raises(psycopg.OperationalError, match='database "defualtdb" does not exist'):
        psycopg.connect(f"host=127.0.0.1 port={port} user=root dbname=defualtdb")
    with pytest.raises(dsdb.ProgrammingError, match='database "defualtdb" does not exist'):
        dsdb.connect(f"dsdb://root@127.0.0.1:{port}/defualtdb")


def test_psql(port: int) -> None:
    script = r"""
        \set FETCH_COUNT 100
        SELECT count(*) FROM generate_series(1, 10) g;
        SELECT g FROM generate_series(1, 250) g ORDER BY g DESC LIMIT 1 OFFSET 249;
        CREATE TABLE from_psql (id INT PRIMARY KEY, word TEXT);
        \copy from_psql FROM stdin WITH csv
        1,"a, b"
        \.
        SELECT word, 5 AS five FROM from_psql \gset
        \echo :word :five
        \bind 2 x
        INSERT INTO from_psql VALUES ($1, $2);
        INSERT INTO from_psql VALUES (1);
    """
    arguments = ["-h", "127.0.0.1", "-p", str(port), "-U", "root", "-XAtq", "defaultdb"]
    lines = "\n".join(line.strip() for line in script.splitlines())
    if ran("psql", "--version").split()[2] < "16":
        lines = lines.replace("\\bind 2 x\n", "").replace("$1, $2", "2, 'x'")
    printed = ran("psql", *arguments, text=lines).splitlines()
    assert printed[:4] == ["10", "1", "a, b 5", 'ERROR:  duplicate key value violates unique constraint "from_psql_pkey"']


def test_psycopg(port: int) -> None:
    with psycopg.connect(f"host=127.0.0.1 port={port} user=root dbname=defaultdb", autocommit=True) as connection:
        connection.execute(f"CREATE TABLE from_psycopg ({TYPES})")
        marks = ", ".join(["%s"] * len(ROW))
        connection.execute(f"INSERT INTO from_psycopg VALUES ({marks})", ROW)
        connection.execute(f"INSERT INTO from_psycopg VALUES ({marks.replace('s', 'b')})", (2, *ROW[1:]))
        for is_binary in (False, True):
            rows = connection.cursor(binary=is_binary).execute("SELECT * FROM from_psycopg WHERE id < 3 ORDER BY id").fetchall()
            assert rows == [ROW, (2, *ROW[1:])]
            given = [["a b", None], [], [2, 1]]
            found = connection.cursor(binary=is_binary).execute(
                "SELECT id, %s::text[], %b::int[] FROM from_psycopg WHERE id = ANY(%s) ORDER BY id", given
            )
            assert found.fetchall() == [(1, *given[:2]), (2, *given[:2])]
            form = "(FORMAT binary)" if is_binary else ""
            with connection.cursor().copy(f"COPY from_psycopg (id, b, i) FROM STDIN {form}") as copy:
                copy.set_types(["int4", "numeric", "timestamptz"])
                for at in range(10):
                    copy.write_row((10 + at + 10 * is_binary, ROW[2], ROW[9]))
            with connection.cursor().copy(
                f"COPY from_psycopg (id, a, b, k) TO STDOUT (FORMAT {'binary' if is_binary else 'text'})"
            ) as copy:
                copy.set_types(["int4", "text", "numeric", "uuid"])
                assert next(copy.rows()) == (ROW[0], ROW[1], ROW[2], ROW[11])
                assert len(list(copy.rows())) == 11 + 10 * is_binary
        with connection.transaction(), connection.cursor(name="steps", scrollable=True) as cursor:
            cursor.itersize = 7
            cursor.execute("SELECT g FROM generate_series(1, %s) g ORDER BY g", [20])
            assert [row[0] for row in cursor] == list(range(1, 21))
            cursor.scroll(-5)
            assert cursor.fetchone() == (17,)
        with connection.pipeline():
            first, second = connection.execute("SELECT 1"), connection.execute("SELECT %s::int", [2])
        assert (first.fetchone(), second.fetchone()) == ((1,), (2,))

    async def asynchronous() -> object:
        async with await psycopg.AsyncConnection.connect(f"host=127.0.0.1 port={port} user=root dbname=defaultdb") as connection:
            return await (await connection.execute("SELECT id FROM from_psycopg WHERE id < %s ORDER BY id", [3])).fetchall()

    assert asyncio.run(asynchronous()) == [(1,), (2,)]


def test_psycopg2(port: int) -> None:
    connection = psycopg2.connect(host="127.0.0.1", port=port, user="root", dbname="defaultdb")
    with connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE from_psycopg2 (id INT PRIMARY KEY, word TEXT)")
        psycopg2.extras.execute_values(cursor, "INSERT INTO from_psycopg2 VALUES %s", [(at, "it's") for at in range(10)])
        cursor.copy_expert("COPY from_psycopg2 FROM STDIN WITH csv", io.StringIO("50,a\n51,b\n"))
    with connection, connection.cursor("steps") as cursor:
        cursor.itersize = 5
        cursor.execute("SELECT id FROM from_psycopg2 WHERE word = %s ORDER BY id", ["it's"])
        assert [row[0] for row in cursor] == list(range(10))
    with pytest.raises(psycopg2.errors.UniqueViolation) as caught, connection, connection.cursor() as cursor:
        cursor.execute("INSERT INTO from_psycopg2 VALUES (1)")
    assert caught.value.diag.constraint_name == "from_psycopg2_pkey"
    connection.close()


def test_asyncpg(port: int) -> None:
    async def main() -> None:
        pool = await asyncpg.create_pool(host="127.0.0.1", port=port, user="root", database="defaultdb", ssl=False, min_size=1, max_size=1)
        async with pool.acquire() as connection:
            await connection.execute(f"CREATE TABLE from_asyncpg ({TYPES})")
            await connection.executemany(f"INSERT INTO from_asyncpg VALUES ({', '.join(f'${at + 1}' for at in range(len(ROW)))})", [ROW])
            await connection.copy_records_to_table("from_asyncpg", records=[(at, None) for at in range(2, 30)], columns=["id", "k"])
            select = "SELECT * FROM from_asyncpg WHERE id = $1"
            assert tuple(await connection.fetchrow(select, 1)) == ROW
            await connection.execute("ALTER TABLE from_asyncpg DROP COLUMN k")
            assert tuple(await connection.fetchrow(select, 1)) == ROW[:-1]
            statement = await connection.prepare("SELECT a, id FROM from_asyncpg WHERE id > $1 ORDER BY id")
            assert [each.name for each in (*statement.get_parameters(), *(column.type for column in statement.get_attributes()))] == [
                *("int4", "text", "int4")
            ]
            async with connection.transaction():
                cursor = await statement.cursor(5)
                await cursor.forward(3)
                assert [record["id"] for record in await cursor.fetch(4)] == [9, 10, 11, 12]
                assert await connection.fetchval("SELECT count(*) FROM from_asyncpg") == 29
                assert len(await cursor.fetch(100)) == 17
            assert await connection.fetch("SELECT id FROM from_asyncpg WHERE id = ANY($1) ORDER BY id", [3, 1, 3]) == [(1,), (3,)]
            with pytest.raises(asyncpg.UniqueViolationError):
                await connection.executemany("INSERT INTO from_asyncpg (id) VALUES ($1)", [(100,), (1,)])
            assert await connection.fetchval("SELECT max(id) FROM from_asyncpg") == 29
        await pool.close()

    asyncio.run(main())


def test_pg8000(port: int) -> None:
    connection = pg8000.dbapi.connect("root", host="127.0.0.1", port=port, database="defaultdb")
    cursor = connection.cursor()
    cursor.execute("CREATE TABLE from_pg8000 (id INT PRIMARY KEY, price NUMERIC)")
    cursor.executemany("INSERT INTO from_pg8000 VALUES (%s, %s)", [(1, Decimal("1.50")), (2, None)])
    connection.commit()
    cursor.execute("SELECT * FROM from_pg8000 WHERE id = %s", (1,))
    assert cursor.fetchall() == ([1, Decimal("1.50")],)
    connection.close()


def test_sqlalchemy(port: int) -> None:
    for driver in ("psycopg", "psycopg2", "pg8000"):
        engine = sqlalchemy.create_engine(f"postgresql+{driver}://root@127.0.0.1:{port}/defaultdb")
        metadata = sqlalchemy.MetaData()
        number = sqlalchemy.Column("id", sqlalchemy.Integer, sqlalchemy.Identity(), primary_key=True)
        table = sqlalchemy.Table(f"from_sqlalchemy_{driver}", metadata, number, sqlalchemy.Column("word", sqlalchemy.String(20)))
        metadata.create_all(engine, checkfirst=False)
        with engine.begin() as connection:
            inserted = connection.execute(table.insert().returning(table.c.id), [{"word": "a"}, {"word": "b"}])
            assert inserted.all() == [(1,), (2,)]
        with engine.connect().execution_options(stream_results=True) as connection:
            parts = pandas.read_sql("SELECT g FROM generate_series(1, 25) g", connection, chunksize=10)
            assert [len(part) for part in parts] == [10, 10, 5]
        engine.dispose()


def test_node(port: int) -> None:
    missing = "" if NODE_MODULES.exists() else "npm's package pg is not installed"
    printed = ran("node", str(HERE / "client.js"), str(port), missing=missing, env={"NODE_PATH": str(NODE_MODULES)})
    row = {"id": 1, "word": "a", "at": "1970-01-01T00:00:00.000Z", "price": "1.50"}
    assert json.loads(printed) == [row, ["23505", "from_node_pkey"], [3, 7], [1, 0]]


@pytest.mark.long
def test_jdbc(port: int) -> None:
    missing = "" if JDBC.exists() and shutil.which("javac") else "Debian's libpostgresql-jdbc-java or a JDK is not installed"
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", str(JDBC)]
    printed = ran("java", *options, str(HERE / "Client.java"), str(port), missing=missing)
    assert printed.splitlines() == [
        *("inserted 20", "1.25 0 00000000-0000-0001-0000-000000000004", "columns 3", "fetched 20", "key 100", "23505"),
        *("below_java", "from_java"),
        *("id int4 1", "word text 0"),
        "id 1 from_java_pkey",
        "from_java id id below_java_id_fkey",
        "below_java_word_key word f",
        "from_java 2.50",
    ]


@pytest.mark.long
def test_postgres_fdw(port: int) -> None:
    """Another PostgreSQL reads tables, by a cursor."""
    with dsdb.connect(f"dsdb://root@127.0.0.1:{port}/defaultdb", autocommit=True) as connection:
        connection.execute("CREATE TABLE foreign_rows (id INT PRIMARY KEY, word TEXT)")
        connection.execute("INSERT INTO foreign_rows SELECT g, 'w' || g FROM generate_series(1, 250) AS s(g)")
    try:
        with run_postgres() as target, psycopg.connect(target, autocommit=True) as other:
            other.execute("CREATE EXTENSION postgres_fdw")
            other.execute(
                f"CREATE SERVER dsdb FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{port}', dbname 'defaultdb')"
            )
            other.execute("CREATE USER MAPPING FOR postgres SERVER dsdb OPTIONS (user 'root', password_required 'false')")
            other.execute(
                "CREATE FOREIGN TABLE there (id INT, word TEXT) SERVER dsdb OPTIONS (schema_name 'public', table_name 'foreign_rows')"
            )
            assert other.execute("SELECT count(*), max(word) FROM there WHERE id > 10").fetchone() == (240, "w99")
            joined = "SELECT sum(a.id) FROM there a JOIN generate_series(1, 3) g ON a.id = g JOIN there b ON b.word = a.word"
            assert other.execute(joined).fetchone() == (6,)
    except NoPostgresError as error:
        pytest.skip(str(error))
