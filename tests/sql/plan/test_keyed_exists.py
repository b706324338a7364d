"""DuckDB runs an EXISTS on computed keys as a semi- or anti-join, and gives what the row executor gives."""

import pytest

import dsdb
from tests.sql.plan.query_outcomes import answer, plan

SCHEMA = """
CREATE TABLE marks (id int PRIMARY KEY, wide bigint, ratio float8, name text, price numeric, span interval, tags int[], data jsonb);
INSERT INTO marks VALUES
    (1, 5, 'NaN', 'b', 10, '1 day', '{1}', '{"a": 1}'), (2, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (3, 5, '-0', 'B', 9.50, '30 days', '{1, NULL}', '{"a": 1.0}'), (4, 1, 0, '', 9.5, '1 hour', '{}', '[]'),
    (5, 9, 'NaN', 'é', 10.00, '1 month', '{1, NULL}', 'null'), (6, 0, 2, 'a', 'NaN', '24 hours', '{1}', '{"a": 2}'),
    (7, 2, 3, 'A', 'NaN', '3 days', '{2}', '[]'), (8, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
"""
COMPUTED = "EXISTS (SELECT FROM marks b WHERE b.wide = a.id)"


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def joins_of(database, query):
    """Check the answer of a query, and return the semi- and anti-joins that DuckDB gets for it."""
    assert sorted(map(str, answer(database, query, "engine"))) == sorted(map(str, answer(database, query, "rows")))
    return [word for word in plan(database, query, "engine", "COSTS").split() if word in ("SEMI", "ANTI")]


@pytest.mark.parametrize(("test", "join"), [("EXISTS", "SEMI"), ("NOT EXISTS", "ANTI")])
@pytest.mark.parametrize(
    "keys",
    [
        "b.wide = a.id",
        "a.id + 1 = b.id AND b.wide = a.wide + 4",
        "b.ratio + 0 = a.ratio",
        "lower(b.name) = lower(a.name)",
        "b.price = a.price",
        "b.price = a.wide + 1",
        "b.span + interval '0' = a.span",
        "b.tags = a.tags",
        "b.data = a.data",
    ],
)
def test_computed_keys_make_a_join(database, test, join, keys):
    assert joins_of(database, f"SELECT id FROM marks a WHERE {test} (SELECT FROM marks b WHERE {keys} AND b.id > 3)") == [join]


@pytest.mark.parametrize(
    ("query", "joins"),
    [
        (f"SELECT * FROM marks a WHERE {COMPUTED} AND NOT EXISTS (SELECT FROM marks c WHERE c.wide = a.id + 4)", ["SEMI", "ANTI"]),
        (f"SELECT a.id, c.id FROM marks a RIGHT JOIN marks c ON c.wide = a.id WHERE NOT {COMPUTED}", ["ANTI"]),
        (f"SELECT a.id, c.id FROM marks a FULL JOIN marks c ON c.wide = a.id WHERE NOT {COMPUTED}", ["ANTI"]),
        ("SELECT a.id, c.id FROM marks a, marks c WHERE EXISTS (SELECT FROM marks b WHERE b.wide = a.id + c.id)", ["SEMI"]),
        ("SELECT id FROM marks a WHERE EXISTS (SELECT FROM marks b JOIN marks c USING (wide) WHERE b.id + c.id = a.id)", ["SEMI"]),
        (f"SELECT count(*), max(name) FROM (SELECT * FROM marks a WHERE {COMPUTED} ORDER BY id LIMIT 2) q", ["SEMI"]),
        (f"WITH w AS MATERIALIZED (SELECT * FROM marks a WHERE {COMPUTED}) SELECT * FROM w, w v", ["SEMI"]),
        (f"WITH RECURSIVE w (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM w a WHERE {COMPUTED}) SELECT * FROM w", ["SEMI"]),
    ],
)
def test_the_join_follows_all_items_of_from(database, query, joins):
    assert joins_of(database, query) == joins


@pytest.mark.parametrize(
    "condition",
    [
        "EXISTS (SELECT FROM marks b WHERE b.wide = a.wide AND b.id > 3)",
        f"id = 4 OR {COMPUTED}",
        "EXISTS (SELECT FROM marks b WHERE b.wide = a.id AND b.name < a.name AND b.id > a.id)",
        "EXISTS (SELECT FROM marks b WHERE b.wide = a.id OFFSET 1)",
        "EXISTS (SELECT FROM marks b WHERE b.wide = a.id HAVING count(*) > 1)",
        "wide > 0 AND EXISTS (SELECT FROM marks b WHERE b.id = 10 / a.wide)",
        "EXISTS (SELECT FROM marks c WHERE c.id > a.id AND c.name > a.name AND EXISTS (SELECT FROM marks b WHERE b.wide = c.id))",
    ],
)
def test_other_forms_stay_sub_queries(database, condition):
    assert joins_of(database, f"SELECT id FROM marks a WHERE {condition}") == []


def test_a_where_that_must_keep_its_order_gets_no_join(database):
    query = f"SELECT id FROM (SELECT * FROM marks LIMIT 9) a WHERE wide % 7 > 0 AND 10 / wide IN (2, 5) AND {COMPUTED}"
    assert joins_of(database, query) == []
