"""Each rewrite has its effect on a plan, and the answers are the same without it."""

import pytest
import trio

from dsdb.sql.execute.connection.session_state import SessionState
from dsdb.sql.plan.rewrites import rules
from tests.sql.conformance import LocalDatabase
from tests.sql.test_statement_scripts import shown

SCHEMA = """
CREATE TABLE users (id int PRIMARY KEY, tenant int, name text UNIQUE, is_active bool, score numeric);
CREATE TABLE posts (id int PRIMARY KEY, tenant int, author int, stars int);
CREATE INDEX ON users (tenant); CREATE INDEX ON posts (tenant); CREATE INDEX ON posts (author);
INSERT INTO users SELECT g, nullif(g % 4, 0), 'u' || g, nullif(g % 3, 0) = 1, CASE g % 3 WHEN 0 THEN 1.0 WHEN 1 THEN 1.00 END
    FROM generate_series(1, 20) g;
INSERT INTO posts SELECT g, nullif(g % 4, 0), nullif(g % 25, 0), g % 5 FROM generate_series(1, 60) g;
CREATE VIEW signed AS SELECT p.*, u.name FROM posts p LEFT JOIN users u ON u.id = p.author;
CREATE VIEW totals AS SELECT author, count(*) AS n FROM posts GROUP BY author;
CREATE VIEW ranked AS SELECT id, author, stars, rank() OVER (PARTITION BY author ORDER BY id) AS place FROM posts;
CREATE VIEW names AS SELECT id, name FROM users UNION ALL SELECT id, 'post' FROM posts;
"""

EFFECTS = [
    ("inline_common_tables", "rows", "WITH w AS (SELECT * FROM posts) SELECT stars FROM w WHERE id = 3", "Index Cond: (id = 3)"),
    (
        "merge_sub_queries",
        "rows",
        "SELECT p.id FROM posts p, LATERAL (SELECT * FROM users WHERE id = p.author) u WHERE u.name = 'u3'",
        "using posts_author_idx",
    ),
    ("fold_known_values", "rows", "SELECT name FROM users WHERE length('x') = 2 OR id = 3", "Index Cond: (id = 3)"),
    ("fold_known_values", "rows", "SELECT name FROM users WHERE id = coalesce(length('x'), id)", "Index Cond"),
    ("fold_known_values", "rows", "SELECT name FROM users WHERE CASE WHEN now() > '2000-01-01' THEN id = 2 ELSE true END", "Index Cond"),
    (
        "normalise_conditions",
        "rows",
        "SELECT name FROM users WHERE NOT (id < 5 OR id > 7 OR is_active IS FALSE)",
        "(id >= 5) AND (id <= 7)",
    ),
    (
        "derive_from_disjunctions",
        "rows",
        "SELECT p.id FROM users u, posts p WHERE (p.author = u.id AND u.id = 1 AND stars = 1) OR (p.author = u.id AND u.id = 2)",
        "using posts_author_idx",
    ),
    ("make_joins_inner", "engine", "SELECT u.id FROM users u LEFT JOIN posts p ON p.author = u.id WHERE p.id = 7", "keys: (7)"),
    (
        "imply_equalities",
        "engine",
        "SELECT p.id FROM users u JOIN posts p ON p.id = u.tenant WHERE u.tenant = 2 AND name > ''",
        "keys: (2)",
    ),
    ("push_filters", "engine", "SELECT n FROM totals WHERE author = 3", "posts_author_idx"),
    ("push_filters", "engine", "SELECT place FROM ranked WHERE author = 3 AND stars > 1 AND place > 0", "= CAST('3' AS INTEGER))\n"),
    ("push_filters", "engine", "SELECT name FROM names WHERE id = 4", "keys: (4)"),
    ("push_filters", "engine", "SELECT author FROM posts GROUP BY author HAVING author = 3 AND count(*) > 1", "posts_author_idx"),
    ("remove_unused_columns", "rows", "SELECT id FROM (SELECT * FROM posts WHERE author = 2 LIMIT 9) s", "Index Only Scan"),
]
"""A rule, an executor, a query, and a part of the plan that only the rule brings."""

