"""The partitions of a result have each row of one snapshot once, and grant nothing."""

import copy
import datetime as dt
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Any

import msgspec
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.partitions import reading
from dsdb.driver.partitions.reading import Reader, decode_descriptor
from dsdb.driver.target import parse_target
from dsdb.errors import error_of
from dsdb.sql.parse.session.result_partitions import parse_token

LOSSY = "SELECT id, 'NaN'::float AS f, id / 7.0 AS n, ARRAY[id::text] AS a FROM many"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE t (id INT PRIMARY KEY, v INT); CREATE ROLE ann")
        opened.execute("INSERT INTO t SELECT n, n % 3 FROM generate_series(1, 60) n")
        opened.execute("ALTER TABLE t SPLIT AT VALUES (20), (41)")
        yield opened


def divided(connection: Connection, query: str, count: int | None = None, parameters: Sequence[Any] = ()) -> list[bytes]:
    return connection.cursor().adbc_execute_partitions(query, parameters, partitions=count)[0]


def read(connection: Connection, partitions: Sequence[bytes]) -> list[Any]:
    return [row[0] for each in partitions for row in connection.cursor().adbc_read_partition(each)]


def starts(partitions: Sequence[bytes]) -> list[int]:
    return [int(parse_token(decode_descriptor(each).token).start[0]) for each in partitions[1:]]


def refusal(function: Any, *arguments: Any) -> str | None:
    with pytest.raises(dsdb.DatabaseError) as raised:
        function(*arguments)
    return raised.value.sqlstate


def test_partitions_follow_the_ranges_that_the_query_reads(connection: Connection) -> None:
    assert starts(divided(connection, "TABLE t; -- all")) == [20, 41]
    assert starts(divided(connection, "SELECT v FROM t WHERE id > ?", None, [30])) == [41]
    assert starts(divided(connection, "TABLE t", 6)) == [10, 20, 30, 41, 51]
    assert read(connection, divided(connection, "TABLE t", 2)) == list(range(1, 61))


@pytest.mark.long
@pytest.mark.parametrize(
    ("definition", "value"),
    [
        ("INT)", "n"),
        ("INT, PRIMARY KEY (k, n DESC))", "n / 25"),
        ("INT, PRIMARY KEY (k DESC, n))", "n % 7"),
        ("INT, PRIMARY KEY (k) USING HASH WITH (buckets = 2))", "n"),
        ("UUID PRIMARY KEY)", "md5(n::text)::uuid"),
        ('TEXT COLLATE "en-x-icu" PRIMARY KEY)', "chr(65 + n)"),
        ("NUMERIC, PRIMARY KEY (k, n))", "round(n / 25 * 5, n % 3)"),
        ("FLOAT, PRIMARY KEY (k, n))", "(ARRAY['NaN', '-0', '0', '0.1'])[n % 4 + 1]::float"),
        ("mood, PRIMARY KEY (k, n))", "(ARRAY['sad', 'glad'])[n % 2 + 1]::mood"),
        (
            "INT) PARTITION BY LIST (k); CREATE TABLE a PARTITION OF keyed DEFAULT; CREATE TABLE b PARTITION OF keyed FOR VALUES IN (1)",
            "n % 2",
        ),
    ],
)
def test_keys_of_all_kinds_give_each_row_once(connection: Connection, definition: str, value: str) -> None:
    connection.execute(f"DROP TABLE IF EXISTS keyed; CREATE TABLE keyed (n INT, k {definition}")
    connection.execute(f"INSERT INTO keyed SELECT n, {value} FROM generate_series(0, 39) n")
    partitions = divided(connection, "SELECT n FROM keyed", 4)
    parts = [read(connection, [each]) for each in partitions]
    assert (list(map(len, parts)), sorted(n for part in parts for n in part)) == ([10] * 4, list(range(40)))


@pytest.mark.parametrize(
    ("query", "count"),
    [
        ("SELECT x FROM (SELECT id * 2 AS x FROM t WHERE v < (SELECT max(v) FROM t)) s", 3),
        ("SELECT count(*) FROM t", 1),
        ("SELECT id FROM t WHERE v > (SELECT random())", 1),
        ("SELECT id FROM t ORDER BY v, id DESC", 1),
        ("SELECT 1 FROM (TABLE t LIMIT 3) s", 1),
        ("SELECT count(*) OVER () FROM t", 1),
        ("SELECT DISTINCT v * 0 FROM t", 1),
    ],
)
def test_only_scans_are_divided(connection: Connection, query: str, count: int) -> None:
    partitions = divided(connection, query)
    assert (len(partitions), read(connection, partitions)) == (count, [row[0] for row in connection.execute(query)])


