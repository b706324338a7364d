"""A long VALUES is bound once for each shape of its cells, and means what its parsed rows do.  Limits count for each statement."""

import random

import psycopg
import pytest

import dsdb
from dsdb.sql.bind.queries import long_values as shapes
from dsdb.sql.parse import parser, tokenizer
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.text.scanner import statement_spans

ROWS = 48
_PAD = " " * 17_000
CELLS = {
    "bigint": [
        "#",
        "-#",
        "#0000000000",
        "-2147483648",
        "# + 1",
        "'#'",
        "NULL",
        "abs(-#)",
        "length('x#')",
        "(#)",
        "#.5::int",
        "# /* ,) */ * 2",
    ],
    "numeric": [
        "#.25",
        "-0.00#",
        "#e2",
        "#.5e-3",
        ".#",
        "#.",
        "'#.10'",
        "'0.0#'::numeric",
        "round(#.456, 1)",
        "round(1.23456, # % 4)",
        "#",
    ],
    "numeric(8, 1)": ["#.25", "-#.35", "#", "'#.55'", "#.5 * 2", "NULL"],
    "float8": ["#.1", "1e-#", "'NaN'", "sqrt(#)", "-#"],
    "text": [
        "'it''s #, ('",
        "E'\\\\\\'#)'",
        "$$#,')$$",
        "'a' || #",
        "upper('x#')",
        "'#abc'::varchar(2)",
        "U&'\\0061#'",
        "'a'\n'#'",
        "N'#'",
    ],
    "char(4)": ["'#'", "'a# '::text", "NULL"],
    "date": ["'2024-01-01'::date + #", "DATE '2#-01-01'", "'today'", "'2#-02-03'", "current_date", "NULL::date"],
    "timestamptz(0)": ["now()", "'now'", "'2#-01-31 10:00:00.6+01:00'::timestamptz", "'2#-01-31 10:00'", "now() + interval '# days'"],
    "interval": ["INTERVAL '#' DAY", "INTERVAL '#-2' YEAR", "'# hours'", "# * interval '1 minute'"],
    "int[]": ["ARRAY[#, 2]", "'{#,NULL}'", "ARRAY[[#], [-#]]", "'{}'::int[]", "ARRAY[#]::int[] || 1"],
    "jsonb": ["'{\"a\": #}'", "'[#]'::jsonb", "jsonb_build_object('k#', #)", "to_jsonb(#.50)"],
    "boolean": ["true", "FALSE", "# > 120", "'t'", "# IN (101, 2)", "CASE WHEN # % 2 = 0 THEN true END"],
    "varbit": ["B'01'", "X'#'"],
    "uuid": ["'00000000-0000-0000-0000-000000000#'::uuid", "md5('#')::uuid", "NULL"],
}


@pytest.fixture(scope="module")
def connection():
    with dsdb.connect(autocommit=True) as opened:
        yield opened


def rows_of(*columns, count=ROWS):
    chance = random.Random(1)
    return ",\n".join(f"({n}, {', '.join(chance.choice(own).replace('#', str(100 + n)) for own in columns)})" for n in range(count))


def outcome(connection, text):
    connection.execute("SAVEPOINT s")
    try:
        cursor = connection.execute(text)
        return repr(cursor.fetchall()), [column[1] for column in cursor.description]
    except dsdb.Error as error:
        return error.sqlstate, str(error).splitlines()[0], error.position
    finally:
        connection.execute("ROLLBACK TO s")


def both_ways(connection, monkeypatch, setup, *texts):
    """Return the outcomes of statements, which must be the same when the parser reads all their rows."""
    found = []
    connection.execute(f"BEGIN; {setup}")
    try:
        for text in texts:
            assert parse_statements(text + _PAD)[0].cell_rows
            found.append(outcome(connection, text + _PAD))
            with monkeypatch.context() as patch:
                patch.setattr(parser, "read_cells", lambda sql: [])
                assert found[-1] == outcome(connection, f"{text} {_PAD}")
    finally:
        connection.execute("ROLLBACK")
    return found


