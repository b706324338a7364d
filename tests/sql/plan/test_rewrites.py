"""Each rewrite has its effect on a plan, and the answers are the same without it."""

import pytest
import trio

from dsdb.sql.bind.statements import text_cache
from dsdb.sql.plan.rewrites import rules
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import shown

SCHEMA = """
CREATE TABLE users (id int PRIMARY KEY, tenant int, name text UNIQUE, is_active bool, score numeric);
CREATE TABLE posts (id int PRIMARY KEY, tenant int, author int, stars int);
CREATE INDEX ON users (tenant); CREATE INDEX ON posts (tenant); CREATE INDEX ON posts (author);
INSERT INTO users SELECT g, nullif(g % 4, 0), 'u' || g, nullif(g % 3, 0) = 1, CASE g % 3 WHEN 0 THEN 1.0 WHEN 1 THEN 1.00 END
    FROM generate_series(1, 20) g;
INSERT INTO posts SELECT g, nullif(g % 4, 0), nullif(g % 25, 0), g % 5 FROM generate_series(1, 60) g;
CREATE TABLE tasks (id int PRIMARY KEY, owner int, size int NOT NULL, state text);
CREATE INDEX ON tasks (owner) WHERE owner IS NOT NULL; CREATE INDEX ON tasks (size);
INSERT INTO tasks SELECT g, CASE WHEN g % 10 = 0 THEN g / 10 END, g / 3, CASE g % 3 WHEN 0 THEN 'open' WHEN 1 THEN 'done' END
    FROM generate_series(1, 40) g;
CREATE VIEW signed AS SELECT p.*, u.name FROM posts p LEFT JOIN users u ON u.id = p.author;
CREATE VIEW totals AS SELECT author, count(*) AS n FROM posts GROUP BY author;
CREATE VIEW ranked AS SELECT id, author, stars, rank() OVER (PARTITION BY author ORDER BY id) AS place FROM posts;
CREATE VIEW names AS SELECT id, name FROM users UNION ALL SELECT id, 'post' FROM posts;
"""

LISTS = ("RULES", "RULES_AFTERWARDS")
NAMES = list(dict.fromkeys(rule.__name__ for order in LISTS for rule, _ in getattr(rules, order)))

