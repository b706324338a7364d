# Bodies in SQL: their statements, their results, and the rows that they see.
CREATE TABLE t (id int PRIMARY KEY, n int);
---
CREATE TABLE

CREATE INDEX ON t (n);
---
CREATE INDEX

INSERT INTO t VALUES (1, 1), (2, 2), (3, 3);
---
INSERT 0 3

CREATE FUNCTION add_row(id int) RETURNS bigint LANGUAGE sql AS $$ INSERT INTO t VALUES (id, 0); SELECT count(*) FROM t $$;
---
CREATE FUNCTION

CREATE FUNCTION rows_now() RETURNS bigint LANGUAGE sql AS $$ SELECT count(*) FROM t $$;
---
CREATE FUNCTION

CREATE FUNCTION rows_before() RETURNS bigint LANGUAGE sql STABLE AS $$ SELECT count(*) FROM t $$;
---
CREATE FUNCTION

# A statement does not see what its functions write.  A volatile function sees all earlier writes, a stable one none.
SELECT id, add_row(id + 10), rows_now(), rows_before(), (SELECT count(*) FROM t b WHERE b.id > a.id) AS later FROM t a ORDER BY id;
---
id | add_row | rows_now | rows_before | later
1 | 4 | 4 | 3 | 2
2 | 5 | 5 | 3 | 1
3 | 6 | 6 | 3 | 0
SELECT 3

INSERT INTO t SELECT id + 20, rows_now() FROM t WHERE id < 3 ORDER BY id RETURNING *;
---
id | n
21 | 6
22 | 7
INSERT 0 2

INSERT INTO t VALUES (31, rows_now()), (32, rows_before()) RETURNING *, rows_before();
---
id | n | rows_before
31 | 8 | 8
32 | 8 | 8
INSERT 0 2

CREATE TABLE numbered (id bigint PRIMARY KEY, seen bigint);
---
CREATE TABLE

CREATE FUNCTION next_id() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT coalesce(max(id), 0) + 1 FROM numbered); END $$;
---
CREATE FUNCTION

ALTER TABLE numbered ALTER id SET DEFAULT next_id();
---
ALTER TABLE

INSERT INTO numbered VALUES (DEFAULT, 0), (next_id(), (SELECT count(*) FROM numbered)), (DEFAULT, next_id()) RETURNING *;
---
id | seen
1 | 0
2 | 0
3 | 3
INSERT 0 3

INSERT INTO numbered (seen) SELECT 0 FROM numbered RETURNING id;
---
id
4
5
6
INSERT 0 3

UPDATE numbered SET id = next_id() WHERE id < 3 RETURNING id;
---
id
7
8
UPDATE 2

INSERT INTO numbered VALUES (3, 0), (next_id(), 0);
---
23505 duplicate key value violates unique constraint "numbered_pkey"
detail: Key (id)=(3) already exists.

WITH gone AS (DELETE FROM t WHERE id > 10 RETURNING id) SELECT count(*), rows_now(), rows_before() FROM gone;
---
count | rows_now | rows_before
7 | 3 | 10
SELECT 1

SELECT add_row(g) FROM generate_series(4, 9) g LIMIT 2;
---
add_row
4
5
SELECT 2

SELECT count(*) FROM (SELECT add_row(g) FROM generate_series(6, 7) g) s;
---
count
2
SELECT 1

SELECT add_row(8), add_row(1);
---
23505 duplicate key value violates unique constraint "t_pkey"
detail: Key (id)=(1) already exists.

SELECT max(id) FROM t;
---
max
7
SELECT 1

CREATE FUNCTION touch(int) RETURNS int LANGUAGE sql AS $$ UPDATE t SET n = n + 100 WHERE id = $1 RETURNING n $$;
---
CREATE FUNCTION

UPDATE t SET n = touch(id) + 1 WHERE id = 1;
---
27000 tuple to be updated was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

DELETE FROM t WHERE touch(id) > 0 AND id = 2;
---
27000 tuple to be deleted was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

UPDATE t SET n = touch(id + 1) WHERE id < 3;
---
27000 tuple to be updated was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

UPDATE t SET n = touch(7) WHERE id = 1;
---
UPDATE 1

INSERT INTO t VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET n = touch(1) + 1;
---
27000 tuple to be updated was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

SELECT * FROM t WHERE n >= 0 ORDER BY n, id;
---
id | n
4 | 0
5 | 0
6 | 0
2 | 2
3 | 3
1 | 100
7 | 100
SELECT 7

INSERT INTO t VALUES (40, add_row(40));
---
23505 duplicate key value violates unique constraint "t_pkey"
detail: Key (id)=(40) already exists.

CREATE FUNCTION sneak() RETURNS void LANGUAGE sql STABLE AS $$ DELETE FROM t $$;
---
CREATE FUNCTION

SELECT sneak();
---
0A000 DELETE is not allowed in a non-volatile function

BEGIN READ ONLY;
---
BEGIN

SELECT add_row(50);
---
25006 cannot execute INSERT in a read-only transaction

ROLLBACK;
---
ROLLBACK

# Results.
CREATE FUNCTION first_id() RETURNS text LANGUAGE sql AS $$ SELECT id FROM t ORDER BY id DESC $$;
---
CREATE FUNCTION

CREATE FUNCTION nothing(int) RETURNS void LANGUAGE sql AS $$ SELECT $1 $$;
---
CREATE FUNCTION

CREATE FUNCTION no_row() RETURNS int LANGUAGE sql AS $$ SELECT 1 WHERE false $$;
---
CREATE FUNCTION

