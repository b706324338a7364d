"""The statements that the search changes, and their tables.  `@@` follows each table that a sub-query may replace."""

import random
import re

ZONES = ("Europe/Paris", "America/New_York", "Australia/Sydney", "America/Havana")
"""The last one changes its clocks at midnight."""
_CHANGES = ("2024-03-10", "2024-03-31", "2024-04-07", "2024-10-06", "2024-10-27", "2024-11-03")

SETUP = (
    "CREATE TABLE t (id int PRIMARY KEY, p numeric, s text, a int[], j jsonb)",
    """INSERT INTO t VALUES (1, 5, 'b', '{1,2}', '{"k": 1}'), (2, 1.5, 'A', '{3}', '[2]'), (3, NULL, NULL, NULL, NULL)""",
    "CREATE TABLE pairs (id int PRIMARY KEY, p numeric DEFAULT 7)",
    "INSERT INTO pairs SELECT id, p FROM t",
    "CREATE TABLE facts (id int PRIMARY KEY, k text NOT NULL, v text NOT NULL, d int NOT NULL)",
    """INSERT INTO facts SELECT n, (ARRAY['age', 'kg', 'name', 'year'])[n % 4 + 1], (ARRAY[n::text, n || '.5', 'x', '7'])[n % 4 + 1],
       (n % 4 IN (0, 3))::int FROM generate_series(1, 200) n""",
    "CREATE TABLE ages AS SELECT id AS fact FROM facts WHERE k = 'age' UNION ALL SELECT -1",
    "CREATE VIEW typed AS SELECT *, v::int AS n FROM facts",
    "CREATE TABLE hours (t timestamptz UNIQUE)",
    *[f"INSERT INTO hours SELECT timestamptz '{day}Z' + n * interval '1 hour' FROM generate_series(-36, 36) n" for day in _CHANGES],
    "INSERT INTO hours VALUES (NULL)",
    "ANALYZE",
)