EFFECTS = [
    (
        "imply_equalities",
        "rows",
        "SELECT (SELECT t.id FROM posts p JOIN tasks t ON t.size = p.author WHERE p.author = u.id ORDER BY t.id LIMIT 1) FROM users u",
        "(size = u.id)",
    ),
    (
        "drop_pinned_keys",
        "rows",
        "SELECT p.id FROM users u JOIN posts p ON p.tenant = u.tenant WHERE p.tenant = 2 ORDER BY u.tenant, p.stars, u.id",
        "Sort Key: p.stars",
    ),
    (
        "remove_unused_orders",
        "rows",
        "SELECT u.id, p.id FROM users u, LATERAL (SELECT * FROM posts WHERE author = u.id ORDER BY stars) p WHERE p.id = 7 ORDER BY p.id",
        "(posts.author = id)",
    ),
    (
        "imply_before_laterals",
        "rows",
        "SELECT n FROM users u, LATERAL (SELECT author, count(*) AS n FROM posts WHERE author = u.id GROUP BY 1) p WHERE author > 17",
        "(id > 17)",
    ),
    ("remove_unused_matches", "engine", "SELECT DISTINCT u.name FROM users u JOIN posts p ON p.tenant = u.tenant", "EXISTS"),
    ("inline_values", "rows", "SELECT id FROM posts WHERE author = (SELECT 3)", "(author = 3)"),
    ("unpack_arrays", "rows", "SELECT id FROM posts WHERE stars = ANY (ARRAY(SELECT size FROM tasks))", "Unique"),
    (
        "unpack_arrays",
        "rows",
        "SELECT id FROM (SELECT id FROM posts WHERE stars = ANY (ARRAY(SELECT size FROM tasks))) merged",
        "Unique",
    ),
    ("compare_with_extremes", "rows", "SELECT id, EXISTS (SELECT FROM posts WHERE author < u.id) FROM users u", "InitPlan"),
    (
        "make_joins_inner",
        "rows",
        "SELECT p.id FROM posts p FULL JOIN users u ON u.id = p.stars WHERE EXISTS (SELECT FROM tasks WHERE owner = u.tenant)",
        "Left Join",
    ),
    (
        "make_joins_of_views_inner",
        "rows",
        "SELECT v.* FROM tasks t JOIN (SELECT p.id, u.name FROM posts p FULL JOIN users u ON u.id = p.stars) v ON v.id = t.size",
        "Left Join",
    ),
    ("use_not_null", "rows", "SELECT id FROM tasks WHERE size IS NULL OR size > 11", "Cond: (size > 11)"),
    ("use_not_null", "rows", "SELECT id FROM tasks WHERE size IS DISTINCT FROM 3 AND owner IS DISTINCT FROM 3", "(size <> 3)"),
    (
        "imply_in_sub_queries",
        "rows",
        "SELECT id FROM users u WHERE tenant = 2 AND NOT EXISTS (SELECT FROM posts WHERE author = u.tenant AND stars + 7 > u.id)",
        "(author = 2)",
    ),
    (
        "imply_in_sub_queries",
        "rows",
        "SELECT id FROM users WHERE tenant = 2 AND tenant IN (SELECT author FROM totals WHERE n > 1)",
        "(author = 2)",
    ),
    ("order_conditions", "rows", "SELECT id FROM posts WHERE stars % 2 = 1 AND stars <> 3", "Filter: ((stars <> 3) AND"),
    (
        "defer_outputs",
        "rows",
        "SELECT id FROM (SELECT id, stars % 2 AS n FROM posts) p ORDER BY CASE WHEN id > 3 THEN n END, id",
        "THEN (posts.stars % 2)",
    ),
    (
        "inline_common_tables",
        "rows",
        "WITH w AS (SELECT * FROM posts) SELECT stars FROM users u JOIN w ON w.author = u.id WHERE u.name = 'u3'",
        "using posts_author_idx",
    ),
    (
        "filter_common_tables",
        "rows",
        "WITH w AS (SELECT author, count(*) AS n FROM posts GROUP BY author) "
        "SELECT a.n, b.n FROM w a, w b WHERE a.author = 2 AND b.author = 2 + 1 AND a.n > 0",
        "using posts_author_idx",
    ),
    (
        "filter_common_tables",
        "engine",
        "WITH w AS (SELECT * FROM posts) SELECT a.stars FROM w a LEFT JOIN users u ON u.id = a.author, w b WHERE a.id = 3 AND b.id = 5",
        "keys: (3); (5)",
    ),
    (
        "merge_sub_queries",
        "rows",
        "SELECT p.id FROM posts p, LATERAL (SELECT * FROM users WHERE id = p.author) u WHERE u.name = 'u3'",
        "using posts_author_idx",
    ),
    (
        "inline_common_tables",
        "rows",
        "WITH w AS NOT MATERIALIZED (SELECT * FROM posts) SELECT b.stars FROM w a JOIN w b ON b.id = a.author WHERE a.id = 3",
        "Index Cond: (id = 3)",
    ),
    ("join_compared_rows", "rows", "SELECT id FROM posts WHERE (id, tenant) = (SELECT id, tenant FROM users WHERE name = 'u3')", "(id = "),
    (
        "merge_sub_queries",
        "rows",
        "SELECT p.id, n FROM posts p LEFT JOIN LATERAL (SELECT name, upper(name) AS n FROM users WHERE id = p.author) u ON true "
        "WHERE length('x') = 2 OR u.name = 'u3'",
        "using posts_author_idx",
    ),
    (
        "merge_sub_queries",
        "rows",
        "SELECT p.id, t.id FROM tasks t RIGHT JOIN posts p ON t.id = p.id, "
        "LATERAL (SELECT * FROM users WHERE id = p.author AND name = 'u3') u",
        "using posts_author_idx",
    ),
    ("rule_out_contradictions", "rows", "SELECT id FROM posts WHERE stars = 1 AND stars = 2", "One-Time Filter: false"),
    ("rule_out_contradictions", "rows", "SELECT id FROM posts WHERE stars < 3 AND 3 <= stars", "One-Time Filter: false"),
    ("rule_out_contradictions", "rows", "SELECT id FROM users WHERE score IS NULL AND score > 0", "One-Time Filter: false"),
    ("rule_out_contradictions", "rows", "SELECT id FROM tasks WHERE state = 'open' AND (state IN ('a', 'b') OR id = 3)", "Cond: (id = 3)"),
    ("limit_numbered_rows", "rows", "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY id DESC) n FROM posts) s WHERE n < 4", "Limit"),
    ("limit_numbered_rows", "rows", "SELECT * FROM (SELECT id, rank() OVER (ORDER BY size) n FROM tasks) s WHERE n <= 4", "Cond: (size <="),
    (
        "remove_unused_clauses",
        "rows",
        "SELECT id FROM posts p WHERE EXISTS (SELECT DISTINCT tenant FROM users WHERE id = author AND name = 'u3' ORDER BY 1 LIMIT 5)",
        "using posts_author_idx",
    ),
    ("imply_not_null", "engine", "SELECT t.id FROM users u JOIN tasks t ON t.owner = u.id", "tasks_owner_idx"),
    (
        "imply_not_null",
        "engine",
        "SELECT v.name FROM users u JOIN (SELECT owner, name FROM tasks t LEFT JOIN users o ON o.id = t.id) v ON v.owner = u.id",
        "tasks_owner_idx",
    ),
    ("rule_out_contradictions", "rows", "SELECT id FROM tasks WHERE state IN ('a', 'b') AND state ~ '^c'", "One-Time Filter: false"),
    ("rule_out_contradictions", "rows", "SELECT 1 FROM tasks WHERE (state IN ('a', 'b') OR state = 'c') AND state > 'd'", "Filter: false"),
    ("make_anti_joins", "rows", "SELECT a.id FROM posts a LEFT JOIN posts b ON b.stars > a.stars WHERE b.id IS NULL", "Anti Join"),
    ("factor_disjunctions", "rows", "SELECT id FROM posts WHERE (stars = 1 AND id > 7) OR stars = 1", "Filter: (stars = 1)"),
    ("remove_unused_matches", "engine", "SELECT count(DISTINCT u.name) FROM users u JOIN posts p ON p.tenant = u.tenant", "EXISTS"),
    ("imply_not_null", "engine", "SELECT name FROM users WHERE id IN (SELECT owner FROM tasks)", "tasks_owner_idx"),
    ("push_filters", "engine", "SELECT n FROM totals WHERE (author = 3 AND n > 1) OR (author = 4 AND n > 9)", "posts_author_idx"),
    (
        "push_filters",
        "engine",
        "SELECT author FROM posts GROUP BY author HAVING author = 3 OR (author = 4 AND count(*) > 9)",
        "posts_author_idx",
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
    (
        "merge_sub_queries",
        "rows",
        "SELECT u.id, p.id FROM users u LEFT JOIN LATERAL (SELECT * FROM posts WHERE stars = u.id) p ON true",
        "Hash Left Join",
    ),
    (
        "make_joins_inner",
        "rows",
        "SELECT p.id FROM posts p FULL JOIN users u ON u.id = p.stars "
        "WHERE EXISTS (SELECT FROM tasks WHERE owner = u.tenant GROUP BY state HAVING count(*) > 0)",
        "Left Join",
    ),
    (
        "make_joins_of_views_inner",
        "rows",
        "WITH v AS (SELECT p.id, u.name FROM posts p FULL JOIN users u ON u.id = p.stars) "
        "SELECT v.* FROM tasks t LEFT JOIN v ON v.id = t.size WHERE t.id = 9",
        "using posts_pkey",
    ),
]
"""A rule, an executor, a query, and a part of the plan that only the rule brings."""

LEFT_LATERAL = "FROM users u LEFT JOIN LATERAL (SELECT {} FROM tasks WHERE owner = u.id{}) t ON {}"
TRAPS = [
    f"SELECT u.id, t.size IS NULL, t.size IS DISTINCT FROM 3 {LEFT_LATERAL.format('*', '', 'true')}",
    f"SELECT u.id {LEFT_LATERAL.format('*', ' AND size > 5', 'true')} WHERE t.size IS NULL",
    f"SELECT u.id, t.* {LEFT_LATERAL.format('id, 7, coalesce(state, name)', '', 't.id > 10')}",
    f"SELECT u.id, t {LEFT_LATERAL.format('id, state', ' OR size = u.id', 'u.is_active')}",
    f"SELECT u.id, t.name {LEFT_LATERAL.format('u.name', '', 'true')}",
    f"SELECT a, b, count(*) {LEFT_LATERAL.format('size AS a, size AS b', '', 'true')} GROUP BY ROLLUP (a, b)",
    f"SELECT t.id, p.id {LEFT_LATERAL.format('*', '', 'true')} LEFT JOIN LATERAL (SELECT * FROM posts WHERE author = t.size) p ON true",
    f"SELECT t.id, p.id {LEFT_LATERAL.format('*', '', 'true')} RIGHT JOIN posts p ON p.id = t.id",
    f"SELECT id, (SELECT count(t.id) {LEFT_LATERAL.format('*', ' AND size > p.stars', 'true')}) FROM posts p",
    "SELECT u.id FROM users u LEFT JOIN (SELECT DISTINCT author, stars % 2 AS odd, id FROM posts) p ON p.author = u.id",
    "SELECT u.id FROM users u LEFT JOIN (SELECT DISTINCT ON (tenant, stars) tenant FROM posts) p ON p.tenant = u.id",
    "SELECT u.id FROM users u LEFT JOIN (SELECT DISTINCT ON (author) * FROM posts ORDER BY author, id) p ON p.tenant = u.id",
    "SELECT u.id FROM users u LEFT JOIN (SELECT id / 2 AS id FROM posts ORDER BY posts.id LIMIT 9) p ON p.id = u.id",
    "SELECT u.id FROM users u LEFT JOIN (SELECT id, generate_series(1, 2) FROM posts ORDER BY id LIMIT 9) p ON p.id = u.id",
    "SELECT u.id FROM users u LEFT JOIN (SELECT id FROM posts GROUP BY GROUPING SETS ((id), (id))) p ON p.id = u.id",
    "SELECT u.id FROM users u LEFT JOIN (SELECT p.id FROM posts p JOIN tasks ON size = p.id ORDER BY 1 LIMIT 9) p ON p.id = u.id",
    "SELECT p.id FROM posts p LEFT JOIN users u ON u.id = p.author "
    "WHERE EXISTS (SELECT FROM tasks WHERE owner = u.id GROUP BY ROLLUP (state) HAVING count(*) >= 0)",
    "SELECT id FROM users WHERE id NOT IN (SELECT id FROM posts WHERE id < 1 AND id > 1)",
    "SELECT id FROM users WHERE id > ALL (SELECT id FROM posts WHERE id < 1 AND id > 1)",
    "SELECT id FROM users WHERE id - 1 IN (SELECT count(*) FROM posts WHERE id < 1 AND id > 1)",
    "SELECT id FROM signed WHERE stars = 1",
    "SELECT u.id, n FROM users u, LATERAL (SELECT count(*) AS n FROM posts WHERE author = u.id AND author < 3) p",
    "SELECT u.id, n FROM users u, LATERAL (SELECT count(*) AS n FROM posts WHERE author = u.id AND author < 3 GROUP BY ROLLUP (stars)) p",
    "SELECT u.id, a FROM users u LEFT JOIN LATERAL (SELECT author AS a FROM posts WHERE author = u.id AND author < 3 LIMIT 1) p ON true",
    "SELECT u.id, a FROM users u, LATERAL "
    "(SELECT DISTINCT author AS a FROM tasks t LEFT JOIN posts ON author = u.id AND author < 3 WHERE t.id = 1) p",
    "SELECT t.id, a FROM tasks t LEFT JOIN users u ON u.id = t.owner, "
    "LATERAL (SELECT DISTINCT author AS a FROM posts WHERE author = u.id) p WHERE a IS NULL OR a NOT IN (2, 3)",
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
    # Left joins that keep only the rows without a match, and some that keep more.
    *[
        f"SELECT a.id{more} FROM posts a LEFT JOIN users b ON b.tenant = a.tenant AND b.id > a.author {rest}"
        for more, rest in [
            ("", "WHERE b.id IS NULL"),
            ("", "AND b.score > 1 WHERE b.tenant IS NULL AND a.stars > 1"),
            ("", "WHERE b.score IS NULL"),
            ("", "WHERE b.id IS NULL OR a.stars = 1"),
            (", b.score", "WHERE b.id IS NULL"),
            (", t.id", "LEFT JOIN tasks t ON t.id = coalesce(b.id, 1) WHERE b.id IS NULL"),
            (", t.id", "RIGHT JOIN tasks t ON t.id = a.id WHERE b.id IS NULL"),
        ]
    ],
    # Contradictions, and conditions that only look like them.
    "SELECT id FROM posts WHERE stars <= 3 AND stars >= 3 AND stars <> 2 AND stars IN (1, NULL, 3)",
    "SELECT id FROM users WHERE score = 1.0 AND score = 1.00 AND score = 1",
    "SELECT id FROM posts WHERE (stars IN (1, NULL) OR stars = 3) AND stars > 2",
    "SELECT id FROM posts WHERE (stars IN (1, 2) OR author = 1) AND stars > 2",
    "SELECT id FROM posts WHERE (stars IN (1, 2) OR stars > 3) AND stars > 2",
    "SELECT id FROM posts WHERE NOT (author = 1 AND author = 2)",
    "SELECT id, author = 1 AND author = 2 FROM posts WHERE (author = 1 AND author = 2) IS NULL",
    "SELECT id FROM posts WHERE (stars = 0 OR 10 / stars > 3) AND stars > 0",
    "SELECT count(*), max(stars) FROM posts WHERE id = 1 AND id = 2",
    "SELECT u.id, n FROM users u, (SELECT count(*) AS n FROM posts WHERE id = 1 AND id = 2) s",
    "SELECT u.id, n FROM users u, (SELECT count(*) AS n FROM posts WHERE id = 1 AND id = 2 GROUP BY ROLLUP (tenant)) s",
    "SELECT u.id, p.id FROM users u LEFT JOIN posts p ON p.id = 1 AND p.id = 2",
    "SELECT u.id, t.id FROM users u JOIN posts p ON p.id = 1 AND p.id = 2 RIGHT JOIN tasks t ON t.id = p.id",
    "SELECT u.id, p.id FROM users u FULL JOIN posts p ON p.id = u.id AND u.id = 1 AND u.id = 2",
    "SELECT u.id FROM users u LEFT JOIN posts p ON p.author = u.id AND p.stars = 1 WHERE p.stars IS NULL OR u.id = 1",
    "SELECT tenant FROM posts WHERE tenant = 1 GROUP BY ROLLUP (tenant) HAVING tenant IS NULL",
    "SELECT u.id FROM users u JOIN (SELECT id FROM posts EXCEPT SELECT id FROM tasks WHERE id < 1 AND id > 1) s ON s.id = u.id",
    "SELECT * FROM (SELECT id, score FROM users WHERE id > 18 UNION ALL SELECT id, score FROM users WHERE id < 3) s WHERE id < 9",
    "SELECT id, (SELECT count(*) FROM posts WHERE author = u.id AND stars = 1 AND stars = 2) FROM users u",
    "SELECT id FROM users WHERE tenant NOT IN (SELECT tenant FROM posts WHERE id = 1 AND id = 2)",
    # Clauses that EXISTS and IN need.
    "SELECT id FROM users u WHERE EXISTS (SELECT FROM posts WHERE author = u.id LIMIT 0)",
    "SELECT id FROM users u WHERE EXISTS (SELECT DISTINCT stars FROM posts WHERE author = u.id OFFSET 1)",
    "SELECT id FROM users u WHERE EXISTS (SELECT max(id) FROM posts WHERE author = u.id + 9 LIMIT 1)",
    "SELECT id FROM users u WHERE EXISTS (SELECT FROM posts WHERE author = u.id + 9 ORDER BY max(id))",
    "SELECT id FROM users u WHERE EXISTS (SELECT stars, count(*) FROM posts WHERE author = u.id + 9 GROUP BY stars)",
    "SELECT id FROM users u WHERE NOT EXISTS (SELECT stars FROM posts WHERE author = u.id GROUP BY stars HAVING count(*) > 2 LIMIT 1)",
    "SELECT id FROM users u WHERE EXISTS (SELECT count(*) FROM posts WHERE author = u.id HAVING count(*) < 3)",
    "SELECT id FROM users u WHERE EXISTS (SELECT generate_series(9, id) FROM posts WHERE id = u.id ORDER BY 1)",
    "SELECT id FROM users WHERE id IN (SELECT DISTINCT ON (stars) id FROM posts ORDER BY stars, id)",
    "SELECT id FROM users WHERE id > ALL (SELECT id FROM posts ORDER BY id LIMIT 17)",
    # Numbered rows.
    "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY id) n, count(*) OVER () FROM posts) s WHERE n <= 2",
    "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY id) n, rank() OVER (ORDER BY id DESC) r FROM posts) s WHERE n <= 2",
    "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY author DESC, id) n FROM posts WHERE stars < 4) s WHERE n BETWEEN 2 AND 4",
    "SELECT * FROM (SELECT row_number() OVER () n FROM posts) s WHERE n = 2",
    "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY id) n FROM posts) s WHERE n <= -1",
    "SELECT * FROM (SELECT id, rank() OVER (ORDER BY size DESC) n FROM tasks WHERE state IS NOT NULL) s WHERE n <= 4",
    "SELECT * FROM (SELECT id, dense_rank() OVER (ORDER BY size) n FROM tasks) s WHERE 3 > n",
    "SELECT * FROM (SELECT id, rank() OVER (ORDER BY size, id) n FROM tasks WHERE id < 3) s WHERE n <= 9",
    "SELECT * FROM (SELECT id, rank() OVER (ORDER BY owner) n FROM tasks) s WHERE n <= 5",
    "SELECT u.id, n FROM users u LEFT JOIN (SELECT id, row_number() OVER (ORDER BY id DESC) n FROM users) s ON s.id = u.id AND n <= 2",
    # Copies of queries.
    "WITH v AS NOT MATERIALIZED (SELECT * FROM totals), w AS NOT MATERIALIZED (SELECT a.author, b.n FROM v a JOIN v b USING (author)) "
    "SELECT * FROM w WHERE author = 1 UNION ALL SELECT * FROM w WHERE author = 2",
    "WITH w AS NOT MATERIALIZED (WITH i AS (SELECT id FROM users WHERE id < 4) SELECT a.id, g, x, (SELECT max(id) FROM i WHERE id < a.id) "
    "FROM i a, generate_series(1, a.id) g, (VALUES (1), (2)) v (x)) SELECT * FROM w a JOIN w b ON b.id = a.id + 1 WHERE a.id = 1",
    "SELECT id, (WITH w AS NOT MATERIALIZED (SELECT id FROM posts WHERE author = u.id) SELECT count(*) FROM w a, w b) FROM users u",
    "WITH w AS NOT MATERIALIZED (SELECT id, random() AS r FROM users) SELECT count(*) FROM w a JOIN w b USING (id, r)",
    "WITH w AS (SELECT id FROM posts WHERE random() * 60 < id) "
    "SELECT count(DISTINCT (SELECT sum(w.id) FROM w WHERE w.id + u.id > 0)) FROM users u",
    "SELECT id FROM posts WHERE (author, id) > (SELECT author, id FROM posts WHERE id = 23)",
    "SELECT id FROM posts WHERE (author, id) <> (SELECT author, id FROM posts WHERE id = 0)",
    "SELECT u.id FROM users u LEFT JOIN posts p ON p.id = u.id WHERE (p.stars, u.tenant) = (SELECT max(stars), min(tenant) FROM posts)",
    # Sub-queries that need less than they say.
    "SELECT id FROM posts WHERE author = (SELECT 3) OR stars > (SELECT NULL::int) OR id = (SELECT 7 WHERE false)",
    "SELECT id FROM users WHERE tenant = ANY (ARRAY(SELECT owner FROM tasks))",
    "SELECT id FROM users WHERE NOT id = ANY (ARRAY(SELECT owner FROM tasks))",
    "SELECT id FROM users u WHERE NOT tenant = ANY (ARRAY(SELECT owner FROM tasks WHERE owner > u.id ORDER BY id LIMIT 2))",
    *[
        f"SELECT id, {exists} FROM users u WHERE {negation} {exists} OR id < 9"
        for bound in ("tenant < u.tenant", "tenant <= u.tenant", "u.tenant < tenant", "author >= u.id + 9", "u.id <= author")
        for exists in [f"EXISTS (SELECT FROM posts WHERE {bound} ORDER BY id LIMIT 1)"]
        for negation in ("", "NOT")
    ],
    "SELECT id FROM users u WHERE EXISTS (SELECT FROM posts WHERE tenant > u.tenant)",
    "SELECT id FROM users u WHERE NOT EXISTS (SELECT FROM users WHERE name > u.name)",
    "SELECT id FROM users u WHERE EXISTS (SELECT FROM posts WHERE tenant > u.tenant AND id = 2)",
    "SELECT id FROM users u WHERE EXISTS (SELECT count(*) FROM posts WHERE id = -u.id)",
    "SELECT id FROM users u WHERE EXISTS (SELECT count(*) FROM posts WHERE id = u.id OFFSET 1)",
    "SELECT count(*) FROM (SELECT max(id) FROM posts WHERE id < 0) a, (SELECT 1 FROM (SELECT min(id) FROM users) b) c",
    "SELECT count(*) FROM (SELECT max(id) FROM posts LIMIT 0) a",
    "SELECT count(*) FROM (SELECT max(id) FROM posts HAVING max(id) < 0) a",
    "SELECT p.id FROM posts p LEFT JOIN users u ON u.id = p.author WHERE EXISTS (SELECT FROM tasks WHERE size = u.id)",
    "SELECT p.id FROM posts p LEFT JOIN users u ON u.id = p.author WHERE NOT EXISTS (SELECT FROM tasks WHERE size = u.id)",
    "SELECT p.id FROM posts p LEFT JOIN users u ON u.id = p.author WHERE EXISTS (SELECT max(id) FROM tasks WHERE size = u.id)",
    "SELECT p.id FROM posts p LEFT JOIN users u ON u.id = p.author WHERE EXISTS (SELECT FROM tasks WHERE size = u.id OR id = p.id)",
    *[
        f"SELECT id, (SELECT {count} FROM (SELECT owner FROM tasks WHERE size > u.id ORDER BY size, id {limit}) q) FROM users u"
        for count in ("count(*)", "count(owner)", "count(*) FILTER (WHERE owner > 0)")
        for limit in ("LIMIT 1", "LIMIT 1 OFFSET 5", "LIMIT 2")
    ],
    "SELECT * FROM (SELECT p.id, u.name FROM posts p FULL JOIN users u ON u.id = p.id + 9 WHERE p.stars IS DISTINCT FROM 1) v "
    "LEFT JOIN tasks t ON t.id = v.id WHERE v.name IS NULL OR v.id IS NULL OR v.id < 3",
    "SELECT u.id, (SELECT count(*) FROM (SELECT t.id FROM tasks t FULL JOIN posts p ON p.id = t.owner) v WHERE v.id = u.id) FROM users u",
    "SELECT (SELECT count(*) FROM posts p JOIN tasks t ON t.size = p.author WHERE p.author = u.tenant LIMIT 1) FROM users u",
    "SELECT u.id, s.* FROM users u, LATERAL (SELECT p.id, t.id FROM posts p LEFT JOIN tasks t ON t.owner = p.author "
    "WHERE p.author = u.tenant ORDER BY p.author, p.id LIMIT 2) s",
    "SELECT * FROM (SELECT id, stars FROM posts ORDER BY stars DESC, id LIMIT 30) p WHERE id > 9 ORDER BY stars DESC, id LIMIT 4",
    "SELECT * FROM (SELECT id, stars FROM posts ORDER BY stars DESC, id LIMIT 30) p ORDER BY stars, id LIMIT 4",
    "SELECT p.id FROM posts p LEFT JOIN LATERAL (SELECT * FROM users WHERE id < p.id LIMIT 2) u ON true",
    "SELECT p.id FROM posts p JOIN LATERAL (SELECT * FROM users WHERE id < p.id LIMIT 1) u ON true",
    "SELECT p.id FROM posts p LEFT JOIN LATERAL (SELECT * FROM users WHERE id < p.id LIMIT 1) u ON true WHERE u.id IS NULL",
    # Joins that only repeat rows.
    *[
        f"SELECT {outputs} FROM users u {joins} {clauses}"
        for outputs, clauses in [("DISTINCT u.is_active", ""), ("u.tenant, max(u.id)", "GROUP BY ROLLUP (1)"), ("count(u.id)", "")]
        for joins in [
            "JOIN posts p ON p.tenant = u.tenant AND p.stars = 2 AND u.id > 3",
            "LEFT JOIN tasks t ON t.id = u.id * 3, posts p WHERE p.author = t.owner",
            "JOIN posts p ON p.author = u.id LEFT JOIN tasks t ON t.size = p.stars",
        ]
    ],
    *[
        query.format(f"posts p LEFT JOIN users u ON u.tenant = p.tenant {more}")
        for more in ["AND u.id > 9", "JOIN tasks k ON k.id = u.id", "FULL JOIN tasks k ON k.id = p.id + 30"]
        for query in [
            "SELECT p.stars, min(p.id), count(DISTINCT p.author) FROM {} GROUP BY 1",
            "SELECT max(p.id), count(*) FROM {}",
            "SELECT DISTINCT (SELECT count(p.id)) FROM {}",
            "SELECT max(n) FROM (SELECT count(*) OVER () AS n FROM {}) v",
            "SELECT max(id) FROM (SELECT p.id FROM {} ORDER BY 1 LIMIT 9) v",
            "SELECT id FROM tasks WHERE id IN (SELECT count(*) FROM {} GROUP BY p.stars)",
            "SELECT id FROM tasks WHERE id IN (SELECT (SELECT count(p.id) % 37) FROM {})",
            "SELECT id FROM tasks t WHERE EXISTS (SELECT FROM {} WHERE p.id = t.id OFFSET 1)",
            "SELECT id NOT IN (SELECT p.author FROM {}), count(*) FROM tasks GROUP BY 1",
        ]
    ],
    "SELECT DISTINCT p.id FROM posts p LEFT JOIN users u ON u.tenant = p.tenant, LATERAL (SELECT FROM tasks WHERE owner = u.id LIMIT 2) t",
    "SELECT DISTINCT p.id FROM posts p LEFT JOIN users u ON u.tenant = p.tenant WHERE NOT EXISTS (SELECT FROM tasks WHERE owner = u.id)",
    "SELECT DISTINCT (SELECT count(u.id)) FROM users u JOIN posts p ON p.tenant = u.tenant",
    "SELECT DISTINCT count(*) OVER () FROM users u JOIN posts p ON p.tenant = u.tenant",
    "SELECT u.id FROM users u JOIN posts p ON p.author = u.id GROUP BY u.id HAVING count(*) > 2",
    "SELECT ARRAY(SELECT max(t.id) FROM users u JOIN posts p ON p.tenant = u.tenant WHERE u.id = 1) FROM tasks t",
    "SELECT count(DISTINCT u.id), count(u.id) FROM users u JOIN posts p ON p.tenant = u.tenant",
    *[
        f"SELECT {outputs} FROM users u JOIN posts p ON p.tenant = u.tenant {clauses}"
        for outputs, clauses in [
            ("DISTINCT ON (u.tenant) u.id", "ORDER BY u.tenant, u.id"),
            ("DISTINCT u.tenant, u.id", "ORDER BY 1 OFFSET 5 FETCH FIRST 2 ROWS WITH TIES"),
            ("DISTINCT generate_series(1, u.tenant)", "ORDER BY 1 OFFSET 1"),
            ("DISTINCT 1 / (u.id % 4)", ""),
            ("DISTINCT u.id, t.id", "AND u.id > 5 FULL JOIN tasks t ON t.id = u.id"),
            ("DISTINCT u.id, n", ", generate_series(1, p.stars) n"),
            ("max(u.id) FILTER (WHERE p.stars = 9)", ""),
            ("u.tenant, rank() OVER (ORDER BY count(*))", "WHERE u.id < 19 GROUP BY 1"),
        ]
    ],
    # Rows that are only counted.
    *[
        f"SELECT count(*) FROM (SELECT {rows}) v"
        for rows in [
            "* FROM posts ORDER BY stars OFFSET 11 FETCH FIRST 2 ROWS WITH TIES",
            "* FROM posts ORDER BY stars OFFSET 55 LIMIT 9",
            "DISTINCT ON (stars) * FROM posts ORDER BY stars, id LIMIT 9",
            "generate_series(1, stars) FROM posts ORDER BY stars OFFSET 100",
            "id FROM posts ORDER BY generate_series(1, stars) OFFSET 3",
            "1 FROM posts ORDER BY count(*) LIMIT 9",
            "* FROM (SELECT * FROM posts ORDER BY stars DESC LIMIT 13) a WHERE stars = 4 ORDER BY id",
        ]
    ],
    "SELECT count(*) FROM users FULL JOIN (SELECT author FROM posts ORDER BY author DESC LIMIT 3) v ON false",
    "SELECT count(*) FROM (SELECT id FROM posts ORDER BY id DESC LIMIT 3) v, generate_series(1, v.id)",
    # Conjuncts that all branches have.
    "SELECT id FROM posts WHERE (stars = 1 AND author > 7) OR (tenant = 2 AND stars = 1) OR (stars = 1 AND id < 9 AND tenant = 1)",
    "SELECT id FROM posts WHERE (stars > 0 AND 10 / stars > 3) OR (stars > 2 AND 10 / stars > 3)",
    "SELECT u.id, p.id FROM users u LEFT JOIN posts p ON (p.author = u.id AND u.is_active) OR (p.author = u.id AND p.stars = 1)",
    # Conditions on a pinned column.
    "SELECT id FROM tasks WHERE state IN ('a', 'open', NULL) AND state ~ '^o'",
    "SELECT id FROM users WHERE score = 1.0 AND score::text = '1.00'",
    # NULLs that a partial index lacks.
    "SELECT n FROM users u JOIN (SELECT owner, row_number() OVER (ORDER BY id) AS n FROM tasks) v ON v.owner = u.id",
    "SELECT v.id FROM users u JOIN (SELECT * FROM tasks ORDER BY id LIMIT 15) v ON v.owner = u.id",
    "SELECT v.id FROM users u JOIN (SELECT t.* FROM tasks t LEFT JOIN posts p ON p.author = t.id) v ON coalesce(v.owner, 1) = u.id",
    "SELECT t.id FROM tasks t LEFT JOIN users u ON u.id = t.owner",
    "SELECT t.id, u.id FROM tasks t JOIN users u ON u.id = coalesce(t.owner, 1)",
    "SELECT id FROM users WHERE id NOT IN (SELECT owner FROM tasks)",
    "SELECT id, id IN (SELECT owner FROM tasks) FROM users",
    "SELECT u.id, p.id FROM users u LEFT JOIN posts p ON p.author = u.id AND p.stars = 2 ORDER BY p.stars, u.id, p.id LIMIT 9",
    "SELECT u.tenant AS k, p.id FROM users u JOIN posts p ON p.author = u.id WHERE u.tenant = 2 ORDER BY k DESC, p.id LIMIT 3",
    # Parts of an OR, and LATERAL.
    "SELECT u.id, s.*, k.id FROM users u JOIN LATERAL (SELECT p.id, t.state FROM posts p LEFT JOIN tasks t ON t.id = p.id + u.id "
    "WHERE p.author = u.id AND t.state IS DISTINCT FROM 'open') s ON s.id > 4 LEFT JOIN tasks k ON k.owner = s.id - 26",
    "SELECT * FROM totals WHERE author = 3 OR n = 2",
    "SELECT id, place FROM ranked WHERE (author = 3 AND stars = 3) OR (author IS NULL AND place = 2)",
    "SELECT u.id, k FROM users u LEFT JOIN LATERAL (SELECT coalesce(stars, 0) + u.id AS k FROM posts WHERE id = u.id * 9) p ON true",
    "SELECT DISTINCT k FROM users u, LATERAL (SELECT stars + u.tenant AS k FROM posts WHERE author = u.id) p ORDER BY k DESC LIMIT 3",
]


async def outputs(executor, statements):
    database, session = LocalDatabase(), SessionState()
    await database.found()
    await database.run(session, f"{SCHEMA} SET executor = {executor}")
    found = [await shown(database, session, statement) for statement in statements]
    database.close()
    return found


def without(monkeypatch, name):
    assert name in NAMES
    for order in LISTS:
        monkeypatch.setattr(rules, order, [each for each in getattr(rules, order) if each[0].__name__ != name])


@pytest.mark.long
@pytest.mark.parametrize(("name", "executor", "query", "part"), EFFECTS, ids=[each[0] for each in EFFECTS])
def test_a_rule_changes_the_plan(name, executor, query, part, monkeypatch):
    [plan] = trio.run(outputs, executor, [f"EXPLAIN {query}"])
    assert part in plan
    without(monkeypatch, name)
    [plan] = trio.run(outputs, executor, [f"EXPLAIN {query}"])
    assert plan.startswith("QUERY PLAN")
    assert part not in plan


@pytest.mark.parametrize(
    ("name", "query"),
    [
        ("remove_unused_joins", "SELECT stars FROM signed"),
        ("remove_unused_joins", "SELECT stars FROM posts p LEFT JOIN LATERAL (SELECT * FROM users WHERE id < p.id LIMIT 1) u ON true"),
        *[
            ("remove_repeating_joins", query.format("posts p LEFT JOIN users u ON u.tenant = p.tenant"))
            for query in [
                "SELECT DISTINCT p.stars FROM {}",
                "SELECT max(v.stars) FROM tasks t JOIN LATERAL (SELECT p.* FROM {} WHERE p.id = t.size) v ON true",
                "SELECT max(v.stars) FROM tasks t JOIN (SELECT p.*, u.name FROM {}) v ON v.id = t.size",
                "SELECT id FROM tasks WHERE size IN (SELECT p.stars FROM {})",
                "SELECT id FROM tasks t WHERE NOT EXISTS (SELECT * FROM {} WHERE p.stars = t.size)",
            ]
        ],
        ("remove_empty_joins", "SELECT name FROM users JOIN (SELECT * FROM totals WHERE author = 1) t ON n = id WHERE author = 2"),
        ("remove_unused_joins", "SELECT stars FROM posts p LEFT JOIN (SELECT DISTINCT tenant FROM users) u USING (tenant)"),
        ("remove_unused_joins", "SELECT stars FROM posts p LEFT JOIN (SELECT DISTINCT ON (tenant) * FROM users) u USING (tenant)"),
        (
            "remove_unused_joins",
            "WITH w AS (SELECT DISTINCT ON (tenant) * FROM users) "
            "SELECT stars FROM posts p LEFT JOIN LATERAL (SELECT * FROM w WHERE w.tenant = p.tenant) u ON true",
        ),
        ("remove_unused_joins", "SELECT stars FROM posts p LEFT JOIN (SELECT * FROM users ORDER BY name LIMIT 5) u ON u.id = p.author"),
        ("remove_empty_joins", "SELECT name FROM users WHERE id IN (SELECT author FROM posts WHERE id < 1 AND id > 1)"),
        ("remove_empty_joins", "SELECT name FROM users u WHERE EXISTS (SELECT FROM posts WHERE author = u.id AND id < 1 AND id > 1)"),
        ("remove_empty_joins", "SELECT id FROM posts UNION ALL SELECT id FROM users WHERE id < 1 AND id > 1"),
    ],
)
def test_a_table_is_not_read(name, query, monkeypatch):
    assert "users" not in trio.run(outputs, "engine", [f"EXPLAIN {query}"])[0]
    without(monkeypatch, name)
    assert "users" in trio.run(outputs, "engine", [f"EXPLAIN {query}"])[0]


def test_an_array_of_narrower_integers_filters_both_sides_of_except():
    prepare = "PREPARE kept (smallint[]) AS SELECT id FROM (SELECT id FROM posts EXCEPT SELECT size FROM tasks) s WHERE id = ANY ($1)"
    _, plan, found = trio.run(outputs, "engine", [prepare, "EXPLAIN EXECUTE kept('{3,40}')", "EXECUTE kept('{3,40}')"])
    assert "keys: (3); (40)" in plan
    assert found.splitlines()[1:] == ["40", "SELECT 1"]


def test_a_contradiction_holds_only_for_its_parameters():
    prepare = "PREPARE counted AS SELECT count(*) FROM posts WHERE stars >= $1 AND stars <= $2 AND (stars = $3 OR id = 7)"
    runs = [f"EXECUTE counted({values})" for values in ("3, 1, 2", "1, 3, 4", "1, 3, 3", "NULL, 3, 3", "2, 2, 0", "3, 1, 2")]
    found = trio.run(outputs, "auto", [prepare, *runs])[1:]
    assert [int(each.splitlines()[-2]) for each in found] == [0, 1, 13, 0, 1, 0]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT count(*) FROM (SELECT * FROM w ORDER BY id LIMIT 2) v",
        "SELECT 1 FROM (SELECT count(*) FROM w) v",
        "SELECT count(*) FROM (SELECT * FROM (SELECT id, nextval('numbers') FROM posts) s ORDER BY id % 2 LIMIT 2) v",
    ],
)
def test_rows_with_effects_are_computed_although_nothing_uses_them(query):
    statements = ["CREATE SEQUENCE numbers", f"WITH w AS (SELECT id, nextval('numbers') FROM posts) {query}", "SELECT lastval()"]
    assert trio.run(outputs, "auto", statements)[-1].splitlines()[-2] == "60"


