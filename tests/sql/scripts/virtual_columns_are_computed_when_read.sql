CREATE TABLE t (id int PRIMARY KEY, a int, v int GENERATED ALWAYS AS (a * 2), w text GENERATED ALWAYS AS (coalesce(a::text, 'none')) VIRTUAL);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, DEFAULT), (2, NULL, DEFAULT) RETURNING *;
---
id | a | v | w
1 | 1 | 2 | 1
2 | NULL | NULL | none
INSERT 0 2

INSERT INTO t VALUES (3, 1, 2);
---
428C9 cannot insert a non-DEFAULT value into column "v"
detail: Column "v" is a generated column.

SELECT attname, attgenerated FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 1 ORDER BY attnum;
---
attname | attgenerated
a | 
v | v
w | v
SELECT 3

# Only a statement that uses the column computes it.
INSERT INTO t VALUES (3, 2000000000); SELECT id, w FROM t ORDER BY id;
---
INSERT 0 1
id | w
1 | 1
2 | none
3 | 2000000000
SELECT 3

SELECT v FROM t;
---
22003 integer out of range

DELETE FROM t WHERE id = 3;
---
DELETE 1

EXPLAIN SELECT * FROM t WHERE v > 0 ORDER BY id LIMIT 1;
---
QUERY PLAN
Limit  (cost=8.00..11.00 rows=1)
  ->  Index Scan using t_pkey on t  (cost=8.00..1008.00 rows=333)
        Filter: ((a * 2) > 0)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT n, w, t FROM generate_series(2, 3) n LEFT JOIN t ON id = n ORDER BY n;
---
n | w | t
2 | none | (2,,,none)
3 | NULL | NULL
SELECT 2

SELECT id, v, count(*) FROM t GROUP BY id ORDER BY id; SELECT v, (SELECT max(u.v) FROM t u WHERE u.v = t.v) FROM t GROUP BY ROLLUP (v) ORDER BY 1;
---
id | v | count
1 | 2 | 1
2 | NULL | 1
SELECT 2
v | max
2 | 2
NULL | NULL
NULL | NULL
SELECT 3

UPDATE t SET a = v + 1, v = DEFAULT WHERE v = 2 RETURNING old.v, new.v, t;
---
v | v | t
2 | 6 | (1,3,6,3)
UPDATE 1

INSERT INTO t VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET a = excluded.v + t.v RETURNING *;
---
id | a | v | w
1 | 16 | 32 | 16
INSERT 0 1

MERGE INTO t USING (VALUES (32), (4)) s (n) ON v = n WHEN MATCHED AND w = '16' THEN UPDATE SET a = v WHEN NOT MATCHED THEN INSERT VALUES (n, n); SELECT * FROM t ORDER BY id;
---
MERGE 2
id | a | v | w
1 | 32 | 64 | 32
2 | NULL | NULL | none
4 | 4 | 8 | 4
SELECT 3

BEGIN; DECLARE c CURSOR FOR SELECT v FROM t WHERE id = 4 FOR UPDATE; FETCH c; DELETE FROM t WHERE CURRENT OF c RETURNING v; COMMIT;
---
BEGIN
DECLARE CURSOR
v
8
FETCH 1
v
8
DELETE 1
COMMIT

CREATE VIEW small AS SELECT id, a, v FROM t WHERE v < 10 WITH CHECK OPTION; INSERT INTO small VALUES (5, 2, DEFAULT) RETURNING *;
---
CREATE VIEW
id | a | v
5 | 2 | 4
INSERT 0 1

UPDATE small SET a = 5;
---
44000 new row violates check option for view "small"

CREATE MATERIALIZED VIEW kept AS SELECT v FROM small; CREATE TABLE copied AS SELECT v FROM small; SELECT * FROM kept, copied;
---
SELECT 1
SELECT 1
v | v
4 | 4
SELECT 1

CREATE FUNCTION f() RETURNS int RETURN (SELECT max(v) FROM t); SELECT f();
---
CREATE FUNCTION
f
64
SELECT 1

# Constraints and the conditions of triggers see the values.
ALTER TABLE t ALTER v SET NOT NULL;
---
23502 column "v" of relation "t" contains null values

ALTER TABLE t ADD CHECK (v < 10);
---
23514 check constraint "t_v_check" of relation "t" is violated by some row

DELETE FROM t WHERE v IS NULL; ALTER TABLE t ALTER v SET NOT NULL, ADD CHECK (v < 100);
---
DELETE 1
ALTER TABLE

INSERT INTO t VALUES (6, NULL);
---
23502 null value in column "v" of relation "t" violates not-null constraint
detail: Failing row contains (6, null, virtual, virtual).

INSERT INTO t SELECT n + 10, n / 40 FROM generate_series(1, 2000) n;
---
23514 new row for relation "t" violates check constraint "t_v_check"
detail: Failing row contains (2010, 50, virtual, virtual).

CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE '%', NEW; END $$; CREATE TRIGGER r AFTER UPDATE ON t FOR EACH ROW WHEN (NEW.v = 14) EXECUTE FUNCTION refuse();
---
CREATE FUNCTION
CREATE TRIGGER

UPDATE t SET a = 7 WHERE id = 1;
---
P0001 (1,7,,)

# Rights and policies.
CREATE ROLE reader; GRANT SELECT (v), UPDATE (id) ON t TO reader; CREATE POLICY p ON t USING (v < 10); ALTER TABLE t ENABLE ROW LEVEL SECURITY; SET ROLE reader; SELECT v FROM t; UPDATE t SET id = 5 RETURNING v;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
CREATE POLICY
ALTER TABLE
SET
v
4
SELECT 1
v
4
UPDATE 1

SELECT a * 2 FROM t;
---
42501 permission denied for table t

SELECT v FROM t WHERE w = '2';
---
42501 permission denied for table t

UPDATE t SET id = 5 RETURNING w;
---
42501 permission denied for table t

RESET ROLE;
---
RESET

# Schema changes.
ALTER TABLE t ADD x numeric(4,2) NOT NULL GENERATED ALWAYS AS (round(a / 60.0, 2)); ALTER TABLE t RENAME a TO b; SELECT * FROM t ORDER BY id;
---
ALTER TABLE
ALTER TABLE
id | b | v | w | x
1 | 32 | 64 | 32 | 0.53
5 | 2 | 4 | 2 | 0.03
SELECT 2

ALTER TABLE t ALTER v SET EXPRESSION AS (b * 4);
---
23514 check constraint "t_v_check" of relation "t" is violated by some row

ALTER TABLE t ALTER w SET EXPRESSION AS ('same'); SELECT * FROM t ORDER BY id;
---
ALTER TABLE
id | b | v | w | x
1 | 32 | 64 | same | 0.53
5 | 2 | 4 | same | 0.03
SELECT 2

ALTER TABLE t ALTER x TYPE float8, ADD s int GENERATED ALWAYS AS (b) STORED; ALTER TABLE t ALTER s SET EXPRESSION AS (-b); SELECT * FROM t ORDER BY id;
---
ALTER TABLE
ALTER TABLE
id | b | v | w | x | s
1 | 32 | 64 | same | 0.53 | -32
5 | 2 | 4 | same | 0.03 | -2
SELECT 2

CREATE TABLE parts (LIKE t INCLUDING GENERATED) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parts DEFAULT; INSERT INTO parts VALUES (1, 6); ALTER TABLE parts ALTER v SET EXPRESSION AS (b + 1); ALTER TABLE parts RENAME b TO c; SELECT * FROM parts, part; UPDATE parts SET c = v RETURNING v;
---
CREATE TABLE
CREATE TABLE
INSERT 0 1
ALTER TABLE
ALTER TABLE
id | c | v | w | x | s | id | c | v | w | x | s
1 | 6 | 7 | same | 0.1 | -6 | 1 | 6 | 7 | same | 0.1 | -6
SELECT 1
v
8
UPDATE 1

ALTER TABLE part ALTER v SET EXPRESSION AS (0);
---
42P16 cannot alter inherited column "v"

SHOW CREATE TABLE parts;
---
table_name | create_statement
parts | CREATE TABLE parts (
    id integer NOT NULL,
    c integer,
    v integer NOT NULL GENERATED ALWAYS AS (c + 1) VIRTUAL,
    w text GENERATED ALWAYS AS ('same'::text) VIRTUAL,
    x double precision NOT NULL GENERATED ALWAYS AS (round(c / 60.0, 2)) VIRTUAL,
    s integer GENERATED ALWAYS AS (- c) STORED
) PARTITION BY LIST (id)
SHOW

CREATE INDEX ON t ((v + 1));
---
0A000 indexes on virtual generated columns are not supported
hint: Make the column STORED.

ALTER TABLE t ADD UNIQUE (v);
---
0A000 unique constraints on virtual generated columns are not supported
hint: Make the column STORED.

ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES t;
---
0A000 foreign key constraints on virtual generated columns are not supported
hint: Make the column STORED.

ALTER TABLE t ALTER v DROP EXPRESSION;
---
0A000 ALTER TABLE / DROP EXPRESSION is not supported for virtual generated columns

CREATE TABLE keyed (a int, v int PRIMARY KEY GENERATED ALWAYS AS (a));
---
0A000 primary keys on virtual generated columns are not supported
hint: Make the column STORED.

CREATE FUNCTION one() RETURNS int IMMUTABLE RETURN 1; ALTER TABLE t ADD y int GENERATED ALWAYS AS (one());
---
0A000 generation expression uses a user-defined function or type
hint: Make the column STORED.
