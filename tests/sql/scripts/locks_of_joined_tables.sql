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
  ->  Hash Join  (cost=2016.00..4016.00 rows=1000)
        Hash Cond: (b.a = a.id)
        Executor: rows on the gateway, or the engine beyond a cost of 3000
        ->  Seq Scan on b  (cost=8.00..1008.00 rows=1000)
        ->  Hash  (cost=8.00..1008.00 rows=1000)
              ->  Seq Scan on a  (cost=8.00..1008.00 rows=1000)
EXPLAIN
