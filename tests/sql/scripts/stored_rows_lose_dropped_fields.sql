CREATE TYPE mood AS ENUM ('calm'); CREATE TYPE part AS (a int, b text, m mood, n mood, z int); CREATE TABLE holder (x int, p part, y int);
---
CREATE TYPE
CREATE TYPE
CREATE TABLE

CREATE TABLE t (id int PRIMARY KEY, p part UNIQUE, ps part[], h holder); CREATE INDEX ON t (((p).z)); CREATE TABLE child (p part REFERENCES t (p)) PARTITION BY LIST (((p).z)); CREATE TABLE rest PARTITION OF child DEFAULT;
---
CREATE TABLE
CREATE INDEX
CREATE TABLE
CREATE TABLE

INSERT INTO t SELECT n, p, array_fill(p, '{1}', '{0}'), (7, p, 8)::holder FROM generate_series(1, 2) n, LATERAL (SELECT (n, n, 'calm', NULL, 9)::part AS p) q; INSERT INTO t VALUES (3); INSERT INTO child SELECT p FROM t WHERE id = 1; ANALYZE;
---
INSERT 0 2
INSERT 0 1
INSERT 0 1
ANALYZE

CREATE VIEW v AS SELECT id, p, (p).z FROM t; CREATE MATERIALIZED VIEW kept AS SELECT p FROM child;
---
CREATE VIEW
SELECT 1

ALTER TYPE part DROP ATTRIBUTE a; SELECT * FROM t ORDER BY id; SELECT * FROM v, kept, child WHERE v.p = '(2,calm,,9)'::part;
---
ALTER TYPE
id | p | ps | h
1 | (1,calm,,9) | [0:0]={"(1,calm,,9)"} | (7,"(1,calm,,9)",8)
2 | (2,calm,,9) | [0:0]={"(2,calm,,9)"} | (7,"(2,calm,,9)",8)
3 | NULL | NULL | NULL
SELECT 3
id | p | z | p | p
2 | (2,calm,,9) | 9 | (1,calm,,9) | (1,calm,,9)
SELECT 1

# The values of a unique column would become equal.
ALTER TYPE part DROP ATTRIBUTE b;
---
23505 could not create unique index "t_p_key"
detail: Key (p)=((calm,,9)) is duplicated.

ALTER TYPE part DROP ATTRIBUTE z;
---
2BP01 cannot alter type "part" because "child" depends on it
detail: column "z" not found in data type part
hint: Drop the view, default, constraint or index first, and create it again afterwards.

BEGIN; DELETE FROM t WHERE id = 2; ALTER TYPE part DROP ATTRIBUTE b, ADD ATTRIBUTE b date; SELECT p FROM t WHERE (p).z = 9; ROLLBACK;
---
BEGIN
DELETE 1
ALTER TYPE
p
(calm,,9,)
SELECT 1
ROLLBACK

DROP TYPE mood CASCADE;
---
notice: 00000 drop cascades to 2 other objects
DETAIL:  drop cascades to column m of composite type part
drop cascades to column n of composite type part
DROP TYPE

ALTER TABLE holder DROP x, ADD w int; ALTER TABLE holder RENAME y TO last; ALTER TYPE part RENAME ATTRIBUTE b TO name; SELECT *, (h).last, (p).name FROM t ORDER BY id;
---
ALTER TABLE
ALTER TABLE
ALTER TYPE
id | p | ps | h | last | name
1 | (1,9) | [0:0]={"(1,9)"} | ("(1,9)",8,) | 8 | 1
2 | (2,9) | [0:0]={"(2,9)"} | ("(2,9)",8,) | 8 | 2
3 | NULL | NULL | NULL | NULL | NULL
SELECT 3

ALTER TABLE holder ALTER w TYPE text;
---
0A000 cannot alter table "holder" because column "t.h" uses its row type
hint: Create a new type, and convert the column with ALTER COLUMN ... USING.

ALTER TYPE part ALTER ATTRIBUTE name TYPE varchar;
---
0A000 cannot alter type "part" because column "child.p" uses it
hint: Create a new type, and convert the column with ALTER COLUMN ... USING.

DELETE FROM t;
---
23503 update or delete on table "t" violates foreign key constraint "child_p_fkey" on table "rest"
detail: Key (p)=((1,9)) is still referenced from table "rest".