def test_the_order_of_counted_rows_keeps_a_condition_from_failing():
    [found] = trio.run(outputs, "auto", ["SELECT count(*) FROM (SELECT FROM posts WHERE 1 / (id - 1) >= 0 ORDER BY id DESC LIMIT 2) v"])
    assert found.splitlines()[-2] == "2"


def test_counted_rows_are_locked_in_their_order():
    [plan] = trio.run(outputs, "auto", ["EXPLAIN SELECT 1 FROM (SELECT * FROM posts ORDER BY stars LIMIT 2) v FOR UPDATE"])
    assert "Sort Key: posts.stars" in plan


def test_a_join_that_may_guard_a_condition_stays():
    query = "SELECT DISTINCT u.id FROM users u JOIN posts p ON p.tenant = u.tenant LEFT JOIN tasks t ON t.size = 3 / (u.id % 4)"
    assert "EXISTS" not in trio.run(outputs, "engine", [f"EXPLAIN {query}"])[0]


def test_a_repeating_join_stays_if_it_fails_or_repeats_a_volatile_call():
    statements = [
        "SELECT max(p.id) FROM posts p LEFT JOIN users u ON u.tenant = p.id * 2147483647",
        "CREATE SEQUENCE numbers",
        "SELECT max(nextval('numbers')) FROM posts p LEFT JOIN users u ON u.tenant = p.tenant",
    ]
    failed, _, drawn = trio.run(outputs, "auto", statements)
    assert "out of range" in failed
    assert drawn.splitlines()[-2] == "240"


