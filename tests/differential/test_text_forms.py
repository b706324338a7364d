"""Texts are read as PostgreSQL reads them, and the type that Parse declares counts."""

import contextlib
import re
from collections.abc import Iterator

import psycopg
import pytest

from dsdb.sql.types.sql_type import DEFINITIONS
from tests.differential.postgres import NoPostgresError
from tests.differential.text_forms import CALLS, SAMPLES, Case, Reader, answer_of, difference, run_readers
from tests.seeds import SCALE

LONG = "a_rather_long_name_of_a_table_" + "é" * 15


@pytest.fixture(scope="module")
def readers() -> Iterator[tuple[Reader, Reader]]:
    with contextlib.ExitStack() as exits:
        try:
            found = exits.enter_context(run_readers())
        except NoPostgresError as error:
            pytest.skip(str(error))
        yield found


def agree(readers: tuple[Reader, Reader], work) -> None:
    """Check that a function of a reader gives the same on both servers, in a transaction that is rolled back."""
    answers = []
    for reader in readers:
        reader.run("BEGIN")
        try:
            answers.append(work(reader))
        finally:
            reader.run("ROLLBACK")
    assert answers[1] == answers[0]
    assert answers[0] not in ("42601", "25P02"), "the test's own statement is wrong"


def oid_of(reader: Reader, type_: str) -> int:
    return int(reader.run(f"SELECT '{type_}'::regtype::oid")[0][0]) if type_ else 0


def with_parameters(reader: Reader, sql: str, *typed: tuple[str, str | None]):
    values = [None if value is None else value.encode() for _, value in typed]
    return answer_of(reader.connection.pgconn.exec_params(sql.encode(), values, [oid_of(reader, type_) for type_, _ in typed]))


def test_the_search_has_each_type() -> None:
    absent = {"vector", "halfvec", "unknown", "char", "refcursor", "oidvector", "int8multirange", "datemultirange", "tsmultirange"}
    absent |= {"tstzmultirange", "bpchar"}
    names = {each.entry.name for each in DEFINITIONS.values() if not (each.is_pseudo or each.is_generic)}
    tried = set(re.findall(r"\w+", " ".join([*SAMPLES, *CALLS])))
    assert not {name for name in names - tried - absent if not name.startswith("reg")}


@pytest.mark.long
def test_the_search_finds_nothing(readers) -> None:
    assert not [text for seed in range(300 * SCALE) if (text := difference(*readers, seed))]


@pytest.mark.parametrize("seed", [4006641, 4036206, 4051850, 380907969])
def test_seeds_that_the_search_has_found(readers, seed) -> None:
    assert difference(*readers, seed) is None


@pytest.mark.parametrize("way", ["literal", "engine", "undeclared", "declared", "csv"])
def test_items_of_arrays_keep_the_blanks_of_unicode(readers, way) -> None:
    case = Case("text[]", way, "{a\xa0,null\xa0,\u3000, b\x1f }", "{}")
    assert readers[1].read(case) == readers[0].read(case)


@pytest.mark.parametrize(
    ("what", "texts"),
    [
        ("macaddr8", [f"08:00:2B:01:02:03{rest}" for rest in ("\x1c", ":04:05\x1f", ":x", "-", ":-", "\x1c ", " \x1c", "\x85", ": \t")]),
    ],
)
def test_texts_that_the_search_has_found(readers, what, texts) -> None:
    postgres, dsdb = ({text: reader.read(Case(what, "literal", text)) for text in texts} for reader in readers)
    assert dsdb == postgres


