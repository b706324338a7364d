# PostgreSQL's options for storage are checked and kept, and have no effect.
CREATE UNLOGGED TABLE t (id INT PRIMARY KEY WITH (fillfactor = 80), a TEXT COMPRESSION pglz, compression INT NOT NULL, v VARCHAR(9),
   CONSTRAINT u UNIQUE (compression) WITH (fillfactor = '70', deduplicate_items = off) USING INDEX TABLESPACE pg_default)
   USING heap WITH (FillFactor = 50, autovacuum_enabled, toast.vacuum_truncate = false, oids = false) TABLESPACE pg_default;
---
CREATE TABLE

CREATE UNIQUE INDEX i ON t (a text_pattern_ops DESC, id int4_ops, v pg_catalog.varchar_pattern_ops) NULLS NOT DISTINCT
   WITH (fillfactor = 90) TABLESPACE pg_default WHERE id > 0;
---
CREATE INDEX

CREATE INDEX h ON t USING hash (a) WITH (fillfactor = 60);
---
CREATE INDEX

CREATE MATERIALIZED VIEW m WITH (autovacuum_analyze_scale_factor = 0.05) AS SELECT 1 AS one;
---
SELECT 1

CREATE TABLE c WITH (fillfactor = 10) AS SELECT 1 AS one;
---
SELECT 1

ALTER TABLE t SET (fillfactor = 60, parallel_workers = 2), RESET (autovacuum_enabled), ALTER a SET STATISTICS 500,
   ALTER a SET STORAGE EXTERNAL, ALTER v SET COMPRESSION pglz, ALTER id SET (n_distinct = -0.5), CLUSTER ON u,
   REPLICA IDENTITY USING INDEX u, SET TABLESPACE pg_default, SET WITHOUT OIDS, ENABLE TRIGGER ALL;
---
ALTER TABLE

ALTER INDEX i SET (fillfactor = 30, deduplicate_items = on);
---
ALTER INDEX

ALTER INDEX t_pkey RESET (fillfactor);
---
ALTER INDEX

ALTER MATERIALIZED VIEW m SET (fillfactor = 20), ALTER one SET STATISTICS 5;
---
ALTER MATERIALIZED VIEW

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE UNLOGGED TABLE t (
    id integer NOT NULL,
    a text,
    compression integer NOT NULL,
    v character varying(9),
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT u UNIQUE (compression) WITH (fillfactor='70', deduplicate_items=off)
) WITH (toast.vacuum_truncate='false', fillfactor='60', parallel_workers='2');
CREATE UNIQUE INDEX i ON t (a text_pattern_ops DESC, id, v varchar_pattern_ops) NULLS NOT DISTINCT WITH (fillfactor='30', deduplicate_items='on') WHERE id > 0;
CREATE INDEX h ON t USING HASH (a) WITH (buckets = 8, fillfactor='60');
ALTER TABLE t ALTER id SET (n_distinct='-0.5'), ALTER a SET STATISTICS 500, ALTER a SET STORAGE external, ALTER a SET COMPRESSION pglz, ALTER v SET COMPRESSION pglz, CLUSTER ON u, REPLICA IDENTITY USING INDEX u
SHOW

SELECT pg_get_indexdef('i'::regclass), pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'u';
---
pg_get_indexdef | pg_get_constraintdef
CREATE UNIQUE INDEX i ON public.t USING btree (a text_pattern_ops DESC, id, v varchar_pattern_ops) NULLS NOT DISTINCT WITH (fillfactor='30', deduplicate_items='on') WHERE (id > 0) | UNIQUE (compression)
SELECT 1

# Bad ones are refused as in PostgreSQL.
CREATE TABLE bad (a INT) WITH (fillfactor = 5);
---
22023 value 5 out of bounds for option "fillfactor"
detail: Valid values are between "10" and "100".

CREATE TABLE bad (a INT) WITH (fillfactor = 'x');
---
22023 invalid value for integer option "fillfactor": x

CREATE TABLE bad (a INT) WITH (fillfactor = 50, fillfactor = 60);
---
22023 parameter "fillfactor" specified more than once

CREATE TABLE bad (a INT) WITH (heap.fillfactor = 50);
---
22023 unrecognized parameter namespace "heap"

CREATE TABLE bad (a INT) WITH (oids);
---
0A000 tables declared WITH OIDS are not supported

CREATE TABLE bad (a INT) TABLESPACE fast;
---
42704 tablespace "fast" does not exist

CREATE TABLE bad (a INT UNIQUE WITH (autovacuum_enabled));
---
22023 unrecognized parameter "autovacuum_enabled"

CREATE TABLE bad (a INT COMPRESSION pglz);
---
0A000 column data type integer does not support compression

ALTER TABLE t SET (autovacuum_enabled = 7);
---
22023 invalid value for boolean option "autovacuum_enabled": 7

ALTER TABLE t RESET (fillfactor = 50);
---
42601 RESET must not include values for parameters

ALTER TABLE t ALTER id SET STORAGE MAIN;
---
0A000 column data type integer can only have storage PLAIN

ALTER TABLE t ALTER id SET STATISTICS -2;
---
22023 statistics target -2 is too low

ALTER TABLE t REPLICA IDENTITY USING INDEX h;
---
42809 cannot use non-unique index "h" as replica identity

CREATE INDEX ON t (id text_pattern_ops);
---
42804 operator class "text_pattern_ops" does not accept data type integer

CREATE INDEX ON t (id best_ops);
---
42704 operator class "best_ops" does not exist for access method "btree"

ALTER TABLE t ALTER v TYPE INT USING 1;
---
42804 operator class "varchar_pattern_ops" does not accept data type integer

EXPLAIN (WAL) SELECT 1;
---
22023 EXPLAIN option WAL requires ANALYZE

EXPLAIN (COLOURS) SELECT 1;
---
42601 unrecognized EXPLAIN option "colours"

# No logged table refers to an unlogged one.
CREATE TABLE child (id INT REFERENCES t);
---
42P16 constraints on permanent tables may reference only permanent tables

ALTER TABLE t SET LOGGED; CREATE TABLE child (id INT REFERENCES t);
---
ALTER TABLE
CREATE TABLE

ALTER TABLE t SET UNLOGGED;
---
42P16 could not change table "t" to unlogged because it references logged table "child"

CREATE TEMP TABLE bad (id INT REFERENCES t);
---
42P16 constraints on temporary tables may reference only temporary tables

# SELECT INTO is CREATE TABLE AS.
SELECT 1 AS a INTO TEMP scratch UNION SELECT 2;
---
SELECT 2

WITH w AS (SELECT a + 1 AS b FROM scratch) SELECT b INTO UNLOGGED TABLE kept FROM w ORDER BY b LIMIT 1;
---
SELECT 1

SELECT * FROM kept;
---
b
2
SELECT 1

SELECT * FROM (SELECT 1 INTO bad) s;
---
0A000 SELECT INTO is not supported here

ANALYZE scratch;
---
ANALYZE

CREATE UNLOGGED SEQUENCE s; ALTER SEQUENCE s SET LOGGED;
---
CREATE SEQUENCE
ALTER SEQUENCE

# Nothing can be created in pg_catalog.
CREATE TABLE pg_catalog.mine (a INT);
---
42501 schema "pg_catalog" has virtual tables only: nothing can be made or changed in it
hint: Use schema "public".