@pytest.mark.parametrize("type_", CELLS)
def test_cells_store_what_parsed_rows_do(connection, monkeypatch, type_):
    text = f"INSERT INTO t VALUES {rows_of([*CELLS[type_], 'DEFAULT'])} RETURNING id, v::text"
    [found] = both_ways(connection, monkeypatch, f"CREATE TABLE t (id int PRIMARY KEY, v {type_})", text)
    assert found[0].startswith("[(0, ")


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_cells_of_a_query_have_the_types_and_values_of_parsed_rows(connection, monkeypatch, executor):
    texts = [f"SELECT n, v::text, pg_typeof(v)::text FROM (VALUES {rows_of(own, count=24)}) q (n, v)" for own in CELLS.values()]
    found = both_ways(connection, monkeypatch, f"SET LOCAL executor = {executor}", *texts)
    assert all(each[0].startswith("[(0, ") for each in found)


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_cells_stand_wherever_values_do(connection, monkeypatch, executor):
    rows = rows_of(["# + 1", "NULL", "-#"], count=20)
    texts = [
        f"UPDATE t SET v = q.v FROM (VALUES {rows}) q (id, v) WHERE t.id = q.id AND q.id = 3 RETURNING t.*",
        f"WITH q (id, v) AS (VALUES {rows}), w AS (INSERT INTO t AS x VALUES {rows} ON CONFLICT (id) DO UPDATE SET v = x.v + excluded.v"
        " RETURNING *) SELECT * FROM q JOIN w USING (id) ORDER BY id",
        f"SELECT id FROM t WHERE (id, v + 101) IN (VALUES {rows}) ORDER BY id",
        f"SELECT id, (SELECT sum(v) FROM (VALUES {rows_of(['# + t.id', '#'], count=20)}) q (n, v)) FROM t ORDER BY id",
        f"SELECT id, (SELECT max(q.v) FROM (VALUES {rows}) q (n, v) WHERE n < id) FROM t ORDER BY id",
        f"VALUES {rows} UNION SELECT 1, 2.5 ORDER BY 1, 2 LIMIT 5",
        f"SELECT * FROM (VALUES {rows_of(['(SELECT max(v) FROM t WHERE v < # - 100)', '#'], count=20)}) q ORDER BY 1",
        f"INSERT INTO u VALUES {rows_of(['(SELECT max(v) FROM t WHERE v < # % 3)', 'twice(#)', 'seen()'], count=20)} RETURNING *",
        f"INSERT INTO u (id, a[1]) VALUES {rows} RETURNING *",
    ]
    setup = f"""SET LOCAL executor = {executor}; CREATE TABLE t (id int PRIMARY KEY, v int);
        INSERT INTO t SELECT n, n FROM generate_series(0, 5) n; CREATE TABLE u (id int, v int DEFAULT 7, a int[]);
        CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql AS 'SELECT 2 * $1';
        CREATE FUNCTION seen() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM u); END'"""
    assert all(each[0].startswith("[(") for each in both_ways(connection, monkeypatch, setup, *texts))


@pytest.mark.parametrize(
    "wrong",
    ["'x'", "99999999999", "nowhere(1)", "'1'::date", "1 / 0", "1 1", "E'\\u12'", "count(*)", "1e-999999999", "1e2000", "9" * 5_000],
    ids=lambda text: text[:12],
)
def test_a_wrong_cell_has_the_error_of_its_parsed_row(connection, monkeypatch, wrong):
    rows = rows_of(["#", "'#'", "# / 1"], count=20)
    texts = [f"INSERT INTO t VALUES {first}, {last} RETURNING v" for first, last in ((rows, f"(0, {wrong})"), (f"(0, {wrong})", rows))]
    assert all(len(each) == 3 for each in both_ways(connection, monkeypatch, "CREATE TABLE t (id int, v int)", *texts))


def test_volatile_cells_are_evaluated_for_each_row_in_order(connection):
    connection.execute("CREATE SEQUENCE s; CREATE TABLE numbered (id serial, a int, b int, r float8)")
    row = "(DEFAULT, nextval('s'), currval('s'), (SELECT random()))"
    rows = ", ".join([row, row, "(-1, (SELECT nextval('s')), currval('s'), random())"] * 10)
    found = connection.execute(f"INSERT INTO numbered (id, b, a, r) VALUES {rows} {_PAD} RETURNING *").fetchall()
    assert [row[0] for row in found if row[0] > 0] == list(range(1, 21))
    assert [row[1:3] for row in found] == [(n, n) for n in range(1, 31)]
    assert len({row[3] for row in found}) == 30