PADDED_TABLES = r"""
CREATE TYPE coded AS (c char(3), n int);
CREATE TABLE padded (id int PRIMARY KEY, c char(3), d char(5), a char(3)[], r coded);
INSERT INTO padded SELECT id, t, t, ARRAY[t], ROW(t, 1)::coded
    FROM unnest(ARRAY['a', E'a\t', 'a!', '', E'\n', E'a \x01', 'a  ', NULL, 'b']) WITH ORDINALITY u (t, id);
CREATE TABLE keyed (c char(3) PRIMARY KEY, r coded UNIQUE, a char(3)[] UNIQUE);
INSERT INTO keyed SELECT DISTINCT c, r, a FROM padded WHERE c IS NOT NULL;
CREATE TABLE parted (c char(3)) PARTITION BY RANGE (c);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (MINVALUE) TO (E'a\t');
CREATE TABLE high PARTITION OF parted FOR VALUES FROM (E'a\t') TO (MAXVALUE);
INSERT INTO parted SELECT c FROM keyed
"""
PADDED_QUERIES = [
    "SELECT id FROM padded ORDER BY c, id",
    "SELECT id FROM padded ORDER BY a DESC, id LIMIT 5",
    "SELECT id FROM padded ORDER BY r, id",
    "SELECT c AS shown, count(*) FROM padded GROUP BY c ORDER BY shown DESC",
    "SELECT DISTINCT c FROM padded ORDER BY 1",
    "SELECT DISTINCT ON (c) c, id FROM padded ORDER BY c, id DESC",
    "SELECT c FROM padded UNION SELECT c FROM keyed ORDER BY 1",
    "SELECT c > 'a', 'a' <= c, c BETWEEN '' AND 'a', (c, id) > ('a', 1), c < 'a   b', c > 'a'::varchar FROM padded ORDER BY id",
    "SELECT c > $1, $1 > c, c = $1, $1 = c, c IN ($1, 'b'), c > ANY (ARRAY[$1]), c = ANY (ARRAY[$1]) FROM padded ORDER BY id",
    "SELECT x.c < y.c, x.c < y.d, x.a < y.a, x.r < y.r, greatest(x.c, y.c), least(x.a, y.a), x.c < ALL (y.a), x.c = ANY (y.a), x.a @> y.a,"
    " array_position(x.a, y.c), array_remove(x.a, y.c) FROM padded x, padded y ORDER BY x.id, y.id",
    "SELECT c > ALL (SELECT c FROM padded WHERE id = 1), c IN (SELECT c FROM padded WHERE id < 3) FROM padded ORDER BY id",
    "SELECT min(c), max(c), min(a), max(a), max(c) FILTER (WHERE id < 3), count(DISTINCT c) FROM padded",
    "SELECT array_agg(id ORDER BY c, id), array_agg(DISTINCT c), percentile_disc(0.5) WITHIN GROUP (ORDER BY c),"
    " mode() WITHIN GROUP (ORDER BY c), rank('a') WITHIN GROUP (ORDER BY c) FROM padded",
    "SELECT rank() OVER (ORDER BY c), max(c) OVER (ORDER BY id), count(*) OVER (PARTITION BY c) FROM padded ORDER BY id",
    "SELECT id FROM padded WHERE c > 'a' AND c < E'a\\n' ORDER BY id",
    "SELECT c FROM keyed WHERE c > $1 ORDER BY c",
    "SELECT c FROM keyed WHERE r > '(a,1)'::coded ORDER BY r LIMIT 3",
    "SELECT c FROM keyed WHERE r = '(a,1)'::coded",
    "SELECT c FROM keyed WHERE a > '{a}' ORDER BY a LIMIT 3",
    "SELECT min(c), max(c) FROM keyed WHERE c < 'a!'",
    "SELECT c, tableoid::regclass FROM parted WHERE c >= 'a' ORDER BY c",
]


@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_char_is_ordered_without_its_padding(readers, executor) -> None:
    def work(reader: Reader) -> object:
        reader.connection.execute(PADDED_TABLES + f"; SET LOCAL executor = {executor}" * reader.is_dsdb)
        answers = {sql: with_parameters(reader, sql, *[("bpchar", "a ")] * ("$1" in sql)) for sql in PADDED_QUERIES}
        assert all(isinstance(each, list) for each in answers.values()), answers
        return answers

    agree(readers, work)


def test_a_list_from_psycopg_is_stored_unchanged(readers) -> None:
    texts = ["a\xa0", "null\xa0", "\u2028", "\x85b"]
    for items in (texts, texts * 500):
        assert readers[1].connection.execute("SELECT %s::text[]", [items]).fetchone() == (items,)


