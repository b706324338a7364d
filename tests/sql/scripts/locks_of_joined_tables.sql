# FOR UPDATE locks the rows of joined tables.

CREATE TABLE a (id INT PRIMARY KEY, n INT); CREATE TABLE b (x INT, y INT, a INT, PRIMARY KEY (x, y)); CREATE TABLE c (n INT);
---
CREATE TABLE
CREATE TABLE
CREATE TABLE

INSERT INTO a VALUES (1, 10), (2, 20), (3, 30); INSERT INTO b VALUES (1, 1, 1), (1, 2, 1), (2, 1, 3); INSERT INTO c VALUES (10);
---
INSERT 0 3
INSERT 0 3
INSERT 0 1

BEGIN; SELECT * FROM a JOIN b ON b.a = a.id ORDER BY y, x FOR UPDATE; COMMIT;
---
BEGIN
id | n | x | y | a
1 | 10 | 1 | 1 | 1
3 | 30 | 2 | 1 | 3
1 | 10 | 1 | 2 | 1
SELECT 3
COMMIT

SELECT a.n, other.y FROM a, b AS other WHERE other.a = a.id ORDER BY 1 DESC LIMIT 1 FOR UPDATE OF a, other NOWAIT;
---
n | y
30 | 1
SELECT 1

SELECT n FROM a JOIN c USING (n) FOR SHARE OF a;
---
n
10
SELECT 1

SELECT * FROM a JOIN a AS again ON a.id = again.id + 1 WHERE a.n > 20 FOR NO KEY UPDATE OF again FOR SHARE OF a;
---
id | n | id | n
3 | 30 | 2 | 20
SELECT 1

SELECT 1 FOR UPDATE;
---
?column?
1
SELECT 1

# Rows that cannot be locked are refused.

SELECT * FROM a JOIN b ON b.a = a.id FOR UPDATE OF elsewhere;
---
42P01 relation "elsewhere" in FOR UPDATE clause not found in FROM clause

WITH w AS (SELECT * FROM a) SELECT * FROM w FOR UPDATE OF w;
---
0A000 FOR UPDATE cannot be applied to a WITH query
hint: Put the locking clause into the query that reads the table.

SELECT 1 FOR UPDATE OF a;
---
42P01 relation "a" in FOR UPDATE clause not found in FROM clause

SELECT * FROM a LEFT JOIN b ON b.a = a.id FOR UPDATE;
---
0A000 FOR UPDATE cannot be applied to the nullable side of an outer join

SELECT * FROM a JOIN c USING (n) FOR UPDATE;
---
n | id
10 | 1
SELECT 1

SELECT * FROM a JOIN b ON b.a = a.id FOR UPDATE SKIP LOCKED;
---
id | n | x | y | a
1 | 10 | 1 | 1 | 1
1 | 10 | 1 | 2 | 1
3 | 30 | 2 | 1 | 3
SELECT 3

SELECT count(*) FROM a JOIN b ON b.a = a.id FOR UPDATE;
---
0A000 FOR UPDATE is not allowed with aggregate functions

SELECT * FROM a, (SELECT 1) AS s FOR UPDATE;
---
id | n | ?column?
1 | 10 | 1
2 | 20 | 1
3 | 30 | 1
SELECT 3

SELECT * FROM a JOIN system.nodes ON true FOR UPDATE;
---
42809 cannot lock rows in relation "nodes"

EXPLAIN SELECT * FROM a JOIN b ON b.a = a.id FOR UPDATE OF b;
---
QUERY PLAN
LockRows  (cost=2016.00..4016.00 rows=1000)
  ->  Custom Scan (Engine)  (cost=2016.00..4016.00 rows=1000)
        Executor: the engine at first; later runs also try rows
        gateway
          SELECT CAST(c1 AS INTEGER) AS c6, CAST(c2 AS INTEGER) AS c7, CAST(c3 AS INTEGER) AS c8, CAST(c4 AS INTEGER) AS c9, CAST(c5 AS INTEGER) AS c10, CAST(c3 AS INTEGER) AS v1, CAST(c4 AS INTEGER) AS v2 FROM t1 JOIN t2 ON (c5 = c1)
        t1: leaf over a on node 1 (1 range)
          keys: all
          SELECT c1, c2 FROM input
          perhaps only: c1 in t2.c5
          columns: c1 = id, c2 = n
        t2: leaf over b on node 1 (1 range)
          keys: all
          SELECT c3, c4, c5 FROM input
          perhaps only: c5 in t1.c1
          columns: c3 = x, c4 = y, c5 = a
EXPLAIN
