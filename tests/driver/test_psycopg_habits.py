"""The driver takes psycopg's targets, placeholders and row factories, and raises its classes.  psycopg gives the expected results."""

import asyncio
import copy
import traceback
from dataclasses import dataclass

import pandas as pd
import psycopg
import pytest

import dsdb
from dsdb import errors, rows
from dsdb.driver.embedded import open_node
from dsdb.driver.target import Target, parse_target
from dsdb.sql.condition_names import CONDITION_NAMES


@pytest.fixture(scope="module")
def url():
    node, _ = open_node(Target())
    yield f"postgresql://root@127.0.0.1:{node.address[1]}/defaultdb?options=-c%20TimeZone%3DAsia/Tokyo&client_encoding=utf8"
    node.close()


@pytest.fixture(scope="module")
def ours(url):
    with dsdb.connect(url, autocommit=True, paramstyle="pyformat") as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT, s TEXT)")
        yield connection


@pytest.fixture(scope="module")
def theirs(url):
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection


@pytest.mark.parametrize(
    ("target", "keywords", "same"),
    [
        ("postgresql://ann:a+b@a:1,[::1]:2/shop", {}, "ann:a+b@a:1,[::1]:2/shop"),
        ("postgresql:///shop?host=a&port=1&password=a+b&target_session_attrs=read-write", {}, ":a+b@a:1/shop"),
        (None, {"host": "a,b", "port": 1, "database": "x/y", "load_balance_hosts": "random"}, "a:1,b:1/x%2Fy?load_balance=random"),
        ("dsdb://ann@a:1/shop", {"host": "b", "user": None, "autocommit": 1}, "ann@b:1/shop?autocommit=true"),
        ("host=a", {"options": r"-c lock_timeout=1\ s --dialect=duckdb"}, "a?lock_timeout=1+s&dialect=duckdb"),
        (None, {"host": None}, "localhost"),
        ("", {"dbname": "shop"}, "localhost/shop"),
    ],
)
def test_keywords_and_urls_of_libpq(target, keywords, same):
    assert parse_target(target, **keywords) == parse_target(f"dsdb://{same}")


@pytest.mark.parametrize("keywords", [{"host": "a"}, {"hots": None}, {"paramstyle": "%s"}, {"options": "a=b"}, {"discover_nodes": True}])
def test_wrong_keywords_are_refused(keywords):
    with pytest.raises(dsdb.InterfaceError, match=next(iter(keywords))):
        parse_target("./notes", **keywords)


@pytest.mark.parametrize(
    "call",
    [
        ("SELECT %s::int, %b::int, %t::text, '5%%', 7 %% %s, 7 %%%s", [1, 2, "%%s", 4, 5]),
        ("SELECT %(a)s + %(a)s, '5%%', %(b c)s, (ARRAY[1, 2])[:a] FROM (SELECT 1 AS a) x", {"a": 1, "b c": 2, "unused": 3}),
        ("""SELECT '{"a": 1}'::jsonb ? %s, '%%s', $$%%%%$$""", ["a"]),
        *[("SELECT '5%%'", *rest) for rest in ([], [None], [()], [{"a": 1}])],
        ("SHOW timezone",),
    ],
)
def test_placeholders_mean_the_same(ours, theirs, call):
    assert ours.execute(*call).fetchall() == theirs.execute(*call).fetchall()


@pytest.mark.parametrize("call", [("%s", {"a": 1}), ("%(a)s", [1]), ("%s, %(a)s", [1]), ("%s", [1, 2]), ("%s", "a"), ("'%s'", [1])])
def test_values_must_fit_the_placeholders(ours, call):
    with pytest.raises(dsdb.ProgrammingError):
        ours.execute(f"SELECT {call[0]}", call[1])


def test_other_styles_keep_both_percent_signs(url, ours):
    with dsdb.connect(url) as plain:
        assert plain.execute("SELECT %(a)s, '%%'", {"a": 1}).fetchone() == ours.execute("SELECT ?, '%%'", [1]).fetchone() == (1, "%%")