FORMS = """
SELECT n FROM generate_series(1, 3) n ORDER BY 1 DESC
SELECT -id AS id, s AS label FROM t@@ t ORDER BY id, label
SELECT DISTINCT ON (1, odd) id / 9, id % 2 AS odd, id FROM t@@ t ORDER BY 1, odd, 3 DESC
SELECT id % 2 AS odd, s, count(*), grouping(s) FROM t@@ t GROUP BY ROLLUP (odd, 2) ORDER BY 1, 2, 3, 4
SELECT id FROM t@@ t UNION SELECT 7 EXCEPT VALUES (2) ORDER BY id DESC LIMIT 2 OFFSET NULL
VALUES (1, 'a'), (2, NULL) ORDER BY 1 DESC, column2 LIMIT NULL
SELECT t.*, (t).*, (t).id, ROW(t.*, 1)::text FROM pairs@@ t ORDER BY 1
SELECT v.* FROM pairs@@ t, LATERAL (VALUES (t.*), (0, 0), ((t).*)) v ORDER BY 1
SELECT (id, p) = (3, NULL::numeric), ROW(id, p) < ROW(3, 1), (id, p) IS NOT NULL FROM t@@ t ORDER BY (id, p)
SELECT (id, p) IN ((3, NULL), (1, 5)), (id, p) IS DISTINCT FROM (1, 5), (id, p) BETWEEN (1, 6) AND (3, 1) FROM t@@ t ORDER BY id
SELECT (id, p) IN (SELECT * FROM pairs@@ u), (id, p) = (SELECT 3, 1), (id, p) <> ALL (SELECT 3, 2) FROM t@@ t ORDER BY id
SELECT id IN (VALUES (1), (2)), id = ANY (a), id = ANY (SELECT 2), s LIKE ANY (ARRAY['b%']), NOT id IN (1, 2) FROM t@@ t ORDER BY id
SELECT EXISTS (SELECT 1), ARRAY(SELECT id FROM t@@ t ORDER BY 1 DESC)::text, (SELECT max(id) FROM t@@ t), (VALUES (1)) AS one
SELECT -2147483648, - -1, -1::bigint, NULL::int, '1' + 1, 'a' || NULL, -1.50, 2 ^ -1
SELECT ARRAY[]::int[]::text, ARRAY['1', NULL]::int[]::text, ARRAY[ARRAY[1], ARRAY[2]]::text, ROW(1, '2')::pairs::text
SELECT a[1], (a[1:2])[2], j['k']::text, j ->> 'k', j ->> -1, concat(VARIADIC ARRAY[s, 'z']) FROM t@@ t ORDER BY id
SELECT s COLLATE "C" < 'a', s LIKE 'b' ESCAPE '!', s SIMILAR TO 'b', NOT s ~ 'b', NOT s IS NULL FROM t@@ t ORDER BY s COLLATE "C"
SELECT count(DISTINCT (id, p)), count(t.*), string_agg(DISTINCT s, ',' ORDER BY s), rank(2) WITHIN GROUP (ORDER BY id) FROM t@@ t
SELECT sum(id) FILTER (WHERE id > 1) OVER w, lag(id, 1, 0) OVER w FROM t@@ t WINDOW w AS (ORDER BY id ROWS 1 PRECEDING) ORDER BY id
SELECT unnest(a), generate_series(1, 2) FROM t@@ t ORDER BY 1, 2
SELECT (date '2024-01-01', date '2024-02-01') OVERLAPS (date '2024-01-31', interval '1 day'), date_part('day', date '2024-01-02')
SELECT to_json(t)::text, row_to_json(t.*)::text, pg_typeof(p)::text, make_interval(days => id) FROM pairs@@ t ORDER BY id
SELECT CASE id WHEN 1 THEN 'a' ELSE s END, coalesce(NULL, p), nullif(id, '1'), substring(s FROM 1 FOR 1) FROM t@@ t ORDER BY id
SELECT t.id, u.p FROM t@@ t LEFT JOIN pairs@@ u ON u.id = t.id + 1 CROSS JOIN (SELECT 1) one ORDER BY 1
SELECT id FROM t@@ t FULL JOIN (VALUES (1), (9)) v (id) USING (id) JOIN LATERAL (SELECT id AS n) l ON true ORDER BY id
WITH RECURSIVE r (n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT n FROM r ORDER BY n DESC
WITH w AS (SELECT id FROM t@@ t) SELECT id AS n FROM w ORDER BY -id FETCH FIRST 2 ROWS WITH TIES
SELECT s FROM t@@ t WHERE id < 3 ORDER BY id LIMIT 1 FOR UPDATE
INSERT INTO pairs VALUES (4, DEFAULT), ('5', NULL) RETURNING pairs.*
INSERT INTO pairs SELECT '1', NULL ON CONFLICT (id) DO UPDATE SET (id, p) = ROW(excluded.*) WHERE pairs.p > 0 RETURNING p
UPDATE pairs SET (id, p) = (9, DEFAULT) WHERE (id, p) = (1, 5) RETURNING id, p
UPDATE pairs SET (id, p) = (SELECT 9, 2) FROM t@@ t WHERE t.id = pairs.id AND s = 'b' RETURNING pairs.*
MERGE INTO pairs u USING t@@ t ON u.id = t.id + 1 WHEN NOT MATCHED THEN INSERT VALUES (8, DEFAULT); TABLE pairs ORDER BY 1
CREATE VIEW w AS SELECT t.* FROM pairs t WHERE id > 1; UPDATE w SET p = 0 WHERE id < 3 RETURNING w.*
CREATE TABLE u (n int DEFAULT -1 CHECK (n < 0), m int GENERATED ALWAYS AS (n * 2) STORED); INSERT INTO u DEFAULT VALUES RETURNING *
CREATE TABLE u (s text); CREATE INDEX ON u (s, lower(s)) WHERE s > 'a'; SELECT indexdef FROM pg_indexes WHERE tablename = 'u'
CREATE TABLE u (n int) PARTITION BY RANGE (n); CREATE TABLE u1 PARTITION OF u FOR VALUES FROM (MINVALUE) TO (-1); TABLE u
CREATE FUNCTION f(n int) RETURNS int RETURN (SELECT id FROM t WHERE id > n ORDER BY 1 DESC LIMIT 1); SELECT f(1)
""".strip().splitlines()
"""Scripts in which the form of an expression has a meaning.  The last statement gives rows in a certain order."""

