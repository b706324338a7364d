# A foreign key refers to the table that the path finds, although its own table has the same name.
CREATE SCHEMA app;
CREATE TABLE t (id INT PRIMARY KEY);
CREATE TABLE app.t (id INT PRIMARY KEY, parent INT REFERENCES t);
CREATE TABLE app.tree (id INT PRIMARY KEY, parent INT REFERENCES tree);
SELECT conrelid::regclass::text, confrelid::regclass::text FROM pg_constraint WHERE contype = 'f' ORDER BY 1;
---
CREATE SCHEMA
CREATE TABLE
CREATE TABLE
CREATE TABLE
conrelid | confrelid
app.t | t
app.tree | app.tree
SELECT 2

# The path finds a type, although the statement names its table with a schema.
CREATE TYPE app.state AS ENUM ('new');
CREATE TABLE orders (s app.state);
SET search_path = public, app;
CREATE INDEX ON public.orders (s) WHERE s = 'new'::state;
---
CREATE TYPE
CREATE TABLE
SET
CREATE INDEX

# A view of a temporary table is temporary, so it cannot be in another schema.
CREATE TEMP TABLE scratch (id INT);
CREATE VIEW public.v AS SELECT * FROM scratch;
---
42P16 cannot create temporary relation in non-temporary schema

# A table that COMMIT empties cannot be the parent of one that stays.
CREATE TEMP TABLE emptied (id INT PRIMARY KEY) ON COMMIT DELETE ROWS;
CREATE TEMP TABLE kept (id INT REFERENCES emptied);
---
0A000 unsupported ON COMMIT and foreign key combination
detail: COMMIT would empty "emptied", but not "kept".

# LIKE copies types and sequences that the path does not find.
CREATE TYPE public.mood AS ENUM ('calm');
CREATE SEQUENCE public.s;
CREATE TABLE public.model (m public.mood DEFAULT 'calm', many public.mood[], n INT DEFAULT nextval('public.s'));
SET search_path = app;
CREATE TABLE copied (LIKE public.model INCLUDING ALL);
INSERT INTO copied DEFAULT VALUES RETURNING *;
---
CREATE TYPE
CREATE SEQUENCE
CREATE TABLE
SET
CREATE TABLE
m | many | n
calm | NULL | 1
INSERT 0 1