def test_a_pinned_column_may_have_another_spelling():
    cases = [
        ("jsonb", "'1.00'", "'1'", "v::text = '1.00'"),
        ("numeric[]", "'{1.00}'", "'{1}'", "v::text = '{1.00}'"),
        ("bpchar", "'a '", "'a'", "octet_length(v) = 2"),
        ("interval", "'30 days'", "'1 mon'", "v::text = '30 days'"),
        ("float8", "'-0'", "0", "v::text = '-0'"),
    ]
    script = "CREATE TABLE t{0} (v {1}); INSERT INTO t{0} VALUES ({2}); SELECT count(*) FROM t{0} WHERE v = {3} AND {4}"
    found = trio.run(outputs, "rows", [script.format(at, *case) for at, case in enumerate(cases)])
    assert [each.splitlines()[-2] for each in found] == ["1"] * len(cases)


def test_a_pinned_column_fails_a_condition_only_for_some_parameters():
    prepare = "PREPARE counted AS SELECT count(*) FROM tasks WHERE state = $1 AND state LIKE $2"
    runs = [f"EXECUTE counted({values})" for values in ("'open', 'd%'", "'done', 'd%'", "'done', 'o%'", "'open', 'o%'")]
    assert [int(each.splitlines()[-2]) for each in trio.run(outputs, "auto", [prepare, *runs])[1:]] == [0, 14, 0, 13]