def test_a_partition_streams_without_a_sort(connection: Connection) -> None:
    token = decode_descriptor(divided(connection, "TABLE t")[1]).token
    with connection.clone() as other:
        other.execute("SET executor = engine")
        plan = str(other.execute(f"EXPLAIN READ PARTITION '{token}' SELECT * FROM (SELECT id, v + 1 AS x FROM t) q WHERE x > 1").fetchall())
    assert "in the order of the keys" in plan
    assert "keys: (20) to (41)" in plan


def test_bounds_have_the_order_of_the_database(connection: Connection) -> None:
    connection.execute("CREATE DATABASE english LOCALE_PROVIDER icu ICU_LOCALE 'en' TEMPLATE template0")
    with connection.clone("english") as other:
        other.execute("CREATE TABLE words (k TEXT PRIMARY KEY); INSERT INTO words VALUES ('a'), ('B'), ('c'), ('D')")
        assert read(other, partitions := divided(other, "TABLE words", 4)) == list("aBcD")
    assert refusal(read, connection, partitions) == "55000"


def test_a_descriptor_keeps_parameters_and_the_time_zone(connection: Connection) -> None:
    query = "SELECT concat(?, ?, ?, ?, ?)"
    values = [Decimal("1.50"), dt.datetime(2020, 1, 1, tzinfo=dt.UTC), b"\0", [1, None], dt.timedelta(1)]
    with connection.clone() as other:
        other.execute("SET timezone = 'Asia/Tokyo'")
        assert read(connection, divided(other, query, None, values)) == list(other.execute(query, values).fetchone())


def test_a_descriptor_keeps_the_language_of_text_search(connection: Connection) -> None:
    with connection.clone() as other:
        other.execute("SET default_text_search_config = 'simple'")
        assert read(connection, divided(other, "SELECT to_tsvector('cats')::text")) == ["'cats':1"]


def test_all_partitions_have_one_time(connection: Connection) -> None:
    with connection.transaction():
        [(now,)], partitions = connection.execute("SELECT now()"), divided(connection, "SELECT now() FROM t WHERE current_date = 'today'")
    assert (len(partitions), read(connection, partitions)) == (3, [now] * 60)
    connection.execute("CREATE VIEW timed AS SELECT now() FROM t")
    connection.execute("CREATE FUNCTION moment() RETURNS timestamptz STABLE LANGUAGE plpgsql AS 'BEGIN RETURN now(); END'")
    assert len(divided(connection, "TABLE timed")) == len(divided(connection, "SELECT moment() FROM t")) == 1


def test_the_time_of_a_token_does_not_reach_policies_and_views(connection: Connection) -> None:
    connection.execute("""
        CREATE TABLE offers AS SELECT timestamptz '2000-01-01' AS until; CREATE VIEW valid AS SELECT * FROM offers WHERE now() < until;
        ALTER TABLE offers ENABLE ROW LEVEL SECURITY; CREATE POLICY valid ON offers USING (now() < until OR (SELECT now()) < until);
        GRANT SELECT ON offers, valid TO ann""")
    token = parse_token(decode_descriptor(divided(connection, "TABLE offers")[0]).token)
    early = f"READ PARTITION '{msgspec.structs.replace(token, now=0, is_by_key=False).text()}'"
    assert len(connection.execute(f"{early} SELECT * FROM offers WHERE now() < until").fetchall()) == 1
    with connection.clone() as ann:
        ann.execute("SET ROLE ann")
        assert ann.execute(f"{early} TABLE offers").fetchall() == ann.execute(f"{early} TABLE valid").fetchall() == []


def test_the_snapshot_outlives_writes_and_splits_but_not_its_columns(connection: Connection) -> None:
    connection.execute("CREATE TABLE live (id INT PRIMARY KEY); INSERT INTO live SELECT generate_series(1, 600)")
    partitions, schema = connection.cursor().adbc_execute_partitions("TABLE live", partitions=2)
    connection.execute("DELETE FROM live WHERE id % 50 = 0")
    connection.execute("ALTER TABLE live SPLIT AT VALUES (100)")
    assert read(connection, partitions) == list(range(1, 601))
    assert connection.cursor().adbc_read_partition(partitions[0]).fetch_arrow_table().schema == schema
    for change in ("ALTER TABLE live ADD x INT", "DROP TABLE live; CREATE TABLE live (id INT PRIMARY KEY)"):
        connection.execute(change)
        assert refusal(read, connection, partitions) == "55000"


@pytest.mark.parametrize("query", ["SELECT n FROM swapped", "SELECT max(id) FROM swapped WHERE n = 7"])
@pytest.mark.parametrize("removal", ["DROP n", "RENAME n TO old_n"])
def test_a_column_that_takes_the_name_of_another_is_refused(connection, query, removal):
    connection.execute("DROP TABLE IF EXISTS swapped; CREATE TABLE swapped (id INT PRIMARY KEY, n INT); INSERT INTO swapped VALUES (7, 7)")
    partitions = divided(connection, query)
    connection.execute("ALTER TABLE swapped ADD m INT; UPDATE swapped SET m = n")
    assert read(connection, partitions) == [7]
    connection.execute(f"ALTER TABLE swapped {removal}; ALTER TABLE swapped RENAME m TO n")
    assert refusal(read, connection, partitions) == "55000"


