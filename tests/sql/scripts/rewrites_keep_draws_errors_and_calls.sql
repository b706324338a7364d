CREATE TABLE j (id int PRIMARY KEY, g int, iv interval); CREATE TABLE made (u uuid); CREATE SEQUENCE s;
---
CREATE TABLE
CREATE TABLE
CREATE SEQUENCE

INSERT INTO j SELECT n, n % 2, CASE n % 2 WHEN 0 THEN interval '1 mon' ELSE '30 days' END FROM generate_series(1, 40) n;
---
INSERT 0 40

# A LATERAL sub-query draws for each outer row, even if nothing uses the column that it names, or the rows have equal values.
SELECT count(DISTINCT r) FROM generate_series(1, 3) n, LATERAL (SELECT n AS m, random() AS r) q;
---
count
3
SELECT 1

INSERT INTO made SELECT u FROM j, LATERAL (SELECT g AS m, gen_random_uuid() AS u) q; SELECT count(DISTINCT u) FROM made;
---
INSERT 0 40
count
40
SELECT 1

SELECT count(DISTINCT r) FROM j o LEFT JOIN LATERAL (SELECT random() AS r FROM j WHERE 1 = 1 OR g = o.g LIMIT 1) q ON true;
---
count
40
SELECT 1

SELECT count(DISTINCT (SELECT random() FROM j WHERE g = o.g LIMIT 1)) FROM j o;
---
count
40
SELECT 1

SELECT count(DISTINCT r) FROM (SELECT (SELECT random() + max(o.id)) AS r FROM j o GROUP BY id) q;
---
count
40
SELECT 1

CREATE FUNCTION drawn(i int) RETURNS float8 LANGUAGE sql AS 'SELECT random()'; SELECT count(DISTINCT r) FROM j, drawn(g) r;
---
CREATE FUNCTION
count
40
SELECT 1

# A query of WITH draws once for all its uses.
WITH c AS NOT MATERIALIZED (SELECT random() FROM j) SELECT count(*) FROM (TABLE c INTERSECT TABLE c) q;
---
count
40
SELECT 1

# A condition sees only the rows that EXCEPT leaves, in the spelling of the left side.
SELECT * FROM (SELECT 4 AS k EXCEPT SELECT -1) q WHERE sqrt(k) > 0;
---
k
4
SELECT 1

SELECT k FROM (SELECT id - 1 AS k, 1.0::numeric AS n FROM j WHERE id < 3 EXCEPT SELECT 0, 1.00) q WHERE 1 / k > 0;
---
k
1
SELECT 1

SELECT * FROM (SELECT interval '1 mon' AS i EXCEPT SELECT '30 days') q WHERE extract(month FROM i) = 1;
---
i
SELECT 0

SELECT * FROM (SELECT iv FROM j WHERE g = 0 INTERSECT SELECT iv FROM j WHERE g = 1) q WHERE extract(month FROM iv) = 1;
---
iv
1 mon
SELECT 1

# It keeps or drops a whole group.
SELECT sum(n) FROM (SELECT iv, count(*) AS n FROM j GROUP BY iv) q WHERE extract(month FROM iv) = 1 HAVING sum(n) <> 40;
---
sum
SELECT 0

# A query of WITH makes its calls only for the rows that are read.
WITH c AS (SELECT id, nextval('s') > 2 AS got FROM j) SELECT id FROM c WHERE got LIMIT 1; SELECT currval('s');
---
id
3
SELECT 1
currval
3
SELECT 1

WITH c AS (SELECT nextval('s') AS n FROM j) SELECT (SELECT n FROM c LIMIT 1), (SELECT n FROM c OFFSET 1 LIMIT 1); SELECT currval('s');
---
n | n
4 | 5
SELECT 1
currval
5
SELECT 1

WITH c AS (SELECT id, set_config('my.id', id::text, true) FROM j) SELECT count(*) FROM c WHERE current_setting('my.id') = id::text;
---
count
40
SELECT 1

# A condition on other columns comes before the calls of a sub-query.
SELECT * FROM (SELECT id, nextval('s') FROM j) q WHERE id = 30;
---
id | nextval
30 | 6
SELECT 1

# The separator of string_agg may differ between rows.
SELECT string_agg(id::text, repeat('-', nullif(id, 3)) ORDER BY id), string_agg(DISTINCT g::text, (id / 3)::text) FROM j WHERE id < 5;
---
string_agg | string_agg
1--23----4 | 0100111
SELECT 1

# A sub-query with effects stops at a LIMIT, also beside a table of which the conditions pin one row.
SELECT x.n FROM (SELECT id, nextval('s') AS n FROM j) x, j pinned WHERE pinned.id = 1 LIMIT 1;
---
n
7
SELECT 1

SELECT currval('s');
---
currval
7
SELECT 1
