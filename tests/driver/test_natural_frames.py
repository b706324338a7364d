"""`df`, `pl` and `arrow` return types that compute, lose only what the manual says, and their frames can be stored again."""

import asyncio
import datetime as dt
import uuid
from collections.abc import Iterator
from decimal import Decimal

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

import dsdb
from bench import frames
from dsdb.driver.connection import Connection
from dsdb.driver.frames.natural_types import natural_batch, natural_schema
from dsdb.driver.tables import TableSource
from dsdb.protocol.messages import Column
from dsdb.session.native.answer import ArrowMessages
from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, DATE, INTERVAL, UUID

KEY = uuid.UUID("01234567-89ab-cdef-0123-456789abcdef")
MANY = "SELECT n::numeric / 2 AS x FROM generate_series(1, 300) n"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE part AS (n numeric, i interval, u uuid)")
        yield opened


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    encode = ArrowMessages.of
    monkeypatch.setattr(ArrowMessages, "of", lambda self, batch, _: encode(self, batch, 500))


@pytest.mark.long
def test_operations_that_work_on_the_frames_of_duckdb_work_on_ours(connection: Connection) -> None:
    connection.execute(frames.SALES)
    with duckdb.connect() as theirs:
        theirs.execute(frames.SALES)
        wanted = frames.working_operations(theirs)
    assert len(wanted) > 800
    assert not wanted - frames.working_operations(connection)


@pytest.mark.parametrize(
    ("expression", "dtype", "polars_type", "value"),
    [
        ("sum(9007199254740993)", "int64", pl.Int64, 2**53 + 1),
        ("7::numeric(38,0)", "int64", pl.Decimal(38, 0), 7),
        ("18446744073709551615::numeric(20,0)", "uint64", pl.Decimal(20, 0), 2**64 - 1),
        ("'9.5'::text::numeric", "float64", pl.Float64, 9.5),
        ("1.25::numeric(60,2)", "float64", pl.Float64, 1.25),
        ("INTERVAL '1 month -1 hour'", "timedelta64[us]", pl.Duration("us"), dt.timedelta(days=30, hours=-1)),
        ("'glad'::mood", "category", pl.Enum(["sad", "glad"]), "glad"),
        ("ARRAY[INTERVAL '1 day']", "object", pl.List(pl.Duration("us")), [dt.timedelta(days=1)]),
    ],
)
def test_each_library_gets_its_own_types(connection: Connection, expression: str, dtype: str, polars_type: object, value: object) -> None:
    for limit in (1, 0):
        query = f"SELECT {expression} AS x LIMIT {limit}"
        one, other = connection.execute(query).df()["x"], connection.execute(query).pl()["x"]
        assert (str(one.dtype), one.tolist()) == (dtype if limit else dtype.removeprefix("u"), [value] * limit)
        assert (other.dtype, other.to_list()) == (polars_type, [value] * limit)


def test_a_decimal_becomes_the_nearest_float(connection: Connection) -> None:
    query = "SELECT (n * 0.07)::numeric(9,2), (n * 0.07)::numeric(38,30) FROM generate_series(-150, 150) n"
    assert connection.execute(query).df(exact=True).to_numpy().tolist() == [list(map(float, row)) for row in connection.execute(query)]


@pytest.mark.parametrize(
    "values", ["(1 / 3.0)", "(90071992547409.931)", "(INTERVAL '1 year')", "(ARRAY[1 / 3.0])", "('NaN'::real), (NULL)"]
)
def test_exact_refuses_each_loss_and_keeps_the_rows(connection: Connection, values: str) -> None:
    cursor = connection.execute(f"VALUES {values}")
    with pytest.raises(dsdb.DataError, match='column "column1"'):
        cursor.df(exact=True)
    assert len(cursor.df()) == cursor.rowcount


@pytest.mark.parametrize("value", ["1e400", "INTERVAL '2000000000 days'", "DATE '300000-01-01'", "TIME '24:00'"])
def test_values_beyond_the_types_of_pandas_are_refused(connection: Connection, value: str) -> None:
    cursor = connection.execute(f"SELECT {value}")
    with pytest.raises(dsdb.DataError):
        cursor.df()


@pytest.mark.parametrize("missing", [0, 200])
def test_columns_of_many_batches_are_whole_and_writable(connection: Connection, missing: int) -> None:
    numbers = f"SELECT nullif(g, {missing}) AS n FROM generate_series(1, 300) g"
    frame = connection.execute(f"SELECT n::float8, n * -0.5 AS p, DATE '1969-12-01' + n AS d, n AS i FROM ({numbers}) s").df()
    assert frame["p"].equals(frame["n"] / -2)
    assert frame["n"].equals((frame["d"] - pd.Timestamp("1969-12-01")) / pd.Timedelta(days=1))
    frame.loc[0] = frame.loc[1]
    assert frame.duplicated().sum() == 1