@pytest.mark.parametrize("count", [4, 1000])
def test_executemany_with_missing_values_of_pandas(ours, count):
    cursor = ours.execute("DELETE FROM t")
    cursor.executemany("INSERT INTO t VALUES (%s, %s, %s)", [(n, pd.NA if n % 2 else n, pd.NA) for n in range(count)])
    cursor.executemany("UPDATE t SET s = '%%' WHERE id = %(id)s", [{"id": 0}, {"id": 1}])
    assert ours.execute("SELECT count(n), string_agg(s, ''), %s FROM t", [[1, pd.NA]]).fetchone() == (count // 2, "%%", [1, None])


@dataclass
class Pair:
    b: int
    a: int | None


@pytest.mark.parametrize("name", ["tuple", "dict", "namedtuple", "scalar", "class", "args", "kwargs"])
def test_row_factories_make_the_same_rows(ours, theirs, name):
    def fetched(connection, module):
        factory = getattr(module, f"{name}_row")
        cursor = connection.cursor(row_factory=factory(Pair) if name in ("class", "args", "kwargs") else factory)
        cursor.execute("SELECT nullif(n % 2, 0) AS a, n AS b FROM generate_series(1, 300) n")
        found = [cursor.fetchone(), cursor.fetchmany(2), list(cursor), cursor.fetchone(), cursor.description[0].name]
        return repr([*found, cursor.execute("SELECT 1 AS b, 2 AS a").fetchall()])

    assert fetched(ours, rows) == fetched(theirs, psycopg.rows)


def test_pools_tasks_and_streams_take_the_options(url, ours):
    options = {"host": "127.0.0.1", "port": parse_target(url).hosts[0][1], "paramstyle": "pyformat", "row_factory": rows.dict_row}
    with dsdb.Pool(**options) as pool, pool.connection(tenant=("t", 1)) as lent, lent.changes("t") as stream:
        assert lent.execute("SELECT %s AS a", [1]).fetchall() == [{"a": 1}]
        assert "id" in next(stream).schema.names

    async def use():
        async with dsdb.AsyncPool(**options) as pool, pool.connection() as lent, await dsdb.connect_async(**options) as single:
            assert await (await lent.execute("SELECT %s AS a, '%%' AS b", [1])).fetchone() == {"a": 1, "b": "%"}
            await single.set_autocommit(True)
            single.row_factory = rows.scalar_row
            assert [row async for row in await single.execute("VALUES (NULL), (%s)", [1])] == [None, 1]
            assert not single.transaction_status

    asyncio.run(use())


def test_each_sqlstate_has_psycopgs_class():
    for code in CONDITION_NAMES:
        kind = getattr(errors, psycopg.errors.lookup(code).__name__)
        assert kind is errors.lookup(code) is type(copy.copy(errors.error_of(code, "failed")))
    assert errors.lookup("deadlock_detected").__bases__ == (dsdb.SerializationFailure,)
    assert type(dsdb.OperationalError("lost", sqlstate="08006")) is errors.ConnectionFailure
    assert type(dsdb.SessionStateLost("lost", sqlstate="08003")) is dsdb.SessionStateLost
    assert type(errors.error_of("23XYZ", "a user's code")) is dsdb.IntegrityError
    assert not hasattr(errors, "UniqueViolations")


@pytest.mark.parametrize("sql", ["SELECT 1,\n\tnmae\nFROM t", "SELECT 1;\nSELECT nmae FROM t", "SELECT 1 +"])
def test_an_error_shows_its_line(ours, theirs, sql):
    with pytest.raises(psycopg.Error) as expected:
        theirs.execute(sql)
    with pytest.raises(errors.lookup(expected.value.sqlstate)) as caught:
        ours.execute(sql).nextset()
    assert "\n".join(str(expected.value).splitlines()[1:3]) in "".join(traceback.format_exception_only(caught.value))
    assert caught.value.diag == tuple(getattr(expected.value.diag, name) for name in errors.Diagnostic._fields)


def test_a_long_line_is_cut_and_a_password_is_not_shown(ours):
    with pytest.raises(errors.UndefinedColumn) as caught:
        ours.execute(f"SELECT '{'a' * 999}', nmae, '{'b' * 999}'")
    line, caret = caught.value.line.splitlines()
    assert (len(line) < 140, line.index("nmae")) == (True, caret.index("^"))
    with pytest.raises(errors.SyntaxError) as caught:
        ours.execute("CREATE ROLE ann PASSWORD 'secret' (")
    assert "secret" not in "".join(traceback.format_exception_only(caught.value))


@pytest.mark.parametrize("rest", ["ann:secret/x@a/shop", "ann:secret?x@a", "ann:1?secret@a", "a?password=x&secret"])
def test_an_error_quotes_no_part_of_a_password_that_is_not_encoded(rest):
    with pytest.raises(dsdb.InterfaceError, match="%2F") as caught:
        parse_target(f"postgresql://{rest}")
    assert "secret" not in "".join(traceback.format_exception(caught.value))


@pytest.mark.parametrize("connect", [dsdb.connect, psycopg.connect])
def test_attributes_set_the_modes_of_transactions(url, ours, connect):
    modes = "SELECT current_setting('transaction_read_only'), current_setting('transaction_isolation')"
    with connect(url, options="-c isolation_mode=postgres") as connection:
        connection.read_only, connection.isolation_level = True, psycopg.IsolationLevel.REPEATABLE_READ
        connection.rollback()
        assert connection.execute(modes).fetchone() == ("on", "repeatable read")
        with pytest.raises(connection.Error, match="read_only"):
            connection.read_only = False
        with pytest.raises(connection.Error, match="read-only"):
            connection.execute("DELETE FROM t")
        connection.rollback()
        connection.read_only = connection.isolation_level = None
        assert connection.execute(modes).fetchone() == ("off", "read committed")


def test_async_connections_set_the_modes_by_methods(url, ours):
    async def check():
        async with await dsdb.connect_async(url, autocommit=True, isolation_mode="postgres") as connection:
            with pytest.raises(AttributeError):
                connection.read_only = True
            await connection.set_read_only(True)
            await connection.set_isolation_level("SERIALIZABLE")
            assert await (await connection.execute("SHOW transaction_isolation")).fetchone() == ("serializable",)
            with pytest.raises(errors.ReadOnlySqlTransaction):
                await connection.execute("DELETE FROM t")

    asyncio.run(check())


@pytest.mark.parametrize("test", ["IN %s", "not in (%s)"])
def test_a_list_after_in_gets_a_hint(ours, test):
    with pytest.raises(dsdb.ProgrammingError, match="= ANY"):
        ours.execute(f"SELECT 1 {test}", [(1, 2)])
