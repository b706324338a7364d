# RETURNING old and new, and merge_action(), as in PostgreSQL 18.

CREATE TABLE t (id int PRIMARY KEY, v int, twice int GENERATED ALWAYS AS (v * 2) STORED);
---
CREATE TABLE

INSERT INTO t VALUES (1, 10) RETURNING old.*, new.*, old, new, old IS NULL AS is_new;
---
id | v | twice | id | v | twice | old | new | is_new
NULL | NULL | NULL | 1 | 10 | 20 | NULL | (1,10,20) | t
INSERT 0 1

INSERT INTO t VALUES (1, 11), (2, 20), (3, 30) ON CONFLICT (id) DO UPDATE SET v = excluded.v RETURNING id, old.v, new.v, old.id IS NULL AS inserted;
---
id | v | v | inserted
1 | 10 | 11 | f
2 | NULL | 20 | t
3 | NULL | 30 | t
INSERT 0 3

INSERT INTO t VALUES (1, 0), (4, 40) ON CONFLICT DO NOTHING RETURNING old, new;
---
old | new
NULL | (4,40,80)
INSERT 0 1

UPDATE t SET v = v + 1 WHERE id = 1 RETURNING old.v, new.v, v, new.twice - old.twice AS more, to_jsonb(old), pg_typeof(new);
---
v | v | v | more | to_jsonb | pg_typeof
11 | 12 | 12 | 2 | {"v": 11, "id": 1, "twice": 22} | t
UPDATE 1

UPDATE t SET id = 5 FROM (VALUES (4, 'x')) s(k, w) WHERE id = k RETURNING WITH (OLD AS o, NEW AS n) o.id, n.id, w, *, (SELECT max(x) FROM (VALUES (o.id), (n.id)) u(x));
---
id | id | w | id | v | twice | k | w | max
4 | 5 | x | 5 | 40 | 80 | 4 | x | 5
UPDATE 1

DELETE FROM t WHERE id = 5 RETURNING old.*, new.*, new, t.*;
---
id | v | twice | id | v | twice | new | id | v | twice
5 | 40 | 80 | NULL | NULL | NULL | NULL | 5 | 40 | 80
DELETE 1

UPDATE t SET v = v WHERE id = 1 RETURNING WITH (OLD AS new) new.v;
---
v
12
UPDATE 1

UPDATE t SET v = v RETURNING WITH (OLD AS o) old.v;
---
42P01 missing FROM-clause entry for table "old"

UPDATE t SET v = v RETURNING WITH (OLD AS t) v;
---
42712 table name "t" specified more than once

UPDATE t SET v = v RETURNING WITH (OLD AS a, NEW AS a) v;
---
42712 table name "a" specified more than once

UPDATE t SET v = v RETURNING WITH (OLD AS a, OLD AS b) v;
---
42601 OLD cannot be specified multiple times

UPDATE t SET v = old.v;
---
42P01 missing FROM-clause entry for table "old"

UPDATE t SET v = v RETURNING old.nothing;
---
42703 column old.nothing does not exist

WITH changed AS (UPDATE t SET v = v + 100 RETURNING old.v AS before, new.v AS after) SELECT sum(before), sum(after), round(stddev(before)::numeric) FROM changed;
---
sum | sum | round
62 | 362 | 9
SELECT 1

WITH merged AS (MERGE INTO t USING (VALUES (1, 1), (2, NULL), (6, 6)) s(k, w) ON id = k WHEN MATCHED AND w IS NULL THEN DELETE WHEN MATCHED THEN UPDATE SET v = w WHEN NOT MATCHED THEN INSERT VALUES (k, w) WHEN NOT MATCHED BY SOURCE THEN UPDATE SET v = 0 RETURNING merge_action(), k, id, old AS o, new.v, (SELECT lower(merge_action())) AS inner_action) SELECT * FROM merged ORDER BY id;
---
merge_action | k | id | o | v | inner_action
UPDATE | 1 | 1 | (1,112,224) | 1 | update
DELETE | 2 | 2 | (2,120,240) | NULL | delete
UPDATE | NULL | 3 | (3,130,260) | 0 | update
INSERT | 6 | 6 | NULL | 6 | insert
SELECT 4