CREATE FUNCTION make() RETURNS void LANGUAGE sql AS $$ CREATE TABLE made (a int) $$;
---
CREATE FUNCTION

SELECT first_id(), nothing(1) IS NULL AS void, no_row(), make();
---
first_id | void | no_row | make
7 | t | NULL | NULL
SELECT 1

CREATE FUNCTION bad() RETURNS int LANGUAGE sql AS $$ SELECT 'one' $$;
---
42P13 return type mismatch in function declared to return integer
detail: Actual return type is text.

CREATE FUNCTION bad() RETURNS int LANGUAGE sql AS $$ SELECT 1, 2 $$;
---
42P13 return type mismatch in function declared to return integer
detail: Final statement must return exactly one column.

CREATE FUNCTION bad() RETURNS int LANGUAGE sql AS $$ DELETE FROM t $$;
---
42P13 return type mismatch in function declared to return integer
detail: Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.

CREATE FUNCTION bad() RETURNS t LANGUAGE sql AS $$ SELECT 1 $$;
---
42P13 return type mismatch in function declared to return t
detail: Final statement returns too few columns.

CREATE FUNCTION bad() RETURNS t LANGUAGE sql AS $$ SELECT 1, true $$;
---
42P13 return type mismatch in function declared to return t
detail: Final statement returns boolean instead of integer at column 2.

CREATE FUNCTION bad() RETURNS int LANGUAGE sql AS $$ SELECT id FROM missing $$;
---
42P01 relation "missing" does not exist

CREATE FUNCTION bad() RETURNS trigger LANGUAGE sql AS $$ SELECT 1 $$;
---
42P13 SQL functions cannot return type trigger

CREATE FUNCTION bad(record) RETURNS int LANGUAGE sql AS $$ SELECT 1 $$;
---
42P13 SQL functions cannot have arguments of type record

CREATE FUNCTION ends() RETURNS void LANGUAGE sql AS $$ COMMIT $$;
---
CREATE FUNCTION

SELECT ends();
---
0A000 COMMIT is not allowed in an SQL function

CREATE FUNCTION factorial_of(n int) RETURNS numeric LANGUAGE sql IMMUTABLE AS $$ SELECT CASE WHEN n < 2 THEN 1 ELSE n * factorial_of(n - 1) END $$;
---
CREATE FUNCTION

SELECT factorial_of(25);
---
factorial_of
15511210043330985984000000
SELECT 1

CREATE FUNCTION endless(int) RETURNS int LANGUAGE sql AS $$ SELECT endless($1) $$;
---
CREATE FUNCTION

SELECT endless(1);
---
54001 stack depth limit exceeded
hint: At most 500 calls of functions can be nested.

# Simple bodies are inlined, unless a call would behave differently.
CREATE FUNCTION square(x int) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$ SELECT x * x $$;
---
CREATE FUNCTION

CREATE FUNCTION or_zero(x int) RETURNS int LANGUAGE sql STRICT AS $$ SELECT coalesce(x, 0) $$;
---
CREATE FUNCTION

CREATE FUNCTION one(int) RETURNS int LANGUAGE sql AS $$ SELECT 1 $$;
---
CREATE FUNCTION

CREATE FUNCTION above(n int) RETURNS SETOF t LANGUAGE sql STABLE AS $$ SELECT * FROM t WHERE n > above.n $$;
---
CREATE FUNCTION

CREATE SEQUENCE s;
---
CREATE SEQUENCE

EXPLAIN (COSTS OFF) SELECT * FROM t WHERE id = square(2) AND square(n) > square(touch(1));
---
QUERY PLAN
Index Scan using t_pkey on t
  Index Cond: (id = (2 * 2))
  Filter: ((n * n) > square(touch(1)))
Routine square: one call at a time, because it is evaluated together with a sub-query, a function with an effect, or a routine of another volatility
Routine touch: one call at a time, because it is evaluated together with a sub-query, a function with an effect, or a routine of another volatility
EXPLAIN

EXPLAIN (COSTS OFF) SELECT * FROM above(1) a WHERE a.id = 3;
---
QUERY PLAN
Index Scan using t_pkey on t
  Index Cond: (id = 3)
  Filter: (n > 1)
EXPLAIN

EXPLAIN (COSTS OFF) SELECT * FROM above(touch(1));
---
QUERY PLAN
Function Scan on above
Routine above: one call at a time, because it is evaluated together with a sub-query, a function with an effect, or a routine of another volatility
Routine touch: one call at a time, because it is evaluated together with a sub-query, a function with an effect, or a routine of another volatility
EXPLAIN

SELECT square(nextval('s')::int + 1), currval('s'), or_zero(NULL), or_zero(no_row()), pg_typeof(square(1));
---
square | currval | or_zero | or_zero | pg_typeof
4 | 1 | NULL | NULL | bigint
SELECT 1

SELECT one(max(id)) FROM t;
---
one
1
SELECT 1

SELECT a.id, count(b.*), sum(square(b.id)) FROM t a, above(a.n) b GROUP BY a.id ORDER BY 1;
---
id | count | sum
2 | 3 | 59
3 | 2 | 50
4 | 4 | 63
5 | 4 | 63
6 | 4 | 63
SELECT 5

CREATE OR REPLACE FUNCTION square(x int) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$ SELECT -x $$;
---
CREATE FUNCTION

SELECT a.id, count(b.*), sum(square(b.id)) FROM t a, above(a.n) b GROUP BY a.id ORDER BY 1;
---
id | count | sum
2 | 3 | -11
3 | 2 | -8
4 | 4 | -13
5 | 4 | -13
6 | 4 | -13
SELECT 5