TRAPS = [
    "SELECT id FROM signed WHERE stars = 1",
    "SELECT p.id FROM posts p LEFT JOIN users u ON u.tenant = p.tenant WHERE p.id < 4",
    "SELECT p.id FROM posts p LEFT JOIN totals t ON t.author = p.author WHERE p.id < 9",
    "SELECT id, place FROM ranked WHERE stars = 2",
    "SELECT id, place FROM ranked WHERE author = 3 AND stars > 1 AND place > 1",
    "SELECT * FROM (SELECT DISTINCT ON (author) author, stars FROM posts ORDER BY author, id DESC) s WHERE stars = 0",
    "SELECT * FROM (SELECT id FROM posts ORDER BY id LIMIT 3) s WHERE id > 2",
    "SELECT * FROM (SELECT count(*) AS n, 1 AS one FROM posts) s WHERE one = 2",
    "SELECT 1 FROM (SELECT count(*) FROM posts) s",
    "SELECT count(*) FROM (SELECT DISTINCT tenant, stars FROM posts) s",
    "SELECT count(*) FROM (SELECT tenant, stars FROM posts UNION SELECT tenant, 1 FROM users) s WHERE tenant = 1",
    "SELECT * FROM (SELECT tenant, count(*) FROM posts GROUP BY ROLLUP (tenant)) s WHERE tenant IS NULL",
    "SELECT a, b, count(*) FROM (SELECT tenant AS a, tenant AS b FROM posts) s GROUP BY GROUPING SETS (a, b)",
    "SELECT n FROM (SELECT score, count(*) OVER (PARTITION BY score) AS n FROM users) s WHERE score::text = '1.0'",
    "SELECT u.id FROM users u LEFT JOIN posts p ON p.author = u.id AND p.stars = 9 WHERE p.id IS NULL OR p.stars = 1",
    "SELECT u.id, p.id FROM users u FULL JOIN posts p ON p.author = u.id WHERE coalesce(u.id, 0) = 0",
    "SELECT u.id, p.id FROM users u FULL JOIN posts p ON p.author = u.id WHERE u.id > 18",
    "SELECT u.id, p.id FROM users u LEFT JOIN posts p ON p.tenant = u.tenant AND p.tenant = 1 WHERE u.id < 3",
    "SELECT u.id, p.id FROM users u LEFT JOIN posts p ON p.tenant = u.tenant WHERE u.tenant = 1 AND u.id < 3",
    "SELECT id FROM users WHERE NOT (is_active OR tenant = 1)",
    "SELECT id FROM users WHERE NOT (is_active IS TRUE) AND (tenant IS DISTINCT FROM 2) = true",
    "SELECT id FROM users WHERE NOT (tenant = 1 AND NULL)",
    "SELECT count(*) FROM users HAVING length('x') = 1",
    "WITH w AS (SELECT id FROM users WHERE id < 3) SELECT a.id, b.id FROM w a, w b WHERE a.id = 1",
    "SELECT id FROM users WHERE (id, tenant) IN (SELECT author, tenant FROM posts) OR NOT (id, tenant) IN (SELECT author, 1 FROM posts)",
    "SELECT id FROM users WHERE (SELECT max(stars) FROM (SELECT * FROM posts) p WHERE author = users.id) BETWEEN 2 AND 3",
]


async def outputs(executor, statements):
    database, session = LocalDatabase(), SessionState()
    await database.found()
    await database.run(session, f"{SCHEMA} SET executor = {executor}")
    found = [await shown(database, session, statement) for statement in statements]
    database.close()
    return found


def without(monkeypatch, name):
    kept = [rule for rule in rules.RULES if rule.__name__ != name]
    assert len(kept) == len(rules.RULES) - 1
    monkeypatch.setattr(rules, "RULES", kept)


@pytest.mark.parametrize(("name", "executor", "query", "part"), EFFECTS, ids=[each[0] for each in EFFECTS])
def test_a_rule_changes_the_plan(name, executor, query, part, monkeypatch):
    [plan] = trio.run(outputs, executor, [f"EXPLAIN {query}"])
    assert part in plan
    without(monkeypatch, name)
    [plan] = trio.run(outputs, executor, [f"EXPLAIN {query}"])
    assert plan.startswith("QUERY PLAN")
    assert part not in plan


def test_an_unused_join_is_not_read(monkeypatch):
    assert "users" not in trio.run(outputs, "rows", ["EXPLAIN SELECT stars FROM signed"])[0]
    without(monkeypatch, "remove_unused_joins")
    assert "users" in trio.run(outputs, "rows", ["EXPLAIN SELECT stars FROM signed"])[0]


def answers(executor):
    found = trio.run(outputs, executor, [*TRAPS, *[query for _, _, query, _ in EFFECTS]])
    assert not [each for each in found if not each.splitlines()[-1].startswith("SELECT ")]
    return [sorted(each.splitlines()) for each in found]


@pytest.fixture(scope="module")
def expected():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rules, "RULES", ())
        return answers("rows")


@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_the_rules_change_no_answer(executor, expected):
    assert answers(executor) == expected


@pytest.mark.parametrize("executor", ["rows", pytest.param("engine", marks=pytest.mark.long)])
@pytest.mark.parametrize("name", [rule.__name__ for rule in rules.RULES])
def test_any_rule_may_be_left_out(name, executor, expected, monkeypatch):
    without(monkeypatch, name)
    assert answers(executor) == expected
