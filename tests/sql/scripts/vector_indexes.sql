# Vector indexes give the nearest rows first, and as many as qualify.  Of so few rows they miss none.

CREATE EXTENSION vector;
---
CREATE EXTENSION

CREATE TABLE items (id INT PRIMARY KEY, kind TEXT, v vector(2));
---
CREATE TABLE

INSERT INTO items SELECT n, 'k' || n % 50, ARRAY[n, 100 - n] FROM generate_series(1, 100) AS s(n);
---
INSERT 0 100

INSERT INTO items VALUES (101, 'odd', NULL), (102, 'odd', '[0,0]'), (103, 'odd', '[-1,-3]');
---
INSERT 0 3

CREATE INDEX by_l2 ON items USING hnsw (v vector_l2_ops) WITH (m = 8, ef_construction = 32);
---
CREATE INDEX

CREATE INDEX by_angle ON items USING ivfflat (v public.vector_cosine_ops) WITH (lists = 4);
---
CREATE INDEX

CREATE INDEX by_product ON items USING hnsw (v vector_ip_ops) WHERE kind = 'k1';
---
CREATE INDEX

CREATE INDEX by_steps ON items USING hnsw ((v::halfvec(2)) halfvec_l1_ops);
---
CREATE INDEX

SELECT indexdef FROM pg_indexes WHERE indexname LIKE 'by%' ORDER BY indexname;
---
indexdef
CREATE INDEX by_angle ON public.items USING ivfflat (v vector_cosine_ops) WITH (lists='4')
CREATE INDEX by_l2 ON public.items USING hnsw (v vector_l2_ops) WITH (m='8', ef_construction='32')
CREATE INDEX by_product ON public.items USING hnsw (v vector_ip_ops) WHERE (kind = 'k1'::text)
CREATE INDEX by_steps ON public.items USING hnsw (((v)::halfvec(2)) halfvec_l1_ops)
SELECT 4

SELECT relname, amname, opcname, reloptions FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam JOIN pg_opclass o ON o.oid = indclass[0] WHERE relname LIKE 'by%' ORDER BY 1;
---
relname | amname | opcname | reloptions
by_angle | ivfflat | vector_cosine_ops | {lists=4}
by_l2 | hnsw | vector_l2_ops | {m=8,ef_construction=32}
by_product | hnsw | vector_ip_ops | NULL
by_steps | hnsw | halfvec_l1_ops | NULL
SELECT 4

EXPLAIN (COSTS OFF) SELECT id FROM items WHERE kind <> 'k7' ORDER BY v <-> '[7.2,93]' LIMIT 3;
---
QUERY PLAN
Limit
  ->  Sort
        Sort Key: (v <-> '[7.2,93]'::vector)
        ->  Limit
              ->  Index Scan using by_l2 on items
                    Filter: (kind <> 'k7'::text)
                    Order By: (v <-> '[7.2,93]'::vector)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SELECT id FROM items WHERE kind <> 'k7' ORDER BY v <-> '[7.2,93]' LIMIT 3;
---
id
8
6
9
SELECT 3

SELECT id, '[7,93.5]' <-> v AS distance FROM items ORDER BY distance LIMIT 2 OFFSET 1;
---
id | distance
6 | 1.118033988749895
8 | 1.8027756377319946
SELECT 2

SELECT id FROM items WHERE kind = 'k1' ORDER BY v <#> '[1,0]' LIMIT 5;
---
id
51
1
SELECT 2

EXPLAIN (COSTS OFF) SELECT id FROM items ORDER BY v::halfvec(2) <+> '[7.25,93]' LIMIT 2;
---
QUERY PLAN
Limit
  ->  Sort
        Sort Key: ((v)::halfvec(2) <+> '[7.25,93]'::halfvec)
        ->  Limit
              ->  Index Scan using by_steps on items
                    Order By: ((v)::halfvec(2) <+> '[7.25,93]'::halfvec)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SELECT id FROM items ORDER BY v::halfvec(2) <+> '[7.25,93]' LIMIT 2;
---
id
7
8
SELECT 2

# Rows without a distance come last.  pgvector's indexes leave them out.

SELECT id, v <=> '[1,3]' AS distance FROM items WHERE kind = 'odd' ORDER BY 2 LIMIT 5;
---
id | distance
103 | 2
102 | NaN
101 | NULL
SELECT 3

SELECT count(*) FROM (SELECT FROM items ORDER BY v <-> NULL LIMIT 4) AS some_rows;
---
count
4
SELECT 1

SELECT count(*) FROM (SELECT FROM items ORDER BY v <-> '[1,1]' LIMIT NULL OFFSET 3) AS all_rows;
---
count
100
SELECT 1

SELECT id FROM items ORDER BY v <-> '[1,2,3]' LIMIT 1;
---
22000 different vector dimensions 2 and 3

# The vector may come from a sub-query or an outer row, and a join may drop rows.

