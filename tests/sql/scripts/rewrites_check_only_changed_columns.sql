# Rows that have passed a check keep their place when its function changes, also through a rewrite of other columns.
CREATE FUNCTION allowed(int) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT true';
CREATE TABLE t (id int PRIMARY KEY, a int CHECK (allowed(a)), b int);
INSERT INTO t VALUES (1, 2, 3);
CREATE OR REPLACE FUNCTION allowed(int) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT $1 > 10';
ALTER TABLE t DROP COLUMN id;
ALTER TABLE t ADD PRIMARY KEY (b), ALTER b TYPE text;
SELECT * FROM t;
---
CREATE FUNCTION
CREATE TABLE
INSERT 0 1
CREATE FUNCTION
ALTER TABLE
ALTER TABLE
a | b
2 | 3
SELECT 1

ALTER TABLE t DROP CONSTRAINT t_pkey, ALTER a TYPE int USING a + 1;
---
23514 check constraint "t_a_check" of relation "t" is violated by some row
