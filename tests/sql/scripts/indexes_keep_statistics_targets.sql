# The expressions of an index keep their statistics targets, which have no effect.
CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE TABLE app.t (a int PRIMARY KEY, b text, c int, EXCLUDE ((c + 1) WITH =));
---
CREATE TABLE

CREATE INDEX mixed ON app.t (a, lower(b), (a + c)) INCLUDE (c);
---
CREATE INDEX

ALTER INDEX app.mixed ALTER COLUMN 2 SET STATISTICS 1000;
---
ALTER INDEX

ALTER INDEX app.mixed ALTER 3 SET STATISTICS 20000;
---
warning: 22023 lowering statistics target to 10000
ALTER INDEX

ALTER INDEX app.t_expr_excl ALTER 1 SET STATISTICS 0;
---
ALTER INDEX

REINDEX INDEX app.mixed;
---
REINDEX

SELECT attnum, attstattarget FROM pg_attribute WHERE attrelid = 'app.mixed'::regclass ORDER BY 1;
---
attnum | attstattarget
1 | -1
2 | 1000
3 | 10000
4 | -1
SELECT 4

CREATE MATERIALIZED VIEW m AS SELECT 1 AS a;
---
SELECT 1

CREATE INDEX ON m ((a + 1));
---
CREATE INDEX

ALTER INDEX m_expr_idx ALTER 1 SET STATISTICS 5;
---
ALTER INDEX

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
schema | app | app | CREATE SCHEMA app
table | app | t | CREATE TABLE app.t (
    a integer NOT NULL,
    b text,
    c integer,
    CONSTRAINT t_pkey PRIMARY KEY (a),
    CONSTRAINT t_expr_excl EXCLUDE USING btree ((c + 1) WITH =)
);
CREATE INDEX mixed ON app.t (a, (lower(b)), (a + c)) INCLUDE (c);
ALTER INDEX app.t_expr_excl ALTER 1 SET STATISTICS 0;
ALTER INDEX app.mixed ALTER 2 SET STATISTICS 1000, ALTER 3 SET STATISTICS 10000
view | public | m | CREATE MATERIALIZED VIEW m (a) AS SELECT 1 AS a WITH NO DATA
view | public | m | CREATE INDEX m_expr_idx ON m ((a + 1))
view | public | m | ALTER INDEX m_expr_idx ALTER 1 SET STATISTICS 5
validation | public | m | REFRESH MATERIALIZED VIEW m
SHOW

CREATE TABLE u (LIKE app.t INCLUDING ALL);
---
CREATE TABLE

SELECT max(attstattarget) FROM pg_attribute JOIN pg_index ON indexrelid = attrelid WHERE indrelid = 'u'::regclass;
---
max
-1
SELECT 1

ALTER INDEX app.mixed ALTER 3 SET STATISTICS -1;
---
ALTER INDEX

SELECT attnum, attstattarget FROM pg_attribute WHERE attrelid = 'app.mixed'::regclass ORDER BY 1;
---
attnum | attstattarget
1 | -1
2 | 1000
3 | -1
4 | -1
SELECT 4

ALTER INDEX app.mixed ALTER 2 SET STATISTICS -2;
---
22023 statistics target -2 is too low

ALTER INDEX app.mixed ALTER 0 SET STATISTICS 1;
---
22023 column number must be in range from 1 to 32767

ALTER INDEX app.mixed ALTER 1 SET STATISTICS 1;
---
0A000 cannot alter statistics on non-expression column "a" of index "mixed"

ALTER INDEX app.mixed ALTER 4 SET STATISTICS 1;
---
0A000 cannot alter statistics on included column "c" of index "mixed"

ALTER INDEX app.mixed ALTER 5 SET STATISTICS 1;
---
42703 column number 5 of relation "mixed" does not exist
