CREATE TABLE t (id INT PRIMARY KEY, n INT UNIQUE); CREATE TABLE log (id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 10), (2, 20), (3, 30);
---
CREATE TABLE
CREATE TABLE
INSERT 0 3

WITH gone AS (DELETE FROM t WHERE id = 3 RETURNING n) INSERT INTO log (n) SELECT n FROM gone RETURNING *;
---
id | n
1 | 30
INSERT 0 1

# The other parts read the rows as they were.

WITH u AS (UPDATE t SET n = n + 1 RETURNING *) SELECT u.id, u.n, t.n AS old FROM u JOIN t USING (id) ORDER BY 1;
---
id | n | old
1 | 11 | 10
2 | 21 | 20
SELECT 2

WITH i AS (INSERT INTO t VALUES (4, 40) RETURNING id) SELECT (SELECT count(*) FROM i) AS new, count(*) FROM t;
---
new | count
1 | 2
SELECT 1

# A write runs once and to its end, however its rows are read.

WITH i AS (INSERT INTO log (n) VALUES (1), (2) RETURNING n) SELECT count(*) FROM i a, i b;
---
count
4
SELECT 1

WITH i AS (INSERT INTO log (n) VALUES (3), (4) RETURNING n) SELECT * FROM i LIMIT 0;
---
n
SELECT 0

WITH i AS (INSERT INTO log OVERRIDING SYSTEM VALUE VALUES (100, 5)), d AS (DELETE FROM log WHERE n = 1) SELECT 1 AS one;
---
one
1
SELECT 1

WITH i AS (INSERT INTO log (n) VALUES (6) RETURNING n) UPDATE t SET n = (SELECT n FROM i) WHERE false; SELECT * FROM log ORDER BY id;
---
UPDATE 0
id | n
1 | 30
3 | 2
4 | 3
5 | 4
6 | 6
100 | 5
SELECT 6

# A row is changed once, and may be replaced.

WITH u AS (UPDATE t SET n = 0 WHERE id = 1) UPDATE t SET n = 12 WHERE id = 1;
---
UPDATE 1

WITH u AS (UPDATE t SET n = 22 WHERE id = 2 RETURNING id) DELETE FROM t WHERE id IN (SELECT id FROM u);
---
DELETE 0

WITH d AS (DELETE FROM t WHERE id = 4 RETURNING *) INSERT INTO t SELECT id, n + 1 FROM d;
---
INSERT 0 1

WITH u AS (UPDATE t SET n = 50 WHERE id = 5 RETURNING id) INSERT INTO t SELECT 5, 50 WHERE NOT EXISTS (SELECT FROM u);
---
INSERT 0 1

WITH i AS (INSERT INTO t VALUES (6, 60)) INSERT INTO t VALUES (7, 60);
---
23505 duplicate key value violates unique constraint "t_n_key"
detail: Key (n)=(60) already exists.

WITH u AS (UPDATE t SET n = 51 WHERE id = 5 RETURNING *) INSERT INTO t SELECT * FROM u ON CONFLICT (id) DO UPDATE SET n = 0;
---
21000 ON CONFLICT DO UPDATE command cannot affect row a second time
hint: Ensure that no rows proposed for insertion within the same command have duplicate constrained values.

WITH d AS (DELETE FROM t WHERE id = 5 RETURNING *) INSERT INTO t SELECT id, 52 FROM d ON CONFLICT (id) DO UPDATE SET n = 0;
---
INSERT 0 1

SELECT * FROM t ORDER BY id;
---
id | n
1 | 12
2 | 22
4 | 41
5 | 52
SELECT 4

# Foreign keys are checked at the end of the whole statement.

CREATE TABLE child (parent INT REFERENCES t); WITH c AS (INSERT INTO child VALUES (8) RETURNING parent) INSERT INTO t SELECT parent FROM c;
---
CREATE TABLE
INSERT 0 1

WITH d AS (DELETE FROM t WHERE id = 8) SELECT 1;
---
23503 update or delete on table "t" violates foreign key constraint "child_parent_fkey" on table "child"
detail: Key (id)=(8) is still referenced from table "child".

# Wrong statements.

WITH d AS (DELETE FROM t) SELECT * FROM d;
---
0A000 WITH query "d" does not have a RETURNING clause

SELECT * FROM (WITH d AS (DELETE FROM t RETURNING *) SELECT * FROM d) q;
---
0A000 WITH clause containing a data-modifying statement must be at the top level

WITH RECURSIVE r AS (INSERT INTO t SELECT * FROM r RETURNING *) SELECT 1;
---
42P19 recursive query "r" does not have the form non-recursive-term UNION [ALL] recursive-term

CREATE VIEW v AS WITH d AS (DELETE FROM t RETURNING *) SELECT * FROM d;
---
0A000 WITH clause containing a data-modifying statement must be at the top level

DECLARE c CURSOR WITH HOLD FOR WITH d AS (DELETE FROM t RETURNING *) SELECT * FROM d;
---
0A000 DECLARE CURSOR must not contain data-modifying statements in WITH

BEGIN READ ONLY; WITH d AS (DELETE FROM t) SELECT 1;
---
25006 cannot execute SELECT in a read-only transaction

ROLLBACK; SELECT count(*) FROM t;
---
ROLLBACK
count
5
SELECT 1
