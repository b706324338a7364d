# A name that only other databases have for a type is free.
CREATE TYPE vector AS (x int, y int);
---
CREATE TYPE

CREATE TABLE t (id int PRIMARY KEY, v vector);
---
CREATE TABLE

INSERT INTO t VALUES (1, '(1,2)'::vector);
---
INSERT 0 1

INSERT INTO t VALUES (1, (3, 4)) ON CONFLICT (id) DO UPDATE SET (id, v) = ROW(excluded.*) WHERE t.* IS DISTINCT FROM excluded.* RETURNING t;
---
t
(1,"(3,4)")
INSERT 0 1

CREATE VIEW ids AS SELECT (t).id, (t).v.y FROM t;
---
CREATE VIEW

ALTER TABLE t RENAME COLUMN id TO key;
---
ALTER TABLE

SELECT * FROM ids;
---
id | y
1 | 4
SELECT 1

ALTER TABLE t ADD CHECK (t IS NOT NULL);
---
0A000 the definition of a table cannot use its whole row
hint: Name the columns, as in ROW(a, b).

CREATE INDEX ON t ((t.*));
---
42703 column "*" does not exist

CREATE POLICY p ON t USING (t IS NOT NULL);
---
0A000 the definition of a table cannot use its whole row
hint: Name the columns, as in ROW(a, b).

MERGE INTO t USING (VALUES (1), (2)) s(i) ON key = i WHEN MATCHED THEN UPDATE SET v.y = 0 WHEN NOT MATCHED THEN INSERT (key, v.x) VALUES (i, 9);
---
MERGE 2

SELECT * FROM t ORDER BY key;
---
key | v
1 | (3,0)
2 | (9,)
SELECT 2

CREATE TABLE regclass (a int);
---
CREATE TABLE

CREATE TABLE macaddr (a int);
---
CREATE TABLE

SELECT 't'::regclass, '08002b010203'::macaddr, '(1)'::public.macaddr;
---
regclass | macaddr | macaddr
t | 08:00:2b:01:02:03 | (1)
SELECT 1

SELECT '(1,2)'::vector(2);
---
42601 type modifier is not allowed for type "vector"

# A field that a stored text takes cannot be renamed.
CREATE FUNCTION length_of(v vector) RETURNS int RETURN v.x;
---
CREATE FUNCTION

CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
---
CREATE FUNCTION

CREATE TRIGGER high BEFORE INSERT ON t FOR EACH ROW WHEN ((new.v).y > 5) EXECUTE FUNCTION nothing();
---
CREATE TRIGGER

DROP VIEW ids;
---
DROP VIEW

ALTER TYPE vector RENAME ATTRIBUTE x TO w;
---
ALTER TYPE

ALTER TYPE vector RENAME ATTRIBUTE y TO h;
---
ALTER TYPE

ALTER TYPE vector ADD ATTRIBUTE z int;
---
ALTER TYPE

CREATE VIEW keys AS SELECT (x).key FROM (SELECT t FROM t) s(x);
---
CREATE VIEW

ALTER TABLE t RENAME COLUMN key TO id;
---
ALTER TABLE

ALTER TABLE t ADD COLUMN more int;
---
ALTER TABLE

SELECT key, length_of((7, 8, 9)) FROM keys ORDER BY key;
---
key | length_of
1 | 7
2 | 7
SELECT 2