@pytest.mark.parametrize(
    ("sql", "typed"),
    [
        ("SELECT $1 < $2", [("size", "small"), ("size", "large")]),
        ("SELECT $1 < $2", [("positive", "9"), ("positive", "10")]),
        ("SELECT 1 WHERE false AND $1 = 1", [("positive", "-1")]),
        ("SELECT $1", [("positive[]", "{1,-1}")]),
        ("SELECT $1", [("item", "(0,small,a)")]),
        ("SELECT $1 IS NULL", [("positive", None)]),
        ("SELECT $1 @> 9.5::float8, $2[2]", [("floats", "[9,10)"), ("size[]", "{small,large}")]),
        ("SELECT t FROM texts WHERE t = $1", [("size", "small")]),
        ("INSERT INTO texts VALUES ($1) RETURNING t", [("size", "small")]),
        ("SELECT relname, $1::text FROM pg_class WHERE oid = $1", [("regclass", "texts")]),
        ("SELECT $1::varchar(2), $2::char(2)[], $3::bit(2)", [("", "abc"), ("", "{abc}"), ("", "101")]),
        ("SELECT $1 = now(), $2 = current_date, $3 = localtime", [("timestamptz", "now"), ("date", "today"), ("time", "now")]),
        ("SELECT $1 = now(), $2 = current_date + 1, $3 = localtimestamp", [("", "now()"), ("", "tomorrow"), ("", "NOW")]),
        ("SELECT $1::date = current_date, date($1) = current_date, $1, $2::timetz = current_time", [("varchar", "today"), ("text", "now")]),
        ("SELECT lower($1::tstzrange) = now(), current_date = ANY($2)", [("", "[now,)"), ("", "{today}")]),
        ("SELECT $1::timestamp - current_date", [("", "yesterday 10:00")]),
        ("SELECT $1::word", [("", "longer")]),
        ("SELECT $1::time", [("", "today")]),
    ],
)
def test_parameters(readers, sql, typed) -> None:
    agree(readers, lambda reader: (reader.run("SET LOCAL TimeZone = 'Pacific/Kiritimati'"), with_parameters(reader, sql, *typed)))


def test_a_prepared_statement_follows_the_changes_of_its_types(readers) -> None:
    def work(reader: Reader) -> list[object]:
        link = reader.connection.pgconn
        reader.run("CREATE TYPE mood AS ENUM ('calm'); CREATE DOMAIN required AS int; CREATE TABLE moods (m mood PRIMARY KEY)")
        link.prepare(b"add", b"INSERT INTO moods VALUES ($1) RETURNING m, $2", [oid_of(reader, "mood"), oid_of(reader, "required")])
        reader.run("PREPARE least (mood) AS SELECT $1 < 'calm'")
        described = link.describe_prepared(b"add")
        found: list[object] = [[described.param_type(at) for at in (0, 1)] == [oid_of(reader, "mood"), oid_of(reader, "required")]]
        found.append(answer_of(link.exec_prepared(b"add", [b"calm", None])))
        reader.run("ALTER TYPE mood ADD VALUE 'sad' BEFORE 'calm'")
        reader.run("ALTER DOMAIN required SET NOT NULL")
        found += [answer_of(link.exec_prepared(b"add", [b"sad", value], [1, 0])) for value in (None, b"1")]
        return [*found, reader.run("EXECUTE least ('sad')"), answer_of(link.exec_prepared(b"least", [b"sad"]))]

    assert work(readers[1]) == work(readers[0])


def test_explain_describes_its_parameters_and_has_a_column_of_json(readers) -> None:
    def work(reader: Reader) -> object:
        link = reader.connection.pgconn
        link.prepare(b"", b"EXPLAIN (FORMAT JSON) SELECT FROM texts WHERE t = $1 LIMIT $2")
        described = link.describe_prepared(b"")
        [(plan,)] = reader.connection.execute("EXPLAIN (FORMAT JSON) SELECT %s", [1], binary=True)
        return [described.param_type(at) for at in range(described.nparams)], described.ftype(0), "Plan" in plan[0]

    agree(readers, work)


