"""Users' aggregates and operators have PostgreSQL's dumps and listings, and survive all kinds of copies."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

import dsdb
from dsdb.driver.connection import connect
from dsdb.sql.functions.operator_functions import ESTIMATORS, OPERATOR_FUNCTIONS
from dsdb.testing.server import Server
from tests.differential.pg_dump import compare, installed_tools, new_database
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long

SCHEMA = """
CREATE SCHEMA app; CREATE EXTENSION fuzzystrmatch; CREATE TYPE app.mood AS ENUM ('sad', 'glad'); CREATE TYPE app.pair AS (n int, m app.mood)
CREATE FUNCTION app.kept(anyelement, anyelement) RETURNS anyelement LANGUAGE sql IMMUTABLE STRICT AS 'SELECT $1'
CREATE FUNCTION app.step(s app.pair, m app.mood) RETURNS app.pair LANGUAGE plpgsql AS 'BEGIN RETURN (s.n + 1, greatest(s.m, m)); END'
CREATE FUNCTION app.shown(s app.pair, m app.mood) RETURNS text LANGUAGE sql RETURN s::text
CREATE FUNCTION same(text, text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN lower($1) = lower($2); END'
CREATE FUNCTION is_mood(app.mood, text) RETURNS bool LANGUAGE sql STABLE AS 'SELECT $1::text = $2'
CREATE OPERATOR === (FUNCTION = same, LEFTARG = text, RIGHTARG = text, COMMUTATOR = ===, NEGATOR = !==, JOIN = eqjoinsel, HASHES, MERGES)
CREATE OPERATOR app.= (FUNCTION = is_mood, LEFTARG = app.mood, RIGHTARG = text, RESTRICT = eqsel)
CREATE OPERATOR <-> (FUNCTION = levenshtein, LEFTARG = text, RIGHTARG = text); CREATE OPERATOR - (FUNCTION = reverse, RIGHTARG = text)
CREATE OPERATOR ?? (FUNCTION = app.kept, LEFTARG = anyelement, RIGHTARG = anyelement)
CREATE OPERATOR + (FUNCTION = textcat, LEFTARG = text, RIGHTARG = text); COMMENT ON OPERATOR + (text, text) IS 'joins'
CREATE AGGREGATE "First"(value anyelement) (SFUNC = app.kept, STYPE = anyelement, COMBINEFUNC = app.kept, PARALLEL = safe)
CREATE AGGREGATE app.best(app.mood) (SFUNC = app.step, STYPE = app.pair, INITCOND = '(0,sad)', FINALFUNC = app.shown, FINALFUNC_EXTRA)
CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int, SSPACE = 9, MSFUNC = int4pl, MINVFUNC = int4mi, MSTYPE = int, MINITCOND = 0)
CREATE AGGREGATE top(text) (SFUNC = text_larger, STYPE = text, SORTOP = >, FINALFUNC = reverse, FINALFUNC_MODIFY = SHAREABLE)
CREATE AGGREGATE tally(*) (SFUNC = int8inc, STYPE = int8, INITCOND = 0); COMMENT ON AGGREGATE tally(*) IS 'counts'
CREATE AGGREGATE listed(VARIADIC anycompatiblearray) (SFUNC = array_cat, STYPE = anycompatiblearray)
REVOKE ALL ON FUNCTION tally() FROM PUBLIC; GRANT EXECUTE ON FUNCTION tally() TO ann; ALTER OPERATOR - (NONE, text) OWNER TO ann
CREATE TABLE t (id int PRIMARY KEY, name varchar(9) DEFAULT 'a' + 'b' CHECK ((name === 'bad') IS FALSE), m app.mood, tags text[])
CREATE INDEX ON t ((- name)) WHERE name === ANY (ARRAY['ab', 'cd'])
INSERT INTO t VALUES (1, DEFAULT, 'glad', '{AB}'), (2, 'xy', 'sad', NULL)
CREATE VIEW v AS SELECT "First"(name ORDER BY id) f, app.best(m), total(DISTINCT id), top(name), tally(*) FILTER (WHERE id > 1) FROM t
CREATE VIEW w AS SELECT name <-> 'a' AS a, m OPERATOR(app.=) 'sad'::text AS b, id ?? 1 AS c, total(id) OVER (ORDER BY id) AS d FROM t
CREATE VIEW x AS SELECT listed(VARIADIC tags) FROM t
CREATE FUNCTION matches(a text, b text[]) RETURNS bool LANGUAGE sql RETURN a === ANY (b)
""".strip().splitlines()
USES = "SELECT v::text, ARRAY(SELECT w::text FROM w ORDER BY 1), matches(f, '{AB}') FROM v"
EXPECTED = [('(ab,"(2,glad)",3,yx,1)', ["(1,f,1,1)", "(2,t,2,3)"], True)]


@pytest.fixture(scope="module")
def servers() -> Iterator[tuple[str, str]]:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        ours = exits.enter_context(Server(options=["--python"])).url
        run(postgres, "CREATE ROLE root SUPERUSER LOGIN; CREATE ROLE ann")
        run(ours, "CREATE ROLE ann")
        yield make_conninfo(postgres, user="root"), ours


def run(database: str, *statements: str) -> list[tuple[object, ...]]:
    with psycopg.connect(database, autocommit=True) as connection:
        cursors = [connection.execute(statement) for statement in statements]
        return cursors[-1].fetchall() if cursors[-1].description else []


def test_dumps_and_listings_equal_those_of_postgres(servers: tuple[str, str]) -> None:
    tools = installed_tools()[0]
    assert "\n".join(compare(SCHEMA, tools, *servers)) == ""
    made = [make_conninfo(server, dbname="defined") for server in servers]
    assert [run(database, USES) for database in made] == [EXPECTED] * 2
    for command in (r"\da", r"\da app.*", r"\do ===", r"\do+ app.*", r"\dfa"):
        theirs, ours = [tools.run("psql", "-X", "-d", database, "-c", command) for database in made]
        assert ours == theirs


def test_copies_have_them(servers: tuple[str, str]) -> None:
    server = servers[1]
    source = new_database(server, "source")
    run(source, *SCHEMA)
    statements = [text for *_, text in run(source, "SHOW CREATE DATABASE")]
    run(new_database(server, "loaded"), *statements, "INSERT INTO t VALUES (1, DEFAULT, 'glad', '{AB}'), (2, 'xy', 'sad', NULL)")
    run(server, "CREATE DATABASE cloned TEMPLATE source")
    for name in ("loaded", "cloned"):
        assert run(copy := make_conninfo(server, dbname=name), USES) == EXPECTED
        assert [text for *_, text in run(copy, "SHOW CREATE DATABASE")] == statements


def test_backups_have_them_also_for_one_table(tmp_path: Path) -> None:
    with connect(tmp_path / "store", autocommit=True) as connection:
        for statement in ("CREATE ROLE ann", *SCHEMA, f"BACKUP DATABASE defaultdb INTO '{tmp_path}/backup'"):
            connection.execute(statement)
        statements = connection.execute("SHOW CREATE DATABASE").fetchall()
        connection.execute("DROP TABLE t CASCADE; DROP OPERATOR + (text, text)")
        connection.execute(f"RESTORE TABLE defaultdb.public.t FROM '{tmp_path}/backup'")
        assert connection.execute("INSERT INTO t (id) VALUES (3) RETURNING name + 'c'").fetchall() == [("abc",)]
        connection.execute("DROP TABLE t; DROP OPERATOR + (text, text)")
        connection.execute("CREATE OPERATOR + (FUNCTION = text_larger, LEFTARG = text, RIGHTARG = text)")
        with pytest.raises(dsdb.Error, match="has another function than in the backup"):
            connection.execute(f"RESTORE TABLE defaultdb.public.t FROM '{tmp_path}/backup'")
        connection.execute(f"RESTORE DATABASE defaultdb FROM '{tmp_path}/backup' INTO copy")
    with connect(tmp_path / "store", database="copy") as connection:
        assert connection.execute("SHOW CREATE DATABASE").fetchall() == statements
        assert connection.execute(USES).fetchall() == EXPECTED


def test_functions_in_python_serve_them(servers: tuple[str, str]) -> None:
    made = """
        CREATE FUNCTION one(a int, b int) RETURNS int LANGUAGE plpython3u STRICT AS 'return a * 10 + b';
        CREATE FUNCTION many(a int, b int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'import pyarrow.compute as c; return c.add(a, b)';
        CREATE AGGREGATE digits(int) (SFUNC = one, STYPE = int); CREATE AGGREGATE added(int) (SFUNC = many, STYPE = int, INITCOND = 0);
        CREATE OPERATOR ## (FUNCTION = one, LEFTARG = int, RIGHTARG = int);
        CREATE OPERATOR #+# (FUNCTION = many, LEFTARG = int, RIGHTARG = int)"""
    query = "SELECT digits(n ORDER BY n DESC), added(n), sum(n ## 1), sum(n #+# 1) FROM generate_series(1, 3) n"
    assert run(new_database(servers[1], "python"), made, query) == [(321, 6, 63, 9)]


def test_the_functions_of_operators_are_those_of_postgres(servers: tuple[str, str]) -> None:
    names = ",".join([*OPERATOR_FUNCTIONS, *ESTIMATORS["restrict"], *ESTIMATORS["join"]])
    listed = f"SELECT proname, proargtypes::text, prorettype, proisstrict FROM pg_proc WHERE proname = ANY ('{{{names}}}') ORDER BY 1"
    assert run(servers[1], listed) == run(servers[0], listed)
    numbers = ("7", "2", "NULL")
    values = {"text": ("'ab'", "'A%'", "NULL"), "bool": ("true", "false", "NULL"), "jsonb": ("'[1]'", "'{\"ab\": 1}'", "NULL")}
    values |= {"interval": ("'1 day'", "'2 hours'", "NULL"), "anyarray": ("'{1,2}'", "'{2}'", "NULL"), "bytea": values["text"]}
    values |= {"float8[]": ("'{2,6,2}'", "'{0,0,0}'", "NULL"), "time": ("'10:00'", "'09:00'", "NULL")}
    values |= dict.fromkeys(("date", "timestamp", "timestamptz"), ("'2020-01-02'", "'2020-01-01'", "NULL"))
    values["uuid"] = (f"'{'1' * 32}'", f"'{'0' * 32}'", "NULL")
    calls = []
    for name, (overload, _) in OPERATOR_FUNCTIONS.items():
        for places in ((0, 1), (1, 1), (1, 2)):
            given = [
                f"{values.get(code, numbers)[at]}::{code.replace('anyarray', 'int[]')}" for code, at in zip(overload.arguments, places)
            ]
            calls.append(f"{name}({', '.join(given)})::text")
    query = f"SELECT {', '.join(calls)}"
    [theirs], [ours] = [run(server, query) for server in servers]
    assert [each for each in zip(calls, theirs, ours) if each[1] != each[2]] == []