EXPLAIN (COSTS OFF) SELECT id FROM items WHERE id <> 1 ORDER BY v <-> (SELECT v FROM items WHERE id = 1) LIMIT 2;
---
QUERY PLAN
Limit
  ->  Sort
        Sort Key: (v <-> (InitPlan 2))
        InitPlan 2
          ->  Index Scan using items_pkey on items
                Index Cond: (id = 1)
        ->  Limit
              ->  Index Scan using by_l2 on items
                    Index Cond: (id <> 1)
                    Order By: (v <-> (InitPlan 1))
                    InitPlan 1
                      ->  Index Scan using items_pkey on items
                            Index Cond: (id = 1)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SELECT id FROM items WHERE id <> 1 ORDER BY v <-> (SELECT v FROM items WHERE id = 1) LIMIT 2;
---
id
2
3
SELECT 2

EXPLAIN (COSTS OFF) SELECT a.id, b.id FROM items a, LATERAL (SELECT id FROM items WHERE id > a.id ORDER BY v <-> a.v LIMIT 1) b WHERE a.id < 4;
---
QUERY PLAN
Nested Loop
  ->  Index Scan using items_pkey on items a
        Index Cond: (id < 4)
  ->  Limit
        ->  Sort
              Sort Key: (items.v <-> a.v)
              ->  Limit
                    ->  Index Scan using by_l2 on items
                          Index Cond: (id > a.id)
                          Order By: (v <-> a.v)
EXPLAIN

SELECT a.id, b.id FROM items a, LATERAL (SELECT id FROM items WHERE id > a.id ORDER BY v <-> a.v LIMIT 1) b WHERE a.id < 4 ORDER BY 1;
---
id | id
1 | 2
2 | 3
3 | 4
SELECT 3

SELECT a.id FROM items a JOIN items b ON b.id = a.id + 1 AND b.id % 30 = 0 ORDER BY a.v <-> '[100,0]' LIMIT 3;
---
id
89
59
29
SELECT 3

# These are exact: another distance, other rows than those of a partial index, the farthest rows, no LIMIT, and a setting.