def test_infinite_dates_pass_through_pandas(connection: Connection) -> None:
    connection.execute("CREATE TABLE ends AS SELECT unnest('{infinity,-infinity,2024-02-29,NULL}'::date[]) AS d")
    connection.cursor().adbc_ingest("ends", connection.execute("TABLE ends").df(), "append")
    assert connection.execute("SELECT count(*) FROM ends GROUP BY d").fetchall() == [(2,)] * 4
    assert connection.execute("SELECT NULL::date, NULL::numeric(30,2)").df().isna().all(axis=None)
    assert connection.execute("TABLE ends LIMIT 0").df()["d"].dtype == "datetime64[us]"


def test_a_late_large_sum_widens_a_whole_result_and_fails_a_stream(connection: Connection) -> None:
    query = f"SELECT sum({2**55}) OVER (ORDER BY n) AS x FROM generate_series(1, 300) n ORDER BY n"
    assert connection.execute(query).arrow()["x"].to_pylist() == [n * 2**55 for n in range(1, 301)]
    assert connection.execute(query).df()["x"].iloc[-1] == 300.0 * 2**55
    with pytest.raises(pa.ArrowException, match="more than 64 bits"):
        pa.table(connection.execute(query))


def test_each_slice_of_a_batch_gets_the_schema_of_its_columns() -> None:
    types = {"n": COMPUTED_NUMERIC, "i": INTERVAL, "u": UUID}
    columns, rows = [Column(*each) for each in types.items()], [(None, None, None), (Decimal("0.5"), (0, 1, 2), KEY.bytes)]
    batch = batch_of_rows(rows, [ResultColumn(*each) for each in types.items()])
    for place, wanted in enumerate([dict.fromkeys(types), {"n": 0.5, "i": dt.timedelta(1, 0, 2), "u": str(KEY)}]):
        converted = natural_batch(columns, batch.slice(place, 1))
        assert (converted.schema, converted.to_pylist()) == (natural_schema(columns), [wanted])
    days = pa.record_batch({"d": pa.array([0, 1], pa.date32())}).slice(1)
    assert natural_batch([Column("d", DATE)], days, for_pandas=True).to_pylist() == [{"d": pd.Timestamp("1970-01-02")}]


def test_other_libraries_read_a_cursor(connection: Connection) -> None:
    assert pl.DataFrame(connection.execute(MANY))["x"].sum() == 22_575
    with duckdb.connect() as other:
        other.register("result", connection.execute(MANY))
        assert other.execute("SELECT sum(x) FROM result").fetchall() == [(22_575,)]
    reader = pa.RecordBatchReader.from_stream(cursor := connection.execute(MANY))
    cursor.execute("SELECT 1.5::float8 AS x")
    with pytest.raises(pa.ArrowException, match="another cursor"):
        reader.read_all()


def test_a_cursor_for_frames_tells_whether_it_has_a_result(connection: Connection) -> None:
    with connection.frames.cursor() as cursor:
        assert cursor.description is None
        cursor.execute("SELECT 1 AS x")
        assert [each[0] for each in cursor.description] == ["x"]


def test_an_ingested_cursor_keeps_all_digits(connection: Connection) -> None:
    query = "SELECT n / 3.0 AS x FROM generate_series(1, 300) n"
    connection.cursor().adbc_ingest("thirds", connection.execute(query))
    assert connection.execute("TABLE thirds ORDER BY x").fetchall() == connection.execute(query).fetchall()


def test_each_fetch_can_be_appended_to_an_equal_table(connection: Connection) -> None:
    connection.execute(f"""
        CREATE TABLE fetched (n numeric, p numeric(8,2), u uuid, us uuid[], i interval, d date, m mood, r part, ns numeric[]);
        INSERT INTO fetched VALUES (9.5, 0.3, '{KEY}', '{{NULL,{KEY}}}', '-25 hours', '2024-02-29', 'glad', '(1.5,1 day,{KEY})', '{{1.5}}');
        INSERT INTO fetched DEFAULT VALUES""")
    for method in ("df", "pl", "arrow", "fetch_df", "fetch_polars", "fetch_arrow_table"):
        connection.cursor().adbc_ingest("fetched", getattr(connection.execute("TABLE fetched"), method)(), "append")
    assert connection.execute("SELECT count(*) FROM fetched GROUP BY n, p, u, us, i, d, m, r, ns").fetchall() == [(64,), (64,)]


