# Inverted indexes serve conditions on documents, arrays and parts of texts.
CREATE TABLE t (id int PRIMARY KEY, doc jsonb, tags varchar(9)[], title varchar(50), body text, n int, raw json); INSERT INTO t VALUES (1, '{"a": {"b": [1, "x"]}, "c": 1.50}', '{red,green}', 'The quick fox', 'jumps', 1), (2, '["a", {"c": 2}]', '{}', 'Quicksand', 'a fox hole', 2), (3, '"a"', '{red,NULL}', NULL, '', 3), (4, NULL, NULL, 'slow', NULL, NULL);
---
CREATE TABLE
INSERT 0 4

CREATE INDEX ON t USING gin (doc) WITH (fastupdate = off); CREATE INDEX ON t USING gin (tags, n); CREATE INDEX ON t USING gin (upper(title) gin_trgm_ops); CREATE INDEX ON t USING gist (body gist_trgm_ops); CREATE INDEX inner_doc ON t USING gin ((doc->'a') jsonb_path_ops) WHERE n > 0;
---
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX

SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY indexname;
---
indexdef
CREATE INDEX inner_doc ON public.t USING gin (((doc -> 'a'::text)) jsonb_path_ops) WHERE (n > 0)
CREATE INDEX t_body_idx ON public.t USING gist (body gist_trgm_ops)
CREATE INDEX t_doc_idx ON public.t USING gin (doc) WITH (fastupdate=off)
CREATE UNIQUE INDEX t_pkey ON public.t USING btree (id)
CREATE INDEX t_tags_n_idx ON public.t USING gin (tags, n)
CREATE INDEX t_upper_idx ON public.t USING gin (upper((title)::text) gin_trgm_ops)
SELECT 6

SELECT c.relname, amname, opcname, opcdefault FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam JOIN pg_opclass o ON o.oid = indclass[0] WHERE indrelid = 't'::regclass ORDER BY 1;
---
relname | amname | opcname | opcdefault
inner_doc | gin | jsonb_path_ops | f
t_body_idx | gist | gist_trgm_ops | f
t_doc_idx | gin | jsonb_ops | t
t_pkey | btree | int4_ops | t
t_tags_n_idx | gin | array_ops | t
t_upper_idx | gin | gin_trgm_ops | f
SELECT 6

# The indexes need two extensions in PostgreSQL.
SELECT extname FROM pg_extension ORDER BY 1;
---
extname
btree_gin
pg_trgm
plpgsql
SELECT 3

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    doc jsonb,
    tags character varying(9)[],
    title character varying(50),
    body text,
    n integer,
    raw json,
    CONSTRAINT t_pkey PRIMARY KEY (id)
);
CREATE INDEX t_doc_idx ON t USING gin (doc) WITH (fastupdate=off);
CREATE INDEX t_tags_n_idx ON t USING gin (tags, n);
CREATE INDEX t_upper_idx ON t USING gin ((upper(title)) gin_trgm_ops);
CREATE INDEX t_body_idx ON t USING gist (body gist_trgm_ops);
CREATE INDEX inner_doc ON t USING gin ((doc -> 'a'::text) jsonb_path_ops) WHERE n > 0
SHOW

SELECT id FROM t WHERE doc @> '{"c": 1.5}'; SELECT id FROM t WHERE doc ? 'a' ORDER BY id; SELECT id FROM t WHERE tags <@ '{red,green}' ORDER BY id; SELECT id FROM t WHERE upper(title::text) LIKE upper('%quick%') ORDER BY id;
---
id
1
SELECT 1
id
1
2
3
SELECT 3
id
1
2
SELECT 2
id
1
2
SELECT 2

EXPLAIN (COSTS OFF) SELECT id FROM t WHERE doc @> '{"c": 1.5}' AND n < 3 AND id <> 2;
---
QUERY PLAN
Index Scan using t_tags_n_idx, t_doc_idx on t
  Index Cond: ((n < 3) AND (doc @> '{"c": 1.5}'::jsonb))
  Filter: ((n < 3) AND (id <> 2) AND (doc @> '{"c": 1.5}'::jsonb))
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

