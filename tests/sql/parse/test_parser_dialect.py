"""The grammar of queries and writes: what it refuses, the forms beyond PostgreSQL's that it keeps, and the texts of released versions."""

import pytest

import dsdb
from dsdb.sql.bind.stored.printer import parse_query, query_text
from dsdb.sql.errors import SqlSyntaxError, StatementTooComplexError
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.parser import parse_part, parse_statements
from dsdb.sql.resources.limits import NESTING_MAX

REFUSED = """
UPDATE t SET a = 0 WHERE id = 1 ▸WHERE true
INSERT INTO t VALUES (DEFAULT ▸+ 1)
SELECT * FROM f() AS u (a, b ▸c)
SELECT * FROM f() AS u (a b, c▸)
CREATE TABLE t (▸WITH ordinality)
UPDATE t SET a = 5 ▸SET b = 'q'
UPDATE t SET▸
DELETE FROM t WHERE a ▸WHERE b
INSERT INTO t VALUES (1, 2) ▸(9, 3)
INSERT INTO t VALUES (1), (▸)
INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING ▸WHERE false
SELECT a BETWEEN 1 ▸2
SELECT a FROM t LIMIT 1 ▸ORDER BY a
SELECT a FROM t LIMIT 1 ▸LIMIT 2
SELECT a FROM t ▸DESC
SELECT a FROM t WHERE ▸ORDER BY a
SELECT a FROM t ▸OUTER JOIN u ON true
SELECT interval ▸1 day
SELECT 1 < ▸< 2
""".strip().splitlines()
"""▸ is the place of the error."""

KEPT = """
SELECT desc, order.end AS 'x', 1 day FROM user order │ SELECT "desc", "order"."end" AS "x", 1 AS day FROM "user" AS "order"
SELECT a == 1, !a, a NOT RLIKE b, a NOT NULL, a!=-1, a < b = c │ SELECT a = 1, NOT a, a !~ b, NOT a IS NULL, a <> -1, (a < b) = c
SELECT a FROM t GROUP BY a, ORDER BY a, │ SELECT a FROM t GROUP BY a ORDER BY a
INSERT INTO t VALUES (3, 4), │ INSERT INTO t VALUES (3, 4)
UPDATE t SET a = 1, WHERE b │ UPDATE t SET a = 1 WHERE b
SELECT a IN [1], [1], ARRAY(1, 2), a = ANY ARRAY[1], f(a)[1] │ SELECT a IN (1), ARRAY[1], ARRAY[1, 2], a = ANY (ARRAY[1]), (f(a))[1]
SELECT position(a, b), count(*) FILTER (a), {fn abs(a)} │ SELECT position(a IN b), count(*) FILTER (WHERE a), abs(a)
SELECT a::double, a::ARRAY<int64>, int[] '{}', a::varchar(3 CHAR) │ SELECT a::float8, a::int8[], '{}'::int[], a::varchar(3)
SELECT 1 FROM t JOIN u, VALUES (1) v, (FROM w) x │ SELECT 1 FROM t, u, (VALUES (1)) v, (SELECT * FROM w) x
SELECT 1 FROM t LIMIT 2, 3 LOCK IN SHARE MODE │ SELECT 1 FROM t LIMIT 3 OFFSET 2 FOR SHARE
SELECT 1 FETCH FIRST 2 │ SELECT 1 FETCH FIRST 2 ROWS ONLY
SELECT a ? ?, a ?| ?, a=?+?, a @? ?::text │ SELECT a ? $1, a ?| $2, a = $3 + $4, a @? $5::text
INSERT t VALUE (1) │ INSERT INTO t VALUES (1)
INSERT INTO TABLE t VALUES 1, 2 │ INSERT INTO t VALUES (1), (2)
INSERT INTO t SET a = 1, b = 2 │ INSERT INTO t (a, b) VALUES (1, 2)
""".strip().splitlines()

STORED = """
SELECT a, f(, b,), FROM t, WHERE a BETWEEN 1 2 ORDER BY a, │ SELECT a, f(b) FROM t WHERE a BETWEEN 1 AND 2 ORDER BY a
SELECT a FROM t LIMIT 1 HAVING b GROUP BY a WHERE c JOIN u USING a │ SELECT a FROM t JOIN u USING (a) WHERE c GROUP BY a HAVING b LIMIT 1
WITH a (SELECT 1), WITH b AS (SELECT 2) SELECT 3 │ WITH a AS (SELECT 1), b AS (SELECT 2) SELECT 3
SELECT 1 UNION SELECT 2 LIMIT 1 ORDER BY 1 │ SELECT 1 UNION SELECT 2 ORDER BY 1 LIMIT 1
SELECT CASE WHEN a 1 END, abs(SELECT 1), int 1, a NOT IS NULL │ SELECT CASE WHEN a THEN 1 END, abs((SELECT 1)), 1::int, NOT a IS NULL
SELECT a ~~ b || c, a OPERATOR(pg_catalog.*) b + c │ SELECT a ~~ (b || c), a * b + c
SELECT a !~ ANY (b), like(a, b) │ SELECT NOT a ~ ANY (b), b LIKE a
""".strip().splitlines()


def printed(text: str) -> str:
    return query_text(parse_part(text, Parser.row_statement))


@pytest.mark.parametrize("line", REFUSED)
def test_every_token_counts(line: str) -> None:
    with pytest.raises(SqlSyntaxError) as caught:
        parse_statements(line.replace("▸", ""))
    assert caught.value.position == line.index("▸") + 1


@pytest.mark.parametrize("line", KEPT)
def test_forms_of_other_databases_keep_their_meaning(line: str) -> None:
    text, meaning = line.split("│")
    assert printed(text) == printed(meaning)


@pytest.mark.parametrize("line", STORED)
def test_stored_texts_mean_what_they_meant_to_released_versions(line: str) -> None:
    text, meaning = line.split("│")
    assert query_text(parse_query(text)) == printed(meaning)


@pytest.mark.parametrize("form", ["(1 + @)", "abs(@)", "CAST(@ AS int)", "CASE WHEN a THEN @ END", "ARRAY[@]", "(SELECT @)"])
def test_nesting_works_up_to_its_limit(form: str) -> None:
    opening, closing = form.split("@")
    parse_statements(f"SELECT {opening * NESTING_MAX}1{closing * NESTING_MAX}")
    with pytest.raises(StatementTooComplexError):
        parse_statements(f"SELECT {opening * (NESTING_MAX + 1)}1{closing * (NESTING_MAX + 1)}")


def test_joins_that_nest_without_parentheses_have_a_limit_too() -> None:
    with pytest.raises(StatementTooComplexError):
        parse_statements("SELECT FROM t" + " JOIN t" * 5_000 + " ON true" * 5_000)


def test_default_in_parentheses_is_no_column() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute('CREATE TABLE z ("default" int, b int DEFAULT 5); INSERT INTO z VALUES (100, 1)')
        assert connection.execute("UPDATE z SET b = (DEFAULT) RETURNING b").fetchall() == [(5,)]