MERGE INTO t USING (VALUES (1)) s(k) ON id = k WHEN MATCHED THEN UPDATE SET v = 2 RETURNING merge_action(), *;
---
merge_action | k | id | v | twice
UPDATE | 1 | 1 | 2 | 4
MERGE 1

SELECT merge_action();
---
42601 MERGE_ACTION() can only be used in the RETURNING list of a MERGE command

UPDATE t SET v = 1 RETURNING merge_action();
---
42601 MERGE_ACTION() can only be used in the RETURNING list of a MERGE command

MERGE INTO t USING (VALUES (1)) s(k) ON id = k WHEN MATCHED AND merge_action() = 'UPDATE' THEN DELETE;
---
42601 MERGE_ACTION() can only be used in the RETURNING list of a MERGE command

# Through views, and without a primary key.
CREATE VIEW shown AS SELECT id, v AS value, coalesce(v, 0) + 1 AS next, 'k' AS constant FROM t;
---
CREATE VIEW

INSERT INTO shown VALUES (7, 7) RETURNING old.*, new.*, old;
---
id | value | next | constant | id | value | next | constant | old
NULL | NULL | NULL | NULL | 7 | 7 | 8 | k | NULL
INSERT 0 1

UPDATE shown SET value = 8 WHERE id = 7 RETURNING old.next, new.next, old;
---
next | next | old
8 | 9 | (7,7,8,k)
UPDATE 1

DELETE FROM shown WHERE id = 7 RETURNING old.constant, new.constant, new;
---
constant | constant | new
k | NULL | NULL
DELETE 1

CREATE TABLE loose (a int);
---
CREATE TABLE

INSERT INTO loose VALUES (NULL) RETURNING old, new;
---
old | new
NULL | ()
INSERT 0 1

INSERT INTO loose SELECT generate_series(1, 2500);
---
INSERT 0 2500

WITH changed AS (UPDATE loose SET a = a + 1 RETURNING new.a - old.a AS step) SELECT sum(step), count(*) FROM changed;
---
sum | count
2500 | 2501
SELECT 1

# Tables, columns and variables of these names win.
CREATE TABLE new (id int PRIMARY KEY, old int);
---
CREATE TABLE

INSERT INTO new VALUES (1, 5) RETURNING old, new.old, old.old;
---
old | old | old
5 | 5 | NULL
INSERT 0 1

UPDATE t AS old SET v = 3 WHERE id = 1 RETURNING old.v, new.v;
---
v | v
3 | 3
UPDATE 1

DELETE FROM new RETURNING new.id;
---
id
1
DELETE 1

CREATE FUNCTION noted() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO loose VALUES (0) RETURNING NEW.v + OLD.v INTO NEW.v; RETURN NEW; END $$;
---
CREATE FUNCTION

CREATE TRIGGER noting BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION noted();
---
CREATE TRIGGER

UPDATE t SET v = 4 WHERE id = 1 RETURNING old.v, new.v;
---
v | v
3 | 7
UPDATE 1

DROP TRIGGER noting ON t;
---
DROP TRIGGER

CREATE FUNCTION bump(key int) RETURNS int LANGUAGE sql BEGIN ATOMIC UPDATE t SET v = 50 WHERE id = key RETURNING WITH (NEW AS n) n.twice - old.twice; END;
---
CREATE FUNCTION

ALTER TABLE t RENAME twice TO double;
---
ALTER TABLE

SELECT bump(1);
---
bump
86
SELECT 1

