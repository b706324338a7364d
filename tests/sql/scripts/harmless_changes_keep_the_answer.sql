# Redundant parentheses change nothing.

CREATE TABLE t (id int PRIMARY KEY, p numeric); INSERT INTO t VALUES (1, 5), (3, NULL);
---
CREATE TABLE
INSERT 0 2

SELECT (t.*), ((id, p)) = ((3, NULL::numeric)) AS same, (id, p) BETWEEN (1, 5) AND (3, 1) AS within FROM t ORDER BY (1) DESC;
---
id | p | same | within
3 | NULL | NULL | NULL
1 | 5 | f | t
SELECT 2

(SELECT -id AS id, p::numeric((3), 1) FROM t ORDER BY (id)) FOR UPDATE;
---
id | p
-3 | NULL
-1 | 5.0
SELECT 2

CREATE VIEW nested AS SELECT ARRAY((SELECT id FROM (((t a JOIN t b USING (id))))) ORDER BY 1 DESC); TABLE nested;
---
CREATE VIEW
array
{3,1}
SELECT 1

# VALUES expands a star, and a view keeps the columns that it found.

CREATE VIEW listed AS SELECT v.* FROM t, LATERAL (VALUES (t.*)) v; ALTER TABLE t ADD more int; SELECT * FROM listed ORDER BY 1;
---
CREATE VIEW
ALTER TABLE
column1 | column2
1 | 5
3 | NULL
SELECT 2

# A guard works in each branch of OR, after the condition that it guards, and across a view.

CREATE TABLE facts (k text, v text); INSERT INTO facts VALUES ('age', '20'), ('kg', '1.5'), ('name', 'x'); CREATE VIEW typed AS SELECT k, v::int AS n FROM facts;
---
CREATE TABLE
INSERT 0 3
CREATE VIEW

SELECT count(*) FROM facts WHERE (k = 'age' AND v::int > 18) OR (k = 'kg' AND v::float8 > 1);
---
count
2
SELECT 1

SELECT count(*) FROM facts WHERE (k IN (SELECT k FROM facts WHERE v = '20') AND v::int > 18 AND k <> 'kg') IS TRUE;
---
count
1
SELECT 1

SELECT count(*) FROM facts a JOIN facts b USING (k) WHERE (a.k = 'age' AND b.v::int > 18) OR (a.k = 'kg' AND b.v::float8 > 1);
---
count
2
SELECT 1

SELECT count(*) FROM facts WHERE v::int > 18 AND k = 'age';
---
count
1
SELECT 1

SELECT sum(CASE WHEN k = 'age' THEN n END), count(CASE WHEN k = 'user' THEN current_setting('app.user') END) FROM typed;
---
sum | count
20 | 0
SELECT 1

SELECT count(CASE WHEN k = 'age' THEN current_setting('app.user') END) FROM typed;
---
42704 unrecognized configuration parameter "app.user"

# 27 October 2024 has 25 hours in Paris.

SET TIME ZONE 'Europe/Paris';
---
SET

SELECT count(*) OVER (ORDER BY t RANGE '1 day' PRECEDING) AS days, count(*) OVER (ORDER BY t RANGE '24 hours' PRECEDING) AS hours FROM (VALUES (timestamptz '2024-10-27'), ('2024-10-28')) v (t) ORDER BY t;
---
days | hours
1 | 1
2 | 1
SELECT 2

SELECT t::text AS moment FROM generate_series(timestamptz '2024-10-27 02:00+02', '2024-10-29', '1 day') t ORDER BY t;
---
moment
2024-10-27 02:00:00+02
2024-10-28 02:00:00+01
SELECT 2
