# tests/differential/partitions.sql has the answers that equal PostgreSQL's.
CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
---
CREATE TABLE

CREATE TABLE low PARTITION OF t FOR VALUES FROM (MINVALUE) TO (1000);
---
CREATE TABLE

CREATE TABLE high (n int, id int NOT NULL);
---
CREATE TABLE

ALTER TABLE t ATTACH PARTITION high FOR VALUES FROM (1000) TO (2000);
---
ALTER TABLE

CREATE INDEX ON t (n);
---
CREATE INDEX

INSERT INTO t SELECT g, g % 100 FROM generate_series(0, 1999) g;
---
INSERT 0 2000

ANALYZE t;
---
ANALYZE

EXPLAIN (COSTS OFF) SELECT n FROM t WHERE id = 1005;
---
QUERY PLAN
Index Scan using high_pkey on high t
  Index Cond: (id = 1005)
EXPLAIN

EXPLAIN (COSTS OFF) SELECT id FROM t ORDER BY id DESC LIMIT 2;
---
QUERY PLAN
Limit
  ->  Append
        ->  Index Scan Backward using high_pkey on high t
        ->  Index Scan Backward using low_pkey on low t
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (COSTS OFF) SELECT n FROM t ORDER BY n LIMIT 2;
---
QUERY PLAN
Limit
  ->  Merge Append
        Sort Key: n
        ->  Index Only Scan using low_n_idx on low t
        ->  Index Only Scan using high_n_idx on high t
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (COSTS OFF) SELECT n FROM (VALUES (1), (1001)) v (k) JOIN t ON id = k;
---
QUERY PLAN
Nested Loop
  ->  Values Scan on "*VALUES*" v
  ->  Append
        Partitions: of 2, those for each outer row; one is shown
        ->  Index Scan using high_pkey on high t
              Index Cond: (id = v.k)
EXPLAIN

UPDATE t SET id = id + 2000 WHERE id = 1;
---
23514 no partition of relation "t" found for row
detail: Partition key of the failing row contains (id) = (2001).

UPDATE t SET id = -id WHERE id = 1001 RETURNING tableoid::regclass, *;
---
tableoid | id | n
low | -1001 | 1
UPDATE 1

INSERT INTO low VALUES (1001, 0);
---
23514 new row for relation "low" violates partition constraint
detail: Failing row contains (1001, 0).

CREATE TABLE overlaps_low PARTITION OF t FOR VALUES FROM (5) TO (6);
---
42P17 partition "overlaps_low" would overlap partition "low"

SELECT xmin FROM t;
---
0A000 system column "xmin" is not supported for a partitioned table
hint: Name the partition, or count versions in a column of your own.

CREATE TABLE by_json (j jsonb) PARTITION BY HASH (j);
---
0A000 type jsonb is not supported in the key of hash partitions
detail: dsdb would put a row into another partition than PostgreSQL does.

CREATE FUNCTION parity(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 % 2';
---
CREATE FUNCTION

CREATE TABLE by_call (id int) PARTITION BY LIST (parity(id));
---
CREATE TABLE

CREATE OR REPLACE FUNCTION parity(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 0';
---
2BP01 cannot change function parity(integer) because partitioned table "by_call" depends on its results
hint: Drop the partitioned table, change the function, and create the partitioned table again.

# The older partitions are compiled apart from the newest.
DO $$ BEGIN FOR i IN 0..33 LOOP EXECUTE format('CREATE TABLE call_%s PARTITION OF by_call FOR VALUES IN (%s)', i, i); END LOOP; END $$;
---
DO

CREATE TABLE again PARTITION OF by_call FOR VALUES IN (3);
---
42P17 partition "again" would overlap partition "call_3"

CREATE TABLE again PARTITION OF by_call FOR VALUES IN (33);
---
42P17 partition "again" would overlap partition "call_33"
