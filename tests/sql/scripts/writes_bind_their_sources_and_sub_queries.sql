CREATE TABLE t (id INT PRIMARY KEY, n INT, d DATE, s TEXT); CREATE TABLE u (id INT PRIMARY KEY, m INT); CREATE TABLE bare (a INT, b INT);
---
CREATE TABLE
CREATE TABLE
CREATE TABLE

INSERT INTO t (id, n) VALUES (1, 10), (2, 20), (3, 30); INSERT INTO u VALUES (1, 100), (2, 200); INSERT INTO bare VALUES (1, 1), (1, 2);
---
INSERT 0 3
INSERT 0 2
INSERT 0 2

# Values without a type take that of their column.

UPDATE t SET n = NULL, d = '2024-01-01' WHERE id IN (SELECT max(id) FROM u) RETURNING *;
---
id | n | d | s
2 | NULL | 2024-01-01 | NULL
UPDATE 1

PREPARE p AS UPDATE t SET d = $1, n = $2 FROM u WHERE u.id = t.id AND u.m = $3 RETURNING t.*; EXECUTE p('2024-02-02', 5, 100);
---
PREPARE
id | n | d | s
1 | 5 | 2024-02-02 | NULL
UPDATE 1

# RETURNING sees the columns of the source.

UPDATE t SET n = v.x FROM (VALUES (3, 2)) v(k, x) WHERE id = v.k RETURNING *;
---
id | n | d | s | k | x
3 | 2 | NULL | NULL | 3 | 2
UPDATE 1

UPDATE t SET s = 'j' FROM u JOIN u u2 ON u2.id = u.id + 1, (SELECT 7 AS k) c WHERE t.id = u.id RETURNING t.id, u2.m, c.k;
---
id | m | k
1 | 200 | 7
UPDATE 1

DELETE FROM bare USING u WHERE a = u.id AND b = 2 RETURNING *;
---
a | b | id | m
1 | 2 | 1 | 100
DELETE 1

# A row that several others join is changed once.

UPDATE bare SET b = b + 1 FROM u RETURNING a, b;
---
a | b
1 | 2
UPDATE 1

# Sub-queries see the statement's rows as columns, and tables as they were before it.

UPDATE t SET n = 0 WHERE id = 3 RETURNING n, (SELECT x.n FROM t x WHERE x.id = t.id) AS before, id = ANY (SELECT id FROM u) AS known;
---
n | before | known
0 | 2 | f
UPDATE 1

INSERT INTO t (id, n) VALUES (1, 7) ON CONFLICT (id) DO UPDATE SET n = (SELECT excluded.n + m FROM u WHERE u.id = t.id) RETURNING n;
---
n
107
INSERT 0 1

WITH c AS (SELECT 9 AS q) INSERT INTO t (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET n = (SELECT q FROM c) WHERE EXISTS (SELECT FROM c) RETURNING n;
---
n
9
INSERT 0 1

INSERT INTO t (id, n) VALUES ((SELECT max(id) + 1 FROM t), DEFAULT), ((SELECT max(id) + 2 FROM t), (SELECT count(*) FROM t)) RETURNING id, n;
---
id | n
4 | NULL
5 | 3
INSERT 0 2

UPDATE t SET n = CASE WHEN id > 4 THEN 0 ELSE (SELECT sum(m) FROM u WHERE u.id <= t.id) END; SELECT id, n FROM t ORDER BY id;
---
UPDATE 5
id | n
1 | 100
2 | 300
3 | 300
4 | 300
5 | 0
SELECT 5

WITH r AS (SELECT id, row_number() OVER (ORDER BY id DESC) AS k FROM t) UPDATE t SET n = k FROM r WHERE r.id = t.id; SELECT id, n FROM t ORDER BY id;
---
UPDATE 5
id | n
1 | 5
2 | 4
3 | 3
4 | 2
5 | 1
SELECT 5

# Calls with effects stand anywhere.

CREATE SEQUENCE q; CREATE TABLE e (id SERIAL PRIMARY KEY, a INT, b INT DEFAULT 4);
---
CREATE SEQUENCE
CREATE TABLE

INSERT INTO e (a, b) VALUES (nextval('q'), DEFAULT), (nextval('q') * 10, nextval('q')) RETURNING *;
---
id | a | b
1 | 1 | 4
2 | 20 | 3
INSERT 0 2

DELETE FROM bare RETURNING nextval('q');
---
nextval
4
DELETE 1

INSERT INTO e VALUES (1, 0), (DEFAULT, 0) ON CONFLICT (id) DO UPDATE SET a = nextval('q') RETURNING *;
---
id | a | b
1 | 5 | 4
3 | 0 | 4
INSERT 0 2

UPDATE e SET a = CASE WHEN id = 2 THEN nextval('q') END, id = DEFAULT WHERE id > 1 RETURNING *;
---
id | a | b
4 | 6 | 3
5 | NULL | 4
UPDATE 2

# A queue gives out its first free row.

UPDATE t SET s = 'taken' WHERE id = (SELECT id FROM t WHERE s IS NULL ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id;
---
id
2
UPDATE 1

DELETE FROM t WHERE id IN (SELECT id FROM t WHERE s IS NULL ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED) RETURNING id;
---
id
3
4
DELETE 2

UPDATE t SET n = count(*);
---
42803 aggregate functions are not allowed in UPDATE

DELETE FROM t RETURNING max(n);
---
42803 aggregate functions are not allowed in RETURNING