_PARTS = {
    "guarded": (
        "SELECT id, $value FROM $source",
        "SELECT $value, count(*) FROM $source GROUP BY 1",
        "SELECT id % 3, sum($value) FROM $source GROUP BY 1",
        "SELECT DISTINCT $value FROM $source",
        "SELECT id FROM $source ORDER BY $value, id LIMIT 5",
        "SELECT id, max($value) OVER (PARTITION BY k) FROM $source",
        "SELECT sum(n) FILTER (WHERE $guard) FROM $source",
        "SELECT id, n FROM $source WHERE $guard",
        "SELECT id FROM $source WHERE $test",
        "SELECT id FROM $source WHERE n > 18 AND k = 'age'",
        "SELECT count(*) FILTER (WHERE $test) FROM $source",
        "SELECT id, n FROM $source JOIN ages@@ a ON fact = id",
        "SELECT id, n + 1, n IS NULL FROM $source RIGHT JOIN ages@@ a ON fact = id",
        "SELECT id, n FROM $source WHERE id IN (SELECT fact FROM ages@@ a)",
        "UPDATE ages SET fact = $value FROM $source WHERE fact = id + 1 RETURNING fact",
        "UPDATE ages SET fact = n FROM $source WHERE fact = id RETURNING n",
        "SELECT v FROM facts@@ f GROUP BY v HAVING (min(k) = 'age' AND v::int > 18) OR (min(k) = 'kg' AND v::float8 > 1)",
        "DELETE FROM typed WHERE $test RETURNING id",
        "SELECT id, (SELECT max(n + fact) FROM ages@@ a WHERE fact = id) FROM $source",
        "SELECT id, fact FROM $source LEFT JOIN ages@@ a ON fact = id AND ($test)",
    ),
    "source": (
        "typed@@ q",
        "(SELECT *, $failing AS n FROM facts@@ f) q",
        "(SELECT id, k, v, d, n + id AS n FROM $source) q",
        "(WITH w AS (SELECT *, $failing AS n FROM facts@@ f) SELECT * FROM w) q",
        "facts@@ f CROSS JOIN LATERAL (SELECT $failing AS n) q",
    ),
    "failing": ("v::int", "id / d", "v::bigint * 2", "abs(v::int)", "(v::jsonb ->> 0)::int"),
    "guard": ("k = 'age'", "d <> 0", "k IN ('age', 'year')", "v ~ '^[0-9]+$'", "length(k) = 3"),
    "test": (
        "($guard AND n > 18) OR (k = 'kg' AND v::float8 > 1)",
        "(k = 'age' AND n > 5) OR (k = 'year' AND n > 5)",
        "NOT ($guard) OR n > 18",
        "$value > 18",
    ),
    "value": (
        "CASE WHEN $guard THEN n END",
        "CASE WHEN $test THEN 1 ELSE 0 END",
        "($test)::int",
        "coalesce(nullif(d, 1), n)",
        "CASE WHEN id < 0 THEN length($missing) ELSE d END",
        "coalesce(d, length($missing))",
    ),
    "missing": ("current_setting('app.user')", "'absent'::text::regclass::text", "pg_get_serial_sequence('absent', 'id')"),
    "timed": (
        "SELECT t, $aggregate OVER (ORDER BY t $direction RANGE $frame) FROM hours@@ h",
        "SELECT t, count(*) OVER (ORDER BY $key $direction RANGE $frame) FROM hours@@ h GROUP BY t",
        "SELECT t, $reading FROM hours@@ h",
        "SELECT $reading, count(*) FROM hours@@ h GROUP BY 1",
        "SELECT t FROM hours@@ h WHERE $moment $comparator $edge",
        "SELECT t FROM hours@@ h WHERE t::$local $comparator $edge",
        "SELECT t FROM hours@@ h ORDER BY $moment, t LIMIT 40",
        "SELECT generate_series(timestamptz '$day 02:30' - $span, timestamptz '$day' + 3 * $span, $span)",
        "SELECT t, count(*), max(g) FROM hours@@ h, generate_series(t, t + interval '3 days', $span) g GROUP BY t",
    ),
    "aggregate": ("count(*)", "min(t)", "last_value(t)"),
    "key": ("max(t)", "t::date", "t::timestamp", "date_trunc('day', t)", "coalesce(t, 'infinity')"),
    "direction": ("ASC", "DESC"),
    "frame": (
        "$span PRECEDING",
        "BETWEEN $span PRECEDING AND $span FOLLOWING",
        "BETWEEN UNBOUNDED PRECEDING AND $span PRECEDING",
        "BETWEEN $span FOLLOWING AND '40 days' FOLLOWING",
        "BETWEEN CURRENT ROW AND (SELECT $span) FOLLOWING EXCLUDE GROUP",
    ),
    "span": tuple(f"interval '{text}'" for text in ("1 day", "24 hours", "7 days", "1 day 2 hours", "2 days -3 hours", "21 days")),
    "moment": (
        "t",
        "($moment + $span)",
        "($moment - $span)",
        "(t + interval '1 mon')",
        "date_trunc('$unit', $moment)",
        "$moment::$local::timestamptz",
        "date_bin($span, $moment, '2024-01-01')",
    ),
    "reading": (
        "$moment",
        "$moment::text",
        "$moment::time",
        "$moment::timetz::text",
        "$moment - $edge",
        "age($moment, $edge)::text",
        "extract($unit FROM $moment)",
        "to_char($moment, 'DD HH24 TZ OF')",
        "to_json($moment)::text",
        "greatest($moment, $edge)",
        "(t, $span) OVERLAPS (timestamptz '$day', $span)",
        "tstzrange('$day', NULL) @> $moment",
    ),
    "edge": ("date '$day'", "timestamp '$day 02:00'", "timestamptz '$day 01:00'", "(timestamptz '$day' + $span)"),
    "unit": ("hour", "day", "week", "month"),
    "local": ("date", "timestamp"),
    "comparator": ("=", "<", "<=", ">", ">="),
    "day": _CHANGES,
}
"""A grammar.  guarded: a query with a value that fails for the rows which do not need it.  timed: one over changes of clocks."""


def generate(part: str, rng: random.Random) -> str:
    """Return a random text of a part of the grammar."""
    return re.sub(r"\$([a-z]+)", lambda found: generate(found[1], rng), rng.choice(_PARTS[part]))