def test_a_bound_of_numbered_rows_may_become_negative_or_null():
    prepare = "PREPARE counted AS SELECT count(*) FROM (SELECT row_number() OVER (ORDER BY id) AS n FROM posts) s WHERE n <= $1"
    found = trio.run(outputs, "auto", [prepare, *[f"EXECUTE counted({value})" for value in (2, -1, "NULL", 0, 99)]])[1:]
    assert [int(each.splitlines()[-2]) for each in found] == [2, 0, 0, 0, 60]


@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_a_row_is_not_compared_with_several(executor):
    [found] = trio.run(outputs, executor, ["SELECT id FROM posts WHERE (id, stars) = (SELECT id, 99 FROM users)"])
    assert "21000" in found


def test_the_left_side_of_in_is_evaluated_once_for_a_row():
    [found] = trio.run(
        outputs, "rows", ["SELECT count(DISTINCT id) FROM posts WHERE (stars + floor(random() * 9))::int + 1 IN (SELECT id FROM users)"]
    )
    assert found.splitlines()[-2] == "60"


@pytest.mark.parametrize(
    "query",
    [
        "WITH w AS (SELECT id, random() AS r FROM posts) SELECT count(DISTINCT (SELECT sum(r) FROM w WHERE w.id + u.id > 0)) FROM users u",
        "SELECT count(DISTINCT (SELECT (SELECT sum(random()) FROM posts) FROM tasks WHERE id = u.id)) FROM users u",
    ],
)
def test_the_runs_of_a_correlated_query_share_what_is_not_correlated(query):
    assert trio.run(outputs, "rows", [query])[0].splitlines()[-2] == "1"


