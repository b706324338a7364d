CREATE TABLE g AS SELECT n AS id, n % 3 AS k FROM generate_series(1, 30) n;
---
SELECT 30

CREATE TABLE b AS SELECT * FROM (VALUES (0, 0), (0, 1), (1, 1), (2, 2)) v(who, w);
---
SELECT 4

SELECT count(*) FILTER (WHERE k <> 0 AND 10 / k > 1), sum((k = 0 OR 10 / k > 5)::int) FROM g;
---
count | sum
20 | 20
SELECT 1

SELECT sum(coalesce(nullif(k, 1), 10 / k)), sum(coalesce(nullif(k, 2), 10 / k)) FROM g;
---
sum | sum
120 | 60
SELECT 1

SELECT sum(10 / k) FILTER (WHERE k <> 0 AND random() < 2) FROM g;
---
sum
150
SELECT 1

# A sub-query in a branch that no row takes raises no error.  That holds in writes, and below an aggregate that only DuckDB has.
SELECT sum(CASE WHEN k < 5 THEN 0 ELSE (SELECT w FROM b) END) FROM g;
---
sum
0
SELECT 1

SELECT id, (SELECT w FROM b WHERE who = k) AS w FROM (SELECT * FROM g ORDER BY id) sorted LIMIT 1;
---
id | w
1 | 1
SELECT 1

SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY CASE WHEN k = 0 THEN 0 ELSE (SELECT 10 / k) END) FROM g;
---
percentile_disc
5
SELECT 1

UPDATE g SET k = CASE WHEN k = 0 THEN 7 ELSE (SELECT w FROM b WHERE who = k) END;
---
UPDATE 30

# In a branch that a row takes it does.
SELECT sum(CASE WHEN k = 1 THEN 0 ELSE (SELECT w FROM b) END) FROM g;
---
21000 more than one row returned by a subquery used as an expression

# A volatile operand is evaluated once.
SELECT count(CASE floor(random() * 2)::int WHEN 0 THEN 'a' WHEN 1 THEN 'b' END) FROM generate_series(1, 200);
---
count
200
SELECT 1

SELECT max(floor(random() * 2)::numeric), min(floor(random() * 2)::numeric) FROM generate_series(1, 200);
---
max | min
1 | 0
SELECT 1

SELECT (k * 2::float8)::numeric AS twice FROM g GROUP BY k ORDER BY 1;
---
twice
2
4
14
SELECT 3

# Equal values count together, and a sub-query runs for each of them.
SELECT mode() WITHIN GROUP (ORDER BY x) FROM (VALUES (1::numeric), (1), (2), (2.0), (2.00)) v(x);
---
mode
2
SELECT 1

SELECT (SELECT date '2024-01-31' + term FROM b LIMIT 1) AS due FROM (VALUES (interval '1 month'), ('30 days')) v(term) ORDER BY 1;
---
due
2024-02-29 00:00:00
2024-03-01 00:00:00
SELECT 2
