# A body after RETURN or BEGIN ATOMIC is stored resolved.
CREATE TYPE mood AS ENUM ('calm', 'wild');
---
CREATE TYPE

CREATE TABLE t (id int PRIMARY KEY, a int DEFAULT 5, m mood, other text);
---
CREATE TABLE

CREATE TABLE log (n int GENERATED ALWAYS AS IDENTITY, what text);
---
CREATE TABLE

CREATE SEQUENCE s;
---
CREATE SEQUENCE

CREATE FUNCTION twice(x int) RETURNS int IMMUTABLE RETURN 2 * x;
---
CREATE FUNCTION

CREATE FUNCTION put(id int, b int) RETURNS int BEGIN ATOMIC
  INSERT INTO t (id, a, m) VALUES (put.id, DEFAULT, 'calm') ON CONFLICT (id) DO UPDATE SET a = t.a + excluded.a WHERE t.m = 'calm';
  WITH gone AS (DELETE FROM log USING t WHERE what = t.other RETURNING n) INSERT INTO log OVERRIDING SYSTEM VALUE SELECT nextval('s'), 'x' FROM gone;
  MERGE INTO t USING (SELECT b AS k) v ON t.id = k WHEN MATCHED AND a > 9 THEN DELETE WHEN MATCHED THEN UPDATE SET a = a + 1 WHEN NOT MATCHED THEN INSERT (id) VALUES (k);
  SELECT FROM t WHERE t.id = put.id FOR UPDATE SKIP LOCKED;
  UPDATE t SET a = twice(a) + (SELECT count(*) FROM t WHERE a > b), m = DEFAULT WHERE t.id = $1 RETURNING a;
  END;
---
CREATE FUNCTION

CREATE FUNCTION rows_of(low int) RETURNS TABLE (id int, m mood) STABLE BEGIN ATOMIC SELECT id, coalesce(m, 'wild') FROM t WHERE a >= $1; END;
---
CREATE FUNCTION

CREATE FUNCTION fields(r t) RETURNS text RETURN r.a || '/' || (SELECT x.m FROM (SELECT r.*) x);
---
CREATE FUNCTION

SELECT put(1, 2), put(1, 2);
---
put | put
12 | 26
SELECT 1

SELECT fields(t) FROM t WHERE id = 1;
---
fields
NULL
SELECT 1

ALTER TABLE t RENAME TO u;
---
ALTER TABLE

DROP FUNCTION fields;
---
DROP FUNCTION

ALTER TABLE u RENAME id TO key;
---
ALTER TABLE

ALTER TABLE u ADD COLUMN b int;
---
ALTER TABLE

ALTER TYPE mood RENAME VALUE 'wild' TO 'loud';
---
ALTER TYPE

ALTER FUNCTION twice RENAME TO double;
---
ALTER FUNCTION

ALTER FUNCTION put RENAME TO store;
---
ALTER FUNCTION

ALTER SEQUENCE s RENAME TO numbers;
---
ALTER SEQUENCE

CREATE TABLE t (id int);
---
CREATE TABLE

SELECT store(3, 2) FROM u WHERE key = 1;
---
store
13
SELECT 1

SELECT * FROM rows_of(6) ORDER BY id;
---
id | m
1 | loud
2 | loud
3 | loud
SELECT 3

EXPLAIN (COSTS OFF) SELECT * FROM rows_of(6) WHERE id = 2;
---
QUERY PLAN
Index Scan using t_pkey on u t
  Index Cond: (id = 2)
  Filter: (a >= 6)
EXPLAIN

ALTER TABLE u ALTER a TYPE bigint;
---
0A000 cannot alter type of a column used by a function or procedure
detail: function store(integer,integer) depends on column "a"

ALTER TABLE u DROP COLUMN b;
---
ALTER TABLE

ALTER TABLE u DROP COLUMN other;
---
2BP01 cannot drop column other of table u because other objects depend on it
detail: function store(integer,integer) depends on column other of table u
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION double;
---
2BP01 cannot drop function double(integer) because other objects depend on it
detail: function store(integer,integer) depends on function double(integer)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP SEQUENCE numbers;
---
2BP01 cannot drop sequence numbers because other objects depend on it
detail: function store(integer,integer) depends on sequence numbers
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TABLE log CASCADE;
---
notice: 00000 drop cascades to function store(integer,integer)
DROP TABLE

SELECT store(1, 1);
---
42883 function store(integer, integer) does not exist
hint: did you mean "hstore"?

CREATE FUNCTION bad() RETURNS void BEGIN ATOMIC CREATE TABLE x (a int); END;
---
0A000 CREATE TABLE is not yet supported in unquoted SQL function body

CREATE FUNCTION bad() RETURNS int RETURN nothing;
---
42703 column "nothing" does not exist

CREATE FUNCTION bad() RETURNS int BEGIN ATOMIC END;
---
42P13 return type mismatch in function declared to return integer
detail: Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.

CREATE FUNCTION bad(int) RETURNS int RETURN $2;
---
42P02 there is no parameter $2