def test_a_read_has_the_privileges_and_policies_of_the_reader(connection: Connection) -> None:
    of_root = divided(connection, "SELECT v FROM t")
    with connection.clone() as ann:
        ann.execute("SET ROLE ann; SET app.v = 1")
        first = decode_descriptor(of_root[0])
        edited = msgspec.msgpack.encode(msgspec.structs.replace(first, settings={"role": "none"}))
        assert refusal(read, ann, of_root) == refusal(read, ann, [edited]) == "42501"
        connection.execute("GRANT SELECT (v) ON t TO ann")
        assert refusal(read, ann, of_root) == "42501"
        assert len(own := divided(ann, "SELECT v FROM t")) == 1
        assert len(read(ann, own)) == 60
        connection.execute("GRANT SELECT ON t TO ann; ALTER TABLE t ENABLE ROW LEVEL SECURITY")
        connection.execute("CREATE POLICY own ON t USING (v = (SELECT current_setting('app.v')::int))")
        assert read(ann, of_root) == [1] * 20
        assert [key % 3 for key in starts(divided(ann, "TABLE t"))] == [1, 1]
    with connection.transaction():
        connection.execute("SET LOCAL ROLE ann; SET LOCAL app.v = 2")
        assert read(connection, of_root) == [2] * 20


@pytest.fixture
def losses(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The numbers of rows after which the next reads of the view `lossy` lose their sessions."""
    batches, counts = reading._batches, list[int]()
    connection.execute(
        "CREATE TABLE IF NOT EXISTS many (id INT PRIMARY KEY); INSERT INTO many SELECT generate_series(1, 900) EXCEPT TABLE many"
    )
    connection.execute(f"CREATE OR REPLACE VIEW lossy AS {LOSSY}")

    def losing(result: Any) -> Iterator[Any]:
        whole = pa.Table.from_batches(list(batches(result)))
        yield from whole[: counts.pop(0)].to_batches(70)
        raise error_of("08006", "the connection is lost")

    monkeypatch.setattr(reading, "_batches", lambda result: losing(result) if counts else batches(result))
    monkeypatch.setattr(reading, "PAUSE_S", 0)
    return counts


@pytest.mark.parametrize("order", ["", "ORDER BY random()"])
def test_a_cursor_continues_after_losses(connection: Connection, losses: list[int], order: str) -> None:
    [partition] = divided(connection, f"TABLE lossy {order}", 1)
    losses += [100, 30, 420, 900]
    cursor = connection.cursor().adbc_read_partition(partition)
    assert repr(sorted(cursor)) == repr(sorted(connection.execute("TABLE lossy")))
    assert (cursor.rowcount, losses) == (900, [])


def test_a_read_does_not_continue_among_other_rows(connection: Connection, losses: list[int], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "HELD_BYTES", 1)
    [keyed], unordered = divided(connection, "TABLE lossy", 1), divided(connection, "TABLE lossy ORDER BY random()")
    losses += [100, 100]
    assert refusal(read, connection, unordered) == "08006"
    cursor = connection.cursor().adbc_read_partition(keyed)
    connection.execute(f"CREATE OR REPLACE VIEW lossy AS {LOSSY} WHERE id > 1")
    assert refusal(cursor.fetchall) == "55000"


def test_what_other_sessions_cannot_read_is_refused(connection: Connection) -> None:
    with connection.clone() as other:
        other.execute("CREATE TEMP TABLE mine (id INT)")
        for query in ("TABLE mine", "TABLE pg_class", "SELECT * FROM t FOR UPDATE", "DELETE FROM t", "TABLE t; TABLE t"):
            assert refusal(divided, other, query) == "0A000"
        assert refusal(divided, other, "TABLE t", 0) == refusal(divided, other, "TABLE t", 2000) == "22023"
        assert refusal(read, other, [b"x"]) == refusal(other.execute, "READ PARTITION 'x' TABLE t") == "22023"
        other.execute("BEGIN; DELETE FROM t WHERE id = 1")
        assert refusal(divided, other, "TABLE t") == "25001"
        other.rollback()


@pytest.mark.parametrize("sends_password", [False, True])
def test_tasks_have_the_password_only_on_request(sends_password: bool) -> None:
    reader = Reader(Connection, parse_target("dsdb://ann:sesame@127.0.0.1"), {}, sends_password=sends_password)
    # A copy takes the same state as a pickle.
    assert copy.copy(reader)._target.password == ("sesame" if sends_password else "")
