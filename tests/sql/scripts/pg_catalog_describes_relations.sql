# Tools for PostgreSQL read its catalogue.

CREATE TABLE ab (a INT PRIMARY KEY, b VARCHAR(5) NOT NULL DEFAULT 'x', c NUMERIC(8,2), CHECK (a > 0));
---
CREATE TABLE

CREATE UNIQUE INDEX ab_b ON ab (b);
---
CREATE INDEX

CREATE VIEW w AS SELECT a FROM ab;
---
CREATE VIEW

CREATE SEQUENCE s START 5;
---
CREATE SEQUENCE

SELECT last_value, is_called FROM s;
---
last_value | is_called
5 | f
SELECT 1

SELECT nextval('s');
---
nextval
5
SELECT 1

SELECT * FROM s;
---
last_value | log_cnt | is_called
5 | 0 | t
SELECT 1

CREATE VIEW v AS SELECT last_value FROM s;
---
0A000 a view cannot read a sequence

SELECT foo FROM s;
---
42703 column "foo" does not exist

INSERT INTO s VALUES (1);
---
42809 "s" is a sequence, not a table

UPDATE s SET last_value = 5;
---
42809 "s" is a sequence, not a table

DELETE FROM s;
---
42809 "s" is a sequence, not a table

TRUNCATE s;
---
42809 "s" is a sequence, not a table

SELECT n.nspname, c.relname, c.relkind, c.relnatts FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = 'public' ORDER BY 2;
---
nspname | relname | relkind | relnatts
public | ab | r | 3
public | ab_b | i | 1
public | ab_pkey | i | 1
public | s | S | 3
public | w | v | 1
SELECT 5

SELECT a.attname, a.attnum, t.typname, a.atttypmod, a.attnotnull, a.atthasdef FROM pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid WHERE a.attrelid = 'ab'::regclass ORDER BY 2;
---
attname | attnum | typname | atttypmod | attnotnull | atthasdef
a | 1 | int4 | -1 | t | f
b | 2 | varchar | 9 | t | t
c | 3 | numeric | 524294 | f | f
SELECT 3

SELECT i.indisprimary, i.indisunique, i.indexrelid = 'ab_b'::regclass FROM pg_index i WHERE indrelid = 'public.ab'::regclass::oid;
---
indisprimary | indisunique | ?column?
t | t | f
f | t | t
SELECT 2

SELECT * FROM pg_tables;
---
schemaname | tablename | tableowner | tablespace | hasindexes | hasrules | hastriggers | rowsecurity
public | ab | root | NULL | t | f | f | f
SELECT 1

SELECT * FROM pg_indexes;
---
schemaname | tablename | indexname | tablespace | indexdef
public | ab | ab_pkey | NULL | CREATE UNIQUE INDEX ab_pkey ON public.ab USING btree (a)
public | ab | ab_b | NULL | CREATE UNIQUE INDEX ab_b ON public.ab USING btree (b)
SELECT 2

SELECT * FROM pg_views;
---
schemaname | viewname | viewowner | definition
public | w | root |  SELECT ab.a
   FROM ab;
SELECT 1

SELECT * FROM pg_sequence;
---
seqrelid | seqtypid | seqstart | seqincrement | seqmax | seqmin | seqcache | seqcycle
16388 | 20 | 5 | 1 | 9223372036854775807 | 1 | 1 | f
SELECT 1

SET application_name = 'tool'; SELECT setting FROM pg_settings WHERE name = 'application_name';
---
SET
setting
tool
SELECT 1

SELECT datname FROM pg_database;
---
datname
defaultdb
SELECT 1

SELECT count(1) FROM pg_namespace WHERE nspname LIKE 'pg_temp_%';
---
count
0
SELECT 1

SELECT 'nix'::regclass;
---
42P01 relation "nix" does not exist

SELECT 'ab'::regclass::text, a::regclass FROM ab;
---
text | a
SELECT 0

SELECT * FROM pg_catalog.pg_nix;
---
42P01 relation "pg_catalog.pg_nix" does not exist
hint: did you mean "pg_index"?

DROP TABLE pg_catalog.pg_class;
---
42809 "pg_catalog.pg_class" is a virtual table: it can only be read

CREATE TABLE pg_type (typname TEXT);
---
CREATE TABLE

SELECT * FROM pg_type;
---
typname
SELECT 0

CREATE TEMP TABLE tt (a INT);
---
CREATE TABLE

SELECT table_name, table_type FROM information_schema.tables WHERE table_schema NOT IN ('pg_catalog', 'information_schema') ORDER BY 1;
---
table_name | table_type
ab | BASE TABLE
pg_type | BASE TABLE
tt | LOCAL TEMPORARY
w | VIEW
SELECT 4