EXPLAIN (COSTS OFF) SELECT id FROM items ORDER BY v <#> '[1,0]' LIMIT 1;
---
QUERY PLAN
Limit
  ->  Sort
        Sort Key: (v <#> '[1,0]'::vector)
        ->  Seq Scan on items
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SELECT id FROM items WHERE v IS NOT NULL ORDER BY v <-> '[0,100]' DESC LIMIT 1;
---
id
100
SELECT 1

EXPLAIN (COSTS OFF) SELECT id FROM items ORDER BY v <-> '[1,0]';
---
QUERY PLAN
Sort
  Sort Key: (v <-> '[1,0]'::vector)
  ->  Seq Scan on items
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SET enable_indexscan = off;
---
SET

EXPLAIN (COSTS OFF) SELECT id FROM items ORDER BY v <-> '[1,0]' LIMIT 1;
---
QUERY PLAN
Limit
  ->  Sort
        Sort Key: (v <-> '[1,0]'::vector)
        ->  Seq Scan on items
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

RESET enable_indexscan;
---
RESET

# A transaction finds its own rows, and policies hide rows without taking their places.

BEGIN;
---
BEGIN

UPDATE items SET v = '[500,500]' WHERE id = 3;
---
UPDATE 1

DELETE FROM items WHERE id IN (SELECT id FROM items ORDER BY v <-> '[100,0]' LIMIT 2);
---
DELETE 2

SELECT id FROM items ORDER BY v <-> '[600,500]' LIMIT 2 FOR UPDATE;
---
id
3
98
SELECT 2

ROLLBACK;
---
ROLLBACK

CREATE ROLE reader;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

GRANT SELECT ON items TO reader;
---
GRANT

ALTER TABLE items ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

CREATE POLICY some_rows ON items USING (id % 40 = 0);
---
CREATE POLICY

SET ROLE reader;
---
SET

SELECT id FROM items ORDER BY v <-> '[1,99]' LIMIT 3;
---
id
40
80
SELECT 2

RESET ROLE;
---
RESET

# A column may have vectors of several lengths, or arrays.

CREATE TABLE mixed (model INT, v vector, a REAL[]);
---
CREATE TABLE

INSERT INTO mixed VALUES (2, '[1,2]', '{1,2}'), (3, '[1,2,3]', '{5,5}'), (2, '[4,4]', NULL), (3, '[4,4,4]', '{3,3}');
---
INSERT 0 4

CREATE INDEX ON mixed USING hnsw (v vector_l2_ops);
---
22023 column does not have dimensions
hint: Index a cast, as in ((embedding::vector(384)) vector_l2_ops).

CREATE INDEX ON mixed USING hnsw ((v::vector(3)) vector_l2_ops);
---
22000 expected 3 dimensions, not 2

CREATE INDEX ON mixed USING hnsw ((v::vector(3)) vector_l2_ops) WHERE model = 3;
---
CREATE INDEX

CREATE INDEX ON mixed USING ivfflat ((a::vector(2)));
---
CREATE INDEX

INSERT INTO mixed VALUES (3, '[1]', NULL);
---
22000 expected 3 dimensions, not 1

SELECT v FROM mixed WHERE model = 3 ORDER BY v::vector(3) <-> '[4,4,5]' LIMIT 5;
---
v
[4,4,4]
[1,2,3]
SELECT 2

EXPLAIN (COSTS OFF) SELECT a FROM mixed ORDER BY a::vector(2) <-> '[3,4]' LIMIT 2;
---
QUERY PLAN
Limit
  ->  Sort
        Sort Key: ((a)::vector(2) <-> '[3,4]'::vector)
        ->  Limit
              ->  Index Scan using mixed_a_idx on mixed
                    Order By: ((a)::vector(2) <-> '[3,4]'::vector)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SELECT a FROM mixed ORDER BY a::vector(2) <-> '[3,4]' LIMIT 2;
---
a
{3,3}
{5,5}
SELECT 2

# Schema changes.

ALTER INDEX by_l2 SET (m = 40);
---
22023 ef_construction must be greater than or equal to 2 * m

ALTER TABLE items RENAME v TO w;
---
ALTER TABLE

ALTER TABLE items ALTER w TYPE halfvec(2);
---
42804 operator class "vector_l2_ops" does not accept data type halfvec

ALTER TABLE items ALTER w TYPE vector;
---
22023 column does not have dimensions
hint: Index a cast, as in ((embedding::vector(384)) vector_l2_ops).

CREATE TABLE copied (LIKE items INCLUDING ALL);
---
CREATE TABLE

DROP INDEX by_steps;
---
DROP INDEX

ALTER TABLE items ALTER w TYPE vector(3) USING w || '[0]';
---
ALTER TABLE

REINDEX TABLE items;
---
REINDEX

SELECT id, w FROM items ORDER BY w <-> '[5,95,1]' LIMIT 1;
---
id | w
5 | [5,95,0]
SELECT 1

SHOW CONSISTENCY FROM INDEXES;
---
range_id | node_id | problem
SHOW

ALTER TABLE items DROP w;
---
ALTER TABLE

SELECT tablename, count(*) FROM pg_indexes WHERE tablename IN ('items', 'copied') GROUP BY 1 ORDER BY 1;
---
tablename | count
copied | 5
items | 1
SELECT 2

# What is refused.

CREATE TABLE wide (id INT, v vector(2), w vector(2001), b BIT(2));
---
CREATE TABLE

CREATE INDEX ON wide USING hnsw (v);
---
42704 data type vector has no default operator class for access method "hnsw"
hint: You must specify an operator class for the index or define a default operator class for the data type.

CREATE INDEX ON wide USING hnsw (id vector_l2_ops);
---
42804 operator class "vector_l2_ops" does not accept data type integer

CREATE INDEX ON wide USING hnsw (w vector_l2_ops);
---
54000 column cannot have more than 2000 dimensions for hnsw index

CREATE INDEX ON wide USING ivfflat (v vector_l1_ops);
---
42704 operator class "vector_l1_ops" does not exist for access method "ivfflat"

CREATE UNIQUE INDEX ON wide USING hnsw (v vector_l2_ops);
---
0A000 access method "hnsw" does not support unique indexes

CREATE INDEX ON wide USING hnsw (v vector_l2_ops, v vector_ip_ops);
---
0A000 access method "hnsw" does not support multicolumn indexes

CREATE INDEX ON wide USING hnsw (v vector_l2_ops) WITH (m = 1);
---
22023 value 1 out of bounds for option "m"
detail: Valid values are between "2" and "100".

CREATE INDEX ON wide USING hnsw (v vector_l2_ops) WITH (lists = 1);
---
22023 unrecognized parameter "lists"

CREATE INDEX ON wide USING hnsw (b bit_jaccard_ops);
---
0A000 operator class "bit_jaccard_ops" is not supported
hint: Index the vectors themselves.

CREATE INDEX ON wide USING hnsw ((subvector(w, 1, 2)::vector(2)) vector_l2_ops);
---
0A000 access method "hnsw" supports no expression but the cast of a column of vectors, real[] or double precision[]
hint: Index binary_quantize(column)::bit(n), or a generated column that has the expression.

SET hnsw.ef_search = 1001;
---
22023 1001 is outside the valid range for parameter "hnsw.ef_search" (1 .. 1000)

SET ivfflat.iterative_scan = strict_order;
---
22023 invalid value for parameter "ivfflat.iterative_scan": "strict_order"
hint: Available values: off, relaxed_order.

SHOW hnsw.ef_search;
---
hnsw.ef_search
40
SHOW