@pytest.mark.long
def test_a_chain_of_copied_queries_stays_small():
    chain = [f"w{at + 1} AS NOT MATERIALIZED (SELECT a.id FROM w{at} a JOIN w{at} b USING (id))" for at in range(20)]
    [plan] = trio.run(outputs, "rows", [f"EXPLAIN WITH w0 AS (SELECT id FROM users), {', '.join(chain)} SELECT * FROM w20"])
    assert plan.startswith("QUERY PLAN")
    assert len(plan.splitlines()) < 1_000


def test_writes_with_contradictions_change_nothing():
    writes = [
        "UPDATE posts SET stars = 9 WHERE id = 1 AND id = 2 RETURNING id",
        "DELETE FROM posts USING users WHERE users.id = author AND name = 'u1' AND name = 'u2'",
        "INSERT INTO tasks SELECT id + 99, 1, 1 FROM posts WHERE id < 0 AND id > 0",
    ]
    assert [each.splitlines()[-1] for each in trio.run(outputs, "auto", writes)] == ["UPDATE 0", "DELETE 0", "INSERT 0 0"]


QUERIES = [*TRAPS, *[query for _, _, query, _ in EFFECTS]]


def answers(executor, queries=QUERIES):
    found = trio.run(outputs, executor, queries)
    assert not [each for each in found if not each.splitlines()[-1].startswith("SELECT ")]
    return {query: sorted(each.splitlines()) for query, each in zip(queries, found)}


