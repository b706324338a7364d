# A key that only changes its spelling counts as updated, so CASCADE copies the spelling.
CREATE EXTENSION citext; CREATE TABLE city (name citext PRIMARY KEY, size numeric UNIQUE);
CREATE TABLE shop (city citext REFERENCES city ON UPDATE CASCADE, size numeric REFERENCES city (size) ON UPDATE CASCADE);
INSERT INTO city VALUES ('oslo', 1.0); INSERT INTO shop VALUES ('oslo', 1.0); UPDATE city SET name = 'Oslo', size = 1.00;
SELECT * FROM shop;
---
CREATE EXTENSION
CREATE TABLE
CREATE TABLE
INSERT 0 1
INSERT 0 1
UPDATE 1
city | size
Oslo | 1.00
SELECT 1

# The columns of a partition may have other numbers than those of its parent.
CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE q (old int, id int NOT NULL); ALTER TABLE q DROP old;
ALTER TABLE p ATTACH PARTITION q DEFAULT; CREATE TABLE child (id int REFERENCES p); INSERT INTO p VALUES (1); INSERT INTO child VALUES (1);
SELECT pg_describe_object('pg_class'::regclass, 'p'::regclass, 1);
---
CREATE TABLE
CREATE TABLE
ALTER TABLE
ALTER TABLE
CREATE TABLE
INSERT 0 1
INSERT 0 1
pg_describe_object
column id of table p
SELECT 1

DELETE FROM p;
---
23503 update or delete on table "q" violates foreign key constraint "child_id_fkey" on table "child"
detail: Key (id)=(1) is still referenced from table "child".

# The collation decides what a letter is, and what its cases are.
SELECT 'I' COLLATE "tr-x-icu" ILIKE 'i' AS turkish, 'É' COLLATE "C" ~* 'é' AS ascii, 'É' ~* 'é' AS unicode;
---
turkish | ascii | unicode
f | f | t
SELECT 1

# The operators of text_pattern_ops compare by code point.
SELECT s FROM unnest(ARRAY['a', 'B', 'c'] COLLATE "en-x-icu") s WHERE s ~<=~ 'a' ORDER BY 1 USING ~<~;
---
s
B
a
SELECT 2