# PostgreSQL differs: in its line breaks.
SELECT pg_get_function_sqlbody('bump'::regproc);
---
pg_get_function_sqlbody
BEGIN ATOMIC
 UPDATE t SET v = 50
   WHERE (t.id = bump.key)
   RETURNING WITH (NEW AS n) (n.double - old.double);
END
SELECT 1

# Both rows need the right to read.
CREATE ROLE writer LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

GRANT UPDATE, SELECT (id) ON t TO writer;
---
GRANT

-- session writer
UPDATE t SET v = 1 WHERE id = 1 RETURNING old.id, new.id;
---
id | id
1 | 1
UPDATE 1

-- session writer
UPDATE t SET v = 1 RETURNING old.v;
---
42501 permission denied for table t

-- session writer
UPDATE t SET v = 1 RETURNING new;
---
42501 permission denied for table t

# Policies hide old rows as they hide others.
CREATE TABLE notes (id int PRIMARY KEY, owner text, secret text);
---
CREATE TABLE

INSERT INTO notes VALUES (1, 'writer', 'mine'), (2, 'other', 'hidden');
---
INSERT 0 2

ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

CREATE POLICY reading ON notes FOR SELECT USING (owner = 'writer');
---
CREATE POLICY

CREATE POLICY adding ON notes FOR INSERT WITH CHECK (true);
---
CREATE POLICY

CREATE POLICY changing ON notes FOR UPDATE USING (true);
---
CREATE POLICY

CREATE POLICY removing ON notes FOR DELETE USING (true);
---
CREATE POLICY

GRANT ALL ON notes TO writer;
---
GRANT

-- session writer
UPDATE notes SET owner = 'writer' RETURNING old.secret;
---
secret
mine
UPDATE 1

-- session writer
UPDATE notes SET owner = 'writer' RETURNING (SELECT to_jsonb(old));
---
to_jsonb
{"id": 1, "owner": "writer", "secret": "mine"}
UPDATE 1

-- session writer
INSERT INTO notes VALUES (2, 'writer', '') ON CONFLICT ON CONSTRAINT notes_pkey DO UPDATE SET owner = 'writer' RETURNING old.secret;
---
42501 new row violates row-level security policy (USING expression) for table "notes"

-- session writer
MERGE INTO notes USING (VALUES (1)) s(k) ON true WHEN MATCHED THEN UPDATE SET owner = 'writer' RETURNING old.secret;
---
secret
mine
MERGE 1

-- session writer
DELETE FROM notes RETURNING old;
---
old
(1,writer,mine)
DELETE 1

CREATE VIEW ids AS SELECT id FROM notes;
---
CREATE VIEW

CREATE FUNCTION kept() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN coalesce(NEW, OLD); END';
---
CREATE FUNCTION

CREATE TRIGGER keeping INSTEAD OF UPDATE OR DELETE ON ids FOR EACH ROW EXECUTE FUNCTION kept();
---
CREATE TRIGGER

UPDATE ids SET id = 5 RETURNING old.*, new.*;
---
id | id
2 | 5
UPDATE 1

DELETE FROM ids RETURNING old, new;
---
old | new
(2) | NULL
DELETE 1

GRANT pg_read_all_data, pg_monitor TO writer;
---
GRANT ROLE

-- session writer
SELECT count(*) FROM notes;
---
count
0
SELECT 1

ANALYZE notes;
---
ANALYZE

-- session writer
SELECT count(*) FROM pg_stats WHERE tablename = 'notes';
---
count
0
SELECT 1

# Both rows have system columns.
CREATE TABLE placed (a INT); INSERT INTO placed VALUES (1) RETURNING old.tableoid, new.tableoid::regclass, tableoid::regclass, old.ctid, new.ctid = ctid AS same;
---
CREATE TABLE
tableoid | tableoid | tableoid | ctid | same
NULL | placed | placed | NULL | t
INSERT 0 1

DELETE FROM placed RETURNING old.tableoid::regclass, new.tableoid;
---
tableoid | tableoid
placed | NULL
DELETE 1