# One search combines several indexes.
EXPLAIN (COSTS OFF) SELECT id FROM t WHERE upper(title::text) LIKE upper('%fox%') OR body % 'fox' ORDER BY id LIMIT 5;
---
QUERY PLAN
Limit
  ->  Index Scan using t_upper_idx, t_body_idx on t
        Index Cond: ((upper(title) ~~ upper('%fox%'::text)) OR (body % 'fox'::text))
        Filter: ((upper(title) ~~ upper('%fox%'::text)) OR (body % 'fox'::text))
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

# A partial index needs its condition.
EXPLAIN (COSTS OFF) SELECT id FROM t WHERE doc->'a' @> '{"b": [1]}'; EXPLAIN (COSTS OFF) SELECT id FROM t WHERE doc->'a' @> '{"b": [1]}' AND n > 0;
---
QUERY PLAN
Seq Scan on t
  Filter: ((doc -> 'a'::text) @> '{"b": [1]}'::jsonb)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN
QUERY PLAN
Index Scan using t_tags_n_idx, inner_doc on t
  Index Cond: ((n > 0) AND ((doc -> 'a'::text) @> '{"b": [1]}'::jsonb))
  Filter: ((n > 0) AND ((doc -> 'a'::text) @> '{"b": [1]}'::jsonb))
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

# Each row of a join can search.
EXPLAIN (COSTS OFF) SELECT b.id FROM t a JOIN t b ON b.tags && a.tags WHERE a.id = 3;
---
QUERY PLAN
Nested Loop
  ->  Index Scan using t_pkey on t a
        Index Cond: (id = 3)
  ->  Index Scan using t_tags_n_idx on t b
        Index Cond: (tags && a.tags)
        Filter: (tags && a.tags)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

# A transaction finds its own writes, and a change of a key moves the entries.
BEGIN; UPDATE t SET id = 5 - id, tags = tags || '{blue}' WHERE id IN (1, 4); DELETE FROM t WHERE tags @> '{red}' AND n = 3; SELECT id, tags FROM t WHERE tags && '{blue,red}' ORDER BY id; COMMIT;
---
BEGIN
UPDATE 2
DELETE 1
id | tags
1 | {blue}
4 | {red,green,blue}
SELECT 2
COMMIT

ALTER TABLE t ALTER body TYPE varchar(20), ALTER tags TYPE text[]; ALTER INDEX t_doc_idx SET (gin_pending_list_limit = 128); REINDEX TABLE t; SELECT id FROM t WHERE 'green' = ANY (tags); SHOW CONSISTENCY FROM INDEXES;
---
ALTER TABLE
ALTER INDEX
REINDEX
id
4
SELECT 1
range_id | node_id | problem
SHOW

CREATE TABLE copied (LIKE t INCLUDING INDEXES); INSERT INTO copied SELECT * FROM t; SELECT id FROM copied WHERE body ~ 'f(ox|ix) h';
---
CREATE TABLE
INSERT 0 3
id
2
SELECT 1

ALTER TABLE t ALTER body TYPE bytea USING body::bytea;
---
42804 operator class "gist_trgm_ops" does not accept data type bytea

CREATE INDEX ON t USING gin (raw);
---
42704 data type json has no default operator class for access method "gin"
hint: You must specify an operator class for the index or define a default operator class for the data type.

CREATE INDEX ON t USING gin (n gin_trgm_ops);
---
42804 operator class "gin_trgm_ops" does not accept data type integer

CREATE INDEX ON t (title gin_trgm_ops);
---
42704 operator class "gin_trgm_ops" does not exist for access method "btree"

CREATE UNIQUE INDEX ON t USING gin (doc);
---
0A000 access method "gin" does not support unique indexes

CREATE INDEX ON t USING gin (doc DESC);
---
0A000 access method "gin" does not support ASC/DESC options

CREATE INDEX ON t USING gin (doc) INCLUDE (n);
---
0A000 access method "gin" does not support included columns

CREATE INDEX ON t USING gin (doc) WITH (fillfactor = 50);
---
22023 unrecognized parameter "fillfactor"

CREATE INDEX ON t USING gist (title gist_trgm_ops (siglen = 32));
---
CREATE INDEX

ALTER TABLE t CLUSTER ON t_doc_idx;
---
0A000 cannot cluster on index "t_doc_idx" because access method does not support clustering