@pytest.fixture(scope="module")
def expected():
    with pytest.MonkeyPatch.context() as patch:
        for order in LISTS:
            patch.setattr(rules, order, ())
        return answers("rows")


def state_of(context):
    sources = {name: (list(source.filters), source.policy) for name, source in context.sources.items()}
    return sources, set(context.materialised)


@pytest.fixture(scope="module")
def affected(expected):
    """The queries that each rule changes.  All others have the same plan without it."""
    found, changers = {name: [] for name in NAMES}, set()

    def watched(rule):
        def apply(node, context):
            before, result = state_of(context), rule(node, context)
            if result is not node or state_of(context) != before:
                changers.add(rule.__name__)
            return result

        return apply

    def queries():
        for query in QUERIES:
            yield query
            for name in changers:
                found[name].append(query)
            changers.clear()

    with pytest.MonkeyPatch.context() as patch:
        # No query may take the plan of another.
        patch.setattr(text_cache, "SCANNED_CHARS_MAX", 0)
        for name in NAMES:
            patch.setattr(rules, name, watched(getattr(rules, name)))
        for order in LISTS:
            patch.setattr(rules, order, [(getattr(rules, rule.__name__), triggers) for rule, triggers in getattr(rules, order)])
        assert [sorted(each.splitlines()) for each in trio.run(outputs, "rows", queries())] == [expected[query] for query in QUERIES]
    return found


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_the_rules_change_no_answer(executor, expected):
    assert answers(executor) == expected


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
@pytest.mark.parametrize("name", NAMES)
def test_any_rule_may_be_left_out(name, executor, expected, affected, monkeypatch):
    assert affected[name]
    without(monkeypatch, name)
    assert answers(executor, affected[name]) == {query: expected[query] for query in affected[name]}