@pytest.mark.long
def test_all_kept_types_come_back(connection: Connection) -> None:
    for frame in (frames.pandas_types(), frames.polars_types()):
        frames.assert_comes_back(connection, frame)


def test_kept_types_and_an_index_pass_through_queries(connection: Connection) -> None:
    columns = {"n": pd.array([200, None], "UInt8"), "size": pd.Categorical(["L", "S"], ["S", "M", "L"]), "box": [{"w": 1}, {"w": 2}]}
    frame = pd.DataFrame(columns | {"any": [{"a": 1}, {"b": [2]}]}, pd.Index(["a", "b"], name="key"))
    for _ in range(2):
        connection.cursor().adbc_ingest("kept", frame, "replace", keep_types=True)
    connection.execute("CREATE TABLE copied AS SELECT * FROM kept WHERE (box).w > 0")
    pd.testing.assert_frame_equal(connection.execute("TABLE copied ORDER BY size DESC").df().set_index("key"), frame)
    assert connection.execute("SELECT n + n AS n FROM kept WHERE key = 'a'").df()["n"].tolist() == [400]
    with pytest.raises(dsdb.IntegrityError):
        connection.execute("UPDATE kept SET n = 256")


def test_a_value_beyond_a_kept_type_widens_it(connection: Connection) -> None:
    table = pa.table({"at": pa.array([0], pa.timestamp("s")), "half": pa.array([1.0]).cast("float16"), "lists": [[[1]]]})
    connection.cursor().adbc_ingest("seconds", table, keep_types=True)
    connection.execute("UPDATE seconds SET at = at + INTERVAL '0.5 seconds', half = 2049, lists = '[[1.5]]'")
    assert connection.execute("TABLE seconds").df().iloc[0].tolist() == [pd.Timestamp(500, unit="ms"), 2049, "[[1.5]]"]


def test_a_table_does_not_need_the_kept_types_of_another_user(connection: Connection) -> None:
    frame = pd.DataFrame({"c": pd.Categorical(["shared"])})
    with connection.clone() as other:
        other.execute("CREATE ROLE guest; GRANT CREATE ON SCHEMA public TO guest; SET ROLE guest")
        other.cursor().adbc_ingest("theirs", frame, keep_types=True)
        other.commit()
    connection.cursor().adbc_ingest("mine", frame, keep_types=True)
    connection.execute("DROP OWNED BY guest CASCADE")
    assert connection.execute("TABLE mine").df().equals(frame)


def test_many_concatenated_frames_are_sent_as_one_batch() -> None:
    frame = pd.concat([pd.DataFrame({"name": pd.array(["a"], "string[pyarrow]")})] * 50)
    assert [len(batch) for batch in TableSource(frame).pieces()] == [50]


def test_nanoseconds_are_truncated_only_on_request(connection: Connection) -> None:
    table = pa.table({"at": pa.array([-1, 1999, None], pa.timestamp("ns")), "took": pa.array([-1, 1999, None], pa.duration("ns"))})
    with pytest.raises(dsdb.DataError, match="truncate_nanoseconds=True"):
        connection.cursor().adbc_ingest("fine", table)
    connection.cursor().adbc_ingest("fine", table, truncate_nanoseconds=True)
    assert [each.cast("int64").to_pylist() for each in connection.execute("TABLE fine ORDER BY 1").arrow().columns] == [[-1, 1, None]] * 2


@pytest.mark.filterwarnings("ignore:pandas only supports")
def test_the_functions_of_pandas_join_a_transaction_or_name_the_way(connection: Connection) -> None:
    frame = pd.DataFrame({"x": [9.5, 100, 20]})
    connection.execute("CREATE TABLE prices (x numeric)")
    connection.execute("BEGIN")
    frame.to_sql("prices", connection.frames, index=False, if_exists="append")
    assert pd.read_sql("prices", connection.frames)["x"].sum() == 129.5
    assert pd.read_sql("SELECT x FROM prices WHERE x > ?", connection, params=[10])["x"].sum() == 120
    connection.rollback()
    for other in (connection, connection.adbc):
        with pytest.raises(dsdb.Error, match=r"connection\.frames"), connection.transaction():
            frame.to_sql("prices", other, index=False, if_exists="append")
    assert connection.execute("TABLE prices").df().empty


