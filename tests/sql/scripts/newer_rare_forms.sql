CREATE TABLE t (id INT PRIMARY KEY, k TEXT, n INT, d DATE, z TIMESTAMPTZ);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'b', 1, 'infinity', '-infinity'), (2, 'a', NULL, '2020-01-01', '2020-01-01Z'), (3, 'b', 1, NULL, NULL);
---
INSERT 0 3

# Fields of infinite times.
# Executors differ: a query that DuckDB streams cannot run again.
SELECT extract(year FROM d) AS y, extract(month FROM d) AS m, extract(epoch FROM z) * 2 AS e FROM t ORDER BY id;
---
y | m | e
Infinity | NULL | -Infinity
2020 | 1 | 3155673600.000000
NULL | NULL | NULL
SELECT 3

SELECT max(extract(julian FROM d)) FROM t;
---
max
Infinity
SELECT 1

CREATE VIEW years AS SELECT id, extract(year FROM z) AS y FROM t;
---
CREATE VIEW

SELECT min(y), max(y) FROM years;
---
min | max
-Infinity | 2020
SELECT 1

# PostgreSQL differs: it lacks this setting.
SET wide_numerics = on;
---
SET

SELECT * FROM years ORDER BY id;
---
id | y
1 | -Infinity
2 | 2020
3 | NULL
SELECT 3

# Objects of distinct members.
SELECT json_object_agg(DISTINCT k, n ORDER BY k), jsonb_object_agg(DISTINCT k, id) FILTER (WHERE n = 1), json_object_agg_unique_strict(DISTINCT k, n) FROM t;
---
json_object_agg | jsonb_object_agg | json_object_agg_unique_strict
{ "a" : null, "b" : 1 } | {"b": 3} | { "b" : 1 }
SELECT 1

SELECT jsonb_object_agg(DISTINCT k, n) FROM t WHERE id > 5;
---
jsonb_object_agg
NULL
SELECT 1

# Patterns.
SELECT '-5_~' ~ '^[[.hyphen.]][[.zero.]-[.nine.]][[=underscore=]][[.tilde.]]$' AS a, '@.' ~ '[[.commercial-at.]][[...]]' AS b;
---
a | b
t | t
SELECT 1

SELECT 'a' ~ '[[.dash.]]';
---
2201B invalid regular expression: invalid collating element

SELECT 'a%'::bytea LIKE 'a#%' ESCAPE '#'::bytea AS a, 'ab'::bytea LIKE 'a#%' ESCAPE '#'::bytea AS b, "like"('ab'::bytea, 'a_');
---
a | b | like
t | f | t
SELECT 1

# Counts of lexemes.
SELECT * FROM ts_stat($$VALUES ('a:1A,2 b:3'::tsvector), ('a'), (NULL)$$) ORDER BY word;
---
word | ndoc | nentry
a | 2 | 3
b | 1 | 1
SELECT 2

SELECT * FROM ts_stat($$VALUES ('a:1A,2 b:3'::tsvector), ('a')$$, 'ab');
---
word | ndoc | nentry
a | 1 | 1
SELECT 1

SELECT * FROM ts_stat('SELECT 1');
---
22023 ts_stat query must return one tsvector column

# Operators of extensions.
CREATE EXTENSION btree_gist;
---
CREATE EXTENSION

SELECT id <-> 5 AS a, 2.5::float8 <-> id AS b, d <-> '2020-02-01' AS c, z <-> '2020-01-02 01:00Z' AS d, interval '1 day' <-> '25 h' AS e FROM t WHERE id = 2;
---
a | b | c | d | e
3 | 0.5 | 31 | 1 day 01:00:00 | -1 days +25:00:00
SELECT 1

SELECT -2147483647 <-> 5;
---
22003 integer out of range

CREATE EXTENSION ltree;
---
CREATE EXTENSION

SELECT p ^@> 'a' AS a, p ^<@ 'a' AS b, p ^~ '*.b' AS c, p ^@ 'b' AS d, p ^? '{a.*}' AS e FROM text2ltree('a.b') p;
---
a | b | c | d | e
f | t | t | t | t
SELECT 1

# A table of a prepared query.
PREPARE q (INT) AS SELECT id, n FROM t WHERE id > $1;
---
PREPARE

CREATE TABLE u (a) AS EXECUTE q(1);
---
SELECT 2

# PostgreSQL differs: its tag is SELECT 0.
CREATE TABLE empty AS EXECUTE q(0) WITH NO DATA;
---
CREATE TABLE AS

PREPARE w AS DELETE FROM t RETURNING id;
---
PREPARE

CREATE TABLE deleted AS EXECUTE w;
---
42809 prepared statement is not a SELECT

# An index becomes a deferrable key.
CREATE UNIQUE INDEX by_a ON u (a);
---
CREATE INDEX

ALTER TABLE u ADD UNIQUE USING INDEX by_a INITIALLY DEFERRED;
---
ALTER TABLE

BEGIN;
---
BEGIN

INSERT INTO u VALUES (2);
---
INSERT 0 1

COMMIT;
---
23505 duplicate key value violates unique constraint "by_a"
detail: Key (a)=(2) already exists.

CREATE UNIQUE INDEX by_n ON u (n);
---
CREATE INDEX

ALTER TABLE u ADD CONSTRAINT u_key PRIMARY KEY USING INDEX by_n DEFERRABLE;
---
23502 column "n" of relation "u" contains null values

UPDATE u SET n = a;
---
UPDATE 2

ALTER TABLE u ADD CONSTRAINT u_key PRIMARY KEY USING INDEX by_n DEFERRABLE;
---
notice: 00000 ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index "by_n" to "u_key"
ALTER TABLE

INSERT INTO u VALUES (9, 2);
---
23505 duplicate key value violates unique constraint "u_key"
detail: Key (n)=(2) already exists.

SELECT indexrelid::regclass::text AS name, indisprimary, indimmediate FROM pg_index WHERE indrelid = 'u'::regclass ORDER BY 1;
---
name | indisprimary | indimmediate
by_a | f | f
u_key | t | f
SELECT 2

# A default that does not fit fails only when it is used.
CREATE TABLE unfit (a BIT(2) DEFAULT '111', b VARCHAR(2)[] DEFAULT '{abc}');
---
CREATE TABLE

INSERT INTO unfit VALUES ('11', '{ab}');
---
INSERT 0 1

INSERT INTO unfit (a) VALUES ('11');
---
22001 value too long for type character varying(2)

INSERT INTO unfit (b) VALUES ('{}');
---
22026 bit string length 3 does not match type bit(2)

# Locales.
SET lc_monetary = 'C.UTF-8';
---
SET

SET lc_time = 'POSIX';
---
SET

CREATE DATABASE refreshed;
---
CREATE DATABASE

ALTER DATABASE refreshed REFRESH COLLATION VERSION;
---
ALTER DATABASE
