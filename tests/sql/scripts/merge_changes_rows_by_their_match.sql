CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL DEFAULT 5 CHECK (n >= 0), code TEXT UNIQUE, twice INT GENERATED ALWAYS AS (n * 2) STORED); CREATE INDEX ON t (n);
---
CREATE TABLE
CREATE INDEX

CREATE TABLE s (id INT, n INT); INSERT INTO t VALUES (1, 10), (2, 20), (3, 30); INSERT INTO s VALUES (1, 1), (2, 0), (4, 4), (5, NULL), (6, 6);
---
CREATE TABLE
INSERT 0 3
INSERT 0 5

# Each row of the source takes the first WHEN that suits it.

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED AND s.n = 0 THEN DELETE WHEN MATCHED THEN UPDATE SET n = t.n + s.n WHEN NOT MATCHED AND n IS NULL THEN INSERT (id, n) VALUES (id, DEFAULT) WHEN NOT MATCHED AND id = 6 THEN DO NOTHING WHEN NOT MATCHED THEN INSERT VALUES (id, n, 'new'); SELECT * FROM t ORDER BY id;
---
MERGE 4
id | n | code | twice
1 | 11 | NULL | 22
3 | 30 | NULL | 60
4 | 4 | new | 8
5 | 5 | NULL | 10
SELECT 4

WITH v (k) AS (VALUES (1), (3)) MERGE INTO t AS x USING v ON id = k WHEN MATCHED THEN UPDATE SET (n, code) = ((SELECT count(*) FROM t WHERE t.n <= x.n), k::text); SELECT * FROM t WHERE n >= 0 ORDER BY id;
---
MERGE 2
id | n | code | twice
1 | 3 | 1 | 6
3 | 4 | 3 | 8
4 | 4 | new | 8
5 | 5 | NULL | 10
SELECT 4

MERGE INTO t USING (SELECT 9 AS k) v ON false WHEN NOT MATCHED THEN INSERT (id) VALUES ('9');
---
MERGE 1

MERGE INTO t USING s JOIN (VALUES (6)) v (k) ON k = s.id ON t.id = s.id WHEN NOT MATCHED THEN INSERT (id) VALUES (k);
---
MERGE 1

MERGE INTO t USING generate_series(1, 3) g ON id = g WHEN MATCHED THEN DO NOTHING;
---
MERGE 0

PREPARE p AS MERGE INTO t USING (SELECT $1::int AS k) v ON id = k WHEN MATCHED THEN UPDATE SET n = $2 WHEN NOT MATCHED THEN INSERT VALUES (k, $2); EXECUTE p(9, 1); EXECUTE p(10, 2);
---
PREPARE
MERGE 1
MERGE 1

# Keys may move, and a deleted row frees its keys.

MERGE INTO t USING (VALUES (4), (11)) v (k) ON id = k WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT (id, code) VALUES (k, 'new');
---
MERGE 2

