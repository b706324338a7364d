CREATE TYPE p AS (a int, b int);
CREATE TYPE other AS (a int);
CREATE TABLE u (a int, b int);
CREATE TABLE t (id int PRIMARY KEY, v p CHECK ((v).a > 0), o other, g int GENERATED ALWAYS AS ((v).a * 2) STORED);
CREATE INDEX by_a ON t (((v).a));
CREATE VIEW w AS SELECT a, of_other FROM (SELECT (v).a, (o).a AS of_other FROM t) s;
CREATE DOMAIN positive AS p CHECK ((VALUE).a > 0);
CREATE FUNCTION first(p) RETURNS int RETURN ($1).a;
CREATE FUNCTION second(r u) RETURNS int BEGIN ATOMIC SELECT r.b; END;
INSERT INTO t VALUES (1, (1, 2), ROW(3));
---
CREATE TYPE
CREATE TYPE
CREATE TABLE
CREATE TABLE
CREATE INDEX
CREATE VIEW
CREATE DOMAIN
CREATE FUNCTION
CREATE FUNCTION
INSERT 0 1

# Another field takes the old name, and that of another type stays.
ALTER TYPE p RENAME ATTRIBUTE a TO z;
ALTER TYPE p RENAME ATTRIBUTE b TO a;
ALTER TABLE u RENAME b TO c;
INSERT INTO t VALUES (2, (5, -6), ROW(7)) RETURNING g, first(v), second((8, 9)), v::positive;
SELECT * FROM w ORDER BY a;
SELECT pg_get_indexdef('by_a'::regclass);
---
ALTER TYPE
ALTER TYPE
ALTER TABLE
g | first | second | v
10 | 5 | 9 | (5,-6)
INSERT 0 1
a | of_other
1 | 3
5 | 7
SELECT 2
pg_get_indexdef
CREATE INDEX by_a ON public.t USING btree (((v).z))
SELECT 1

CREATE FUNCTION reset() RETURNS void BEGIN ATOMIC UPDATE t SET v.a = 0; END;
ALTER TYPE p RENAME ATTRIBUTE a TO y;
---
2BP01 cannot alter type "p" because "reset" depends on it
detail: cannot assign to field "a" of column "v" because there is no such column in data type p
hint: Drop it first, and create it again afterwards.
