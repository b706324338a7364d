"""Keys that differ from their values work on every way in and out, and many rows get the same answers as few."""

import asyncio
from pathlib import Path

import asyncpg
import psycopg
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.types import collation
from tests.clients.connected_clients import MANY, clients, copies, port

__all__ = ["clients", "port"]
pytestmark = pytest.mark.long

TYPES = {
    "citext": ("citext", "Key{}", "kEY{}"),
    "collation": ("text COLLATE app.ci", "Key{}", "kEY{}"),
    "jsonb": ("jsonb", "[{}.0]", "[{}.00]"),
    "array": ("numeric[]", "{{{}.0}}", "{{{}.00}}"),
}
"""A type, and two spellings of its value with a number."""
COLLATION = "CREATE SCHEMA app; CREATE COLLATION app.ci (provider = icu, locale = 'und-u-ks-level2-kn', deterministic = false)"


@pytest.mark.parametrize("name", TYPES)
def test_many_rows(clients: tuple[Connection, psycopg.Connection], name: str, tmp_path: Path) -> None:
    (own, other), (type_, one, equal), count = clients, TYPES[name], 2 * MANY
    own.execute(COLLATION)
    own.execute(f"CREATE TABLE t (k {type_} PRIMARY KEY, n int)")
    own.execute(f"CREATE TABLE u (n int PRIMARY KEY, k {type_} UNIQUE REFERENCES t ON DELETE CASCADE)")
    own.cursor().executemany("INSERT INTO t VALUES (?, ?)", [(one.format(n), n) for n in range(count)])
    with other.cursor().copy("COPY u FROM STDIN") as copy:
        for n in range(count):
            copy.write_row((n, equal.format(n)))

    def number(query: str, *parameters: str) -> object:
        return own.execute(query, parameters).fetchall()[0][0]

    assert number("SELECT n FROM t WHERE k = ?", equal.format(7)) == 7
    assert other.execute("SELECT n FROM u WHERE k = %s", (one.format(7),)).fetchall() == [(7,)]
    with pytest.raises(dsdb.IntegrityError, match="t_pkey"):
        own.execute("INSERT INTO t SELECT k, n FROM u")
    with pytest.raises(dsdb.IntegrityError, match="u_k_key"):
        own.execute(f"INSERT INTO u SELECT n + {count}, k FROM t")
    assert number("SELECT count(*) FROM t JOIN u USING (k) WHERE t.n = u.n") == count
    assert number("SELECT count(*) FROM (SELECT k FROM (SELECT k FROM t UNION ALL SELECT k FROM u) a GROUP BY k) g") == count
    assert own.execute("INSERT INTO t SELECT k, n FROM u ON CONFLICT (k) DO UPDATE SET n = t.n + 1").rowcount == count
    assert own.execute("MERGE INTO t USING u ON t.k = u.k WHEN MATCHED THEN UPDATE SET n = u.n").rowcount == count
    assert own.execute("UPDATE t SET k = u.k FROM u WHERE u.n = t.n").rowcount == count
    own.execute("DELETE FROM t WHERE n % 2 = 0")
    assert number("SELECT count(*) FROM u") == count // 2

    first = "SELECT n, k::text AS spelled FROM t ORDER BY k DESC LIMIT 3"
    rows = own.execute(first).fetchall()
    assert rows == own.execute(first.replace("BY k", "BY coalesce(k, k)")).fetchall()
    for copied in copies(own, tmp_path):
        assert copied.execute(first).fetchall() == rows
        assert copied.execute("SELECT n FROM u WHERE k = ?", (one.format(7),)).fetchall() == [(7,)]


def test_clients_read_and_write_citext(clients: tuple[Connection, psycopg.Connection], port: int) -> None:
    own, other = clients
    own.execute("CREATE TABLE t (k citext PRIMARY KEY, tags citext[])")
    own.cursor().adbc_ingest("t", pa.table({"k": ["Ann"], "tags": [["A"]]}), "append")
    assert own.execute("TABLE t").fetch_arrow_table().schema.types == [pa.string(), pa.list_(pa.string())]
    assert own.execute("SELECT k FROM t WHERE k = ANY (?) AND tags = ?", (["ANN"], ["a"])).fetchall() == [("Ann",)]
    assert other.execute("SELECT k FROM t WHERE k = ANY (%s)", (["ANN"],)).fetchall() == [("Ann",)]

    async def by_asyncpg() -> object:
        connection = await asyncpg.connect(host="127.0.0.1", port=port, user="root", database=other.info.dbname)
        found = await connection.fetchrow("SELECT * FROM t WHERE k = $1 AND tags = $2", "ANN", ["a"])
        await connection.close()
        return tuple(found)

    assert asyncio.run(by_asyncpg()) == ("Ann", ["A"])


def test_a_restore_builds_indexes_with_this_version_of_icu(
    clients: tuple[Connection, psycopg.Connection], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own, other = clients
    with monkeypatch.context() as older:
        older.setattr(collation, "icu_version", lambda: "1.0")
        older.setattr(collation, "sort_key_of", lambda _: lambda text: text.encode() + b"\0")
        own.execute('CREATE TABLE t (k text COLLATE "de-x-icu" PRIMARY KEY, n int UNIQUE)')
        own.execute(f"INSERT INTO t SELECT (ARRAY['b', 'ä', 'Z'])[n % 3 + 1] || n, n FROM generate_series(1, {10 * MANY}) n")
        own.execute(f"BACKUP INTO '{tmp_path}/backup'")
    monkeypatch.setattr("dsdb.sql.table.table_rows._compiled", {})
    own.execute(f"RESTORE FROM '{tmp_path}/backup' INTO {other.info.dbname}_b")
    with own.clone(f"{other.info.dbname}_b") as copy:
        assert copy.execute("SELECT count(*), min(n) FROM t WHERE k < 'b'").fetchall() == [(10 * MANY // 3, 1)]