MERGE INTO t USING (VALUES (11)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET id = 12; SELECT * FROM t ORDER BY id;
---
MERGE 1
id | n | code | twice
1 | 3 | 1 | 6
3 | 4 | 3 | 8
5 | 5 | NULL | 10
6 | 5 | NULL | 10
9 | 1 | NULL | 2
10 | 2 | NULL | 4
12 | 5 | new | 10
SELECT 7

# No row is changed twice, and constraints hold.

MERGE INTO t USING (VALUES (1), (1)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 0;
---
21000 MERGE command cannot affect row a second time
hint: Ensure that not more than one source row matches any one target row.

MERGE INTO t USING (VALUES (1, true), (1, false)) v (k, b) ON id = k WHEN MATCHED AND b THEN UPDATE SET n = 0;
---
MERGE 1

MERGE INTO t USING (VALUES (20), (20)) v (k) ON id = k WHEN NOT MATCHED THEN INSERT VALUES (k);
---
23505 duplicate key value violates unique constraint "t_pkey"
detail: Key (id)=(20) already exists.

MERGE INTO t USING (VALUES (1)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = -1;
---
23514 new row for relation "t" violates check constraint "t_n_check"
detail: Failing row contains (1, -1, 1, -2).

MERGE INTO t USING (VALUES (1)) v (k) ON false WHEN NOT MATCHED THEN INSERT DEFAULT VALUES;
---
23502 null value in column "id" of relation "t" violates not-null constraint
detail: Failing row contains (null, 5, null, 10).

MERGE INTO t USING (VALUES (1)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET twice = 1;
---
428C9 column "twice" can only be updated to DEFAULT
detail: Column "twice" is a generated column.

CREATE TABLE child (id INT GENERATED ALWAYS AS IDENTITY, parent INT REFERENCES t ON DELETE CASCADE);
---
CREATE TABLE

MERGE INTO child USING (VALUES (1), (3)) v (k) ON parent = k WHEN NOT MATCHED AND k = 3 THEN INSERT DEFAULT VALUES WHEN NOT MATCHED THEN INSERT (id, parent) OVERRIDING SYSTEM VALUE VALUES (50, k);
---
MERGE 2

MERGE INTO child USING (VALUES (3)) v (k) ON parent = k WHEN NOT MATCHED THEN INSERT VALUES (51, k);
---
428C9 cannot insert a non-DEFAULT value into column "id"
detail: Column "id" is an identity column defined as GENERATED ALWAYS.

MERGE INTO child USING (VALUES (77)) v (k) ON parent = k WHEN NOT MATCHED THEN INSERT (parent) VALUES (k);
---
23503 insert or update on table "child" violates foreign key constraint "child_parent_fkey"
detail: Key (parent)=(77) is not present in table "t".

MERGE INTO t USING (VALUES (1)) v (k) ON id = k WHEN MATCHED THEN DELETE; SELECT * FROM child;
---
MERGE 1
id | parent
1 | NULL
SELECT 1

# Wrong statements.

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED THEN DELETE WHEN MATCHED AND s.n > 0 THEN DO NOTHING;
---
42601 unreachable WHEN clause specified after unconditional WHEN clause

MERGE INTO t USING s ON t.id = s.id WHEN NOT MATCHED THEN INSERT VALUES (t.id);
---
42P01 missing FROM-clause entry for table "t"

MERGE INTO t USING s ON t.id = s.id WHEN NOT MATCHED THEN DELETE;
---
42601 syntax error at or near "DELETE"

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED AND sum(s.n) > 0 THEN DELETE;
---
42803 aggregate functions are not allowed in MERGE WHEN conditions

MERGE INTO t USING s ON t.id = s.id;
---
42601 syntax error at end of input

MERGE INTO t USING s ON t.id = s.id WHEN THEN DELETE;
---
42601 syntax error at or near "THEN"

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED AND CASE WHEN true THEN true END DELETE;
---
42601 syntax error at or near "DELETE"

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED THEN UPDATE *;
---
42601 syntax error at or near "*"

MERGE t USING s ON t.id = s.id WHEN MATCHED THEN DELETE;
---
42601 syntax error at or near "t"

MERGE INTO t USING t ON true WHEN MATCHED THEN DELETE;
---
42712 name "t" specified more than once
detail: The name is used both as MERGE target table and data source.

CREATE VIEW w AS SELECT DISTINCT * FROM t;
---
CREATE VIEW

MERGE INTO w USING s ON true WHEN MATCHED THEN DELETE;
---
0A000 cannot execute MERGE on relation "w"
detail: Views containing DISTINCT are not automatically updatable.

BEGIN READ ONLY; MERGE INTO t USING s ON true WHEN MATCHED THEN DELETE;
---
25006 cannot execute MERGE in a read-only transaction

ROLLBACK;
---
ROLLBACK

# Each action needs its right, and passes its policies.

CREATE ROLE ann; GRANT SELECT ON s, t TO ann; GRANT UPDATE (n), INSERT ON t TO ann; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
GRANT
ALTER TABLE

CREATE POLICY reads ON t FOR SELECT USING (id <> 9); CREATE POLICY changes ON t FOR UPDATE USING (id < 6) WITH CHECK (n < 100); CREATE POLICY adds ON t FOR INSERT WITH CHECK (id > 100);
---
CREATE POLICY
CREATE POLICY
CREATE POLICY

SET ROLE ann;
---
SET

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED THEN DELETE;
---
42501 permission denied for table t

MERGE INTO t USING s ON t.id = s.id WHEN MATCHED THEN UPDATE SET code = NULL;
---
42501 permission denied for table t

MERGE INTO t USING (VALUES (5), (9)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 1;
---
MERGE 1

MERGE INTO t USING (VALUES (6)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 1;
---
42501 target row violates row-level security policy (USING expression) for table "t"

MERGE INTO t USING (VALUES (5)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 100;
---
42501 new row violates row-level security policy for table "t"

MERGE INTO t USING (VALUES (50)) v (k) ON id = k WHEN NOT MATCHED THEN INSERT VALUES (k);
---
42501 new row violates row-level security policy for table "t"

RESET ROLE;
---
RESET

# RETURNING and NOT MATCHED BY SOURCE, as in PostgreSQL 17.

MERGE INTO t USING (VALUES (3), (7)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 0 WHEN NOT MATCHED BY SOURCE AND id > 6 THEN DELETE WHEN NOT MATCHED BY TARGET THEN INSERT VALUES (k); SELECT id, n FROM t ORDER BY id;
---
MERGE 5
id | n
3 | 0
5 | 1
6 | 5
7 | 5
SELECT 4

MERGE INTO t USING (VALUES (3)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 1 RETURNING *;
---
k | id | n | code | twice
3 | 3 | 1 | 3 | 2
MERGE 1
