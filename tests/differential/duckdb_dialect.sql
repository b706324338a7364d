FROM u a FULL JOIN u b USING (g) FULL JOIN u c USING (g)
FROM range(2) a(x), u b RIGHT JOIN u c ON false
WITH u AS (SELECT g + 1 g FROM u) PIVOT u ON g
PIVOT u ON g USING round(avg(i), 1)
FROM u UNPIVOT INCLUDE NULLS (v FOR k IN (G, i AS z))
SELECT sum(i) // 3, sum(b) % 7, sum(i) / 2, sum(n)::text, avg(n), sum(i)::text FROM t
CREATE TABLE w (a int DEFAULT 5, b text DEFAULT 'x' UNIQUE, c bool DEFAULT true); DESCRIBE w
INSERT INTO w VALUES (7 / 2, 1e3, DEFAULT) RETURNING *
INSERT INTO w (b) VALUES ('1000.0') ON CONFLICT (b) DO UPDATE SET a = a / 8 + excluded.a; FROM w
UPDATE w SET a = a / 4, c = DEFAULT WHERE a / 4 > 1; FROM w
DELETE FROM w USING u WHERE u.i / 2 = 1.5; FROM w
CREATE VIEW v2 AS WITH q AS (FROM u) SELECT id, w FROM t ASOF JOIN q USING (g, i); FROM v2
PREPARE p AS SELECT $1 / 2 AS h; EXECUTE p(7)
SELECT * NOT LIKE 'g%' FROM u
SELECT contains(l, NULL::int), contains(l, nullif(id, id)), list_position(l, nullif(id, id)) FROM t
SELECT DATE '2024-01-01'::text, TIMESTAMP '2024-01-01 10:00' AT TIME ZONE 'Asia/Tokyo' AT TIME ZONE 'UTC'
DESCRIBE SELECT id AS k, id + 1, i FROM t WHERE i > 0
DESCRIBE SELECT id FROM t GROUP BY id
DESCRIBE SELECT 1 a, 2 a
SELECT 1 a UNION ALL SELECT 1.5 UNION ALL SELECT 'x'
SELECT contains(l, NULL) FROM t
SELECT list(id ORDER BY id)[2] FROM t
SELECT id + 1, sum(i) OVER (w ORDER BY id), count(*) OVER w FROM t WINDOW w AS (PARTITION BY g)
SELECT split(s, '')::text, split('', s), s::character varying FROM t
SELECT even(x), hex(i), hex(b), hex(s), yearweek(d) FROM t
SELECT id, unnest(l), generate_subscripts(l, 1) FROM t
SELECT count(DISTINCT (g, f)), count((g, f)) FROM t
SELECT format('{:.2f} {:.1f}', x, n), printf('%.1f', x / 100) FROM t
SELECT date_sub('month', a.d, b.ts), date_sub('year', a.ts, b.d), date_sub('hour', a.d, b.ts) FROM t a, t b
SELECT (SELECT count(*) FROM t USING SAMPLE 100%) a, (SELECT count(*) FROM t USING SAMPLE 0 PERCENT (bernoulli)) b
CREATE TABLE keyed (a int, b int, c int, e int, PRIMARY KEY (b, a)); INSERT OR IGNORE INTO keyed VALUES (1, 1, 1, 1), (1, 1, 2, 2); FROM keyed
INSERT OR REPLACE INTO keyed (a, b, c) VALUES (1, 1, 5), (1, 2, 6); FROM keyed
INSERT INTO keyed VALUES (1, 2, 3, 4) ON CONFLICT DO UPDATE SET e = c + excluded.e; FROM keyed
CREATE TEMP TABLE cased AS SELECT 1 AS MyId; INSERT INTO cased (MyId) VALUES (2); FROM cased
SELECT i, printf('%.2f', i / 200) FROM range(-30, 30) r(i)
SELECT id FROM t ORDER BY id LIMIT 50%
SELECT (SELECT count(*) FROM t TABLESAMPLE bernoulli(0%)) AS a, (SELECT count(*) FROM t TABLESAMPLE 2 ROWS) AS b
SELECT regexp_extract('ab', 'a|ab'), s GLOB 'a*', id << 2, format('{:,}', b), try_strptime(s, ['%Y', '%d.%m']) FROM t
SELECT p, p.a, p.b[1], [l, NULL][1] AS k, MAP {'a': x}['a'] AS m FROM (SELECT *, {a: x, b: [l, [id]]} AS p FROM t)
SELECT median(d), product(id), histogram(s), mad(n), arg_max(id, x), list_reduce([3, 4, 5], lambda p, q: p * 2 - q) FROM t
SELECT id, lag(i IGNORE NULLS) OVER w, count(DISTINCT g) OVER w, (g, i) IN ((1, 7), (2, NULL)) FROM t WINDOW w AS (ORDER BY id)
SUMMARIZE SELECT range AS i, DATE '2020-01-01' + range::int AS d FROM range(300)
SHOW TABLES
CREATE TABLE c (Id INT PRIMARY KEY, Seen DATETIME, Price DECIMAL); CREATE INDEX ci ON c (seen); INSERT INTO c (id, PRICE) VALUES (1, 0.12345); FROM c
PRAGMA table_info('c')
CREATE MACRO above(g, step := 1) AS TABLE FROM u WHERE u.g > g + step; SET VARIABLE low = 1; FROM above(getvariable('low'))
SELECT count(j->'a') AS n, list_string_agg([1, 2]) AS s, MAP(['a'], [1]) AS m, [{a: 1}, {a: NULL}, NULL] AS l FROM (SELECT '{"a": 1}' AS j)
PIVOT t ON g USING regr_sxx(n, id / i) GROUP BY f
SELECT round(v, 2), round(v, 1), round(v * 1e3, -1), round(v * 1e14, 2), round(v, 25), round(v::float, 2) FROM (SELECT (range * 10 + 5) / 1000 AS v FROM range(-300, 300, 7))
SELECT round(2.675e0, 2), round(random() * 0 + 1.005, 2), round('inf'::double, -1), round('nan'::double, 1), round(1e300, 20), round(0.125e0, 2)
SELECT year(v), isoyear(v), v::text, (v + INTERVAL 1 HOUR)::text, date_diff('month', v, DATE '0002-01-01') FROM (SELECT DATE '0001-01-01' - 400 AS v)
CREATE TABLE padded (a char(3), b character varying(3), c char); INSERT INTO padded VALUES ('a', 'b', 'cd'); FROM padded
SELECT yearweek(v), strftime(v, '%Y %y %G') FROM (SELECT DATE '0001-01-01' - 4000 AS v UNION ALL SELECT DATE '2021-01-01')
SELECT (-0.05)::decimal(2, 2) || '', [0.5::decimal(2, 2)]::text, 0.5::text
SELECT 'abc' SIMILAR TO 'a.c', 'abc' NOT SIMILAR TO 'a'
SELECT extract(dow FROM DATE '2026-03-01'), extract(weekday FROM DATE '2026-03-02'), extract('dayofweek' FROM DATE '2026-03-03')
SELECT 3 AS n UNION SELECT 1 UNION SELECT 2 ORDER BY 1 LIMIT 2
SELECT #1, #2, #3, #4 FROM (SELECT 1 AS x, 2 AS q) a FULL JOIN (SELECT 3 AS q, 4 AS y) b USING (q) ORDER BY 1
SELECT #1, #2, #3, #4 FROM (SELECT 1 AS x, 2 AS q) a NATURAL RIGHT JOIN (SELECT 3 AS q, 4 AS y) b
