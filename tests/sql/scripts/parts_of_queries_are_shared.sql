# CASE and GROUP BY repeat a sub-query.  All copies read one table, whose leaf must suit them all.

CREATE TABLE a (id int PRIMARY KEY, x int); CREATE TABLE b (id bigint PRIMARY KEY, y int);
---
CREATE TABLE
CREATE TABLE

INSERT INTO a VALUES (1, 30), (2, 20), (3, 10); INSERT INTO b VALUES (2, 5), (3, 5), (4, 6);
---
INSERT 0 3
INSERT 0 3

SELECT id, CASE (SELECT count(*) FROM b) WHEN id THEN 'same' WHEN id + 1 THEN 'next' END FROM a ORDER BY id;
---
id | case
1 | NULL
2 | next
3 | same
SELECT 3

SELECT id, CASE (SELECT max(y) - 3 FROM (SELECT y FROM b ORDER BY id) s) WHEN id THEN 1 WHEN id + 1 THEN 2 END FROM a ORDER BY id;
---
id | case
1 | NULL
2 | 2
3 | 1
SELECT 3

SELECT CASE (SELECT array_agg(y) FROM (SELECT y FROM b ORDER BY id DESC) s) WHEN ARRAY[1] THEN 1 WHEN ARRAY[6, 5, 5] THEN 2 END;
---
case
2
SELECT 1

SELECT (SELECT sum(y) * 1.5 FROM b)::numeric AS k, count(*) FROM a GROUP BY 1;
---
k | count
24.0 | 3
SELECT 1

# VALUES has no outputs of its own that could be cast or dropped.
VALUES (1, 2), (3, 4) UNION ALL SELECT 1.5, 2.5 ORDER BY 1;
---
column1 | column2
1 | 2
1.5 | 2.5
3 | 4
SELECT 3

SELECT EXISTS (VALUES (1), (2)), EXISTS (SELECT FROM a WHERE x > 100);
---
exists | exists
t | f
SELECT 1

# A window in ORDER BY sees the rows that an outer condition drops.
SELECT id FROM (SELECT id FROM a ORDER BY abs(2 - row_number() OVER (ORDER BY id)), id) s WHERE id > 1;
---
id
2
3
SELECT 2
