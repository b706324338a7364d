CREATE TABLE h (a int, b text); INSERT INTO h SELECT g % 3, 'x' FROM generate_series(1, 12) g;
---
CREATE TABLE
INSERT 0 12

# A ctid sorts as its number does.
SELECT ctid, a, tableoid::regclass FROM h ORDER BY ctid DESC LIMIT 4;
---
ctid | a | tableoid
(0,12) | 0 | h
(0,11) | 2 | h
(0,10) | 1 | h
(0,9) | 0 | h
SELECT 4

BEGIN; DELETE FROM h x USING h y WHERE x.ctid > y.ctid AND x.a = y.a; ROLLBACK;
---
BEGIN
DELETE 9
ROLLBACK

DELETE FROM h WHERE ctid NOT IN (SELECT min(ctid) FROM h GROUP BY a, b);
---
DELETE 9

SELECT g, h.ctid, h.tableoid::regclass FROM generate_series(2, 3) g LEFT JOIN h ON a = g ORDER BY g;
---
g | ctid | tableoid
2 | (0,2) | h
3 | NULL | NULL
SELECT 2

CREATE TABLE n (id bigint PRIMARY KEY); INSERT INTO n VALUES (-9223372036854775808), (-1), (0), (9223372036854775807);
---
CREATE TABLE
INSERT 0 4

SELECT n.id, n.ctid FROM n JOIN (SELECT ctid AS own FROM n OFFSET 0) q ON n.ctid = q.own ORDER BY id;
---
id | ctid
-9223372036854775808 | (0,9223372036854775808)
-1 | (0,18446744073709551615)
0 | (0,18446744073709551616)
9223372036854775807 | (0,9223372036854775807)
SELECT 4

SELECT id FROM n WHERE ctid IN ('(0,18446744073709551615)', '(1,9223372036854775807)', '(0,5)');
---
id
-1
SELECT 1

CREATE TABLE k (a text, b uuid, v int, PRIMARY KEY (a, b));
INSERT INTO k SELECT 'é",' || g % 7, md5(g::text)::uuid, g FROM generate_series(1, 300) g; ANALYZE k;
---
CREATE TABLE
INSERT 0 300
ANALYZE

DELETE FROM k WHERE ctid IN (SELECT ctid FROM k ORDER BY v LIMIT 5 FOR UPDATE SKIP LOCKED);
---
DELETE 5

DELETE FROM k WHERE ctid = ANY (ARRAY(SELECT ctid FROM k ORDER BY v LIMIT 5));
---
DELETE 5

DELETE FROM k WHERE ctid = (SELECT ctid FROM k ORDER BY v LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING v;
---
v
11
DELETE 1

WITH d AS (SELECT array_agg(ctid) AS ids FROM k WHERE v < 15) DELETE FROM k USING d WHERE ctid = ANY (ids);
---
DELETE 3

SELECT min(v), count(DISTINCT ctid) FROM k WHERE ctid BETWEEN '(0,0)' AND '(4294967295,0)';
---
min | count
15 | 286
SELECT 1

# A batch is found by its keys.
EXPLAIN (COSTS OFF) DELETE FROM k WHERE ctid = ANY (ARRAY(SELECT ctid FROM k LIMIT 5));
---
QUERY PLAN
Delete on k
  ->  Nested Loop
        Executor: rows on the gateway, or the engine if they are many
        ->  Unique
              Group Key: row_id(a, b)
              ->  Limit
                    ->  Seq Scan on k
        ->  Index Scan using k_pkey on k
              Index Cond: ((a = key_part(row_id(a, b), 0)) AND (b = key_part(row_id(a, b), 1)))
              Filter: (row_id(a, b) = row_id(a, b))
EXPLAIN

# xmin changes with each write of its row, and with no other.
CREATE TABLE seen AS SELECT a, xmin AS version FROM h; UPDATE h SET b = b WHERE a = 1; SELECT a FROM h WHERE a = 2 FOR UPDATE;
---
SELECT 3
UPDATE 1
a
2
SELECT 1

SELECT a, h.xmin = version FROM h JOIN seen USING (a) ORDER BY a;
---
a | ?column?
0 | t
1 | f
2 | t
SELECT 3

UPDATE h SET b = 'y' FROM seen WHERE seen.a = h.a AND h.xmin = version;
---
UPDATE 2

UPDATE h SET b = b WHERE a = 1 RETURNING age(xmin), xmin = old.xmin, pg_typeof(xmin);
---
age | ?column? | pg_typeof
0 | f | bigint
UPDATE 1

BEGIN; UPDATE h SET b = 'z' WHERE a = 1; SELECT xmin > 0 FROM h WHERE a = 2;
---
BEGIN
UPDATE 1
?column?
t
SELECT 1

SELECT age(xmin) FROM h WHERE a = 1;
---
age
0
SELECT 1

ROLLBACK;
---
ROLLBACK

INSERT INTO n VALUES (0), (1) ON CONFLICT (id) DO UPDATE SET id = excluded.id RETURNING id, xmax = 0 AS is_new, n.xmax::text::int > 0 AS was_there;
---
id | is_new | was_there
0 | f | t
1 | t | f
INSERT 0 2

SELECT xmax FROM n;
---
0A000 system column "xmax" is not supported outside the RETURNING of an INSERT

SELECT ctid FROM h, k;
---
42702 column reference "ctid" is ambiguous

CREATE VIEW v AS SELECT ctid FROM h;
---
0A000 system column "ctid" is not supported in a stored definition

# Users' columns come first, also those of an outer query.
CREATE TABLE boxes (xmin int); INSERT INTO boxes VALUES (1); SELECT xmin, (SELECT count(*) FROM h WHERE a = xmin) FROM boxes;
---
CREATE TABLE
INSERT 0 1
xmin | count
1 | 1
SELECT 1

SET xmin_type = xid;
---
SET

# As an xid, xmin still serves as a bigint.
SELECT bool_and(xmin::numeric + 1 = xmin + 1 AND xmin / 2.0 < xmin::float8 AND to_json(xmin) IS NOT NULL AND coalesce(xmin, 0) NOT IN (1, 2) AND xmin = xmin::text::xid AND xmin <> 1.5) AND max(xmin) <= sum(xmin) AS holds FROM h;
---
holds
t
SELECT 1

# Lists, arrays and sub-queries match the 32 bits that binary clients get.
SELECT x IN ('7', '8') AS listed, x NOT IN (7, 8) AS unlisted, x = ANY (short) AND x = ANY (whole) AS found, x <> ALL (short) AS absent, x IN (SELECT '7'::xid) AS selected FROM (VALUES ('4294967298'::xid, '{7}'::xid[], '{4294967298}'::xid[])) v (x, short, whole);
---
listed | unlisted | found | absent | selected
t | f | t | f | t
SELECT 1