@pytest.mark.parametrize(
    "sql",
    [
        "CREATE TABLE n (v varchar(9), d date); INSERT INTO n (v) VALUES (N'ab '), (n'c''  '); SELECT length(v) FROM n",
        "SELECT N'ab ', pg_typeof(N'a')::text, N'ab' = 'ab ', 'ab '::varchar = N'ab', length(N'a ' || 'b'), N'a ' LIKE 'a_'",
        "CREATE TABLE n (v text DEFAULT N'a ', w int); CREATE VIEW nv AS SELECT N'b ' AS b, length(N'b ') AS l;"
        "INSERT INTO n (w) VALUES (1); SELECT v, b, l FROM n, nv",
        f"CREATE TABLE n (v text); INSERT INTO n VALUES {', '.join([f'(N{chr(39)}{at} {chr(39)})' for at in range(3000)])};"
        "SELECT sum(length(v)) FROM n",
        "CREATE TABLE n (at timestamptz DEFAULT 'now()', d date DEFAULT ('now'::text)::date, t timestamp(0) DEFAULT 'now'::text::timestamp,"
        "r daterange DEFAULT '[today,)'); INSERT INTO n DEFAULT VALUES; SELECT at = now(), d = current_date, t = localtimestamp(0),"
        "lower(r) = d, (SELECT count(*) FROM information_schema.columns WHERE table_name = 'n' AND column_default LIKE '%now%') FROM n",
        "SELECT '{now}'::timestamptz[] = ARRAY[now()], '[yesterday,tomorrow)'::daterange @> current_date, 'today'::varchar::date = 'today'",
        "SELECT 'now 10:00'::timestamp",
        "CREATE FUNCTION day_of(t text) RETURNS date LANGUAGE plpgsql AS 'BEGIN RETURN t; END'; SELECT day_of('today') = current_date",
        "CREATE TABLE n (d date); CREATE INDEX ON n (d) WHERE d > ('now'::text)::date",
        f"CREATE TABLE {LONG} ({LONG} serial PRIMARY KEY, {LONG}2 int UNIQUE CHECK ({LONG}2 > 0),"
        f"{LONG}3 int NOT NULL REFERENCES {LONG}); ALTER TABLE {LONG} ADD {LONG}4 serial;"
        f"ALTER TABLE {LONG} ALTER {LONG}3 ADD GENERATED ALWAYS AS IDENTITY;"
        f"CREATE INDEX ON {LONG} ({LONG}3); CREATE TYPE {LONG}abc AS RANGE (subtype = int);"
        "SELECT relname FROM pg_class WHERE relname ~ '^a_rather' UNION ALL SELECT conname FROM pg_constraint WHERE conname ~ '^a_rather' "
        "UNION ALL SELECT typname FROM pg_type WHERE typname ~ '^a_rather' OR typname ~ '^_a_rather.*ab' ORDER BY 1",
        "SELECT typname FROM pg_type WHERE typtype = 'd' AND pg_type_is_visible(oid) ORDER BY 1",
        "SET LOCAL search_path = information_schema; SELECT oid::regtype, pg_type_is_visible(oid) FROM pg_type WHERE typname = 'yes_or_no'",
    ],
    ids=lambda sql: sql[:50],
)
def test_statements(readers, sql) -> None:
    agree(readers, lambda reader: reader.run(sql))


def test_a_word_of_the_clock_is_read_at_each_run_unless_a_definition_has_it_as_a_literal(readers) -> None:
    connection = readers[1].connection
    connection.execute("CREATE TABLE stamps (fixed timestamptz DEFAULT 'now()', fresh timestamptz DEFAULT ('now'::text)::timestamptz)")
    for executor in ("rows", "engine", "rows"):
        connection.execute(f"SET executor = {executor}")
        connection.execute("INSERT INTO stamps DEFAULT VALUES")
        query = "SELECT DISTINCT %s = now(), lower('[now,)'::tstzrange) = now(), %s::text::timestamptz = now() FROM stamps"
        assert connection.execute(query, ["now", "now"]).fetchall() == [(True, True, True)]
    connection.execute("RESET executor")
    assert connection.execute("SELECT count(DISTINCT fixed), count(DISTINCT fresh) FROM stamps").fetchone() == (1, 3)


def test_copy_reads_the_words_of_the_clock(readers) -> None:
    def work(reader: Reader) -> object:
        reader.run("CREATE TABLE copied (d date, at timestamptz)")
        with reader.connection.cursor().copy("COPY copied FROM STDIN") as copy:
            copy.write("today\tnow\n2020-01-01\t\\N\n" * 200)
        return reader.run("SELECT count(*) FROM copied WHERE d = current_date AND at = now()")

    agree(readers, work)


def test_what_released_versions_took_still_works(readers) -> None:
    connection = readers[1].connection
    with connection.transaction(force_rollback=True):
        connection.execute(f"CREATE TABLE {LONG} (id serial, d date DEFAULT N'2020-01-02', n int)")
        connection.execute(f"SELECT setval('public.{LONG}_id_seq', 7); INSERT INTO {LONG} (n) VALUES (N'5')")
        assert connection.execute(f"SELECT id FROM {LONG} WHERE d = N'2020-01-02' AND n IN (N'5', N'6')").fetchall() == [(8,)]
        assert connection.execute(f"SELECT n + N'1' FROM {LONG}").fetchall() == [(6,)]
    with pytest.raises(psycopg.errors.UndefinedTable):
        connection.execute(f"SELECT nextval('{LONG}_id_seq')")