@pytest.mark.parametrize(("way", "half"), [("frames", 0.5), ("adbc", Decimal("0.5"))])
def test_read_sql_takes_parameters_and_returns_chunks(connection: Connection, way: str, half: object) -> None:
    query, other = "SELECT n, n * 0.5 AS x FROM generate_series(1, :last) n ORDER BY n", getattr(connection, way)
    whole = pd.read_sql(query, other, params={"last": 300}, index_col="n")
    assert (len(whole), whole["x"][1], isinstance(whole["x"][1], type(half))) == (300, half, True)
    for last, sizes in ((300, [140, 140, 20]), (280, [140, 140]), (0, [0])):
        chunks = list(pd.read_sql_query(query, other, params={"last": last}, index_col="n", chunksize=140))
        assert list(map(len, chunks)) == sizes
        pd.testing.assert_frame_equal(pd.concat(chunks), whole.head(last))
    with pytest.raises(NotImplementedError, match="in batches anyway"):
        whole.to_sql("halves", other, chunksize=10)


def test_a_stream_fails_if_its_cursor_moves_on(connection: Connection) -> None:
    batches = (cursor := connection.execute(MANY)).arrow_batches()
    next(batches)
    cursor.execute("SELECT 1")
    with pytest.raises(dsdb.InterfaceError, match="another cursor"):
        next(batches)


def test_an_ingest_drops_the_kept_types_that_nothing_uses(connection: Connection) -> None:
    def kinds_after(table: str, frame: object, keep_types: bool = True) -> list[str]:
        connection.cursor().adbc_ingest(table, frame, "replace", db_schema_name="tidy", keep_types=keep_types)
        names = connection.execute("SELECT typname FROM pg_type WHERE typnamespace = 'tidy'::regnamespace AND typname LIKE 'frame%'")
        return sorted(name.split()[1] for (name,) in names)

    connection.execute('CREATE SCHEMA tidy; CREATE DOMAIN tidy."frame own face" AS int')
    nested = pl.DataFrame({"box": [{"w": [1]}]}, {"box": pl.Struct({"w": pl.List(pl.UInt8)})})
    assert kinds_after("a", nested) == ["own", "struct", "uint8"]
    for label in "xy":
        assert kinds_after("b", pd.DataFrame({"c": pd.Categorical([label])})) == ["category", "own", "struct", "uint8"]
    connection.execute("DROP TABLE tidy.a")
    with connection.transaction():
        assert kinds_after("b", nested, keep_types=False) == ["own"]


def test_the_async_driver_has_the_same_frames() -> None:
    async def run() -> None:
        async with await dsdb.connect_async(autocommit=True) as connection:
            frame = pl.DataFrame({"n": pl.Series([7], dtype=pl.UInt8)})
            await connection.cursor().adbc_ingest("small", frame, keep_types=True)
            cursor = await connection.execute("TABLE small")
            assert "<td>7</td>" in cursor._repr_html_()
            assert pl.DataFrame(cursor).schema == frame.schema
            for method in ("df", "pl", "arrow"):
                cursor = await connection.execute(MANY)
                with pytest.raises(dsdb.InterfaceError, match=r"await cursor\.arrow"):
                    pa.table(cursor)
                assert (await getattr(cursor, method)(exact=True))["x"].to_numpy().sum() == 22_575
            cursor = await connection.execute(MANY)
            parts = [(cursor.rowcount, batch["x"].to_numpy().sum()) async for batch in cursor.arrow_batches()]
            assert parts[1][0] == -1, "batches come before the result has ended"
            assert sum(part for _, part in parts) == 22_575

    asyncio.run(run())


def test_a_cursor_in_a_variable_hides_no_relation(connection: Connection) -> None:
    pg_database = connection.execute("SELECT datname FROM pg_database")
    assert pg_database.fetchall() == connection.execute("SELECT datname FROM pg_database").fetchall()


def test_a_temporary_table_keeps_the_order_of_categories_or_refuses_it(connection: Connection) -> None:
    rising, falling = [pd.DataFrame({"grade": pd.Categorical([2, 1], order, ordered=True)}) for order in ([1, 2], [2, 1])]
    with pytest.raises(dsdb.NotSupportedError, match='column "grade"'):
        connection.cursor().adbc_ingest("grades", falling, keep_types=True, temporary=True)
    connection.cursor().adbc_ingest("grades", rising, keep_types=True, temporary=True)
    assert connection.execute("TABLE grades").df()["grade"].dtype == rising["grade"].dtype
    with connection.clone() as other:
        other.cursor().adbc_ingest("marks", rising, "replace")
    assert connection.cursor().adbc_ingest("grades", rising, "append", temporary=True) == 2