@pytest.mark.long
def test_the_binder_works_once_for_each_shape(connection, monkeypatch):
    parsed = []
    monkeypatch.setattr(shapes, "_parsed", lambda text, parse=shapes._parsed: parsed.append(text) or parse(text))
    monkeypatch.setattr(tokenizer, "TOKENS_MAX", 500)
    connection.execute("CREATE TABLE history (id int PRIMARY KEY, at timestamptz, n numeric DEFAULT 1, x text, d date)")
    rows = rows_of(["NOW()", "NULL"], ["DEFAULT", "#.5", "'#.5'::numeric"], ["lower('X#')", "'#'"], ["DATE '2024-01-01' + #"], count=3_000)
    assert connection.execute(f"INSERT INTO history VALUES {rows}").rowcount == 3_000
    assert len(parsed) < 25
    assert connection.execute(
        f"UPDATE history SET x = v.x FROM (VALUES {rows}) v (id, at, n, x) WHERE history.id = v.id".replace("DEFAULT", "1")
    )


def test_parameters_in_cells_get_their_types(dsdb_database):
    rows = ", ".join(["(%s, %s::date + 1, upper(%s))"] * 700)
    values = [value for n in range(700) for value in (n if n % 2 else str(n), "2024-02-28", None if n == 5 else f"x{n}")]
    with psycopg.connect(dsdb_database.url, autocommit=True) as connection:
        connection.execute("CREATE TABLE given (id int PRIMARY KEY, d date, x text)")
        found = connection.execute(f"INSERT INTO given VALUES {rows} RETURNING id, d::text, x || %s", [*values, "!"]).fetchall()
        assert found == [(n, "2024-02-29", None if n == 5 else f"X{n}!") for n in range(700)]
        for executor in ("rows", "engine"):
            connection.execute(f"SET executor = {executor}")
            query = f"SELECT (SELECT x FROM (VALUES {rows}) v (n, d, x) WHERE n = id) FROM given WHERE id IN (4, 699) ORDER BY id"
            assert connection.execute(query, values).fetchall() == [("X4",), ("X699",)]


def test_a_long_case_takes_the_first_equal_branch(connection):
    branches = " ".join(f"WHEN id = {n % 250} THEN {n}" for n in range(300))
    connection.execute("CREATE TABLE updated (id int, n int); INSERT INTO updated SELECT nullif(n, 0) FROM generate_series(0, 2100) n")
    connection.execute(f"UPDATE updated SET n = CASE {branches} WHEN id = NULL THEN 0 ELSE -1 END")
    assert connection.execute("SELECT count(*) FROM updated WHERE n = CASE WHEN id < 250 THEN id ELSE -1 END").fetchone() == (2_101,)


def test_limits_count_for_each_statement_of_a_script(connection, monkeypatch):
    monkeypatch.setattr(tokenizer, "TOKENS_MAX", 500)
    script = "CREATE TABLE dumped (id int, x text);\n" + "".join(
        f"-- a; b\nINSERT INTO dumped VALUES ({n}, ';{n}');\n" for n in range(1_100)
    )
    connection.execute(f"BEGIN; {script} UPDATE dumped SET x = '{'x' * 600_000}' WHERE id = 1; COMMIT")
    assert connection.execute("SELECT count(*), max(length(x)) FROM dumped").fetchone() == (1_100, 600_000)
    for wrong in ("SELECT nowhere", "SELECT 1 FROM WHERE"):
        with pytest.raises(dsdb.Error) as caught:
            connection.execute(text := f"SELECT 1; {_PAD} {wrong}; SELECT 2")
        assert text[caught.value.position - 1 :].startswith(wrong.split()[-1])


def test_statements_end_at_semicolons_outside_of_quotes_and_bodies():
    statements = [
        "SELECT ';', \";\", E'\\';', $a$;$a$, a$b -- ;\n/* ; /* ; */ ; */",
        "CREATE PROCEDURE p() BEGIN ATOMIC SELECT 1; END",
        "x",
    ]
    text = " ;; -- ;\n" + ";\n".join(statements)
    assert [text[start:end] for start, end in statement_spans(text)] == statements
