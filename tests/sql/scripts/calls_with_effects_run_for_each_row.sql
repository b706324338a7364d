# Calls with effects run once for each row, from left to right, and only if their value is needed.  The results are PostgreSQL's.

CREATE TABLE t (id INT PRIMARY KEY, n BIGINT, note TEXT DEFAULT 'none');
---
CREATE TABLE

INSERT INTO t (id) VALUES (1), (2), (3);
---
INSERT 0 3

CREATE SEQUENCE s;
---
CREATE SEQUENCE

SELECT CASE WHEN false THEN set_config('app.who', 'x', false) END, current_setting('app.who', true);
---
case | current_setting
NULL | NULL
SELECT 1

SELECT id, CASE WHEN id > 1 THEN nextval('s') END, coalesce(id, nextval('s')), id = 2 AND nextval('s') > 0 AS two FROM t ORDER BY id;
---
id | case | coalesce | two
1 | NULL | 1 | f
2 | 1 | 2 | t
3 | 3 | 3 | f
SELECT 3

SELECT nextval('s') AS a, 'no. ' || nextval('s'::regclass) AS b FROM t;
---
a | b
4 | no. 5
6 | no. 7
8 | no. 9
SELECT 3

SELECT nextval('s'), currval('s'), lastval() FROM t ORDER BY id LIMIT 2;
---
nextval | currval | lastval
10 | 10 | 10
11 | 11 | 11
SELECT 2

SELECT CASE nextval('s') WHEN 1 THEN 'one' WHEN 14 THEN 'twice' WHEN 13 THEN 'once' END;
---
case
NULL
SELECT 1

SELECT * FROM (SELECT nextval('s') AS n FROM t) AS numbered LIMIT 1;
---
n
13
SELECT 1

SELECT id FROM t WHERE nextval('s') % 2 = 0 ORDER BY id;
---
id
1
3
SELECT 2

SELECT sum(nextval('s')) FILTER (WHERE id > 1), count(*) FROM t;
---
sum | count
35 | 3
SELECT 1

WITH once AS (SELECT nextval('s') AS n) SELECT a.n, b.n FROM once a, once b;
---
n | n
19 | 19
SELECT 1

SELECT nextval(name) FROM (VALUES ('s'), (NULL), ('public.s')) AS names (name);
---
nextval
20
NULL
21
SELECT 3

SELECT nextval(NULL), setval('s', NULL), currval('s');
---
nextval | setval | currval
NULL | NULL | 21
SELECT 1

SELECT nextval('t');
---
42809 "t" is not a sequence

SELECT nextval('missing');
---
42P01 relation "missing" does not exist

SELECT nextval('s', 1);
---
42883 function nextval(unknown, integer) does not exist
hint: there is nextval(regclass), nextval(text)

# A setting is seen by the later calls of the same row, and can pin a key.

SELECT set_config('app.id', id::text, false), current_setting('app.id') FROM t ORDER BY id;
---
set_config | current_setting
1 | 1
2 | 2
3 | 3
SELECT 3

SELECT id FROM t WHERE id = current_setting('app.id')::int;
---
id
3
SELECT 1

SELECT sum(id * current_setting('app.' || 'id')::int) FROM t;
---
sum
18
SELECT 1

SELECT set_config('app.id', '7', true), current_setting('app.id');
---
set_config | current_setting
7 | 7
SELECT 1

SELECT current_setting('app.id');
---
current_setting
3
SELECT 1

SELECT set_config(NULL, '1', false);
---
22004 SET requires parameter name

SELECT pg_sleep(0) IS NULL AS slept, pg_backend_pid() = pg_backend_pid() AS same FROM t;
---
slept | same
f | t
f | t
f | t
SELECT 3

# Writes.

INSERT INTO t VALUES (nextval('s'), currval('s'), DEFAULT), (nextval('s'), lastval(), 'given') RETURNING *;
---
id | n | note
22 | 22 | none
23 | 23 | given
INSERT 0 2

INSERT INTO t VALUES (100, currval('s'), current_setting('app.id'));
---
INSERT 0 1

INSERT INTO t SELECT nextval('s'), g FROM generate_series(1, 3) g RETURNING id, n;
---
id | n
24 | 1
25 | 2
26 | 3
INSERT 0 3

UPDATE t SET n = 1000 + nextval('s') WHERE id = currval('s') - 100 OR id = 2 RETURNING id, n;
---
id | n
2 | 1027
UPDATE 1

UPDATE t SET note = set_config('app.last', id::text, false) WHERE id = 1 RETURNING note, nextval('s');
---
note | nextval
1 | 28
UPDATE 1

INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET n = nextval('s') RETURNING n;
---
n
29
INSERT 0 1

DELETE FROM t WHERE id = currval('s') - 3 RETURNING id;
---
id
26
DELETE 1

CREATE TABLE numbered AS SELECT nextval('s') AS n, id FROM t WHERE id < 3;
---
SELECT 2

SELECT * FROM numbered ORDER BY id;
---
n | id
30 | 1
31 | 2
SELECT 2

BEGIN READ ONLY;
---
BEGIN

SELECT 1 + nextval('s');
---
25006 cannot execute nextval() in a read-only transaction

ROLLBACK;
---
ROLLBACK
